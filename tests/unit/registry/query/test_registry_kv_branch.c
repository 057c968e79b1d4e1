/* Where a client waits for a key that is missing, against the plain definition. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "tests/support/store.h"

enum { KEYS = 12, KEY_SIZE_MAX = 8 };

static struct test_store S;

static size_t branch(const char *missing)
{
    reg_read_begin(S.rd);
    size_t n = reg_kv_branch(S.rd, slice_str(missing));
    reg_read_end(S.rd);
    return n;
}

/* The longest beginning of @missing that is a key, or behind which keys go on differently. */
static size_t by_definition(char keys[KEYS][KEY_SIZE_MAX], unsigned n_keys, const char *missing)
{
    for (size_t n = strlen(missing); n > 0; n--) {
        int next = -1;
        for (unsigned i = 0; i < n_keys; i++) {
            if (strncmp(keys[i], missing, n) != 0) {
                continue;
            }
            if (keys[i][n] == '\0' || (next >= 0 && next != keys[i][n])) {
                return n;
            }
            next = keys[i][n];
        }
    }
    return 0;
}

static void random_key(struct rng *rng, char key[KEY_SIZE_MAX])
{
    size_t n = 1 + (size_t)rng_below(rng, KEY_SIZE_MAX - 1);
    for (size_t i = 0; i < n; i++) {
        key[i] = "ab/"[rng_below(rng, 3)];
    }
    key[n] = '\0';
}

static void it_is_where_the_tree_has_a_node(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 7);
    for (unsigned round = 0; round < 20; round++) {
        char keys[KEYS][KEY_SIZE_MAX];
        test_store_open(&S);
        for (unsigned n = 0; n < KEYS; n++) {
            random_key(&rng, keys[n]);
            test_put(&S, keys[n], "1");
            for (unsigned i = 0; i < 50; i++) {
                char missing[KEY_SIZE_MAX];
                struct reg_kv e;
                random_key(&rng, missing);
                reg_read_begin(S.rd);
                bool there = reg_kv_find(S.rd, slice_str(missing), &e);
                reg_read_end(S.rd);
                if (!there && branch(missing) != by_definition(keys, n + 1, missing)) {
                    fail_msg("%s: %zu, not %zu", missing, branch(missing),
                             by_definition(keys, n + 1, missing));
                }
            }
        }
        test_store_close(&S);
    }
}

/* What is longer than the store's keys shares a row's beginning with its like. */
static void keys_may_be_longer_than_a_row(void **state)
{
    (void)state;
    char key[600];
    memset(key, 'k', sizeof key);
    key[sizeof key - 1] = '\0';
    test_store_open(&S);
    assert_int_equal(branch(key), 0);
    test_put(&S, key, "1");
    key[sizeof key - 2] = 'x';
    assert_true(branch(key) < sizeof key);
    test_put(&S, key, "1");
    key[sizeof key - 2] = 'y';
    assert_true(branch(key) < sizeof key - 1);
    test_store_close(&S);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_is_where_the_tree_has_a_node),
        cmocka_unit_test(keys_may_be_longer_than_a_row),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
