/* registry/: files of snapshots: they get their name when they are whole, and old ones make room.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "registry/snapshot/snapshot.h"
#include "registry/snapshot/snapshot_file.h"
#include "tests/support/store.h"

static struct test_store S;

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

static const char *in_dir(const char *name)
{
    static char path[256];
    (void)snprintf(path, sizeof path, "%s/%s", S.dir, name);
    return path;
}

static bool there(const char *name)
{
    return access(in_dir(name), F_OK) == 0;
}

static int to_file(void *arg, struct slice bytes)
{
    return snapshot_file_add(arg, bytes, NULL);
}

static int save(struct snapshot_file *f)
{
    const struct reg_snapshot_by by = {"id", "127.0.0.1:8300", 0};
    const struct archive_sink sink = {to_file, f};
    uint64_t index;
    return reg_snapshot_write(S.reg, &sink, &by, &index, NULL);
}

static void a_file_gets_its_name_when_it_is_whole(void **state)
{
    (void)state;
    struct snapshot_file *f;
    struct archive_meta meta;
    struct errmsg e;
    char path[256];
    (void)snprintf(path, sizeof path, "%s", in_dir("a.snap"));
    test_put(&S, "a", "x");
    assert_int_equal(snapshot_file_open(&f, path, &e), 0);
    assert_int_equal(save(f), 0);
    assert_false(there("a.snap"));
    assert_true(there("a.snap.unverified"));
    assert_int_equal(snapshot_file_keep(f, &meta, &e), 0);
    assert_int_equal(meta.index, S.raft_index);
    assert_true(there("a.snap"));
    assert_false(there("a.snap.unverified"));
}

static void of_what_is_damaged_or_cut_nothing_is_left(void **state)
{
    (void)state;
    struct snapshot_file *f;
    struct archive_meta meta;
    struct errmsg e;
    char path[256];
    (void)snprintf(path, sizeof path, "%s", in_dir("a.snap"));
    assert_int_equal(snapshot_file_open(&f, path, &e), 0);
    assert_int_equal(snapshot_file_add(f, SLICE_LIT("no archive"), &e), E_CORRUPT);
    snapshot_file_drop(f);
    assert_false(there("a.snap.unverified"));
    assert_int_equal(snapshot_file_open(&f, path, &e), 0);
    assert_int_equal(snapshot_file_keep(f, &meta, &e), E_CORRUPT);
    assert_false(there("a.snap"));
    assert_false(there("a.snap.unverified"));
    assert_int_equal(snapshot_file_open(&f, "/nowhere/a.snap", &e), E_NOTFOUND);
    snapshot_file_drop(NULL);
}

static void touch(const char *name)
{
    FILE *f = fopen(in_dir(name), "we");
    assert_non_null(f);
    (void)fclose(f);
}

static void the_newest_stay(void **state)
{
    (void)state;
    static const char *const names[] = {
        "consul-100.snap",
        "consul-2000.snap",
        "consul-300.snap",
        "consul-40.snap",
        "consul-1500.snap.unverified",
        "consul-2500.snap.unverified",
        "consul-x.snap",
        "consul-5.snap.bak",
        "mine.snap",
    };
    static const struct {
        int64_t saved_ns;
        unsigned retain;
        const char *stay; /* a bit for each name */
        unsigned removed;
    } rows[] = {
        {2000, 0, "111101111", 1},
        {2000, 9, "111101111", 1},
        {2000, 2, "011001111", 3},
        {2000, 1, "010001111", 4},
        /* The clock was set back: later snapshots have a limit of their own. */
        {100, 2, "111111111", 0},
        {100, 1, "110011111", 2},
        {40, 1, "010111111", 2},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        unsigned removed;
        for (size_t n = 0; n < sizeof names / sizeof names[0]; n++) {
            touch(names[n]);
        }
        assert_int_equal(snapshot_folder_newest(S.dir, 2000), 2000);
        assert_int_equal(snapshot_folder_newest(S.dir, 1999), 300);
        assert_int_equal(
            snapshot_folder_tidy(S.dir, rows[i].saved_ns, rows[i].retain, &removed, NULL), 0);
        assert_int_equal(removed, rows[i].removed);
        for (size_t n = 0; n < sizeof names / sizeof names[0]; n++) {
            if (there(names[n]) != (rows[i].stay[n] == '1')) {
                fail_msg("retain %u: %s", rows[i].retain, names[n]);
            }
        }
    }
    unsigned removed;
    assert_int_equal(snapshot_folder_tidy("/nowhere", 1, 1, &removed, NULL), E_NOTFOUND);
    assert_int_equal(snapshot_folder_newest("/nowhere", 1), 0);
}

static void names_are_in_the_order_of_time(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    snapshot_folder_name(&b, "/x", INT64_C(1700000000123456789));
    assert_string_equal(b.p, "/x/consul-1700000000123456789.snap");
    buf_fini(&b);
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_file_gets_its_name_when_it_is_whole),
        T(of_what_is_damaged_or_cut_nothing_is_left),
        T(the_newest_stay),
        cmocka_unit_test(names_are_in_the_order_of_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
