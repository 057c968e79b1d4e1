/* registry/: the state gives back what it does not need while others read and write it. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"

enum { KEYS = 200, MOVES = 5 };

static struct test_store S;
static atomic_bool Over;

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    atomic_store(&Over, false);
    while (reg_tidy(S.reg, 1000000)) { /* it looks once after each start */
    }
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

static void put(unsigned key, unsigned value)
{
    char k[16];
    char v[600];
    (void)snprintf(k, sizeof k, "%u", key);
    (void)snprintf(v, sizeof v, "%u%*s", value, (int)(value % 500), "");
    (void)test_put(&S, k, v);
}

/* Reads as long as @Over is not set: the indexes of one key only rise, and none is missing. */
static void *read_on(void *arg)
{
    struct reg_reader *rd = arg;
    uint64_t last = 0;
    uint64_t wrong = 0;
    while (!atomic_load(&Over)) {
        struct reg_kv e = {.modify_index = 0};
        reg_read_begin(rd);
        wrong += !reg_kv_find(rd, slice_str("7"), &e) || e.modify_index < last;
        last = e.modify_index;
        reg_read_end(rd);
    }
    return wrong == 0 ? NULL : arg;
}

static void *give_back_often(void *arg)
{
    uint64_t given;
    for (int i = 0; i < MOVES; i++) {
        struct errmsg e = {""};
        if (give_holes(S.reg, 1, &given) != 0 || compact(S.reg, &e) != 0) {
            (void)fprintf(stderr, "%s\n", e.text);
            atomic_store(&Over, true);
            return arg;
        }
    }
    atomic_store(&Over, true);
    return NULL;
}

static void the_state_moves_while_others_read_and_write(void **state)
{
    pthread_t reads;
    pthread_t gives;
    void *wrong;
    struct reg_reader *rd;
    struct reg_reader *rests; /* it never reads, and must not keep the old file */
    uint64_t index;
    uint64_t term;
    unsigned last[KEYS] = {0};
    (void)state;
    for (unsigned i = 0; i < KEYS; i++) {
        put(i, i);
        last[i] = i;
    }
    assert_int_equal(reg_checkpoint(S.reg, &index, &term, NULL), 0);
    assert_int_equal(reg_reader_open(S.reg, NULL, NULL, &rd), 0);
    assert_int_equal(reg_reader_open(S.reg, NULL, NULL, &rests), 0);
    assert_int_equal(pthread_create(&reads, NULL, read_on, rd), 0);
    assert_int_equal(pthread_create(&gives, NULL, give_back_often, &S), 0);
    for (unsigned n = KEYS; !atomic_load(&Over); n++) {
        put(n * 7 % KEYS, n);
        last[n * 7 % KEYS] = n;
    }
    assert_int_equal(pthread_join(gives, &wrong), 0);
    assert_null(wrong);
    assert_int_equal(pthread_join(reads, &wrong), 0);
    assert_null(wrong);
    assert_int_equal(S.reg->storage->number, 1 + MOVES);
    reg_reader_close(rd);
    reg_reader_close(rests);
    test_store_reopen(&S, true);
    reg_read_begin(S.rd);
    for (unsigned i = 0; i < KEYS; i++) {
        struct reg_kv e;
        char k[16];
        char v[16];
        (void)snprintf(k, sizeof k, "%u", i);
        (void)snprintf(v, sizeof v, "%u", last[i]);
        assert_true(reg_kv_find(S.rd, slice_str(k), &e));
        assert_int_equal(e.value.len, strlen(v) + last[i] % 500);
        assert_memory_equal(e.value.p, v, strlen(v));
    }
    reg_read_end(S.rd);
}

static void who_is_told_to_leave_leaves_all_as_it_was(void **state)
{
    (void)state;
    put(1, 1);
    reg_give_back_leave(S.reg);
    assert_int_equal(compact(S.reg, NULL), E_CANCELED);
    assert_int_equal(S.reg->storage->number, 1);
    put(1, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_state_moves_while_others_read_and_write, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(who_is_told_to_leave_leaves_all_as_it_was, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
