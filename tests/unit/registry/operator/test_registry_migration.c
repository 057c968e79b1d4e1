/* registry/migration: the state machine lets only one cluster write each record. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/acl/acl_object.h"
#include "registry/operator/migration.h"
#include "registry/routes/route.h"
#include "tests/support/store.h"

#define MILLISECOND_NS INT64_C(1000000)

static struct test_store store;

static int setup(void **state)
{
    (void)state;
    test_store_open(&store);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* The slices of the result are invalid. */
static struct reg_migration current(void)
{
    struct reg_migration migration;
    reg_read_begin(store.rd);
    reg_migration_get(store.rd, &migration);
    reg_read_end(store.rd);
    return migration;
}

static int apply(const struct reg_migration_op *op, int64_t now_ms)
{
    struct buf command = BUF_INIT;
    reg_command_migration(&command, op);
    const int status = test_store_apply(&store, &command, now_ms * MILLISECOND_NS).status;
    buf_fini(&command);
    return status;
}

static void enter(enum migration_phase phase, int64_t now_ms)
{
    const struct reg_migration_op op = {
        .verb = MIGRATION_SET, .state = {.phase = (uint8_t)phase, .version = current().version}};
    assert_int_equal(apply(&op, now_ms), 0);
}

static int mirror_key(const char *key, uint64_t consul_index)
{
    struct buf commands = BUF_INIT;
    reg_command_kv(&commands, &(struct reg_kv_op){.verb = REG_KV_SET, .key = slice_str(key)});
    const struct reg_migration_op op = {
        .verb = MIGRATION_MIRROR, .consul_index = consul_index, .commands = buf_slice(&commands)};
    const int status = apply(&op, 0);
    buf_fini(&commands);
    return status;
}

/* Returns 0 for a missing key. */
static uint64_t index_of_key(const char *key)
{
    struct reg_kv entry;
    reg_read_begin(store.rd);
    const uint64_t index = reg_kv_find(store.rd, slice_str(key), &entry) ? entry.modify_index : 0;
    reg_read_end(store.rd);
    return index;
}

static void test_no_phase_accepts_both_the_mirror_and_direct_writes(void **state)
{
    (void)state;
    for (unsigned phase = 0; phase < MIGRATION_PHASES; phase++) {
        const bool is_writer = phase == MIGRATION_OFF || phase == MIGRATION_TAKEN_OVER ||
                               phase == MIGRATION_HAND_BACK_CHECK ||
                               phase == MIGRATION_HAND_BACK_DRAIN;
        const bool is_mirror = phase >= MIGRATION_FOLLOWING && phase <= MIGRATION_TAKE_OVER_COPY;
        enter((enum migration_phase)phase, 0);
        assert_int_equal(test_put(&store, "key", "1").status, is_writer ? 0 : E_BUSY);
        assert_int_equal(test_node(&store, "external", "192.0.2.1").status, is_writer ? 0 : E_BUSY);
        assert_int_equal(mirror_key("routes/web/a", 0), is_mirror ? 0 : E_CANCELED);
        assert_int_equal(test_put(&store, GATEWAY_PREFIX "edge", "1").status, 0);
    }
}

static void test_the_mirror_raises_the_index_above_that_of_consul(void **state)
{
    (void)state;
    enter(MIGRATION_FOLLOWING, 0);
    assert_int_equal(mirror_key("routes/web/a", 7000000), 0);
    assert_int_equal(index_of_key("routes/web/a"), 7000001);
    assert_int_equal(mirror_key("routes/web/b", 5), 0);
    assert_int_equal(index_of_key("routes/web/b"), 7000002);
}

static void test_a_change_of_an_outdated_state_is_rejected(void **state)
{
    (void)state;
    const struct reg_migration_op late = {.verb = MIGRATION_SET,
                                          .state = {.phase = MIGRATION_FOLLOWING, .version = 1}};
    enter(MIGRATION_TAKE_OVER_COPY, 0);
    enter(MIGRATION_TAKEN_OVER, 0);
    assert_int_equal(apply(&late, 0), E_BUSY);
    test_store_reopen(&store, true);
    assert_int_equal(current().phase, MIGRATION_TAKEN_OVER);
}

static void test_the_pause_covers_all_phases_that_hold_writes(void **state)
{
    (void)state;
    enter(MIGRATION_TAKE_OVER_CHECK, 1000);
    enter(MIGRATION_TAKE_OVER_FENCE, 2000);
    enter(MIGRATION_TAKE_OVER_COPY, 2300);
    enter(MIGRATION_TAKEN_OVER, 3500);
    assert_int_equal(current().pause_ms, 1500);
}

static int apply_acl_op(enum reg_acl_verb verb, struct reg_acl object)
{
    struct buf command = BUF_INIT;
    reg_command_acl(&command, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = object});
    const int status = test_store_apply(&store, &command, 0).status;
    buf_fini(&command);
    return status;
}

static void test_a_following_secondary_accepts_only_replicated_acl_changes(void **state)
{
    (void)state;
    static const char zeros[REG_ACL_HASH];
    static const char other[REG_ACL_HASH] = {1};
    const struct reg_acl system = {.kind = REG_ACL_SYSTEM,
                                   .id = SLICE_LIT("system"),
                                   .name = SLICE_LIT("dc1"),
                                   .secret = {zeros, REG_ACL_SALT}};
    const struct reg_acl global = {
        .kind = REG_ACL_TOKEN, .id = SLICE_LIT("global"), .secret = {zeros, REG_ACL_HASH}};
    const struct reg_acl local = {.kind = REG_ACL_TOKEN,
                                  .id = SLICE_LIT("local"),
                                  .secret = {other, REG_ACL_HASH},
                                  .local = true};
    assert_int_equal(apply_acl_op(REG_ACL_CREATE, local), 0);
    assert_int_equal(apply_acl_op(REG_ACL_CREATE, global), 0);
    enter(MIGRATION_FOLLOWING, 0);
    assert_int_equal(apply_acl_op(REG_ACL_DELETE, global), E_BUSY);
    assert_int_equal(apply_acl_op(REG_ACL_REPLICATE, system), 0);
    assert_int_equal(apply_acl_op(REG_ACL_UPDATE, global), E_BUSY);
    assert_int_equal(apply_acl_op(REG_ACL_DELETE, local), E_BUSY);
    assert_int_equal(apply_acl_op(REG_ACL_DELETE, global), 0);
    assert_int_equal(apply_acl_op(REG_ACL_REPLICATE, global), 0);
}

static void test_a_truncated_topology_is_empty(void **state)
{
    (void)state;
    struct buf names = BUF_INIT;
    struct buf encoded = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &names);
    reg_list_add(&list, SLICE_LIT("server-1"));
    migration_topology_encode(
        &encoded,
        &(struct migration_topology){.primary = SLICE_LIT("dc1"), .servers = reg_list_end(&list)});
    for (size_t size = 0; size <= encoded.len; size++) {
        const struct migration_topology topology =
            migration_topology_of(&(struct reg_migration_report){.topology = {encoded.p, size}});
        assert_int_equal(reg_list_has(topology.servers, SLICE_LIT("server-1"), false),
                         size == encoded.len);
    }
    buf_fini(&encoded);
    buf_fini(&names);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_no_phase_accepts_both_the_mirror_and_direct_writes,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_the_mirror_raises_the_index_above_that_of_consul,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_change_of_an_outdated_state_is_rejected, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_the_pause_covers_all_phases_that_hold_writes, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_a_following_secondary_accepts_only_replicated_acl_changes, setup, teardown),
        cmocka_unit_test(test_a_truncated_topology_is_empty),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
