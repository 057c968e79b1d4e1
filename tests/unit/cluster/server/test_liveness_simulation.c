/* Failure detection in a simulated datacenter (liveness_world.h). All times are simulated.
 *
 *     test_liveness_simulation FIRST COUNT    runs COUNT seeds of random faults, starting at FIRST
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/unit/cluster/server/liveness_world.h"

enum {
    AGENTS = 40,
    ALL_SERVERS = (1 << SERVERS) - 1,
    SAMPLE_MS = 100,
    PATH_MS = 10000, /* an agent that has had a path for this long is not critical */
    KILLED_MS = 3500,
    SILENT_MS = 5000,
    /* After a fault of a server: the wait for its report, a late heartbeat, and the grace period.
     */
    SETTLE_MS = 30000
};

static uint64_t first_seed = 1;
static uint64_t n_seeds = 12;

/* The record from which the invariants are checked. Times are 0 while their condition is false. */
static struct observer {
    uint64_t seed;
    uint64_t server_fault_ms; /* when a server last failed or recovered */
    struct observed {
        uint64_t path_ms[SERVERS]; /* since when the agent has had a path to each live server */
        uint64_t isolated_ms;      /* since when it has had none */
        uint64_t limit_ms;         /* after which it must be critical */
    } agents[AGENTS];
    uint64_t slowest_ms[2]; /* to critical after a kill, and after silence */
} observer;

static bool server_is_live(const struct server *server)
{
    return server_has_leader(server) && world.leader->fault == FAULT_NONE;
}

/* Returns how long the agent has had a path to a live server, or -1 if it has none. */
static int64_t observe_paths(const struct agent *agent, struct observed *seen)
{
    int64_t longest_ms = -1;
    for (unsigned i = 0; i < SERVERS; i++) {
        if (agent->incarnation == 0 || (agent->blocked >> i & 1) != 0 ||
            !server_is_live(&world.servers[i])) {
            seen->path_ms[i] = 0;
            continue;
        }
        seen->path_ms[i] = seen->path_ms[i] == 0 ? world.now_ms : seen->path_ms[i];
        longest_ms = MAX(longest_ms, (int64_t)(world.now_ms - seen->path_ms[i]));
    }
    return longest_ms;
}

static void check_invariants(const struct agent *agent, struct observed *seen)
{
    const int64_t path_ms = observe_paths(agent, seen);
    if (path_ms >= PATH_MS && agent->health == HEALTH_CRITICAL) {
        fail_msg("seed %" PRIu64 " at %" PRIu64 ": agent %s is critical despite a path",
                 observer.seed, world.now_ms, agent->name);
    }
    if (path_ms >= 0) {
        seen->isolated_ms = 0;
        return;
    }
    if (seen->isolated_ms == 0) {
        seen->isolated_ms = world.now_ms;
        seen->limit_ms = agent->incarnation == 0 && agent->blocked == 0 ? KILLED_MS : SILENT_MS;
    }
    const uint64_t settled_ms = observer.server_fault_ms + SETTLE_MS;
    if (agent->health == HEALTH_CRITICAL || world.now_ms < settled_ms || world.leader == NULL ||
        world.leader->fault != FAULT_NONE) {
        return;
    }
    const uint64_t elapsed_ms = world.now_ms - MAX(seen->isolated_ms, settled_ms);
    uint64_t *slowest_ms = &observer.slowest_ms[seen->limit_ms == SILENT_MS];
    *slowest_ms = MAX(*slowest_ms, elapsed_ms + SAMPLE_MS);
    if (elapsed_ms >= seen->limit_ms) {
        fail_msg("seed %" PRIu64 " at %" PRIu64 ": agent %s is passing without a path",
                 observer.seed, world.now_ms, agent->name);
    }
}

static void inject_agent_fault(void)
{
    const uint64_t number = rng_below(&world.rng, AGENTS);
    struct agent *agent = &world.agents[number];
    const uint64_t choice = rng_below(&world.rng, 4);
    if (agent->incarnation == 0) {
        agent_start(agent);
    } else if (agent->blocked != 0) {
        agent_partition(agent, 0);
    } else if (choice == 0) {
        agent_partition(agent, ALL_SERVERS);
    } else if (choice == 1) {
        agent_partition(agent, 1u << rng_below(&world.rng, SERVERS));
    } else {
        agent_kill(agent);
        if (choice == 2) {
            observer.agents[number] = (struct observed){0};
            agent_start(agent);
        }
    }
}

static void inject_server_fault(void)
{
    struct server *server = world.leader != NULL && rng_below(&world.rng, 3) == 0
                                ? world.leader
                                : &world.servers[rng_below(&world.rng, SERVERS)];
    const uint64_t choice = rng_below(&world.rng, FAULT_CUT_OFF + 1);
    observer.server_fault_ms = world.now_ms;
    if (server->fault != FAULT_NONE) {
        server_set_fault(server, FAULT_NONE);
    } else if (choice == FAULT_NONE) {
        leader_resign();
    } else {
        server_set_fault(server, (enum fault)choice);
    }
}

/* Runs for @duration_ms. On average, one of @server_odds samples changes a server; 0: none. */
static void run_faults(uint64_t duration_ms, unsigned server_odds)
{
    for (uint64_t elapsed_ms = 0; elapsed_ms < duration_ms; elapsed_ms += SAMPLE_MS) {
        if (rng_below(&world.rng, 10) == 0) {
            inject_agent_fault();
        }
        if (server_odds != 0 && rng_below(&world.rng, server_odds) == 0) {
            inject_server_fault();
        }
        for (unsigned i = 0; i < AGENTS; i++) {
            check_invariants(&world.agents[i], &observer.agents[i]);
        }
        world_run(SAMPLE_MS);
    }
}

static void test_random_faults_cause_no_false_or_late_critical(void **state)
{
    (void)state;
    uint64_t criticals = 0;
    for (uint64_t seed = first_seed; seed < first_seed + n_seeds; seed++) {
        memset(observer.agents, 0, sizeof observer.agents);
        observer.seed = seed;
        observer.server_fault_ms = 0;
        world_init(seed, AGENTS);
        run_faults(20000, 0);
        run_faults(90000, 60);
        run_faults(SETTLE_MS + 15000, 0);
        criticals += world.criticals;
        world_fini();
    }
    print_message("%" PRIu64 " failures; critical at most %" PRIu64 " ms after a kill and %" PRIu64
                  " ms after silence\n",
                  criticals, observer.slowest_ms[0], observer.slowest_ms[1]);
    assert_true(criticals > 0);
}

static void test_no_fault_of_one_server_causes_a_write(void **state)
{
    (void)state;
    for (unsigned fault = FAULT_CRASHED; fault <= FAULT_CUT_OFF; fault++) {
        for (unsigned number = 0; number < 2; number++) { /* the leader, and a follower */
            world_init(fault, AGENTS);
            server_set_fault(&world.servers[number], (enum fault)fault);
            world_run(40000);
            server_set_fault(&world.servers[number], FAULT_NONE);
            world_run(30000);
            assert_int_equal(world.n_connected, AGENTS);
            assert_int_equal(world.writes, 0);
            world_fini();
        }
    }
}

/* Runs until all agents are connected again, and prints the figures. Returns the time. */
static uint64_t measure_reconnect(const char *event)
{
    const uint64_t start_ms = world.now_ms;
    world.handshakes = world.wasted_handshakes = 0;
    do {
        world_run(SAMPLE_MS);
    } while (world.n_connected < world.n_agents && world.now_ms < start_ms + 120000);
    const uint64_t elapsed_ms = world.now_ms - start_ms;
    world_run(60000);
    print_message("%s: %u agents connected after %" PRIu64 " ms; %" PRIu64 " handshakes, %" PRIu64
                  " of them wasted; %" PRIu64 " false criticals\n",
                  event, world.n_connected, elapsed_ms, world.handshakes, world.wasted_handshakes,
                  world.criticals);
    return elapsed_ms;
}

static void test_130000_agents_return_within_a_minute_of_a_restart_of_all_servers(void **state)
{
    (void)state;
    world_init(first_seed, 130000);
    for (unsigned i = 0; i < SERVERS; i++) {
        server_set_fault(&world.servers[i], FAULT_CRASHED);
    }
    world_run(500);
    for (unsigned i = 0; i < SERVERS; i++) {
        server_set_fault(&world.servers[i], FAULT_NONE);
    }
    assert_in_range(measure_reconnect("restart of all servers"), 0, 60000);
    server_set_fault(&world.servers[world.leader == world.servers ? 1 : 0], FAULT_CRASHED);
    assert_in_range(measure_reconnect("crash of a follower"), 0, 60000);
    assert_int_equal(world.writes, 0);
    world_fini();
}

int main(int argc, char **argv)
{
    if (argc == 3) {
        first_seed = strtoull(argv[1], NULL, 10);
        n_seeds = strtoull(argv[2], NULL, 10);
    }
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_faults_cause_no_false_or_late_critical),
        cmocka_unit_test(test_no_fault_of_one_server_causes_a_write),
        cmocka_unit_test(test_130000_agents_return_within_a_minute_of_a_restart_of_all_servers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
