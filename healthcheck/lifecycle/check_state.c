/* check_step() handles the events that apply in every phase, and passes the others to the function
 * of the current phase. */
#include "healthcheck/lifecycle/check_state.h"

#include <sys/param.h>

#include "healthcheck/lifecycle/ttl.h"
#include "healthcheck/probes/schedule.h"

#define MS_NS ((uint64_t)1000000)
/* An urgent probe starts within this time, instead of within its interval. */
#define URGENT_PROBE_NS (250 * MS_NS)
/* No regular probe starts within this time after a successful extra one. */
#define EXTRA_DISTANCE_NS (3000 * MS_NS)
/* Probes start at multiples of this time if their interval is much longer. They then share a
 * wake-up of the thread, and find the CPU's caches filled. */
#define PROBE_GRID_NS (20 * MS_NS)
#define PROBE_GRID_INTERVAL_MIN_NS (50 * PROBE_GRID_NS)
/* A confirmation of the owner is valid for this time. Clients send one each second after a failure.
 */
#define OWNER_SEEN_NS (1500 * MS_NS)
/* It is valid for longer if it creates the check, follows a success, which is then repeated, or
 * arrives while the target responds with errors. */
#define OWNER_TRUSTED_NS (12000 * MS_NS)
/* A check stays healthy for this time without one. Clients send one at least every 10 s. */
#define OWNER_SILENCE_NS (55000 * MS_NS)

/* One call of check_step(). */
struct step {
    struct check_state *state;
    const struct check_event *event;
    const struct check_context *context;
    struct check_actions actions;
};

static void step_wait_until(struct step *step, enum check_phase phase, uint64_t deadline_ns)
{
    step->state->phase = phase;
    step->state->deadline_ns = deadline_ns;
    step->actions.set_timer = true;
}

/* ---- the deregistration countdown ---- */

static void countdown_start(struct step *step)
{
    struct check_state *state = step->state;
    if (state->countdown.is_running || state->definition.deregister_after_ns == 0) {
        return;
    }
    state->countdown.is_running = true;
    state->countdown.started_ns = step->context->now_ns;
    state->countdown.stalled_ns = step->context->stalled_ns;
    step->actions.countdown_started = true;
}

static void countdown_stop(struct check_state *state)
{
    state->countdown.is_running = false;
    state->countdown.is_inherited = false;
}

bool check_inherited_countdown_expired(const struct check_state *state,
                                       struct check_downtime downtime)
{
    /* After a registration, the countdown started with the first result. */
    const uint64_t delay_ms =
        downtime.starts_at_registration ? state->definition.period_ns / MS_NS : 0;
    return state->countdown.is_running && state->countdown.is_inherited &&
           downtime.uptime_ms > delay_ms + state->definition.deregister_after_ns / MS_NS;
}

bool check_deregistration_is_due(const struct check_state *state,
                                 struct check_downtime downtime,
                                 const struct check_context *context)
{
    const struct check_definition *definition = &state->definition;
    if (!state->countdown.is_running) {
        return false;
    }
    if (definition->type == CHECK_TYPE_TTL &&
        hc_ttl_postponement(definition->period_ns, context->contact, context->now_ns) > 0) {
        return false; /* the service may have recovered while its heartbeats were refused */
    }
    const uint64_t critical_ns = context->now_ns - state->countdown.started_ns;
    const uint64_t stalled_ns = context->stalled_ns - state->countdown.stalled_ns;
    return critical_ns > definition->deregister_after_ns + stalled_ns ||
           check_inherited_countdown_expired(state, downtime);
}

/* A confirmation of the owner applies only to the failure during which it has arrived. */
static void step_set_status(struct check_state *state, enum reg_status status)
{
    if (status != REG_CRITICAL || state->status != REG_CRITICAL) {
        state->owner.seen_until_ns = 0;
        state->owner.is_awaited = false;
    }
    if (status == REG_CRITICAL) {
        state->owner.silent_since_ns = 0;
    }
    state->status = status;
}

/* Sets a status that this node has determined. */
static void step_publish(struct step *step, enum reg_status status, enum check_publication output)
{
    step_set_status(step->state, status);
    step->actions.publish = output;
    if (status == REG_CRITICAL) {
        countdown_start(step);
    } else {
        countdown_stop(step->state);
    }
}

/* ---- probed checks ---- */

/* Returns a time within @window_ns from now. The offsets are multiples of the golden ratio, so each
 * one falls into the widest gap that the earlier ones have left. */
static uint64_t probes_spread(const struct check_context *context, uint64_t window_ns)
{
    *context->spread += 0x9e3779b97f4a7c15; /* 2^64 / 1.618... */
    return context->now_ns + (uint64_t)((double)*context->spread / 0x1p64 * (double)window_ns);
}

/* Returns the start of the probe that follows one of @duration_ns: an interval after its end. A
 * late start does not shift later probes. Checks that were late together would otherwise stay
 * together. */
static uint64_t probes_next(const struct check_state *state,
                            const struct check_context *context,
                            uint64_t duration_ns)
{
    const uint64_t interval_ns = state->definition.period_ns;
    const uint64_t now_ns = context->now_ns;
    uint64_t next_ns = state->deadline_ns + duration_ns + interval_ns;
    if (state->probe.is_urgent) { /* the urgent probes of many checks have just run together */
        next_ns = probes_spread(context, interval_ns);
    } else if (next_ns <= now_ns) {
        next_ns = now_ns + interval_ns - (now_ns - next_ns) % interval_ns;
    }
    return interval_ns < PROBE_GRID_INTERVAL_MIN_NS
               ? next_ns
               : (next_ns + PROBE_GRID_NS / 2) / PROBE_GRID_NS * PROBE_GRID_NS;
}

static struct extra_probes_context probes_extra_context(const struct step *step)
{
    const struct check_state *state = step->state;
    return (struct extra_probes_context){.now_ns = step->context->now_ns,
                                         .status = state->status,
                                         .threshold = &state->probe.threshold,
                                         .interval_ns = state->definition.period_ns,
                                         .has_early_probes = state->definition.has_early_probes};
}

uint64_t check_timer_ns(const struct check_state *state)
{
    const struct extra_probes *extra = &state->probe.extra;
    return extra->wanted == EXTRA_NONE ? state->deadline_ns
                                       : MIN(state->deadline_ns, extra->due_ns);
}

static void probes_wait_until(struct step *step, uint64_t deadline_ns)
{
    step_wait_until(step, CHECK_WAITING, deadline_ns);
    step->actions.close_connection = !extra_may_hold_connection(&step->state->probe.extra);
}

/* Moves the timer if an event may have asked for an extra probe. */
static void probes_follow_extra(struct step *step)
{
    const struct check_state *state = step->state;
    if (state->phase == CHECK_WAITING && state->probe.extra.wanted != EXTRA_NONE) {
        step->actions.set_timer = true;
    }
}

/* A registration can also cancel the wanted probe. The timer then returns to the deadline. */
static void probes_register(struct step *step)
{
    struct check_state *state = step->state;
    struct extra_probes *extra = &state->probe.extra;
    const struct extra_probes_context context = probes_extra_context(step);
    const bool was_wanted = extra->wanted != EXTRA_NONE;
    if (state->probe.is_urgent) {
        return;
    }
    extra_registered(extra, &context);
    if (state->phase == CHECK_WAITING && (was_wanted || extra->wanted != EXTRA_NONE)) {
        probes_wait_until(step, state->deadline_ns);
    }
}

static bool probes_are_scheduled(const struct check_state *state)
{
    return state->phase == CHECK_WAITING || state->phase == CHECK_PROBING;
}

/* Returns the first deadline of a definition that starts within @window_ns. A new definition never
 * postpones the probe that the previous one, with the interval @previous_ns, has scheduled. */
static uint64_t probes_first(const struct step *step, uint64_t window_ns, uint64_t previous_ns)
{
    const struct check_state *state = step->state;
    if (step->event->kind != CHECK_REDEFINED || !probes_are_scheduled(state)) {
        return probes_spread(step->context, window_ns);
    }
    if (step->event->start.fate == CHECK_PROBE_DROPPED) {
        return step->context->now_ns;
    }
    const uint64_t latest_ns =
        window_ns < previous_ns ? probes_spread(step->context, window_ns) : UINT64_MAX;
    return MIN(state->deadline_ns, latest_ns);
}

static void probes_start(struct step *step, uint64_t previous_interval_ns)
{
    struct check_state *state = step->state;
    const enum check_probe_fate fate = step->event->start.fate;
    const enum check_basis basis = step->event->start.basis;
    if (basis == CHECK_BASIS_RESULT) { /* restarts and moves often coincide with network faults */
        hc_threshold_hold(&state->probe.threshold, state->status);
    }
    state->probe.is_urgent = state->probe.is_urgent || basis == CHECK_BASIS_PLACEHOLDER;
    const uint64_t interval_ns = state->definition.period_ns;
    const uint64_t window_ns =
        state->probe.is_urgent ? MIN(interval_ns, URGENT_PROBE_NS) : interval_ns;
    const uint64_t deadline_ns = probes_first(step, window_ns, previous_interval_ns);
    state->probe.was_dropped = state->probe.was_dropped || fate == CHECK_PROBE_DROPPED;
    if (fate == CHECK_PROBE_KEPT && state->phase == CHECK_PROBING) {
        state->deadline_ns = deadline_ns;
    } else {
        step_wait_until(step, CHECK_WAITING, deadline_ns);
    }
    if (step->event->kind != CHECK_RESUMED || basis == CHECK_BASIS_INITIAL) {
        probes_register(step);
    }
    if (state->definition.starts_watched && !state->probe.is_urgent && fate != CHECK_PROBE_KEPT) {
        const struct extra_probes_context context = probes_extra_context(step);
        extra_attach(&state->probe.extra, &context);
    }
}

static void probes_reach_deadline(struct step *step)
{
    struct check_state *state = step->state;
    struct extra_probes *extra = &state->probe.extra;
    const struct extra_probes_context context = probes_extra_context(step);
    if (extra->wanted == EXTRA_NONE || context.now_ns >= state->deadline_ns) {
        extra_start_regular(extra);
    } else if (!extra_start(extra, &context, step->context->budget, step->context->is_busy)) {
        probes_wait_until(step, state->deadline_ns);
        return;
    }
    state->phase = CHECK_PROBING;
    step->actions.start_probe = true;
    step->actions.may_keep_connection = extra_may_keep_connection(extra, &context);
}

/* A response that waited through a stall may be outdated, so the probe is repeated. The next result
 * is always used. Otherwise an overloaded server would never report one. */
static void probes_end_regular(struct step *step, uint64_t duration_ns)
{
    struct check_state *state = step->state;
    const bool discard = step->event->kind == CHECK_PROBE_STALLED && !state->probe.was_discarded;
    const uint64_t next_ns = probes_next(state, step->context, duration_ns);
    state->probe.is_urgent = false;
    state->probe.was_discarded = discard;
    step->actions.use_result = !discard;
    probes_wait_until(step, discard ? step->context->now_ns : next_ns);
}

/* Returns the deadline after a successful extra probe. A regular probe soon afterward could exceed
 * a rate limit of the target. It is normally skipped, which keeps checks that start together
 * spread. Closes recur, so their probes must never leave more than an interval until the next one.
 */
static uint64_t probes_after_extra(const struct step *step, enum extra_purpose purpose)
{
    const struct check_state *state = step->state;
    const uint64_t interval_ns = state->definition.period_ns;
    const uint64_t remaining_ns = state->deadline_ns - step->context->now_ns;
    if (purpose == EXTRA_CLOSED || purpose == EXTRA_REPEAT) {
        return state->deadline_ns + (remaining_ns < interval_ns / 2 ? interval_ns / 2 : 0);
    }
    const bool is_near = remaining_ns < MIN(interval_ns / 2, EXTRA_DISTANCE_NS);
    return state->deadline_ns + (is_near ? interval_ns : 0);
}

static void probes_end_extra(struct step *step, enum extra_purpose purpose, bool applies)
{
    step->actions.use_result = applies && step->event->kind != CHECK_PROBE_STALLED;
    const bool has_succeeded = step->actions.use_result && step->event->status != REG_CRITICAL;
    probes_wait_until(step,
                      has_succeeded ? probes_after_extra(step, purpose) : step->state->deadline_ns);
}

/* An extra probe that is still running at the deadline becomes the regular probe, so it never
 * delays the detection of a frozen target. */
static void probes_end(struct step *step)
{
    struct check_state *state = step->state;
    struct extra_probes *extra = &state->probe.extra;
    const struct extra_probes_context context = probes_extra_context(step);
    uint64_t duration_ns = step->event->duration_ns;
    if (extra->running != EXTRA_NONE && context.now_ns >= state->deadline_ns &&
        step->event->outcome.reply != HC_REPLY_CONNECTED) {
        extra_start_regular(extra);
        duration_ns = context.now_ns - state->deadline_ns;
    }
    const enum extra_purpose purpose = extra->running;
    const enum extra_verdict verdict =
        extra_probe_ended(extra, &context, step->event->outcome, step->event->status);
    if (verdict == EXTRA_RETRY) {
        probes_wait_until(step, context.now_ns + EXTRA_REPEAT_PAUSE_NS);
    } else if (purpose == EXTRA_NONE) {
        probes_end_regular(step, duration_ns);
    } else {
        probes_end_extra(step, purpose, verdict == EXTRA_APPLY);
    }
}

static void probes_connection_closed(struct step *step)
{
    const struct extra_probes_context context = probes_extra_context(step);
    extra_connection_closed(&step->state->probe.extra, &context, step->event->was_silent);
    probes_follow_extra(step);
}

/* Returns true if the result of @step may come from another program on the target's port. */
static bool probes_lack_owner(const struct step *step)
{
    const struct check_state *state = step->state;
    const struct check_context *context = step->context;
    if (!step->event->needs_owner) {
        return false;
    }
    if (state->status == REG_CRITICAL) {
        return context->now_ns >= state->owner.seen_until_ns;
    }
    const uint64_t stalled_ns = context->stalled_ns - state->owner.stalled_ns;
    return state->owner.is_expected && state->owner.silent_since_ns != 0 &&
           context->now_ns >= state->owner.silent_since_ns + OWNER_SILENCE_NS + stalled_ns;
}

/* The owner's silence starts again whenever this node may have missed a confirmation. */
static void probes_measure_silence(struct step *step)
{
    struct check_state *state = step->state;
    const struct check_context *context = step->context;
    state->owner.is_expected = state->owner.is_expected && !step->event->is_owner_cut_off;
    if (!step->event->needs_owner || state->status == REG_CRITICAL) {
        state->owner.silent_since_ns = 0;
    } else if (state->owner.silent_since_ns == 0 || context->contact.state != REG_CONTACT_OK ||
               context->contact.interrupted_ms * MS_NS > state->owner.silent_since_ns) {
        state->owner.silent_since_ns = context->now_ns;
        state->owner.stalled_ns = context->stalled_ns;
    }
}

/* A success that has waited for the owner is repeated at once. */
static void probes_see_owner(struct step *step)
{
    struct check_state *state = step->state;
    const uint64_t valid_ns =
        state->owner.is_awaited || state->probe.is_responding ? OWNER_TRUSTED_NS : OWNER_SEEN_NS;
    state->owner.seen_until_ns = MAX(state->owner.seen_until_ns, step->context->now_ns + valid_ns);
    state->owner.silent_since_ns = 0;
    state->owner.is_expected = true;
    if (state->owner.is_awaited) {
        state->owner.is_awaited = false;
        countdown_stop(state);
        if (state->phase == CHECK_WAITING) {
            probes_wait_until(step, step->context->now_ns);
        }
    }
}

/* Any other failure may be the program's exit, after which earlier confirmations prove nothing. */
static void probes_note_failure(struct check_state *state, bool is_error_response)
{
    if (state->probe.is_responding && !is_error_response) {
        state->owner.seen_until_ns = 0;
    }
    state->probe.is_responding = is_error_response;
}

static void probes_count_result(struct step *step)
{
    struct check_state *state = step->state;
    const bool was_critical = state->status == REG_CRITICAL;
    probes_measure_silence(step);
    const bool lacks_owner = probes_lack_owner(step);
    enum reg_status status;
    state->probe.was_dropped = false;
    if (step->event->status == REG_CRITICAL) {
        probes_note_failure(state, step->event->is_error_response);
    }
    if (!hc_threshold_step(&state->probe.threshold, step->event->status, &status)) {
        return;
    }
    const bool awaits_owner = lacks_owner && step->event->status != REG_CRITICAL;
    step->actions.expedite_output = lacks_owner && awaits_owner != state->owner.is_awaited;
    if (awaits_owner) {
        step_publish(step, REG_CRITICAL, CHECK_PUBLISH_UNCONFIRMED);
        state->owner.is_awaited = true;
        return;
    }
    state->owner.is_awaited = false;
    status = lacks_owner ? REG_CRITICAL : status; /* the thresholds can make a failure a warning */
    step_publish(step, status, CHECK_PUBLISH_OUTPUT);
    /* Neither a short restart nor a failed dependency must deregister the instance. */
    if (state->probe.extra.is_provisional || step->event->is_error_response) {
        countdown_stop(state);
    }
    if (status == REG_CRITICAL) {
        const struct extra_probes_context context = probes_extra_context(step);
        extra_failed(&state->probe.extra, &context, !was_critical);
        probes_follow_extra(step);
    }
}

bool check_failure_changes_status(const struct check_state *state)
{
    struct hc_threshold threshold = state->probe.threshold;
    enum reg_status status;
    return hc_threshold_step(&threshold, REG_CRITICAL, &status) && status != state->status;
}

/* A result can arrive in both phases, because its confirmation runs beside the schedule. A
 * registration keeps the schedule and the counts, so frequent ones cannot hide a failure. */
static void step_probed(struct step *step)
{
    struct check_state *state = step->state;
    switch (step->event->kind) {
        case CHECK_DEADLINE:
            if (state->phase == CHECK_WAITING) {
                probes_reach_deadline(step);
            }
            break;
        case CHECK_CONNECTION_CLOSED:
            if (state->phase == CHECK_WAITING) { /* otherwise the running probe decides */
                probes_connection_closed(step);
            }
            break;
        case CHECK_PROBE_ENDED:
        case CHECK_PROBE_STALLED:
            if (state->phase == CHECK_PROBING) {
                probes_end(step);
            }
            break;
        case CHECK_HOST_LOST:
            if (state->status != REG_CRITICAL) {
                extra_host_lost(&state->probe.extra);
                probes_count_result(step);
            }
            break;
        case CHECK_REACHED:
            if (!probes_lack_owner(step)) {
                countdown_stop(state); /* also if the thresholds keep the check critical */
            }
            probes_count_result(step);
            break;
        case CHECK_RESULT:
            probes_count_result(step);
            break;
        case CHECK_REGISTERED:
            countdown_stop(state); /* as in Consul, the next critical result starts it */
            probes_register(step);
            break;
        case CHECK_OWNER_SEEN:
            probes_see_owner(step);
            break;
        case CHECK_OWNER_LEFT:
            state->owner.seen_until_ns = 0;
            state->probe.is_responding = false;
            step_publish(step, REG_CRITICAL, CHECK_PUBLISH_OUTPUT);
            break;
        default:
            break;
    }
}

/* ---- TTL checks ---- */

static void ttl_restart(struct step *step, enum check_phase phase, uint64_t length_ns)
{
    struct check_state *state = step->state;
    state->ttl.stalled_ns = step->context->stalled_ns;
    state->ttl.lost_ns = step->context->lost_ns;
    state->ttl.resumed_ns = 0;
    step->actions.ttl_restarted = true;
    step_wait_until(step, phase, step->context->now_ns + length_ns);
}

/* Continues a TTL after a restart or move. Without a saved time, this is the first interruption
 * since the last heartbeat. It may have prevented the next heartbeat, so it grants a whole TTL. */
static void ttl_resume(struct step *step)
{
    const uint64_t ttl_ns = step->state->definition.period_ns;
    const uint64_t saved_ns = step->event->start.saved_ttl_ns;
    ttl_restart(step, CHECK_TTL_STARTED, saved_ns > 0 ? MIN(saved_ns, ttl_ns) : ttl_ns);
    step->state->ttl.resumed_ns = step->context->now_ns;
    step->actions.ttl_restarted = false;
}

bool check_ttl_is_interrupted(const struct check_state *state)
{
    return state->phase == CHECK_TTL_STARTED && state->ttl.resumed_ns != 0 &&
           state->status != REG_CRITICAL;
}

static void ttl_start(struct step *step)
{
    struct check_state *state = step->state;
    const struct check_start *start = &step->event->start;
    if (start->saved_ttl_ns > 0) {
        ttl_resume(step);
    } else {
        ttl_restart(step, CHECK_TTL_STARTED, state->definition.period_ns);
    }
    /* The first result needs a heartbeat or a whole TTL. A node that restarts often would never
     * continue its countdown. */
    if (step->event->kind == CHECK_RESUMED && state->countdown.is_inherited &&
        start->failed_since_registration) {
        countdown_start(step);
    }
}

/* Returns the time by which the deadline moves, because heartbeats may be waiting unread or were
 * refused. Delays of the thread extend a TTL only once, so that an overload cannot prevent the
 * expiry. */
static uint64_t ttl_take_extension(struct check_state *state, const struct check_context *context)
{
    const uint64_t ttl_ns = state->definition.period_ns;
    const uint64_t delayed_ns = context->lost_ns - MIN(state->ttl.lost_ns, context->lost_ns);
    const uint64_t stalled_ns =
        hc_stall_extension(&state->ttl.stalled_ns, context->stalled_ns, ttl_ns);
    const uint64_t extension_ns = MAX(stalled_ns, MIN(delayed_ns, ttl_ns));
    struct reg_contact contact = context->contact;
    state->ttl.lost_ns = UINT64_MAX;
    if (contact.lost_ms * MS_NS <= state->ttl.resumed_ns) {
        contact.lost_ms = 0; /* that outage was a part of the restart */
    }
    return extension_ns > 0 ? extension_ns : hc_ttl_postponement(ttl_ns, contact, context->now_ns);
}

uint64_t check_ttl_remaining_ns(const struct check_state *state,
                                const struct check_context *context)
{
    struct check_state copy = *state;
    const uint64_t remaining_ns = state->deadline_ns - MIN(state->deadline_ns, context->now_ns);
    const uint64_t extension_ns = ttl_take_extension(&copy, context);
    return MIN(remaining_ns + extension_ns, state->definition.period_ns);
}

static void ttl_reach_deadline(struct step *step)
{
    struct check_state *state = step->state;
    const uint64_t extension_ns = ttl_take_extension(state, step->context);
    if (extension_ns > 0) {
        step_wait_until(step, state->phase, step->context->now_ns + extension_ns);
        return;
    }
    const bool has_note = state->phase == CHECK_TTL_RENEWED;
    state->phase = CHECK_TTL_EXPIRED;
    step->actions.expedite_output = true; /* the stored output shows whether heartbeats arrive */
    step_publish(step, REG_CRITICAL,
                 has_note ? CHECK_PUBLISH_EXPIRY_WITH_NOTE : CHECK_PUBLISH_EXPIRY);
}

static void step_ttl(struct step *step)
{
    struct check_state *state = step->state;
    const uint64_t ttl_ns = state->definition.period_ns;
    const bool is_expired = state->phase == CHECK_TTL_EXPIRED;
    switch (step->event->kind) {
        case CHECK_DEADLINE:
            if (!is_expired) {
                ttl_reach_deadline(step);
            }
            break;
        case CHECK_HEARTBEAT:
            step->actions.expedite_output = is_expired;
            ttl_restart(step, CHECK_TTL_RENEWED, ttl_ns);
            step_publish(step, step->event->status, CHECK_PUBLISH_OUTPUT);
            break;
        case CHECK_REGISTERED:
            step->actions.expedite_output = is_expired;
            countdown_stop(state);
            ttl_restart(step, is_expired ? CHECK_TTL_STARTED : state->phase, ttl_ns);
            break;
        case CHECK_INTERRUPTED:
            if (state->phase == CHECK_TTL_STARTED && state->status != REG_CRITICAL) {
                ttl_resume(step);
            }
            break;
        case CHECK_OVERWRITTEN:
            if (is_expired) { /* the written status must expire too */
                ttl_restart(step, CHECK_TTL_STARTED, ttl_ns);
            }
            break;
        default:
            break;
    }
}

/* ---- alias and disabled checks ---- */

static void step_unscheduled(struct step *step)
{
    struct check_state *state = step->state;
    const bool was_counting = state->countdown.is_running;
    switch (step->event->kind) {
        case CHECK_RESULT:
            if (state->phase == CHECK_MIRRORING) {
                step_publish(step, step->event->status, CHECK_PUBLISH_OUTPUT);
            }
            break;
        case CHECK_REGISTERED:
            countdown_stop(state);
            if (was_counting) { /* no periodic result would start it again */
                countdown_start(step);
            }
            break;
        default:
            break;
    }
}

/* ---- all checks ---- */

static void step_start(struct step *step)
{
    struct check_state *state = step->state;
    const struct check_event *event = step->event;
    const struct check_definition *definition = &event->start.definition;
    const struct hc_threshold previous = state->probe.threshold;
    const uint64_t previous_period_ns = state->definition.period_ns;
    const bool had_probes =
        event->kind == CHECK_REDEFINED && state->definition.type == CHECK_TYPE_PROBE;
    const bool continues = event->kind == CHECK_MOVED || event->kind == CHECK_RESUMED;

    step_set_status(state, event->status);
    state->owner.is_awaited = state->owner.is_awaited && definition->type == CHECK_TYPE_PROBE;
    if (event->kind == CHECK_CREATED && event->start.basis == CHECK_BASIS_INITIAL) {
        state->owner.seen_until_ns = step->context->now_ns + OWNER_TRUSTED_NS;
        state->owner.is_expected = true;
    }
    state->definition = *definition;
    state->probe.threshold = event->start.threshold;
    state->probe.is_urgent =
        state->probe.is_urgent || (event->kind == CHECK_MOVED && event->start.failed.last_ns == 0);
    if (event->start.fate != CHECK_PROBE_KEPT) {
        extra_redefine(&state->probe.extra);
        extra_inherit(&state->probe.extra, event->start.failed);
    }
    countdown_stop(state); /* as in Consul, a new definition restarts it */
    state->countdown.is_inherited =
        continues && event->status == REG_CRITICAL && event->start.inherits_countdown;

    if (definition->type == CHECK_TYPE_TTL) {
        ttl_start(step);
    } else if (definition->type == CHECK_TYPE_ALIAS) {
        state->phase = CHECK_MIRRORING;
    } else if (definition->is_disabled) {
        state->phase = CHECK_DISABLED;
        step_publish(step, REG_CRITICAL, CHECK_PUBLISH_DISABLED);
    } else {
        probes_start(step, previous_period_ns);
    }
    if (had_probes) {
        hc_threshold_continue(&state->probe.threshold, &previous, state->status);
    }
}

static void step_overwrite(struct step *step)
{
    step_set_status(step->state, step->event->status);
    if (step->event->status != REG_CRITICAL) {
        countdown_stop(step->state);
    }
}

static void step_phase(struct step *step)
{
    switch (step->state->phase) {
        case CHECK_UNSTARTED:
            break;
        case CHECK_WAITING:
        case CHECK_PROBING:
            step_probed(step);
            break;
        case CHECK_TTL_STARTED:
        case CHECK_TTL_RENEWED:
        case CHECK_TTL_EXPIRED:
            step_ttl(step);
            break;
        case CHECK_MIRRORING:
        case CHECK_DISABLED:
            step_unscheduled(step);
            break;
    }
}

struct check_actions check_step(struct check_state *state,
                                const struct check_event *event,
                                const struct check_context *context)
{
    struct step step = {.state = state, .event = event, .context = context};
    switch (event->kind) {
        case CHECK_CREATED:
        case CHECK_MOVED:
        case CHECK_RESUMED:
        case CHECK_REDEFINED:
            step_start(&step);
            break;
        case CHECK_OVERWRITTEN:
            step_overwrite(&step);
            step_phase(&step);
            break;
        case CHECK_REGISTERED:
        case CHECK_INTERRUPTED:
        case CHECK_OWNER_SEEN:
        case CHECK_OWNER_LEFT:
        case CHECK_DEADLINE:
        case CHECK_PROBE_ENDED:
        case CHECK_PROBE_STALLED:
        case CHECK_CONNECTION_CLOSED:
        case CHECK_HOST_LOST:
        case CHECK_RESULT:
        case CHECK_REACHED:
        case CHECK_HEARTBEAT:
            step_phase(&step);
            break;
    }
    return step.actions;
}

bool check_step_needs_stalls(const struct check_state *state, const struct check_event *event)
{
    return !probes_are_scheduled(state) || event->kind == CHECK_REDEFINED ||
           event->kind == CHECK_OWNER_LEFT || event->status == REG_CRITICAL || event->needs_owner;
}
