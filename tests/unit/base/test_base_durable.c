/* base/durable.h: the order of system calls, and the result of a failure at each of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/durable.h"

static char Dir[] = "/tmp/rollcall-durable-XXXXXX";
static char Calls[256];  /* one letter for each call */
static char Failing;     /* the letter of the call that fails */
static int Error;        /* its errno value */
static ino_t Synced_dir; /* the directory that was synced last */

static bool call_fails(char letter)
{
    Calls[strlen(Calls)] = letter;
    errno = Error;
    return letter == Failing;
}

/* These definitions replace the C library's in this program. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
ssize_t pwritev(int fd, const struct iovec *iov, int n, off_t at)
{
    (void)n;
    const size_t short_write = iov->iov_len < 2 ? iov->iov_len : 2;
    return call_fails('w') ? -1 : pwrite(fd, iov->iov_base, short_write, at);
}

int fsync(int fd)
{
    struct stat st;
    assert_int_equal(fstat(fd, &st), 0);
    Synced_dir = S_ISDIR(st.st_mode) ? st.st_ino : Synced_dir;
    return call_fails(S_ISDIR(st.st_mode) ? 'd' : 's') ? -1 : 0;
}

int rename(const char *from, const char *to)
{
    return call_fails('r') ? -1 : renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int sync_file_range(int fd, off64_t at, off64_t size, unsigned flags)
{
    (void)fd;
    (void)at;
    (void)size;
    (void)flags;
    return call_fails('b') ? -1 : 0;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static void fail_call(char letter, int error)
{
    memset(Calls, 0, sizeof Calls);
    Failing = letter;
    Error = error;
}

static struct stat stat_of(const char *path)
{
    struct stat st = {0};
    assert_int_equal(stat(path, &st), 0);
    return st;
}

static void assert_content(const char *path, const char *expected)
{
    char found[16] = "";
    const int fd = open(path, O_RDONLY);
    assert_int_equal(pread(fd, found, sizeof found - 1, 0), strlen(expected));
    assert_int_equal(close(fd), 0);
    assert_string_equal(found, expected);
}

static void replace_syncs_the_file_then_renames_then_syncs_the_directory(void **state)
{
    (void)state;
    struct durable_file file = {.path = "file"};
    fail_call(0, 0);
    assert_int_equal(durable_replace(&file, slice_str("old"), NULL), 0);
    assert_string_equal(Calls, "wwsrd");
    assert_int_equal(Synced_dir, stat_of(".").st_ino);
    assert_content("file", "old");
    assert_int_equal(unlink("file"), 0);
}

static void replace_reports_every_failure_and_leaves_a_complete_file(void **state)
{
    (void)state;
    struct durable_file file = {.path = "file"};
    for (const char *call = "wsrd"; *call != '\0'; call++) {
        struct errmsg e = {""};
        fail_call(0, 0);
        assert_int_equal(durable_replace(&file, slice_str("old"), NULL), 0);
        fail_call(*call, EDQUOT);
        assert_int_equal(durable_replace(&file, slice_str("new"), &e), E_NOSPACE);
        assert_non_null(strstr(e.text, strerror(EDQUOT)));
        assert_int_equal(file.renamed, *call == 'd');
        assert_content("file", file.renamed ? "new" : "old");
        assert_int_equal(access("file.tmp", F_OK), -1);
    }
    assert_int_equal(unlink("file"), 0);
}

static void replace_sets_the_mode_and_does_not_follow_a_leftover(void **state)
{
    (void)state;
    struct durable_file file = {.path = "file"};
    fail_call(0, 0);
    assert_int_equal(symlink("other", "file.tmp"), 0);
    assert_int_equal(durable_replace(&file, slice_str("secret"), NULL), 0);
    assert_int_equal(access("other", F_OK), -1);
    assert_int_equal(stat_of("file").st_mode & 0777, 0600);
    assert_int_equal(chmod("file", 0644), 0);
    const struct stat before = stat_of("file");
    file.access = &before;
    assert_int_equal(durable_replace(&file, slice_str(""), NULL), 0);
    assert_int_equal(stat_of("file").st_mode & 0777, 0644);
    assert_int_equal(unlink("file"), 0);
}

static void mkdir_syncs_the_parent_or_creates_nothing(void **state)
{
    (void)state;
    fail_call('d', EIO);
    assert_int_equal(durable_mkdir("a", 0700), -1);
    assert_int_equal(errno, EIO);
    assert_int_equal(access("a", F_OK), -1);
    fail_call('d', EINVAL); /* a file system without directory syncs */
    assert_int_equal(durable_mkdir("a/", 0700), 0);
    assert_int_equal(Synced_dir, stat_of(".").st_ino);
    fail_call(0, 0);
    assert_int_equal(durable_mkdir("a//b//", 0700), 0);
    assert_int_equal(Synced_dir, stat_of("a").st_ino);
    assert_int_equal(durable_mkdir("a/b", 0700), 0);
    assert_int_equal(rmdir("a/b"), 0);
    assert_int_equal(rmdir("a"), 0);
}

static void a_pipe_needs_no_sync(void **state)
{
    (void)state;
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    fail_call('s', EINVAL);
    assert_int_equal(durable_sync_file(ends[1], "/dev/stdout"), 0);
    assert_string_equal(Calls, "");
    assert_int_equal(close(ends[0]) | close(ends[1]), 0);
}

static void writeback_ignores_only_a_lack_of_support(void **state)
{
    (void)state;
    for (int error = 1; error <= EHWPOISON; error++) {
        const bool ignored = error == ENOSYS || error == EINVAL || error == ESPIPE ||
                             error == EOPNOTSUPP || error == EPERM;
        fail_call('b', error);
        assert_int_equal(durable_writeback(0, 0, 1, 0), ignored ? 0 : -1);
    }
}

static int enter_directory(void **state)
{
    (void)state;
    return mkdtemp(Dir) == NULL || chdir(Dir) != 0;
}

static int remove_directory(void **state)
{
    (void)state;
    return chdir("/") != 0 || rmdir(Dir) != 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(replace_syncs_the_file_then_renames_then_syncs_the_directory),
        cmocka_unit_test(replace_reports_every_failure_and_leaves_a_complete_file),
        cmocka_unit_test(replace_sets_the_mode_and_does_not_follow_a_leftover),
        cmocka_unit_test(mkdir_syncs_the_parent_or_creates_nothing),
        cmocka_unit_test(a_pipe_needs_no_sync),
        cmocka_unit_test(writeback_ignores_only_a_lack_of_support),
    };
    return cmocka_run_group_tests(tests, enter_directory, remove_directory);
}
