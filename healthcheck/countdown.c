/* A client agent records no uptime, so its countdowns restart with the process. */
#include "healthcheck/countdown.h"

#include <sys/param.h>

#include "base/net/owner_stamp.h"
#include "healthcheck/checker.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/uptime.h"

#define MS_NS ((uint64_t)1000000)
/* The uptime is recorded ten times during the shortest countdown, within these limits. */
#define UPTIME_STEP_MIN_NS (1000 * MS_NS)
#define UPTIME_STEP_MAX_NS (10000 * MS_NS)
enum { UPTIME_STEPS = 10 };

struct check_downtime hc_countdown_downtime(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct check_downtime downtime = {0};
    struct reg_check stored;
    struct reg_service service;
    if (!check->state.countdown.is_inherited) {
        return downtime;
    }
    reg_read_begin(reader);
    if (reg_check_find(reader, check->node, check->id, &stored) &&
        reg_status_of(stored.status) == REG_CRITICAL && reg_since_of(&stored).index != 0 &&
        reg_service_find(reader, check->node, check->service_id, &service)) {
        const uint64_t changed_index = reg_since_of(&stored).index;
        const uint64_t registered_index = reg_registered_index(reader, &service);
        downtime.uptime_ms = reg_uptime_since_ms(reader, MAX(changed_index, registered_index));
        downtime.starts_at_registration = registered_index > changed_index;
    }
    reg_read_end(reader);
    return downtime;
}

bool hc_countdown_has_expired(const struct hc_check *check)
{
    if (!check->state.countdown.is_running) {
        return false;
    }
    const struct check_context context = hc_check_expiry_context(check->hc);
    return check_deregistration_is_due(&check->state, hc_countdown_downtime(check), &context);
}

/* librollcall and `rollcall run` register a missing instance again, so its removal would end an
 * operator's maintenance. The instances of other clients are removed, as in Consul. */
bool hc_countdown_awaits_maintenance(const struct hc_check *check)
{
    struct reg_reader *reader = check->hc->reader;
    struct reg_service service;
    bool awaits = false;
    reg_read_begin(reader);
    if (reg_service_find(reader, check->node, check->service_id, &service) &&
        reg_map_value(service.meta, OWNER_STAMP_KEY).len > 0) {
        struct reg_iter it;
        struct reg_check other;
        reg_instance_checks(reader, &it, check->node, check->service_id);
        while (!awaits && reg_checks_next(&it, &other)) {
            awaits = reg_is_operator_maintenance(&other);
        }
        reg_iter_end(&it);
    }
    reg_read_end(reader);
    return awaits;
}

/* Returns the length of the shortest countdown that needs the uptime, or UINT64_MAX. An expired
 * countdown can wait for the end of a maintenance indefinitely, and must cause no writes. */
static uint64_t countdowns_shortest_ns(struct hc *hc)
{
    uint64_t shortest_ns = UINT64_MAX;
    struct hash_cursor cursor = {0};
    for (const struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        const uint64_t length_ns = check->state.definition.deregister_after_ns;
        if (check->state.countdown.is_running && length_ns < shortest_ns &&
            !(hc_countdown_has_expired(check) && hc_countdown_awaits_maintenance(check))) {
            shortest_ns = length_ns;
        }
    }
    return shortest_ns;
}

static bool countdowns_any_running(struct hc *hc)
{
    struct hash_cursor cursor = {0};
    for (const struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        if (check->state.countdown.is_running) {
            return true;
        }
    }
    return false;
}

static bool countdowns_any_inherited_expired(struct hc *hc)
{
    struct hash_cursor cursor = {0};
    for (const struct hc_check *check; (check = hc_checks_next(&hc->checks, &cursor)) != NULL;) {
        if (check->state.countdown.is_running &&
            check_inherited_countdown_expired(&check->state, hc_countdown_downtime(check))) {
            return true;
        }
    }
    return false;
}

static void countdowns_schedule_review(struct hc *hc, uint64_t now_ns)
{
    hc_schedule_set(&hc->loop.schedule, &hc->countdowns.review_timer,
                    now_ns + (uint64_t)hc->options.reap_interval_ns);
}

static void on_review_timer(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc *hc = container_of(timer, struct hc, countdowns.review_timer);
    const bool is_reviewed = hc->countdowns.review(hc);
    hc->countdowns.has_reviewed |= is_reviewed;
    if (!is_reviewed || !hc_is_client_agent(hc) || countdowns_any_running(hc)) {
        countdowns_schedule_review(hc, now_ns);
    }
}

static void on_uptime_timer(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc *hc = container_of(timer, struct hc, countdowns.uptime_timer);
    struct hc_countdowns *countdowns = &hc->countdowns;
    const uint64_t shortest_ns = countdowns_shortest_ns(hc);
    if (shortest_ns == UINT64_MAX) {
        return;
    }
    /* A server that restarts often would never reach its first regular review. */
    if (!countdowns->has_reviewed && countdowns->review_timer.node.due > now_ns &&
        countdowns_any_inherited_expired(hc)) {
        hc_schedule_set(&hc->loop.schedule, &countdowns->review_timer, now_ns);
    }
    const uint64_t step_ns =
        MIN(MAX(shortest_ns / UPTIME_STEPS, UPTIME_STEP_MIN_NS), UPTIME_STEP_MAX_NS);
    struct hc_decision mark = {.term = reg_proposer_status(hc->options.proposer).term};
    reg_command_uptime(&mark.command, (uint32_t)(2 * step_ns / MS_NS));
    /* A missing mark only makes inherited countdowns longer. */
    (void)hc_proposals_decide(&hc->proposals, &mark);
    hc_schedule_set(&hc->loop.schedule, timer, now_ns + step_ns);
}

void hc_countdowns_started(struct hc *hc)
{
    struct hc_timer *uptime_timer = &hc->countdowns.uptime_timer;
    const uint64_t now_ns = hc_loop_now();
    if (!heap_is_set(&hc->countdowns.review_timer.node)) {
        countdowns_schedule_review(hc, now_ns);
    }
    const uint64_t soon_ns = now_ns + UPTIME_STEP_MIN_NS;
    if (!hc_is_client_agent(hc) &&
        (!heap_is_set(&uptime_timer->node) || uptime_timer->node.due > soon_ns)) {
        hc_schedule_set(&hc->loop.schedule, uptime_timer, soon_ns);
    }
}

void hc_countdowns_start(struct hc *hc, bool (*review)(struct hc *hc))
{
    hc->countdowns = (struct hc_countdowns){.review = review};
    hc_timer_init(&hc->countdowns.review_timer, on_review_timer);
    hc_timer_init(&hc->countdowns.uptime_timer, on_uptime_timer);
    if (!hc_is_client_agent(hc)) {
        countdowns_schedule_review(hc, hc_loop_now());
    }
}

void hc_countdowns_stop(struct hc *hc)
{
    hc_schedule_clear(&hc->loop.schedule, &hc->countdowns.review_timer);
    hc_schedule_clear(&hc->loop.schedule, &hc->countdowns.uptime_timer);
}
