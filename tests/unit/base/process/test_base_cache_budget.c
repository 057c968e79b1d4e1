/* base/: the memory that several caches share, and the recognition of recurring keys. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/process/cache_budget.h"

enum { TOTAL = 64 * 1024, SHARED = TOTAL / 8 * 7, CACHES = 64 };

/* Grows or shrinks a cache to its limit. */
static void fill(struct cache_budget *budget, uint64_t *size)
{
    (void)cache_budget_update(budget, size, cache_budget_update(budget, size, *size));
    assert_in_range(cache_budget_used(budget), 0, TOTAL);
}

static void busy_caches_approach_equal_shares_within_the_total(void **state)
{
    struct cache_budget *budget = cache_budget_new(TOTAL);
    uint64_t sizes[CACHES] = {0};
    (void)state;
    fill(budget, &sizes[0]);
    assert_int_equal(sizes[0], SHARED);
    for (size_t i = 0; i < (size_t)CACHES * CACHES; i++) {
        fill(budget, &sizes[i % CACHES]);
    }
    for (size_t i = 0; i < CACHES; i++) {
        assert_int_equal(sizes[i], SHARED / CACHES);
        if (i > 0) {
            (void)cache_budget_update(budget, &sizes[i], 0);
        }
    }
    fill(budget, &sizes[0]);
    assert_int_equal(cache_budget_used(budget), SHARED);
    cache_budget_free(budget);
}

static void only_repeated_keys_recur(void **state)
{
    enum { KEYS = 20000 };
    struct cache_budget *budget = cache_budget_new(TOTAL);
    unsigned recurring[2] = {0, 0};
    (void)state;
    for (uint64_t i = 0; i < (uint64_t)2 * KEYS; i++) {
        recurring[i / KEYS] += cache_budget_recurs(budget, hash64_mix(hash64_mix(i % KEYS + 1)));
    }
    assert_in_range(recurring[0], 0, KEYS / 1000);
    assert_in_range(recurring[1], KEYS * 95 / 100, KEYS);
    cache_budget_free(budget);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(busy_caches_approach_equal_shares_within_the_total),
        cmocka_unit_test(only_repeated_keys_recur),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
