/* The machine of a registration: every event in every phase, for both policies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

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
static const char *const request_names[] = {"-",     "node",      "owner", "checks",    "register",
                                            "renew", "heartbeat", "drain", "confirm",   "undrain",
                                            "stale", "former",    "back",  "deregister"};

static struct registration_state machine;
static const struct registration_policy *policy;
static uint64_t now_ms;

/* Applies @event, and advances the clock to the next request. */
static struct registration_action step(struct registration_event event)
{
    event.n_servers = 1;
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
    /* For each phase: the next request, preceded by the new phase if it has changed. */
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
        /* placing and claiming have sent the registration, and the other phases a read */
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_OWN),
         {"present:heartbeat", "present:heartbeat", "owner", "drain", "claiming:register",
          "deregister", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_EARLIER),
         {"present:heartbeat", "present:heartbeat", "claiming:register", "owner",
          "claiming:register", "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_LATER),
         {"present:heartbeat", "present:heartbeat", "standby:checks", "owner", "checks", "done:-",
          "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_UNSTAMPED),
         {"present:heartbeat", "present:heartbeat", "owner", "drain", "checks", "done:-", "-"}},
        {RESPONSE(RESULT_UNKNOWN, OWNERSHIP_UNKNOWN),
         {"register", "owner", "heartbeat", "owner", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_REFUSED, OWNERSHIP_UNKNOWN),
         {"register", "owner", "heartbeat", "owner", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_FAILED, OWNERSHIP_UNKNOWN),
         {"register", "owner", "heartbeat", "owner", "checks", "owner", "-"}},
        {{.type = EVENT_FAILURE},
         {"register", "owner", "heartbeat", "owner", "checks", "owner", "-"}},
        {{.type = EVENT_ADDRESS_LOST},
         {"register", "owner", "placing:register", "owner", "checks", "owner", "-"}},
        {{.type = EVENT_REPORT}, {"register", "owner", "owner", "owner", "checks", "owner", "-"}},
        {{.type = EVENT_DRAIN},
         {"draining:owner", "draining:owner", "draining:owner", "owner", "draining:owner", "owner",
          "-"}},
        {{.type = EVENT_LEAVE},
         {"leaving:owner", "leaving:owner", "leaving:owner", "leaving:owner", "leaving:owner",
          "owner", "-"}},
    };
    policy = &library;
    check_table(rows, sizeof rows / sizeof rows[0]);
}

static void rollcall_run_handles_every_event_in_every_phase(void **state)
{
    (void)state;
    static const struct row rows[] = {
        /* claiming has sent the registration, and the other phases a read */
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_OWN),
         {"register", "present:checks", "checks", "drain", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_EARLIER),
         {"register", "present:checks", "claiming:register", "checks", "claiming:register",
          "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_HANDED_BACK),
         {"register", "present:checks", "claiming:register", "drain", "claiming:register",
          "deregister", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_LATER),
         {"register", "present:checks", "standby:owner", "checks", "owner", "done:-", "-"}},
        {RESPONSE(RESULT_ACCEPTED, OWNERSHIP_UNSTAMPED),
         {"register", "present:checks", "checks", "drain", "owner", "done:-", "-"}},
        {RESPONSE(RESULT_UNKNOWN, OWNERSHIP_UNKNOWN),
         {"register", "checks", "claiming:register", "checks", "claiming:register", "deregister",
          "-"}},
        {RESPONSE(RESULT_REFUSED, OWNERSHIP_UNKNOWN),
         {"register", "checks", "checks", "checks", "claiming:register", "deregister", "-"}},
        {RESPONSE(RESULT_FAILED, OWNERSHIP_UNKNOWN),
         {"checks", "checks", "checks", "checks", "owner", "checks", "-"}},
        {{.type = EVENT_FAILURE}, {"checks", "checks", "checks", "checks", "owner", "checks", "-"}},
        {{.type = EVENT_ADDRESS_LOST},
         {"checks", "checks", "placing:checks", "checks", "owner", "checks", "-"}},
        {{.type = EVENT_REPORT}, {"checks", "checks", "checks", "checks", "owner", "checks", "-"}},
        {{.type = EVENT_DRAIN},
         {"draining:checks", "draining:checks", "draining:checks", "checks", "draining:checks",
          "checks", "-"}},
        {{.type = EVENT_LEAVE},
         {"leaving:checks", "leaving:checks", "leaving:checks", "leaving:checks", "leaving:checks",
          "checks", "-"}},
    };
    policy = &supervised;
    check_table(rows, sizeof rows / sizeof rows[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_library_handles_every_event_in_every_phase),
        cmocka_unit_test(rollcall_run_handles_every_event_in_every_phase)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
