/* The liveness tracker, driven by the reporters of three servers on a supplied clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "cluster/server/liveness.h"
#include "cluster/server/membership_departures.h"
#include "cluster/server/membership_reporter.h"

enum { SERVERS = 3, NODES = 1000, STEP_MS = 50, TIMEOUT_MS = 60000, UNWRITTEN = -1 };

struct identity {
    unsigned name, id, address;
    uint64_t incarnation;
};

struct peer {
    unsigned server;
    struct reported_connection *connection;
    uint8_t verdict, reason;
};

static struct fixture {
    uint64_t now_ms;
    uint64_t term;
    struct tracker *tracker;
    struct reporter *reporters[SERVERS];
    struct tracker_server view[SERVERS];
    bool mute[SERVERS]; /* the server sends no reports */
    int goals[NODES];   /* the last write of each node */
    bool listed[NODES];
    unsigned n_reports;
    struct peer peers[NODES];
    unsigned n_peers;
} f;

static uint8_t permit_claim(void *arg, const struct member_claim *claim, struct errmsg *why)
{
    (void)arg;
    (void)claim;
    (void)why;
    return 0;
}

static void exchange_report(unsigned server)
{
    struct buf request = BUF_INIT;
    struct buf verdicts = BUF_INIT;
    struct membership_message message;
    struct member_verdict verdict;
    reporter_encode(f.reporters[server], f.now_ms, &request);
    assert_true(request.len <= REPORTER_SIZE_MAX);
    assert_int_equal(membership_message_decode(buf_slice(&request), &message), 0);
    const int rc = tracker_on_report(f.tracker, server + 1, &message.report, f.now_ms, &verdicts);
    (void)reporter_sent(f.reporters[server], rc == 0 ? &(struct membership_summary){0} : NULL,
                        f.now_ms);
    for (struct rd in = rd_of(buf_slice(&verdicts)); rd_left(&in) > 0;) {
        assert_int_equal(member_verdict_decode(&in, &verdict), 0);
        struct peer *peer = reporter_on_verdict(f.reporters[server], &verdict);
        if (peer != NULL) {
            peer->verdict = verdict.kind;
            peer->reason = verdict.reason;
        }
    }
    f.n_reports++;
    buf_fini(&request);
    buf_fini(&verdicts);
}

/* Exchanges all messages that are due, without advancing the clock. */
static void settle(void)
{
    struct tracker_write write;
    uint64_t polled;
    for (bool busy = true; busy;) {
        tracker_set_servers(f.tracker, f.view, SERVERS);
        busy = tracker_step(f.tracker, f.now_ms) <= f.now_ms;
        while (tracker_next_write(f.tracker, &write)) {
            char name[8] = "";
            memcpy(name, write.node.p, write.node.len);
            const unsigned long node = strtoul(name, NULL, 10);
            f.goals[node] = (int)write.goal;
            f.listed[node] = write.listed;
            tracker_written(f.tracker, write.agent, TRACKER_WRITTEN, "");
        }
        while ((polled = tracker_next_poll(f.tracker)) != 0) {
            reporter_on_poll(f.reporters[polled - 1], &(struct membership_poll){f.term, f.now_ms});
        }
        for (unsigned i = 0; i < SERVERS; i++) {
            if (!f.mute[i] && reporter_due_ms(f.reporters[i]) <= f.now_ms) {
                exchange_report(i);
                busy = true;
            }
        }
    }
}

static void advance(uint64_t duration_ms)
{
    settle();
    for (uint64_t elapsed_ms = 0; elapsed_ms < duration_ms; elapsed_ms += STEP_MS) {
        f.now_ms += STEP_MS;
        settle();
    }
}

/* Asserts that @node reaches @goal after @delay_ms, and not noticeably earlier. */
static void expect_after(unsigned node, enum tracker_goal goal, uint64_t delay_ms)
{
    if (delay_ms > 0) {
        advance(delay_ms - STEP_MS);
        assert_int_not_equal(f.goals[node], goal);
    }
    advance(3 * STEP_MS);
    assert_int_equal(f.goals[node], goal);
}

struct texts {
    char name[12], id[UUID_LEN + 1], address[24];
};

static struct reg_node node_of(struct identity who, struct texts *texts)
{
    (void)snprintf(texts->name, sizeof texts->name, "%u", who.name);
    (void)snprintf(texts->id, sizeof texts->id, "%08x-0000-0000-0000-000000000000", who.id);
    (void)snprintf(texts->address, sizeof texts->address, "10.0.0.%u", who.address);
    return (struct reg_node){.name = slice_str(texts->name),
                             .id = slice_str(texts->id),
                             .address = slice_str(texts->address)};
}

static struct identity usual(unsigned number)
{
    return (struct identity){number, number, 1, 1};
}

static struct peer *join(unsigned server, struct identity who)
{
    struct texts texts;
    struct buf claim = BUF_INIT;
    struct peer *peer = &f.peers[f.n_peers++];
    member_claim_encode(&claim, &(struct member_claim){.incarnation = who.incarnation,
                                                       .may_write_node = true,
                                                       .node = node_of(who, &texts)});
    peer->server = server;
    peer->connection = reporter_connect(f.reporters[server], buf_slice(&claim), peer, f.now_ms);
    buf_fini(&claim);
    settle();
    return peer;
}

static void lose(struct peer *peer, enum member_loss loss)
{
    reporter_disconnect(f.reporters[peer->server], peer->connection, loss);
}

/* Starts a new term, whose catalog has the passing nodes below @count. */
static void elect(unsigned count)
{
    tracker_free(f.tracker);
    f.tracker = tracker_new(&(struct tracker_options){
        .term = ++f.term, .reconnect_timeout_ms = TIMEOUT_MS, .check_claim = permit_claim});
    for (unsigned i = 0; i < count; i++) {
        struct texts texts;
        const struct reg_node node = node_of(usual(i), &texts);
        const struct reg_member member = {
            .name = node.name, .id = node.id, .address = node.address, .status = REG_SERVER_ALIVE};
        assert_int_equal(tracker_add_member(f.tracker, &member, 0, f.now_ms), 0);
    }
    for (unsigned i = 0; i < SERVERS; i++) {
        reporter_set_term(f.reporters[i], f.term);
    }
}

static int set_up(void **state)
{
    (void)state;
    memset(&f, 0, sizeof f);
    f.now_ms = 1000000;
    for (unsigned i = 0; i < NODES; i++) {
        f.goals[i] = UNWRITTEN;
    }
    for (unsigned i = 0; i < SERVERS; i++) {
        f.reporters[i] = reporter_new(100 * i);
        f.view[i] = (struct tracker_server){i + 1, TRACKER_SERVER_ALIVE};
    }
    elect(0);
    settle();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tracker_free(f.tracker);
    for (unsigned i = 0; i < SERVERS; i++) {
        reporter_free(f.reporters[i]);
    }
    return 0;
}

static void test_a_datacenter_without_agents_has_no_timer_and_no_report(void **state)
{
    (void)state;
    advance(5000);
    assert_int_equal(f.n_reports, 0);
    struct peer *peer = join(0, usual(0));
    reporter_leave(f.reporters[0], peer->connection, AGENT_LEAVE_NOW);
    settle();
    assert_int_equal(peer->verdict, VERDICT_LEFT);
    assert_int_equal(f.goals[0], TRACKER_REMOVED);
    assert_true(tracker_step(f.tracker, f.now_ms) == UINT64_MAX);
}

static void test_each_loss_has_its_grace_period(void **state)
{
    (void)state;
    static const uint64_t grace_ms[] = {[MEMBER_CLOSED] = TRACKER_CLOSED_MS,
                                        [MEMBER_SILENT] = TRACKER_SILENT_MS,
                                        [MEMBER_NO_HEARTBEAT] = 0,
                                        [MEMBER_SERVER_STOPPING] = TRACKER_SERVER_MS};
    for (unsigned loss = 0; loss <= MEMBER_SERVER_STOPPING; loss++) {
        struct peer *peer = join(1, usual(loss));
        assert_int_equal(peer->verdict, VERDICT_REGISTERED);
        lose(peer, (enum member_loss)loss);
        expect_after(loss, TRACKER_CRITICAL, grace_ms[loss]);
    }
    advance(TIMEOUT_MS - 1000);
    assert_int_equal(f.goals[MEMBER_SERVER_STOPPING], TRACKER_CRITICAL);
    advance(2000);
    assert_int_equal(f.goals[MEMBER_SERVER_STOPPING], TRACKER_REMOVED);
    assert_false(f.listed[MEMBER_SERVER_STOPPING]);
}

static void test_the_failure_timeout_applies_to_each_loss(void **state)
{
    (void)state;
    enum { FAILURE_MS = 20000 };
    static const uint64_t silent_for_ms[] = {[MEMBER_SILENT] = TRACKER_SILENT_FOR_MS,
                                             [MEMBER_NO_HEARTBEAT] = TRACKER_NO_HEARTBEAT_FOR_MS,
                                             [MEMBER_SERVER_STOPPING] = 0};
    tracker_set_failure_timeout(f.tracker, FAILURE_MS);
    for (unsigned loss = 0; loss <= MEMBER_SERVER_STOPPING; loss++) {
        lose(join(1, usual(loss)), (enum member_loss)loss);
        expect_after(loss, TRACKER_CRITICAL, FAILURE_MS - silent_for_ms[loss]);
    }
    f.goals[0] = UNWRITTEN;
    elect(1);
    tracker_set_failure_timeout(f.tracker, FAILURE_MS);
    expect_after(0, TRACKER_CRITICAL, FAILURE_MS);
}

static void test_the_failure_timeout_does_not_delay_a_leave(void **state)
{
    (void)state;
    tracker_set_failure_timeout(f.tracker, TIMEOUT_MS);
    struct peer *peer = join(0, usual(0));
    reporter_leave(f.reporters[0], peer->connection, AGENT_LEAVE_UNLESS_RESTARTED);
    lose(peer, MEMBER_CLOSED);
    expect_after(0, TRACKER_REMOVED, TRACKER_CLOSED_MS);
    lose(join(0, usual(1)), MEMBER_SILENT);
    settle();
    tracker_force_leave(f.tracker, SLICE_LIT("1"), false);
    expect_after(1, TRACKER_REMOVED, TRACKER_SILENT_MS);
}

static void test_a_signal_removes_the_node_unless_the_agent_restarts(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        struct peer *peer = join(0, usual(i));
        reporter_leave(f.reporters[0], peer->connection, AGENT_LEAVE_UNLESS_RESTARTED);
        lose(peer, MEMBER_CLOSED);
    }
    struct peer *restarted = join(1, (struct identity){1, 1, 1, 2});
    expect_after(0, TRACKER_REMOVED, TRACKER_CLOSED_MS);
    assert_true(f.listed[0]);
    assert_int_equal(f.goals[1], TRACKER_PASSING);
    lose(restarted, MEMBER_CLOSED);
    expect_after(1, TRACKER_CRITICAL, TRACKER_CLOSED_MS);
}

static void test_a_leave_during_an_election_reaches_the_new_leader(void **state)
{
    (void)state;
    struct peer *peer = join(0, usual(0));
    reporter_leave(f.reporters[0], peer->connection, AGENT_LEAVE_UNLESS_RESTARTED);
    lose(peer, MEMBER_CLOSED);
    elect(1);
    expect_after(0, TRACKER_REMOVED, TRACKER_ELECTION_MS);
}

static void test_a_new_leader_waits_for_every_live_server(void **state)
{
    (void)state;
    join(2, usual(0));
    f.mute[2] = true;
    elect(2);
    advance(9000);
    f.mute[2] = false;
    expect_after(1, TRACKER_CRITICAL, TRACKER_ELECTION_MS);
    assert_int_equal(f.goals[0], TRACKER_PASSING);
}

static void test_a_silent_server_gives_its_agents_longer_than_a_stopped_one(void **state)
{
    (void)state;
    for (unsigned i = 1; i < SERVERS; i++) {
        join(i, usual(i));
        f.mute[i] = true;
        f.view[i].state = i == 1 ? TRACKER_SERVER_STOPPED : TRACKER_SERVER_SILENT;
        expect_after(i, TRACKER_CRITICAL, TRACKER_SERVER_MS + (i == 1 ? 0 : 6000));
    }
}

static void test_a_stalled_leader_first_hears_from_the_servers(void **state)
{
    (void)state;
    lose(join(0, usual(0)), MEMBER_CLOSED);
    advance(1000);
    f.mute[1] = true;
    join(1, usual(0));
    f.now_ms += 600000;
    advance(500);
    f.mute[1] = false;
    assert_int_equal(f.goals[0], TRACKER_PASSING);
    advance(10000);
    assert_int_equal(f.goals[0], TRACKER_PASSING);
}

static void test_late_reports_of_an_old_connection_change_nothing(void **state)
{
    (void)state;
    struct peer *old = join(0, usual(0));
    struct peer *new = join(1, usual(0));
    lose(old, MEMBER_NO_HEARTBEAT);
    f.mute[2] = true;
    struct peer *unreported = join(2, usual(1));
    advance(6000);
    assert_int_equal(f.goals[0], TRACKER_PASSING);
    assert_int_equal(new->verdict, VERDICT_REGISTERED);
    lose(join(0, usual(1)), MEMBER_NO_HEARTBEAT);
    advance(200);
    f.mute[2] = false;
    advance(1500);
    assert_int_equal(f.goals[1], TRACKER_CRITICAL);
    assert_int_equal(unreported->reason, AGENT_REFUSED_BUSY);
}

static void test_a_mass_failure_is_throttled_only_in_a_large_datacenter(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 10; i++) {
        lose(join(0, usual(i)), MEMBER_SILENT);
    }
    advance(TRACKER_SILENT_MS + STEP_MS);
    assert_int_equal(tracker_stats(f.tracker).failed, 10);
    for (unsigned i = 10; i < NODES; i++) {
        join(i % SERVERS, usual(i));
    }
    advance(5000);
    for (unsigned i = 10; i < 410; i++) {
        lose(&f.peers[i], MEMBER_SILENT);
    }
    advance(TRACKER_SILENT_MS);
    assert_int_equal(tracker_stats(f.tracker).failed, 110);
    advance(5000);
    assert_int_equal(tracker_stats(f.tracker).failed, 210);
    assert_true(tracker_stats(f.tracker).throttled);
    advance(16000);
    assert_int_equal(tracker_stats(f.tracker).failed, 410);
    assert_false(tracker_stats(f.tracker).throttled);
}

static void test_claims_are_decided_by_the_state_of_the_holder(void **state)
{
    enum holder { RUNNING, LOST, ORPHANED };
    static const struct {
        const char *name;
        enum holder holder;
        struct identity claim; /* the holder is {0, 0, 1, 1} */
        uint64_t delay_ms;
        uint8_t reason;
    } rows[] = {
        {"same process", RUNNING, {0, 0, 2, 1}, 0, 0},
        {"clone", RUNNING, {1, 0, 2, 2}, TRACKER_CONFLICT_MS, AGENT_REFUSED_SAME_ID},
        {"twin", RUNNING, {0, 0, 2, 2}, TRACKER_CONFLICT_MS, AGENT_REFUSED_SAME_ID},
        {"namesake", RUNNING, {0, 1, 2, 2}, TRACKER_CONFLICT_MS, AGENT_REFUSED_SAME_NAME},
        {"restart", LOST, {0, 0, 1, 2}, 0, 0},
        {"rename", LOST, {1, 0, 1, 2}, 0, 0},
        {"new address", LOST, {0, 0, 2, 2}, 0, 0},
        {"clone during a restart", LOST, {1, 0, 2, 2}, TRACKER_CLOSED_MS, 0},
        {"rebuilt host", LOST, {0, 1, 1, 2}, 0, 0},
        {"successor", LOST, {0, 1, 2, 2}, TRACKER_CLOSED_MS, 0},
        {"restart with the server", ORPHANED, {0, 0, 1, 2}, 0, 0},
        {"twin during a failover", ORPHANED, {0, 0, 2, 2}, TRACKER_SERVER_MS, 0},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        tear_down(state);
        set_up(state);
        struct peer *holder = join(0, usual(0));
        if (rows[i].holder != RUNNING) {
            lose(holder, rows[i].holder == LOST ? MEMBER_CLOSED : MEMBER_SERVER_STOPPING);
        }
        const struct peer *peer = join(1, rows[i].claim);
        uint64_t delay_ms = 0;
        for (; peer->verdict == 0 && delay_ms < 20000; delay_ms += STEP_MS) {
            advance(STEP_MS);
        }
        const bool renamed = rows[i].reason == 0 && rows[i].claim.name != 0;
        if (peer->reason != rows[i].reason || delay_ms < rows[i].delay_ms ||
            delay_ms > rows[i].delay_ms + 3 * STEP_MS ||
            f.goals[0] != (renamed ? TRACKER_REMOVED : TRACKER_PASSING)) {
            fail_msg("%s: reason %u after %u ms", rows[i].name, peer->reason, (unsigned)delay_ms);
        }
    }
}

static void test_force_leave_spares_a_connected_agent(void **state)
{
    (void)state;
    struct peer *peer = join(0, usual(0));
    tracker_force_leave(f.tracker, SLICE_LIT("0"), true);
    lose(peer, MEMBER_CLOSED);
    expect_after(0, TRACKER_CRITICAL, TRACKER_CLOSED_MS);
    tracker_force_leave(f.tracker, SLICE_LIT("0"), false);
    expect_after(0, TRACKER_REMOVED, 0);
    assert_true(f.listed[0]);
}

static void count_member(void *arg, const struct reg_member *member)
{
    (void)member;
    ++*(unsigned *)arg;
}

static unsigned count_departures(struct departures *departures, uint64_t now_ms)
{
    unsigned count = 0;
    departures_each(departures, now_ms, count_member, &count);
    return count;
}

static void test_departures_are_limited_and_expire_after_a_day(void **state)
{
    (void)state;
    struct departures departures;
    struct texts texts;
    struct member_departure departure = {.listed = true, .age_ms = 1000};
    departures_init(&departures);
    for (unsigned i = 0; i <= DEPARTURES_MAX; i++) {
        departure.member.name = node_of(usual(i), &texts).name;
        departures_add(&departures, &departure, 0);
    }
    assert_int_equal(count_departures(&departures, 0), DEPARTURES_MAX);
    departure.listed = false;
    departures_add(&departures, &departure, 0);
    assert_int_equal(count_departures(&departures, DEPARTURES_KEEP_MS - 1001), DEPARTURES_MAX - 1);
    assert_int_equal(count_departures(&departures, DEPARTURES_KEEP_MS - 1000), 0);
    departures_fini(&departures);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_datacenter_without_agents_has_no_timer_and_no_report),
        TEST(test_each_loss_has_its_grace_period),
        TEST(test_the_failure_timeout_applies_to_each_loss),
        TEST(test_the_failure_timeout_does_not_delay_a_leave),
        TEST(test_a_signal_removes_the_node_unless_the_agent_restarts),
        TEST(test_a_leave_during_an_election_reaches_the_new_leader),
        TEST(test_a_new_leader_waits_for_every_live_server),
        TEST(test_a_silent_server_gives_its_agents_longer_than_a_stopped_one),
        TEST(test_a_stalled_leader_first_hears_from_the_servers),
        TEST(test_late_reports_of_an_old_connection_change_nothing),
        TEST(test_a_mass_failure_is_throttled_only_in_a_large_datacenter),
        TEST(test_claims_are_decided_by_the_state_of_the_holder),
        TEST(test_force_leave_spares_a_connected_agent),
        cmocka_unit_test(test_departures_are_limited_and_expire_after_a_day),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
