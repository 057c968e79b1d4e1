/* Storage of cluster events. The test store applies every entry in term 1. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/batch.h"
#include "registry/history/cluster_event.h"
#include "registry/history/history.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

enum { HISTORY_BYTES = 1 << 26, COMMAND_HEAD = 5 };

static struct test_store store;

static int set_up(void **state)
{
    (void)state;
    store = (struct test_store){.history_bytes = HISTORY_BYTES};
    test_store_open(&store);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void report(uint64_t term, enum reg_quorum_finding finding)
{
    struct buf command = BUF_INIT;
    reg_command_election(
        &command,
        &(struct reg_election){.term = term, .finding = finding, .leader = SLICE_LIT("n1")});
    const struct reg_result result = test_store_apply(&store, &command, 0);
    assert_int_equal(result.status, 0);
    assert_false(result.changed); /* no blocking query wakes */
    buf_fini(&command);
}

static unsigned count_events(enum reg_cluster_event_kind kind)
{
    struct reg_cluster_event e;
    uint64_t position = UINT64_MAX;
    unsigned n = 0;
    reg_read_begin(store.rd);
    while (reg_cluster_event_next(store.rd, &position, &e)) {
        n += e.kind == kind;
    }
    reg_read_end(store.rd);
    return n;
}

static void first_finding_of_a_term_decides(void **state)
{
    (void)state;
    report(1, REG_QUORUM_UNKNOWN);
    report(1, REG_QUORUM_LOST);
    report(1, REG_QUORUM_LOST);
    report(1, REG_QUORUM_LOST_UNOBSERVED);
    assert_int_equal(count_events(REG_EVENT_LEADER), 1);
    assert_int_equal(count_events(REG_EVENT_QUORUM), 1);
}

static void partitioned_server_cannot_add_an_outage(void **state)
{
    (void)state;
    report(1, REG_QUORUM_KEPT);
    report(1, REG_QUORUM_LOST);
    report(2, REG_QUORUM_LOST);
    assert_int_equal(count_events(REG_EVENT_LEADER), 1);
    assert_int_equal(count_events(REG_EVENT_QUORUM), 0);
    report(1, REG_QUORUM_LEADER_STALLED);
    report(1, REG_QUORUM_LOST);
    assert_int_equal(count_events(REG_EVENT_LEADER), 1);
    assert_int_equal(count_events(REG_EVENT_QUORUM), 1);
}

static void events_expire_with_the_history(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    report(1, REG_QUORUM_KEPT);
    const uint64_t index = test_put(&store, "k", "v").index;
    reg_command_history(&command,
                        &(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = index});
    assert_int_equal(test_store_apply(&store, &command, 0).status, 0);
    assert_int_equal(count_events(REG_EVENT_LEADER), 0);
    buf_fini(&command);
}

static void number_of_events_is_limited(void **state)
{
    (void)state;
    struct buf entry = BUF_INIT;
    unsigned applied;
    for (uint64_t term = 1; term <= REG_CLUSTER_EVENTS_MAX / 2 + 2; term++) {
        buf_reset(&entry);
        reg_batch_begin(&entry, 0);
        reg_command_election(&entry,
                             &(struct reg_election){.term = term, .finding = REG_QUORUM_LOST});
        reg_batch_end(&entry, 1);
        reg_apply(store.reg, ++store.raft_index, term, buf_slice(&entry), NULL, 0, &applied);
    }
    reg_commit(store.reg);
    assert_int_equal(count_events(REG_EVENT_LEADER) + count_events(REG_EVENT_QUORUM),
                     REG_CLUSTER_EVENTS_MAX);
    buf_fini(&entry);
}

static void malformed_reports_are_rejected(void **state)
{
    (void)state;
    const struct reg_election cases[] = {
        {.duration_ms = UINT64_MAX},
        {.age_ms = UINT64_MAX},
        {.missing = {SLICE_LIT("not a list")}},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf command = BUF_INIT;
        struct reg_election decoded;
        reg_command_election(&command, &cases[i]);
        assert_int_equal(
            reg_election_decode(slice_from(buf_slice(&command), COMMAND_HEAD), &decoded),
            E_CORRUPT);
        buf_fini(&command);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(first_finding_of_a_term_decides, set_up, tear_down),
        cmocka_unit_test_setup_teardown(partitioned_server_cannot_add_an_outage, set_up, tear_down),
        cmocka_unit_test_setup_teardown(events_expire_with_the_history, set_up, tear_down),
        cmocka_unit_test_setup_teardown(number_of_events_is_limited, set_up, tear_down),
        cmocka_unit_test(malformed_reports_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
