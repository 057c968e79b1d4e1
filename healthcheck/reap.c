/* Deregisters instances that have been critical for longer than DeregisterCriticalServiceAfter.
 *
 * The timer of a check runs on the monotonic clock, and excludes the stalls of this server. A check
 * that was already critical when this server started or took it over has an inherited timer as
 * well: the uptime of the cluster (registry/catalog/uptime.h) since the last status change or
 * registration. Timers start again instead if that time is unknown: on a client agent, and before
 * FEATURE_REGISTRATION_INDEX. */
#include "base/log/log.h"
#include "healthcheck/core.h"
#include "registry/catalog/uptime.h"

#define NS_PER_MS ((uint64_t)1000000)
/* The uptime is recorded ten times during the shortest running timer, within these limits. */
#define UPTIME_STEP_MIN_NS (1000 * NS_PER_MS)
#define UPTIME_STEP_MAX_NS (10000 * NS_PER_MS)

enum { UPTIME_STEPS = 10 };

/* Returns the length of the timer of @check, or 0 if no timer is running. */
static uint64_t timer_length_ns(const struct hc_check *check)
{
    const int64_t min_ns = check->hc->options.deregister_min_ns;
    if (check->deregister_after_ns <= 0 || check->service_id.len == 0 ||
        check->critical_since_ns == 0) {
        return 0;
    }
    return (uint64_t)(check->deregister_after_ns > min_ns ? check->deregister_after_ns : min_ns);
}

static bool store_records_registrations(const struct hc *hc)
{
    return !hc_is_client_agent(hc) &&
           reg_feature_version(hc->options.store) >= FEATURE_REGISTRATION_INDEX;
}

/* Returns how long the stored @check has certainly been failing. Call it in a read transaction. */
static uint64_t inherited_timer_ms(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_check stored;
    struct reg_service service;
    if (!reg_check_find(reader, check->node, check->id, &stored) ||
        reg_status_of(stored.status) != REG_CRITICAL || reg_since_of(&stored).index == 0 ||
        !reg_service_find(reader, check->node, check->service_id, &service)) {
        return 0;
    }
    const uint64_t changed = reg_since_of(&stored).index;
    const uint64_t registered = reg_registered_index(reader, &service);
    if (registered <= changed) {
        return reg_uptime_since_ms(reader, changed);
    }
    /* The timer started with the first result after the registration. */
    const uint64_t uptime_ms = reg_uptime_since_ms(reader, registered);
    const uint64_t delay_ms =
        (check->kind == REG_PROBE_TTL ? check->ttl.ttl_ns : (uint64_t)check->interval_ns) /
        NS_PER_MS;
    return uptime_ms > delay_ms ? uptime_ms - delay_ms : 0;
}

static bool inherited_timer_expired(const struct hc_check *check)
{
    const uint64_t length_ns = timer_length_ns(check);
    if (!check->inherited || length_ns == 0) {
        return false;
    }
    reg_read_begin(check->hc->reader);
    const bool expired = inherited_timer_ms(check) > length_ns / NS_PER_MS;
    reg_read_end(check->hc->reader);
    return expired;
}

static bool timer_expired(const struct hc_check *check)
{
    const uint64_t length_ns = timer_length_ns(check);
    if (length_ns == 0) {
        return false;
    }
    if (check->kind == REG_PROBE_TTL &&
        hc_ttl_postponement(&check->ttl, reg_proposer_status(check->hc->options.proposer).contact,
                            hc_loop_now()) > 0) {
        return false; /* the service may have recovered while its heartbeats were refused */
    }
    /* In this order, a stall between the two readings only delays the expiry. */
    const uint64_t critical_ns = hc_loop_now() - check->critical_since_ns;
    const uint64_t stalled_ns = hc_stalled_ns(check->hc) - check->critical_stalled_ns;
    return critical_ns > length_ns + stalled_ns || inherited_timer_expired(check);
}

/* Returns true if the store shows @check as critical. The status of a check without a result comes
 * from a store that may have been behind the log at that time. */
static bool check_is_still_critical(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_check stored;
    if (check->has_result) {
        return true;
    }
    reg_read_begin(reader);
    const bool critical = reg_check_find(reader, check->node, check->id, &stored) &&
                          reg_status_of(stored.status) == REG_CRITICAL;
    reg_read_end(reader);
    return critical;
}

/* Proposes the deregistration. If that fails, the next round of reaping tries again. */
static void deregister(const struct hc_check *check, uint64_t term)
{
    struct reg_deregister deregistration = {.node = check->node, .service_id = check->service_id};
    if (hc_is_client_agent(check->hc) || store_records_registrations(check->hc)) {
        deregistration.check_id = check->id;
        deregistration.decided_index = check->hc->reap_index;
    }
    struct buf command = BUF_INIT;
    reg_command_deregister(&command, &deregistration);
    if (hc_propose(check->hc, &command, term, 0)) {
        log_info("agent",
                 "Check for service has been critical for too long; deregistering service: "
                 "service=%.*s check=%.*s",
                 (int)check->service_id.len, check->service_id.p, (int)check->id.len, check->id.p);
    }
}

static void reap_check(struct hc_check *check)
{
    check->hc->has_reap_timers |= timer_length_ns(check) != 0;
    if (timer_expired(check) && check_is_still_critical(check) && !hc_confirm_reap(check)) {
        deregister(check, check->hc->reap_term);
    }
}

void hc_reap_confirmed(struct hc_check *check)
{
    const struct reg_proposer_status status = reg_proposer_status(check->hc->options.proposer);
    hc_follow_registrations(check->hc);
    if (!status.lags && timer_expired(check)) {
        deregister(check, status.term);
    }
}

void hc_on_reap(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc *hc = container_of(timer, struct hc, reap);
    const struct reg_proposer_status status = reg_proposer_status(hc->options.proposer);
    const uint64_t stalled_ns = hc_stalled_ns(hc);
    /* After a stall the results may be out of date, and a store that lags may lack a new
     * registration. In both cases a later round decides. */
    const bool current = stalled_ns == hc->reap_stalled_ns && !status.lags;
    hc->reap_stalled_ns = stalled_ns;
    hc->reap_term = status.term;
    if (current && status.term != 0) {
        hc->reap_index = reg_published_index(hc->options.store);
        hc_follow(hc);
        hc_follow_registrations(hc);
        hc->has_reaped = true;
        hc->has_reap_timers = false;
        hc_checks_each(hc, reap_check);
        hc_confirm_next(hc);
    }
    if (hc->has_reap_timers || !hc_is_client_agent(hc)) {
        hc_schedule_set(&hc->loop.schedule, &hc->reap,
                        now_ns + (uint64_t)hc->options.reap_interval_ns);
    }
}

/* ---- timers ---- */

void hc_reap_start(struct hc_check *check)
{
    struct hc *hc = check->hc;
    if (check->critical_since_ns != 0) {
        return;
    }
    check->critical_stalled_ns = hc_stalled_ns(hc); /* first, so that no stall is missed */
    check->critical_since_ns = hc_loop_now();
    if (timer_length_ns(check) == 0 || hc->stopping) {
        return;
    }
    hc->has_reap_timers = true;
    if (!heap_is_set(&hc->reap.node)) {
        hc_schedule_set(&hc->loop.schedule, &hc->reap,
                        check->critical_since_ns + (uint64_t)hc->options.reap_interval_ns);
    }
    const uint64_t soon_ns = check->critical_since_ns + UPTIME_STEP_MIN_NS;
    if (!hc_is_client_agent(hc) &&
        (!heap_is_set(&hc->uptime.node) || hc->uptime.node.due > soon_ns)) {
        hc_schedule_set(&hc->loop.schedule, &hc->uptime, soon_ns);
    }
}

void hc_reap_reset(struct hc_check *check)
{
    check->critical_since_ns = 0;
    check->inherited = false;
}

void hc_reap_inherit(struct hc_check *check, const struct reg_check *stored, bool restarted)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_service service;
    check->inherited = (restarted || check->moved) &&
                       reg_status_of(stored->status) == REG_CRITICAL &&
                       store_records_registrations(check->hc);
    /* A TTL check has no result until a heartbeat arrives or a whole TTL has passed. If it failed
     * before the restart and after its last registration, its timer continues at once. */
    const uint64_t changed = reg_since_of(stored).index;
    const bool failed = stored->output.len > 0 || changed > stored->create_index;
    if (check->inherited && restarted && check->kind == REG_PROBE_TTL && failed &&
        check->service_id.len > 0 &&
        reg_service_find(reader, check->node, check->service_id, &service) &&
        reg_registered_index(reader, &service) <= changed) {
        hc_reap_start(check);
    }
}

static void uptime_visit(struct hc_check *check)
{
    struct hc *hc = check->hc;
    const uint64_t length_ns = timer_length_ns(check);
    if (length_ns != 0 && length_ns < hc->shortest_timer_ns) {
        hc->shortest_timer_ns = length_ns;
    }
    /* A server that restarts often would never reach its first regular round of reaping. */
    if (!hc->has_reaped && hc->reap.node.due > hc_loop_now() && inherited_timer_expired(check)) {
        hc_schedule_set(&hc->loop.schedule, &hc->reap, hc_loop_now());
    }
}

void hc_on_uptime(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc *hc = container_of(timer, struct hc, uptime);
    hc->shortest_timer_ns = UINT64_MAX;
    hc_checks_each(hc, uptime_visit);
    if (hc->shortest_timer_ns == UINT64_MAX) {
        return;
    }
    uint64_t step_ns = hc->shortest_timer_ns / UPTIME_STEPS;
    step_ns = step_ns < UPTIME_STEP_MIN_NS ? UPTIME_STEP_MIN_NS : step_ns;
    step_ns = step_ns > UPTIME_STEP_MAX_NS ? UPTIME_STEP_MAX_NS : step_ns;
    if (store_records_registrations(hc)) { /* other time must not count after a finalization */
        struct buf command = BUF_INIT;
        reg_command_uptime(&command, (uint32_t)(2 * step_ns / NS_PER_MS));
        /* A missing mark only makes inherited timers longer. */
        (void)hc_propose(hc, &command, reg_proposer_status(hc->options.proposer).term, 0);
    }
    hc_schedule_set(&hc->loop.schedule, &hc->uptime, now_ns + step_ns);
}
