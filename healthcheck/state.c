/* Where the checker's state begins and ends, and what one turn of the loop does with all that has
 * arrived. Starts no thread: hc_uv.c does that, and the simulation (test_healthcheck_sim.c) runs
 * without one. */
#include "healthcheck/core.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#include "base/log/metrics.h"
#include "base/rand.h"
#include "healthcheck/remote.h"

static void options_fill_defaults(struct hc_options *options)
{
    options->update_interval_ns =
        options->update_interval_ns < 0 ? 300000000000 : options->update_interval_ns;
    options->outputs_max = options->outputs_max == 0 ? HC_OUTPUTS_DEFAULT : options->outputs_max;
    options->output_max = options->output_max <= 0 ? HC_OUTPUT_DEFAULT : options->output_max;
    options->interval_min_ns =
        options->interval_min_ns <= 0 ? 1000000000 : options->interval_min_ns;
    options->deregister_min_ns =
        options->deregister_min_ns <= 0 ? 60000000000 : options->deregister_min_ns;
    if (options->reap_interval_ns <= 0) {
        options->reap_interval_ns =
            options->deregister_min_ns < 30000000000 ? options->deregister_min_ns : 30000000000;
    }
    if (options->seed == 0) {
        rand_bytes(&options->seed, sizeof options->seed);
    }
}

static void on_touched(struct reg_sub *sub)
{
    hc_touched(container_of(sub, struct hc, sub));
}

/* A status write does not touch REG_W_AGENT, because its sender knows it. The exception is a write
 * that this server proposed before a restart and that is applied afterward. */
static void on_statuses_touched(struct reg_sub *sub)
{
    hc_touched(container_of(sub, struct hc, sub_statuses));
}

static void on_sessions_touched(struct reg_sub *sub)
{
    hc_sessions_touched(container_of(sub, struct hc, sub_sessions));
}

static void on_nodes_touched(struct reg_sub *sub)
{
    hc_external_touched(container_of(sub, struct hc, sub_nodes));
}

static void on_servers_touched(struct reg_sub *sub)
{
    hc_external_touched(container_of(sub, struct hc, sub_servers));
}

static void state_unsubscribe(struct hc *hc)
{
    struct reg_watch *watch = reg_reader_watch(hc->reader);
    reg_watch_remove(watch, &hc->sub);
    reg_watch_remove(watch, &hc->sub_statuses);
    reg_watch_remove(watch, &hc->sub_sessions);
    reg_watch_remove(watch, &hc->sub_nodes);
    reg_watch_remove(watch, &hc->sub_servers);
}

/* 0 or E_NOMEM; state_unsubscribe() is fine after both. */
static int state_subscribe(struct hc *hc)
{
    struct reg_watch *watch = reg_reader_watch(hc->reader);
    const struct slice none = {NULL, 0};
    hc->sub.touched = on_touched;
    hc->sub_statuses.touched = on_statuses_touched;
    hc->sub_sessions.touched = on_sessions_touched;
    hc->sub_nodes.touched = on_nodes_touched;
    hc->sub_servers.touched = on_servers_touched;
    list_init(&hc->sub.link);
    list_init(&hc->sub_statuses.link);
    list_init(&hc->sub_sessions.link);
    list_init(&hc->sub_nodes.link);
    list_init(&hc->sub_servers.link);
    int rc = reg_watch_add(watch, &hc->sub, REG_W_AGENT, hc->node);
    if (rc != 0 || hc_is_client_agent(hc)) { /* that has no late writes and no session leases */
        return rc;
    }
    rc = reg_watch_add(watch, &hc->sub_statuses, REG_W_NODE_CHECKS, hc->node);
    if (rc != 0) {
        return rc;
    }
    rc = reg_watch_add(watch, &hc->sub_sessions, REG_W_SESSIONS, none);
    if (rc != 0 || !hc->options.external) {
        return rc;
    }
    rc = reg_watch_add(watch, &hc->sub_nodes, REG_W_NODES, none);
    if (rc != 0) {
        return rc;
    }
    return reg_watch_add(watch, &hc->sub_servers, REG_W_SERVICE, SLICE_LIT("consul"));
}

static unsigned state_metric(enum metric_kind kind, const char *name, const char *help)
{
    return metrics_declare(&(struct metric_spec){.kind = kind, .name = name, .help = help});
}

static void state_metrics_declare(struct hc_metrics *metrics)
{
    metrics->probe = state_metric(METRIC_SUMMARY, "rollcall.check.probe",
                                  "Duration of a health check probe, in milliseconds.");
    metrics->late = state_metric(
        METRIC_SUMMARY, "rollcall.check.late",
        "Delay between the scheduled and the actual start of a probe, in milliseconds.");
    metrics->changes = state_metric(METRIC_COUNTER, "rollcall.check.status_changes",
                                    "Check status changes written by this server.");
    metrics->running = state_metric(METRIC_GAUGE, "rollcall.check.running", "Probes in progress.");
}

static unsigned state_runs_max(void)
{
    struct rlimit lim;
    if (getrlimit(RLIMIT_NOFILE, &lim) != 0 || lim.rlim_cur / 2 > HC_RUNS_MAX) {
        return HC_RUNS_MAX;
    }
    return lim.rlim_cur < 32 ? 16 : (unsigned)(lim.rlim_cur / 2);
}

int hc_state_init(struct hc *hc, const struct hc_options *options, void (*wake)(void *hc))
{
    char *node = strdup(options->node);
    if (node == NULL) {
        return E_NOMEM;
    }
    hc->options = *options;
    hc->options.node = node;
    hc->node_text = node;
    hc->node = slice_str(node);
    options_fill_defaults(&hc->options);
    state_metrics_declare(&hc->metrics);
    hc->runs_max = state_runs_max();
    list_init(&hc->external_nodes);
    list_init(&hc->running);
    list_init(&hc->idle);
    list_init(&hc->ready);
    list_init(&hc->ready_slow);
    list_init(&hc->want);
    list_init(&hc->proposals);
    list_init(&hc->remote_jobs);
    hc_confirmer_init(&hc->confirmer);
    queue_init(&hc->remote_requests, HC_RUNS_MAX, wake, hc);
    queue_init(&hc->requests, HC_REQUESTS_MAX, wake, hc);
    queue_init(&hc->replies, HC_PROPOSALS_MAX, wake, hc);
    return 0;
}

void hc_state_fini(struct hc *hc)
{
    queue_fini(&hc->requests);
    queue_fini(&hc->remote_requests);
    queue_fini(&hc->replies);
    free(hc->node_text);
}

/* The timer does nothing, but the schedule notices when it fires late. */
static void on_watchdog(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_watchdog_start(container_of(timer, struct hc, watchdog));
}

void hc_watchdog_start(struct hc *hc)
{
    if (hc_is_client_agent(hc) && hc->n_ttls > 0 && !heap_is_set(&hc->watchdog.node) &&
        !hc->stopping) {
        hc_schedule_set(&hc->loop.schedule, &hc->watchdog, hc_loop_now() + HC_FROZEN_NS);
    }
}

int hc_state_open(struct hc *hc, void (*wake)(void *hc), struct errmsg *e)
{
    int rc = reg_reader_open(hc->options.store, wake, hc, &hc->reader);
    if (rc != 0) {
        return err_set(e, rc, "reader: %s", err_text(rc));
    }
    rc = state_subscribe(hc);
    if (rc != 0) {
        state_unsubscribe(hc);
        reg_reader_close(hc->reader);
        return err_set(e, rc, "watch: %s", err_text(rc));
    }
    hc->registrations = (struct reg_check_listener){.node = hc->node, .wake = wake, .wake_arg = hc};
    reg_check_listener_start(hc->options.store, &hc->registrations);
    hc_sessions_init(hc);
    hc->spread = rng_next(&hc->loop.rng);
    hc_timer_init(&hc->follow, hc_on_follow);
    hc_timer_init(&hc->retry, hc_on_retry);
    hc_timer_init(&hc->room, hc_on_room);
    hc_timer_init(&hc->reap, hc_on_reap);
    hc_timer_init(&hc->uptime, hc_on_uptime);
    hc_timer_init(&hc->watchdog, on_watchdog);
    if (!hc_is_client_agent(hc)) {
        hc_schedule_set(&hc->loop.schedule, &hc->reap,
                        hc_loop_now() + (uint64_t)hc->options.reap_interval_ns);
    }
    hc_touched(hc);
    hc_sessions_touched(hc);
    hc_external_touched(hc);
    return 0;
}

void hc_state_close(struct hc *hc)
{
    assert(owner_is_here(&hc->loop.owner));
    assert(hc_is_quiet(hc));
    hc_runs_free(hc);
    hc_external_unwatch(hc);
    reg_check_listener_stop(hc->options.store, &hc->registrations);
    state_unsubscribe(hc);
    reg_reader_close(hc->reader);
    hash_table_fini(&hc->checks);
    buf_fini(&hc->scratch);
    buf_fini(&hc->text);
}

static void state_drop_check(struct hc_check *check)
{
    hc_check_free(check, E_CANCELED);
}

void hc_state_stop(struct hc *hc)
{
    assert(owner_is_here(&hc->loop.owner));
    assert(!hc->stopping);
    hc->stopping = true;
    queue_close(&hc->requests);
    hc_requests_run(hc);
    hc_schedule_clear(&hc->loop.schedule, &hc->follow);
    hc_schedule_clear(&hc->loop.schedule, &hc->retry);
    hc_schedule_clear(&hc->loop.schedule, &hc->room);
    hc_schedule_clear(&hc->loop.schedule, &hc->reap);
    hc_schedule_clear(&hc->loop.schedule, &hc->uptime);
    hc_schedule_clear(&hc->loop.schedule, &hc->turn);
    hc_schedule_clear(&hc->loop.schedule, &hc->watchdog);
    hc_checks_each(hc, state_drop_check);
    hc_remote_stop(hc);
    hc_leases_fini(&hc->leases);
}

uint64_t hc_stalled_ns(const struct hc *hc)
{
    if (hc_is_client_agent(hc)) { /* it has no Raft thread that measures stalls */
        return hc->loop.schedule.frozen_ns;
    }
    return reg_proposer_status(hc->options.proposer).stalls.total_ms * 1000000;
}

bool hc_stalled_since(const struct hc *hc, uint64_t lost_ns)
{
    return hc->loop.schedule.lost_ns - lost_ns >= (uint64_t)REG_STALL_MS * 1000000;
}

void hc_state_turn(struct hc *hc)
{
    assert(owner_is_here(&hc->loop.owner));
    (void)reg_replies_run(&hc->replies); /* bounded by proposals and rounds */
    if (hc->stopping) {
        return;
    }
    reg_reader_sync(hc->reader);
    hc_follow_registrations(hc);
    hc_sessions_lead(hc);
    hc_requests_run(hc);
    hc_remote_run(hc);
    hc_confirm_next(hc);
    hc_proposals_next(hc);
}
