/* The definitions that machine.c and machine_responses.c share. */
#ifndef CLIENT_REGISTRATION_MACHINE_PRIVATE_H_
#define CLIENT_REGISTRATION_MACHINE_PRIVATE_H_

#include <assert.h>

#include "client/registration/machine.h"

enum {
    RETRY_MS = 1000,
    DRAIN_RETRY_MS = 100,
    SETTLE_MS = 10000, /* after a registration, a failing check is normal for this time */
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
        [REGISTRATION_PLACING] = FROM(PRESENT),
        [REGISTRATION_CLAIMING] = FROM(PRESENT) | FROM(STANDBY),
        [REGISTRATION_PRESENT] = FROM(PLACING) | FROM(CLAIMING),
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

/* Handles EVENT_RESPONSE. */
void machine_on_response(struct transition *t);

#endif
