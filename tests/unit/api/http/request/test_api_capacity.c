/* The accounting of the reserve for sessions and locks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/http/request/capacity.h"

enum { MIB = 1024 * 1024, LIMIT = 16 * MIB, RESERVE = MIB };

static const struct growth session = {.locks = 200, .live = 1};

/* Reports a state of @size bytes often enough for the baseline to be set. */
static void settle_at(struct capacity *capacity, uint64_t size)
{
    for (int i = 0; i < 5; i++) {
        capacity_update(capacity, &(struct capacity_sample){.state = size, .state_max = LIMIT});
    }
}

static void the_reserve_begins_where_growth_stopped(void **state)
{
    (void)state;
    struct capacity capacity = {.n_full = 0};
    const uint64_t overshot = UINT64_C(10) * LIMIT;
    settle_at(&capacity, overshot);
    assert_null(capacity_admit(&capacity, &session));
    settle_at(&capacity, overshot + RESERVE);
    assert_non_null(capacity_admit(&capacity, &session));
    settle_at(&capacity, overshot + RESERVE / 2);
    assert_null(capacity_admit(&capacity, &session));

    /* Deletes do not enlarge the reserve while the state exceeds the limit. */
    settle_at(&capacity, LIMIT + 1);
    settle_at(&capacity, LIMIT + 1 + RESERVE);
    assert_non_null(capacity_admit(&capacity, &session));
}

static void the_reserve_is_limited_between_two_samples(void **state)
{
    (void)state;
    struct capacity capacity = {.n_full = 0};
    settle_at(&capacity, LIMIT + 1);
    for (uint64_t i = 0; i < RESERVE / session.locks; i++) {
        assert_null(capacity_admit(&capacity, &session));
    }
    assert_non_null(capacity_admit(&capacity, &session));
    assert_null(capacity_admit(&capacity, &(struct growth){.sets_keys = true}));
}

static void claims_of_freed_bytes_cannot_grow_the_state_without_limit(void **state)
{
    (void)state;
    struct capacity capacity = {.n_full = 0};
    const struct growth rename = {.added = 1000, .freed = 1000, .sets_keys = true};
    settle_at(&capacity, LIMIT + 1);
    assert_null(capacity_admit(&capacity, &rename));
    settle_at(&capacity, UINT64_C(2) * LIMIT);
    assert_non_null(capacity_admit(&capacity, &rename));
    assert_null(capacity_admit(&capacity, &(struct growth){.freed = 1000}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_reserve_begins_where_growth_stopped),
        cmocka_unit_test(the_reserve_is_limited_between_two_samples),
        cmocka_unit_test(claims_of_freed_bytes_cannot_grow_the_state_without_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
