/* Tests that the history finds the start of a log entry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "registry/batch.h"
#include "registry/core/history_read.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

static const int64_t wall_ns = 1000000000;

/* Applies an entry with @count writes of long keys. Returns its last index. */
static uint64_t apply_entry(struct test_store *store, unsigned count)
{
    static struct reg_result results[REG_BATCH_COMMANDS_MAX];
    struct buf entry = BUF_INIT;
    char key[128];
    unsigned n;
    store->raft_index++;
    reg_batch_begin(&entry, wall_ns);
    for (unsigned i = 0; i < count; i++) {
        (void)snprintf(key, sizeof key, "%050u/%050u", (unsigned)store->raft_index, i);
        reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET, .key = slice_str(key)});
    }
    reg_batch_end(&entry, count);
    reg_apply(store->reg, store->raft_index, 1, buf_slice(&entry), results, count, &n);
    reg_commit(store->reg);
    buf_fini(&entry);
    assert_int_equal(n, count);
    return results[count - 1].index;
}

/* All entries have the same time, and the last one fills several rows of the journal. */
static void each_change_leads_to_the_index_before_its_entry(void **state)
{
    static const unsigned counts[] = {1, 3, 1, 2, 60};
    (void)state;
    struct test_store store = {.history_bytes = UINT64_C(1) << 30};
    test_store_open(&store);
    assert_int_equal(test_put(&store, "first", "").status, 0);
    uint64_t before = apply_entry(&store, 1);
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        const uint64_t last = apply_entry(&store, counts[i]);
        assert_int_equal(last, before + counts[i]);
        reg_read_begin(store.rd);
        for (uint64_t index = before + 1; index <= last + 1; index++) { /* and an absent one */
            assert_int_equal(reg_index_before_entry(store.rd, index), before);
        }
        reg_read_end(store.rd);
        before = last;
    }
    test_store_close(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_change_leads_to_the_index_before_its_entry),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
