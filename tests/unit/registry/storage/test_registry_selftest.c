/* registry/storage/selftest.h: the installed LMDB passes, and a library that behaves differently
 * fails. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <dlfcn.h>
#include <lmdb.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "registry/disk/checkpoint.h"
#include "registry/storage/selftest.h"
#include "tests/support/store.h"

static char Dir[64];
static MDB_cursor *Lookup_cursor; /* of the last exact lookup, which precedes a swap */

/* How the simulated library differs from the installed one. */
static struct differences {
    int version[3];         /* zeros: the real one */
    const char *readers[4]; /* the lines of the reader list; none: the real ones */
    bool short_keys;
    bool free_list_moved;
    bool ignores_table_flag;
    bool crashes;
    bool disk_full;
} Library;

/* Calls the function that a definition below replaces. */
#define CALL_REAL(result, name, ...)             \
    do {                                         \
        __typeof__(name) *real;                  \
        void *address = dlsym(RTLD_NEXT, #name); \
        memcpy(&real, &address, sizeof address); \
        (result) = real(__VA_ARGS__);            \
    } while (0)

char *mdb_version(int *major, int *minor, int *patch)
{
    char *text;
    CALL_REAL(text, mdb_version, major, minor, patch);
    if ((Library.version[0] | Library.version[1]) != 0) {
        *major = Library.version[0];
        *minor = Library.version[1];
        *patch = Library.version[2];
    }
    return text;
}

int mdb_reader_list(MDB_env *env, MDB_msg_func *func, void *ctx)
{
    int rc = 0;
    if (Library.readers[0] == NULL) {
        CALL_REAL(rc, mdb_reader_list, env, func, ctx);
    }
    for (int i = 0; Library.readers[i] != NULL; i++) {
        rc = func(Library.readers[i], ctx);
    }
    return rc;
}

int mdb_env_get_maxkeysize(MDB_env *env)
{
    int size;
    if (Library.crashes) {
        (void)raise(SIGSEGV);
    }
    CALL_REAL(size, mdb_env_get_maxkeysize, env);
    return Library.short_keys ? 255 : size;
}

int mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *data, MDB_cursor_op op)
{
    int rc;
    CALL_REAL(rc, mdb_cursor_get, cursor, key, data, op);
    Lookup_cursor = op == MDB_SET_KEY ? cursor : NULL;
    return Library.free_list_moved && mdb_cursor_dbi(cursor) == 0 ? MDB_NOTFOUND : rc;
}

int mdb_cursor_put(MDB_cursor *cursor, MDB_val *key, MDB_val *data, unsigned int flags)
{
    int rc = 0;
    /* Depending on how LMDB was linked, its internal calls arrive here too. */
    if (!Library.ignores_table_flag || cursor != Lookup_cursor) {
        CALL_REAL(rc, mdb_cursor_put, cursor, key, data, flags);
    }
    return rc;
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int statvfs(const char *path, struct statvfs *disk)
{
    int rc;
    CALL_REAL(rc, statvfs, path, disk);
    disk->f_bavail = Library.disk_full ? 0 : disk->f_bavail;
    return rc;
}

static int setup(void **state)
{
    (void)state;
    Library = (struct differences){0};
    (void)snprintf(Dir, sizeof Dir, "/tmp/rollcall-selftest-XXXXXX");
    return mkdtemp(Dir) == NULL;
}

/* It fails if the self-test has left a file behind. */
static int teardown(void **state)
{
    (void)state;
    return rmdir(Dir);
}

static void assert_refused(struct differences differences, const char *reason)
{
    struct errmsg e = {""};
    Library = differences;
    assert_int_equal(selftest_lmdb(Dir, &e), E_UNSUPPORTED);
    if (strstr(e.text, reason) == NULL) {
        fail_msg("expected \"%s\" in: %s", reason, e.text);
    }
}

static void assert_accepted(struct differences differences)
{
    struct errmsg e = {""};
    Library = differences;
    if (selftest_lmdb(Dir, &e) != 0) {
        fail_msg("%s", e.text);
    }
}

static void only_releases_of_0_9_are_accepted(void **state)
{
    (void)state;
    assert_accepted((struct differences){0});
    assert_accepted((struct differences){.version = {0, 9, 24}});
    assert_accepted((struct differences){.version = {0, 9, 36}});
    assert_accepted((struct differences){.version = {0, 9, 69}});
    assert_refused((struct differences){.version = {0, 9, 23}}, "LMDB 0.9.23 is not supported");
    assert_refused((struct differences){.version = {0, 9, 70}}, "LMDB 0.9.70 is not supported");
    assert_refused((struct differences){.version = {0, 10, 24}}, "LMDB 0.10.24 is not supported");
    assert_refused((struct differences){.version = {1, 9, 24}}, "LMDB 1.9.24 is not supported");
}

static void changed_internals_fail_the_self_test(void **state)
{
    (void)state;
    assert_refused((struct differences){.short_keys = true}, "key size");
    assert_refused((struct differences){.readers = {"pid thread txnid\n", "1 a 1\n"}},
                   "reader list");
    assert_refused((struct differences){.free_list_moved = true}, "free list");
    assert_refused((struct differences){.ignores_table_flag = true}, "table records");
    assert_refused((struct differences){.crashes = true}, "failed the self-test");
}

static void a_full_disk_or_an_ignored_sigchld_does_not_prevent_a_start(void **state)
{
    (void)state;
    assert_accepted((struct differences){.disk_full = true, .crashes = true});
    assert_true(signal(SIGCHLD, SIG_IGN) != SIG_ERR);
    assert_accepted((struct differences){0});
    assert_true(signal(SIGCHLD, SIG_DFL) != SIG_ERR);
}

static void an_unknown_reader_list_stops_hole_punching(void **state)
{
    (void)state;
    static const struct differences lists[] = {
        {.readers = {"(no reader locks)\n"}},
        {.readers = {"pid thread txnid\n"}},
        {.readers = {"txnid thread pid\n", "1 a 2\n"}},
        {.readers = {"pid thread txnid\n", "1 a 2\n", "1 a txn=1\n"}},
        {.readers = {"pid thread txnid\n", "1 a 2 1\n"}},
        {.readers = {"pid thread txnid\n", "1 a 1000000\n"}},
    };
    struct test_store s = {0};
    uint64_t given = 0;
    test_store_open(&s);
    (void)test_put(&s, "key", "old");
    (void)test_put(&s, "key", "new");
    test_store_reopen(&s, true);
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        Library = lists[i];
        assert_int_equal(give_holes(s.reg, 1, &given), E_UNSUPPORTED);
        assert_int_equal(given, 0);
    }
    Library = (struct differences){0};
    assert_int_equal(give_holes(s.reg, 1, &given), 0);
    assert_true(given > 0);
    test_store_close(&s);
}

#define DIRECTORY_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        DIRECTORY_TEST(only_releases_of_0_9_are_accepted),
        DIRECTORY_TEST(changed_internals_fail_the_self_test),
        DIRECTORY_TEST(a_full_disk_or_an_ignored_sigchld_does_not_prevent_a_start),
        DIRECTORY_TEST(an_unknown_reader_list_stops_hole_punching),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
