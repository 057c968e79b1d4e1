/* Which server reports an election, and with which finding. The observing server is n1. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "raft/election_watch.h"

enum { STEP_MS = 50, SECOND_MS = 1000, SETTLE_MS = 5000, COMMAND_HEAD = 5, REPORTS_MAX = 4 };

struct observer {
    struct election_watch watch;
    struct reg_cluster_view view;
    uint64_t now_ms;
    bool store_is_empty;
    bool proposals_fail;
    struct buf commands[REPORTS_MAX];
    struct reg_election reports[REPORTS_MAX];
    unsigned n_reports;
};

static struct observer o;

static int tear_down(void **state)
{
    (void)state;
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        buf_fini(&o.commands[i]);
    }
    memset(&o, 0, sizeof o);
    return 0;
}

/* Runs for @ms. @servers has one letter for each voter: L leader, f follower, - unreachable,
 * D a leader that reports that it has stepped down. */
static void run(const char *servers, uint64_t term, uint64_t ms)
{
    o.view = (struct reg_cluster_view){.term = term, .n = (unsigned)strlen(servers)};
    for (unsigned i = 0; i < o.view.n; i++) {
        o.view.servers[i] =
            (struct reg_server){.name = {'n', (char)('1' + i)},
                                .self = i == 0,
                                .voter = true,
                                .leader = servers[i] == 'L' || servers[i] == 'D',
                                .has_leader = servers[i] == 'L',
                                .status = servers[i] == '-' ? REG_SERVER_FAILED : REG_SERVER_ALIVE};
    }
    for (const uint64_t end_ms = o.now_ms + ms; o.now_ms < end_ms;) {
        assert_true(o.n_reports < REPORTS_MAX);
        struct buf *command = &o.commands[o.n_reports];
        o.now_ms += STEP_MS;
        buf_reset(command);
        election_watch_step(&o.watch, &o.view, term, o.store_is_empty, o.now_ms);
        if (election_watch_report(&o.watch, o.now_ms, command)) {
            const struct slice body = slice_from(buf_slice(command), COMMAND_HEAD);
            assert_int_equal(reg_election_decode(body, &o.reports[o.n_reports]), 0);
            election_watch_done(&o.watch, o.proposals_fail, o.now_ms);
            o.n_reports += o.proposals_fail ? 0 : 1;
        }
    }
}

static void first_election_is_not_reported(void **state)
{
    (void)state;
    o.store_is_empty = true;
    run("f--", 1, SETTLE_MS);
    o.store_is_empty = false;
    run("Lff", 2, SETTLE_MS);
    assert_int_equal(o.n_reports, 0);
}

static void restart_of_a_sole_voter_is_not_reported(void **state)
{
    (void)state;
    run("f", 5, SECOND_MS);
    run("L", 6, SETTLE_MS);
    assert_int_equal(o.n_reports, 0);
}

static void outage_within_one_term_is_reported(void **state)
{
    (void)state;
    run("fLf", 2, SECOND_MS);
    run("f--", 2, SETTLE_MS);
    run("fLf", 2, SETTLE_MS);
    assert_int_equal(o.n_reports, 1);
    assert_int_equal(o.reports[0].finding, REG_QUORUM_LOST);
}

static void stall_of_a_leader_that_keeps_its_term_is_reported(void **state)
{
    (void)state;
    o.store_is_empty = true;
    run("Lff", 2, SECOND_MS);
    o.now_ms += SETTLE_MS;
    run("Lff", 2, SETTLE_MS);
    assert_int_equal(o.n_reports, 2);
    assert_int_equal(o.reports[0].finding, REG_QUORUM_LEADER_STALLED);
    assert_int_equal(o.reports[1].finding, REG_QUORUM_LOST_UNOBSERVED);
    assert_int_equal(o.reports[1].duration_ms, SETTLE_MS + STEP_MS);
}

static void stalled_follower_of_a_deposed_leader_reports_nothing(void **state)
{
    (void)state;
    run("fLf", 2, SECOND_MS);
    o.now_ms += SETTLE_MS;
    run("fDf", 2, SETTLE_MS);
    run("fLf", 5, SETTLE_MS);
    assert_int_equal(o.n_reports, 0);
}

static void stall_before_the_first_leader_is_seen_gives_no_finding(void **state)
{
    (void)state;
    o.store_is_empty = true;
    run("fff", 1, SECOND_MS);
    o.now_ms += SETTLE_MS;
    run("Lff", 2, STEP_MS);
    run("fff", 3, SECOND_MS);
    run("Lff", 5, STEP_MS);
    assert_int_equal(o.n_reports, 1);
    assert_int_equal(o.reports[0].finding, REG_QUORUM_UNKNOWN);
}

static void failover_keeps_the_quorum(void **state)
{
    (void)state;
    run("fLf", 2, SECOND_MS);
    run("f-f", 2, SECOND_MS);
    run("L-f", 3, SETTLE_MS);
    assert_int_equal(o.n_reports, 1);
    assert_int_equal(o.reports[0].finding, REG_QUORUM_KEPT);
    assert_true(slice_is(o.reports[0].leader, "n1") && slice_is(o.reports[0].previous, "n2"));
}

static void outage_is_reported_although_the_first_new_leader_fails(void **state)
{
    (void)state;
    run("fLf", 2, SECOND_MS);
    run("f--", 2, SETTLE_MS);
    o.proposals_fail = true;
    run("ffL", 3, SECOND_MS);
    o.proposals_fail = false;
    run("fLf", 4, SETTLE_MS);
    assert_int_equal(o.n_reports, 1);
    assert_int_equal(o.reports[0].finding, REG_QUORUM_LOST);
    assert_int_equal(o.reports[0].term, 4);
    assert_int_equal(o.reports[0].duration_ms, SETTLE_MS + SECOND_MS + STEP_MS);
    assert_int_equal(reg_list_count(o.reports[0].missing), 2);
}

static void expect_deferred_finding(void)
{
    assert_int_equal(o.n_reports, 2);
    assert_int_equal(o.reports[0].finding, REG_QUORUM_UNKNOWN);
    assert_int_equal(o.reports[1].finding, REG_QUORUM_LOST_UNOBSERVED);
    assert_int_equal(o.reports[1].age_ms, ELECTION_UNOBSERVED_DELAY_MS);
    assert_int_equal(reg_list_count(o.reports[1].missing), 0);
}

static void restarted_leader_lets_the_followers_decide_first(void **state)
{
    (void)state;
    run("f--", 2, SECOND_MS);
    run("Lff", 3, SETTLE_MS);
    expect_deferred_finding();
}

static void stalled_leader_lets_the_followers_decide_first(void **state)
{
    (void)state;
    run("fLf", 2, SECOND_MS);
    o.now_ms += SETTLE_MS;
    run("fLf", 2, STEP_MS);
    run("Lff", 3, SETTLE_MS);
    expect_deferred_finding();
}

static void outdated_heartbeats_of_a_later_term_give_no_finding(void **state)
{
    (void)state;
    run("fLf", 2, SECOND_MS);
    o.now_ms += SETTLE_MS;
    run("ffL", 3, STEP_MS);
    run("fff", 3, SECOND_MS);
    run("fLf", 4, SETTLE_MS);
    assert_int_equal(o.n_reports, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(first_election_is_not_reported, tear_down),
        cmocka_unit_test_teardown(restart_of_a_sole_voter_is_not_reported, tear_down),
        cmocka_unit_test_teardown(outage_within_one_term_is_reported, tear_down),
        cmocka_unit_test_teardown(stall_of_a_leader_that_keeps_its_term_is_reported, tear_down),
        cmocka_unit_test_teardown(stalled_follower_of_a_deposed_leader_reports_nothing, tear_down),
        cmocka_unit_test_teardown(stall_before_the_first_leader_is_seen_gives_no_finding,
                                  tear_down),
        cmocka_unit_test_teardown(outdated_heartbeats_of_a_later_term_give_no_finding, tear_down),
        cmocka_unit_test_teardown(failover_keeps_the_quorum, tear_down),
        cmocka_unit_test_teardown(outage_is_reported_although_the_first_new_leader_fails,
                                  tear_down),
        cmocka_unit_test_teardown(restarted_leader_lets_the_followers_decide_first, tear_down),
        cmocka_unit_test_teardown(stalled_leader_lets_the_followers_decide_first, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
