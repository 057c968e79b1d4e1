/* raft/ready: may clients be sent to a server, and may another one be stopped? */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "raft/membership/ready.h"

/* Three servers that are well, the first is ourselves; 2 leads. */
static struct reg_cluster_view well(void)
{
    struct reg_cluster_view v = {.leader_id = 2, .n = 3};
    static const char *const names[] = {"a", "b", "c"};
    for (unsigned i = 0; i < 3; i++) {
        v.servers[i] = (struct reg_server){.raft_id = i + 1,
                                           .self = i == 0,
                                           .status = REG_SERVER_ALIVE,
                                           .configured = true,
                                           .voter = true,
                                           .healthy = true};
        (void)strcpy(v.servers[i].name, names[i]);
    }
    return v;
}

static const struct ready_state fresh = {.filled = true};
static const struct ready_state served = {.filled = true, .serves = true};

static void assert_says(const char *said, const char *expected)
{
    if (expected[0] == '\0') {
        assert_string_equal(said, "");
    } else {
        assert_non_null(strstr(said, expected));
    }
}

/* @why: why the server is not ready, and the cluster not settled; "": it is. */
static void judge(struct reg_cluster_view v,
                  const struct ready_state *state,
                  const char *not_ready,
                  const char *not_settled)
{
    bool serves = ready_judge(&v, state);
    assert_says(v.not_ready, not_ready);
    assert_says(reg_view_unsafe_cause(&v), not_settled);
    assert_true(serves || not_ready[0] != '\0');
}

static void a_server_is_ready_when_the_cluster_can_bear_a_loss(void **state)
{
    (void)state;
    judge(well(), &fresh, "", "");
    struct reg_cluster_view v = well();
    v.servers[2].healthy = false;
    judge(v, &fresh, "is lagging behind the leader: c", "is lagging behind the leader: c");
    v.servers[2].status = REG_SERVER_FAILED;
    judge(v, &fresh, "is unreachable: c", "is unreachable: c");
    judge(v, &served, "", "is unreachable: c"); /* it stays so */
    v.servers[2].voter = false;               /* it was taken out */
    judge(v, &fresh, "", "has 2 of 3 voters. A server is down or not a voter yet: c");
}

static void a_cluster_that_should_tolerate_a_failure_needs_three_voters(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.servers[2].voter = false;
    judge(v, &served, "", "not a voter yet: c");
    v.servers[2].read_replica = true;
    judge(v, &served, "", "");
    v.servers[2].read_replica = false;
    v.servers[2].status = REG_SERVER_LEFT;
    judge(v, &served, "", "");
    judge(v, &(struct ready_state){.filled = true, .min_quorum = 3}, "", "autopilot.min_quorum");
    v.servers[1].expect = 3;
    judge(v, &served, "", "Add a server, or lower bootstrap_expect");
    v = well();
    v.servers[0].expect = 5;
    judge(v, &served, "", "");
}

static void what_keeps_a_server_out_keeps_it_from_being_ready(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    const struct ready_state empty = {.filled = false};
    judge(v, &empty, "not caught up", "not caught up");
    v.servers[0].voter = false;
    judge(v, &fresh, "not a voter", "not a voter");
    v.leader_id = 0;
    judge(v, &fresh, "No cluster leader", "No cluster leader");
    v.n = 0;
    judge(v, &fresh, "No cluster leader", "No cluster leader");
}

static void the_second_of_a_name_is_not_ready(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    (void)strcpy(v.servers[2].name, "A");
    judge(v, &fresh, "the same node name: A", "the same node name: A");
    judge(v, &served, "", "the same node name: A");   /* it had it first */
    (void)strcpy(v.servers[2].name, "a");
    v.servers[2].status = REG_SERVER_FAILED;          /* an earlier life */
    v.servers[2].voter = false;
    judge(v, &fresh, "", "");
}

static void without_a_leader_a_ready_server_goes_on_answering(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.leader_id = 0;
    v.servers[1].status = v.servers[2].status = REG_SERVER_FAILED;
    judge(v, &served, "", "No cluster leader");
}

static void one_that_was_taken_out_meanwhile_begins_anew(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.servers[0].voter = false;
    judge(v, &served, "not a voter", "not a voter");
    v.servers[1].idle = v.servers[2].idle = true; /* nobody else would answer */
    judge(v, &served, "", "not a voter");
}

static void while_nobody_serves_a_majority_is_enough(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.servers[1].idle = true;
    v.servers[2].healthy = false;
    v.servers[2].status = REG_SERVER_FAILED;
    judge(v, &fresh, "", "is unreachable: c");
    v.servers[1].idle = false;
    judge(v, &fresh, "is unreachable: c", "is unreachable: c");
}

static void a_read_replica_needs_no_vote(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    const struct ready_state replica = {.filled = true, .non_voter = true};
    v.servers[0].read_replica = true;
    v.servers[0].voter = false;
    judge(v, &replica, "", "");
    v.servers[0].configured = false;
    judge(v, &replica, "not a voter", "not a voter");
}

static void one_that_stops_is_neither(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.servers[0].stopping = true;
    judge(v, &served, "is shutting down", "is shutting down");
    v.servers[0].stopping = false;
    v.servers[1].stopping = true;
    judge(v, &served, "", "Another server is shutting down: b");
    v.servers[1].is_rejected = true; /* its next process is already running */
    judge(v, &served, "", "Another server is unreachable: b");
    v.servers[1].is_rejected = false;
}

static struct reg_cluster_view judged(struct reg_cluster_view v)
{
    (void)ready_judge(&v, &served);
    return v;
}

static void a_server_without_a_leader_judges_whether_others_have_one(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.leader_id = 0;
    assert_false(judged(v).quorum_elsewhere); /* all are reachable, and none has a leader */
    v.servers[1].status = REG_SERVER_FAILED;
    v.servers[2].has_leader = true;
    assert_true(judged(v).leader_elsewhere && judged(v).quorum_elsewhere);
    v.servers[2].status = REG_SERVER_FAILED;
    assert_true(!judged(v).leader_elsewhere && judged(v).quorum_elsewhere);
    v.servers[2].refuses = true;
    assert_false(judged(v).quorum_elsewhere);
}

static void a_partly_working_voter_keeps_the_cluster_from_being_settled(void **state)
{
    (void)state;
    struct reg_cluster_view v = well();
    v.servers[2].refuses = true;
    judge(v, &fresh, "", "is unreachable: c");
    v.servers[2].refuses = false;
    v.servers[2].last_contact_ms = 800;
    judge(v, &fresh, "", "is unreachable: c");
    v.servers[2].unavailable = true;
    judge(v, &served, "", "is lagging behind the leader: c");
    v.servers[2].indirect = true;
    judge(v, &served, "", "only through the leader: c");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_server_is_ready_when_the_cluster_can_bear_a_loss),
        cmocka_unit_test(a_cluster_that_should_tolerate_a_failure_needs_three_voters),
        cmocka_unit_test(what_keeps_a_server_out_keeps_it_from_being_ready),
        cmocka_unit_test(the_second_of_a_name_is_not_ready),
        cmocka_unit_test(without_a_leader_a_ready_server_goes_on_answering),
        cmocka_unit_test(one_that_was_taken_out_meanwhile_begins_anew),
        cmocka_unit_test(while_nobody_serves_a_majority_is_enough),
        cmocka_unit_test(a_read_replica_needs_no_vote),
        cmocka_unit_test(one_that_stops_is_neither),
        cmocka_unit_test(a_server_without_a_leader_judges_whether_others_have_one),
        cmocka_unit_test(a_partly_working_voter_keeps_the_cluster_from_being_settled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
