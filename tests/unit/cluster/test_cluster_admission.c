/* cluster/admission.h: the limit of the queue, and the retry times beyond it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/admission.h"

static void the_queue_holds_one_second_with_a_reserve_for_tunnels(void **state)
{
    (void)state;
    struct admission admission = {.cost_us = 1000};
    while (admission_request(&admission, false, 0) == 0) {
    }
    assert_int_equal(admission.queued, 900);
    while (admission_request(&admission, true, 0) == 0) {
    }
    assert_int_equal(admission.queued, 1000);
    admission_dequeue(&admission);
    assert_int_not_equal(admission_request(&admission, false, 0), 0);
    assert_int_equal(admission_request(&admission, true, 0), 0);
}

static void retry_times_are_spaced_evenly(void **state)
{
    (void)state;
    unsigned per_second[61] = {0};
    struct admission admission = {.cost_us = 1000 * ADMISSION_SERVERS_ASKED};
    for (unsigned i = 0; i < 30000; i++) {
        const unsigned delay_ms = admission_request(&admission, false, 5000);
        per_second[delay_ms / 1000] += delay_ms > 0;
    }
    for (unsigned second = 1; second < 29; second++) {
        assert_int_equal(per_second[second], 1000);
    }
    assert_int_equal(per_second[31], 0);
    /* A later burst starts with a short delay again. */
    assert_in_range(admission_request(&admission, false, 100000), 1, 1000);
}

static void a_crowd_beyond_the_maximum_delay_is_still_spread(void **state)
{
    (void)state;
    unsigned per_second[61] = {0};
    struct admission admission = {.cost_us = 1000 * ADMISSION_SERVERS_ASKED};
    for (unsigned i = 0; i < 119000; i++) {
        const unsigned delay_ms = admission_request(&admission, false, 0);
        assert_true(delay_ms <= ADMISSION_DELAY_MAX_MS);
        assert_true(++per_second[delay_ms / 1000] <= 3000);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_queue_holds_one_second_with_a_reserve_for_tunnels),
        cmocka_unit_test(retry_times_are_spaced_evenly),
        cmocka_unit_test(a_crowd_beyond_the_maximum_delay_is_still_spread),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
