/* What the console's picture of all instances costs: bench_console DIR [CHANGES].
 *
 * 100,000 instances in 400 services, of which one changes each second; CHANGES (86,400: a day). How
 * long it takes, in CPU time, to make the picture, to follow one change, and to go back to moments
 * at random. DIR is an empty directory. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "api/console/health/health_cache.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"
#include "tests/bench/hold.h"

enum {
    INSTANCES = 100000,
    SERVICES = 400,
    NODES = 1000,
    FOLLOWED = 1000,
    LOOKS = 100,
    FAILING = 64
};
#define HISTORY_MAX (UINT64_C(8) << 30)

static struct rng rng;
static struct health_cache *pictures;
static struct reg_reader *reader;

static double cpu_ms(void)
{
    struct rusage u;
    (void)getrusage(RUSAGE_SELF, &u); /* cannot fail */
    return (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1e3 +
           (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e3;
}

/* Register the instance @i, or with @status let its check say that. */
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
    (void)hold_flush(); /* the last commands */
}

/* A second passes, and an instance fails, or one that did passes again. */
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

/* CPU time of a look at the moment of the change @index; 0: now. */
static double look(uint64_t index, bool rough)
{
    const double start = cpu_ms();
    reg_read_begin(reader);
    if (index != 0 && reg_read_at(reader, index) != 0) {
        log_fatal("bench", "That is not remembered");
    }
    const struct health_cache_moment m = {.store = hold_store,
                                          .rd = reader,
                                          .ms = reg_time_of(reader, reg_read_index(reader)),
                                          .rough = rough};
    struct health_snapshot *p = health_cache_get(pictures, &m, true);
    reg_read_end(reader);
    if (p == NULL || p->instances != INSTANCES) {
        log_fatal("bench", "The picture is not whole");
    }
    if (index == 0 && rough) {
        printf("%.1f MB for %llu instances\n", (double)health_snapshot_size(p) / 1e6,
               (unsigned long long)p->instances);
    }
    health_snapshot_unref(p);
    return cpu_ms() - start;
}

static void look_back(uint64_t first, uint64_t last, bool rough, const char *what)
{
    double sum = 0;
    double most = 0;
    for (int i = 0; i < LOOKS; i++) {
        const double ms = look(first + rng_below(&rng, last - first), rough);
        sum += ms;
        most = ms > most ? ms : most;
    }
    printf("%s: %.0f ms, at most %.0f\n", what, sum / LOOKS, most);
}

int main(int argc, char **argv)
{
    const unsigned changes = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : 86400;
    rng_seed(&rng, 1);
    hold_history = HISTORY_MAX;
    hold_open(argc > 1 ? argv[1] : ".");
    pictures = health_cache_new();
    if (pictures == NULL || reg_reader_open(hold_store, NULL, NULL, &reader) != 0) {
        log_fatal("bench", "No memory");
    }
    seed();
    hold_wall_ns += INT64_C(3600) * 1000000000;
    printf("the first picture: %.0f ms\n", look(0, false));
    double sum = 0;
    for (int i = 0; i < FOLLOWED; i++) {
        change();
        sum += look(0, false);
    }
    printf("to follow a change: %.2f ms\n", sum / FOLLOWED);
    const uint64_t first = reg_published_index(hold_store);
    for (unsigned i = 0; i < changes; i++) {
        change();
    }
    printf("to follow %u changes at once: %.0f ms\n", changes, look(0, true));
    const uint64_t last = reg_published_index(hold_store);
    look_back(first, last, true, "an overview of any of these seconds");
    look_back(first, last, false, "... with since when each service is well");
    reg_reader_close(reader);
    health_cache_free(pictures);
    reg_close(hold_store, false);
    return 0;
}
