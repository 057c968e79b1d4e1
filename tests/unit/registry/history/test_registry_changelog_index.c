/* The index of the change log: its contents, its expiry, and history that 316b969 wrote. */
#include <assert.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>
#include <zlib.h>

#include "registry/convert/old_files.h"
#include "registry/core/reader_state.h"
#include "registry/disk/disk.h"
#include "registry/history/changelog_private.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"

static struct test_store store;

static int open_store(void **state)
{
    (void)state;
    store = (struct test_store){.history_bytes = 1 << 30};
    test_store_open(&store);
    return 0;
}

static int close_store(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void finish_background_work(void)
{
    reg_tidy(store.reg, 0); /* The first call after a start only looks for shadow tables. */
    while (reg_tidy(store.reg, 0)) {
    }
}

/* Return the number of changes that the index lists for a subject, in both directions. */
static unsigned indexed(unsigned type, const char *name)
{
    const uint32_t subject = changelog_subject(type, slice_str(name));
    unsigned forward = 0;
    unsigned backward = 0;
    reg_read_begin(store.rd);
    struct tx *tx = store.rd->tx;
    for (uint64_t n = 0; (n = changelog_index_seek(tx, subject, n + 1, false)) != 0;) {
        forward++;
    }
    for (uint64_t n = MVCC_NUMBER_MAX; (n = changelog_index_seek(tx, subject, n - 1, true)) != 0;) {
        backward++;
    }
    reg_read_end(store.rd);
    assert_int_equal(forward, backward);
    return forward;
}

static void a_subject_lists_only_its_own_changes_until_they_expire(void **state)
{
    enum { ROUNDS = 600 };
    (void)state;
    test_node(&store, "n", "10.0.0.1");
    for (int i = 0; i < ROUNDS; i++) {
        test_service(&store, "n", "db", "db", "", 80, NULL, i % 2 == 0 ? "passing" : "critical");
        test_put(&store, i % 3 == 0 ? "a/b/key" : "a/key", i % 2 == 0 ? "x" : "yy");
        test_service(&store, "n", "web", "web", "", 1 + i / 200, NULL, NULL);
        finish_background_work();
    }
    const uint64_t last = test_put(&store, "end", "").index;
    test_store_reopen(&store, true); /* A start indexes the incomplete batch. */
    finish_background_work();
    assert_int_equal(indexed(SUBJECT_SERVICE, "web"), 3);
    assert_int_equal(indexed(SUBJECT_SERVICE, "db"), ROUNDS);
    assert_int_equal(indexed(SUBJECT_TRANSITION, NULL), ROUNDS + 2);
    assert_int_equal(indexed(SUBJECT_NODE, "n"), 1);
    assert_int_equal(indexed(SUBJECT_DIRECTORY, "a/b/"), ROUNDS / 3);

    struct buf cmd = BUF_INIT;
    reg_command_history(&cmd, &(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = last});
    test_store_apply(&store, &cmd, 0);
    buf_fini(&cmd);
    finish_background_work();
    assert_int_equal(indexed(SUBJECT_SERVICE, "db"), 0);
}

static void large_transactions_are_indexed_promptly(void **state)
{
    enum { OPERATIONS = 64, TRANSACTIONS = 20 };
    struct buf cmd = BUF_INIT;
    (void)state;
    finish_background_work();
    for (int txn = 0; txn < TRANSACTIONS; txn++) {
        char keys[OPERATIONS][16];
        struct reg_txn_op ops[OPERATIONS];
        for (int i = 0; i < OPERATIONS; i++) {
            assert_true(snprintf(keys[i], sizeof keys[i], "a/%d-%d", txn, i) > 0);
            ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV,
                                         .kv = {.verb = REG_KV_SET, .key = slice_str(keys[i])}};
        }
        reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = OPERATIONS});
        free(test_store_apply(&store, &cmd, 0).payload);
        finish_background_work();
    }
    buf_fini(&cmd);
    assert_in_range(indexed(SUBJECT_DIRECTORY, "a/"), TRANSACTIONS - 256 / OPERATIONS,
                    TRANSACTIONS);
}

static void install_fixture(void)
{
    char block[4096];
    char path[128];
    test_store_make_old(&store);
    (void)snprintf(path, sizeof path, "%s/live/data.mdb", store.dir); /* it fits */
    gzFile in = gzopen("tests/unit/registry/history/history_316b969.mdb.gz", "rb");
    FILE *out = fopen(path, "wb");
    assert(in != NULL && out != NULL);
    for (int n; (n = gzread(in, block, sizeof block)) > 0;) {
        assert_int_equal(fwrite(block, 1, (size_t)n, out), n);
    }
    assert_int_equal(gzclose(in), Z_OK);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(old_files_adopt(store.dir, NULL), 0);
    test_store_reopened(&store);
}

/* Check that @log starts with @count deletions by one command, then has as many creations. */
static void assert_deleted_at_once(struct reg_changelog *log, unsigned count, const char *note)
{
    struct reg_change change;
    uint64_t index = 0;
    for (unsigned i = 0; i < 2 * count; i++) {
        assert_true(reg_changelog_next(log, &change));
        index = i == 0 ? change.index : index;
        assert_int_equal(change.exists, i >= count);
        assert_int_equal(change.index == index, i < count);
        assert_int_equal(slice_is(change.by.note, note), i < count);
    }
    assert_false(reg_changelog_next(log, &change));
    reg_changelog_end(log);
}

/* write_316b969.py has the requests that created the file. */
static void assert_fixture_history(void)
{
    struct reg_change change;
    reg_read_begin(store.rd);
    struct reg_changelog *log = reg_changelog_backward(store.rd, UINT64_MAX);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_KV);
    reg_changelog_filter_prefix(log, SLICE_LIT("app/"));
    assert_deleted_at_once(log, 1600, "cleanup");
    log = reg_changelog_of(store.rd, REG_KIND_KV, SLICE_LIT("app/999"), slice_of(NULL, 0));
    assert_deleted_at_once(log, 1, "cleanup");
    log = reg_changelog_backward(store.rd, UINT64_MAX);
    reg_changelog_filter_service(log, SLICE_LIT("job"), false);
    assert_deleted_at_once(log, 400, "retired");

    log = reg_changelog_forward(store.rd, 0);
    reg_changelog_filter_service(log, SLICE_LIT("web"), false);
    reg_changelog_filter_kinds(log, 1U << REG_KIND_CHECK);
    for (int i = 0; i < 3; i++) {
        assert_true(reg_changelog_next(log, &change));
        assert_true(slice_is(change.after.check.status, i == 1 ? "critical" : "passing"));
    }
    assert_false(reg_changelog_next(log, &change));
    reg_changelog_end(log);
    reg_read_end(store.rd);
}

static void the_history_of_316b969_is_readable_and_indexed(void **state)
{
    (void)state;
    install_fixture();
    assert_int_equal(indexed(SUBJECT_SERVICE, "web"), 0);
    assert_fixture_history();
    finish_background_work();
    assert_int_equal(indexed(SUBJECT_SERVICE, "web"), 3);
    assert_fixture_history();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_subject_lists_only_its_own_changes_until_they_expire,
                                        open_store, close_store),
        cmocka_unit_test_setup_teardown(large_transactions_are_indexed_promptly, open_store,
                                        close_store),
        cmocka_unit_test_setup_teardown(the_history_of_316b969_is_readable_and_indexed, open_store,
                                        close_store),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
