/* registry/: reused cursors and the key comparison give the results of a sorted array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/core/state.h"
#include "tests/support/store.h"

enum { KEYS = 3000, KEY_LEN_MAX = 20, SEARCHES = 10000 };

static struct test_store store;
static struct rng rng;

static int setup(void **state)
{
    (void)state;
    rng_seed(&rng, 1);
    test_store_open(&store);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* The keys share long prefixes, and have bytes on both sides of the sign bit. */
static struct slice random_key(char room[KEY_LEN_MAX])
{
    const size_t len = 1 + rng_below(&rng, KEY_LEN_MAX);
    for (size_t i = 0; i < len; i++) {
        room[i] = "aaaaa\0\x7f\xff"[rng_below(&rng, 8)];
    }
    return slice_of(room, len);
}

static void put(struct slice key, struct slice value)
{
    struct tx *tx = tx_write_begin(store.reg->tables);
    tx_put(tx, T_BY_NAME, key, value);
    tx_write_commit(tx);
}

static void searches_agree_with_a_sorted_array(void **state)
{
    static char rooms[KEYS][KEY_LEN_MAX];
    static struct slice keys[KEYS];
    (void)state;
    struct tx *tx = tx_write_begin(store.reg->tables);
    for (size_t i = 0; i < KEYS; i++) {
        keys[i] = random_key(rooms[i]);
        tx_put(tx, T_BY_NAME, keys[i], keys[i]);
    }
    tx_write_commit(tx);
    qsort(keys, KEYS, sizeof *keys, slice_order);

    tx = reg_read_tx_new(store.reg);
    tx_read_begin(tx);
    for (size_t i = 0; i < SEARCHES; i++) {
        char room[KEY_LEN_MAX];
        struct slice found;
        struct slice value;
        const struct slice key = random_key(room);
        size_t at = 0;
        for (size_t step = 2048; step > 0; step /= 2) {
            at += at + step <= KEYS && slice_cmp(keys[at + step - 1], key) < 0 ? step : 0;
        }
        assert_int_equal(tx_get(tx, T_BY_NAME, key, &value), at < KEYS && slice_eq(keys[at], key));
        void *cursor = tx_cursor(tx, T_BY_NAME);
        bool more = tx_seek(cursor, key, &found, &value);
        for (size_t n = 0; n < 3 && at < KEYS; n++) {
            assert_true(more && slice_eq(found, keys[at]));
            assert_true(tx_get(tx, T_BY_NAME, keys[i % KEYS], &value)); /* it moves no cursor */
            while (at < KEYS && slice_eq(found, keys[at])) {
                at++;
            }
            more = tx_next(cursor, &found, &value);
        }
        assert_int_equal(more, at < KEYS);
        tx_cursor_free(cursor);
    }
    tx_read_end(tx);
    tx_read_free(tx);
}

static void next_transaction_sees_a_changed_row(void **state)
{
    struct tx *tx = reg_read_tx_new(store.reg);
    (void)state;
    for (const char *text = "0123456789"; *text != '\0'; text++) {
        struct slice value;
        put(SLICE_LIT("key"), slice_str(text));
        tx_read_begin(tx);
        assert_true(tx_get(tx, T_BY_NAME, SLICE_LIT("key"), &value) && slice_is(value, text));
        tx_read_end(tx);
    }
    tx_read_free(tx);
}

/* The sanitizers detect a failure. */
static void cursor_can_be_freed_after_its_reader(void **state)
{
    struct tx *tx = reg_read_tx_new(store.reg);
    (void)state;
    tx_read_begin(tx);
    void *cursor = tx_cursor(tx, T_BY_NAME);
    tx_read_end(tx);
    tx_read_free(tx);
    tx_cursor_free(cursor);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(searches_agree_with_a_sorted_array),
        TEST(next_transaction_sees_a_changed_row),
        TEST(cursor_can_be_freed_after_its_reader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
