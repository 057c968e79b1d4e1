/* This file handles the response to each request. A read selects the write that follows it.
 *
 * The pair is not atomic, so a predecessor can still overwrite or remove a registration that
 * arrives between the two. A new registration is therefore read again after a second. */
#include <sys/param.h>

#include "client/registration/machine_private.h"

enum {
    OWNER_POLL_MS = 1000,
    OWNER_READS_MAX = 3, /* failed ones, before the library deregisters without a read */
    RENEWAL_RETRY_MS = 10000,
    DRAIN_READ_MS = 500,   /* a successor that fails can end the drain and hand the instance back */
    NODE_FAILURE_MS = 2500 /* until lookups omit the entries of a stopped server */
};

/* Sends @request at once. SEND_NOTHING selects the usual read. */
static void response_continue(struct transition *t, enum registration_request request)
{
    t->state->next = request;
    t->action.keeps_backoff = true;
    transition_wait(t, 0);
}

static void response_refuse(struct transition *t, uint64_t retry_ms)
{
    t->action.notice = t->state->is_refused ? NOTICE_REFUSED_AGAIN : NOTICE_REFUSED;
    t->state->is_refused = true;
    transition_wait(t, retry_ms);
}

static void response_claim(struct transition *t, enum registration_notice reason)
{
    transition_enter(t, REGISTRATION_CLAIMING);
    t->action.notice = reason;
    if (t->state->heartbeat.is_first) { /* prevents a busy loop if no registration lasts */
        transition_wait(t, MIN(transition_period_ms(t), (uint32_t)RETRY_MS));
    } else {
        response_continue(t, SEND_REGISTER);
    }
}

static void response_finish(struct transition *t, enum registration_notice notice)
{
    transition_enter(t, REGISTRATION_DONE);
    t->action.notice = notice;
}

/* ---- reads ---- */

/* Returns OWNERSHIP_UNKNOWN, _OWN, _EARLIER or _LATER, as the current phase reads the stamp. */
static enum ownership read_owner(const struct transition *t)
{
    const struct registration_state *s = t->state;
    const enum ownership owner = t->event->listing.owner;
    if (owner == OWNERSHIP_UNSTAMPED) {
        /* An older library has replaced the instance. A present process keeps sending heartbeats,
         * because the change may also be an operator's. */
        const bool yields = s->phase == REGISTRATION_STANDBY || s->phase == REGISTRATION_LEAVING;
        return yields && t->policy->has_stamp ? OWNERSHIP_LATER : OWNERSHIP_UNKNOWN;
    }
    if (owner == OWNERSHIP_HANDED_BACK) { /* a process that stops does not register it again */
        const bool stops = s->phase == REGISTRATION_DRAINING || s->phase == REGISTRATION_LEAVING;
        return stops && s->was_registered && t->policy->is_supervised ? OWNERSHIP_OWN
                                                                      : OWNERSHIP_EARLIER;
    }
    return owner;
}

/* A registration keeps the status of existing checks, so a predecessor's instance is removed first.
 * It stays if its status is still true, or if an operator's maintenance would be lost. */
static void read_while_placing(struct transition *t, enum ownership owner)
{
    struct registration_state *s = t->state;
    const struct registration_listing *listing = &t->event->listing;
    const bool has_predecessor = listing->has_same_address && owner != OWNERSHIP_OWN;
    const bool is_stale = has_predecessor && !t->policy->shares_port &&
                          (owner != OWNERSHIP_LATER || listing->has_expired_ttl);
    if (has_predecessor && t->policy->shares_port && owner == OWNERSHIP_EARLIER) {
        s->predecessor = PREDECESSOR_RUNNING;
    }
    const bool removes =
        is_stale && !listing->has_maintenance && s->predecessor != PREDECESSOR_REMOVED;
    response_continue(t, removes ? SEND_REMOVE_STALE : SEND_REGISTER);
}

static void read_successor(struct transition *t)
{
    const bool is_new = t->state->phase != REGISTRATION_STANDBY;
    transition_enter(t, REGISTRATION_STANDBY);
    t->state->is_refused = t->state->heartbeat.is_first = false;
    if (t->event->listing.has_expired_ttl) {
        response_claim(t, NOTICE_SUCCESSOR_SILENT);
    } else {
        t->action.notice = is_new ? NOTICE_TAKEN_OVER : NOTICE_NONE;
        transition_wait(t, OWNER_POLL_MS);
    }
}

/* Logs each change between passing and failing. A failure is normal while the program starts. */
static void read_health(struct transition *t)
{
    struct registration_state *s = t->state;
    const struct registration_listing *listing = &t->event->listing;
    if (!listing->is_critical && s->health != HEALTH_PASSING) {
        s->health = HEALTH_PASSING;
        s->may_have_been_listed = true;
        t->action.notice = NOTICE_PASSING;
    } else if (listing->is_critical && s->health == HEALTH_PASSING) {
        s->health = HEALTH_NO_LONGER_PASSING;
        t->action.notice = NOTICE_NO_LONGER_PASSING;
    } else if (listing->has_output && s->health == HEALTH_STARTING &&
               t->now_ms - s->registered_ms >= SETTLE_MS) {
        s->health = HEALTH_NOT_PASSING_YET;
        t->action.notice = NOTICE_NOT_PASSING_YET;
    }
}

static void read_own_checks(struct transition *t)
{
    struct registration_state *s = t->state;
    s->checks_read_ms = t->now_ms;
    if (t->event->listing.has_drain) { /* a predecessor's */
        response_continue(t, SEND_END_DRAIN);
        return;
    }
    const uint64_t delay_ms = MAX((t->now_ms - s->registered_ms) / 4, OWNER_POLL_MS);
    s->is_refused = false;
    transition_wait(t, MIN(delay_ms, t->policy->read_interval_ms));
    read_health(t);
}

static void read_before_heartbeat(struct transition *t)
{
    struct registration_state *s = t->state;
    if (t->event->result == RESULT_ACCEPTED && t->now_ms < s->heartbeat.next_ms &&
        !s->heartbeat.has_new_report) {
        t->action.due_ms = s->heartbeat.next_ms;
        s->heartbeat.next_ms = 0;
    } else {
        response_continue(t, SEND_HEARTBEAT); /* it also shows whether the instance exists */
    }
}

static void read_while_present(struct transition *t, enum ownership owner)
{
    struct registration_state *s = t->state;
    const enum registration_result result = t->event->result;
    if (owner == OWNERSHIP_EARLIER) {
        response_claim(t, NOTICE_OVERWRITTEN);
    } else if (result == RESULT_ACCEPTED && t->now_ms >= s->token.retry_ms &&
               s->token.registered != t->event->token_version) {
        s->token.retry_ms = t->now_ms + RENEWAL_RETRY_MS;
        response_continue(t, SEND_RENEW_TOKEN);
    } else if (t->policy->ttl_ms != 0) {
        read_before_heartbeat(t);
    } else if (result == RESULT_UNKNOWN) {
        response_claim(t, NOTICE_MISSING);
    } else if (result != RESULT_ACCEPTED) {
        response_refuse(t, t->policy->read_interval_ms);
    } else if (s->sent.request == SEND_READ_CHECKS && owner == OWNERSHIP_OWN) {
        read_own_checks(t);
    } else {
        s->is_refused = false;
        transition_wait(t, t->policy->read_interval_ms);
    }
    if (s->former_server != 0 && s->next == SEND_NOTHING && transition_has_passed(t)) {
        response_continue(t, SEND_REMOVE_FORMER);
        t->action.server = s->former_server;
    }
}

static void response_confirm_drain(struct transition *t)
{
    if (t->state->drain == DRAIN_PENDING) {
        t->state->drain = DRAIN_CONFIRMED;
    }
    transition_wait(t, DRAIN_READ_MS);
}

static void read_while_draining(struct transition *t, enum ownership owner)
{
    struct registration_state *s = t->state;
    const struct registration_event *e = t->event;
    const bool is_drained =
        s->drain == DRAIN_CONFIRMED && (e->listing.has_drain || e->listing.has_maintenance);
    if (e->result == RESULT_REFUSED) {
        response_refuse(t, RETRY_MS);
    } else if (e->result == RESULT_UNKNOWN && s->bound_server != 0 &&
               s->bound_server != e->server) {
        s->bound_server = 0;
        transition_wait(t, NODE_FAILURE_MS);
    } else if (e->result == RESULT_UNKNOWN || owner == OWNERSHIP_EARLIER ||
               owner == OWNERSHIP_LATER || is_drained) {
        if (owner == OWNERSHIP_LATER && !e->listing.has_expired_ttl && s->drain == DRAIN_PENDING) {
            t->action.notice = NOTICE_TAKEN_OVER_IN_DRAIN;
        }
        response_confirm_drain(t);
    } else {
        if (e->listing.is_critical && !s->may_have_been_listed &&
            t->now_ms - s->registered_ms < STARTUP_MAX_MS) {
            s->drain = DRAIN_UNNECESSARY;
        }
        response_continue(t, SEND_BEGIN_DRAIN); /* the checks could still start to pass */
    }
}

static void read_while_leaving(struct transition *t, enum ownership owner)
{
    if (owner == OWNERSHIP_EARLIER || owner == OWNERSHIP_LATER) {
        response_finish(t, NOTICE_KEPT_FOR_OTHER);
    } else if (owner == OWNERSHIP_OWN && t->state->predecessor == PREDECESSOR_RUNNING) {
        response_continue(t, SEND_HAND_BACK);
    } else if (owner == OWNERSHIP_OWN && t->state->had_maintenance) {
        response_finish(t, NOTICE_KEPT_FOR_MAINTENANCE);
    } else {
        response_continue(t, SEND_DEREGISTER);
    }
}

static void response_to_read(struct transition *t)
{
    struct registration_state *s = t->state;
    const struct registration_listing *listing = &t->event->listing;
    const enum ownership owner = read_owner(t);
    if (s->sent.request == SEND_READ_CHECKS && t->policy->is_supervised) {
        s->had_drain = listing->has_drain;
        s->had_maintenance =
            listing->has_maintenance && (listing->has_same_address || owner == OWNERSHIP_OWN);
    }
    if (s->phase == REGISTRATION_PLACING) {
        read_while_placing(t, owner);
    } else if (s->phase == REGISTRATION_DRAINING) {
        read_while_draining(t, owner);
    } else if (s->phase == REGISTRATION_LEAVING) {
        read_while_leaving(t, owner);
    } else if (owner == OWNERSHIP_LATER) {
        read_successor(t);
    } else if (s->phase == REGISTRATION_CLAIMING) {
        response_continue(t, SEND_REGISTER);
    } else if (s->phase == REGISTRATION_STANDBY) {
        response_claim(t, NOTICE_SUCCESSOR_GONE);
    } else {
        read_while_present(t, owner);
    }
}

/* ---- writes ---- */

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
    response_refuse(t, is_urgent ? RETRY_MS : t->policy->read_interval_ms);
}

static void response_record_registration(struct transition *t)
{
    struct registration_state *s = t->state;
    const uint64_t server = t->event->server;
    const bool has_logged_failure =
        s->health == HEALTH_NOT_PASSING_YET || s->health == HEALTH_NO_LONGER_PASSING;
    s->health = has_logged_failure ? HEALTH_NOT_PASSING_YET : HEALTH_STARTING;
    s->may_have_been_listed = s->may_have_been_listed || s->was_registered;
    s->was_registered = true;
    s->registered_ms = t->now_ms;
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
    if (t->event->result != RESULT_ACCEPTED) {
        response_refuse_write(t);
        return;
    }
    transition_enter(t, REGISTRATION_PRESENT);
    if (s->heartbeat.is_first) { /* a check that already existed has kept its previous status */
        s->next = SEND_HEARTBEAT;
    }
    /* The pause prevents a busy loop if no registration lasts. */
    transition_wait(t, s->heartbeat.is_first || s->had_drain ? 0 : OWNER_POLL_MS);
}

static void response_to_heartbeat(struct transition *t)
{
    struct registration_state *s = t->state;
    if (t->event->result == RESULT_UNKNOWN) {
        response_claim(t, NOTICE_MISSING);
    } else if (t->event->result != RESULT_ACCEPTED) {
        response_refuse_write(t);
    } else {
        const uint32_t period_ms = transition_period_ms(t);
        transition_wait(t, s->heartbeat.is_first ? MIN(period_ms, OWNER_POLL_MS) : period_ms);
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

/* ---- the dispatch ---- */

/* Handles the requests whose result applies in every phase. Returns false for the others. */
static bool response_in_any_phase(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->sent.request == SEND_FIND_NODE) {
        response_continue(t, SEND_NOTHING);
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

/* A server that limits or fails reads may still accept a heartbeat or a deregistration. */
static bool response_is_dispensable(const struct transition *t)
{
    const struct registration_state *s = t->state;
    return s->sent.request == SEND_READ_OWNER &&
           ((s->sent.phase == REGISTRATION_PRESENT && t->policy->ttl_ms != 0) ||
            (s->sent.phase == REGISTRATION_LEAVING && t->event->failures >= OWNER_READS_MAX));
}

/* Handles the writes that are complete if the instance is unknown. */
static void response_to_change(struct transition *t)
{
    struct registration_state *s = t->state;
    const enum registration_request request = s->sent.request;
    if (s->phase == REGISTRATION_LEAVING) {
        response_finish(t, request == SEND_HAND_BACK ? NOTICE_HANDED_BACK : NOTICE_NONE);
    }
    if (t->event->result == RESULT_REFUSED) {
        response_refuse(t, request == SEND_BEGIN_DRAIN ? RETRY_MS : t->policy->read_interval_ms);
    } else if (request == SEND_BEGIN_DRAIN) {
        response_continue(t, SEND_CONFIRM_DRAIN);
    } else if (request == SEND_END_DRAIN) {
        transition_wait(t, OWNER_POLL_MS);
    } else if (request == SEND_REMOVE_STALE) {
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
    if (s->sent.phase != s->phase) { /* a drain or a stop has begun meanwhile */
        transition_wait(t, 0);
    } else if (request == SEND_READ_OWNER || request == SEND_READ_CHECKS) {
        response_to_read(t);
    } else if (request == SEND_REGISTER) {
        response_to_registration(t);
    } else if (request == SEND_HEARTBEAT) {
        response_to_heartbeat(t);
    } else if (request != SEND_CONFIRM_DRAIN) {
        response_to_change(t);
    } else if (e->listing.has_drain || e->listing.has_maintenance) {
        response_confirm_drain(t);
    } else {
        transition_wait(t, DRAIN_RETRY_MS);
    }
}
