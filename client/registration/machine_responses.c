/* This file handles the response to each request. machine_reads.c continues for a read. */
#include "client/registration/machine_private.h"

enum { READS_MAX = 3 }; /* failed ones, before the library registers or deregisters without one */

/* Records an accepted registration or heartbeat. */
static void response_start_ttl(struct transition *t)
{
    struct registration_state *s = t->state;
    s->is_refused = false;
    s->heartbeat.expires_ms = s->sent.time_ms + t->policy->ttl_ms;
    s->heartbeat.next_ms = t->now_ms + transition_period_ms(t);
}

/* A new token may arrive before the TTL expires. */
static void response_refuse_write(struct transition *t)
{
    const bool is_urgent = t->now_ms < t->state->heartbeat.expires_ms;
    transition_refuse(t, is_urgent ? RETRY_MS : t->policy->read_interval_ms);
}

static void response_record_registration(struct transition *t)
{
    struct registration_state *s = t->state;
    const uint64_t server = t->event->server;
    const bool has_logged_failure =
        s->health == HEALTH_NOT_PASSING_YET || s->health == HEALTH_NO_LONGER_PASSING;
    s->health = has_logged_failure ? HEALTH_NOT_PASSING_YET : HEALTH_STARTING;
    s->may_have_been_listed =
        s->may_have_been_listed || s->was_registered || !t->policy->is_supervised;
    s->was_registered = true;
    s->registered_ms = t->now_ms;
    s->failing_ms = 0;
    s->token.registered = s->sent.token_version;
    s->heartbeat.is_first = t->policy->ttl_ms != 0;
    if (s->bound_server != 0 && s->bound_server != server) {
        s->former_server = s->bound_server;
    } else if (s->former_server == server) {
        s->former_server = 0;
    }
    s->bound_server = t->event->binds ? server : 0;
    response_start_ttl(t);
    t->action.notice = NOTICE_REGISTERED;
}

static void response_to_registration(struct transition *t)
{
    struct registration_state *s = t->state;
    s->has_old_checks = s->had_maintenance;
    if (t->event->result != RESULT_ACCEPTED) {
        response_refuse_write(t);
        return;
    }
    /* The pause prevents a busy loop if no registration lasts. Only a predecessor's drain skips it.
     */
    s->had_drain = s->had_drain && s->phase == REGISTRATION_PLACING;
    transition_wait(t, s->heartbeat.is_first || s->had_drain ? 0 : OWNER_POLL_MS);
    transition_enter(t, REGISTRATION_PRESENT);
    if (s->heartbeat.is_first) { /* a check that already existed has kept its previous status */
        s->next = SEND_HEARTBEAT;
    }
}

static void response_to_heartbeat(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->phase == REGISTRATION_DRAINING) { /* the next read shows any problem */
        s->heartbeat.next_ms = t->now_ms + transition_period_ms(t);
        transition_confirm_drain(t);
    } else if (t->event->result == RESULT_UNKNOWN) {
        transition_claim(t, NOTICE_MISSING);
    } else if (t->event->result != RESULT_ACCEPTED) {
        response_refuse_write(t);
    } else {
        const uint32_t period_ms = transition_period_ms(t);
        transition_wait(
            t, s->heartbeat.is_first || s->had_drain ? MIN(period_ms, OWNER_POLL_MS) : period_ms);
        if (s->heartbeat.is_first && s->had_drain) {
            transition_wait(t, 0);
        }
        s->heartbeat.is_first = false;
        response_start_ttl(t);
    }
}

/* Whatever the result, the instance stays present, and its heartbeats continue. */
static void response_to_renewal(struct transition *t)
{
    struct registration_state *s = t->state;
    transition_wait(t, 0);
    if (t->event->result == RESULT_ACCEPTED) {
        s->token.registered = s->sent.token_version;
        t->action.notice = NOTICE_TOKEN_RENEWED;
    } else if (s->token.refused != s->sent.token_version) {
        s->token.refused = s->sent.token_version;
        t->action.notice = NOTICE_TOKEN_REFUSED;
    }
}

/* Handles the requests whose result applies in every phase. Returns false for the others. */
static bool response_in_any_phase(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->sent.request == SEND_FIND_NODE) {
        transition_continue(t, SEND_NOTHING);
    } else if (s->sent.request == SEND_RENEW_TOKEN) {
        response_to_renewal(t);
    } else if (s->sent.request == SEND_REMOVE_FORMER) {
        s->former_server = t->event->result == RESULT_FAILED ? s->former_server : 0;
        t->action.keeps_backoff = true;
        transition_wait(t, OWNER_POLL_MS);
    } else {
        return false;
    }
    return true;
}

/* A server that limits or fails reads may still accept the library's writes. */
static bool response_is_dispensable(const struct transition *t)
{
    const struct registration_state *s = t->state;
    if (t->policy->is_supervised || s->sent.has_lost_address ||
        (s->sent.request != SEND_READ_OWNER && s->sent.request != SEND_READ_CHECKS)) {
        return false;
    }
    if (s->sent.phase == REGISTRATION_PLACING || s->sent.phase == REGISTRATION_LEAVING) {
        return t->event->failures >= READS_MAX;
    }
    return s->sent.phase == REGISTRATION_PRESENT && t->policy->ttl_ms != 0;
}

static void response_to_last_request(struct transition *t)
{
    static const enum registration_notice notices[] = {
        [SEND_FAIL_TTL] = NOTICE_KEPT_FOR_MAINTENANCE,
        [SEND_END_DRAIN] = NOTICE_KEPT_FOR_OTHER,
        [SEND_HAND_BACK] = NOTICE_HANDED_BACK,
        [SEND_RELEASE] = NOTICE_KEPT_FOR_MAINTENANCE,
        [SEND_DEREGISTER] = NOTICE_NONE};
    transition_finish(t, notices[t->state->sent.request]);
    if (t->event->result == RESULT_REFUSED) {
        transition_refuse(t, 0);
    }
}

/* Handles the other writes. Each is complete if the instance is unknown. */
static void response_to_change(struct transition *t)
{
    struct registration_state *s = t->state;
    const enum registration_request request = s->sent.request;
    if (request == SEND_REMOVE_MOVED) { /* after a refusal, its check removes the instance */
        transition_move(t);
    } else if (request == SEND_END_DRAIN && s->phase == REGISTRATION_DRAINING) {
        s->drain.is_own = false; /* a further drain is the successor's */
        transition_confirm_drain(t);
    } else if (request == SEND_END_DRAIN && t->policy->ttl_ms != 0) {
        transition_continue(t, SEND_HEARTBEAT); /* a drain that stays must not prevent it */
    } else if (t->event->result == RESULT_REFUSED) {
        transition_refuse(t, request == SEND_BEGIN_DRAIN ? RETRY_MS : t->policy->read_interval_ms);
    } else if (request == SEND_BEGIN_DRAIN) {
        transition_continue(t, SEND_CONFIRM_DRAIN);
    } else if (request == SEND_END_DRAIN) {
        transition_wait(t, OWNER_POLL_MS);
    } else {
        assert(request == SEND_REMOVE_STALE);
        s->predecessor = PREDECESSOR_REMOVED;
        transition_wait(t, 0);
    }
}

void machine_on_response(struct transition *t)
{
    const struct registration_state *s = t->state;
    const struct registration_event *e = t->event;
    const enum registration_request request = s->sent.request;
    assert(request != SEND_NOTHING);
    if (response_in_any_phase(t)) {
        return;
    }
    if (e->result == RESULT_FAILED && !response_is_dispensable(t)) {
        t->action.is_server_failure = true;
        return;
    }
    if (request == SEND_REGISTER && e->result == RESULT_ACCEPTED) {
        response_record_registration(t);
    }
    if (s->sent.phase != s->phase) { /* the program has changed the phase meanwhile */
        transition_wait(t, 0);
    } else if (request == SEND_READ_OWNER || request == SEND_READ_CHECKS ||
               request == SEND_READ_HOST) {
        machine_on_read(t);
    } else if (s->phase == REGISTRATION_LEAVING) {
        response_to_last_request(t);
    } else if (request == SEND_REGISTER) {
        response_to_registration(t);
    } else if (request == SEND_HEARTBEAT) {
        response_to_heartbeat(t);
    } else if (request != SEND_CONFIRM_DRAIN) {
        response_to_change(t);
    } else if (e->listing.has_drain || e->listing.has_maintenance) {
        transition_confirm_drain(t);
    } else {
        transition_wait(t, DRAIN_RETRY_MS);
    }
}
