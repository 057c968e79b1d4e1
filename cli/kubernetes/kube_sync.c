/* The loop of a running sync. The watch threads keep the cache current, the monitor thread proves
 * that the holder works, and the main thread holds the lock and writes.
 *
 * - A process has a session only while its cache is current and its token is valid. Otherwise it
 *   leaves the lock to another process.
 * - A new holder lists all objects before its first write, because its watches may have been silent
 *   while the former holder wrote.
 * - A holder sends heartbeats only while it reaches the API server and its writes succeed. */
#include <poll.h>
#include <signal.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "cli/kubernetes/kube_monitor.h"
#include "cli/kubernetes/kube_process.h"

enum {
    STEP_MS = 50, /* changes accumulate during this time */
    PAUSE_MIN_MS = 50,
    PAUSE_OUTAGE_MAX_MS = 500, /* a takeover can coincide with an election */
    PAUSE_MAX_MS = 4000,
    REMOVAL_DELAY_MS = 2000,
    REJECTED_RETRY_MS = 5000,
    OUTDATED_MAX_MS = 5000, /* after this time, a holder that cannot read or write gives way */
    UNFIT_MS = 30000,       /* such a process takes no lock from another one for this time */
    STATUS_INTERVAL_MS = 1000,
};

static atomic_bool sync_stopping;

/* The start of a failure that continues. */
struct outage {
    uint64_t since_ms; /* 0: there is none */
    int64_t since_ns;  /* the same by the wall clock */
};

struct kube_sync {
    struct kube_process process;
    struct kube_monitor monitor;
    struct kube_monitor_report heartbeats;
    bool has_checked_flags, has_checked_token;
    bool is_active;  /* it holds the lock, and has requested its lists */
    bool is_listing; /* those lists are not complete yet */
    bool is_standby; /* it has found the lock held */
    int pause_ms;    /* after the last error; 0 after a success */
    uint64_t scan_at_ms, rescan_from_ms, status_at_ms;
    uint64_t scanned_index; /* the foreign change that the last scan covers */
    struct outage reading, writing;
    uint64_t unfit_until_ms;
    struct errmsg kubernetes_error, registry_error; /* the ones that were printed last */
};

/* Starts @outage unless it has begun, and returns its duration. */
static uint64_t outage_continue(struct outage *outage)
{
    if (outage->since_ms == 0) {
        *outage = (struct outage){.since_ms = clock_mono_ms(), .since_ns = clock_wall_ns()};
    }
    return clock_mono_ms() - outage->since_ms;
}

/* ---- before a session ---- */

/* The servers authorize a transaction before they evaluate it. One with an unknown session
 * therefore tests the token's permissions for the node and the keys, and changes nothing. */
static int sync_check_token(const struct kube_process *process, struct errmsg *e)
{
    struct kube_writer writer = process->writer;
    (void)snprintf(writer.session, sizeof writer.session, "00000000-0000-0000-0000-000000000000");
    json_t *status = kube_new(json_object());
    const int rc = kube_writer_write(&writer, kube_status_operation(&writer, status), e);
    json_decref(status);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* Ends the earlier sessions of this host, so that a restart need not wait for their expiry. */
static int sync_end_own_sessions(const struct kube_writer *writer, struct errmsg *e)
{
    struct cli_call *call = writer->call;
    const size_t mark = cli_mark(call);
    json_t *hosts = NULL;
    int rc = kube_status_processes(call, writer->cluster, &hosts, e);
    const char *session;
    json_t *host;
    json_object_foreach(hosts, session, host)
    {
        if (rc == 0 && kube_status_is_own_host(kube_str(host))) {
            rc = cli_perform(cli_request(call, "PUT", "/v1/session/destroy/%s", session), e);
        }
    }
    cli_release(call, mark);
    return rc;
}

/* Checks the flags and the token, so that a faulty process never becomes a standby. */
static int sync_check(struct kube_sync *s, struct errmsg *e)
{
    int rc = s->has_checked_flags ? 0 : kube_process_scan(&s->process, true, e);
    s->has_checked_flags = rc == 0;
    if (rc == 0 && !s->has_checked_token) {
        rc = sync_check_token(&s->process, e);
        rc = rc != 0 ? rc : sync_end_own_sessions(&s->process.writer, e);
        s->has_checked_token = rc == 0;
    }
    return rc;
}

/* ---- with a current cache ---- */

/* Scans if that is due. Scans after foreign changes use at most a third of the time. */
static int sync_scan_if_due(struct kube_sync *s, struct errmsg *e)
{
    const uint64_t start_ms = clock_mono_ms();
    const bool is_changed =
        s->process.state.relisted && s->heartbeats.foreign_index > s->scanned_index;
    if (start_ms < s->scan_at_ms && (!is_changed || start_ms < s->rescan_from_ms)) {
        return 0;
    }
    s->scanned_index = MAX(s->scanned_index, s->heartbeats.foreign_index);
    const int rc = kube_process_scan(&s->process, false, e);
    s->scan_at_ms = start_ms + s->process.options->scan_interval_s * 1000ULL;
    s->rescan_from_ms = start_ms + 3 * (clock_mono_ms() - start_ms);
    return rc;
}

/* Writes for about a second. Returns E_AGAIN if more changes are due. */
static int sync_write_changes(struct kube_sync *s, struct errmsg *e)
{
    struct kube_process *process = &s->process;
    int rc = s->heartbeats.is_rejected ? kube_writer_write(&process->writer, NULL, e) : 0;
    rc = rc != 0 ? rc : sync_scan_if_due(s, e);
    if (rc == 0 && !process->state.relisted) { /* the first scan runs beside the lists */
        return 0;
    }
    rc = rc != 0 ? rc : kube_catalog_update(&process->catalog, e);
    if (rc == 0 || rc == E_AGAIN) {
        kube_expiry_step(&process->expiry, &process->writer, rc == 0);
    }
    if (rc == 0 && clock_mono_ms() >= s->status_at_ms) {
        json_t *status = kube_process_status(process, "Heartbeat");
        const bool is_stored = process->is_reported && json_equal(status, process->status);
        rc = kube_process_report(process, status, e);
        s->status_at_ms = is_stored ? 0 : clock_mono_ms() + STATUS_INTERVAL_MS;
    }
    return rc;
}

/* Stores the last status with the cause of @outage. */
static int sync_report_outage(struct kube_sync *s,
                              const struct outage *outage,
                              const char *reason,
                              struct errmsg *e)
{
    struct kube_process *process = &s->process;
    json_t *status = process->status != NULL ? kube_new(json_copy(process->status))
                                             : kube_process_status(process, "Heartbeat");
    kube_status_mark_outdated(status, outage->since_ns, reason);
    return kube_process_report(process, status, e);
}

/* Gives way to another process if the error @rc of a write is lasting. While heartbeats fail too,
 * the cause is the servers or the network, and a standby needs no further sign. */
static void sync_handle_write_error(struct kube_sync *s, int rc, const struct errmsg *error)
{
    if (rc == E_NOTFOUND) { /* it has lost the lock, usually with its session */
        kube_process_end_session(&s->process);
        return;
    }
    if (rc != E_DENIED && s->heartbeats.has_failed) {
        s->writing.since_ms = 0;
        return;
    }
    if (outage_continue(&s->writing) < OUTDATED_MAX_MS && rc != E_DENIED) {
        return;
    }
    struct errmsg reason = *error;
    struct errmsg ignored;
    err_prefix(&reason, "cannot write to Rollcall");
    (void)sync_report_outage(s, &s->writing, reason.text, &ignored); /* it may fail too */
    if (rc == E_DENIED) {
        kube_process_end_session(&s->process);
        s->has_checked_token = false;
    } else {
        s->unfit_until_ms = clock_mono_ms() + UNFIT_MS;
    }
}

static int sync_follow(struct kube_sync *s, struct errmsg *e)
{
    struct kube_process *process = &s->process;
    int rc = sync_check(s, e);
    rc = rc != 0 ? rc : kube_process_lock(process, e);
    if (rc == E_TIMEOUT && !s->is_standby) {
        log_info("kubernetes", "This process is a standby, and waits for the lock %s/.lock",
                 process->writer.prefix);
        s->is_standby = true;
    }
    if (rc != 0) {
        process->is_reported = false;
        return rc == E_TIMEOUT ? 0 : rc;
    }
    if (!s->is_active) {
        /* Each heartbeat writes the node, so the first one would replace another owner. */
        rc = kube_catalog_check_owner(&process->catalog, process->state.uid, e);
        if (rc != 0) {
            return rc;
        }
        log_info("kubernetes", "This process is active, and writes the node %s",
                 process->writer.node);
        s->is_active = s->is_listing = true;
        s->is_standby = false;
        s->scanned_index = 0;
        kube_cache_request_lists(&process->cache);
        kube_catalog_forget(&process->catalog);
        return 0;
    }
    s->is_listing = s->is_listing && !process->state.relisted;
    rc = sync_write_changes(s, e);
    if ((rc == 0 || rc == E_AGAIN) && process->state.relisted) {
        s->writing.since_ms = s->unfit_until_ms = 0;
    } else if (rc != 0 && rc != E_EXISTS) {
        sync_handle_write_error(s, rc, e);
    }
    return rc;
}

/* ---- with an outdated cache ---- */

/* Ends the session if the outage lasts. The process that was active reports the outage, and
 * acquires the lock briefly for each new cause, until another process holds it.
 *
 * A throttled holder keeps the lock, because each new holder would start the lists again. After
 * its own lists it sends no heartbeats, so a standby that is not throttled takes over. */
static int sync_hold(struct kube_sync *s, struct errmsg *e)
{
    struct kube_process *process = &s->process;
    const uint64_t duration_ms = outage_continue(&s->reading);
    const char *reason = process->state.error.text;
    const json_t *reported = json_object_get(process->status, "OutdatedReason");
    int rc = 0;
    if ((process->is_holder || (process->is_reported && reported != NULL)) && reason[0] != '\0' &&
        clock_mono_ms() >= s->status_at_ms && strcmp(kube_str(reported), reason) != 0) {
        rc = kube_process_lock(process, e);
        rc = rc != 0 ? rc : sync_report_outage(s, &s->reading, reason, e);
        process->is_reported = rc != E_TIMEOUT;
        s->status_at_ms = clock_mono_ms() + STATUS_INTERVAL_MS;
    }
    if (s->is_active && process->state.throttled) {
        rc = rc != 0 ? rc : kube_process_lock(process, e);
    } else if (duration_ms >= OUTDATED_MAX_MS) {
        kube_process_end_session(process);
    }
    return rc == E_TIMEOUT ? 0 : rc;
}

/* ---- the loop ---- */

static enum kube_role sync_role(const struct kube_sync *s)
{
    const struct kube_cache_state *state = &s->process.state;
    if (!(state->current || (state->throttled && s->is_active && s->is_listing)) ||
        clock_mono_ms() < s->unfit_until_ms) {
        return KUBE_IDLE;
    }
    return s->is_active ? KUBE_ACTIVE : s->process.has_session ? KUBE_STANDBY : KUBE_IDLE;
}

/* Prints @error unless it repeats @previous. An empty @error means that @action works. */
static void sync_log(struct errmsg *previous, const char *action, const struct errmsg *error)
{
    if (error->text[0] == '\0' && previous->text[0] != '\0') {
        log_info("kubernetes", "Resumed %s", action);
    } else if (strcmp(error->text, previous->text) != 0) {
        log_error("kubernetes", "Error %s, will retry: %s", action, error->text);
    }
    *previous = *error;
}

/* Returns 0, or E_EXISTS if the node belongs to another cluster. */
static int sync_step(struct kube_sync *s, struct errmsg *e)
{
    struct kube_process *process = &s->process;
    process->state = kube_cache_state(&process->cache);
    sync_log(&s->kubernetes_error, "reading Kubernetes", &process->state.error);
    s->reading.since_ms = process->state.current ? 0 : s->reading.since_ms;
    const int rc = process->state.current ? sync_follow(s, e) : sync_hold(s, e);
    if (rc == E_EXISTS) {
        return rc;
    }
    const bool failed = rc != 0 && rc != E_AGAIN;
    if (failed || process->state.current) {
        sync_log(&s->registry_error, "writing to Rollcall", failed ? e : &(struct errmsg){""});
    }
    s->is_active = s->is_active && process->is_holder;
    s->writing.since_ms = s->is_active ? s->writing.since_ms : 0;
    if (failed || !s->is_active) { /* another process may write, or a write's outcome is unknown */
        s->scan_at_ms = process->lock_at_ms = 0;
        kube_catalog_skip(&process->catalog);
    }
    s->heartbeats = kube_monitor_assign(&s->monitor, sync_role(s), &process->writer);
    if (s->heartbeats.has_server) { /* that thread notices a lost server first */
        http_failover_select(&process->writer.call->client, &s->heartbeats.server);
    }
    if (s->heartbeats.has_server && process->has_session) {
        lock_client_select(&process->lock, &s->heartbeats.server);
    }
    const bool is_outage = rc == E_CONN || (s->is_active && s->heartbeats.has_failed);
    const int pause_max_ms = is_outage ? PAUSE_OUTAGE_MAX_MS : PAUSE_MAX_MS;
    s->pause_ms = failed ? MIN(MAX(2 * s->pause_ms, PAUSE_MIN_MS), pause_max_ms) : 0;
    (void)poll(NULL, 0, rc == 0 ? STEP_MS : s->pause_ms); /* a signal may end it */
    return 0;
}

static void on_stop_signal(int signal)
{
    (void)signal;
    atomic_store(&sync_stopping, true);
}

int kube_sync_forever(struct cli_call *call, const struct kube_sync_options *options)
{
    /* A second signal ends the process immediately. */
    const struct sigaction stop = {.sa_handler = on_stop_signal, .sa_flags = (int)SA_RESETHAND};
    struct kube_sync s = {.is_active = false};
    struct errmsg e;
    (void)sigaction(SIGINT, &stop, NULL); /* these signals can be caught */
    (void)sigaction(SIGTERM, &stop, NULL);
    kube_process_init(&s.process, call, options);
    s.process.catalog.removal_delay_ms = REMOVAL_DELAY_MS;
    s.process.catalog.retry_ms = REJECTED_RETRY_MS;
    s.process.catalog.has_timestamps = true;
    int rc = kube_process_connect(&s.process, &e);
    rc = rc != 0 ? rc : kube_watches_start(&s.process.watches, &e);
    rc = rc != 0 ? rc : kube_monitor_start(&s.monitor, &call->client, &e);
    while (rc == 0 && !atomic_load(&sync_stopping)) {
        rc = sync_step(&s, &e);
    }
    kube_process_end_session(&s.process);
    kube_monitor_stop(&s.monitor);
    kube_process_fini(&s.process);
    if (rc != 0) {
        log_error("kubernetes", "Error synchronizing %s: %s", options->cluster, e.text);
    }
    return rc == 0 ? 0 : 1;
}
