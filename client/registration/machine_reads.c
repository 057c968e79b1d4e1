/* This file selects the write that follows a read of the instance.
 *
 * The pair is not atomic, so a predecessor can still overwrite or remove a registration that
 * arrives between the two. A new registration is therefore read again after a second. */
#include "client/registration/machine_private.h"

enum {
    RENEWAL_RETRY_MS = 10000,
    SILENCE_MS = 12000, /* above the time between the reads of a process that runs */
    DISPLACED_MS = 30000,
    NODE_FAILURE_MS = 2500 /* until lookups omit the entries of a stopped server */
};

/* Returns OWNERSHIP_UNKNOWN, _OWN, _EARLIER or _LATER, as the current phase reads the stamp. */
static enum ownership read_owner(const struct transition *t)
{
    const struct registration_state *s = t->state;
    const enum ownership owner = s->listing.owner;
    if (owner == OWNERSHIP_UNSTAMPED && !t->policy->has_stamp) {
        return OWNERSHIP_OWN;
    }
    if (owner == OWNERSHIP_UNSTAMPED) {
        /* Another client has replaced the instance. A present process keeps sending heartbeats,
         * because the change may also be an operator's. */
        const bool yields = s->phase == REGISTRATION_STANDBY || s->phase == REGISTRATION_LEAVING ||
                            (s->phase == REGISTRATION_DRAINING && !t->policy->is_supervised);
        return yields ? OWNERSHIP_LATER : OWNERSHIP_UNKNOWN;
    }
    if (owner == OWNERSHIP_HANDED_BACK) { /* a process that stops does not register it again */
        const bool stops = s->phase == REGISTRATION_DRAINING || s->phase == REGISTRATION_LEAVING;
        return stops && s->was_registered ? OWNERSHIP_OWN : OWNERSHIP_EARLIER;
    }
    return owner;
}

/* A registration keeps the status of existing checks. A supervised program may not be listening
 * yet, so its predecessor's instance is removed first. That instance stays if its status is still
 * true, or if an operator's maintenance would be lost. */
static void read_while_placing(struct transition *t, enum ownership owner)
{
    struct registration_state *s = t->state;
    const bool has_predecessor =
        t->policy->is_supervised && s->listing.has_same_address && owner != OWNERSHIP_OWN;
    const bool is_stale = has_predecessor && !t->policy->shares_port &&
                          (owner != OWNERSHIP_LATER || s->listing.has_expired_ttl);
    if (has_predecessor && t->policy->shares_port && owner == OWNERSHIP_EARLIER) {
        s->predecessor = PREDECESSOR_RUNNING;
    }
    const bool removes =
        is_stale && !s->listing.has_maintenance && s->predecessor != PREDECESSOR_REMOVED;
    transition_continue(t, removes ? SEND_REMOVE_STALE : SEND_REGISTER);
}

/* A successor that was killed leaves an expired TTL, an unconfirmed check or a drain. */
static bool read_owner_is_silent(const struct transition *t)
{
    const struct registration_state *s = t->state;
    return s->listing.has_expired_ttl ||
           (s->abandoned_ms != 0 && t->now_ms - s->abandoned_ms >= SILENCE_MS);
}

/* Returns true if a later registration must not keep this process at its lost address. One at that
 * same address is another host's by now, or else its process moves too. */
static bool read_moves_from_successor(const struct transition *t)
{
    const struct registration_state *s = t->state;
    return s->sent.has_lost_address && (read_owner_is_silent(t) || (s->listing.has_same_address &&
                                                                    !s->listing.has_maintenance));
}

static void read_successor(struct transition *t)
{
    const bool is_new = t->state->phase != REGISTRATION_STANDBY;
    transition_enter(t, REGISTRATION_STANDBY);
    t->state->is_refused = t->state->heartbeat.is_first = false;
    if (read_owner_is_silent(t)) {
        transition_claim(t, NOTICE_SUCCESSOR_SILENT);
    } else {
        t->action.notice = is_new ? NOTICE_TAKEN_OVER : NOTICE_NONE;
        transition_wait(t, OWNER_POLL_MS);
    }
}

/* Logs each change between passing and failing. A failure is normal while the program starts. */
static void read_health(struct transition *t)
{
    struct registration_state *s = t->state;
    const struct registration_listing *listing = &s->listing;
    if (!listing->is_critical && s->health != HEALTH_PASSING) {
        s->health = HEALTH_PASSING;
        s->may_have_been_listed = true;
        t->action.notice = NOTICE_PASSING;
    } else if (listing->is_critical && s->health == HEALTH_PASSING) {
        s->health = HEALTH_NO_LONGER_PASSING;
        t->action.notice = NOTICE_NO_LONGER_PASSING;
    } else if (listing->has_output && s->health == HEALTH_STARTING &&
               s->sent.time_ms - s->registered_ms >= SETTLE_MS) {
        s->health = HEALTH_NOT_PASSING_YET;
        t->action.notice = NOTICE_NOT_PASSING_YET;
    }
}

/* An instance at another address would not inherit an operator's maintenance, so the move waits for
 * its end. The instance gets no heartbeats meanwhile. */
static void read_after_lost_address(struct transition *t, enum ownership owner)
{
    struct registration_state *s = t->state;
    if (owner == OWNERSHIP_OWN && s->listing.has_maintenance) {
        t->action.notice = s->move.is_postponed ? NOTICE_NONE : NOTICE_MOVE_POSTPONED;
        s->move.is_postponed = true;
        transition_wait(t, OWNER_POLL_MS);
    } else if (owner == OWNERSHIP_OWN && t->event->has_own_address) {
        transition_continue(t, SEND_REMOVE_MOVED);
    } else if (t->event->has_own_address && !s->move.uses_full_id) {
        s->move.uses_full_id = true;
        transition_continue(t, SEND_NOTHING);
    } else {
        transition_move(t);
    }
}

static bool read_needs_heartbeat(const struct transition *t)
{
    const struct registration_state *s = t->state;
    return t->policy->ttl_ms != 0 &&
           (t->now_ms >= s->heartbeat.next_ms || s->heartbeat.has_new_report);
}

/* Schedules the next request for an instance that this process owns. */
static void read_own_instance(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->listing.has_checks) {
        const uint64_t since_ms = s->failing_ms != 0 ? s->failing_ms : t->now_ms;
        s->failing_ms = s->listing.is_critical ? since_ms : 0;
        s->checks_read_ms = t->now_ms;
        read_health(t);
    }
    if (read_needs_heartbeat(t)) {
        transition_continue(t, SEND_HEARTBEAT);
    } else if (t->policy->ttl_ms != 0) {
        t->action.due_ms = s->heartbeat.next_ms;
        s->heartbeat.next_ms = 0;
    } else {
        const uint64_t delay_ms = MAX((t->now_ms - s->registered_ms) / 4, OWNER_POLL_MS);
        const uint64_t interval_ms = t->policy->read_interval_ms;
        s->is_refused = false;
        transition_wait(t,
                        transition_watches_failure(t) ? OWNER_POLL_MS : MIN(delay_ms, interval_ms));
    }
}

static void read_while_present(struct transition *t,
                               enum registration_result result,
                               enum ownership owner)
{
    struct registration_state *s = t->state;
    if (owner == OWNERSHIP_EARLIER) {
        transition_claim(t, NOTICE_OVERWRITTEN);
        if (!s->listing.has_checks) { /* only they show a maintenance that must be kept */
            s->next = SEND_NOTHING;
        }
    } else if (result != RESULT_ACCEPTED && t->policy->ttl_ms != 0) {
        transition_continue(t, SEND_HEARTBEAT); /* it also shows whether the instance exists */
    } else if (result == RESULT_UNKNOWN) {
        transition_claim(t, NOTICE_MISSING);
    } else if (result != RESULT_ACCEPTED) {
        transition_refuse(t, t->policy->read_interval_ms);
    } else if (t->now_ms >= s->token.retry_ms && s->token.registered != t->event->token_version) {
        s->token.retry_ms = t->now_ms + RENEWAL_RETRY_MS;
        transition_continue(t, SEND_RENEW_TOKEN);
    } else if (s->listing.has_drain) { /* a predecessor's, or one that the program has survived */
        transition_continue(t, SEND_END_DRAIN);
    } else if (s->has_old_checks && s->listing.has_checks && !s->listing.has_maintenance) {
        transition_continue(t, SEND_REGISTER);
    } else {
        read_own_instance(t);
    }
    if (s->former_server != 0 && s->next == SEND_NOTHING && transition_has_passed(t)) {
        transition_continue(t, SEND_REMOVE_FORMER);
        t->action.server = s->former_server;
    }
}

/* Drains an instance that this process owns. Consul could replace an operator's
 * maintenance by the drain, so such an instance gets none. */
static void read_own_while_draining(struct transition *t)
{
    struct registration_state *s = t->state;
    const struct registration_listing *listing = &s->listing;
    if (s->drain.progress != DRAIN_PENDING && (listing->has_drain || listing->has_maintenance)) {
        transition_confirm_drain(t);
        if (read_needs_heartbeat(t) && !s->sent.has_lost_address) {
            transition_continue(t, SEND_HEARTBEAT);
        }
        return;
    }
    if (listing->is_critical && !s->may_have_been_listed &&
        t->now_ms - s->registered_ms < STARTUP_MAX_MS) {
        s->drain.progress = DRAIN_UNNECESSARY; /* but the checks could still start to pass */
    }
    transition_continue(t, listing->has_maintenance ? SEND_CONFIRM_DRAIN : SEND_BEGIN_DRAIN);
}

/* Returns true if a successor has inherited this process's drain. A successor that uses another
 * client would keep it. `rollcall run` drains an instance without a stamp as its own. */
static bool read_shows_inherited_drain(const struct transition *t, enum ownership owner)
{
    const struct registration_state *s = t->state;
    const bool is_own = t->policy->is_supervised && s->listing.owner == OWNERSHIP_UNSTAMPED;
    return owner == OWNERSHIP_LATER && !is_own && s->drain.is_own && s->listing.has_drain;
}

static void read_while_draining(struct transition *t,
                                enum registration_result result,
                                enum ownership owner)
{
    struct registration_state *s = t->state;
    if (result == RESULT_REFUSED) {
        transition_refuse(t, RETRY_MS);
    } else if (result == RESULT_UNKNOWN && s->bound_server != 0 &&
               s->bound_server != t->event->server) {
        s->bound_server = 0;
        transition_wait(t, NODE_FAILURE_MS);
    } else if (result == RESULT_UNKNOWN || owner == OWNERSHIP_EARLIER || owner == OWNERSHIP_LATER) {
        if (owner == OWNERSHIP_LATER && !s->listing.has_expired_ttl &&
            s->drain.progress == DRAIN_PENDING) {
            t->action.notice = NOTICE_TAKEN_OVER_IN_DRAIN;
        }
        transition_confirm_drain(t);
        if (read_shows_inherited_drain(t, owner)) {
            transition_continue(t, SEND_END_DRAIN);
        }
    } else {
        read_own_while_draining(t);
    }
}

/* Marks the instance as stopped. At a lost address, a write could reach another host's instance. */
static void read_keep_for_maintenance(struct transition *t, enum ownership owner)
{
    const bool has_ttl = t->policy->ttl_ms != 0;
    if (t->state->sent.has_lost_address || (!has_ttl && owner != OWNERSHIP_OWN)) {
        transition_finish(t, NOTICE_KEPT_FOR_MAINTENANCE);
    } else {
        transition_continue(t, has_ttl ? SEND_FAIL_TTL : SEND_RELEASE);
    }
}

static void read_while_leaving(struct transition *t, enum ownership owner)
{
    if (read_shows_inherited_drain(t, owner)) {
        transition_continue(t, SEND_END_DRAIN);
    } else if (owner == OWNERSHIP_EARLIER || owner == OWNERSHIP_LATER) {
        transition_finish(t, NOTICE_KEPT_FOR_OTHER);
    } else if (owner == OWNERSHIP_OWN && t->state->predecessor == PREDECESSOR_RUNNING) {
        transition_continue(t, SEND_HAND_BACK);
    } else if (t->state->had_maintenance) {
        read_keep_for_maintenance(t, owner);
    } else {
        transition_continue(t, SEND_DEREGISTER);
    }
}

/* A server returns another host's instance if this host has none. No write may follow except a
 * registration, because it would apply to that instance too. */
static void read_other_host(struct transition *t)
{
    struct registration_state *s = t->state;
    s->had_drain = s->had_maintenance = false;
    if (s->phase == REGISTRATION_DRAINING) {
        transition_confirm_drain(t);
    } else if (s->phase == REGISTRATION_LEAVING) {
        transition_finish(t, NOTICE_NONE);
    } else if (s->sent.has_lost_address) {
        transition_enter(t, REGISTRATION_CLAIMING);
        read_after_lost_address(t, OWNERSHIP_UNKNOWN);
    } else if (s->phase == REGISTRATION_CLAIMING) {
        transition_continue(t, SEND_REGISTER);
    } else {
        /* If a proxy hides their addresses, the hosts replace each other's instance. */
        const bool repeats =
            s->displaced_ms != 0 && t->now_ms - s->displaced_ms < 2ULL * DISPLACED_MS;
        s->displaced_ms = t->now_ms;
        transition_claim(t, repeats ? NOTICE_DISPLACED : NOTICE_OTHER_HOST);
        if (repeats) {
            s->next = SEND_NOTHING;
            transition_wait(t, DISPLACED_MS);
        }
    }
}

/* Applies state->listing. */
static void read_listing(struct transition *t, enum registration_result result)
{
    struct registration_state *s = t->state;
    const enum ownership owner = read_owner(t);
    if (s->listing.has_checks || result == RESULT_UNKNOWN) {
        const bool applies = s->listing.has_same_address || owner == OWNERSHIP_OWN;
        const uint64_t since_ms = s->abandoned_ms != 0 ? s->abandoned_ms : t->now_ms;
        const bool seems_abandoned = s->listing.is_unconfirmed || s->listing.has_drain;
        s->abandoned_ms = seems_abandoned && owner == OWNERSHIP_LATER ? since_ms : 0;
        s->had_drain = s->listing.has_drain;
        s->drain.is_own = s->drain.is_own && s->had_drain;
        s->had_maintenance = s->listing.has_maintenance && applies;
    }
    if (s->phase == REGISTRATION_PLACING) {
        read_while_placing(t, owner);
    } else if (s->phase == REGISTRATION_DRAINING) {
        read_while_draining(t, result, owner);
    } else if (s->phase == REGISTRATION_LEAVING) {
        read_while_leaving(t, owner);
    } else if (owner == OWNERSHIP_LATER && !read_moves_from_successor(t)) {
        read_successor(t);
    } else if (s->phase == REGISTRATION_STANDBY) {
        transition_claim(t, NOTICE_SUCCESSOR_GONE);
    } else if (s->sent.has_lost_address) {
        read_after_lost_address(t, owner);
    } else if (s->phase == REGISTRATION_CLAIMING) {
        transition_continue(t, SEND_REGISTER);
    } else {
        read_while_present(t, result, owner);
    }
}

void machine_on_read(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->sent.request != SEND_READ_HOST) {
        s->listing = t->event->listing;
        if (s->listing.is_elsewhere && s->listing.owner != OWNERSHIP_OWN &&
            s->phase != REGISTRATION_PLACING) {
            transition_continue(t, SEND_READ_HOST);
        } else {
            read_listing(t, t->event->result);
        }
    } else if (t->event->result == RESULT_ACCEPTED) {
        read_other_host(t);
    } else { /* an agent has one instance for each ID, and its callers share a host */
        read_listing(t, RESULT_ACCEPTED);
    }
}
