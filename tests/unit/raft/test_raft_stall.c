/* raft/: detection of stalls, and the rules that make a waiting proposal stale. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/proposer.h"
#include "raft/stall.h"

enum { T0 = 100000, TERM = 5, HOLD = 7000 };

static void gaps_between_steps_add_up_to_the_stall_time(void **state)
{
    (void)state;
    struct stall_detector detector = {0};
    assert_int_equal(stall_read(&detector, T0).total_ms, 0);
    assert_false(stall_step(&detector, T0));
    assert_false(stall_step(&detector, T0 + REG_STALL_MS - 1));
    assert_false(stall_is_draining(&detector, T0 + REG_STALL_MS));
    const uint64_t began = T0 + REG_STALL_MS - 1;
    assert_int_equal(stall_read(&detector, began + 3000).total_ms, 3000); /* in progress */
    assert_true(stall_is_draining(&detector, began + 3000));
    assert_true(stall_step(&detector, began + 4000));
    assert_true(stall_is_draining(&detector, began + 4000 + STALL_DRAIN_MS - 1));
    assert_false(stall_is_draining(&detector, began + 4000 + STALL_DRAIN_MS));
    assert_true(stall_step(&detector, began + 4000 + REG_STALL_MS));
    const struct reg_stalls stalls = stall_read(&detector, began + 4010 + REG_STALL_MS);
    assert_int_equal(stalls.total_ms, 4000 + REG_STALL_MS);
    assert_int_equal(stalls.began_ms, began + 4000);
    assert_int_equal(stalls.ended_ms, began + 4000 + REG_STALL_MS);
}

struct staleness_case {
    const char *name;
    uint64_t term;               /* of the proposal, which was submitted at T0 */
    struct proposer_state state; /* now_ms, term, hold_ms, progress_ms, can_forward */
    bool perishable;
    bool stale;
};

static const struct staleness_case cases[] = {
    {"decision in its term", TERM, {T0, TERM, HOLD, 0, true}, false, false},
    {"decision in a later term", TERM, {T0, TERM + 1, HOLD, 0, true}, false, true},
    {"decision without a leader", TERM, {T0, 0, HOLD, 0, true}, false, true},
    {"decision after the hold timeout", TERM, {T0 + HOLD, TERM, HOLD, 0, true}, false, true},
    {"write in any term", 0, {T0 + HOLD - 1, TERM + 1, HOLD, 0, true}, false, false},
    {"write that waits for a leader", 0, {T0 + HOLD - 1, 0, HOLD, 0, true}, false, false},
    {"write after the hold timeout", 0, {T0 + HOLD, TERM, HOLD, T0 + HOLD, true}, false, true},
    {"short hold timeout without a leader", 0, {T0 + 1, 0, 1, 0, true}, false, true},
    {"short hold timeout with a leader",
     0,
     {T0 + REG_STALL_MS - 1, TERM, 1, 0, true},
     false,
     false},
    {"perishable before a stall", 0, {T0 + REG_STALL_MS - 1, TERM, HOLD, 0, true}, true, false},
    {"perishable after a stall", 0, {T0 + REG_STALL_MS, TERM, HOLD, T0 - 1, true}, true, true},
    {"perishable in a queue that moves", 0, {T0 + 5000, TERM, HOLD, T0 + 4900, true}, true, false},
    {"perishable with a long hold timeout",
     0,
     {T0 + PROPOSER_PERISHABLE_MAX_MS, TERM, 600000, T0 + PROPOSER_PERISHABLE_MAX_MS, true},
     true,
     true},
};

static void term_and_age_decide_whether_a_proposal_is_stale(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct reg_proposal proposal = {.term = cases[i].term, .submitted_ms = T0};
        struct proposer proposer;
        struct list stale;
        atomic_store(&proposal.perishable, cases[i].perishable);
        proposer_init(&proposer);
        list_init(&stale);
        proposer_add(&proposer, &proposal);
        proposer_drop_stale(&proposer, &cases[i].state, 1, &stale);
        if (list_empty(&stale) == cases[i].stale || proposer.count != (cases[i].stale ? 0 : 1)) {
            fail_msg("%s", cases[i].name);
        }
    }
}

static void a_command_with_unconfirmed_acls_can_only_be_forwarded(void **state)
{
    (void)state;
    struct reg_proposal proposal = {.acl_index = 1, .submitted_ms = T0};
    struct proposer_state now = {.now_ms = T0, .term = TERM, .hold_ms = HOLD, .can_forward = true};
    struct proposer proposer;
    struct list stale;
    proposer_init(&proposer);
    list_init(&stale);
    proposer_add(&proposer, &proposal);
    proposer_drop_stale(&proposer, &now, 1, &stale);
    assert_int_equal(proposer.count, 1);
    now.can_forward = false;
    proposer_drop_stale(&proposer, &now, 1, &stale);
    assert_int_equal(proposer.count, 0);
}

static void a_withdrawn_proposal_is_stale(void **state)
{
    (void)state;
    struct reg_proposal proposal = {.term = TERM, .submitted_ms = T0};
    const struct proposer_state now = {.now_ms = T0, .term = TERM, .hold_ms = HOLD};
    struct proposer proposer;
    struct list stale;
    proposer_init(&proposer);
    list_init(&stale);
    proposer_add(&proposer, &proposal);
    proposer_drop_stale(&proposer, &now, 1, &stale);
    assert_int_equal(proposer.count, 1);
    atomic_store(&proposal.is_withdrawn, true);
    proposer_drop_stale(&proposer, &now, 1, &stale);
    assert_int_equal(proposer.count, 0);
}

static void stale_proposals_do_not_count_toward_the_scan_limit(void **state)
{
    (void)state;
    struct reg_proposal proposals[6];
    struct proposer proposer;
    struct list stale;
    proposer_init(&proposer);
    list_init(&stale);
    for (unsigned i = 0; i < 6; i++) {
        proposals[i] = (struct reg_proposal){.term = TERM - 1 + i % 2, .submitted_ms = T0};
        proposer_add(&proposer, &proposals[i]);
    }
    const struct proposer_state now = {.now_ms = T0, .term = TERM, .hold_ms = HOLD};
    proposer_drop_stale(&proposer, &now, 2, &stale);
    assert_int_equal(proposer.count, 4);
    assert_ptr_equal(proposer_take(&proposer), &proposals[1]);
    assert_ptr_equal(proposer_take(&proposer), &proposals[3]);
    assert_ptr_equal(proposer_take(&proposer), &proposals[4]); /* beyond the limit */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gaps_between_steps_add_up_to_the_stall_time),
        cmocka_unit_test(term_and_age_decide_whether_a_proposal_is_stale),
        cmocka_unit_test(a_command_with_unconfirmed_acls_can_only_be_forwarded),
        cmocka_unit_test(a_withdrawn_proposal_is_stale),
        cmocka_unit_test(stale_proposals_do_not_count_toward_the_scan_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
