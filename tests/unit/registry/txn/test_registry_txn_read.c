/* registry/: a transaction that only reads finds the same whether it is read or applied. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/txn/txn_read.h"
#include "tests/support/store.h"

enum { OPS_MAX = 6 };

static struct test_store S;

static struct reg_result read_it(const struct reg_txn *txn, uint64_t rows, bool *cut)
{
    struct reg_result r;
    reg_read_begin(S.rd);
    if (rows != 0) {
        reg_read_bound(S.rd, rows);
    }
    reg_txn_read(S.rd, txn, &r);
    *cut = reg_read_cut(S.rd);
    reg_read_end(S.rd);
    return r;
}

static void expect_same(const struct reg_txn *txn)
{
    struct buf cmd = BUF_INIT;
    bool cut;
    struct reg_result got = read_it(txn, 0, &cut);
    reg_command_txn(&cmd, txn);
    struct reg_result applied = test_store_apply(&S, &cmd, 0);
    assert_false(cut);
    assert_false(applied.changed);
    assert_int_equal(got.status, applied.status);
    assert_int_equal(got.ok, applied.ok);
    assert_int_equal(got.payload_len, applied.payload_len);
    assert_true(got.payload_len == 0 || memcmp(got.payload, applied.payload, got.payload_len) == 0);
    free(got.payload);
    free(applied.payload);
    buf_fini(&cmd);
}

static struct slice any(struct rng *rng, const char *const *names, unsigned n)
{
    return slice_str(names[rng_below(rng, n)]);
}

/* Of names that there are, and some that there are not. */
static struct reg_txn_op random_op(struct rng *rng)
{
    static const char *const keys[] = {"a", "a/1", "a/2", "b", "none", "a/"};
    static const char *const nodes[] = {"n1", "N1", "n2", "none"};
    static const char *const ids[] = {"web-1", "service:web-1", "none", ""};
    struct reg_txn_op op = {.kind = REG_TXN_KV};
    if (rng_below(rng, 2) == 0) {
        const uint64_t verb = rng_below(rng, 7);
        op.kv = (struct reg_kv_op){.verb = verb == 6 ? 0 : (uint8_t)(REG_KV_GET + verb),
                                   .key = any(rng, keys, 6),
                                   .index = rng_below(rng, 8)};
        return op;
    }
    op.kind = (uint8_t)(REG_TXN_NODE + rng_below(rng, 3));
    op.verb = rng_below(rng, 8) == 0 ? 0 : REG_TXN_GET;
    op.unknown = op.verb == 0 ? SLICE_LIT("fly") : slice_of(NULL, 0);
    if (op.kind == REG_TXN_NODE) {
        op.node.name = any(rng, nodes, 4);
    } else if (op.kind == REG_TXN_SERVICE) {
        op.service = (struct reg_service){.node = any(rng, nodes, 4), .id = any(rng, ids, 4)};
    } else {
        op.check = (struct reg_check){.node = any(rng, nodes, 4), .check_id = any(rng, ids, 4)};
    }
    return op;
}

static void reading_and_applying_say_the_same(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 3);
    (void)test_put(&S, "a", "1");
    (void)test_put(&S, "a/1", "2");
    (void)test_put(&S, "a/2", "3");
    (void)test_put(&S, "b", "");
    (void)test_node(&S, "n1", "10.0.0.1");
    (void)test_service(&S, "n1", "web-1", "web", "", 80, "v1", "passing");
    for (unsigned i = 0; i < 5000; i++) {
        struct reg_txn_op ops[OPS_MAX];
        const struct reg_txn txn = {.ops = ops, .n = (unsigned)rng_below(&rng, OPS_MAX + 1)};
        for (unsigned k = 0; k < txn.n; k++) {
            ops[k] = random_op(&rng);
            assert_true(reg_txn_reads(&ops[k]));
        }
        expect_same(&txn);
    }
}

static void what_writes_is_told_apart(void **state)
{
    (void)state;
    for (uint8_t verb = REG_KV_SET; verb <= REG_KV_UNLOCK; verb++) {
        assert_false(reg_txn_reads(&(struct reg_txn_op){.kv.verb = verb}));
    }
    for (uint8_t verb = REG_TXN_SET; verb <= REG_TXN_DELETE_CAS; verb++) {
        assert_false(reg_txn_reads(&(struct reg_txn_op){.kind = REG_TXN_NODE, .verb = verb}));
    }
}

static void its_rows_and_bytes_are_bounded_as_those_of_any_read(void **state)
{
    (void)state;
    static char large[600 * 1024];
    memset(large, 'x', sizeof large - 1);
    const struct reg_txn_op tree = {.kv = {.verb = REG_KV_GET_TREE, .key = SLICE_LIT("t/")}};
    const struct reg_txn txn = {.ops = &tree, .n = 1};
    bool cut;
    for (int i = 0; i < 10; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "t/%d", i);
        (void)test_put(&S, key, "v");
    }
    free(read_it(&txn, 10, &cut).payload);
    assert_false(cut);
    free(read_it(&txn, 9, &cut).payload);
    assert_true(cut);
    (void)test_put(&S, "t/a", large);
    (void)test_put(&S, "t/b", large);
    free(read_it(&txn, 100, &cut).payload);
    assert_true(cut);
    expect_same(&txn);
}

/* No write waits for it. */
static void it_may_read_more_than_one_that_writes(void **state)
{
    (void)state;
    enum { KEYS = 66000, AT_ONCE = REG_TXN_OPS_MAX };
    static char names[AT_ONCE][16];
    static struct reg_txn_op ops[AT_ONCE];
    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(names[i % AT_ONCE], sizeof names[0], "m/%d", i);
        ops[i % AT_ONCE].kv =
            (struct reg_kv_op){.verb = REG_KV_SET, .key = slice_str(names[i % AT_ONCE])};
        if (i % AT_ONCE == AT_ONCE - 1 || i == KEYS - 1) {
            struct buf cmd = BUF_INIT;
            reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = (unsigned)(i % AT_ONCE + 1)});
            free(test_store_apply(&S, &cmd, 0).payload);
            buf_fini(&cmd);
        }
    }
    const struct reg_txn_op tree = {.kv = {.verb = REG_KV_GET_TREE, .key = SLICE_LIT("m/")}};
    bool cut;
    struct reg_result r = read_it(&(struct reg_txn){.ops = &tree, .n = 1}, 0, &cut);
    assert_true(r.ok);
    assert_false(cut);
    free(r.payload);
}

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
        TEST(reading_and_applying_say_the_same),
        TEST(what_writes_is_told_apart),
        TEST(its_rows_and_bytes_are_bounded_as_those_of_any_read),
        TEST(it_may_read_more_than_one_that_writes),
#undef TEST
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
