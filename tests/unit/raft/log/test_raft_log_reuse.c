/* raft/log/: files of the log that are used again, with their old entries in them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/log/image.h"
#include "raft/log/spares.h"
#include "tests/support/logdisk.h"

/* All entries are as long, so that an old one can stand where the next new one belongs. */
enum { LENGTH = 88 };

static int see_entry(void *arg, uint64_t index, uint64_t term, uint16_t type, struct slice payload)
{
    uint64_t *next = arg;
    assert_true(*next == 0 || index == *next);
    *next = index + 1;
    assert_int_equal(term, term_of(index));
    assert_int_equal(type, 1);
    assert_int_equal(payload.len, LENGTH);
    assert_memory_equal(payload.p, payload_of(index), LENGTH);
    return 0;
}

/* What is needed of the log is its last KEPT entries. A segment has four pages: what is written is
 * followed by zeros up to the end of its page. */
enum { KEPT = 12, SEGMENT = 4 * 4096, GROUP_MAX = 45 };

static int log_open(struct logstore **s, uint64_t *next, struct errmsg *e)
{
    const struct logstore_options o = {
        .dir = dir, .server_id = 7, .segment_size = SEGMENT, .sync = true, .ops = &disk_ops};
    struct logstore_state state;
    *next = 0;
    int rc = logstore_open(s, &o, see_entry, next, &state, e);
    *next = state.next;
    return rc;
}

static int log_append(struct logstore *s, unsigned n)
{
    struct segment_entry entries[GROUP_MAX];
    struct errmsg e;
    for (unsigned i = 0; i < n; i++) {
        uint64_t index = logstore_next(s) + i;
        entries[i] = (struct segment_entry){term_of(index), 1, LENGTH, payload_of(index)};
    }
    int rc = logstore_append(s, entries, n, &e);
    return rc != 0 ? rc : logstore_sync(s, &e);
}

static struct snapshot_meta snapshot_at(uint64_t index, uint64_t first)
{
    static const struct snapshot_server server = {7, 1, {"a:1", 3}};
    return (struct snapshot_meta){.index = index,
                                  .term = term_of(index),
                                  .first = first,
                                  .configuration_index = 1,
                                  .servers = &server,
                                  .n_servers = 1,
                                  .token = {"token", 5}};
}

static int trim(struct logstore *s)
{
    struct errmsg e;
    uint64_t next = logstore_next(s);
    struct snapshot_meta m = snapshot_at(next - 1, next > KEPT ? next - KEPT : 1);
    return logstore_snapshot(s, &m, false, &e);
}

/* Write and trim until files have been used several times; *@acked: entries before it are stored.
 */
static int work(uint64_t *acked)
{
    struct logstore *s;
    uint64_t next;
    struct errmsg e;
    int rc = log_open(&s, &next, &e);
    if (rc != 0) {
        return rc;
    }
    for (unsigned i = 0; rc == 0 && i < 30; i++) {
        rc = log_append(s, 1 + i * 7 % GROUP_MAX);
        *acked = rc == 0 ? logstore_next(s) : *acked;
        if (rc == 0 && i % 4 == 3) {
            rc = trim(s);
        }
    }
    logstore_close(s);
    return rc;
}

static bool spare_exists(ino_t *inode)
{
    char path[2 * PATH];
    struct stat st;
    (void)snprintf(path, sizeof path, "%s/spare-1", dir);
    bool there = stat(path, &st) == 0;
    *inode = there ? st.st_ino : 0;
    return there;
}

static void a_segment_that_is_not_needed_becomes_the_next_one(void **state)
{
    (void)state;
    dir_clear();
    disk_reset();
    struct logstore *s;
    uint64_t next;
    struct errmsg e;
    ino_t spare;
    assert_int_equal(log_open(&s, &next, &e), 0);
    do {
        assert_int_equal(log_append(s, 30), 0);
        assert_int_equal(trim(s), 0);
    } while (!spare_exists(&spare));
    unsigned more = 0;
    for (ino_t now; spare_exists(&now); more++) {
        assert_int_equal(log_append(s, 30), 0);
    }
    assert_true(more > 1);
    logstore_close(s);
    struct tree t;
    struct stat st;
    char path[2 * PATH];
    tree_read(&t);
    (void)snprintf(path, sizeof path, "%s/%s", dir, t.files[t.n - 1].name);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_ino, spare);
    assert_int_equal(log_open(&s, &next, &e), 0);
    logstore_close(s);
    tree_free(&t);
}

/* After a long log, as while a state was sent; and with files of another version's size. */
static void few_files_are_kept_and_odd_ones_go(void **state)
{
    (void)state;
    dir_clear();
    disk_reset();
    struct logstore *s;
    uint64_t next;
    struct errmsg e;
    assert_int_equal(log_open(&s, &next, &e), 0);
    while (logstore_next(s) < 2000) {
        assert_int_equal(log_append(s, GROUP_MAX), 0);
    }
    assert_int_equal(trim(s), 0);
    char name[32];
    for (unsigned i = 1; i <= SPARES_MAX + 1; i++) {
        (void)snprintf(name, sizeof name, "spare-%u", i);
        char path[2 * PATH];
        (void)snprintf(path, sizeof path, "%s/%s", dir, name);
        assert_int_equal(access(path, F_OK), i <= SPARES_MAX ? 0 : -1);
        if (i % 2 == 0) {
            file_write(name, "odd", 3);
        }
    }
    logstore_close(s);
    assert_int_equal(log_open(&s, &next, &e), 0);
    while (logstore_next(s) < 4000) {
        assert_int_equal(log_append(s, GROUP_MAX), 0);
    }
    logstore_close(s);
    struct spares left;
    spares_init(&left, &disk_ops, dir);
    assert_int_equal(left.n, 0);
    uint64_t end = next;
    assert_int_equal(log_open(&s, &next, &e), 0);
    assert_true(next > end);
    logstore_close(s);
}

/* Wherever the new entries end, an old one stands behind them, as if the zeros had been lost. */
static void an_old_entry_behind_the_last_one_is_none(void **state)
{
    (void)state;
    dir_clear();
    disk_reset();
    struct logstore *s;
    struct tree old;
    uint64_t next;
    struct errmsg e;
    ino_t spare;
    assert_int_equal(log_open(&s, &next, &e), 0);
    do {
        tree_read(&old);
        assert_int_equal(log_append(s, 30), 0);
        assert_int_equal(trim(s), 0);
    } while (!spare_exists(&spare) && (tree_free(&old), true));
    while (spare_exists(&spare)) {
        assert_int_equal(log_append(s, 1), 0);
    }
    uint64_t end = SEGMENT_HEADER + record_size(LENGTH);
    for (unsigned i = 0; i < 60; i++, end += record_size(LENGTH)) {
        struct tree t;
        next = logstore_next(s);
        logstore_close(s);
        tree_read(&t);
        struct file *last = &t.files[t.n - 1];
        memcpy(last->bytes + end, old.files[0].bytes + end, last->len - end);
        file_write(last->name, last->bytes, last->len);
        tree_free(&t);
        uint64_t found;
        assert_int_equal(log_open(&s, &found, &e), 0);
        assert_int_equal(found, next);
        assert_int_equal(log_append(s, 1), 0);
    }
    logstore_close(s);
    tree_free(&old);
}

/* Other versions, and whoever reads the log from outside, may take a tail with something in it for
 * damage when another file follows. */
static void only_the_last_segment_has_remains_behind_its_entries(void **state)
{
    (void)state;
    dir_clear();
    disk_reset();
    struct logstore *s;
    uint64_t next;
    struct errmsg e;
    assert_int_equal(log_open(&s, &next, &e), 0);
    for (unsigned i = 0; i < 60; i++) {
        struct tree t;
        assert_int_equal(log_append(s, 1 + i * 7 % GROUP_MAX), 0);
        assert_int_equal(i % 4 == 3 ? trim(s) : 0, 0);
        tree_read(&t);
        for (size_t f = 0; f + 1 < t.n; f++) {
            uint64_t index;
            uint64_t end;
            assert_true(segment_name_parse(t.files[f].name, &index));
            assert_true(segment_name_parse(t.files[f + 1].name, &end));
            uint64_t at = SEGMENT_HEADER;
            for (; index < end; index++) {
                at += record_size(LENGTH);
            }
            for (; at < t.files[f].len; at++) {
                assert_int_equal(t.files[f].bytes[at], 0);
            }
        }
        tree_free(&t);
    }
    logstore_close(s);
}

/* After whatever happened: all that was acknowledged is there, and nothing else but what was being
 * written. see() knows the entries. */
static void check_log(uint64_t acked, const char *when, unsigned n, unsigned seed)
{
    struct logstore *s;
    uint64_t next;
    struct errmsg e = {""};
    for (unsigned round = 0; round < 3; round++) {
        int rc = log_open(&s, &next, &e);
        if (rc != 0 || next < acked || next > acked + GROUP_MAX) {
            fail_msg("%s, call %u seed %u round %u: %s, %d of %d: %s", when, n, seed, round,
                     err_name(rc), (int)next, (int)acked, e.text);
        }
        acked = next + 1;
        assert_int_equal(log_append(s, 1), 0);
        logstore_close(s);
    }
}

static void no_failing_call_loses_or_brings_back_entries(void **state)
{
    (void)state;
    bool failed = true;
    for (unsigned n = 1; failed; n++) {
        uint64_t acked = 1;
        dir_clear();
        disk_reset();
        disk.fail_at = n;
        disk.fail_errno = ENOSPC;
        int rc = work(&acked);
        failed = disk.broken;
        assert_int_equal(rc, failed ? err_from_errno(ENOSPC) : 0);
        disk_reset();
        check_log(acked, "full disk", n, 0);
        assert_true(failed || n > 100);
    }
}

static void no_power_cut_loses_or_brings_back_entries(void **state)
{
    (void)state;
    bool failed = true;
    for (unsigned n = 1; failed; n++) {
        for (unsigned seed = 1; seed <= 6; seed++) {
            uint64_t acked = 1;
            struct rng rng;
            dir_clear();
            disk_reset();
            disk.track = true;
            disk.fail_at = n;
            disk.fail_errno = EIO;
            (void)work(&acked);
            failed = disk.broken;
            rng_seed(&rng, seed * 1000 + n);
            disk_crash(&rng);
            disk_reset();
            check_log(acked, "power cut", n, seed);
        }
    }
}

/* A backup that copies files one by one has the old name of a file, and what it was used for next.
 */
static void files_in_front_of_the_snapshot_need_not_be_whole(void **state)
{
    (void)state;
    dir_clear();
    disk_reset();
    struct logstore *s;
    uint64_t next;
    struct errmsg e;
    assert_int_equal(log_open(&s, &next, &e), 0);
    assert_int_equal(log_append(s, 9), 0);
    struct tree t;
    tree_read(&t);
    while (logstore_next(s) < 400) {
        assert_int_equal(log_append(s, 9), 0);
    }
    assert_int_equal(trim(s), 0);
    logstore_close(s);
    memset(t.files[0].bytes, 0x55, t.files[0].len);
    file_write(t.files[0].name, t.files[0].bytes, t.files[0].len);
    assert_int_equal(log_open(&s, &next, &e), 0);
    assert_int_equal(next, 406);
    logstore_close(s);
    tree_free(&t);
}

/* ---- looking for records ---- */

/* What image_find() must find, by decoding at each place. */
static uint64_t find_slowly(const struct image *im, uint64_t salt, uint64_t index, uint64_t from)
{
    for (uint64_t at = from / 8 * 8 + 8; at + RECORD_HEADER <= im->data; at += 8) {
        struct record r;
        struct slice payload;
        uint64_t need;
        if (record_decode(slice_of(im->p + at, im->len - at), salt, at, &r, &payload, &need) == 0 &&
            r.index >= index) {
            return at;
        }
    }
    return 0;
}

/* Records of two salts, some of them with a flipped bit, some within the payload of others. */
static void records_are_found_as_they_are_decoded(void **state)
{
    (void)state;
    enum { SIZE = 64 * 1024 };
    struct rng rng;
    rng_seed(&rng, 4711);
    struct image im = {.p = calloc(1, SIZE), .len = SIZE, .data = SIZE};
    unsigned found = 0;
    for (unsigned round = 0; round < 40; round++) {
        for (uint64_t i = 1; i < 60; i++) {
            uint64_t length = rng_next(&rng) >> 20 & 0xfff;
            uint64_t at = (rng_next(&rng) >> 20) % (SIZE - RECORD_HEADER - length - 8) / 8 * 8;
            const struct record r = {i, 1, i, 1, (uint32_t)length};
            memset(im.p + at + RECORD_HEADER + length, 0, 8);
            record_encode(im.p + at, &r, im.p + at + RECORD_HEADER, 1 + i % 2, at);
            im.p[at] = (char)(im.p[at] ^ (i % 5 == 0));
        }
        for (uint64_t at = 0; at < SIZE;) {
            const struct image_search search = {1, 20};
            struct record r;
            uint64_t expect = find_slowly(&im, search.salt, search.index, at);
            int rc = image_find(&im, &search, at, &r, &at);
            assert_int_equal(rc, expect == 0 ? E_NOTFOUND : 0);
            assert_true(rc != 0 || at == expect);
            found += rc == 0;
            at = rc == 0 ? at : SIZE;
        }
        free(im.sums);
        im.sums = NULL;
    }
    assert_true(found > 100);
    image_free(&im);
}

/* Values that look like headers of long records, from one end of the file to the other: to sum each
 * of them up would take an hour. */
static void what_clients_store_does_not_hold_up_a_start(void **state)
{
    (void)state;
    enum { SIZE = 8 * 1024 * 1024, EACH = 48 };
    struct image im = {.p = calloc(1, SIZE), .len = SIZE, .data = SIZE};
    char fake[RECORD_HEADER];
    const struct record claim = {100, 1, 100, 1, SIZE / 2 - 64};
    record_encode(fake, &claim, im.p, 5, 0);
    for (uint64_t at = 0; at + EACH < SIZE / 2; at += EACH) {
        memcpy(im.p + at, fake, sizeof fake);
    }
    const struct image_search search = {6, 50};
    struct record r;
    uint64_t at;
    assert_int_equal(image_find(&im, &search, 0, &r, &at), E_NOTFOUND);
    image_free(&im);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_segment_that_is_not_needed_becomes_the_next_one),
        cmocka_unit_test(few_files_are_kept_and_odd_ones_go),
        cmocka_unit_test(an_old_entry_behind_the_last_one_is_none),
        cmocka_unit_test(only_the_last_segment_has_remains_behind_its_entries),
        cmocka_unit_test(no_failing_call_loses_or_brings_back_entries),
        cmocka_unit_test(no_power_cut_loses_or_brings_back_entries),
        cmocka_unit_test(files_in_front_of_the_snapshot_need_not_be_whole),
        cmocka_unit_test(records_are_found_as_they_are_decoded),
        cmocka_unit_test(what_clients_store_does_not_hold_up_a_start),
    };
    return cmocka_run_group_tests(tests, dir_make, dir_remove);
}
