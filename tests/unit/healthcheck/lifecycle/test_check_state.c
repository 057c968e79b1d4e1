/* The status machine of a check: every event in every phase, and the rules that span several
 * events. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "healthcheck/lifecycle/check_state.h"

#define MS ((uint64_t)1000000)
#define SECOND (1000 * MS)
#define PERIOD (10 * SECOND)
#define DEREGISTER_AFTER (60 * SECOND)

enum { PHASES = CHECK_DISABLED + 1, EVENTS = CHECK_HEARTBEAT + 1 };

static struct check_state check;
static struct check_context context;
static const struct check_downtime no_downtime;

static struct check_actions send(enum check_event_kind kind, enum reg_status status)
{
    return check_step(&check, &(struct check_event){.kind = kind, .status = status}, &context);
}

static struct check_actions reach_deadline(void)
{
    context.now_ns = check.deadline_ns;
    return send(CHECK_DEADLINE, REG_PASSING);
}

static struct check_event start_event(enum check_event_kind kind,
                                      enum check_type type,
                                      enum reg_status status)
{
    return (struct check_event){
        .kind = kind,
        .status = status,
        .start.definition = {.type = type,
                             .period_ns = PERIOD,
                             .deregister_after_ns = DEREGISTER_AFTER},
    };
}

static struct check_actions start(struct check_event event)
{
    static uint64_t spread;
    check = (struct check_state){0};
    context = (struct check_context){.now_ns = 1000 * SECOND, .spread = &spread};
    return check_step(&check, &event, &context);
}

/* Brings a new check into @phase. It is passing, except in the phases that imply a failure. */
static void enter(enum check_phase phase)
{
    const bool is_ttl =
        phase == CHECK_TTL_STARTED || phase == CHECK_TTL_RENEWED || phase == CHECK_TTL_EXPIRED;
    struct check_event event = start_event(CHECK_CREATED, CHECK_TYPE_PROBE, REG_PASSING);
    if (is_ttl || phase == CHECK_MIRRORING) {
        event.start.definition.type = is_ttl ? CHECK_TYPE_TTL : CHECK_TYPE_ALIAS;
    }
    event.start.definition.is_disabled = phase == CHECK_DISABLED;
    event.kind = phase == CHECK_UNSTARTED ? CHECK_REGISTERED : CHECK_CREATED;
    start(event);
    if (phase == CHECK_PROBING || phase == CHECK_TTL_EXPIRED) {
        reach_deadline();
    } else if (phase == CHECK_TTL_RENEWED) {
        send(CHECK_HEARTBEAT, REG_PASSING);
    }
    assert_int_equal(check.phase, phase);
}

/* Describes the phase and @actions in the notation of the table below. */
static void describe(struct check_actions actions, char text[32])
{
    static const char *const phases[PHASES] = {"new",     "wait",    "probe", "started",
                                               "renewed", "expired", "alias", "disabled"};
    static const char *const publications[] = {"", "o", "x", "n", "d", "u"};
    (void)snprintf(text, 32, "%s %s%s%s%s%s%s%s", phases[check.phase], actions.set_timer ? "T" : "",
                   actions.start_probe ? "P" : "", actions.use_result ? "U" : "",
                   actions.ttl_restarted ? "R" : "", actions.countdown_started ? "C" : "",
                   actions.expedite_output ? "E" : "", publications[actions.publish]);
}

/* Each entry has the next phase and the actions: set the Timer, start a Probe, Use its result, the
 * TTL has Restarted, the Countdown has started, Expedite the output. The published output is the
 * event's (o), an expiry (x), an expiry with a note (n), or that of a disabled script (d). Every
 * event has the status critical. Without an entry, the event changes nothing. */
static const char *const transitions[PHASES][EVENTS] = {
    [CHECK_UNSTARTED] = {[CHECK_OVERWRITTEN] = "new "},
    [CHECK_WAITING] = {[CHECK_OVERWRITTEN] = "wait ",
                       [CHECK_OWNER_LEFT] = "wait Co",
                       [CHECK_DEADLINE] = "probe P",
                       [CHECK_CONNECTION_CLOSED] = "wait T",
                       [CHECK_HOST_LOST] = "wait TCo",
                       [CHECK_RESULT] = "wait Co",
                       [CHECK_REACHED] = "wait Co"},
    [CHECK_PROBING] = {[CHECK_OVERWRITTEN] = "probe ",
                       [CHECK_OWNER_LEFT] = "probe Co",
                       [CHECK_PROBE_ENDED] = "wait TU",
                       [CHECK_PROBE_STALLED] = "wait T",
                       [CHECK_HOST_LOST] = "probe Co",
                       [CHECK_RESULT] = "probe Co",
                       [CHECK_REACHED] = "probe Co"},
    [CHECK_TTL_STARTED] = {[CHECK_REGISTERED] = "started TR",
                           [CHECK_INTERRUPTED] = "started T",
                           [CHECK_OVERWRITTEN] = "started ",
                           [CHECK_DEADLINE] = "expired CEx",
                           [CHECK_HEARTBEAT] = "renewed TRCo"},
    [CHECK_TTL_RENEWED] = {[CHECK_REGISTERED] = "renewed TR",
                           [CHECK_OVERWRITTEN] = "renewed ",
                           [CHECK_DEADLINE] = "expired CEn",
                           [CHECK_HEARTBEAT] = "renewed TRCo"},
    [CHECK_TTL_EXPIRED] = {[CHECK_REGISTERED] = "started TRE",
                           [CHECK_OVERWRITTEN] = "started TR",
                           [CHECK_HEARTBEAT] = "renewed TREo"},
    [CHECK_MIRRORING] = {[CHECK_OVERWRITTEN] = "alias ", [CHECK_RESULT] = "alias Co"},
    [CHECK_DISABLED] = {[CHECK_REGISTERED] = "disabled C"},
};

static void every_event_in_every_phase(void **unused)
{
    (void)unused;
    for (int phase = 0; phase < PHASES; phase++) {
        for (int kind = CHECK_REGISTERED; kind < EVENTS; kind++) {
            char unchanged[32];
            char actual[32];
            enter((enum check_phase)phase);
            const struct check_state before = check;
            const char *expected = transitions[phase][kind];
            describe((struct check_actions){0}, unchanged);
            describe(send((enum check_event_kind)kind, REG_CRITICAL), actual);
            if (strcmp(actual, expected == NULL ? unchanged : expected) != 0) {
                fail_msg("phase %d, event %d: \"%s\"", phase, kind, actual);
            }
            if (expected == NULL) {
                assert_int_equal(check.status, before.status);
                assert_int_equal(check.deadline_ns, before.deadline_ns);
                assert_int_equal(check.countdown.is_running, before.countdown.is_running);
            }
        }
    }
}

static void an_event_that_needs_no_stalls_ignores_them(void **unused)
{
    (void)unused;
    unsigned n_independent = 0;
    for (int phase = 0; phase < PHASES; phase++) {
        for (int i = 2 * CHECK_REDEFINED; i < 2 * EVENTS; i++) {
            const struct check_event event = start_event(
                (enum check_event_kind)(i / 2), CHECK_TYPE_TTL, i % 2 ? REG_CRITICAL : REG_PASSING);
            enter((enum check_phase)phase);
            if (!check_step_needs_stalls(&check, &event)) {
                context.stalled_ns = SECOND;
                check_step(&check, &event, &context);
                assert_int_equal(check.ttl.stalled_ns + check.countdown.stalled_ns, 0);
                n_independent++;
            }
        }
    }
    assert_true(n_independent > 0);
}

static void a_start_event_selects_the_phase_of_its_definition(void **unused)
{
    (void)unused;
    static const struct {
        enum check_type type;
        bool is_disabled;
        const char *expected;
    } rows[] = {{CHECK_TYPE_PROBE, false, "wait T"},
                {CHECK_TYPE_PROBE, true, "disabled Cd"},
                {CHECK_TYPE_TTL, false, "started TR"},
                {CHECK_TYPE_ALIAS, false, "alias "}};
    for (int phase = 0; phase < PHASES; phase++) {
        for (int kind = CHECK_CREATED; kind <= CHECK_REDEFINED; kind++) {
            for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
                char actual[32];
                struct check_event event =
                    start_event((enum check_event_kind)kind, rows[i].type, REG_CRITICAL);
                event.start.definition.is_disabled = rows[i].is_disabled;
                enter((enum check_phase)phase);
                describe(check_step(&check, &event, &context), actual);
                assert_string_equal(actual, rows[i].expected);
                assert_int_equal(check.countdown.is_running, rows[i].is_disabled);
            }
        }
    }
}

static void moved_checks_and_placeholders_are_probed_soon(void **unused)
{
    (void)unused;
    uint64_t latest_ns[3] = {0};
    for (int i = 0; i < 300; i++) {
        struct check_event event =
            start_event(i % 3 == 1 ? CHECK_MOVED : CHECK_RESUMED, CHECK_TYPE_PROBE, REG_CRITICAL);
        event.start.basis = i % 3 == 2 ? CHECK_BASIS_PLACEHOLDER : CHECK_BASIS_RESULT;
        start(event);
        const uint64_t delay_ns = check.deadline_ns - context.now_ns;
        latest_ns[i % 3] = delay_ns > latest_ns[i % 3] ? delay_ns : latest_ns[i % 3];
    }
    assert_in_range(latest_ns[0], PERIOD * 9 / 10, PERIOD);
    assert_in_range(latest_ns[1], 200 * MS, 250 * MS);
    assert_in_range(latest_ns[2], 200 * MS, 250 * MS);
}

static void a_late_probe_does_not_shift_the_schedule(void **unused)
{
    (void)unused;
    enter(CHECK_PROBING);
    send(CHECK_PROBE_ENDED, REG_PASSING);
    const uint64_t due_ns = check.deadline_ns;
    reach_deadline();
    context.now_ns += 2 * PERIOD + 3 * SECOND;
    check_step(&check, &(struct check_event){.kind = CHECK_PROBE_ENDED, .duration_ns = SECOND},
               &context);
    assert_int_equal(check.deadline_ns, due_ns + 3 * PERIOD + SECOND);
}

static void only_every_other_stalled_probe_is_discarded(void **unused)
{
    (void)unused;
    enter(CHECK_PROBING);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(send(CHECK_PROBE_STALLED, REG_PASSING).use_result, i % 2);
        assert_int_equal(check.deadline_ns == context.now_ns, i % 2 == 0);
        reach_deadline();
    }
}

static void thresholds_protect_a_result_and_survive_new_definitions(void **unused)
{
    (void)unused;
    struct check_event event = start_event(CHECK_RESUMED, CHECK_TYPE_PROBE, REG_PASSING);
    hc_threshold_init(&event.start.threshold, &(struct reg_probe){.failures_before_critical = 3,
                                                                  .success_before_passing = 2});
    start(event);
    event.kind = CHECK_REDEFINED;
    for (int failures = 1; failures <= 3; failures++) {
        check_step(&check, &event, &context);
        send(CHECK_REGISTERED, REG_PASSING);
        assert_int_equal(check_failure_changes_status(&check), failures == 3);
        send(CHECK_RESULT, REG_CRITICAL);
        assert_int_equal(check.status, failures == 3 ? REG_CRITICAL : REG_PASSING);
    }
    send(CHECK_REACHED, REG_PASSING);
    assert_int_equal(check.status, REG_CRITICAL);
    assert_false(check.countdown.is_running);

    event.status = REG_CRITICAL;
    event.kind = CHECK_CREATED;
    event.start.basis = CHECK_BASIS_INITIAL;
    start(event);
    send(CHECK_RESULT, REG_PASSING);
    assert_int_equal(check.status, REG_PASSING);
}

static void a_new_definition_never_postpones_a_probe(void **unused)
{
    (void)unused;
    for (int i = 0; i < 60; i++) {
        struct check_event event = start_event(CHECK_REDEFINED, CHECK_TYPE_PROBE, REG_PASSING);
        event.start.fate = (enum check_probe_fate)(i % 3);
        event.start.definition.period_ns = PERIOD * (uint64_t)(1 + i % 4) / 2;
        enter(CHECK_WAITING);
        const uint64_t due_ns = check.deadline_ns;
        assert_true(check_step(&check, &event, &context).set_timer);
        assert_in_range(check.deadline_ns, context.now_ns, due_ns);
        assert_true(check.deadline_ns <= context.now_ns + event.start.definition.period_ns);
        assert_true(event.start.fate != CHECK_PROBE_DROPPED || check.deadline_ns == context.now_ns);
    }
}

static void the_result_of_a_kept_probe_applies(void **unused)
{
    (void)unused;
    struct check_event event = start_event(CHECK_REDEFINED, CHECK_TYPE_PROBE, REG_PASSING);
    enter(CHECK_PROBING);
    event.start.fate = CHECK_PROBE_DROPPED;
    check_step(&check, &event, &context);
    assert_true(reach_deadline().start_probe && check.probe.was_dropped);
    event.start.fate = CHECK_PROBE_KEPT;
    assert_false(check_step(&check, &event, &context).set_timer);
    assert_true(send(CHECK_PROBE_ENDED, REG_CRITICAL).use_result);
    send(CHECK_RESULT, REG_CRITICAL);
    assert_int_equal(check.status, REG_CRITICAL);
    assert_false(check.probe.was_dropped);
}

static void stalls_and_refused_heartbeats_extend_a_ttl(void **unused)
{
    (void)unused;
    enter(CHECK_TTL_RENEWED);
    context.stalled_ns += 3 * PERIOD;
    context.lost_ns += SECOND;
    reach_deadline();
    assert_int_equal(check.deadline_ns, context.now_ns + PERIOD);
    context.lost_ns += SECOND; /* delays of the thread extend it only once */
    context.contact.state = REG_CONTACT_LOST;
    reach_deadline();
    assert_int_equal(check.phase, CHECK_TTL_RENEWED);
    context.contact.state = REG_CONTACT_OK;
    reach_deadline();
    assert_int_equal(check.phase, CHECK_TTL_EXPIRED);
}

static void a_saved_ttl_continues(void **unused)
{
    (void)unused;
    struct check_event event = start_event(CHECK_RESUMED, CHECK_TYPE_TTL, REG_PASSING);
    event.start.saved_ttl_ns = SECOND;
    start(event);
    assert_int_equal(check.deadline_ns, context.now_ns + SECOND);
}

static void an_interruption_continues_a_saved_ttl(void **unused)
{
    (void)unused;
    struct check_event event = {.kind = CHECK_INTERRUPTED};
    enter(CHECK_TTL_STARTED);
    context.now_ns += SECOND;
    check_step(&check, &event, &context);
    assert_true(check_ttl_is_interrupted(&check));
    assert_int_equal(check_ttl_remaining_ns(&check, &context), PERIOD);

    context.contact.lost_ms = context.now_ns / MS; /* the server had no leader at its start */
    event.start.saved_ttl_ns = 3 * SECOND;
    check_step(&check, &event, &context);
    context.now_ns += 2 * SECOND;
    assert_int_equal(check_ttl_remaining_ns(&check, &context), SECOND);
    context.stalled_ns += SECOND;
    assert_int_equal(check_ttl_remaining_ns(&check, &context), 2 * SECOND);
    reach_deadline();
    reach_deadline();
    assert_int_equal(check.phase, CHECK_TTL_EXPIRED);

    for (int i = 0; i < 2; i++) {
        enter(CHECK_TTL_STARTED);
        check_step(&check, &event, &context);
        assert_true(send(i ? CHECK_HEARTBEAT : CHECK_REGISTERED, REG_PASSING).ttl_restarted);
        assert_false(check_ttl_is_interrupted(&check));
        assert_int_equal(check.deadline_ns, context.now_ns + PERIOD);
    }
}

static void a_countdown_excludes_stalls_and_ends_with_a_registration(void **unused)
{
    (void)unused;
    for (int phase = CHECK_WAITING; phase < PHASES; phase++) {
        enter((enum check_phase)phase);
        send(CHECK_RESULT, REG_CRITICAL);
        send(CHECK_HEARTBEAT, REG_CRITICAL);
        context.stalled_ns += SECOND;
        context.now_ns += DEREGISTER_AFTER + SECOND;
        assert_false(check_deregistration_is_due(&check, no_downtime, &context));
        context.now_ns += 1;
        assert_true(check_deregistration_is_due(&check, no_downtime, &context));
        context.contact.state = REG_CONTACT_LOST;
        assert_int_equal(check_deregistration_is_due(&check, no_downtime, &context),
                         check.definition.type != CHECK_TYPE_TTL);
        context.contact.state = REG_CONTACT_OK;
        send(CHECK_REGISTERED, REG_PASSING);
        assert_false(check_deregistration_is_due(&check, no_downtime, &context));
    }
}

static void a_restart_or_move_inherits_the_countdown(void **unused)
{
    (void)unused;
    const uint64_t length_ms = DEREGISTER_AFTER / MS;
    const struct check_downtime expired = {.uptime_ms = length_ms + 1};
    for (int kind = CHECK_CREATED; kind <= CHECK_REDEFINED; kind++) {
        struct check_event event =
            start_event((enum check_event_kind)kind, CHECK_TYPE_TTL, REG_CRITICAL);
        event.start.inherits_countdown = true;
        event.start.failed_since_registration = true;
        start(event);
        assert_int_equal(check_deregistration_is_due(&check, expired, &context),
                         kind == CHECK_RESUMED);
        reach_deadline();
        assert_int_equal(check_deregistration_is_due(&check, expired, &context),
                         kind == CHECK_RESUMED || kind == CHECK_MOVED);
        const struct check_downtime registered = {.uptime_ms = length_ms + PERIOD / MS,
                                                  .starts_at_registration = true};
        assert_false(check_deregistration_is_due(&check, registered, &context));
    }
}

static struct check_actions send_owned(enum check_event_kind kind, enum reg_status status)
{
    const struct check_event event = {.kind = kind, .status = status, .needs_owner = true};
    return check_step(&check, &event, &context);
}

static void a_failure_ends_only_after_a_recent_confirmation_of_the_owner(void **unused)
{
    (void)unused;
    static const enum check_event_kind successes[] = {CHECK_RESULT, CHECK_REACHED};
    for (size_t i = 0; i < sizeof successes / sizeof *successes; i++) {
        enter(CHECK_WAITING);
        send(CHECK_OWNER_SEEN, REG_PASSING); /* it precedes the failure */
        send_owned(CHECK_RESULT, REG_CRITICAL);
        const uint64_t failed_ns = context.now_ns;
        context.now_ns += SECOND;
        const struct check_actions first = send_owned(successes[i], REG_PASSING);
        assert_int_equal(first.publish, CHECK_PUBLISH_UNCONFIRMED);
        assert_true(first.expedite_output);
        assert_false(send_owned(successes[i], REG_WARNING).expedite_output);
        assert_int_equal(check.status, REG_CRITICAL);
        assert_true(check.countdown.is_running);
        assert_int_equal(check.countdown.started_ns, failed_ns);

        assert_true(send(CHECK_OWNER_SEEN, REG_PASSING).set_timer);
        assert_int_equal(check_timer_ns(&check), context.now_ns);
        assert_false(send(CHECK_OWNER_SEEN, REG_PASSING).set_timer);
        context.now_ns += 12 * SECOND;
        send_owned(successes[i], REG_PASSING);
        assert_int_equal(check.status, REG_CRITICAL);

        send(CHECK_OWNER_SEEN, REG_PASSING);
        send_owned(CHECK_RESULT, REG_CRITICAL); /* the same failure continues */
        context.now_ns += 11 * SECOND;
        send_owned(successes[i], REG_PASSING);
        assert_int_equal(check.status, REG_PASSING);
        assert_false(check.countdown.is_running);
    }
}

static void a_confirmation_during_a_failure_is_valid_only_briefly(void **unused)
{
    (void)unused;
    for (uint64_t delay_ns = SECOND; delay_ns <= 2 * SECOND; delay_ns += SECOND) {
        enter(CHECK_WAITING);
        send_owned(CHECK_RESULT, REG_CRITICAL);
        send(CHECK_OWNER_SEEN, REG_PASSING);
        context.now_ns += delay_ns;
        send_owned(CHECK_RESULT, REG_PASSING);
        assert_int_equal(check.status, delay_ns == SECOND ? REG_PASSING : REG_CRITICAL);
    }
}

static void send_error_response(void)
{
    const struct check_event event = {.kind = CHECK_RESULT,
                                      .status = REG_CRITICAL,
                                      .needs_owner = true,
                                      .is_error_response = true};
    (void)check_step(&check, &event, &context);
}

static void error_responses_stop_the_countdown(void **unused)
{
    (void)unused;
    enter(CHECK_WAITING);
    send(CHECK_RESULT, REG_CRITICAL);
    context.now_ns += DEREGISTER_AFTER - SECOND;
    send_error_response();
    context.now_ns += 10 * DEREGISTER_AFTER;
    assert_false(check_deregistration_is_due(&check, no_downtime, &context));
    send(CHECK_RESULT, REG_CRITICAL);
    assert_false(check_deregistration_is_due(&check, no_downtime, &context));
    context.now_ns += DEREGISTER_AFTER + SECOND;
    assert_true(check_deregistration_is_due(&check, no_downtime, &context));
}

static void a_confirmation_lasts_while_the_target_responds(void **unused)
{
    (void)unused;
    for (int is_refused = 0; is_refused <= 1; is_refused++) {
        enter(CHECK_WAITING);
        send_error_response();
        send(CHECK_OWNER_SEEN, REG_PASSING);
        if (is_refused) {
            send_owned(CHECK_RESULT, REG_CRITICAL);
        }
        context.now_ns += 10 * SECOND;
        send_owned(CHECK_RESULT, REG_PASSING);
        assert_int_equal(check.status, is_refused ? REG_CRITICAL : REG_PASSING);
    }
}

static void only_the_start_after_a_registration_confirms_the_owner(void **unused)
{
    (void)unused;
    static const struct {
        enum check_event_kind kind;
        enum check_basis basis;
        enum reg_status expected;
    } rows[] = {{CHECK_CREATED, CHECK_BASIS_INITIAL, REG_PASSING},
                {CHECK_CREATED, CHECK_BASIS_PLACEHOLDER, REG_CRITICAL},
                {CHECK_CREATED, CHECK_BASIS_RESULT, REG_CRITICAL},
                {CHECK_MOVED, CHECK_BASIS_INITIAL, REG_CRITICAL},
                {CHECK_RESUMED, CHECK_BASIS_INITIAL, REG_CRITICAL}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct check_event event = start_event(rows[i].kind, CHECK_TYPE_PROBE, REG_CRITICAL);
        event.start.basis = rows[i].basis;
        start(event);
        send_owned(CHECK_RESULT, REG_PASSING);
        assert_int_equal(check.status, rows[i].expected);
    }
}

static void thresholds_cause_no_warning_without_the_owner(void **unused)
{
    (void)unused;
    struct check_event event = start_event(CHECK_RESUMED, CHECK_TYPE_PROBE, REG_CRITICAL);
    const struct reg_probe probe = {.failures_before_warning = 1, .failures_before_critical = 3};
    hc_threshold_init(&event.start.threshold, &probe);
    start(event);
    send_owned(CHECK_RESULT, REG_PASSING);
    assert_int_equal(send_owned(CHECK_RESULT, REG_CRITICAL).publish, CHECK_PUBLISH_OUTPUT);
    assert_int_equal(check.status, REG_CRITICAL);
}

/* Sends a success every 5 s for @seconds. Returns the status. */
static enum reg_status probe_owned(unsigned seconds, bool is_cut_off)
{
    const struct check_event event = {.kind = CHECK_RESULT,
                                      .status = REG_PASSING,
                                      .needs_owner = true,
                                      .is_owner_cut_off = is_cut_off};
    for (unsigned passed = 0; passed < seconds; passed += 5) {
        context.now_ns += 5 * SECOND;
        (void)check_step(&check, &event, &context);
    }
    return check.status;
}

static void a_healthy_check_fails_after_a_minute_without_its_owner(void **unused)
{
    (void)unused;
    start(start_event(CHECK_RESUMED, CHECK_TYPE_PROBE, REG_PASSING));
    assert_int_equal(probe_owned(600, false), REG_PASSING); /* it has never confirmed here */
    send(CHECK_OWNER_SEEN, REG_PASSING);
    assert_int_equal(probe_owned(55, false), REG_PASSING);
    assert_int_equal(probe_owned(5, false), REG_CRITICAL);
    assert_true(check.countdown.is_running);
    assert_true(send(CHECK_OWNER_SEEN, REG_PASSING).set_timer);
    assert_int_equal(probe_owned(55, false), REG_PASSING);
}

static void an_outage_of_the_registry_is_no_silence_of_the_owner(void **unused)
{
    (void)unused;
    enum { CUT_OFF, NO_LEADER, ENDED_ELECTION, STALL, OUTAGES };
    for (int outage = 0; outage < OUTAGES; outage++) {
        start(start_event(CHECK_RESUMED, CHECK_TYPE_PROBE, REG_PASSING));
        send(CHECK_OWNER_SEEN, REG_PASSING);
        probe_owned(5, false);
        if (outage == CUT_OFF || outage == NO_LEADER) {
            context.contact.state = outage == NO_LEADER ? REG_CONTACT_LOST : REG_CONTACT_OK;
            assert_int_equal(probe_owned(600, outage == CUT_OFF), REG_PASSING);
            context.contact.state = REG_CONTACT_OK;
        } else {
            context.now_ns += 600 * SECOND;
            context.stalled_ns += outage == STALL ? 600 * SECOND : 0;
            context.contact.interrupted_ms = outage == STALL ? 0 : context.now_ns / (SECOND / 1000);
        }
        assert_int_equal(probe_owned(50, false), REG_PASSING);
        assert_int_equal(probe_owned(10, false), outage == CUT_OFF ? REG_PASSING : REG_CRITICAL);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_event_in_every_phase),
        cmocka_unit_test(an_event_that_needs_no_stalls_ignores_them),
        cmocka_unit_test(a_start_event_selects_the_phase_of_its_definition),
        cmocka_unit_test(moved_checks_and_placeholders_are_probed_soon),
        cmocka_unit_test(a_late_probe_does_not_shift_the_schedule),
        cmocka_unit_test(only_every_other_stalled_probe_is_discarded),
        cmocka_unit_test(thresholds_protect_a_result_and_survive_new_definitions),
        cmocka_unit_test(a_new_definition_never_postpones_a_probe),
        cmocka_unit_test(the_result_of_a_kept_probe_applies),
        cmocka_unit_test(stalls_and_refused_heartbeats_extend_a_ttl),
        cmocka_unit_test(a_saved_ttl_continues),
        cmocka_unit_test(a_failure_ends_only_after_a_recent_confirmation_of_the_owner),
        cmocka_unit_test(a_confirmation_during_a_failure_is_valid_only_briefly),
        cmocka_unit_test(error_responses_stop_the_countdown),
        cmocka_unit_test(a_confirmation_lasts_while_the_target_responds),
        cmocka_unit_test(only_the_start_after_a_registration_confirms_the_owner),
        cmocka_unit_test(thresholds_cause_no_warning_without_the_owner),
        cmocka_unit_test(a_healthy_check_fails_after_a_minute_without_its_owner),
        cmocka_unit_test(an_outage_of_the_registry_is_no_silence_of_the_owner),
        cmocka_unit_test(an_interruption_continues_a_saved_ttl),
        cmocka_unit_test(a_countdown_excludes_stalls_and_ends_with_a_registration),
        cmocka_unit_test(a_restart_or_move_inherits_the_countdown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
