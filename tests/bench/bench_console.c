/* Measures the CPU time of the console's health snapshots: bench_console DIR [CHANGES].
 *
 * The catalog has 100,000 instances of 400 services. One instance changes each second, CHANGES
 * times (default 86,400, a day). DIR is an empty directory. */
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "api/console/health/health_cache.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"
#include "registry/machine/machine.h"
#include "tests/bench/hold.h"

enum {
    INSTANCES = 100000,
    SERVICES = 400,
    NODES = 1000,
    UPDATES = 1000,
    QUERIES = 100,
    FAILING = 64
};
#define HISTORY_MAX (UINT64_C(8) << 30)

static struct rng rng;
static struct health_cache *cache;
static struct reg_reader *reader;

static double cpu_ms(void)
{
    struct rusage u;
    (void)getrusage(RUSAGE_SELF, &u); /* cannot fail */
    return (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1e3 +
           (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e3;
}

static double heap_mb(void)
{
    const struct mallinfo2 info = mallinfo2();
    return (double)(info.uordblks + info.hblkhd) / 1e6;
}

/* Register the instance @i, or set the status of its check if @status is not NULL. */
static void write_instance(unsigned i, const char *status)
{
    char node[HOLD_ID];
    char name[HOLD_ID];
    char id[2 * HOLD_ID];
    char check_id[3 * HOLD_ID];
    (void)snprintf(node, sizeof node, "node-%04u", i % NODES);
    (void)snprintf(name, sizeof name, "service-%03u", i % SERVICES);
    (void)snprintf(id, sizeof id, "%s-%05u", name, i);
    (void)snprintf(check_id, sizeof check_id, "service:%s", id);
    const struct reg_check check = {
        .check_id = slice_str(check_id),
        .name = SLICE_LIT("Ready for requests"),
        .status = slice_str(status == NULL ? "passing" : status),
        .service_id = slice_str(id),
        .output = SLICE_LIT("HTTP GET http://10.0.0.1:8080/ready: 503 Unavailable Output: no disk"),
        .type = SLICE_LIT("http"),
        .interval = SLICE_LIT("10s")};
    reg_command_register(&hold_batch,
                         &(struct reg_register){.flags = status == NULL ? REG_REG_SERVICE : 0,
                                                .node = {.name = slice_str(node)},
                                                .service = {.id = slice_str(id),
                                                            .name = slice_str(name),
                                                            .port = 8080,
                                                            .weight_passing = 1,
                                                            .weight_warning = 1},
                                                .checks = &check,
                                                .n_checks = 1});
    hold_next();
}

static void seed(void)
{
    char name[HOLD_ID];
    for (unsigned i = 0; i < NODES; i++) {
        (void)snprintf(name, sizeof name, "node-%04u", i);
        hold_node(slice_str(name), "10.0.0.1", "");
    }
    for (unsigned i = 0; i < INSTANCES; i++) {
        write_instance(i, NULL);
    }
    (void)hold_flush(); /* a failure ends the process */
}

/* Advance the clock by a second, and let one instance fail or recover. */
static void change(void)
{
    static unsigned failing[FAILING];
    static unsigned n;
    unsigned *one = &failing[n / 2 % FAILING];
    if (n++ % 2 == 0) {
        write_instance(*one, "passing");
    } else {
        *one = (unsigned)rng_below(&rng, INSTANCES);
        write_instance(*one, "critical");
    }
    hold_wall_ns += 1000000000;
    (void)hold_flush();
}

/* Return the CPU time for the snapshot at @index, or for the current snapshot if it is 0. */
static double measure(uint64_t index, bool rough)
{
    const double start = cpu_ms();
    reg_read_begin(reader);
    if (index != 0 && reg_read_at(reader, index) != 0) {
        log_fatal("bench", "The index is not in history");
    }
    const struct health_query q = {.store = hold_store,
                                   .rd = reader,
                                   .ms = reg_time_of(reader, reg_read_index(reader)),
                                   .rough = rough};
    struct health_snapshot *p = health_cache_get(cache, &q, true);
    reg_read_end(reader);
    if (p == NULL || p->n != SERVICES || p->services[0]->n != INSTANCES / SERVICES) {
        log_fatal("bench", "The snapshot is incomplete");
    }
    health_snapshot_unref(p);
    return cpu_ms() - start;
}

static void measure_historical(uint64_t first, uint64_t last, bool rough, const char *label)
{
    double sum = 0;
    double worst = 0;
    for (int i = 0; i < QUERIES; i++) {
        const double ms = measure(first + rng_below(&rng, last - first), rough);
        sum += ms;
        worst = ms > worst ? ms : worst;
    }
    printf("%s: %.0f ms, worst %.0f\n", label, sum / QUERIES, worst);
}

/* A histogram or a page of timelines starts with this load. */
static void measure_transitions(uint64_t first, uint64_t last)
{
    const struct transition_query query = {
        .after = first, .upto = last, .decode_max = TRANSITIONS_MAX};
    struct transitions all;
    const double start = cpu_ms();
    if (!transitions_load(&all, health_cache_transitions(cache), hold_store, &query)) {
        log_fatal("bench", "Out of memory");
    }
    printf("loading %zu transitions: %.0f ms\n", all.list.len, cpu_ms() - start);
    transitions_fini(&all);
}

int main(int argc, char **argv)
{
    const unsigned changes = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 86400;
    rng_seed(&rng, 1);
    hold_history = HISTORY_MAX;
    hold_open(argc > 1 ? argv[1] : ".");
    cache = health_cache_new();
    if (cache == NULL || reg_reader_open(hold_store, NULL, NULL, &reader) != 0) {
        log_fatal("bench", "Out of memory");
    }
    seed();
    hold_wall_ns += INT64_C(3600) * 1000000000;
    const double heap = heap_mb();
    printf("first snapshot: %.0f ms", measure(0, false));
    printf(", %.1f MB\n", heap_mb() - heap);
    double sum = 0;
    for (int i = 0; i < UPDATES; i++) {
        change();
        sum += measure(0, false);
    }
    printf("update after one change: %.2f ms\n", sum / UPDATES);
    const uint64_t first = reg_published_index(hold_store);
    for (unsigned i = 0; i < changes; i++) {
        change();
    }
    printf("update after %u changes: %.0f ms\n", changes, measure(0, true));
    const uint64_t last = reg_published_index(hold_store);
    measure_historical(first, last, true, "overview at a random second");
    measure_historical(first, last, false, "exact snapshot at a random second");
    measure_transitions(first, last);
    reg_reader_close(reader);
    health_cache_free(cache);
    reg_close(hold_store, false);
    return 0;
}
