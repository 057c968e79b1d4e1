/* raft/admission/election.c: the candidates that get no vote. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/admission/election.h"

#define RECOVERED ((uint64_t)1 << 32)

enum { ID_A = 100, ID_B = 101, ID_C = 102 };

static struct peer_report own;
static struct peer_report other;

/* Both logs begin with term 2. @last_term starts at index 5 of the other server's log. */
static void describe(uint64_t other_commit, uint64_t other_last, uint64_t last_term)
{
    own = (struct peer_report){.term = 2, .commit = 4, .lineage = {4, 1, {{1, 2, ID_A}}}};
    other = (struct peer_report){.term = last_term,
                                 .commit = other_commit,
                                 .lineage = {other_last, 2, {{1, 2, ID_A}, {5, last_term, ID_B}}}};
}

static enum election_obstacle judge(struct election_candidate candidate, bool is_starting)
{
    const struct peer_report *others[] = {&other};
    const struct election_view view = {&own, others, 1, is_starting, false};
    return election_judge(&view, candidate).obstacle;
}

static void a_candidate_needs_the_newest_data(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        uint64_t other_commit;
        struct election_candidate candidate;
        bool is_starting;
        enum election_obstacle obstacle;
    } rows[] = {
        {"all committed entries", 7, {{7, 4}, 0}, false, ELECTION_ALLOWED},
        {"one entry less", 7, {{6, 4}, 0}, false, ELECTION_LACKS_COMMITTED},
        {"more entries of an older term", 7, {{20, 2}, 0}, false, ELECTION_LACKS_COMMITTED},
        {"no uncommitted entries", 4, {{4, 2}, 0}, false, ELECTION_ALLOWED},
        {"the same at a start", 4, {{4, 2}, 0}, true, ELECTION_SHORTER_LOG},
        {"the longest log at a start", 4, {{9, 4}, 0}, true, ELECTION_ALLOWED},
        {"a term that had a leader", 4, {{4, 2}, 4}, false, ELECTION_USED_TERM},
        {"an earlier term", 4, {{4, 2}, 3}, false, ELECTION_USED_TERM},
        {"a later term", 4, {{4, 2}, 5}, false, ELECTION_ALLOWED},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        describe(rows[i].other_commit, 9, 4);
        if (judge(rows[i].candidate, rows[i].is_starting) != rows[i].obstacle) {
            fail_msg("%s", rows[i].name);
        }
    }
}

/* The candidate may run a release without these rules. */
static void a_candidate_needs_the_transferred_state_of_the_voter(void **state)
{
    (void)state;
    describe(4, 9, 4);
    own = other;
    own.commit = 9;
    assert_int_equal(judge((struct election_candidate){{8, 4}, 0}, false),
                     ELECTION_LACKS_COMMITTED);
    assert_int_equal(judge((struct election_candidate){{9, 4}, 0}, false), ELECTION_ALLOWED);
}

static void a_server_that_is_not_admitted_blocks_no_election(void **state)
{
    (void)state;
    describe(9, 9, 4);
    own.lineage = (struct lineage){6, 2, {{1, 2, ID_A}, {5, 3, ID_C}}};
    own.commit = 6;
    assert_int_equal(judge((struct election_candidate){{6, 3}, 4}, true), ELECTION_ALLOWED);
}

static void an_unfinished_recovery_blocks_no_term(void **state)
{
    (void)state;
    describe(4, 5, RECOVERED | 2);
    assert_int_equal(judge((struct election_candidate){{4, 2}, 3}, false), ELECTION_ALLOWED);
}

static void an_unheard_voter_is_awaited_only_at_a_start(void **state)
{
    (void)state;
    describe(4, 5, 4);
    const struct election_candidate candidate = {{4, 2}, 0};
    struct election_view view = {.own = &own, .has_unheard_voter = true};
    assert_int_equal(election_judge(&view, candidate).obstacle, ELECTION_ALLOWED);
    view.is_starting = true;
    assert_int_equal(election_judge(&view, candidate).obstacle, ELECTION_UNHEARD_VOTER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_candidate_needs_the_newest_data),
        cmocka_unit_test(a_candidate_needs_the_transferred_state_of_the_voter),
        cmocka_unit_test(a_server_that_is_not_admitted_blocks_no_election),
        cmocka_unit_test(an_unfinished_recovery_blocks_no_term),
        cmocka_unit_test(an_unheard_voter_is_awaited_only_at_a_start),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
