/* Tests that a purge marks every version of one key, and that an erasure removes the values from
 * the store's files. No leader proposes entries here, so garbage collection stays pending. */
#include <dirent.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/command.h"
#include "registry/disk/disk.h"
#include "registry/disk/erasure.h"
#include "registry/feature.h"
#include "registry/history/history_purge.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"

#define SECRET "8f3a61c0d7secret"
enum { WRITES = 350, FILE_SIZE_MAX = 32 * 1024 * 1024 };

static struct test_store store;

static void tidy(struct test_store *target)
{
    while (reg_tidy(target->reg, 1000000)) {
    }
}

static int setup(void **state)
{
    (void)state;
    store = (struct test_store){.history_bytes = UINT64_C(1) << 30};
    test_store_open(&store);
    tidy(&store);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static uint64_t apply(struct buf *command)
{
    const uint64_t index = test_store_apply(&store, command, 0).index;
    buf_fini(command);
    return index;
}

static uint64_t delete_keys(enum reg_kv_verb verb, const char *key)
{
    struct buf command = BUF_INIT;
    reg_command_kv(&command, &(struct reg_kv_op){.verb = (uint8_t)verb, .key = slice_str(key)});
    return apply(&command);
}

static uint64_t apply_history_op(const struct reg_history_op *op)
{
    struct buf command = BUF_INIT;
    reg_command_history(&command, op);
    return apply(&command);
}

static int next_command(struct reg_purge *purge)
{
    reg_read_begin(store.rd);
    const int rc = reg_purge_next(store.rd, purge);
    reg_read_end(store.rd);
    return rc;
}

/* Returns the number of purged versions. */
static uint64_t purge_key(const char *key)
{
    struct reg_purge purge = {.name = slice_str(key)};
    int rc;
    while ((rc = next_command(&purge)) == 0) {
        (void)apply_history_op(&purge.command);
    }
    assert_int_equal(rc, E_EOF);
    return purge.versions;
}

static bool files_contain_secret(const struct test_store *target)
{
    static char content[FILE_SIZE_MAX];
    bool found = false;
    DIR *dir = opendir(target->dir);
    assert_non_null(dir);
    for (const struct dirent *entry; dir != NULL && (entry = readdir(dir)) != NULL;) {
        char path[512];
        (void)snprintf(path, sizeof path, "%s/%s", target->dir, entry->d_name);
        /* Closing a lock file would release the locks of this process. */
        FILE *file = entry->d_type == DT_REG && !strstr(path, "-lock") ? fopen(path, "rbe") : NULL;
        if (file != NULL) {
            const size_t size = fread(content, 1, sizeof content, file);
            assert_true(size < sizeof content);
            found = found || memmem(content, size, SECRET, strlen(SECRET)) != NULL;
            assert_int_equal(fclose(file), 0);
        }
    }
    assert_true(dir != NULL && closedir(dir) == 0);
    return found;
}

static void erase_files(struct test_store *target)
{
    struct errmsg error = {""};
    struct reg_erasure erasure;
    assert_true(files_contain_secret(target));
    assert_int_equal(reg_erase(target->reg, &error), 0);
    reg_erasure(target->reg, &erasure);
    assert_true(erasure.index > 0);
    assert_int_equal(erasure.erased_index, erasure.index);
    assert_false(files_contain_secret(target));
}

/* Asserts the value of @key at @index. "(purged)" and "(absent)" stand for these states. */
static void assert_value_at(const char *key, uint64_t index, const char *expected)
{
    struct reg_kv kv;
    struct slice value = SLICE_LIT("(absent)");
    reg_read_begin(store.rd);
    assert_int_equal(reg_read_at(store.rd, index), 0);
    if (reg_kv_find(store.rd, slice_str(key), &kv)) {
        value = reg_kv_is_purged(&kv) ? SLICE_LIT("(purged)") : kv.value;
    }
    const bool equal = slice_is(value, expected);
    reg_read_end(store.rd);
    assert_true(equal);
}

static void check_random_versions(const char *key, uint64_t seed)
{
    static char value[9000];
    static uint64_t indexes[WRITES];
    static bool exists[WRITES];
    struct rng rng;
    uint64_t versions = 0;
    rng_seed(&rng, seed);
    for (unsigned i = 0; i < WRITES; i++) {
        const int padding = (int)rng_below(&rng, rng_below(&rng, 4) == 0 ? 8000 : 100);
        (void)snprintf(value, sizeof value, "%*s%u" SECRET, padding, "", i);
        exists[i] = rng_below(&rng, 5) > 0;
        versions += exists[i];
        (void)(exists[i] ? test_put(&store, key, value).index : delete_keys(REG_KV_DELETE, key));
        (void)snprintf(value, sizeof value, "%u", i);
        indexes[i] = test_put(&store, "neighbor", value).index;
    }
    const uint64_t current = test_put(&store, key, "").index;
    assert_int_equal(purge_key(key), versions);
    for (unsigned i = 0; i < WRITES; i++) {
        (void)snprintf(value, sizeof value, "%u", i);
        assert_value_at(key, indexes[i], exists[i] ? "(purged)" : "(absent)");
        assert_value_at("neighbor", indexes[i], value);
    }
    assert_value_at(key, current, "");
}

static void every_version_is_marked_and_other_keys_are_unchanged(void **state)
{
    char long_key[600] = {0};
    (void)state;
    memset(long_key, 'k', sizeof long_key - 1);
    check_random_versions("a", 1);
    check_random_versions("z", 2);
    check_random_versions(long_key, 3);
    erase_files(&store);
}

static void a_row_that_awaits_garbage_collection_is_purged(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 8000; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "app/%u", i);
        (void)test_put(&store, key, "v");
    }
    const uint64_t index = test_put(&store, "app/zz", SECRET).index;
    const uint64_t deleted = delete_keys(REG_KV_DELETE_TREE, "app/");
    assert_int_equal(purge_key("app/zz"), 1);
    assert_value_at("app/zz", index, "(purged)");
    assert_value_at("app/zz", deleted, "(absent)");
    erase_files(&store);
}

static void expired_versions_that_await_deletion_are_erased(void **state)
{
    (void)state;
    (void)test_put(&store, "key", "1" SECRET);
    (void)test_put(&store, "key", "2");
    (void)test_put(&store, "key", "3" SECRET);
    const uint64_t floor = delete_keys(REG_KV_DELETE, "key");
    (void)apply_history_op(&(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = floor});
    test_store_reopen(&store, true);
    tidy(&store);
    assert_int_equal(purge_key("key"), 0);
    erase_files(&store);
}

static void the_request_survives_a_restart_and_a_state_transfer(void **state)
{
    struct test_store other = {.history_bytes = store.history_bytes};
    struct reg_erasure erasure;
    struct errmsg error;
    (void)state;
    (void)test_put(&store, "key", SECRET);
    test_store_reopen(&store, true);
    (void)delete_keys(REG_KV_DELETE, "key");
    (void)purge_key("key");
    test_store_reopen(&store, true);

    test_store_open(&other);
    char *path = test_store_send(&store, &other);
    assert_int_equal(reg_install(other.reg, path, &error), 0);
    free(path);
    reg_erasure(other.reg, &erasure);
    assert_true(erasure.erased_index < erasure.index);
    test_store_close(&other);

    assert_int_equal(reg_erase(store.reg, &error), E_BUSY);
    tidy(&store);
    erase_files(&store);
}

static void one_erasure_covers_all_earlier_purges(void **state)
{
    uint64_t index;
    uint64_t term;
    struct errmsg error;
    (void)state;
    for (char key[] = "a"; key[0] <= 'f'; key[0]++) {
        (void)test_put(&store, key, SECRET);
    }
    assert_int_equal(reg_checkpoint(store.reg, &index, &term, &error), 0); /* retains the pages */
    for (char key[] = "a"; key[0] <= 'f'; key[0]++) {
        (void)test_put(&store, key, "rotated");
        assert_int_equal(purge_key(key), 1);
    }
    erase_files(&store);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(every_version_is_marked_and_other_keys_are_unchanged),
        TEST(a_row_that_awaits_garbage_collection_is_purged),
        TEST(expired_versions_that_await_deletion_are_erased),
        TEST(the_request_survives_a_restart_and_a_state_transfer),
        TEST(one_erasure_covers_all_earlier_purges),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
