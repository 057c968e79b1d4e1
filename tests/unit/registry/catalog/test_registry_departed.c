/* registry/catalog/departed.h: the record of deregistered IDs is replicated, durable and limited.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "registry/batch.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/owned.h"
#include "registry/core/state.h"
#include "registry/disk/disk.h"
#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

#define HOST "10.0.0.7"
#define HOUR_NS ((int64_t)3600 * 1000000000)

static struct test_store store;

/* Applies and frees @cmd as an entry that advances the log clock by @steps. Does not commit. */
static void apply_entry(struct buf *cmd, uint16_t steps)
{
    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned n;
    reg_batch_begin(&entry, 0);
    buf_add_slice(&entry, buf_slice(cmd));
    reg_batch_end(&entry, 1);
    assert_true(buf_ok(&entry));
    reg_batch_set_elapsed(entry.p, steps);
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), &result, 1, &n);
    assert_int_equal(result.status, 0);
    buf_fini(&entry);
    buf_fini(cmd);
}

static void idle_entry(uint16_t steps)
{
    struct buf cmd = BUF_INIT;
    gc_command_noop(&cmd);
    apply_entry(&cmd, steps);
}

static void advance_clock(int64_t ns)
{
    for (int64_t steps = ns / REG_STEP_NS; steps > 0; steps -= UINT16_MAX) {
        idle_entry((uint16_t)(steps < UINT16_MAX ? steps : UINT16_MAX));
    }
    reg_commit(store.reg);
}

static struct reg_service instance(const char *id, const char *address)
{
    return (struct reg_service){.id = slice_str(id),
                                .name = SLICE_LIT("web"),
                                .address = slice_str(address),
                                .origin = REG_ORIGIN_CLUSTER};
}

/* Registers an instance on the node "a". Without @flags the sender is a registrar. */
static void register_instance(const char *id, const char *address, uint32_t flags)
{
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd,
                         &(struct reg_register){.flags = REG_REG_NODE | REG_REG_SERVICE | flags,
                                                .node.name = SLICE_LIT("a"),
                                                .service = instance(id, address)});
    apply_entry(&cmd, 0);
    reg_commit(store.reg);
}

/* An empty @id deregisters the node. */
static void deregister(const char *id)
{
    struct buf cmd = BUF_INIT;
    reg_command_deregister(
        &cmd, &(struct reg_deregister){.node = SLICE_LIT("a"), .service_id = slice_str(id)});
    apply_entry(&cmd, 0);
    reg_commit(store.reg);
}

static void register_and_deregister(const char *id)
{
    register_instance(id, HOST, REG_REG_OWN_IDS);
    deregister(id);
}

static bool recorded_in(struct test_store *s, const char *id)
{
    reg_read_begin(s->rd);
    const bool found = reg_owned_departed(s->rd, SLICE_LIT(HOST), slice_str(id));
    reg_read_end(s->rd);
    return found;
}

static bool recorded(const char *id)
{
    return recorded_in(&store, id);
}

static uint64_t meta_rows(void)
{
    struct tx *tx = reg_read_tx_new(store.reg);
    assert_non_null(tx);
    tx_read_begin(tx);
    const uint64_t n = tx_count(tx, T_META);
    tx_read_end(tx);
    tx_read_free(tx);
    return n;
}

static const char *numbered(unsigned i)
{
    static char id[16];
    (void)snprintf(id, sizeof id, "id%06u", i);
    return id;
}

/* Writes @n tombstones in one transaction, which is much faster than 2 * @n commands. */
static void write_tombstones(unsigned n)
{
    idle_entry(0);
    for (unsigned i = 0; i < n; i++) {
        const struct reg_service s = instance(numbered(i), HOST);
        departed_note(store.reg, &s);
    }
    reg_commit(store.reg);
}

static int setup(void **state)
{
    (void)state;
    store = (struct test_store){.history_bytes = 0};
    test_store_open(&store);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void test_records_survive_a_restart(void **state)
{
    (void)state;
    register_and_deregister("web");
    register_and_deregister("shared");
    register_instance("shared", "10.0.0.9", 0);
    test_store_reopen(&store, true);
    assert_true(recorded("web"));
    assert_false(recorded("shared"));
}

static void test_records_reach_a_new_server(void **state)
{
    (void)state;
    struct test_store other = {.history_bytes = 0};
    register_and_deregister("web");
    test_store_open(&other);
    char *path = test_store_send(&store, &other);
    assert_int_equal(reg_install(other.reg, path, NULL), 0);
    free(path);
    assert_true(recorded_in(&other, "web"));
    test_store_close(&other);
}

static void test_a_record_expires_after_its_last_write(void **state)
{
    (void)state;
    register_and_deregister("again");
    register_and_deregister("once");
    advance_clock(HOUR_NS);
    register_and_deregister("again");
    advance_clock(DEPARTED_RETENTION_NS - HOUR_NS - REG_STEP_NS);
    assert_true(recorded("once"));
    advance_clock(REG_STEP_NS);
    assert_false(recorded("once"));
    assert_true(recorded("again"));
    advance_clock(HOUR_NS);
    assert_false(recorded("again"));
}

static void test_one_entry_expires_a_limited_number(void **state)
{
    (void)state;
    register_and_deregister("first");
    advance_clock(DEPARTED_RETENTION_NS);
    const uint64_t empty = meta_rows();
    write_tombstones(DEPARTED_EXPIRED_AT_ONCE + 1);
    advance_clock(DEPARTED_RETENTION_NS);
    assert_false(recorded(numbered(DEPARTED_EXPIRED_AT_ONCE - 1)));
    assert_true(recorded(numbered(DEPARTED_EXPIRED_AT_ONCE)));
    advance_clock(REG_STEP_NS);
    assert_int_equal(meta_rows(), empty);
}

static void test_the_oldest_record_is_evicted_at_the_limit(void **state)
{
    (void)state;
    write_tombstones(DEPARTED_MAX);
    const uint64_t full = meta_rows();
    register_and_deregister(numbered(0)); /* is now the newest, and evicts nothing */
    assert_true(recorded(numbered(1)));
    register_and_deregister("web");
    assert_true(recorded("web"));
    assert_true(recorded(numbered(0)));
    assert_false(recorded(numbered(1)));
    assert_true(recorded(numbered(2)));
    assert_int_equal(meta_rows(), full);
}

static void test_a_registrar_mark_outlives_the_tombstones_of_its_id(void **state)
{
    (void)state;
    register_instance("web", "10.0.0.9", 0);
    deregister("web");
    advance_clock(2 * HOUR_NS);
    register_instance("web", "10.0.0.9", 0);
    deregister("web");
    advance_clock(DEPARTED_RETENTION_NS - HOUR_NS);
    register_and_deregister("web");
    assert_false(recorded("web"));
    advance_clock(HOUR_NS);
    assert_false(recorded("web"));
    register_and_deregister("web");
    assert_true(recorded("web"));
}

static void test_a_host_is_not_a_registrar(void **state)
{
    (void)state;
    register_instance("web", HOST, REG_REG_BY_HOST);
    deregister("web");
    assert_true(recorded("web"));
}

static void test_instances_of_a_lazily_deleted_node_are_recorded(void **state)
{
    (void)state;
    enum { INSTANCES = 2 * GC_INLINE_ROWS_MIN };
    for (unsigned i = 0; i < INSTANCES; i++) {
        register_instance(numbered(i), HOST, REG_REG_OWN_IDS);
    }
    store.reg->gc->inline_max_us = 0;
    deregister("");
    for (unsigned i = 0; i < INSTANCES; i++) {
        assert_true(recorded(numbered(i)));
    }
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_records_survive_a_restart),
        TEST(test_records_reach_a_new_server),
        TEST(test_a_record_expires_after_its_last_write),
        TEST(test_one_entry_expires_a_limited_number),
        TEST(test_the_oldest_record_is_evicted_at_the_limit),
        TEST(test_a_registrar_mark_outlives_the_tombstones_of_its_id),
        TEST(test_a_host_is_not_a_registrar),
        TEST(test_instances_of_a_lazily_deleted_node_are_recorded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
