/* registry/: the hash by which servers find out that their states differ. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/batch.h"
#include "registry/core/state.h"
#include "registry/disk/disk.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

enum { EVERY = REG_HASH_EVERY };

static struct test_store A;
static struct test_store B;

static int setup(void **state)
{
    (void)state;
    test_store_open(&A);
    test_store_open(&B);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&A);
    test_store_close(&B);
    return 0;
}

static void put_kv(struct buf *entry, uint8_t verb, const char *key, unsigned value)
{
    char text[16];
    (void)snprintf(text, sizeof text, "%u", value);
    reg_command_kv(entry,
                   &(struct reg_kv_op){
                       .verb = verb, .key = slice_str(key), .value = slice_str(text), .index = 7});
}

/* A transaction whose second operation fails, so that the first is undone. */
static void put_txn(struct buf *entry, const char *key)
{
    const struct reg_txn_op ops[] = {
        {.kv = {.verb = REG_KV_SET, .key = slice_str(key), .value = slice_str("undone")}},
        {.kv = {.verb = REG_KV_GET, .key = slice_str("there is no such key")}},
    };
    reg_command_txn(entry, &(struct reg_txn){.ops = ops, .n = 2});
}

/* The entry @n of a log that depends on nothing but @n. */
static void make_entry(struct buf *entry, uint64_t n)
{
    static const uint8_t verbs[] = {REG_KV_SET, REG_KV_CAS, REG_KV_SET, REG_KV_DELETE_CAS};
    uint32_t commands = (uint32_t)(n % 3) + 1;
    char key[32];
    buf_reset(entry);
    reg_batch_begin(entry, (int64_t)n * 1000000000);
    for (uint32_t i = 0; i < commands; i++) {
        (void)snprintf(key, sizeof key, "k/%u", (unsigned)((n * 7 + i) % 13));
        if ((n + i) % 5 == 0) {
            put_txn(entry, key);
        } else {
            put_kv(entry, verbs[(n + i) % 4], key, (unsigned)(n % 3));
        }
    }
    reg_batch_end(entry, commands);
    assert_true(buf_ok(entry));
}

static void apply(struct test_store *s, uint64_t raft_index, const struct buf *entry)
{
    unsigned n;
    reg_apply(s->reg, raft_index, 1 + raft_index / 1500, buf_slice(entry), NULL, 0, &n);
    s->raft_index = raft_index;
}

/* Entries up to @last, @group to a commit. Some indexes carry no command, as barriers do: the
 * multiples of 1024 that are odd multiples, for one. */
static void run_log(struct test_store *s, uint64_t last, unsigned group)
{
    struct buf entry = BUF_INIT;
    for (uint64_t i = s->raft_index + 1; i <= last; i++) {
        if (i % (2 * (uint64_t)EVERY) != EVERY && i % 97 != 0) {
            make_entry(&entry, i);
            apply(s, i, &entry);
        }
        if (i % group == 0) {
            reg_commit(s->reg);
        }
    }
    reg_commit(s->reg);
    buf_fini(&entry);
}

static uint64_t mark_of(struct test_store *s, uint64_t raft_index)
{
    struct reg_state_marks marks;
    reg_state_marks(s->reg, &marks);
    assert_int_equal(marks.marks[REG_HASH_MARKS - 1].raft_index, raft_index);
    return marks.marks[REG_HASH_MARKS - 1].hash;
}

static void a_short_log_has_no_hash(void **state)
{
    (void)state;
    run_log(&A, EVERY - 1, 10);
    assert_int_equal(mark_of(&A, 0), 0);
    run_log(&A, EVERY + 1, 10);
    assert_int_not_equal(mark_of(&A, EVERY), 0);
}

static void the_same_entries_give_the_same_hash_however_they_are_committed(void **state)
{
    (void)state;
    uint64_t last = 0;
    for (uint64_t w = 1; w <= 3; w++) {
        run_log(&A, w * EVERY + 5, 1);
        run_log(&B, w * EVERY + 5, 250);
        uint64_t hash = mark_of(&A, w * EVERY);
        assert_int_not_equal(hash, 0);
        assert_int_not_equal(hash, last);
        assert_int_equal(hash, mark_of(&B, w * EVERY));
        last = hash;
    }
}

static void more_than_a_commit_can_list_makes_no_difference(void **state)
{
    (void)state;
    struct buf entry = BUF_INIT;
    struct buf key = BUF_INIT;
    for (int s = 0; s < 2; s++) {
        struct test_store *store = s == 0 ? &A : &B;
        for (uint64_t i = 1; i <= EVERY + 1; i++) {
            buf_reset(&key);
            buf_printf(&key, "%u/", (unsigned)i);
            while (key.len < 2000) {
                buf_add_char(&key, 'x');
            }
            buf_add_char(&key, '\0');
            buf_reset(&entry);
            reg_batch_begin(&entry, 0);
            put_kv(&entry, REG_KV_SET, key.p, 1);
            reg_batch_end(&entry, 1);
            apply(store, i, &entry);
            if (s == 0) {
                reg_commit(store->reg);
            }
        }
        reg_commit(store->reg);
    }
    assert_int_equal(mark_of(&A, EVERY), mark_of(&B, EVERY));
    buf_fini(&entry);
    buf_fini(&key);
}

static void restarts_change_nothing(void **state)
{
    (void)state;
    run_log(&A, 2 * EVERY + 5, 100);
    for (uint64_t at = 500; at <= 2 * EVERY + 5; at += 500) {
        run_log(&B, at, 100);
        test_store_reopen(&B, at % 1000 == 0);
        /* The last ones may have carried nothing. After a crash all since the checkpoint come
         * again. */
        B.raft_index = at % 1000 == 0 ? at : B.raft_index;
    }
    run_log(&B, 2 * EVERY + 5, 100);
    assert_int_equal(mark_of(&A, 2 * EVERY), mark_of(&B, 2 * EVERY));
    test_store_reopen(&B, true);
    assert_int_equal(mark_of(&A, 2 * EVERY), mark_of(&B, 2 * EVERY));
}

static void an_installed_state_brings_its_hash(void **state)
{
    (void)state;
    run_log(&A, EVERY + 300, 100);
    char *path = test_store_send(&A, &B);
    assert_int_equal(reg_install(B.reg, path, NULL), 0);
    free(path);
    assert_int_equal(mark_of(&A, EVERY), mark_of(&B, EVERY));
    B.raft_index = EVERY + 300;
    run_log(&A, 2 * EVERY + 2, 7);
    run_log(&B, 2 * EVERY + 2, 70);
    assert_int_equal(mark_of(&A, 2 * EVERY), mark_of(&B, 2 * EVERY));
}

/* Applies the log up to the end of a window, with one entry replaced. */
static void follow(uint64_t bad_index, void (*make_bad)(struct buf *entry))
{
    struct buf entry = BUF_INIT;
    run_log(&B, bad_index - 1, 100);
    if (make_bad != NULL) {
        make_bad(&entry);
        apply(&B, bad_index, &entry);
    }
    run_log(&B, EVERY + 5, 100);
    buf_fini(&entry);
}

static void other_value(struct buf *entry)
{
    reg_batch_begin(entry, 0);
    put_kv(entry, REG_KV_SET, "k/1", 12345);
    reg_batch_end(entry, 1);
}

static void another_entry_gives_another_hash(void **state)
{
    (void)state;
    run_log(&A, EVERY + 5, 100);
    static const struct {
        const char *name;
        uint64_t index;
        void (*bad)(struct buf *entry);
        bool differs;
    } cases[] = {
        {"the same log", 10, NULL, false},
        {"another entry early", 1, other_value, true},
        {"another entry late", EVERY - 1, other_value, true},
        {"another entry, of the next window", EVERY + 2, other_value, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        follow(cases[i].index, cases[i].bad);
        if ((mark_of(&B, EVERY) != mark_of(&A, EVERY)) != cases[i].differs) {
            fail_msg("%s", cases[i].name);
        }
        test_store_close(&B);
        test_store_open(&B);
    }
}

static void put_hash(struct buf *cmd, uint8_t version, uint64_t raft_index, uint64_t hash)
{
    size_t at = reg_command_begin(cmd, REG_CMD_STATE_HASH);
    buf_put_u8(cmd, version);
    buf_put_u64(cmd, raft_index);
    buf_put_u64(cmd, hash);
    reg_command_end(cmd, at);
}

static void a_hash_command_of_the_previous_release_is_accepted(void **state)
{
    (void)state;
    struct buf cmd = BUF_INIT;
    run_log(&A, EVERY + 5, 100);
    uint64_t hash = mark_of(&A, EVERY);
    put_hash(&cmd, REG_HASH_VERSION + 1, EVERY, hash + 1);
    assert_int_equal(test_store_apply(&A, &cmd, 0).status, 0);
    put_hash(&cmd, REG_HASH_VERSION, EVERY, 0);
    assert_int_equal(test_store_apply(&A, &cmd, 0).status, 0);
    put_hash(&cmd, REG_HASH_VERSION, 40 * (uint64_t)EVERY, hash + 1);
    assert_int_equal(test_store_apply(&A, &cmd, 0).status, 0);
    put_hash(&cmd, REG_HASH_VERSION, EVERY, hash);
    assert_int_equal(test_store_apply(&A, &cmd, 0).status, 0);
    assert_int_equal(mark_of(&A, EVERY), hash);
    buf_fini(&cmd);
}

/* ---- the state row ---- */

static void a_row_of_before_there_was_a_hash_is_read(void **state)
{
    (void)state;
    struct buf row = BUF_INIT;
    struct state s;
    for (unsigned kinds = 0; kinds <= WATCH_KINDS; kinds++) {
        memset(&s, 0xff, sizeof s);
        buf_reset(&row);
        buf_put_u32(&row, 1);
        for (uint64_t v = 5; v < 8 + 2 * (uint64_t)kinds; v++) {
            buf_put_u64(&row, v);
        }
        assert_int_equal(state_decode(buf_slice(&row), &s), 0);
        assert_int_equal(s.raft_index, 5);
        assert_int_equal(s.index, 7);
        assert_int_equal(s.wide[WATCH_KINDS - 1], kinds == WATCH_KINDS ? 6 + 2 * kinds : 0);
        assert_false(s.hash.whole);
        assert_int_equal(s.hash.marks[REG_HASH_MARKS - 1].hash, 0);
    }
    buf_put_u8(&row, 0);
    assert_int_equal(state_decode(buf_slice(&row), &s), E_CORRUPT);
    buf_fini(&row);
}

static void a_row_comes_back_as_it_was_and_never_when_cut(void **state)
{
    (void)state;
    struct state s = {
        .raft_index = 3, .index = 9, .hash = {.chain = 4, .whole = true, .checked = 8}};
    s.gone[WATCH_KINDS - 1] = 77;
    s.hash.marks[0] = (struct state_mark){1024, 5};
    s.hash.marks[REG_HASH_MARKS - 1] = (struct state_mark){4096, 6};
    struct buf row = BUF_INIT;
    struct state back;
    state_encode(&row, &s);
    assert_int_equal(state_decode(buf_slice(&row), &back), 0);
    assert_int_equal(back.gone[WATCH_KINDS - 1], 77);
    assert_int_equal(back.hash.chain, 4);
    assert_true(back.hash.whole);
    assert_int_equal(back.hash.checked, 8);
    assert_memory_equal(back.hash.marks, s.hash.marks, sizeof s.hash.marks);
    size_t hash_at = row.len - (2 + 16 + 16 * REG_HASH_MARKS);
    for (size_t cut = 0; cut < row.len; cut++) {
        assert_int_equal(state_decode(slice_of(row.p, cut), &back), E_CORRUPT);
    }
    row.p[hash_at] = (char)(REG_HASH_VERSION + 1);
    assert_int_equal(state_decode(buf_slice(&row), &back), 0);
    assert_false(back.hash.whole);
    assert_int_equal(back.hash.marks[0].hash, 0);
    buf_fini(&row);
}

static void a_window_that_was_not_seen_whole_has_no_hash(void **state)
{
    (void)state;
    struct state_hash h = {.whole = false};
    const struct slice entry = {"entry", 5};
    state_hash_entry(&h, 1000, 1030, 1, entry);
    assert_int_equal(h.marks[REG_HASH_MARKS - 1].raft_index, EVERY);
    assert_int_equal(h.marks[REG_HASH_MARKS - 1].hash, 0);
    state_hash_entry(&h, 1030, 5000, 1, entry);
    assert_int_equal(h.marks[REG_HASH_MARKS - 1].raft_index, 4 * EVERY);
    assert_int_not_equal(h.marks[REG_HASH_MARKS - 1].hash, 0);
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_short_log_has_no_hash),
        T(the_same_entries_give_the_same_hash_however_they_are_committed),
        T(more_than_a_commit_can_list_makes_no_difference),
        T(restarts_change_nothing),
        T(an_installed_state_brings_its_hash),
        T(another_entry_gives_another_hash),
        T(a_hash_command_of_the_previous_release_is_accepted),
        cmocka_unit_test(a_row_of_before_there_was_a_hash_is_read),
        cmocka_unit_test(a_row_comes_back_as_it_was_and_never_when_cut),
        cmocka_unit_test(a_window_that_was_not_seen_whole_has_no_hash),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
