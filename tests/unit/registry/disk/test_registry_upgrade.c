/* Tests how a store gets its feature version: from one log entry, or from a received state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "registry/batch.h"
#include "registry/disk/disk.h"
#include "registry/disk/upgrade.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

static void one_entry_raises_the_feature_version(void **state)
{
    (void)state;
    struct test_store store = {0};
    struct buf command = BUF_INIT;
    test_store_open(&store);
    assert_false(reg_upgrade_due(store.reg, FEATURE_VERSION, &command));

    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned count;
    reg_batch_begin(&entry, 0);
    reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("key")});
    reg_batch_end(&entry, 1);
    reg_batch_set_feature_version(entry.p, FEATURE_VERSION - 1);
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), &result, 1, &count);
    reg_commit(store.reg);
    buf_fini(&entry);
    assert_false(reg_upgrade_due(store.reg, FEATURE_VERSION - 1, &command));

    assert_true(reg_upgrade_due(store.reg, FEATURE_VERSION, &command));
    assert_false(test_store_apply(&store, &command, 0).changed);
    assert_int_equal(reg_feature_version(store.reg), FEATURE_VERSION);
    assert_false(reg_upgrade_due(store.reg, FEATURE_VERSION, &command));
    buf_fini(&command);
    test_store_close(&store);
}

/* A leader without a version would treat its cluster as new, and finalize the upgrade. */
static void a_received_state_brings_its_feature_version(void **state)
{
    (void)state;
    struct test_store sender = {0};
    struct test_store receiver = {0};
    test_store_open(&sender);
    test_store_open(&receiver);
    assert_true(test_put(&sender, "key", "value").ok);
    char *path = test_store_send(&sender, &receiver);
    assert_int_equal(reg_install(receiver.reg, path, NULL), 0);
    free(path);
    assert_int_equal(reg_feature_version(receiver.reg), FEATURE_VERSION);
    test_store_reopen(&receiver, true);
    assert_int_equal(reg_required_version(receiver.reg), FEATURE_VERSION);
    test_store_close(&receiver);
    test_store_close(&sender);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_entry_raises_the_feature_version),
        cmocka_unit_test(a_received_state_brings_its_feature_version),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
