/* build/sim: one cluster for each seed, each in a process of its own.
 *
 *     sim --seed N [--trace]            one seed, here
 *     sim --from N --count M            M seeds; the first words of each failure
 *     --without-guard S1                take a rule of the guard away (all: the bare library)
 *     --sessions                        add sessions, a lock and stalled disks (sessions.c); its
 *                                       rules TERM, STALL and HOLD can be taken away, too
 *     --disasters                       add forced recoveries and restored disks (disasters.c);
 *                                       its rule is ADMISSION
 *     --reverts                         revert a majority of the disks (reverts.c); its rule is
 *                                       ELECTION
 *     --partial                         require progress while faults remain (partial.c)
 *     --rare-states                     fail if no run reaches one of the mode's rare states
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/log/log.h"
#include "tests/sim/sim.h"

enum { STUCK_S = 120 /* real seconds for one seed */ };

static const char *const rule_names[RULES] = {"S1",  "S2", "S3", "S4",  "S5",   "S7",    "S14",
                                              "S16", "L2", "L3", "L11", "all", "TERM", "STALL", "HOLD",
                                              "ADMISSION", "ELECTION"};
static const char *const mode_flags[MODES] = {"", "--sessions", "--disasters", "--reverts",
                                              "--partial"};

static enum mode mode;

/* ---- one seed ---- */

static unsigned founders(void)
{
    static const unsigned sizes[] = {1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5};
    if (mode == MODE_REVERTS) {
        return chance(50) ? 3 : 5;
    }
    return sizes[below(sizeof sizes / sizeof sizes[0])];
}

/* Whoever is a member has applied @index. */
static bool all_have(const struct server *leader, raft_index index)
{
    for (unsigned i = 0; i < leader->raft.configuration.n; i++) {
        const struct raft_server *m = &leader->raft.configuration.servers[i];
        const struct server *s = w.servers[m->id - 1];
        if (!s->gone && m->role != RAFT_SPARE && (!s->up || server_applied(s) < index)) {
            return false;
        }
    }
    return true;
}

/* Once nothing goes wrong any more there is a leader, and a new write reaches all. */
static void settle(void)
{
    faults_heal();
    if (w.forked) {
        disasters_repair();
    }
    const unsigned acked = w.acked;
    raft_index before = check_last_acked();
    uint64_t until = w.now + 60 * SECOND;
    uint64_t next = w.now;
    for (;;) {
        (void)world_step(until);
        const struct server *leader = leader_now();
        if (w.forked && leader != NULL && w.acked > acked && disasters_have_converged(leader)) {
            return;
        }
        if (!w.forked && leader != NULL && check_last_acked() > before &&
            all_have(leader, check_last_acked()) && sessions_all_expired()) {
            check_end(leader);
            return;
        }
        if (w.now >= until) {
            servers_show();
            violated("liveness: %s", leader == NULL            ? "nobody leads"
                                     : !sessions_all_expired() ? "a session does not expire"
                                                               : "a write does not reach all");
        }
        if (w.now >= next) {
            next = w.now + 200 * MS;
            (void)client_write();
        }
    }
}

static void run(uint64_t seed, bool trace_it, unsigned without_rules)
{
    world_init(seed, trace_it, without_rules);
    memory_init();
    net_init();
    check_init();
    w.faults = (unsigned)(rng_next(&w.rng) & rng_next(&w.rng)) | (unsigned)rng_next(&w.rng) % 512;
    w.faults &= (1u << FAULTS) - 1;
    for (unsigned n = founders(); n > 0; n--) {
        (void)server_add(true);
    }
    uint64_t until = w.now + between(8 * SECOND, one_in(3) ? 120 * SECOND : 40 * SECOND);
    clients_start();
    faults_start(mode == MODE_REVERTS ? UINT64_MAX : until);
    w.sessions = mode == MODE_SESSIONS;
    w.disasters = mode == MODE_DISASTERS || mode == MODE_REVERTS;
    w.partial = mode == MODE_PARTIAL;
    if (mode == MODE_SESSIONS) {
        sessions_start();
    } else if (mode == MODE_DISASTERS) {
        disasters_start();
    } else if (mode == MODE_REVERTS) {
        reverts_start();
    }
    world_run(until - w.now);
    if (mode == MODE_REVERTS && !reverts_finish()) {
        return;
    }
    if (mode == MODE_PARTIAL) {
        partial_finish();
    }
    settle();
}

/* ---- many ---- */

static unsigned rule_of(const char *name)
{
    for (unsigned r = 0; r < RULES; r++) {
        if (strcasecmp(name, rule_names[r]) == 0) {
            return 1u << r;
        }
    }
    (void)fprintf(stderr, "sim: no rule is called %s\n", name);
    exit(2);
}

static enum mode mode_of(const char *flag)
{
    for (unsigned m = MODE_ORDINARY + 1; m < MODES; m++) {
        if (strcmp(flag, mode_flags[m]) == 0) {
            return (enum mode)m;
        }
    }
    return MODE_ORDINARY;
}

static void summary(uint64_t seed)
{
    printf("seed %" PRIu64
           " ok: servers=%u acked=%u reads=%u elections=%u crashes=%u installs=%u changes=%u "
           "transfers=%u lost=%u renewed=%u expired=%u diverged=%u seconds=%.1f\n",
           seed, w.n_servers, w.acked, w.reads, w.elections, w.crashes, w.installs, w.changes,
           w.transfers, w.lost, w.renewed, w.expired, w.diverged,
           (double)(w.now - 10 * SECOND) / 1e6);
}

/* Returns whether it held. */
static bool run_apart(uint64_t seed, bool verbose, unsigned without_rules)
{
    (void)fflush(stdout);
    pid_t pid = fork();
    if (pid == 0) {
        (void)alarm(STUCK_S);
        run(seed, false, without_rules);
        if (verbose) {
            summary(seed);
            (void)fflush(stdout);
        }
        _exit(0);
    }
    int status = 0;
    if (pid < 0 || waitpid(pid, &status, 0) != pid) {
        perror("sim");
        exit(1);
    }
    if (WIFSIGNALED(status)) {
        printf("seed %" PRIu64 ": ended by signal %d\n", seed, WTERMSIG(status));
    } else if (WEXITSTATUS(status) != 0 && WEXITSTATUS(status) != SIM_VIOLATED) {
        printf("seed %" PRIu64 ": ended with status %d\n", seed, WEXITSTATUS(status));
    }
    return status == 0;
}

int main(int argc, char **argv)
{
    uint64_t from = 1;
    uint64_t count = 0;
    bool tracing = false;
    bool verbose = false;
    bool requires_states = false;
    unsigned without_rules = 0;
    for (int i = 1; i < argc; i++) {
        const char *value = i + 1 < argc ? argv[i + 1] : "";
        if (strcmp(argv[i], "--trace") == 0) {
            tracing = true;
        } else if (strcmp(argv[i], "--verbose") == 0) {
            verbose = true;
        } else if (strcmp(argv[i], "--rare-states") == 0) {
            requires_states = true;
        } else if (mode_of(argv[i]) != MODE_ORDINARY) {
            mode = mode_of(argv[i]);
        } else if (strcmp(argv[i], "--seed") == 0 || strcmp(argv[i], "--from") == 0) {
            from = strtoull(value, NULL, 10);
            i++;
        } else if (strcmp(argv[i], "--count") == 0) {
            count = strtoull(value, NULL, 10);
            i++;
        } else if (strcmp(argv[i], "--without-guard") == 0) {
            without_rules |= rule_of(value);
            i++;
        } else {
            (void)fprintf(stderr,
                          "usage: sim [--seed N [--trace]] [--from N --count M [--verbose]"
                          " [--rare-states]] [--sessions | --disasters | --reverts | --partial]"
                          " [--without-guard RULE]...\n");
            return 2;
        }
    }
    rare_states_init();
    log_set_level(tracing ? LOG_LEVEL_WARN : LOG_LEVEL_ERROR);
    if (count == 0) {
        run(from, tracing, without_rules);
        summary(from);
        return 0;
    }
    uint64_t failed = 0;
    for (uint64_t seed = from; seed < from + count; seed++) {
        failed += run_apart(seed, verbose, without_rules) ? 0 : 1;
    }
    const uint64_t passed = count - failed;
    failed += requires_states ? rare_states_report(mode) : 0;
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", passed, failed);
    return failed == 0 ? 0 : 1;
}
