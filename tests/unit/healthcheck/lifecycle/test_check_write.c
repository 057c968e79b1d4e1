/* The write machine of a check: every event in every state, and a model of the store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "healthcheck/lifecycle/check_row.h"

/* The store has the status passing in each of these states. */
enum state {
    NO_RESULT,
    WRITTEN,  /* the result equals the row */
    DEFERRED, /* only the output differs */
    QUEUED,   /* the result is critical */
    PROPOSED,
    UNKNOWN, /* that proposal may still be applied, and the result is passing again */
    STATES
};

enum { EVENTS = WRITE_UNKNOWN + 1 };

static struct check_write machine;

static struct check_write_actions send(enum check_write_event_kind kind,
                                       enum reg_status status,
                                       const char *output)
{
    const struct check_write_event event = {kind, check_report_of(status, slice_str(output))};
    return check_write_step(&machine, &event);
}

static void enter(enum state state)
{
    machine = (struct check_write){0};
    send(WRITE_ROW, REG_PASSING, "stored");
    if (state != NO_RESULT) {
        send(WRITE_RESULT, state >= QUEUED ? REG_CRITICAL : REG_PASSING,
             state == WRITTEN ? "stored" : "new");
    }
    if (state >= PROPOSED) {
        send(WRITE_SUBMITTED, REG_PASSING, "");
    }
    if (state == UNKNOWN) {
        send(WRITE_RESULT, REG_PASSING, "stored");
        send(WRITE_UNKNOWN, REG_PASSING, "");
    }
}

static void describe(struct check_write_actions actions, char text[32])
{
    static const char *const phases[] = {"clean", "due", "proposed"};
    const char *change = actions.keep_text ? "K" : actions.drop_text ? "D" : "";
    (void)snprintf(text, 32, "%s %s%s%s%s%s%s", phases[machine.phase], change,
                   actions.enqueue ? "Q" : "", actions.start_flush_timer ? "T" : "",
                   actions.stop_flush_timer ? "S" : "", actions.release_waiters ? "R" : "",
                   machine.has_result ? "" : "-");
}

/* Each entry has the next phase and the actions: Keep or Drop the text, enQueue, start the flush
 * Timer, Stop it, Release the heartbeats. A dash means that the check has no result. Results and
 * rows have the status warning. Without an entry, the event has no action. */
static const char *const transitions[STATES][EVENTS] = {
    [NO_RESULT] =
        {[WRITE_RESULT] = "due KQ", [WRITE_ROW] = "clean D-", [WRITE_FOREIGN_ROW] = "clean D-"},
    [WRITTEN] =
        {[WRITE_RESULT] = "due KQ", [WRITE_ROW] = "due KQ", [WRITE_FOREIGN_ROW] = "clean D-"},
    [DEFERRED] = {[WRITE_RESULT] = "due KQ",
                  [WRITE_ROW] = "due Q",
                  [WRITE_FOREIGN_ROW] = "clean D-",
                  [WRITE_FLUSH] = "due Q"},
    [QUEUED] =
        {[WRITE_RESULT] = "due K", [WRITE_SUBMITTED] = "proposed S", [WRITE_SKIPPED] = "clean R"},
    [PROPOSED] = {[WRITE_RESULT] = "proposed K",
                  [WRITE_APPLIED] = "clean DR",
                  [WRITE_OVERTAKEN] = "due Q",
                  [WRITE_REFUSED] = "clean R",
                  [WRITE_FAILED] = "due Q",
                  [WRITE_UNKNOWN] = "due Q"},
    [UNKNOWN] =
        {[WRITE_RESULT] = "due K", [WRITE_SUBMITTED] = "proposed S", [WRITE_SKIPPED] = "clean R"},
};

static void every_event_in_every_state(void **unused)
{
    (void)unused;
    for (int state = 0; state < STATES; state++) {
        for (int kind = 0; kind < EVENTS; kind++) {
            char unchanged[32];
            char actual[32];
            enter((enum state)state);
            const char *expected = transitions[state][kind];
            describe((struct check_write_actions){0}, unchanged);
            describe(send((enum check_write_event_kind)kind, REG_WARNING, "other"), actual);
            if (strcmp(actual, expected == NULL ? unchanged : expected) != 0) {
                fail_msg("state %d, event %d: \"%s\"", state, kind, actual);
            }
        }
    }
}

static void an_output_waits_for_the_flush_timer_unless_it_is_needed(void **unused)
{
    (void)unused;
    enter(WRITTEN);
    assert_true(send(WRITE_RESULT, REG_PASSING, "new").start_flush_timer);
    assert_false(send(WRITE_RESULT, REG_PASSING, "newer").start_flush_timer);
    assert_int_equal(check_write_wait_for(&machine), WRITE_WAIT_NONE);
    send(WRITE_EXPEDITE, REG_PASSING, "");
    assert_true(send(WRITE_RESULT, REG_PASSING, "newest").enqueue);

    enter(WRITTEN);
    machine.writes_every_output = true;
    assert_true(send(WRITE_RESULT, REG_PASSING, "new").enqueue);

    enter(NO_RESULT);
    send(WRITE_ROW, REG_CRITICAL, "");
    assert_true(send(WRITE_RESULT, REG_CRITICAL, "the reason").enqueue);
}

static void a_heartbeat_waits_for_the_proposal_of_its_status(void **unused)
{
    (void)unused;
    enter(PROPOSED);
    send(WRITE_RESULT, REG_CRITICAL, "newer");
    assert_int_equal(check_write_wait_for(&machine), WRITE_WAIT_CURRENT);
    machine.writes_every_output = true;
    assert_int_equal(check_write_wait_for(&machine), WRITE_WAIT_NEXT);
    assert_false(check_write_is_outdated(&machine));

    enter(PROPOSED);
    send(WRITE_RESULT, REG_PASSING, "stored");
    assert_int_equal(check_write_wait_for(&machine), WRITE_WAIT_NEXT);
    assert_true(check_write_is_outdated(&machine));
    assert_true(send(WRITE_FAILED, REG_PASSING, "").release_waiters);
}

/* Whenever the machine would acknowledge a heartbeat, the store has its status, and no earlier
 * proposal can replace it. */
static void an_acknowledged_status_is_stored(void **unused)
{
    (void)unused;
    static const enum check_write_event_kind replies[] = {WRITE_APPLIED, WRITE_FAILED,
                                                          WRITE_UNKNOWN};
    struct rng rng;
    enum reg_status stored = REG_PASSING;
    bool may_change = false;
    unsigned n_acknowledged = 0;
    rng_seed(&rng, 1);
    enter(WRITTEN);
    for (int i = 0; i < 100000; i++) {
        if (rng_below(&rng, 4) == 0) {
            send(WRITE_RESULT, (enum reg_status)rng_below(&rng, 3), i % 2 == 0 ? "a" : "b");
        } else if (machine.phase == WRITE_DUE) {
            assert_true(machine.has_text || !check_write_is_due(&machine));
            send(check_write_is_due(&machine) ? WRITE_SUBMITTED : WRITE_SKIPPED, REG_PASSING, "");
        } else if (machine.phase == WRITE_PROPOSED) {
            const enum check_write_event_kind reply = replies[rng_below(&rng, 3)];
            stored = reply == WRITE_APPLIED ? machine.proposed.status : stored;
            may_change = reply == WRITE_FAILED ? may_change : reply == WRITE_UNKNOWN;
            send(reply, REG_PASSING, "");
        } else {
            send(WRITE_FLUSH, REG_PASSING, "");
        }
        if (check_write_wait_for(&machine) == WRITE_WAIT_NONE) {
            assert_int_equal(stored, machine.newest.status);
            assert_false(may_change);
            n_acknowledged++;
        } else {
            assert_int_not_equal(machine.phase, WRITE_CLEAN);
        }
    }
    assert_true(n_acknowledged > 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_event_in_every_state),
        cmocka_unit_test(an_output_waits_for_the_flush_timer_unless_it_is_needed),
        cmocka_unit_test(a_heartbeat_waits_for_the_proposal_of_its_status),
        cmocka_unit_test(an_acknowledged_status_is_stored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
