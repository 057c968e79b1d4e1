/* The definitions that the files of the machine share. */
#ifndef CLIENT_REGISTRATION_MACHINE_PRIVATE_H_
#define CLIENT_REGISTRATION_MACHINE_PRIVATE_H_

#include <assert.h>
#include <sys/param.h>

#include "client/registration/machine.h"

enum {
    RETRY_MS = 1000,
    OWNER_POLL_MS = 1000,
    DRAIN_RETRY_MS = 100,
    DRAIN_READ_MS = 500, /* a successor that fails can end the drain and hand the instance back */
    SETTLE_MS = 10000,   /* after a registration, a failing check is normal for this time */
    STARTUP_MAX_MS = 300000
};

/* One call of registration_step(). */
struct transition {
    struct registration_state *state;
    const struct registration_policy *policy;
    const struct registration_event *event;
    uint64_t now_ms;
    struct registration_action action;
};

/* Enters @phase, and asserts that the current phase permits that. */
static inline void transition_enter(struct transition *t, enum registration_phase phase)
{
#define FROM(name) (1U << REGISTRATION_##name)
    static const unsigned origins[] = {
        [REGISTRATION_PLACING] = FROM(CLAIMING) | FROM(PRESENT) | FROM(DRAINING),
        [REGISTRATION_CLAIMING] = FROM(PRESENT) | FROM(STANDBY),
        [REGISTRATION_PRESENT] = FROM(PLACING) | FROM(CLAIMING) | FROM(DRAINING),
        [REGISTRATION_DRAINING] = FROM(PLACING) | FROM(CLAIMING) | FROM(PRESENT) | FROM(STANDBY),
        [REGISTRATION_STANDBY] = FROM(CLAIMING) | FROM(PRESENT),
        [REGISTRATION_LEAVING] = ~FROM(DONE),
        [REGISTRATION_DONE] = FROM(LEAVING)};
#undef FROM
    assert(phase == t->state->phase || (origins[phase] & 1U << t->state->phase) != 0);
    t->state->phase = phase;
}

static inline void transition_wait(struct transition *t, uint64_t delay_ms)
{
    t->action.due_ms = t->now_ms + delay_ms;
}

/* Returns the time between the heartbeats, or between the reads of an instance without a TTL. */
static inline uint32_t transition_period_ms(const struct transition *t)
{
    return t->policy->ttl_ms != 0 ? t->policy->ttl_ms / 3 : t->policy->read_interval_ms;
}

/* Returns true if a check has passed since the last registration. */
static inline bool transition_has_passed(const struct transition *t)
{
    return t->state->health == HEALTH_PASSING || t->state->health == HEALTH_NO_LONGER_PASSING;
}

/* Returns true during the first minutes of a failure that the reads have shown. A registry lets a
 * probe pass again without delay only if such a read is very recent. */
static inline bool transition_watches_failure(const struct transition *t)
{
    return t->state->failing_ms != 0 && t->now_ms - t->state->failing_ms < STARTUP_MAX_MS;
}

/* Sends @request at once. SEND_NOTHING selects the usual read. */
static inline void transition_continue(struct transition *t, enum registration_request request)
{
    t->state->next = request;
    t->action.keeps_backoff = true;
    transition_wait(t, 0);
}

static inline void transition_refuse(struct transition *t, uint64_t retry_ms)
{
    t->action.notice = t->state->is_refused ? NOTICE_REFUSED_AGAIN : NOTICE_REFUSED;
    t->state->is_refused = true;
    transition_wait(t, retry_ms);
}

/* Registers the instance again. */
static inline void transition_claim(struct transition *t, enum registration_notice reason)
{
    transition_enter(t, REGISTRATION_CLAIMING);
    t->action.notice = reason;
    if (t->state->heartbeat.is_first) { /* prevents a busy loop if no registration lasts */
        transition_wait(t, MIN(transition_period_ms(t), (uint32_t)RETRY_MS));
    } else {
        transition_continue(t, SEND_REGISTER);
    }
}

/* Starts again with another address. */
static inline void transition_move(struct transition *t)
{
    transition_enter(t, REGISTRATION_PLACING);
    t->state->was_registered = false;
    if (t->state->predecessor == PREDECESSOR_REMOVED) {
        t->state->predecessor = PREDECESSOR_NONE;
    }
    t->action.notice = NOTICE_ADDRESS_LOST;
    /* The pause prevents a busy loop if no detected address lasts. */
    t->action.due_ms = MAX(t->now_ms, t->state->registered_ms + RETRY_MS);
}

/* Records that lookups omit the instance, and watches that they continue to. */
static inline void transition_confirm_drain(struct transition *t)
{
    struct registration_state *s = t->state;
    if (s->drain.progress == DRAIN_PENDING) {
        s->drain.progress = DRAIN_CONFIRMED;
        s->drain.confirmed_ms = t->now_ms;
    }
    transition_wait(t, MIN(transition_period_ms(t), (uint32_t)DRAIN_READ_MS));
}

static inline void transition_finish(struct transition *t, enum registration_notice notice)
{
    transition_enter(t, REGISTRATION_DONE);
    t->action.notice = notice;
}

/* Handles EVENT_RESPONSE. */
void machine_on_response(struct transition *t);

/* Handles the response to a read that was sent in the current phase. */
void machine_on_read(struct transition *t);

#endif
