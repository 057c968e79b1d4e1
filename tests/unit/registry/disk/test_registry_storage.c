/* registry/: short and truncated data files, file identity, and I/O errors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/rand.h"
#include "registry/batch.h"
#include "registry/convert/old_files.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/disk/storage_private.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

enum { KEYS = 60, VALUE_SIZE = 600, LARGE_SIZE = 300000 };

static struct test_store S;
static char Data_path[128];

static struct system_faults {
    int writeback_error; /* of the next sync_file_range() only, as in the kernel */
    bool no_birth_time;
    time_t birth_time_s; /* of all files; 0: the real one */
    long generation;     /* 0: the file system has none */
} System;

/* These definitions replace the C library's in this program. Syncs are skipped for speed. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int fsync(int fd)
{
    return fd < 0 ? -1 : 0;
}

int fdatasync(int fd)
{
    return fsync(fd);
}

int sync_file_range(int fd, off64_t at, off64_t size, unsigned flags)
{
    (void)fd;
    (void)at;
    (void)size;
    (void)flags;
    errno = System.writeback_error;
    System.writeback_error = 0;
    return errno == 0 ? 0 : -1;
}

int statx(int dir, const char *path, int flags, unsigned mask, struct statx *out)
{
    const int rc = (int)syscall(SYS_statx, dir, path, flags, mask, out);
    out->stx_mask &= System.no_birth_time ? ~STATX_BTIME : ~0U;
    if (System.birth_time_s != 0) {
        out->stx_mask |= STATX_BTIME;
        out->stx_btime = (struct statx_timestamp){.tv_sec = System.birth_time_s};
    }
    return rc;
}

int ioctl(int fd, unsigned long request, long *generation);
int ioctl(int fd, unsigned long request, long *generation)
{
    (void)fd;
    (void)request;
    *generation = System.generation;
    errno = ENOTTY;
    return System.generation != 0 ? 0 : -1;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

static int setup(void **state)
{
    (void)state;
    char value[VALUE_SIZE + 1] = "";
    memset(value, 'v', VALUE_SIZE);
    System = (struct system_faults){0};
    S = (struct test_store){0};
    test_store_open(&S);
    (void)snprintf(Data_path, sizeof Data_path, "%s/data-1.mdb", S.dir);
    for (int i = 0; i < KEYS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "%d", i);
        (void)test_put(&S, key, value);
    }
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

static void close_store(bool clean)
{
    reg_reader_close(S.rd);
    reg_close(S.reg, clean);
}

static int try_open(uint64_t map_size, struct errmsg *e)
{
    struct reg *r = NULL;
    const struct reg_options options = {.dir = S.dir, .map_size = map_size};
    const int rc = reg_open(&r, &options, e);
    reg_close(r, false);
    return rc;
}

static void assert_all_keys(void)
{
    reg_read_begin(S.rd);
    for (int i = 0; i < KEYS; i++) {
        char key[16];
        struct reg_kv found = {0};
        (void)snprintf(key, sizeof key, "%d", i);
        assert_true(reg_kv_find(S.rd, slice_str(key), &found));
        assert_int_equal(found.value.len, VALUE_SIZE);
    }
    reg_read_end(S.rd);
}

static struct stat data_stat(void)
{
    struct stat st = {0};
    assert_int_equal(stat(Data_path, &st), 0);
    return st;
}

static struct checkpoint stored_checkpoint(void)
{
    struct checkpoint c;
    assert_int_equal(checkpoint_load(S.dir, &c, NULL), 0);
    return c;
}

/* To the store, a copy is a file that the checkpoint does not name. */
static void mark_as_copy(void)
{
    struct checkpoint c = stored_checkpoint();
    c.id.inode++;
    assert_int_equal(checkpoint_store(S.dir, &c, NULL), 0);
}

/* Writes and deletes a large value in one transaction. Returns the file's resulting size. */
static off_t leave_last_pages_unwritten(void)
{
    static char large[LARGE_SIZE];
    struct reg_kv_op op = {
        .verb = REG_KV_SET, .key = slice_str("large"), .value = slice_of(large, sizeof large)};
    struct buf entry = BUF_INIT;
    unsigned n;
    reg_batch_begin(&entry, 0);
    reg_command_kv(&entry, &op);
    op = (struct reg_kv_op){.verb = REG_KV_DELETE, .key = op.key};
    reg_command_kv(&entry, &op);
    reg_batch_end(&entry, 2);
    reg_apply(S.reg, ++S.raft_index, 1, buf_slice(&entry), NULL, 0, &n);
    reg_commit(S.reg);
    buf_fini(&entry);
    assert_true((uint64_t)data_stat().st_size < tables_extent(S.reg->tables));
    return data_stat().st_size;
}

static void a_checkpoint_extends_the_file_to_its_last_page(void **state)
{
    (void)state;
    (void)leave_last_pages_unwritten();
    test_store_reopen(&S, true);
    const struct checkpoint c = stored_checkpoint();
    assert_int_equal(data_stat().st_size, c.root.pages * c.root.page_size);
}

/* Earlier versions did not extend the file. */
static void a_file_that_lacks_only_free_pages_opens(void **state)
{
    (void)state;
    const off_t written = leave_last_pages_unwritten();
    close_store(true);
    assert_int_equal(truncate(Data_path, written), 0);
    assert_int_equal(try_open(0, NULL), 0);
    mark_as_copy();
    test_store_reopened(&S);
    assert_all_keys();
    (void)test_put(&S, "later", "value");
    test_store_reopen(&S, true);
    assert_all_keys();
}

static void a_short_file_of_data_format_1_is_adopted(void **state)
{
    (void)state;
    char path[128];
    const off_t written = leave_last_pages_unwritten();
    test_store_make_old(&S);
    (void)snprintf(path, sizeof path, "%s/live/data.mdb", S.dir);
    assert_int_equal(truncate(path, written), 0);
    assert_int_equal(old_files_adopt(S.dir, NULL), 0);
    test_store_reopened(&S);
    assert_all_keys();
}

static void a_truncated_file_is_refused_at_every_start(void **state)
{
    (void)state;
    static char large[LARGE_SIZE];
    memset(large, 'x', sizeof large - 1);
    (void)test_put(&S, "large", large); /* It occupies the end of the file. */
    close_store(true);
    const off_t full = data_stat().st_size;
    const off_t sizes[] = {full - LARGE_SIZE / 2 - 1, full / 4};
    for (int copy = 0; copy < 2; copy++) {
        struct errmsg e = {""};
        assert_int_equal(truncate(Data_path, sizes[copy]), 0);
        assert_int_equal(try_open(0, NULL), E_CORRUPT);
        assert_int_equal(try_open(0, &e), E_CORRUPT);
        assert_non_null(strstr(e.text, copy ? "is inconsistent" : "cannot open the state file"));
        assert_null(strstr(e.text, "MDB_"));
        assert_int_equal(data_stat().st_size, sizes[copy]);
        mark_as_copy();
    }
    assert_int_equal(try_open(0, NULL), E_CORRUPT);
    (void)snprintf(Data_path, sizeof Data_path, "%s/checkpoint", S.dir);
    assert_int_equal(unlink(Data_path), 0);
    test_store_reopened(&S); /* an empty one, for the teardown */
}

static void a_copy_is_verified_in_place_and_only_once(void **state)
{
    (void)state;
    System.generation = 1; /* in case the real file system has no birth times */
    close_store(true);
    mark_as_copy();
    const ino_t inode = data_stat().st_ino;
    test_store_reopened(&S);
    assert_all_keys();
    const struct checkpoint c = stored_checkpoint();
    assert_int_equal(c.number, 1);
    assert_int_equal(c.id.inode, inode);
    assert_true(checkpoint_is_own(S.dir, &c));
}

static void without_a_birth_time_the_inode_generation_identifies_the_file(void **state)
{
    (void)state;
    System = (struct system_faults){.no_birth_time = true, .generation = 7};
    test_store_reopen(&S, true);
    struct checkpoint c = stored_checkpoint();
    assert_true(checkpoint_is_own(S.dir, &c));
    System.generation = 8; /* a restored file that got the same inode */
    assert_false(checkpoint_is_own(S.dir, &c));
    System.generation = 0;
    test_store_reopen(&S, true);
    assert_all_keys();
    c = stored_checkpoint();
    assert_false(checkpoint_is_own(S.dir, &c));
    assert_int_equal(c.number, 1);
}

/* Overwrites the checkpoint file in place, as cp does, and gives it the modification time @mtime.
 */
static void overwrite_checkpoint(struct timespec mtime)
{
    char path[128];
    char bytes[1024];
    (void)snprintf(path, sizeof path, "%s/checkpoint", S.dir);
    const int fd = open(path, O_RDWR);
    const ssize_t size = pread(fd, bytes, sizeof bytes, 0);
    assert_true(size > 0);
    assert_int_equal(pwrite(fd, bytes, (size_t)size, 0), size);
    assert_int_equal(close(fd), 0);
    assert_int_equal(utimensat(AT_FDCWD, path, (struct timespec[]){mtime, mtime}, 0), 0);
}

/* The data file keeps its identity, and the checkpoint of the backup names that identity. */
static void a_backup_that_is_copied_over_the_files_is_verified_once(void **state)
{
    (void)state;
    System.birth_time_s = data_stat().st_mtime;
    const time_t mtimes[] = {System.birth_time_s - 3600, System.birth_time_s + 3600};
    for (size_t i = 0; i < 2; i++) { /* cp -a keeps the time of the backup, and cp does not. */
        close_store(true);
        const struct checkpoint c = stored_checkpoint();
        assert_true(checkpoint_is_own(S.dir, &c));
        overwrite_checkpoint((struct timespec){.tv_sec = mtimes[i]});
        assert_false(checkpoint_is_own(S.dir, &c));
        test_store_reopened(&S);
        assert_all_keys();
        assert_true(checkpoint_is_own(S.dir, &c));
    }
}

static void on_free_page(void *pages, uint64_t page)
{
    buf_add(pages, &page, sizeof page);
}

/* A copy of a running server can have intact rows and a stale free list. */
static void a_copy_whose_free_list_names_a_used_page_is_refused(void **state)
{
    (void)state;
    struct buf pages = BUF_INIT;
    test_store_reopen(&S, true);
    const struct checkpoint c = stored_checkpoint();
    tx_freed(S.reg->storage->pin, c.root.txn, c.root.txn, on_free_page, &pages);
    close_store(false);
    mark_as_copy();

    const size_t size = (size_t)data_stat().st_size;
    char *file = test_malloc(size);
    const int fd = open(Data_path, O_RDWR);
    assert_int_equal(pread(fd, file, size, 0), size);
    const uint64_t used_page = 1;
    for (char *at = file; (at = memmem(at, size - (size_t)(at - file), pages.p, pages.len)); at++) {
        assert_int_equal(pwrite(fd, &used_page, sizeof used_page, at - file), sizeof used_page);
    }
    assert_int_equal(try_open(0, NULL), E_CORRUPT);
    assert_int_equal(pwrite(fd, file, size, 0), size);
    assert_int_equal(close(fd), 0);
    test_free(file);
    buf_fini(&pages);
    test_store_reopened(&S);
    assert_all_keys();
}

/* The sanitizers check that the audit stays within its buffers. */
static void the_page_audit_handles_arbitrary_damage(void **state)
{
    (void)state;
    struct rng rng;
    struct tables *t = S.reg->tables;
    const uint64_t page_size = (uint64_t)sysconf(_SC_PAGESIZE);
    unsigned refused = 0;
    rng_seed(&rng, 1);
    for (int i = 0; i < 3000; i++) {
        const uint64_t page = 2 + rng_below(&rng, (uint64_t)data_stat().st_size / page_size - 2);
        const uint64_t offset = rng_below(&rng, i % 2 == 0 ? 32 : page_size);
        const off_t at = (off_t)(page * page_size + offset);
        const uint8_t damage = (uint8_t)rng_below(&rng, 256);
        uint8_t original;
        assert_int_equal(pread(tables_fd(t), &original, 1, at), 1);
        assert_int_equal(pwrite(tables_fd(t), &damage, 1, at), 1);
        const int rc = tables_check_pages(t, NULL);
        assert_true(rc == 0 || rc == E_CORRUPT);
        refused += rc != 0;
        assert_int_equal(pwrite(tables_fd(t), &original, 1, at), 1);
    }
    assert_true(refused > 0);
    assert_int_equal(tables_check_pages(t, NULL), 0);
}

static void a_write_error_ends_the_process_before_the_checkpoint(void **state)
{
    (void)state;
    static const int errors[] = {EDQUOT, ENODATA, ENOLINK, EIO};
    test_store_reopen(&S, true);
    const uint64_t before = S.raft_index;
    (void)test_put(&S, "later", "value");
    for (size_t i = 0; i < sizeof errors / sizeof errors[0]; i++) {
        int status = 0;
        const pid_t child = fork();
        if (child == 0) {
            uint64_t index;
            uint64_t term;
            System.writeback_error = errors[i];
            _exit(reg_checkpoint(S.reg, &index, &term, NULL) == 0 ? 0 : 1);
        }
        assert_int_equal(waitpid(child, &status, 0), child);
        assert_true(WIFEXITED(status));
        assert_int_equal(WEXITSTATUS(status), 70);
        assert_int_equal(stored_checkpoint().raft_index, before);
    }
}

/* Another thread's checkpoint must fail too, although the kernel reports the error only once. */
static void a_write_error_fails_every_later_sync(void **state)
{
    (void)state;
    System.writeback_error = EDQUOT;
    assert_int_equal(tables_write(S.reg->tables), E_NOSPACE);
    assert_int_equal(tables_sync(S.reg->tables), E_NOSPACE);
    assert_int_equal(tables_write(S.reg->tables), E_NOSPACE);
}

static void an_unreadable_undo_file_is_not_taken_for_an_empty_one(void **state)
{
    (void)state;
    test_store_reopen(&S, true);
    const struct checkpoint c = stored_checkpoint();
    struct undo undo = {.fd = open(S.dir, O_RDONLY)}; /* Reading a directory fails. */
    assert_int_equal(undo_restore(&undo, 0, &c.root, -1, NULL), E_IO);
    undo_close(&undo);
}

static void a_state_that_does_not_fit_the_mapping_is_refused(void **state)
{
    (void)state;
    struct errmsg e = {""};
    struct test_store small = {0};
    test_store_open(&small);
    small.reg->storage->map_size = (uint64_t)data_stat().st_size / 2;
    char *received = test_store_send(&S, &small);
    assert_int_equal(reg_install(small.reg, received, &e), E_TOOBIG);
    free(received);
    test_store_close(&small);

    close_store(true);
    assert_int_equal(try_open((uint64_t)data_stat().st_size, &e), E_TOOBIG);
    assert_non_null(strstr(e.text, "LimitAS="));
    test_store_reopened(&S);
}

#define STORE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORE_TEST(a_checkpoint_extends_the_file_to_its_last_page),
        STORE_TEST(a_file_that_lacks_only_free_pages_opens),
        STORE_TEST(a_short_file_of_data_format_1_is_adopted),
        STORE_TEST(a_truncated_file_is_refused_at_every_start),
        STORE_TEST(a_copy_is_verified_in_place_and_only_once),
        STORE_TEST(without_a_birth_time_the_inode_generation_identifies_the_file),
        STORE_TEST(a_backup_that_is_copied_over_the_files_is_verified_once),
        STORE_TEST(a_copy_whose_free_list_names_a_used_page_is_refused),
        STORE_TEST(the_page_audit_handles_arbitrary_damage),
        STORE_TEST(a_write_error_ends_the_process_before_the_checkpoint),
        STORE_TEST(a_write_error_fails_every_later_sync),
        STORE_TEST(an_unreadable_undo_file_is_not_taken_for_an_empty_one),
        STORE_TEST(a_state_that_does_not_fit_the_mapping_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
