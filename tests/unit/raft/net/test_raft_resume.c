/* raft/: the core after a stall, and a new leader whose store lags.
 *
 * The tests call single steps of a core that has no thread, and set its timestamps instead of
 * waiting. The core is server 1. Server 2 is a real peer connection. */
#include "tests/unit/raft/net/raft_peers.h"

#include "base/log/log.h"
#include "raft/core.h"

/* The election timeout is so long that no lease expires during a test. */
enum { TERM = 3, BARRIER_INDEX = 10, ELECTION_MS = 3600000, HOLD_MS = 60000, PAUSE_MS = 5000 };

static struct repl repl;
static struct queue replies;
static unsigned probed; /* requests that reached the core's own health checker */
static int call_status; /* of the last call of server 2; 1: not answered yet */
static uint64_t now_ms; /* the start of the test */

static int prober_submit(struct reg_prober *self, struct reg_probe_req *request)
{
    (void)self;
    probed++;
    request->code = 0;
    assert_true(queue_push_reply(request->reply.to, &request->reply.link));
    return 0;
}

static int leader_setup(void **state)
{
    static struct reg_prober prober = {.submit = prober_submit};
    static struct raft_server voters[] = {{.id = 1, .role = RAFT_VOTER},
                                          {.id = 2, .role = RAFT_VOTER},
                                          {.id = 3, .role = RAFT_VOTER}};
    assert_int_equal(setup(state), 0);
    log_set_level(LOG_LEVEL_ERROR);
    start(1, 0);
    start(2, 1);
    assert_true(run_until(first_two_met, FOREVER_MS));
    repl = (struct repl){
        .options = {.id = 1, .node_name = "core", .election_ms = ELECTION_MS, .hold_ms = HOLD_MS},
        .raft = {.id = 1,
                 .state = RAFT_LEADER,
                 .current_term = TERM,
                 .commit_index = BARRIER_INDEX,
                 .last_applied = BARRIER_INDEX,
                 .configuration = {.servers = voters, .n = 3}},
        .guard = {.ready = true, .barrier.index = BARRIER_INDEX},
        .machine.fsm = {.lock = PTHREAD_MUTEX_INITIALIZER, .committed = BARRIER_INDEX},
        .lock = PTHREAD_MUTEX_INITIALIZER,
        .local_prober = &prober,
        .peers = nodes[1].p,
        .running = true,
    };
    owner_take(&repl.owner);
    owner_take(&repl.machine.fsm.core);
    status_init(&repl);
    reads_init(&repl);
    calls_init(&repl);
    for (size_t i = 0; i < N_CALL_QUEUES; i++) {
        repl.calls.queues[i].wake = NULL; /* There is no loop to wake. */
    }
    queue_init(&repl.propose.remote, SIZE_MAX, NULL, NULL);
    queue_init(&replies, SIZE_MAX, NULL, NULL);
    probed = 0;
    now_ms = clock_mono_ms();
    repl.status.contact.lease_end_ms = UINT64_MAX / 2;
    return 0;
}

static int leader_teardown(void **state)
{
    calls_fini(&repl);
    reads_fini(&repl);
    status_fini(&repl);
    return teardown(state);
}

/* Records a stall that ended at @ended_ms. The core has been running since then. */
static void record_stall(uint64_t ended_ms)
{
    repl.status.stalls = (struct stall_detector){
        .past = {.total_ms = PAUSE_MS, .began_ms = ended_ms - PAUSE_MS, .ended_ms = ended_ms}};
}

/* Simulates a store that is still applying an entry of the previous term, or has caught up. */
static void set_store_lag(bool lags)
{
    repl.machine.fsm.count = lags ? 1 : 0;
    repl.machine.fsm.is_behind = lags;
    repl.machine.fsm.committed = lags ? BARRIER_INDEX - 2 : BARRIER_INDEX - 1;
}

/* Returns true if a response of server 2 that is read at @read_ms gives the leader a read lease. */
static bool response_grants_lease(uint64_t read_ms)
{
    followers_heard(&repl.guard.followers, TERM, 2, BARRIER_INDEX, read_ms);
    reads_step(&repl);
    return reads_has_lease(&repl);
}

static void on_call_answered(void *arg, int status, struct slice body)
{
    (void)arg;
    (void)body;
    call_status = status;
}

static bool call_arrived(void)
{
    return nodes[1].n_held > 0;
}

static bool call_answered(void)
{
    return call_status != 1;
}

/* Sends a call from server 2 to the core, and returns the status of the response. */
static int call_core(uint8_t kind, struct slice body)
{
    call_status = 1;
    nodes[1].hold = true;
    peers_call(nodes[2].p, 1, kind, body, FOREVER_MS, on_call_answered, NULL);
    assert_true(run_until(call_arrived, FOREVER_MS));
    calls_receive(&repl, nodes[1].held[--nodes[1].n_held], 2, kind, body);
    (void)reg_replies_run(&repl.propose.remote);
    assert_true(run_until(call_answered, FOREVER_MS));
    return call_status;
}

static void on_reply(struct reg_reply *reply)
{
    (void)reply;
}

static void enqueue(enum call_queue queue, struct reg_reply *reply)
{
    *reply = (struct reg_reply){.to = &replies, .done = on_reply};
    list_init(&reply->link);
    assert_int_equal(calls_submit(&repl, queue, reply), 0);
}

static void responses_that_waited_in_a_stall_grant_no_lease(void **state)
{
    (void)state;
    assert_true(response_grants_lease(now_ms));
    record_stall(now_ms);
    assert_false(response_grants_lease(now_ms));
}

/* With raft_multiplier above 1, a lease lasts longer than STALL_DRAIN_MS. */
static void responses_that_waited_in_a_stall_grant_no_lease_later(void **state)
{
    (void)state;
    const uint64_t resumed_ms = now_ms - STALL_DRAIN_MS;
    record_stall(resumed_ms);
    assert_false(response_grants_lease(resumed_ms));
    assert_true(response_grants_lease(now_ms));
}

static void a_new_leader_has_no_lease_until_its_store_has_caught_up(void **state)
{
    (void)state;
    set_store_lag(true);
    assert_false(response_grants_lease(now_ms));
    set_store_lag(false);
    assert_true(response_grants_lease(now_ms));
}

/* Simulates a command of this term that is committed, and that the store may have applied. */
static void commit_command(bool is_applied)
{
    struct fsm *fsm = &repl.machine.fsm;
    repl.raft.commit_index = repl.raft.last_applied = fsm->pushed = BARRIER_INDEX + 1;
    fsm->committed = is_applied ? BARRIER_INDEX + 1 : BARRIER_INDEX;
    fsm->count = is_applied ? 0 : 1;
    fsm->is_behind = !is_applied;
}

static void a_read_at_the_leader_waits_for_its_store(void **state)
{
    (void)state;
    static struct reg_read_barrier_req read = {.reply = {.to = &replies, .done = on_reply}};
    repl.reads.in.wake = NULL;
    list_init(&read.reply.link);
    commit_command(false);
    assert_true(response_grants_lease(now_ms));
    assert_false(reads_open(&repl.read_barrier, false));
    assert_int_equal(reads_submit(&repl.read_barrier, &read), 0);
    reads_step(&repl);
    assert_int_equal(reg_replies_run(&replies), 0);
    commit_command(true);
    assert_true(reads_open(&repl.read_barrier, false));
    reads_step(&repl);
    assert_int_equal(reg_replies_run(&replies), 1);
    assert_int_equal(read.status, 0);
}

static void a_sole_voter_waits_for_its_store_only_if_a_replica_can_be_ahead(void **state)
{
    (void)state;
    static struct raft_server servers[] = {{.id = 1, .role = RAFT_VOTER},
                                           {.id = 2, .role = RAFT_STANDBY}};
    repl.raft.configuration = (struct raft_configuration){.servers = servers, .n = 2};
    commit_command(false);
    reads_step(&repl);
    assert_false(reads_open(&repl.read_barrier, false));
    assert_false(reads_open(&repl.read_barrier, true));
    repl.raft.configuration.n = 1; /* The removed replica has applied the command. */
    reads_step(&repl);
    assert_false(reads_open(&repl.read_barrier, true));
    commit_command(true);
    reads_step(&repl);
    commit_command(false);
    reads_step(&repl);
    assert_true(reads_open(&repl.read_barrier, true));
}

static void a_new_leader_holds_its_own_renewals_until_its_store_has_caught_up(void **state)
{
    (void)state;
    static struct reg_probe_req renewal = {.op = REG_PROBE_REQ_RENEW};
    set_store_lag(true);
    enqueue(QUEUE_RENEWALS, &renewal.reply);
    calls_step(&repl);
    assert_int_equal(reg_replies_run(&replies), 0);
    set_store_lag(false);
    calls_step(&repl);
    assert_int_equal(reg_replies_run(&replies), 1);
    assert_int_equal(probed, 1);
}

static void a_new_leader_refuses_forwarded_renewals_until_its_store_has_caught_up(void **state)
{
    (void)state;
    set_store_lag(true);
    assert_int_equal(call_core(CALL_RENEW, SLICE_LIT("session")), E_NOTLEADER);
    assert_int_equal(probed, 0);
    set_store_lag(false);
    assert_int_equal(call_core(CALL_RENEW, SLICE_LIT("session")), 0);
    assert_int_equal(probed, 1);
}

/* Returns autopilot's next action at the time of the call, given that server 3 has failed. */
static enum steward_act autopilot_action(void)
{
    const struct steward_rules rules = {.cleanup_dead = true, .dead_ms = PAUSE_MS};
    const struct steward_server servers[] = {
        {.id = 1, .role = STEWARD_VOTER, .known = true, .alive = true, .here = true},
        {.id = 2, .role = STEWARD_VOTER, .known = true, .alive = true, .here = true},
        {.id = 3, .role = STEWARD_VOTER, .known = true}};
    const struct steward_state leader = {.self = 1,
                                         .term = TERM,
                                         .now_ms = now_ms,
                                         .leading_since_ms = repl.members.leading_since_ms};
    return steward_next(&rules, &leader, servers, 3).act;
}

static void a_stall_does_not_count_toward_the_removal_of_a_failed_server(void **state)
{
    (void)state;
    repl.members.leading_since_ms = now_ms - PAUSE_MS;
    status_step(&repl);
    assert_int_equal(autopilot_action(), STEWARD_REMOVE);
    repl.status.stalls.step_ms = now_ms - PAUSE_MS;
    status_step(&repl);
    assert_int_equal(autopilot_action(), STEWARD_NOTHING);
}

/* Queues a force-leave of an unknown node at @submitted_ms, and returns its result. */
static int operator_request(uint64_t submitted_ms)
{
    static struct reg_cluster_req request;
    request = (struct reg_cluster_req){
        .op = REG_CLUSTER_FORCE_LEAVE, .target = SLICE_LIT("other"), .submitted_ms = submitted_ms};
    enqueue(QUEUE_ADMIN, &request.reply);
    calls_step(&repl);
    assert_int_equal(reg_replies_run(&replies), 1);
    return request.code;
}

static void an_overdue_operator_request_is_not_carried_out(void **state)
{
    (void)state;
    assert_int_equal(operator_request(now_ms), E_NOTFOUND);
    repl.options.hold_ms = PAUSE_MS;
    assert_int_equal(operator_request(now_ms - PAUSE_MS), E_TIMEOUT);
}

/* Queues a report for a check of server 2 at @submitted_ms, and returns its result. */
static int forward_report(uint64_t submitted_ms)
{
    static struct reg_probe_req report;
    report = (struct reg_probe_req){.op = REG_PROBE_REQ_TTL,
                                    .node = slice_str(seen(1, 2)->hello.name),
                                    .code = 1,
                                    .submitted_ms = submitted_ms};
    enqueue(QUEUE_RENEWALS, &report.reply);
    calls_step(&repl);
    (void)reg_replies_run(&replies);
    return report.code;
}

static bool report_arrived(void)
{
    return nodes[2].n_held > 0;
}

static bool report_answered(void)
{
    atomic_store(&repl.stopping, true); /* The core does not send it again. */
    calls_step(&repl);
    return reg_replies_run(&replies) > 0;
}

static void an_overdue_ttl_report_is_not_forwarded(void **state)
{
    (void)state;
    nodes[2].hold = true;
    repl.options.hold_ms = PAUSE_MS;
    assert_int_equal(forward_report(now_ms - PAUSE_MS), E_TIMEOUT);
    repl.options.hold_ms = HOLD_MS;
    assert_int_equal(forward_report(now_ms), 1);
    assert_true(run_until(report_arrived, FOREVER_MS));
    assert_int_equal(nodes[2].calls, 1);
    peers_answer(nodes[2].held[--nodes[2].n_held], E_FULL, slice_of(NULL, 0));
    assert_true(run_until(report_answered, FOREVER_MS));
}

static void reports_and_operator_requests_of_peers_are_refused_after_a_stall(void **state)
{
    (void)state;
    static const char zeros[24]; /* empty fields, each with a 4-byte length */
    const struct slice report = slice_of(zeros, 24);
    const struct slice admin = slice_of(zeros, 0); /* If it is read, the result is E_PROTO. */
    repl.status.stalls.step_ms = now_ms - PAUSE_MS;
    assert_int_equal(call_core(CALL_REPORT, report), E_NOTLEADER);
    assert_int_equal(call_core(CALL_ADMIN, admin), E_NOTLEADER);
    assert_int_equal(call_core(CALL_KEYS, admin), E_NOTLEADER);
    assert_int_equal(probed, 0);
    assert_int_equal(call_core(CALL_RENEW, SLICE_LIT("session")), 0); /* A late one is harmless. */
    record_stall(now_ms - STALL_DRAIN_MS);
    assert_int_equal(call_core(CALL_REPORT, report), 0);
    assert_int_equal(call_core(CALL_ADMIN, admin), E_PROTO);
    assert_int_equal(probed, 2);
}

static void unknown_calls_are_unsupported(void **state)
{
    (void)state;
    const uint8_t kinds[] = {0, CALL_REPORT + 1, CALL_MEMBERSHIP + 1, UINT8_MAX};
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        assert_int_equal(call_core(kinds[i], SLICE_LIT("")), E_UNSUPPORTED);
    }
}

static void a_forwarded_operator_request_gets_the_result_of_the_leader(void **state)
{
    (void)state;
    const char removal[] = {REG_CLUSTER_REMOVE_ID, 0, 1, 0, 0, 0, 'x'};
    repl.stepping = true; /* This core cannot run a whole step. */
    assert_int_equal(call_core(CALL_ADMIN, slice_of(removal, sizeof removal)), E_NOTFOUND);
}

#define LEADER_TEST(name) cmocka_unit_test_setup_teardown(name, leader_setup, leader_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LEADER_TEST(responses_that_waited_in_a_stall_grant_no_lease),
        LEADER_TEST(responses_that_waited_in_a_stall_grant_no_lease_later),
        LEADER_TEST(a_new_leader_has_no_lease_until_its_store_has_caught_up),
        LEADER_TEST(a_read_at_the_leader_waits_for_its_store),
        LEADER_TEST(a_sole_voter_waits_for_its_store_only_if_a_replica_can_be_ahead),
        LEADER_TEST(a_new_leader_holds_its_own_renewals_until_its_store_has_caught_up),
        LEADER_TEST(a_new_leader_refuses_forwarded_renewals_until_its_store_has_caught_up),
        LEADER_TEST(a_stall_does_not_count_toward_the_removal_of_a_failed_server),
        LEADER_TEST(an_overdue_operator_request_is_not_carried_out),
        LEADER_TEST(an_overdue_ttl_report_is_not_forwarded),
        LEADER_TEST(reports_and_operator_requests_of_peers_are_refused_after_a_stall),
        LEADER_TEST(unknown_calls_are_unsupported),
        LEADER_TEST(a_forwarded_operator_request_gets_the_result_of_the_leader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
