/* Tests that an idle cluster raises its feature version with exactly one log entry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/storage/upgrade.h"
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
    reg_batch_set_rules(entry.p, FEATURE_VERSION - 1);
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), &result, 1, &count);
    reg_commit(store.reg);
    buf_fini(&entry);
    assert_false(reg_upgrade_due(store.reg, FEATURE_VERSION - 1, &command));

    assert_true(reg_upgrade_due(store.reg, FEATURE_VERSION, &command));
    assert_false(test_store_apply(&store, &command, 0).changed);
    assert_int_equal(reg_rules(store.reg), FEATURE_VERSION);
    assert_false(reg_upgrade_due(store.reg, FEATURE_VERSION, &command));
    buf_fini(&command);
    test_store_close(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(one_entry_raises_the_feature_version)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
