/* The rule of base/net/tcp_progress_posix.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/net/tcp_progress.h"

enum { CHECKS_MAX = 1000, NEVER = 0, LAST_CHECK = 8 };

/* Returns the number of the check that finds a stall, or NEVER. Before every @period-th check,
 * *@counter grows; it points into @activity, and may be NULL. */
static unsigned stalled_check(struct tcp_activity *activity, uint64_t *counter, unsigned period)
{
    struct tcp_progress progress = {0};
    for (unsigned check = 1; check <= CHECKS_MAX; check++) {
        if (counter != NULL && check % period == 0) {
            ++*counter;
        }
        if (tcp_progress_step(&progress, activity, (uint64_t)check * TCP_PROGRESS_CHECK_MS)) {
            return check;
        }
    }
    return NEVER;
}

static void an_idle_connection_needs_responses_to_its_probes(void **state)
{
    struct tcp_activity activity = {.segments = 1, .is_established = true};
    (void)state;
    assert_int_equal(stalled_check(&activity, NULL, 0), LAST_CHECK);
    assert_int_equal(stalled_check(&activity, &activity.received, 7), NEVER);
}

static void sent_data_needs_acknowledgments_whatever_else_arrives(void **state)
{
    struct tcp_activity activity = {.segments = 1, .is_established = true, .unacknowledged = true};
    (void)state;
    assert_int_equal(stalled_check(&activity, &activity.received, 1), LAST_CHECK);
    assert_int_equal(stalled_check(&activity, &activity.delivered, 7), NEVER);
}

static void a_peer_that_does_not_read_needs_only_to_respond_to_window_probes(void **state)
{
    struct tcp_activity activity = {
        .segments = 1, .is_established = true, .unacknowledged = true, .is_window_closed = true};
    (void)state;
    activity.probes = 1;
    assert_int_equal(stalled_check(&activity, NULL, 0), NEVER);
    activity.probes = 2;
    assert_int_equal(stalled_check(&activity, NULL, 0), LAST_CHECK);
}

static void there_is_no_deadline_without_counters_or_a_connection(void **state)
{
    (void)state;
    assert_int_equal(stalled_check(&(struct tcp_activity){.is_established = true}, NULL, 0), NEVER);
    assert_int_equal(stalled_check(&(struct tcp_activity){.segments = 1}, NULL, 0), NEVER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_connection_needs_responses_to_its_probes),
        cmocka_unit_test(sent_data_needs_acknowledgments_whatever_else_arrives),
        cmocka_unit_test(a_peer_that_does_not_read_needs_only_to_respond_to_window_probes),
        cmocka_unit_test(there_is_no_deadline_without_counters_or_a_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
