/* Runs of checks when they are due, and TTLs that expire. A run borrows a probe from a pool, so ten
 * thousand idle checks cost no sockets and no buffers. When all probes are busy, checks wait in the
 * order in which they came due.
 *
 *     timer ──► on_due() ──► ready list ──► hc_runs_next() ──► probe ──► on_probe_done()
 *       ▲                                                                    │
 *       └──────────────────────── an interval later ─────────────────────────┘
 *
 * A target that does not answer holds its probe until the check's timeout. So slow checks never get
 * all probes: some are left for the quick ones, whose targets may have failed just now. */
#include "healthcheck/core.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/probes/result.h"
#include "registry/cache/rebooted_check.h"
#include "registry/cache/ttl_port.h"
#include "registry/catalog/imported_check.h"
#include "registry/catalog/restored_check.h"

/* The run is over: its probe may serve the next check. */
static void run_return(struct hc_run *run)
{
    struct hc *hc = run->hc;
    buf_fini(&run->def);
    run->check = NULL;
    metrics_gauge_add(hc->metrics.running, -1);
    list_remove(&run->link);
    hc->n_running--;
    hc->n_slow -= run->slow ? 1 : 0;
    if (hc->n_idle < HC_RUNS_KEPT && !hc->stopping) {
        list_push(&hc->idle, &run->link);
        hc->n_idle++;
    } else {
        hc_probe_fini(&run->probe);
        free(run);
    }
}

/* Rounds the start of a run to the nearest multiple of RUN_GRID_NS, if the interval is much longer.
 * The probes of one step then share a wake-up of the thread, and find the CPU's caches filled. */
#define RUN_GRID_NS ((uint64_t)20000000)
static uint64_t run_align_ns(const struct hc_check *check, uint64_t due_ns)
{
    if ((uint64_t)check->interval_ns < 50 * RUN_GRID_NS) {
        return due_ns;
    }
    return (due_ns + RUN_GRID_NS / 2) / RUN_GRID_NS * RUN_GRID_NS;
}

/* When the next run is due after one that took @took_ns: an interval after its end. A run that
 * began late (the machine stood still, or all probes were busy) does not delay those after it, else
 * checks that were late together would run together for ever. */
static uint64_t run_next_ns(const struct hc_check *check, uint64_t now, uint64_t took_ns)
{
    uint64_t interval = (uint64_t)check->interval_ns;
    uint64_t next = check->timer.node.due + took_ns + interval;
    return next > now ? next : now + interval - (now - next) % interval;
}

/* How long a new check waits for its first run, below @within_ns. Multiples of the golden ratio:
 * each new check falls into the widest gap that those before it left. */
static uint64_t run_spread_ns(struct hc *hc, uint64_t within_ns)
{
    hc->spread += 0x9e3779b97f4a7c15; /* 2^64 / 1.618... */
    return (uint64_t)((double)hc->spread / 0x1p64 * (double)within_ns);
}

/* Tell of a result that is critical, or differs from the one before. */
static void run_log_result(struct hc_run *run, uint64_t took_ns)
{
    struct hc_check *check = run->check;
    struct buf *target = &run->hc->text;
    const enum reg_status found = run->probe.status;
    bool same = check->was_probed && check->found == found;
    check->was_probed = true;
    check->found = (uint8_t)found;
    if ((same && found != REG_CRITICAL) || !log_enabled(LOG_LEVEL_DEBUG)) {
        return;
    }
    buf_reset(target);
    hc_text_target(target, &run->view.probe);
    log_debug("agent", "Check probed: node=%.*s check=%.*s target=%.*s status=%s ms=%llu reason=%s",
              (int)check->node.len, check->node.p, (int)check->id.len, check->id.p,
              (int)target->len, target->len == 0 ? "" : target->p, hc_status_text(found),
              (unsigned long long)(took_ns / 1000000), run->probe.why);
}

/* The probe of @run is over, and its check still wants to know: set the time of the next run, and
 * publish the result as far as the thresholds let it through. */
static void run_finish_check(struct hc_run *run, uint64_t now)
{
    struct hc *hc = run->hc;
    struct hc_check *check = run->check;
    const struct hc_probe *probe = &run->probe;
    uint64_t took = now - run->began_ns;
    check->run = NULL;
    check->quick = !probe->canceled && took < HC_QUICK_NS;
    uint64_t next = run_next_ns(check, now, took);
    if (check->moved) { /* those that moved together ran together: spread them again */
        next = now + run_spread_ns(hc, (uint64_t)check->interval_ns);
        check->moved = false;
    }
    /* A response that waited through a stall says nothing about the target now: probe again.
     * The next result is always used. Otherwise an overloaded server would never report one. */
    const bool stale = !check->discarded && hc_stalled_since(hc, run->lost_ns);
    check->discarded = stale;
    hc_schedule_set(&hc->loop.schedule, &check->timer, stale ? now : run_align_ns(check, next));
    if (probe->canceled || stale) {
        return;
    }
    run_log_result(run, took);
    hc_confirm_result(check, probe);
}

static void on_probe_done(struct hc_probe *probe)
{
    struct hc_run *run = container_of(probe, struct hc_run, probe);
    struct hc *hc = run->hc;
    struct hc_socket *resting = probe->resting;
    uint64_t now = hc_loop_now();
    probe->resting = NULL;
    if (!probe->canceled) {
        metrics_observe_ns(hc->metrics.probe, now - run->began_ns);
    }
    if (run->check != NULL) {
        run->check->resting = resting;
        run_finish_check(run, now);
    } else {
        hc_socket_close(resting);
    }
    run_return(run);
    hc_runs_next(hc);
    hc_proposals_next(hc);
}

/* Begin a run with a probe of the pool. NULL: all that may run do, or there is no memory. */
static struct hc_run *run_take(struct hc *hc)
{
    struct hc_run *run = NULL;
    if (hc->n_running >= hc->runs_max || hc->stopping) {
        return NULL;
    }
    struct list *link = list_pop(&hc->idle);
    if (link != NULL) {
        hc->n_idle--;
        run = container_of(link, struct hc_run, link);
    } else {
        run = calloc(1, sizeof *run);
        if (run == NULL) {
            return NULL;
        }
        run->hc = hc;
        list_init(&run->link);
        hc_probe_init(&run->probe, &hc->loop, on_probe_done);
    }
    run->began_ns = hc_loop_now();
    run->lost_ns = hc->loop.schedule.lost_ns;
    metrics_gauge_add(hc->metrics.running, 1);
    list_push(&hc->running, &run->link);
    hc->n_running++;
    return run;
}

static uint64_t ready_first_due(const struct list *ready)
{
    return list_empty(ready) ? UINT64_MAX
                             : container_of(ready->next, struct hc_check, ready)->timer.node.due;
}

/* The list whose first check is the next to run: the one that came due first. Slow checks may have
 * three quarters of the runs. NULL when no check may run. */
static struct list *ready_next_list(struct hc *hc)
{
    bool slow = hc->n_slow < hc->runs_max - hc->runs_max / 4 &&
                ready_first_due(&hc->ready_slow) < ready_first_due(&hc->ready);
    return slow ? &hc->ready_slow : list_empty(&hc->ready) ? NULL : &hc->ready;
}

/* Checks wait for a run: let the oldest one fail if it has taken HC_PATIENCE_NS, else look again
 * then. It fails and is not just canceled: otherwise a check whose target hangs would keep its old
 * status for as long as other checks wait. */
static void run_fail_oldest(struct hc *hc)
{
    if (list_empty(&hc->running)) {
        return;
    }
    struct hc_run *oldest = container_of(hc->running.next, struct hc_run, link);
    uint64_t until_ns = oldest->began_ns + HC_PATIENCE_NS;
    if (until_ns > hc_loop_now()) {
        hc_schedule_set(&hc->loop.schedule, &hc->room, until_ns);
    } else if (oldest->probe.state == HC_PROBE_RUNNING) {
        oldest->probe.cause = HC_CAUSE_UNREACHED;
        hc_probe_fail(&oldest->probe,
                      "no response within 30s; the probe was canceled because other checks are "
                      "waiting to run");
    }
}

void hc_on_room(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_runs_next(container_of(timer, struct hc, room));
}

/* Run @check, which waited, with the idle @run. */
static void run_start(struct hc_run *run, struct hc_check *check)
{
    struct hc *hc = run->hc;
    assert(check->run == NULL);
    run->slow = !check->quick;
    hc->n_slow += run->slow ? 1 : 0;
    int rc = reg_check_decode(buf_slice(&check->def), &run->view);
    assert(rc == 0); /* we encoded it */
    (void)rc;
    metrics_observe_ns(hc->metrics.late, run->began_ns - check->timer.node.due);
    run->check = check;
    check->run = run;
    run->probe.resting = check->resting;
    run->probe.again_ns = 0; /* an idle connection blocks a single-threaded target */
    check->resting = NULL;
    hc_probe_start(&run->probe, &run->view.probe, (size_t)check->output_max);
}

void hc_runs_next(struct hc *hc)
{
    struct list *from;
    while ((from = ready_next_list(hc)) != NULL) {
        struct hc_run *run = run_take(hc);
        if (run == NULL) {
            break; /* the next run that ends comes back here */
        }
        run_start(run, container_of(list_pop(from), struct hc_check, ready));
    }
    if (!list_empty(&hc->ready) || !list_empty(&hc->ready_slow)) {
        run_fail_oldest(hc);
    }
}

/* Probes for other servers get at most a quarter of the runs. They may exceed the share of the slow
 * checks by an eighth, so that a server with many failing targets can still confirm failures. The
 * last eighth stays free for quick checks. */
bool hc_runs_reserve(struct hc *hc, bool urgent)
{
    const unsigned eighth = hc->runs_max / 8;
    if (hc->n_running >= hc->runs_max || hc->n_slow >= hc->runs_max - eighth ||
        hc->n_remote >= (urgent ? 2 * eighth : eighth)) {
        return false;
    }
    metrics_gauge_add(hc->metrics.running, 1);
    hc->n_running++;
    hc->n_slow++;
    hc->n_remote++;
    return true;
}

void hc_runs_release(struct hc *hc)
{
    metrics_gauge_add(hc->metrics.running, -1);
    hc->n_running--;
    hc->n_slow--;
    hc->n_remote--;
    hc_runs_next(hc);
}

static void on_due(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_check *check = container_of(timer, struct hc_check, timer);
    assert(check->run == NULL);
    list_push(check->quick ? &check->hc->ready : &check->hc->ready_slow, &check->ready);
    hc_runs_next(check->hc);
    /* Without memory, and without a run whose end would look at the list again: skip this one. */
    if (check->run == NULL && check->hc->n_running == 0) {
        list_remove(&check->ready);
        hc_schedule_set(&check->hc->loop.schedule, &check->timer,
                        now_ns + (uint64_t)check->interval_ns);
    }
}

static void on_expired(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc_check *check = container_of(timer, struct hc_check, timer);
    uint64_t owed = hc_schedule_owed(&check->hc->loop.schedule, &check->lost_mark);
    const uint64_t extension_ns =
        hc_stall_extension(&check->stalled_ns, hc_stalled_ns(check->hc), check->ttl.ttl_ns);
    owed = extension_ns > owed ? extension_ns : owed;
    owed = owed < check->ttl.ttl_ns ? owed : check->ttl.ttl_ns;
    if (owed == 0) {
        const struct reg_proposer_status status = reg_proposer_status(check->hc->options.proposer);
        owed = hc_ttl_postponement(&check->ttl, status.contact, now_ns);
    }
    if (owed > 0) { /* reports may wait unread after a stall, or were not accepted */
        hc_schedule_set(&check->hc->loop.schedule, timer, now_ns + owed);
        return;
    }
    struct buf *text = &check->hc->text;
    buf_reset(text);
    reg_read_begin(check->hc->reader);
    hc_ttl_expire(&check->ttl, hc_output(check), text);
    reg_read_end(check->hc->reader);
    check->output_due = true; /* the stored output shows whether heartbeats arrive */
    hc_publish(check, REG_CRITICAL, buf_slice(text));
    hc_proposals_next(check->hc);
}

/* Returns the port that saves the TTL of @check, or NULL. */
static struct reg_ttl_port *run_ttl_port(const struct hc_check *check)
{
    return check->service_id.len == 0 ? check->hc->options.ttls : NULL;
}

int hc_ttl_set(struct hc_check *check, enum reg_status status, struct slice output)
{
    struct buf *text = &check->hc->text;
    assert(check->kind == REG_PROBE_TTL);
    buf_reset(text);
    check->output_due = check->output_due || check->ttl.due_ns == HC_NEVER; /* it had expired */
    int rc = hc_ttl_update(&check->ttl, output, (size_t)check->output_max, hc_loop_now(), text);
    if (rc == 0) {
        check->lost_mark = check->hc->loop.schedule.lost_ns;
        check->stalled_ns = hc_stalled_ns(check->hc);
        hc_schedule_set(&check->hc->loop.schedule, &check->timer, check->ttl.due_ns);
        hc_publish(check, status, buf_slice(text));
        struct reg_ttl_port *port = run_ttl_port(check);
        if (port != NULL) {
            port->renew(port, check->id, check->ttl.ttl_ns / 1000000);
        }
    }
    return rc;
}

static void check_start_ttl(struct hc_check *check)
{
    struct hc_schedule *schedule = &check->hc->loop.schedule;
    struct reg_check view;
    int rc = reg_check_decode(buf_slice(&check->def), &view);
    assert(rc == 0); /* we encoded it */
    (void)rc;
    hc_ttl_init(&check->ttl, view.probe.ttl_ns, hc_loop_now());
    struct reg_ttl_port *port = run_ttl_port(check);
    if (port != NULL) {
        const uint64_t saved_ns = port->take_remaining_ms(port, check->id) * 1000000;
        const uint64_t left_ns = saved_ns > 0 ? saved_ns : check->ttl.ttl_ns;
        check->ttl.due_ns = hc_loop_now() + left_ns;
        port->renew(port, check->id, left_ns / 1000000);
    }
    check->lost_mark = schedule->lost_ns;
    check->stalled_ns = hc_stalled_ns(check->hc);
    hc_timer_init(&check->timer, on_expired);
    hc_schedule_set(schedule, &check->timer, check->ttl.due_ns);
    hc_watchdog_start(check->hc);
}

/* Nobody has found the status of @check yet: a registration begins with critical and no reason. */
static bool check_is_untried(const struct hc_check *check)
{
    return check->status == REG_CRITICAL && check->output_hash == hash64(0, slice_of(NULL, 0));
}

/* The status that is there, from before a restart, from another server or from the definition
 * before this one, is defended by the thresholds: this is when networks are least quiet. The first
 * run is spread over the interval, so that checks made together do not run together. */
static void check_start_probes(struct hc_check *check)
{
    struct hc *hc = check->hc;
    const bool restored = check->output_hash == hash64(0, SLICE_LIT(REG_RESTORED_OUTPUT)) ||
                          check->output_hash == hash64(0, SLICE_LIT(REG_IMPORTED_OUTPUT)) ||
                          check->output_hash == hash64(0, SLICE_LIT(REG_REBOOTED_OUTPUT));
    if (!restored && !check_is_untried(check)) {
        hc_threshold_hold(&check->threshold, check->status);
    }
    check->moved = check->moved || restored; /* both need a result at once */
    uint64_t within = (uint64_t)check->interval_ns;
    within = check->moved && within > HC_MOVED_NS ? HC_MOVED_NS : within;
    hc_schedule_set(&hc->loop.schedule, &check->timer, hc_loop_now() + run_spread_ns(hc, within));
}

void hc_check_start(struct hc_check *check)
{
    hc_timer_init(&check->timer, on_due); /* of an alias and of a denied script it is never set */
    if (check->kind == REG_PROBE_TTL) {
        check_start_ttl(check);
    } else if (check->kind == REG_PROBE_ALIAS) {
        return; /* the reading that led here evaluates it */
    } else if (check->denied) {
        hc_publish(check, REG_CRITICAL,
                   SLICE_LIT("Scripts are disabled on this agent; to enable, configure "
                             "'enable_script_checks' or 'enable_local_script_checks' to true"));
    } else {
        check_start_probes(check);
    }
}

void hc_check_restart_timers(struct hc_check *check)
{
    const bool was_running = check->critical_since_ns != 0;
    hc_reap_reset(check); /* as in Consul, the next critical result starts the timer */
    if (check->kind == REG_PROBE_TTL) {
        const bool expired = check->ttl.due_ns == HC_NEVER;
        const bool has_heartbeat = check->ttl.noted && !expired;
        hc_schedule_clear(&check->hc->loop.schedule, &check->timer);
        check_start_ttl(check);
        check->ttl.noted = has_heartbeat;
        check->output_due = check->output_due || expired;
    } else if (was_running && (check->kind == REG_PROBE_ALIAS || check->denied)) {
        hc_reap_start(check); /* these checks have no periodic result */
    }
}

void hc_check_stop(struct hc_check *check)
{
    hc_schedule_clear(&check->hc->loop.schedule, &check->timer);
    list_remove(&check->ready);
    hc_alias_unwatch(check);
    hc_confirm_cancel(check);
}

void hc_runs_free(struct hc *hc)
{
    struct list *link;
    assert(hc->n_running == 0);
    while ((link = list_pop(&hc->idle)) != NULL) {
        struct hc_run *run = container_of(link, struct hc_run, link);
        hc_probe_fini(&run->probe);
        free(run);
    }
    hc->n_idle = 0;
}
