/* Each change is told once, in order, with what was before and after it, and whose doing it was. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/history/changelog.h"
#include "registry/history/history.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"

enum { CHANGES = 600, KEYS = 7 };

/* What was done to a key. */
struct done {
    uint64_t index;
    unsigned key;
    char before[16], after[16]; /* "": it was not there */
};

static struct done log_of[CHANGES];
static unsigned n_log;

static struct test_store S;

static struct slice key_name_of(unsigned key, char room[16])
{
    (void)snprintf(room, 16, "k%u", key);
    return slice_str(room);
}

/* Set or delete a key at random, signed by the number of the change. */
static void change_one(struct rng *rng, unsigned i, char now[KEYS][16])
{
    struct buf cmd = BUF_INIT;
    char name[16];
    char value[16] = "";
    char note[16];
    const unsigned key = (unsigned)rng_below(rng, KEYS);
    const bool sets = rng_below(rng, 3) > 0;
    (void)snprintf(note, sizeof note, "n%u", i);
    if (sets) {
        (void)snprintf(value, sizeof value, "v%u", i);
    }
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = sets ? REG_KV_SET : REG_KV_DELETE,
                                             .key = key_name_of(key, name),
                                             .value = slice_str(value)});
    reg_command_sign(&cmd,
                     &(struct reg_author){.accessor = SLICE_LIT("me"), .note = slice_str(note)});
    const struct reg_result result = test_store_apply(&S, &cmd, (int64_t)(i + 1) * 1000000);
    buf_fini(&cmd);
    if (strcmp(now[key], value) == 0) {
        return; /* there was nothing to delete */
    }
    struct done *d = &log_of[n_log++];
    *d = (struct done){.index = result.index, .key = key};
    (void)strcpy(d->before, now[key]);
    (void)strcpy(d->after, value);
    (void)strcpy(now[key], value);
}

static void make_history(void)
{
    struct rng rng;
    char now[KEYS][16] = {""};
    n_log = 0;
    rng_seed(&rng, 11);
    S = (struct test_store){.history_bytes = 64 << 20};
    test_store_open(&S);
    for (unsigned i = 0; i < CHANGES; i++) {
        change_one(&rng, i, now);
    }
}

static void assert_told(const struct reg_change *c, const struct done *d)
{
    char name[16];
    assert_int_equal(c->index, d->index);
    assert_int_equal(c->kind, REG_KIND_KV);
    assert_int_equal(c->existed, d->before[0] != '\0');
    assert_int_equal(c->exists, d->after[0] != '\0');
    assert_true(!c->existed || slice_is(c->before.kv.value, d->before));
    assert_true(!c->exists || slice_is(c->after.kv.value, d->after));
    assert_true(
        slice_eq(c->exists ? c->after.kv.key : c->before.kv.key, key_name_of(d->key, name)));
    assert_true(slice_is(c->by.accessor, "me"));
    assert_true(c->by.note.len > 1 && c->ms == atoi(c->by.note.p + 1) + 1);
}

static void all_changes_are_told_up_and_down(void **state)
{
    struct reg_change c;
    (void)state;
    make_history();
    reg_read_begin(S.rd);
    struct reg_changelog *s = reg_changelog_forward(S.rd, 0);
    for (unsigned i = 0; i < n_log; i++) {
        assert_true(reg_changelog_next(s, &c));
        assert_told(&c, &log_of[i]);
    }
    assert_false(reg_changelog_next(s, &c));
    reg_changelog_end(s);
    const unsigned from = n_log / 2;
    s = reg_changelog_backward(S.rd, log_of[from].index);
    for (unsigned i = from + 1; i-- > 0;) {
        assert_true(reg_changelog_next(s, &c));
        assert_told(&c, &log_of[i]);
    }
    assert_false(reg_changelog_next(s, &c));
    reg_changelog_end(s);
    reg_read_end(S.rd);
    test_store_close(&S);
}

static void a_key_tells_its_own_story(void **state)
{
    struct reg_change c;
    char name[16];
    (void)state;
    make_history();
    reg_read_begin(S.rd);
    for (unsigned past = 0; past < 2; past++) {
        const uint64_t at = past ? log_of[n_log / 3].index : UINT64_MAX;
        assert_true(!past || reg_read_at(S.rd, at) == 0);
        for (unsigned key = 0; key < KEYS; key++) {
            struct reg_changelog *s =
                reg_changelog_of(S.rd, REG_KIND_KV, key_name_of(key, name), slice_of(NULL, 0));
            for (unsigned i = n_log; i-- > 0;) {
                if (log_of[i].key == key && log_of[i].index <= at) {
                    assert_true(reg_changelog_next(s, &c));
                    assert_told(&c, &log_of[i]);
                }
            }
            assert_false(reg_changelog_next(s, &c));
            reg_changelog_end(s);
        }
    }
    reg_read_end(S.rd);
    test_store_close(&S);
}

/* What the key was after the change log_of[@last]; "": it was not there. */
static const char *value_after(unsigned key, unsigned last)
{
    for (unsigned i = last + 1; i-- > 0;) {
        if (log_of[i].key == key) {
            return log_of[i].after;
        }
    }
    return "";
}

/* The key alone, and among those that begin with its name, which are no others. */
static void assert_key_was(unsigned key, const char *value)
{
    char name[16];
    struct reg_kv e;
    struct reg_iter it;
    const bool existed = value[0] != '\0';
    assert_int_equal(reg_kv_find(S.rd, key_name_of(key, name), &e), existed);
    assert_true(!existed || slice_is(e.value, value));
    reg_kvs(S.rd, &it, key_name_of(key, name), slice_of(NULL, 0));
    assert_int_equal(reg_kvs_next(&it, &e), existed);
    assert_true(!existed || slice_is(e.value, value));
    assert_true(!existed || !reg_kvs_next(&it, &e));
    reg_iter_end(&it);
}

/* Readers know what they found last. That is of one moment, and may be given back meanwhile. */
static void a_reader_goes_from_moment_to_moment(void **state)
{
    enum { READS = 60, LOOKS = 5 };
    struct rng rng;
    struct reg_change c;
    char name[16];
    (void)state;
    make_history();
    rng_seed(&rng, 5);
    for (unsigned read = 0; read < READS; read++) {
        unsigned last = n_log - 1;
        reg_read_begin(S.rd);
        do {
            last = (unsigned)rng_below(&rng, last + 1);
            assert_int_equal(reg_read_at(S.rd, log_of[last].index), 0);
            for (unsigned look = 0; look < LOOKS; look++) {
                const unsigned key = (unsigned)rng_below(&rng, KEYS);
                assert_key_was(key, value_after(key, last));
                struct reg_changelog *s =
                    reg_changelog_of(S.rd, REG_KIND_KV, key_name_of(key, name), slice_of(NULL, 0));
                (void)reg_changelog_next(s, &c); /* there may have been no change */
                reg_changelog_end(s);
                assert_key_was(key, value_after(key, last));
            }
        } while (last > 0);
        reg_read_end(S.rd);
    }
    test_store_close(&S);
}

/* Discards the history before @index. The background removal must come to an end. */
static void trim_history(uint64_t index)
{
    enum { STEPS_MAX = 1000 };
    struct buf cmd = BUF_INIT;
    reg_command_history(&cmd, &(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = index});
    assert_int_equal(test_store_apply(&S, &cmd, INT64_C(1000000) * CHANGES).status, 0);
    buf_fini(&cmd);
    for (unsigned i = 0; reg_tidy(S.reg, 0); i++) {
        assert_true(i < STEPS_MAX);
    }
}

/* Trims at consecutive changes. Each kind of change is thus once the oldest that is retained, and
 * the number of stored versions passes a multiple of the batch size (64). */
static void trimming_keeps_the_state_at_the_oldest_retained_index(void **state)
{
    (void)state;
    make_history();
    for (unsigned last = 1; last < n_log - 1; last++) {
        const uint64_t index = log_of[last].index;
        trim_history(index);
        reg_read_begin(S.rd);
        assert_int_equal(reg_read_at(S.rd, index - 1), E_NOTFOUND);
        assert_int_equal(reg_read_at(S.rd, index), 0);
        for (unsigned key = 0; key < KEYS; key++) {
            assert_key_was(key, value_after(key, last));
        }
        reg_read_end(S.rd);
    }
    test_store_close(&S);
}

static uint64_t history_bytes(void)
{
    struct reg_history h;
    reg_read_begin(S.rd);
    reg_history(S.rd, &h);
    reg_read_end(S.rd);
    return h.bytes;
}

/* New keys add only to the journal, which then needs more batches than the stored versions. */
static void trimming_removes_a_journal_of_many_batches(void **state)
{
    enum { NEW_KEYS = 3000 };
    uint64_t index = 0;
    (void)state;
    make_history();
    for (unsigned i = 0; i < NEW_KEYS; i++) {
        char key[400];
        (void)snprintf(key, sizeof key, "%0390u", i);
        index = test_put(&S, key, "v").index;
    }
    const uint64_t before = history_bytes();
    trim_history(index);
    assert_in_range(history_bytes(), 0, before / 10);
    test_store_close(&S);
}

static void apply_status(const char *status, const char *output, int64_t ms)
{
    struct buf cmd = BUF_INIT;
    reg_command_check_status(&cmd, &(struct reg_check_status){.node = SLICE_LIT("n"),
                                                              .check_id = SLICE_LIT("service:web"),
                                                              .status = slice_str(status),
                                                              .output = slice_str(output)});
    (void)test_store_apply(&S, &cmd, ms * 1000000);
    buf_fini(&cmd);
}

static void a_check_knows_since_when(void **state)
{
    struct reg_iter it;
    struct reg_check c;
    struct reg_change change;
    (void)state;
    S = (struct test_store){.history_bytes = 64 << 20};
    test_store_open(&S);
    (void)test_node(&S, "n", "10.0.0.1");
    (void)test_service(&S, "n", "web", "web", "10.0.0.1", 80, NULL, "passing");
    apply_status("critical", "503", 5000);
    apply_status("critical", "no answer", 6000);
    reg_read_begin(S.rd);
    reg_instance_checks(S.rd, &it, SLICE_LIT("n"), SLICE_LIT("web"));
    assert_true(reg_checks_next(&it, &c));
    assert_int_equal(reg_since_of(&c).ms, 5000);
    assert_int_equal(reg_since_of(&c).index, c.modify_index - 1);
    assert_true(reg_check_since(S.rd, &c, &change));
    assert_int_equal(change.ms, 5000);
    assert_true(slice_is(change.before.check.status, "passing"));
    assert_true(slice_is(change.after.check.output, "503"));
    reg_iter_end(&it);
    reg_read_end(S.rd);
    test_store_close(&S);
}

/* One command writes a row for the node and a row for the service, and their keys are the names. */
static void names_that_differ_in_their_first_letter_both_have_history(void **state)
{
    struct reg_node node;
    struct buf cmd = BUF_INIT;
    (void)state;
    S = (struct test_store){.history_bytes = 64 << 20};
    test_store_open(&S);
    for (char service[] = "a1"; service[0] <= 'z'; service[0]++) {
        (void)test_node(&S, "n1", "10.0.0.1");
        (void)test_service(&S, "n1", "id", service, "10.0.0.1", 80, NULL, "passing");
        buf_reset(&cmd);
        reg_command_deregister(&cmd, &(struct reg_deregister){.node = SLICE_LIT("n1")});
        const uint64_t deleted = test_store_apply(&S, &cmd, 1000000).index;
        reg_read_begin(S.rd);
        assert_int_equal(reg_read_at(S.rd, deleted - 1), 0);
        assert_true(reg_node_find(S.rd, SLICE_LIT("n1"), &node));
        reg_read_end(S.rd);
    }
    buf_fini(&cmd);
    test_store_close(&S);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_changes_are_told_up_and_down),
        cmocka_unit_test(a_key_tells_its_own_story),
        cmocka_unit_test(a_reader_goes_from_moment_to_moment),
        cmocka_unit_test(trimming_keeps_the_state_at_the_oldest_retained_index),
        cmocka_unit_test(trimming_removes_a_journal_of_many_batches),
        cmocka_unit_test(a_check_knows_since_when),
        cmocka_unit_test(names_that_differ_in_their_first_letter_both_have_history),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
