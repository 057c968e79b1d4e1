/* Results that use the logs of recent writes equal those that read every record. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/vector.h"
#include "registry/catalog/instance_groups.h"
#include "registry/query/instance_changes.h"
#include "registry/recent_log.h"
#include "registry/routes/routes_private.h"
#include "tests/support/churn.h"

enum { ROUNDS = 1500 };

static int setup(void **state)
{
    *state = calloc(1, sizeof(struct churn));
    churn_open(*state);
    return 0;
}

static int teardown(void **state)
{
    struct churn *churn = *state;
    test_store_close(&churn->store);
    free(churn);
    return 0;
}

/* The second store gets the same changes, and forgets its indexes before each. */
static void routes_equal_those_of_a_server_without_indexes(void **state)
{
    struct churn *churn = *state;
    struct churn plain = {0};
    churn_open(&plain);
    unsigned indexed = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        route_publishers_fini(&plain.store.reg->routes->publishers);
        churn_step(&plain);
        churn_step(churn);
        assert_true(tables_equal(churn->store.reg->tables, plain.store.reg->tables));
        indexed += churn->store.reg->routes->publishers.services[0].index.rows.len > 0;
    }
    test_store_close(&plain.store);
    assert_true(indexed > ROUNDS / 2);
}

struct digest {
    uint64_t sum, groups;
};

static void add_group(void *arg, const struct reg_service *instance, uint64_t count)
{
    struct digest *digest = arg;
    digest->sum += count * hash64_pair(instance->name, instance->tags.raw);
    digest->groups++;
}

static void assert_groups_equal_instances(struct reg_reader *rd)
{
    struct digest grouped = {0};
    struct digest single = {0};
    struct reg_service expected = {0};
    struct reg_service instance;
    struct reg_iter it;
    reg_each_instance_group(rd, add_group, &grouped);
    reg_all_instances(rd, &it);
    while (reg_instances_next(&it, &instance)) {
        add_group(&single, &instance, 1);
        if (expected.id.len == 0 && slice_is(instance.id, "i38")) {
            expected = instance;
        }
    }
    reg_iter_end(&it);
    assert_int_equal(grouped.sum, single.sum);
    assert_true(single.groups < 256 || grouped.groups < single.groups / 2);
    const bool found = reg_instance_find_by_id(rd, SLICE_LIT("i38"), &instance);
    assert_int_equal(found ? instance.create_index : 0, expected.create_index);
}

/* The second reader stays at an earlier state, while the first one updates their shared index. */
static void groups_contain_every_instance_once(void **state)
{
    struct churn *churn = *state;
    struct reg_reader *late;
    assert_int_equal(reg_reader_open(churn->store.reg, NULL, NULL, &late), 0);
    for (unsigned round = 0; round < ROUNDS / 3; round++) {
        reg_read_begin(late);
        for (unsigned i = churn_pick(churn, 6); i > 0; i--) {
            churn_step(churn);
        }
        reg_read_begin(churn->store.rd);
        assert_groups_equal_instances(churn->store.rd);
        reg_read_end(churn->store.rd);
        if (churn_pick(churn, 2) == 0) {
            assert_groups_equal_instances(late);
        }
        reg_read_end(late);
    }
    reg_reader_close(late);
}

static void a_limited_reader_uses_the_index_but_does_not_build_it(void **state)
{
    struct churn *churn = *state;
    struct reg_reader *rd = churn->store.rd;
    struct digest digest = {0};
    for (int step = 0; step < 3; step++) {
        (void)test_service(&churn->store, "n1", "new", "web", "", step, NULL, NULL);
        reg_read_begin(rd);
        reg_read_bound(rd, step == 1 ? UINT64_MAX : 100);
        reg_each_instance_group(rd, add_group, &digest);
        assert_int_equal(reg_read_cut(rd), step == 0);
        reg_read_end(rd);
    }
}

static void write_random_key(struct churn *churn)
{
    static const uint8_t verbs[] = {REG_KV_SET, REG_KV_SET, REG_KV_SET, REG_KV_DELETE};
    char key[16];
    struct buf command = BUF_INIT;
    const unsigned folder = churn_pick(churn, 4);
    (void)snprintf(key, sizeof key, "%c/%c/%u", "ab"[folder / 2], "bc"[folder % 2],
                   churn_pick(churn, 30));
    struct reg_kv_op op = {.verb = verbs[churn_pick(churn, 4)], .key = slice_str(key)};
    op.flags = churn_pick(churn, 3);
    if (churn_pick(churn, 100) == 0) {
        op.verb = REG_KV_DELETE_TREE;
        op.key.len = 4;
    }
    reg_command_kv(&command, &op);
    const int64_t minute_ns = 60 * (int64_t)1000000000; /* so that tombstones expire */
    (void)test_store_apply_after(&churn->store, &command, 0, minute_ns);
    buf_fini(&command);
}

static uint64_t scan_prefix_index(struct reg_reader *rd, struct slice prefix)
{
    struct reg_iter it;
    struct reg_kv entry;
    uint64_t index = reg_prefix_gone(rd, prefix);
    reg_kvs(rd, &it, prefix, slice_of(NULL, 0));
    while (reg_kvs_next(&it, &entry)) {
        index = MAX(index, entry.modify_index);
    }
    reg_iter_end(&it);
    return index != 0 ? index : reg_index(rd, REG_W_KVS, slice_of(NULL, 0));
}

static void the_index_of_a_prefix_is_that_of_its_last_change(void **state)
{
    static const char *const prefixes[] = {"a", "a/b/", "b/c/1", "c"};
    struct churn *churn = *state;
    struct reg_reader *rd = churn->store.rd;
    for (unsigned round = 0; round < ROUNDS; round++) {
        write_random_key(churn);
        churn_step(churn);
        reg_read_begin(rd);
        write_random_key(churn); /* the reader does not see it */
        for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
            const struct slice prefix = slice_str(prefixes[i]);
            assert_int_equal(reg_index(rd, REG_W_PREFIX, prefix), scan_prefix_index(rd, prefix));
        }
        reg_read_end(rd);
    }
}

static void a_folder_of_keys_is_skipped_without_reading_it(void **state)
{
    static const char *const keys[] = {"a/1", "a/2", "a/3/x", "a/\xff", "a0", "b/1", "b/2"};
    struct churn *churn = *state;
    struct reg_reader *rd = churn->store.rd;
    struct reg_iter it;
    struct reg_kv entry;
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        (void)test_put(&churn->store, keys[i], "x");
    }
    reg_read_begin(rd);
    reg_read_bound(rd, 2);
    reg_kvs(rd, &it, slice_of(NULL, 0), slice_of(NULL, 0));
    assert_true(reg_kvs_next(&it, &entry));
    reg_kvs_skip(&it, SLICE_LIT("a/"));
    assert_true(reg_kvs_next(&it, &entry) && slice_is(entry.key, "a0"));
    assert_true(reg_kvs_next(&it, &entry) && slice_is(entry.key, "b/1"));
    reg_kvs_skip(&it, SLICE_LIT("b/"));
    assert_false(reg_kvs_next(&it, &entry) || reg_read_cut(rd));
    reg_iter_end(&it);
    reg_read_end(rd);
}

static bool web_changes_are_known(struct reg_reader *rd, uint64_t position)
{
    struct buf keys = BUF_INIT;
    reg_read_begin(rd);
    const bool known = reg_changed_instances(rd, SLICE_LIT("web"), position, SIZE_MAX, &keys);
    reg_read_end(rd);
    buf_fini(&keys);
    return known;
}

static void changes_are_unknown_after_the_log_has_dropped_them(void **state)
{
    struct churn *churn = *state;
    reg_read_begin(churn->store.rd);
    const uint64_t position = reg_change_position(churn->store.rd);
    reg_read_end(churn->store.rd);
    for (int i = 1; i <= 2 * RECENT_LOG_ENTRIES + 1; i++) {
        (void)test_service(&churn->store, "n1", "other", "other", "", i, NULL, NULL);
        assert_true(i > RECENT_LOG_ENTRIES || web_changes_are_known(churn->store.rd, position));
    }
    assert_false(web_changes_are_known(churn->store.rd, position));
}

#define WITH_CHURN(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_CHURN(routes_equal_those_of_a_server_without_indexes),
        WITH_CHURN(groups_contain_every_instance_once),
        WITH_CHURN(a_limited_reader_uses_the_index_but_does_not_build_it),
        WITH_CHURN(the_index_of_a_prefix_is_that_of_its_last_change),
        WITH_CHURN(a_folder_of_keys_is_skipped_without_reading_it),
        WITH_CHURN(changes_are_unknown_after_the_log_has_dropped_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
