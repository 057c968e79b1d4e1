/* Size thresholds that a request cannot pass reliably. See tests/system/thresholds/thresholds.md.
 */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "registry/acl/acl_book.h"
#include "registry/batch.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/storage_private.h"
#include "registry/gc/budget.h"
#include "registry/machine/machine.h"
#include "registry/snapshot/snapshot.h"
#include "registry/storage/tables_lmdb.h"
#include "tests/support/store.h"

/* The values of the private constants with the same names. */
enum { KEYS_MAX = 1024 * 1024, HASHES_MAX = 65536, NOTED_MAX = 64 * 1024 * 1024 };
enum { LONG_KEY = 400, NAME_SIZE = LONG_KEY + 1 };

static struct test_store store;

static int setup(void **state)
{
    (void)state;
    store = (struct test_store){0};
    test_store_open(&store);
    while (reg_tidy(store.reg, 1000000)) {
    }
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* Apply @command as a log entry without committing it, and empty @command. */
static void apply(struct buf *command)
{
    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned n;
    reg_batch_begin(&entry, 1);
    buf_add_slice(&entry, buf_slice(command));
    reg_batch_end(&entry, 1);
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), &result, 1, &n);
    assert_int_equal(result.status, 0);
    buf_fini(&entry);
    buf_fini(command);
}

/* Format @number with leading zeros to @width characters. */
static struct slice name_of(char name[NAME_SIZE], int width, unsigned number)
{
    (void)snprintf(name, NAME_SIZE, "%0*u", width, number);
    return slice_str(name);
}

/* Write @count keys in one commit. */
static void put_keys(int width, unsigned count)
{
    char name[NAME_SIZE];
    for (unsigned i = 0; i < count; i++) {
        struct buf command = BUF_INIT;
        reg_command_kv(&command,
                       &(struct reg_kv_op){.verb = REG_KV_SET, .key = name_of(name, width, i)});
        apply(&command);
    }
    reg_commit(store.reg);
}

struct watcher {
    struct reg_sub sub;
    bool woken;
};

static void on_touched(struct reg_sub *sub)
{
    container_of(sub, struct watcher, sub)->woken = true;
}

static void watch(struct watcher *w, enum reg_watch_kind kind, struct slice name)
{
    *w = (struct watcher){.sub.touched = on_touched};
    list_init(&w->sub.link);
    assert_int_equal(reg_watch_add(reg_reader_watch(store.rd), &w->sub, kind, name), 0);
}

/* Commit @count keys. The watchers of the last key must wake. Return whether the watcher of an
 * unchanged key woke too, which shows that the commit did not list its keys. */
static bool commit_wakes_all(int width, unsigned count)
{
    char name[NAME_SIZE];
    struct watcher watchers[3];
    reg_reader_sync(store.rd);
    watch(&watchers[0], REG_W_KEY, name_of(name, width, count - 1));
    watch(&watchers[1], REG_W_PREFIX, name_of(name, width, count - 1));
    watch(&watchers[2], REG_W_KEY, SLICE_LIT("unchanged"));
    put_keys(width, count);
    reg_reader_sync(store.rd);
    for (unsigned i = 0; i < 3; i++) {
        reg_watch_remove(reg_reader_watch(store.rd), &watchers[i].sub);
    }
    assert_true(watchers[0].woken);
    assert_true(watchers[1].woken);
    return watchers[2].woken;
}

static void commit_with_too_many_key_bytes_wakes_all_watchers(void **state)
{
    (void)state;
    assert_true(commit_wakes_all(LONG_KEY, KEYS_MAX / LONG_KEY + 1));
    assert_false(commit_wakes_all(LONG_KEY - 1, 100));
}

static void commit_with_too_many_keys_wakes_all_watchers(void **state)
{
    (void)state;
    assert_true(commit_wakes_all(5, HASHES_MAX + 1)); /* the names stay below KEYS_MAX */
    assert_false(commit_wakes_all(6, 100));
}

static void *run_compaction(void *status)
{
    *(int *)status = compact(store.reg, NULL);
    return NULL;
}

static bool compaction_started(void)
{
    turn_take(&store.reg->turn);
    const bool started = store.reg->tables->follows;
    turn_give(&store.reg->turn);
    return started;
}

/* Record more than NOTED_MAX bytes of written keys in one turn of the writer. Return whether the
 * list overflowed. Writing the rows too would only take longer. */
static bool overflow_written_keys(void)
{
    char names[2][NAME_SIZE];
    const struct slice keys[] = {name_of(names[0], LONG_KEY, 0), name_of(names[1], LONG_KEY, 1)};
    turn_take(&store.reg->turn);
    for (unsigned i = 0; i <= NOTED_MAX / LONG_KEY; i++) {
        follow_row(store.reg->tables, T_KV, keys[i % 2]);
    }
    const bool overflowed = store.reg->tables->lost;
    turn_give(&store.reg->turn);
    return overflowed;
}

static void compaction_is_canceled_by_too_many_writes(void **state)
{
    pthread_t thread;
    struct reg_kv kv;
    int status = 0;
    (void)state;
    put_keys(5, 1000);
    pthread_mutex_lock(&store.reg->storage->durable_lock); /* the compaction needs it to finish */
    assert_int_equal(pthread_create(&thread, NULL, run_compaction, &status), 0);
    for (unsigned i = 0; i < 60000 && !compaction_started(); i++) {
        (void)usleep(1000);
    }
    const bool overflowed = overflow_written_keys();
    pthread_mutex_unlock(&store.reg->storage->durable_lock);
    assert_true(test_put(&store, "late", "1").ok);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_true(overflowed);
    assert_int_equal(status, E_CANCELED);
    assert_int_equal(store.reg->storage->number, 1);

    assert_int_equal(compact(store.reg, NULL), 0);
    assert_true(store.reg->storage->number > 1);
    test_store_reopen(&store, true);
    reg_read_begin(store.rd);
    assert_true(reg_kv_find(store.rd, SLICE_LIT("00999"), &kv));
    assert_true(reg_kv_find(store.rd, SLICE_LIT("late"), &kv));
    reg_read_end(store.rd);
}

static const char salt[REG_ACL_SALT] = "0123456789abcde";

static void apply_object(enum reg_acl_verb verb, struct reg_acl object)
{
    struct buf command = BUF_INIT;
    reg_command_acl(&command, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = object});
    apply(&command);
}

/* Create or delete the token whose accessor and secret are @number. */
static void apply_token(enum reg_acl_verb verb, unsigned number)
{
    char name[NAME_SIZE];
    unsigned char hash[REG_ACL_HASH];
    const struct slice id = name_of(name, UUID_LEN, number);
    acl_secret_hash(slice_of(salt, sizeof salt), id, hash);
    apply_object(verb, (struct reg_acl){.kind = REG_ACL_TOKEN,
                                        .id = id,
                                        .secret = slice_of((const char *)hash, sizeof hash)});
}

/* Blocking queries and feed subscribers hold such references, so the cache cannot evict. */
static void deleted_token_is_rejected_when_the_cache_is_full(void **state)
{
    static struct acl_who *held[ACL_BOOK_MAX + 2];
    char name[NAME_SIZE];
    struct acl_config config = {.datacenter = "dc1", .node = "n1"};
    struct acl_who *again;
    (void)state;
    acl_config_init(&config);
    struct acl_book *book = acl_book_new(store.rd, &config);
    apply_object(REG_ACL_INIT, (struct reg_acl){.kind = REG_ACL_SYSTEM,
                                                .id = SLICE_LIT("system"),
                                                .secret = slice_of(salt, sizeof salt)});
    for (unsigned i = 0; i < ACL_BOOK_MAX + 2; i++) {
        apply_token(REG_ACL_CREATE, i);
    }
    reg_commit(store.reg);
    reg_reader_sync(store.rd);
    for (unsigned i = 0; i < ACL_BOOK_MAX + 2; i++) {
        assert_int_equal(acl_book_find(book, name_of(name, UUID_LEN, i), 0, &held[i]), 0);
        assert_string_equal(held[i]->accessor, name);
        assert_int_equal(held[i]->kept, i < ACL_BOOK_MAX);
    }
    (void)acl_book_moved(book);

    apply_token(REG_ACL_DELETE, ACL_BOOK_MAX);
    reg_commit(store.reg);
    reg_reader_sync(store.rd);
    assert_true(acl_book_moved(book));
    assert_false(acl_book_holds(book, held[ACL_BOOK_MAX], 0));
    assert_int_equal(acl_book_again(book, held[ACL_BOOK_MAX], 0, &again), E_NOTFOUND);
    assert_true(acl_book_holds(book, held[ACL_BOOK_MAX + 1], 0));

    for (unsigned i = 0; i < ACL_BOOK_MAX + 2; i++) {
        acl_who_unref(held[i]);
    }
    /* Unused entries now make room for a new entry. */
    assert_int_equal(acl_book_find(book, name_of(name, UUID_LEN, ACL_BOOK_MAX + 1), 0, &again), 0);
    assert_true(again->kept);
    acl_who_unref(again);
    acl_book_free(book);
    acl_config_fini(&config);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(commit_with_too_many_key_bytes_wakes_all_watchers),
        TEST(commit_with_too_many_keys_wakes_all_watchers),
        TEST(compaction_is_canceled_by_too_many_writes),
        TEST(deleted_token_is_rejected_when_the_cache_is_full),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
