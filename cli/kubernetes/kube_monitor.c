/* A heartbeat is a transaction that changes nothing (kube_writer.h). The servers keep the last one
 * in memory, so it adds nothing to history and wakes no blocking query. */
#include "cli/kubernetes/kube_monitor.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/thread.h"
#include "base/vector.h"

enum {
    HEARTBEAT_MS = 1000,
    MONITOR_MS = 500,
    TAKEOVER_MS = 3000,
    RETRY_MS = 250,
    RECOVERY_MS = 1500, /* after an outage of the servers, the holder has this time to write */
    ROLE_MS = 20000,
    TIMEOUT_S = 1,
    SLOW_TIMEOUT_S = 3, /* after several failures, because the servers may be slow */
    FAST_FAILURES_MAX = 4,
};

/* The last state that the thread has read. */
struct observation {
    char holder[KUBE_NAME_SIZE]; /* a session ID, or empty */
    uint64_t index;              /* of the last heartbeat */
    uint64_t foreign_index;
    uint64_t takeover_ms; /* the time from which the holder counts as lost */
    bool has_failed;      /* the last read */
};

/* Reads the servers' record of the cluster. */
static int monitor_read(struct observation *seen, const struct kube_writer *writer)
{
    struct cli_request *q = cli_get(writer->call, "/v1/kubernetes/syncs");
    cli_param(q, "cluster", writer->cluster);
    cli_param_if(q, true, "consistent");
    if (!cli_try(q)) {
        seen->has_failed = true;
        return q->rc;
    }
    const json_t *sync = json_array_get(q->json, 0);
    const char *holder = object_str(sync, "Session");
    const uint64_t index = (uint64_t)object_int(sync, "HeartbeatIndex");
    if (strcmp(seen->holder, holder) != 0 || seen->index != index) {
        seen->takeover_ms = clock_mono_ms() + TAKEOVER_MS;
    } else if (seen->has_failed) {
        seen->takeover_ms = MAX(seen->takeover_ms, clock_mono_ms() + RECOVERY_MS);
    }
    (void)snprintf(seen->holder, sizeof seen->holder, "%s", holder);
    seen->index = index;
    seen->foreign_index = (uint64_t)object_int(sync, "ForeignChangeIndex");
    seen->has_failed = false;
    return 0;
}

/* Destroys the session of a lost holder. */
static int monitor_check_holder(struct observation *seen, const struct kube_writer *writer)
{
    const uint64_t sent_ms = clock_mono_ms();
    const int rc = monitor_read(seen, writer);
    if (rc != 0 || sent_ms < seen->takeover_ms || seen->holder[0] == '\0' ||
        strcmp(seen->holder, writer->session) == 0) {
        return rc;
    }
    struct cli_request *q =
        cli_request(writer->call, "PUT", "/v1/session/destroy/%s", seen->holder);
    if (cli_try(q)) {
        log_warn("kubernetes",
                 "The holder of the lock sends no heartbeats, so its session was destroyed");
    }
    return q->rc;
}

static int monitor_send_heartbeat(struct kube_monitor *monitor,
                                  struct observation *seen,
                                  const struct kube_writer *writer)
{
    struct errmsg ignored; /* the main thread repeats a rejected heartbeat, and prints the error */
    const int sent = kube_writer_write(writer, NULL, &ignored);
    const int rc = sent != 0 ? sent : monitor_read(seen, writer);
    pthread_mutex_lock(&monitor->mutex);
    struct kube_monitor_report *report = &monitor->report;
    report->has_failed = sent != 0;
    report->is_rejected = report->is_rejected || sent == E_NOTFOUND || sent == E_DENIED;
    pthread_mutex_unlock(&monitor->mutex);
    return rc;
}

/* Returns the time of the next round after one that began at @start_ms and had the result @rc. */
static uint64_t monitor_next_ms(enum kube_role role,
                                const struct observation *seen,
                                uint64_t start_ms,
                                int rc)
{
    if (rc != 0) {
        return start_ms + RETRY_MS;
    }
    if (role != KUBE_STANDBY) {
        return start_ms + HEARTBEAT_MS;
    }
    return seen->takeover_ms > start_ms ? MIN(start_ms + MONITOR_MS, seen->takeover_ms)
                                        : start_ms + MONITOR_MS;
}

static void *monitor_run(void *arg)
{
    struct kube_monitor *monitor = arg;
    struct observation seen = {.index = 0};
    unsigned failures = 0;
    pthread_mutex_lock(&monitor->mutex);
    while (!monitor->stopping) {
        const uint64_t start_ms = clock_mono_ms();
        const enum kube_role assigned = monitor->role;
        const enum kube_role role = start_ms < monitor->role_until_ms ? assigned : KUBE_IDLE;
        struct kube_writer writer = monitor->writer;
        pthread_mutex_unlock(&monitor->mutex);

        writer.call = &monitor->call;
        writer.call->client.progress_s = failures < FAST_FAILURES_MAX ? TIMEOUT_S : SLOW_TIMEOUT_S;
        const int rc = role == KUBE_ACTIVE    ? monitor_send_heartbeat(monitor, &seen, &writer)
                       : role == KUBE_STANDBY ? monitor_check_holder(&seen, &writer)
                                              : 0;
        cli_release(writer.call, 0);
        failures = rc != 0 ? failures + 1 : 0;
        seen = role != KUBE_IDLE ? seen : (struct observation){.index = 0};
        const uint64_t next_ms = monitor_next_ms(role, &seen, start_ms, rc);

        pthread_mutex_lock(&monitor->mutex);
        monitor->report.has_server = role != KUBE_IDLE && rc == 0;
        monitor->report.foreign_index = seen.foreign_index;
        monitor->report.server = http_failover_current(&writer.call->client);
        for (bool waiting = true; waiting && !monitor->stopping && monitor->role == assigned;) {
            waiting = thread_wait(&monitor->changed, &monitor->mutex, next_ms);
        }
    }
    pthread_mutex_unlock(&monitor->mutex);
    return NULL;
}

/* The main thread prints the failures that matter. */
static int on_warning(const char *format, ...)
{
    (void)format;
    return 0;
}

int kube_monitor_start(struct kube_monitor *monitor,
                       const struct http_client *client,
                       struct errmsg *e)
{
    *monitor = (struct kube_monitor){.mutex = PTHREAD_MUTEX_INITIALIZER};
    const int rc = http_client_copy(&monitor->call.client, client, e);
    if (rc != 0) {
        return rc;
    }
    monitor->call.client.warn = on_warning;
    monitor->has_thread = thread_cond_init(&monitor->changed) &&
                          thread_start(&monitor->thread, "kube-monitor", monitor_run, monitor);
    if (!monitor->has_thread) {
        cli_call_fini(&monitor->call);
        return err_set(e, E_NOMEM, "cannot start a thread");
    }
    return 0;
}

void kube_monitor_stop(struct kube_monitor *monitor)
{
    if (!monitor->has_thread) {
        return;
    }
    pthread_mutex_lock(&monitor->mutex);
    monitor->stopping = true;
    pthread_cond_signal(&monitor->changed);
    pthread_mutex_unlock(&monitor->mutex);
    pthread_join(monitor->thread, NULL);
    pthread_cond_destroy(&monitor->changed);
    cli_call_fini(&monitor->call);
}

struct kube_monitor_report kube_monitor_assign(struct kube_monitor *monitor,
                                               enum kube_role role,
                                               const struct kube_writer *writer)
{
    pthread_mutex_lock(&monitor->mutex);
    if (monitor->role != role) {
        pthread_cond_signal(&monitor->changed);
    }
    monitor->role = role;
    monitor->role_until_ms = clock_mono_ms() + ROLE_MS;
    monitor->writer = *writer;
    const struct kube_monitor_report report = monitor->report;
    monitor->report.is_rejected = monitor->report.has_server = false;
    pthread_mutex_unlock(&monitor->mutex);
    return report;
}
