/*     pool ──► on_probing_done() ──► confirm.c ──► hc_check_result() */
#include "healthcheck/probing.h"

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/checker.h"

/* Logs a result that is critical, or differs from the previous one. */
static void probing_log(struct hc_check *check, const struct hc_pool_result *result)
{
    struct buf *target = &check->hc->text;
    const enum reg_status status = result->probe->status;
    const bool is_repeated = check->has_logged_probe && check->logged_status == status;
    check->has_logged_probe = true;
    check->logged_status = status;
    if ((is_repeated && status != REG_CRITICAL) || !log_enabled(LOG_LEVEL_DEBUG)) {
        return;
    }
    buf_reset(target);
    hc_text_target(target, result->definition);
    log_debug("agent", "Check probed: node=%.*s check=%.*s target=%.*s status=%s ms=%llu reason=%s",
              SLICE_ARGS(check->node), SLICE_ARGS(check->id), SLICE_ARGS(buf_slice(target)),
              hc_status_text(status), (unsigned long long)(result->duration_ns / 1000000),
              result->probe->why);
}

static void on_probing_done(struct hc_pool_entry *entry, const struct hc_pool_result *result)
{
    struct hc_check *check = container_of(entry, struct hc_check, pool_entry);
    if (result->outcome.overlap == HC_OVERLAP_RELEASED) {
        log_debug("agent",
                  "Closed a watched connection, because the target did not respond beside it: "
                  "node=%.*s check=%.*s",
                  SLICE_ARGS(check->node), SLICE_ARGS(check->id));
    }
    if (result->outcome.reply != HC_REPLY_NONE && check->host_test != NULL) {
        hc_host_test_cancel(check); /* the host has responded */
        hc_host_tests_next(check->hc);
    }
    if (hc_check_probe_ended(check, result)) {
        probing_log(check, result);
        hc_confirm_result(check, result->probe);
    }
    hc_confirm_probe_ended(check);
    hc_publisher_flush(check->hc);
}

/* The host of a moved check may have been lost together with its previous server, and no connection
 * is watched yet. The host timeout then applies to the first connection attempt. It does not apply
 * to later ones, because an overloaded target drops them too. */
static void probing_test_host_after_move(struct hc_check *check)
{
    const uint64_t timeout_ns = (uint64_t)check->hc->loop.host_timeout_s * 1000000000;
    uint64_t started_ns;
    const union hc_addr *address = hc_pool_connecting_address(&check->pool_entry, &started_ns);
    if (address != NULL && timeout_ns > 0 && check->state.probe.is_urgent &&
        check->state.status != REG_CRITICAL) {
        hc_host_test_start(check, address, started_ns + timeout_ns);
    }
}

/* The timeout of an extra probe is ignored, unless the probe then counts as the regular one or
 * follows a refusal of the watched target. */
static void on_probing_overdue(struct hc_pool_entry *entry)
{
    struct hc_check *check = container_of(entry, struct hc_check, pool_entry);
    probing_test_host_after_move(check);
    if (entry->deadline_ns >= check->state.deadline_ns ||
        check->state.probe.extra.running == EXTRA_REPEAT) {
        hc_confirm_overdue(check);
        hc_publisher_flush(check->hc);
    }
}

static void on_probing_watch_ended(struct hc_pool_entry *entry, const union hc_addr *silent)
{
    struct hc_check *check = container_of(entry, struct hc_check, pool_entry);
    if (silent != NULL) {
        hc_host_test_start(check, silent, 0);
    } else {
        hc_check_connection_closed(check, false);
    }
}

void hc_probing_init(struct hc *hc)
{
    static const struct hc_pool_callbacks callbacks = {.done = on_probing_done,
                                                       .overdue = on_probing_overdue,
                                                       .watch_ended = on_probing_watch_ended};
    hc_pool_init(&hc->pool, &hc->loop, &callbacks);
    hc->extra_metric = metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER,
                              .name = "rollcall.check.extra_probes_total",
                              .help = "Early probes and probes of the connection watch."});
}

void hc_probing_cancel(struct hc_check *check)
{
    check->has_logged_probe = false;
    hc_confirm_cancel(check);
    hc_host_test_cancel(check);
    hc_pool_cancel(&check->pool_entry);
}
