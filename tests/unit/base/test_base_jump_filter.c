/* The filter that keeps a wrong wall clock from causing irreversible actions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/jump_filter.h"

#define SECOND_NS INT64_C(1000000000)

static void forward_jumps_apply_after_an_hour(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        int64_t steady_s, wall_s, confirmed_s;
    } steps[] = {
        {"the first reading is trusted", 0, 100000, 100000},
        {"a small step applies at once", 10, 100050, 100050},
        {"a jump is ignored", 20, 900000, 100060},
        {"time goes on meanwhile", 3000, 902980, 103040},
        {"the clock is corrected", 3010, 103050, 103050},
        {"a second jump starts its own hour", 3020, 203060, 103060},
        {"the hour of the first jump is over", 3700, 203740, 103740},
        {"only the part that has lasted is confirmed", 6620, 906660, 206660},
        {"the rest is confirmed an hour later", 10220, 910260, 910260},
        {"a backward step applies at once", 10230, 5, 5},
    };
    struct jump_filter filter = {.started = false};
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        const int64_t wall_ns = steps[i].wall_s * SECOND_NS;
        const int64_t steady_ns = steps[i].steady_s * SECOND_NS;
        (void)jump_filter_update(&filter, wall_ns, steady_ns); /* the time is tested below */
        if (jump_filter_time(&filter, wall_ns, steady_ns) != steps[i].confirmed_s * SECOND_NS) {
            fail_msg("%s", steps[i].name);
        }
    }
}

static void the_result_is_never_later_than_the_wall_clock(void **state)
{
    (void)state;
    static const int64_t values[] = {INT64_MIN, -1, 0, JUMP_CONFIRM_NS, INT64_MAX};
    enum { COUNT = sizeof values / sizeof values[0] };
    struct jump_filter filter = {.started = false};
    for (int i = 0; i < COUNT * COUNT; i++) {
        const int64_t wall_ns = values[i % COUNT];
        const int64_t steady_ns = values[i / COUNT];
        (void)jump_filter_update(&filter, wall_ns, steady_ns); /* the time is tested below */
        assert_true(jump_filter_time(&filter, wall_ns, steady_ns) <= wall_ns);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(forward_jumps_apply_after_an_hour),
        cmocka_unit_test(the_result_is_never_later_than_the_wall_clock),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
