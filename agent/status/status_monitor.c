/* The view of the cluster is checked twice a second. The checks of the host and the store run every
 * 2 s. Those of a large store run less often, so that they use at most 1% of a core. The scan of
 * all instances has the same rule but its own schedule, so that it does not delay the others. */
#include "agent/status/status_monitor.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "agent/status/checks.h"
#include "base/clock.h"
#include "base/worker.h"

enum { STEP_MS = 500, ROUND_MS = 2000, STORE_ROUND_MAX_MS = 30000, STORE_IDLE_FACTOR = 100 };

struct status_monitor {
    struct worker worker;
    struct status_options options;
    struct reg_reader *reader; /* NULL on a client agent */
    struct reg_cluster_view view;
    uint64_t host_due_ms, store_due_ms;
};

struct status_text status_duration(uint64_t seconds)
{
    static const struct {
        uint64_t seconds;
        const char *name;
        uint64_t least; /* smaller numbers would drop too much of the duration */
    } units[] = {{86400, "days", 4}, {3600, "hours", 2}, {60, "minutes", 2}};
    struct status_text result = {"under 2 minutes"};
    for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
        if (seconds >= units[i].least * units[i].seconds) {
            (void)snprintf(result.text, sizeof result.text, "%" PRIu64 " %s",
                           seconds / units[i].seconds, units[i].name); /* it fits */
            break;
        }
    }
    return result;
}

/* Returns the time of the next round, after a round that began at @began_ms has ended. */
static uint64_t status_monitor_next_round(uint64_t began_ms)
{
    const uint64_t pause_ms = (clock_mono_ms() - began_ms) * STORE_IDLE_FACTOR;
    return began_ms + MIN(MAX(pause_ms, ROUND_MS), STORE_ROUND_MAX_MS);
}

/* A store that has not caught up would show problems that have ended. */
static bool status_monitor_is_due(const struct status_monitor *monitor, uint64_t due_ms)
{
    struct reg_read_barrier *barrier = monitor->options.read_barrier;
    return clock_mono_ms() >= due_ms && barrier->filled(barrier);
}

static void status_monitor_check_store(struct status_monitor *monitor)
{
    const uint64_t began_ms = clock_mono_ms();
    reg_reader_sync(monitor->reader);
    status_check_store(&monitor->options, &monitor->view, monitor->reader);
    problems_end_round(FROM_STORE);
    monitor->store_due_ms = status_monitor_next_round(began_ms);
}

static uint64_t status_monitor_step(struct worker *worker)
{
    struct status_monitor *monitor = container_of(worker, struct status_monitor, worker);
    const struct status_options *options = &monitor->options;
    const bool is_server = monitor->reader != NULL;
    if (is_server) {
        options->stats->cluster->view(options->stats->cluster, &monitor->view);
        status_check_servers(options, &monitor->view);
    } else {
        status_check_connection(options);
    }
    problems_end_round(FROM_CLUSTER_VIEW);
    if (clock_mono_ms() >= monitor->host_due_ms) {
        monitor->host_due_ms = clock_mono_ms() + ROUND_MS;
        status_check_host(options, is_server ? &monitor->view : NULL);
        status_check_tokens(options->stats, monitor->reader);
        problems_end_round(FROM_HOST);
    }
    if (is_server && status_monitor_is_due(monitor, monitor->store_due_ms)) {
        status_monitor_check_store(monitor);
    }
    problems_update(is_server);
    return clock_mono_ms() + STEP_MS;
}

int status_monitor_start(struct status_monitor **out,
                         const struct status_options *options,
                         struct errmsg *e)
{
    struct status_monitor *monitor = calloc(1, sizeof *monitor);
    if (monitor == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    monitor->options = *options;
    worker_init(&monitor->worker, status_monitor_step);
    int rc = options->stats->client == NULL
                 ? reg_reader_open(options->stats->store, NULL, NULL, &monitor->reader)
                 : 0;
    if (rc == 0) {
        (void)status_monitor_step(&monitor->worker); /* the thread has its own schedule */
        rc = worker_start(&monitor->worker, "status");
    }
    if (rc != 0) {
        status_monitor_stop(monitor);
        return err_set(e, rc, "cannot start the status monitor: %s", err_text(rc));
    }
    *out = monitor;
    return 0;
}

void status_monitor_stop(struct status_monitor *monitor)
{
    if (monitor == NULL) {
        return;
    }
    worker_stop(&monitor->worker);
    if (monitor->reader != NULL) {
        reg_reader_close(monitor->reader);
    }
    free(monitor);
}
