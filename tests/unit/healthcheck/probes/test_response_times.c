/* The start and the length of a confirmation, for targets with given response times. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "healthcheck/probes/response_times.h"

#define MS ((uint64_t)1000000)
#define SECOND (1000 * MS)

static struct hc_response_times steady(uint64_t connect_ns, uint64_t total_ns)
{
    struct hc_response_times times = {0};
    for (unsigned i = 0; i < HC_RESPONSE_SAMPLES; i++) {
        hc_response_times_add(&times, connect_ns, total_ns);
    }
    return times;
}

static uint64_t end_ns(const struct hc_response_times *times, uint64_t timeout_ns, bool connected)
{
    return hc_response_times_overdue_ns(times, timeout_ns, connected) +
           hc_response_times_confirmation_ns(times, timeout_ns);
}

static void a_confirmation_ends_within_a_second_of_the_timeout(void **unused)
{
    (void)unused;
    const struct hc_response_times unknown = {0};
    for (uint64_t timeout_ns = 100 * MS; timeout_ns <= 120 * SECOND; timeout_ns += 100 * MS) {
        const struct hc_response_times quick = steady(MS, timeout_ns * 2 / 5);
        const struct hc_response_times slow = steady(MS, timeout_ns - MS);
        assert_in_range(end_ns(&unknown, timeout_ns, true), 0, timeout_ns + SECOND);
        assert_in_range(end_ns(&quick, timeout_ns, true), 0, timeout_ns + SECOND);
        assert_in_range(end_ns(&slow, timeout_ns, false), 0, timeout_ns + SECOND);
    }
}

static void a_usual_response_is_never_overdue_and_always_awaited(void **unused)
{
    (void)unused;
    for (uint64_t usual_ns = MS; usual_ns < 10 * SECOND; usual_ns += 7 * MS) {
        const struct hc_response_times times = steady(usual_ns, usual_ns);
        assert_true(hc_response_times_overdue_ns(&times, 10 * SECOND, false) > usual_ns);
        assert_true(hc_response_times_overdue_ns(&times, 10 * SECOND, true) > usual_ns);
        assert_in_range(hc_response_times_confirmation_ns(&times, 10 * SECOND), usual_ns,
                        10 * SECOND);
    }
}

static void one_slow_response_causes_no_delay_and_two_do(void **unused)
{
    (void)unused;
    struct hc_response_times times = steady(MS, MS);
    hc_response_times_add(&times, MS, 8 * SECOND);
    assert_in_range(end_ns(&times, 10 * SECOND, true), 10 * SECOND, 11 * SECOND);
    assert_true(hc_response_times_confirmation_ns(&times, 10 * SECOND) > 8 * SECOND);
    hc_response_times_add(&times, MS, MS);
    hc_response_times_add(&times, MS, 8 * SECOND);
    assert_true(hc_response_times_overdue_ns(&times, 10 * SECOND, true) > 8 * SECOND);
    for (unsigned i = 0; i < HC_RESPONSE_SAMPLES; i++) {
        hc_response_times_add(&times, MS, MS);
    }
    assert_int_equal(end_ns(&times, 10 * SECOND, true), 10 * SECOND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_confirmation_ends_within_a_second_of_the_timeout),
        cmocka_unit_test(a_usual_response_is_never_overdue_and_always_awaited),
        cmocka_unit_test(one_slow_response_causes_no_delay_and_two_do),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
