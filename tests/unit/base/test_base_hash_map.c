/* base/hash_map.c, compared with an array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash_map.h"
#include "base/rand.h"

enum { KEYS = 3000, ROUNDS = 40 };

/* The keys differ only in their high bits, and the first is 0. */
static uint64_t key_of(uint64_t i)
{
    return i << 40;
}

static void a_map_returns_the_last_value_of_each_key(void **state)
{
    struct hash_map map = {0};
    struct rng rng;
    (void)state;
    rng_seed(&rng, 34);
    for (unsigned round = 0; round < ROUNDS; round++) {
        uint64_t expected[KEYS] = {0};
        size_t len = 0;
        const uint64_t writes = rng_below(&rng, round % 2 == 0 ? 20 : 2 * KEYS);
        for (uint64_t value = 1; value <= writes; value++) {
            const uint64_t i = rng_below(&rng, KEYS);
            assert_int_equal(hash_map_put(&map, key_of(i), value), expected[i] == 0);
            len += expected[i] == 0;
            expected[i] = value;
        }
        for (uint64_t i = 0; i < KEYS; i++) {
            const uint64_t *value = hash_map_find(&map, key_of(i));
            assert_int_equal(value != NULL ? *value : 0, expected[i]);
        }
        assert_int_equal(map.len, len);
        assert_false(map.failed);
        hash_map_clear(&map);
    }
    hash_map_fini(&map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_map_returns_the_last_value_of_each_key)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
