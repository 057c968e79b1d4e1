/* Tests the ages that the log clock measures. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock_boot.h"
#include "registry/core/age.h"
#include "registry/history/history.h"
#include "tests/support/store.h"

#define MS_NS INT64_C(1000000)
#define DAY_MS INT64_C(86400000)
#define START_MS (20000 * DAY_MS)

enum { STEP_MS = 2000, ENTRIES = 3000 };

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

/* Applies an entry STEP_MS after the previous one, and returns its index. */
static uint64_t tick(int64_t wall_ms)
{
    struct buf command = BUF_INIT;
    reg_command_history(&command, &(struct reg_history_op){.verb = REG_HISTORY_NOOP});
    const struct reg_result result =
        test_store_apply_after(&store, &command, wall_ms * MS_NS, STEP_MS * MS_NS);
    buf_fini(&command);
    return result.index;
}

static struct reg_age age_of(uint64_t index, int64_t date_ms, int64_t wall_ms)
{
    reg_read_begin(store.rd);
    const struct reg_age age = reg_age(store.rd, index, date_ms * MS_NS, wall_ms * MS_NS);
    reg_read_end(store.rd);
    return age;
}

static void limits_enclose_the_age_whatever_the_wall_clocks_show(void **state)
{
    (void)state;
    static uint64_t indexes[ENTRIES];
    for (int64_t i = 0; i < ENTRIES; i++) {
        indexes[i] = tick(START_MS + (i % 3 - 1) * DAY_MS);
    }
    const uint64_t start_ms = clock_boot_ms();
    test_store_reopen(&store, true);
    for (int64_t i = 0; i < ENTRIES; i++) {
        const int64_t real_ms = (ENTRIES - 1 - i) * STEP_MS;
        const struct reg_age age = age_of(indexes[i], START_MS, START_MS + (i % 5 - 2) * DAY_MS);
        const int64_t running_ms = (int64_t)(clock_boot_ms() - start_ms);
        assert_in_range(age.min_ms, real_ms * 90 / 100, real_ms + running_ms);
        assert_in_range(age.max_ms, real_ms, real_ms * 110 / 100 + STEP_MS + running_ms);
    }
}

static void clock_runs_between_entries(void **state)
{
    (void)state;
    const uint64_t index = tick(START_MS);
    for (const uint64_t until_ms = clock_boot_ms() + 2; clock_boot_ms() < until_ms;) {
    }
    assert_true(age_of(index, START_MS, START_MS).min_ms > 0);
}

static void changes_before_the_first_mark_have_the_age_of_their_date(void **state)
{
    (void)state;
    const uint64_t index = reg_published_index(store.reg);
    assert_int_equal(age_of(index, START_MS, START_MS + DAY_MS).min_ms, DAY_MS);
    tick(START_MS);
    tick(START_MS);
    assert_int_equal(age_of(index, START_MS, START_MS + DAY_MS).min_ms, DAY_MS);
    assert_int_equal(age_of(index, START_MS, START_MS - DAY_MS).max_ms, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(limits_enclose_the_age_whatever_the_wall_clocks_show,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(clock_runs_between_entries, set_up, tear_down),
        cmocka_unit_test_setup_teardown(changes_before_the_first_mark_have_the_age_of_their_date,
                                        set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
