/* What it costs to remember: bench_history DIR [DAYS [INSTANCES [again | reported]]].
 *
 * First writes with history beside the same without, in CPU time of the state machine: the best of
 * some rounds, as others may use the processor, too.
 * Then DAYS (90) of a registry with INSTANCES (100,000) in services of 250, where each second one
 * check changes: what the past takes, and how long it takes to read a service, and all that is not
 * well, as of moments at random. "again": only reads what an earlier call has left in DIR.
 * "reported": programs report the checks, with tokens. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "registry/author.h"
#include "registry/history/history.h"
#include "registry/machine/machine.h"
#include "registry/query/query.h"
#include "tests/bench/hold.h"

enum { ROUNDS = 5, WRITES = 50000, KEYS = 20000, IN_ENTRY = 64, IN_SERVICE = 250, LOOKS = 200 };
#define HISTORY_MAX (UINT64_C(8) << 30)

static struct rng rng;

static unsigned below(unsigned n)
{
    return (unsigned)rng_below(&rng, n);
}

static void open_in(const char *dir, const char *name, uint64_t history)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    if (mkdir(path, 0700) != 0 && errno != EEXIST) {
        log_fatal("bench", "%s: %s", path, strerror(errno));
    }
    hold_history = history;
    hold_open(path);
}

/* ---- writes ---- */

enum act { ACT_NEW, ACT_KNOWN, ACT_STATUS, ACTS };
static const char *const act_names[ACTS] = {"new keys", "known keys", "results of checks"};

static void one_write(enum act act, unsigned i)
{
    char key[HOLD_ID];
    char value[128];
    const int len =
        snprintf(value, sizeof value, "{\"feature\": true, \"limit\": %u, \"at\": %llu}", i,
                 (unsigned long long)rng_next(&rng));
    if (act == ACT_STATUS) {
        reg_command_check_status(
            &hold_batch,
            &(struct reg_check_status){
                .node = SLICE_LIT("big"),
                .check_id = hold_numbered(key, "c", i % 2000),
                .status = i / 2000 % 2 == 0 ? SLICE_LIT("critical") : SLICE_LIT("passing"),
                .output = slice_of(value, (size_t)len)});
    } else {
        reg_command_kv(&hold_batch, &(struct reg_kv_op){.verb = REG_KV_SET,
                                                        .key = hold_numbered(
                                                            key, act == ACT_NEW ? "new/" : "known/",
                                                            act == ACT_NEW ? i : below(KEYS)),
                                                        .value = slice_of(value, (size_t)len)});
    }
    hold_in_batch++;
}

/* CPU time of @n writes, in us each. */
static double writes(enum act act, unsigned from, unsigned n)
{
    double cpu_ms = 0;
    for (unsigned i = from; i < from + n; i++) {
        one_write(act, i);
        if (hold_in_batch == IN_ENTRY) {
            hold_wall_ns += 1000000;
            cpu_ms += hold_flush().cpu_ms;
        }
    }
    return (cpu_ms + hold_flush().cpu_ms) * 1e3 / n;
}

static void fill_for_writes(void)
{
    char id[HOLD_ID];
    for (unsigned i = 0; i < KEYS; i++) {
        hold_put(hold_numbered(id, "known/", i), slice_of(NULL, 0));
    }
    hold_node(SLICE_LIT("big"), "10.0.0.1", "");
    for (unsigned i = 0; i < 2000; i++) {
        hold_check(hold_numbered(id, "c", i), slice_of(NULL, 0), "passing");
    }
    (void)hold_flush();
}

static void compare_writes(const char *dir)
{
    static const struct {
        const char *name;
        uint64_t history;
    } ways[] = {{"without", 0}, {"with", HISTORY_MAX}};
    double us[2][ACTS] = {{0}};
    for (unsigned w = 0; w < 2; w++) {
        open_in(dir, ways[w].name, ways[w].history);
        fill_for_writes();
        for (unsigned a = 0; a < ACTS * ROUNDS; a++) {
            const double took = writes((enum act)(a % ACTS), a / ACTS * WRITES, WRITES);
            us[w][a % ACTS] = a < ACTS || took < us[w][a % ACTS] ? took : us[w][a % ACTS];
        }
        reg_close(hold_store, false);
    }
    for (unsigned a = 0; a < ACTS; a++) {
        printf("%-20s %6.2f us each, with history %6.2f: %+5.1f %%\n", act_names[a], us[0][a],
               us[1][a], (us[1][a] / us[0][a] - 1) * 100);
    }
}

/* ---- days ---- */

static struct slice service_of(char room[HOLD_ID], unsigned instance)
{
    return hold_numbered(room, "service-", instance / IN_SERVICE);
}

static void register_all(unsigned instances)
{
    char id[HOLD_ID];
    char node[HOLD_ID];
    char name[HOLD_ID];
    for (unsigned i = 0; i < instances; i++) {
        const struct slice instance = hold_numbered(id, "i", i);
        const struct reg_check c = {.check_id = instance,
                                    .name = SLICE_LIT("GET /health"),
                                    .status = SLICE_LIT("passing"),
                                    .output = SLICE_LIT("HTTP GET http://10.1.2.3:8080/health: "
                                                        "200 OK Output: ok"),
                                    .type = SLICE_LIT("http"),
                                    .interval = SLICE_LIT("10s"),
                                    .service_id = instance};
        reg_command_register(
            &hold_batch, &(struct reg_register){
                             .flags = REG_REG_NODE | REG_REG_SERVICE,
                             .node = {.name = hold_numbered(node, "node-", i / 50),
                                      .address = SLICE_LIT("10.0.0.1")},
                             .service = {.id = instance, .name = service_of(name, i), .port = 8080},
                             .checks = &c,
                             .n_checks = 1});
        hold_next();
    }
    (void)hold_flush();
}

/* A check at random turns critical, or passes again. */
static void change_one(unsigned instances, bool reported)
{
    static const char *const outputs[] = {
        "HTTP GET http://10.1.2.3:8080/health: 200 OK Output: ok",
        "HTTP GET http://10.1.2.3:8080/health: 503 Service Unavailable Output: database: no answer",
        "Get \"http://10.1.2.3:8080/health\": dial tcp 10.1.2.3:8080: connect: connection refused"};
    char id[HOLD_ID];
    char node[HOLD_ID];
    static unsigned changes;
    const unsigned i = below(instances);
    const unsigned o = changes++ % 3;
    static struct buf cmd;
    buf_reset(&cmd);
    reg_command_check_status(
        &cmd, &(struct reg_check_status){.node = hold_numbered(node, "node-", i / 50),
                                         .check_id = hold_numbered(id, "i", i),
                                         .status = slice_str(o == 0 ? "passing" : "critical"),
                                         .output = slice_str(outputs[o])});
    if (reported) {
        reg_command_sign(&cmd, &(struct reg_author){
                                   .accessor = SLICE_LIT("2f1b0e46-3c1d-4a0e-9e55-0c8f1d2a7b90"),
                                   .address = SLICE_LIT("10.11.12.13"),
                                   .server = SLICE_LIT("server-1")});
    }
    buf_add_slice(&hold_batch, buf_slice(&cmd));
    hold_in_batch++;
    hold_wall_ns += INT64_C(1000000000);
    (void)hold_flush();
}

struct took {
    double sum_ms, worst_ms;
    unsigned n;
};

static void took_add(struct took *t, uint64_t began_ns)
{
    const double ms = (double)(clock_mono_ns() - began_ns) / 1e6;
    t->sum_ms += ms;
    t->worst_ms = ms > t->worst_ms ? ms : t->worst_ms;
    t->n++;
}

static void look_back(struct reg_reader *rd, unsigned instances, int64_t from_ms)
{
    struct took one = {0};
    char name[HOLD_ID];
    unsigned found = 0;
    for (unsigned l = 0; l < LOOKS; l++) {
        const int64_t span = hold_wall_ns / 1000000 - from_ms;
        const int64_t at = from_ms + (int64_t)(rng_next(&rng) % (uint64_t)span);
        const uint64_t began = clock_mono_ns();
        reg_read_begin(rd);
        if (reg_read_at(rd, reg_index_at(rd, at)) != 0) {
            log_fatal("bench", "a moment is not remembered");
        }
        struct reg_iter it;
        struct reg_service s;
        reg_instances(rd, &it, service_of(name, below(instances)));
        while (reg_instances_next(&it, &s)) {
            struct reg_iter checks;
            struct reg_check c;
            reg_instance_checks(rd, &checks, s.node, s.id);
            while (reg_checks_next(&checks, &c)) {
                found++;
            }
            reg_iter_end(&checks);
        }
        reg_iter_end(&it);
        reg_read_end(rd);
        took_add(&one, began);
    }
    printf("a service of %u instances as of a moment: %.2f ms, at most %.2f (%u checks read)\n",
           IN_SERVICE, one.sum_ms / one.n, one.worst_ms, found);
}

static void days_pass(const char *dir, unsigned days, unsigned instances, const char *how)
{
    const bool again = strcmp(how, "again") == 0;
    struct reg_reader *rd;
    struct reg_history h;
    open_in(dir, "days", HISTORY_MAX);
    hold_wall_ns = INT64_C(1700000000) * 1000000000;
    const int64_t from_ms = hold_wall_ns / 1000000 + 1000;
    const unsigned changes = days * 86400;
    if (again) {
        hold_wall_ns += changes * INT64_C(1000000000);
    } else {
        register_all(instances);
        for (unsigned i = 0; i < changes; i++) {
            change_one(instances, strcmp(how, "reported") == 0);
        }
    }
    if (reg_reader_open(hold_store, NULL, NULL, &rd) != 0) {
        log_fatal("bench", "no reader");
    }
    reg_read_begin(rd);
    reg_history(rd, &h);
    reg_read_end(rd);
    printf("%u days, %u changes of %u instances: %.0f MiB, %.0f bytes a change\n", days, changes,
           instances, (double)h.bytes / (1 << 20), (double)h.bytes / changes);
    look_back(rd, instances, from_ms);
    reg_reader_close(rd);
    reg_close(hold_store, !again);
}

int main(int argc, char **argv)
{
    if (argc < 2) {
        (void)fprintf(stderr, "usage: bench_history DIR [DAYS [INSTANCES [again | reported]]]\n");
        return 2;
    }
    log_setup(2, LOG_LEVEL_WARN, false);
    rng_seed(&rng, 7);
    const char *how = argc > 4 ? argv[4] : "";
    if (strcmp(how, "again") != 0) {
        compare_writes(argv[1]);
    }
    days_pass(argv[1], argc > 2 ? (unsigned)atoi(argv[2]) : 90,
              argc > 3 ? (unsigned)atoi(argv[3]) : 100000, how);
    return 0;
}
