/* This file selects the next request, and handles every event except a response.
 *
 * Each write follows a read of the instance. A write that has failed is not repeated directly: the
 * next read selects it again if it is still needed. Only a heartbeat is, because its delay could
 * make the instance critical. */
#include "client/registration/machine.h"

#include "client/registration/machine_private.h"
#include "client/request.h"

enum {
    FAILOVER_MS = 1500, /* above the second for which a client agent waits for its servers */
    CHECKS_INTERVAL_MS = 30000, /* between reads of the checks, after the start */
    /* Covers an election. With a drain of 5 s, it stays below Docker's 10 s before SIGKILL. */
    CONFIRM_MAX_MS = 4000
};

/* ---- the next request ---- */

static bool machine_needs_checks(const struct transition *t)
{
    const struct registration_state *s = t->state;
    if (s->phase != REGISTRATION_PRESENT || s->had_drain || s->has_old_checks ||
        t->event->has_lost_address) {
        return true;
    }
    return t->now_ms - s->registered_ms < SETTLE_MS || transition_watches_failure(t) ||
           t->now_ms - s->checks_read_ms >= CHECKS_INTERVAL_MS;
}

/* Returns true if a read must replace the @planned request. */
static bool machine_is_obsolete(const struct transition *t, enum registration_request planned)
{
    if (planned == SEND_REMOVE_FORMER) {
        return t->event->server != t->state->former_server;
    }
    if (planned == SEND_REGISTER || planned == SEND_RENEW_TOKEN || planned == SEND_HEARTBEAT) {
        return t->event->has_lost_address;
    }
    return planned == SEND_NOTHING || planned == SEND_FIND_NODE || planned == SEND_READ_OWNER ||
           planned == SEND_READ_CHECKS;
}

static enum registration_request machine_select(const struct transition *t)
{
    const struct registration_state *s = t->state;
    if (t->event->needs_node && s->phase != REGISTRATION_LEAVING) {
        return SEND_FIND_NODE;
    }
    /* Another read would put the write on a closed connection again. */
    const bool repeats = t->event->is_repetition && s->sent.phase == s->phase;
    const enum registration_request planned = repeats ? s->sent.request : s->next;
    if (!machine_is_obsolete(t, planned)) {
        return planned;
    }
    return machine_needs_checks(t) ? SEND_READ_CHECKS : SEND_READ_OWNER;
}

/* Returns how long one server may take. If all servers have failed, they may only be slow. */
static uint32_t machine_limit_ms(const struct transition *t, enum registration_request request)
{
    const struct registration_event *e = t->event;
    /* A stop cannot wait long for a server that hangs. */
    if (t->policy->is_supervised || t->state->phase == REGISTRATION_DRAINING) {
        return request != SEND_REGISTER && e->failures <= e->n_servers ? FAILOVER_MS
                                                                       : REQUEST_TRY_MS;
    }
    if (t->state->phase != REGISTRATION_PRESENT) {
        return REQUEST_TRY_MS;
    }
    /* Two thirds of the TTL remain when a heartbeat is due, which must cover three such servers. */
    const bool has_others = e->n_servers > 1 && e->failures < e->n_servers;
    return MIN(transition_period_ms(t) / (has_others ? 2 : 1), (uint32_t)REQUEST_TRY_MS);
}

static void machine_on_due(struct transition *t)
{
    struct registration_state *s = t->state;
    const enum registration_request request = machine_select(t);
    if (s->next == SEND_REMOVE_FORMER && request != SEND_REMOVE_FORMER) {
        s->former_server = 0; /* no name has that server's address any more */
    }
    s->drain.is_own = request == SEND_BEGIN_DRAIN || s->drain.is_own;
    s->may_exist = s->may_exist || request == SEND_REGISTER;
    if (!t->event->has_lost_address) {
        s->move.uses_full_id = s->move.is_postponed = false;
    }
    s->next = SEND_NOTHING;
    s->sent.request = request;
    s->sent.phase = s->phase;
    s->sent.time_ms = t->now_ms;
    s->sent.token_version = t->event->token_version;
    s->sent.has_lost_address = t->event->has_lost_address;
    if (request == SEND_HEARTBEAT) {
        s->heartbeat.has_new_report = false;
        s->heartbeat.next_ms = 0;
    }
    t->action.request = request;
    t->action.needs_newest_output = s->phase == REGISTRATION_PRESENT &&
                                    s->health == HEALTH_STARTING && s->listing.has_output &&
                                    t->now_ms - s->registered_ms >= SETTLE_MS;
    t->action.limit_ms = machine_limit_ms(t, request);
}

/* ---- other events ---- */

/* Returns the longest backoff. It is short while a request can still be in time. */
static uint32_t machine_backoff_max_ms(const struct transition *t)
{
    const struct registration_state *s = t->state;
    const bool is_leaving = s->phase == REGISTRATION_LEAVING;
    if (s->phase == REGISTRATION_DRAINING || (is_leaving && t->policy->is_supervised)) {
        return DRAIN_RETRY_MS;
    }
    const bool is_urgent = is_leaving || t->now_ms < s->heartbeat.expires_ms;
    return is_urgent ? MIN(transition_period_ms(t), (uint32_t)RETRY_MS) : transition_period_ms(t);
}

static void machine_on_failure(struct transition *t)
{
    struct registration_state *s = t->state;
    const bool has_heartbeats = s->phase == REGISTRATION_PRESENT && t->policy->ttl_ms != 0 &&
                                s->sent.request != SEND_READ_HOST;
    s->next = has_heartbeats ? SEND_HEARTBEAT : SEND_NOTHING;
    t->action.resets_backoff = s->sent.request == SEND_REMOVE_FORMER;
    const uint64_t due_ms = t->action.resets_backoff ? t->now_ms + RETRY_MS : t->event->deadline_ms;
    t->action.due_ms = MIN(due_ms, t->now_ms + machine_backoff_max_ms(t));
    if (s->phase == REGISTRATION_LEAVING && t->now_ms >= s->leave_by_ms) {
        transition_finish(t, NOTICE_NOT_DEREGISTERED);
    } else if (s->phase == REGISTRATION_LEAVING && !s->may_exist &&
               s->sent.request != SEND_DEREGISTER) {
        transition_finish(t, NOTICE_NONE); /* no server has this process's instance */
    }
}

/* Enters @phase, and replaces the planned request by a read, which is due at once. */
static void machine_interrupt(struct transition *t, enum registration_phase phase)
{
    transition_enter(t, phase);
    t->state->next = SEND_NOTHING;
    transition_wait(t, 0);
}

static void machine_on_report(struct transition *t)
{
    if (t->policy->ttl_ms != 0 && t->state->phase != REGISTRATION_STANDBY) {
        t->state->heartbeat.has_new_report = true;
        transition_wait(t, 0);
    }
}

static void machine_on_drain(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->phase != REGISTRATION_DRAINING && s->phase != REGISTRATION_LEAVING) {
        machine_interrupt(t, REGISTRATION_DRAINING);
        const bool may_exist = s->registered_ms != 0 || (s->may_exist && !s->is_refused);
        s->drain.progress = may_exist ? DRAIN_PENDING : DRAIN_UNNECESSARY;
        s->drain.started_ms = t->now_ms;
    }
}

/* The next read shows whether the instance is missing, or belongs to another process. */
static void machine_on_resume(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->phase == REGISTRATION_DRAINING) {
        machine_interrupt(t, s->was_registered ? REGISTRATION_PRESENT : REGISTRATION_PLACING);
        s->had_drain = true;
    }
}

static void machine_on_leave(struct transition *t)
{
    machine_interrupt(t, REGISTRATION_LEAVING);
    t->state->leave_by_ms = t->event->deadline_ms;
    if (!t->event->port_is_in_use) {
        t->state->predecessor = PREDECESSOR_NONE;
    }
}

struct registration_action registration_step(struct registration_state *state,
                                             const struct registration_policy *policy,
                                             const struct registration_event *event,
                                             uint64_t now_ms)
{
    struct transition t = {state, policy, event, now_ms, {.due_ms = REGISTRATION_NEVER}};
    if (state->phase == REGISTRATION_DONE) {
        return t.action;
    }
    switch (event->type) {
        case EVENT_DUE:
            machine_on_due(&t);
            break;
        case EVENT_RESPONSE:
            machine_on_response(&t);
            break;
        case EVENT_FAILURE:
            machine_on_failure(&t);
            break;
        case EVENT_REPORT:
            machine_on_report(&t);
            break;
        case EVENT_DRAIN:
            machine_on_drain(&t);
            break;
        case EVENT_RESUME:
            machine_on_resume(&t);
            break;
        case EVENT_LEAVE:
            machine_on_leave(&t);
            break;
    }
    return t.action;
}

uint64_t registration_drain_end_ms(const struct registration_state *state, uint64_t wait_ms)
{
    const uint64_t started_ms = state->drain.started_ms;
    switch (state->drain.progress) {
        case DRAIN_PENDING:
            return started_ms + MAX(wait_ms, CONFIRM_MAX_MS);
        case DRAIN_CONFIRMED:
            return MIN(state->drain.confirmed_ms, started_ms + CONFIRM_MAX_MS) + wait_ms;
        case DRAIN_UNNECESSARY:
            break;
    }
    return started_ms;
}
