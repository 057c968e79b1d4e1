/* The machine of a registration: every event in every phase, for both policies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "client/registration/machine.h"

enum { PHASES = REGISTRATION_DONE + 1 };

static const struct registration_policy library = {.ttl_ms = 15000,
                                                   .read_interval_ms = 10000,
                                                   .has_stamp = true};
static const struct registration_policy supervised = {.read_interval_ms = 5000,
                                                      .has_stamp = true,
                                                      .is_supervised = true};

static const char *const phase_names[] = {"placing", "claiming", "present", "draining",
                                          "standby", "leaving",  "done"};
static const char *const request_names[] = {"-",        "node",    "owner",     "checks", "host",
                                            "register", "renew",   "heartbeat", "fail",   "drain",
                                            "confirm",  "undrain", "stale",     "former", "moved",
                                            "back",     "release", "deregister"};

static struct registration_state machine;
static const struct registration_policy *policy;
static uint64_t now_ms;
static bool has_lost_address;

/* Applies @event, and advances the clock to the next request. */
static struct registration_action step(struct registration_event event)
{
    event.n_servers = 1;
    event.listing.has_checks =
        machine.sent.request == SEND_READ_CHECKS && event.result == RESULT_ACCEPTED;
    event.has_own_address = true;
    event.has_lost_address = has_lost_address && machine.was_registered;
    const struct registration_action action = registration_step(&machine, policy, &event, now_ms);
    now_ms = action.due_ms != REGISTRATION_NEVER ? action.due_ms : now_ms;
    return action;
}

static enum registration_request send_next(void)
{
    return step((struct registration_event){.type = EVENT_DUE}).request;
}

static struct registration_event response(enum registration_result result, enum ownership owner)
{
    return (struct registration_event){
        .type = EVENT_RESPONSE, .result = result, .listing.owner = owner};
}

static struct registration_event event_of(enum registration_event_type type)
{
    return (struct registration_event){.type = type, .deadline_ms = now_ms + 3000};
}

/* Brings the machine into @phase, and sends the first request of that phase. */
static void enter(enum registration_phase phase)
{
    machine = (struct registration_state){.phase = REGISTRATION_PLACING};
    now_ms = 1000000;
    has_lost_address = false;
    enum registration_request request = send_next();
    while (phase != REGISTRATION_PLACING &&
           (machine.phase != REGISTRATION_PRESENT || request == SEND_HEARTBEAT)) {
        const bool is_read = request == SEND_READ_OWNER || request == SEND_READ_CHECKS;
        step(response(is_read ? RESULT_UNKNOWN : RESULT_ACCEPTED, OWNERSHIP_UNKNOWN));
        request = send_next();
    }
    if (phase == REGISTRATION_CLAIMING || phase == REGISTRATION_STANDBY) {
        step(response(RESULT_ACCEPTED,
                      phase == REGISTRATION_STANDBY ? OWNERSHIP_LATER : OWNERSHIP_EARLIER));
    } else if (phase == REGISTRATION_DRAINING) {
        step(event_of(EVENT_DRAIN));
    } else if (phase >= REGISTRATION_LEAVING) {
        step(event_of(EVENT_LEAVE));
    }
    if (phase != REGISTRATION_PLACING && phase != REGISTRATION_PRESENT) {
        send_next();
    }
    if (phase == REGISTRATION_DONE) {
        step(response(RESULT_ACCEPTED, OWNERSHIP_LATER));
    }
    assert_int_equal(machine.phase, phase);
}

struct row {
    struct registration_event event;
    /* For each phase: the next request, preceded by the new phase if it has changed. Before the
     * event, claiming has sent the registration, and the other phases a read. */
    const char *expected[PHASES];
};

#define RESPONSE(name, whose) {EVENT_RESPONSE, .result = (name), .listing.owner = (whose)}

static void check_table(const struct row *rows, size_t count)
{
    unsigned wrong = 0;
    for (size_t i = 0; i < count * PHASES; i++) {
        const enum registration_phase phase = (enum registration_phase)(i % PHASES);
        struct registration_event event = rows[i / PHASES].event;
        char actual[32];
        enter(phase);
        event.deadline_ms = now_ms + 3000;
        if (step(event).is_server_failure) {
            step(event_of(EVENT_FAILURE));
        }
        const bool has_moved = machine.phase != phase;
        (void)snprintf(actual, sizeof actual, "%s%s%s", has_moved ? phase_names[machine.phase] : "",
                       has_moved ? ":" : "", request_names[send_next()]);
        if (strcmp(actual, rows[i / PHASES].expected[phase]) != 0) {
            print_error("row %zu while %s: %s\n", i / PHASES, phase_names[phase], actual);
            wrong++;
        }
    }
    assert_int_equal(wrong, 0);
}

static void the_library_handles_every_event_in_every_phase(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_OWN),
         {"register", "present:heartbeat", "checks", "drain", "claiming:register", "deregister",
          "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_EARLIER),
         {"register", "present:heartbeat", "claiming:register", "checks", "claiming:register",
          "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_LATER),
         {"register", "present:heartbeat", "standby:checks", "checks", "checks", "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_UNSTAMPED),
         {"register", "present:heartbeat", "checks", "checks", "checks", "done:-", "-"}},
        {RESPONSE(RESULT_UNKNOWN, OWNERSHIP_UNKNOWN),
         {"register", "checks", "heartbeat", "checks", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_REFUSED, OWNERSHIP_UNKNOWN),
         {"register", "checks", "heartbeat", "checks", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_FAILED, OWNERSHIP_UNKNOWN),
         {"checks", "checks", "heartbeat", "checks", "checks", "checks", "-"}},
        {{.type = EVENT_FAILURE},
         {"checks", "checks", "heartbeat", "checks", "checks", "checks", "-"}},
        {{.type = EVENT_REPORT}, {"checks", "checks", "checks", "checks", "checks", "checks", "-"}},
        {{.type = EVENT_DRAIN},
         {"draining:checks", "draining:checks", "draining:checks", "checks", "draining:checks",
          "checks", "-"}},
        {{.type = EVENT_RESUME},
         {"checks", "checks", "checks", "present:checks", "checks", "checks", "-"}},
        {{.type = EVENT_LEAVE},
         {"leaving:checks", "leaving:checks", "leaving:checks", "leaving:checks", "leaving:checks",
          "checks", "-"}},
    };
    policy = &library;
    check_table(rows, sizeof rows / sizeof rows[0]);
}

static void rollcall_run_handles_every_event_in_every_phase(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_OWN),
         {"register", "present:checks", "checks", "drain", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_EARLIER),
         {"register", "present:checks", "claiming:register", "checks", "claiming:register",
          "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_HANDED_BACK),
         {"register", "present:checks", "claiming:register", "drain", "claiming:register",
          "deregister", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_LATER),
         {"register", "present:checks", "standby:checks", "checks", "checks", "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_UNSTAMPED),
         {"register", "present:checks", "checks", "drain", "checks", "done:-", "-"}},
        {RESPONSE(RESULT_UNKNOWN, OWNERSHIP_UNKNOWN),
         {"register", "checks", "claiming:register", "checks", "claiming:register", "deregister",
          "-"}},
        {RESPONSE(RESULT_REFUSED, OWNERSHIP_UNKNOWN),
         {"register", "checks", "checks", "checks", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_FAILED, OWNERSHIP_UNKNOWN),
         {"checks", "checks", "checks", "checks", "checks", "checks", "-"}},
        {{.type = EVENT_FAILURE},
         {"checks", "checks", "checks", "checks", "checks", "checks", "-"}},
        {{.type = EVENT_REPORT}, {"checks", "checks", "checks", "checks", "checks", "checks", "-"}},
        {{.type = EVENT_DRAIN},
         {"draining:checks", "draining:checks", "draining:checks", "checks", "draining:checks",
          "checks", "-"}},
        {{.type = EVENT_RESUME},
         {"checks", "checks", "checks", "present:checks", "checks", "checks", "-"}},
        {{.type = EVENT_LEAVE},
         {"leaving:checks", "leaving:checks", "leaving:checks", "leaving:checks", "leaving:checks",
          "checks", "-"}},
    };
    policy = &supervised;
    check_table(rows, sizeof rows / sizeof rows[0]);
}

/* ---- sequences ---- */

/* Responds to the last request, and returns the next one. */
static enum registration_request respond(enum registration_result result,
                                         struct registration_listing listing)
{
    step((struct registration_event){.type = EVENT_RESPONSE, .result = result, .listing = listing});
    return send_next();
}

#define LISTED(...) respond(RESULT_ACCEPTED, (struct registration_listing){__VA_ARGS__})
#define ACCEPTED() LISTED(.owner = OWNERSHIP_UNKNOWN)
#define FOR_BOTH_POLICIES \
    for (policy = &library; policy != NULL; policy = policy == &library ? &supervised : NULL)

static void another_hosts_instance_is_neither_obeyed_nor_changed(void **state)
{
    (void)state;
    static const enum ownership owners[] = {OWNERSHIP_UNSTAMPED, OWNERSHIP_EARLIER,
                                            OWNERSHIP_LATER};
    static const enum registration_request expected[] = {[REGISTRATION_PRESENT] = SEND_REGISTER,
                                                         [REGISTRATION_DRAINING] = SEND_READ_CHECKS,
                                                         [REGISTRATION_STANDBY] = SEND_REGISTER,
                                                         [REGISTRATION_LEAVING] = SEND_NOTHING};
    FOR_BOTH_POLICIES
    {
        for (unsigned phase = REGISTRATION_PRESENT; phase <= REGISTRATION_LEAVING; phase++) {
            for (size_t i = 0; i < sizeof owners / sizeof owners[0]; i++) {
                enter((enum registration_phase)phase);
                assert_int_equal(LISTED(.owner = owners[i], .is_elsewhere = true), SEND_READ_HOST);
                assert_int_equal(ACCEPTED(), expected[phase]);
            }
        }
    }
}

static void a_successor_with_another_address_takes_over_at_an_agent(void **state)
{
    (void)state;
    FOR_BOTH_POLICIES
    {
        enter(REGISTRATION_PRESENT);
        assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .is_elsewhere = true), SEND_READ_HOST);
        respond(RESULT_UNKNOWN, (struct registration_listing){.owner = OWNERSHIP_UNKNOWN});
        assert_int_equal(machine.phase, REGISTRATION_STANDBY);
    }
}

static void a_lost_address_is_replaced_after_an_operators_maintenance(void **state)
{
    (void)state;
    FOR_BOTH_POLICIES
    {
        enter(REGISTRATION_PRESENT);
        has_lost_address = true;
        step(event_of(EVENT_FAILURE));
        assert_int_equal(send_next(), SEND_READ_CHECKS);
        assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_maintenance = true), SEND_READ_CHECKS);
        assert_int_equal(LISTED(.owner = OWNERSHIP_OWN), SEND_REMOVE_MOVED);
        assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
        assert_int_equal(machine.phase, REGISTRATION_PLACING);
    }
}

static void a_stop_keeps_an_operators_maintenance(void **state)
{
    (void)state;
    FOR_BOTH_POLICIES
    {
        enter(REGISTRATION_DRAINING);
        assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_maintenance = true),
                         SEND_CONFIRM_DRAIN);
        assert_int_equal(LISTED(.has_maintenance = true), SEND_READ_CHECKS);
        assert_int_equal(machine.drain.progress, DRAIN_CONFIRMED);
        step(event_of(EVENT_LEAVE));
        assert_int_equal(send_next(), SEND_READ_CHECKS);
        assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_maintenance = true),
                         policy->ttl_ms != 0 ? SEND_FAIL_TTL : SEND_RELEASE);
    }
}

static void a_drain_waits_from_its_confirmation_and_keeps_the_ttl(void **state)
{
    (void)state;
    policy = &library;
    enter(REGISTRATION_DRAINING);
    const uint64_t started_ms = now_ms;
    assert_int_equal(registration_drain_end_ms(&machine, 0), started_ms + 4000);
    assert_int_equal(registration_drain_end_ms(&machine, 5000), started_ms + 5000);
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN), SEND_BEGIN_DRAIN);
    assert_int_equal(ACCEPTED(), SEND_CONFIRM_DRAIN);
    now_ms += 700;
    assert_int_equal(LISTED(.has_drain = true), SEND_READ_CHECKS);
    assert_int_equal(registration_drain_end_ms(&machine, 5000), started_ms + 5700);
    now_ms += library.ttl_ms / 3;
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_drain = true), SEND_HEARTBEAT);
    assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_drain = true), SEND_READ_CHECKS);
}

static void a_drain_that_the_program_survives_is_ended(void **state)
{
    (void)state;
    policy = &supervised;
    enter(REGISTRATION_DRAINING);
    now_ms += 3600000;
    step(event_of(EVENT_RESUME));
    assert_int_equal(send_next(), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_drain = true), SEND_END_DRAIN);
}

static void checks_are_replaced_after_the_maintenance_that_a_registration_kept(void **state)
{
    (void)state;
    policy = &supervised;
    enter(REGISTRATION_PLACING);
    assert_int_equal(
        LISTED(.owner = OWNERSHIP_HANDED_BACK, .has_same_address = true, .has_maintenance = true),
        SEND_REGISTER);
    assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
    now_ms += 3600000;
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN, .has_maintenance = true), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN), SEND_REGISTER);
    assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN), SEND_READ_CHECKS);
}

static void a_drain_that_a_successor_has_inherited_is_ended_once(void **state)
{
    (void)state;
    policy = &library;
    enter(REGISTRATION_DRAINING);
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN), SEND_BEGIN_DRAIN);
    assert_int_equal(ACCEPTED(), SEND_CONFIRM_DRAIN);
    assert_int_equal(LISTED(.has_drain = true), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .has_drain = true), SEND_END_DRAIN);
    step(event_of(EVENT_FAILURE));
    assert_int_equal(send_next(), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .has_drain = true), SEND_END_DRAIN);
    assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .has_drain = true), SEND_READ_CHECKS);
}

static void a_standby_takes_back_an_instance_that_its_owner_does_not_confirm(void **state)
{
    (void)state;
    policy = &supervised;
    enter(REGISTRATION_STANDBY);
    for (unsigned round = 0; round < 2; round++) {
        assert_int_equal(LISTED(.owner = OWNERSHIP_LATER), SEND_READ_CHECKS);
        for (unsigned second = 0; second < 12; second++) {
            assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .is_unconfirmed = true),
                             SEND_READ_CHECKS);
        }
    }
    assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .has_drain = true), SEND_REGISTER);
}

static void a_stop_waits_for_no_server_if_no_registration_was_sent(void **state)
{
    (void)state;
    policy = &library;
    enter(REGISTRATION_PLACING);
    step(event_of(EVENT_LEAVE));
    assert_int_equal(send_next(), SEND_READ_CHECKS);
    step(event_of(EVENT_FAILURE));
    assert_int_equal(machine.phase, REGISTRATION_DONE);
}

static void a_host_that_is_replaced_again_pauses(void **state)
{
    (void)state;
    policy = &supervised;
    enter(REGISTRATION_PRESENT);
    assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .is_elsewhere = true), SEND_READ_HOST);
    assert_int_equal(ACCEPTED(), SEND_REGISTER);
    assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
    assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .is_elsewhere = true), SEND_READ_HOST);
    const uint64_t replaced_ms = now_ms;
    assert_int_equal(ACCEPTED(), SEND_READ_CHECKS);
    assert_int_equal(now_ms - replaced_ms, 30000);
}

static void a_failing_instance_is_read_each_second_for_five_minutes(void **state)
{
    (void)state;
    policy = &supervised;
    enter(REGISTRATION_PRESENT);
    const uint64_t start_ms = now_ms;
    for (unsigned second = 1; second <= 300; second++) {
        LISTED(.owner = OWNERSHIP_OWN, .is_critical = true);
        assert_int_equal(now_ms - start_ms, second * 1000);
    }
    assert_int_equal(LISTED(.owner = OWNERSHIP_OWN), SEND_READ_OWNER);
    assert_int_equal(now_ms - start_ms, 305000);
}

static void a_process_does_not_yield_to_the_next_host_at_its_lost_address(void **state)
{
    (void)state;
    FOR_BOTH_POLICIES
    {
        for (unsigned standby = 0; standby <= 1; standby++) {
            enter(standby ? REGISTRATION_STANDBY : REGISTRATION_PRESENT);
            has_lost_address = true;
            for (unsigned i = 0; i < 4 && machine.phase != REGISTRATION_PLACING; i++) {
                assert_int_equal(LISTED(.owner = OWNERSHIP_LATER, .has_same_address = true),
                                 SEND_READ_CHECKS);
            }
            assert_int_equal(machine.phase, REGISTRATION_PLACING);
        }
    }
}

static void only_the_read_that_logs_a_failed_start_needs_the_newest_output(void **state)
{
    (void)state;
    policy = &supervised;
    enter(REGISTRATION_PRESENT);
    struct registration_event failing = response(RESULT_ACCEPTED, OWNERSHIP_OWN);
    failing.listing.is_critical = failing.listing.has_output = true;
    bool needs_output = false;
    for (unsigned second = 0; second < 30; second++) {
        assert_int_equal(step(failing).notice == NOTICE_NOT_PASSING_YET, needs_output);
        needs_output = step(event_of(EVENT_DUE)).needs_newest_output;
    }
    assert_int_equal(machine.health, HEALTH_NOT_PASSING_YET);
}

/* ---- a property ---- */

static bool one_in(struct rng *rng, unsigned odds)
{
    return rng_below(rng, odds) == 0;
}

/* A registry that always gives the same response, or accepts only the writes, must not receive
 * requests without a pause. */
static void no_response_causes_a_busy_loop(void **state)
{
    (void)state;
    static const enum registration_result results[] = {
        RESULT_ACCEPTED, RESULT_ACCEPTED, RESULT_UNKNOWN, RESULT_REFUSED, RESULT_FAILED};
    for (uint64_t seed = 0; seed < 20000; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        policy = one_in(&rng, 2) ? &library : &supervised;
        enter((enum registration_phase)rng_below(&rng, REGISTRATION_DONE));
        has_lost_address = one_in(&rng, 4);
        machine.former_server = one_in(&rng, 4) ? 7 : 0; /* no request reaches that server */
        const enum registration_result read = results[rng_below(&rng, 5)];
        const enum registration_result write = results[rng_below(&rng, 5)];
        struct registration_listing listing = {
            .owner = (enum ownership)(1 + rng_below(&rng, OWNERSHIP_LATER))};
        listing.has_same_address = one_in(&rng, 2);
        listing.is_elsewhere = !listing.has_same_address && one_in(&rng, 2);
        listing.has_drain = one_in(&rng, 2);
        listing.has_maintenance = one_in(&rng, 2);
        listing.has_expired_ttl = listing.is_critical = one_in(&rng, 4);
        listing.is_unconfirmed = one_in(&rng, 4);
        const uint64_t start_ms = now_ms;
        for (unsigned i = 0; i < 200 && machine.phase != REGISTRATION_DONE; i++) {
            const enum registration_request request = machine.sent.request;
            const bool is_read = request <= SEND_READ_HOST || request == SEND_CONFIRM_DRAIN;
            struct registration_event event = response(is_read ? read : write, OWNERSHIP_UNKNOWN);
            if (is_read && read == RESULT_ACCEPTED) {
                event.listing = request != SEND_READ_OWNER
                                    ? listing
                                    : (struct registration_listing){
                                          .owner = listing.owner,
                                          .has_same_address = listing.has_same_address,
                                          .is_elsewhere = listing.is_elsewhere};
            }
            if (step(event).is_server_failure) {
                step(event_of(EVENT_FAILURE));
            }
            send_next();
        }
        if (machine.phase != REGISTRATION_DONE && now_ms - start_ms < 3000) {
            fail_msg("seed %u repeats %s while %s", (unsigned)seed,
                     request_names[machine.sent.request], phase_names[machine.phase]);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_library_handles_every_event_in_every_phase),
        cmocka_unit_test(rollcall_run_handles_every_event_in_every_phase),
        cmocka_unit_test(another_hosts_instance_is_neither_obeyed_nor_changed),
        cmocka_unit_test(a_successor_with_another_address_takes_over_at_an_agent),
        cmocka_unit_test(a_lost_address_is_replaced_after_an_operators_maintenance),
        cmocka_unit_test(a_stop_keeps_an_operators_maintenance),
        cmocka_unit_test(a_drain_waits_from_its_confirmation_and_keeps_the_ttl),
        cmocka_unit_test(a_drain_that_the_program_survives_is_ended),
        cmocka_unit_test(checks_are_replaced_after_the_maintenance_that_a_registration_kept),
        cmocka_unit_test(a_drain_that_a_successor_has_inherited_is_ended_once),
        cmocka_unit_test(a_standby_takes_back_an_instance_that_its_owner_does_not_confirm),
        cmocka_unit_test(a_stop_waits_for_no_server_if_no_registration_was_sent),
        cmocka_unit_test(a_host_that_is_replaced_again_pauses),
        cmocka_unit_test(a_failing_instance_is_read_each_second_for_five_minutes),
        cmocka_unit_test(a_process_does_not_yield_to_the_next_host_at_its_lost_address),
        cmocka_unit_test(only_the_read_that_logs_a_failed_start_needs_the_newest_output),
        cmocka_unit_test(no_response_causes_a_busy_loop)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
