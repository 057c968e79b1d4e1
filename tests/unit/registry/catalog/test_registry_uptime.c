/* Tests the uptime marks, by which deregistration timers survive restarts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/catalog/uptime.h"
#include "tests/support/store.h"

#define SECOND_NS ((int64_t)1000000000)

enum { STEP_MS = 2000, STEP_MAX_MS = 2 * STEP_MS, DAY_S = 86400 };

static struct test_store store;

static int set_up(void **state)
{
    (void)state;
    test_store_open(&store);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* Records a mark @passed_ms after the previous entry, and returns its index. */
static uint64_t mark(int64_t wall_s, int64_t passed_ms)
{
    struct buf command = BUF_INIT;
    reg_command_uptime(&command, STEP_MAX_MS);
    const struct reg_result result =
        test_store_apply_after(&store, &command, wall_s * SECOND_NS, passed_ms * 1000000);
    buf_fini(&command);
    assert_int_equal(result.status, 0);
    return result.index;
}

static uint64_t since_ms(uint64_t index)
{
    reg_read_begin(store.rd);
    const uint64_t ms = reg_uptime_since_ms(store.rd, index);
    reg_read_end(store.rd);
    return ms;
}

static void wall_clock_and_outages_do_not_count(void **state)
{
    (void)state;
    assert_int_equal(since_ms(1), 0);
    const uint64_t first = mark(0, 0);
    const uint64_t second = mark(DAY_S, STEP_MS);
    assert_int_equal(since_ms(first), STEP_MS);
    test_store_reopen(&store, true);
    mark(DAY_S + DAY_S, 0);
    assert_int_equal(since_ms(first), STEP_MS);
    const uint64_t last = mark(0, (int64_t)100 * STEP_MS); /* there was no leader */
    assert_int_equal(since_ms(second), STEP_MAX_MS);
    assert_int_equal(since_ms(last + 1), 0);
}

static void thinned_marks_stay_close_and_never_run_ahead(void **state)
{
    (void)state;
    enum { MARKS = 1500 };
    static uint64_t indexes[MARKS];
    for (unsigned i = 0; i < MARKS; i++) {
        indexes[i] = mark(0, STEP_MS);
    }
    for (unsigned i = 0; i < MARKS; i++) {
        const uint64_t real_ms = (uint64_t)(MARKS - 1 - i) * STEP_MS;
        assert_in_range(since_ms(indexes[i]), real_ms * 85 / 100, real_ms);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(wall_clock_and_outages_do_not_count, set_up, tear_down),
        cmocka_unit_test_setup_teardown(thinned_marks_stay_close_and_never_run_ahead, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
