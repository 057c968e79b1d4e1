/* agent/reconciler/shared_ids.h, and the removal command of registry/catalog/superseded.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/reconciler/shared_ids.h"
#include "registry/catalog/superseded.h"
#include "tests/support/store.h"

static struct test_store store;
static struct shared_ids table;

/* Returns the index of the registration. */
static uint64_t put(const char *name, const char *id, const char *address, uint8_t origin)
{
    struct buf command = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(id), .service_id = slice_str(id)};
    const struct reg_register registration = {
        .flags = REG_REG_NODE | REG_REG_SERVICE | REG_REG_KEEP_STATUS,
        .node.name = SLICE_LIT("server"),
        .service = {.id = slice_str(id),
                    .name = slice_str(name),
                    .address = slice_str(address),
                    .origin = origin},
        .checks = &check,
        .n_checks = 1};
    reg_command_register(&command, &registration);
    const struct reg_result result = test_store_apply(&store, &command, 0);
    buf_fini(&command);
    assert_int_equal(result.status, 0);
    return result.index;
}

static uint64_t put_db(const char *id, const char *address)
{
    return put("db", id, address, REG_ORIGIN_CLUSTER);
}

static bool supersede(const char *id, const char *successor, uint64_t decided_index)
{
    struct buf command = BUF_INIT;
    const struct reg_supersede removal = {SLICE_LIT("server"), slice_str(id), SLICE_LIT("server"),
                                          slice_str(successor), decided_index};
    reg_command_supersede(&command, &removal);
    const bool removed = test_store_apply(&store, &command, 0).ok;
    buf_fini(&command);
    return removed;
}

static void load_expecting(size_t count, const char *newest_id)
{
    struct reg_service newest;
    reg_read_begin(store.rd);
    assert_int_equal(shared_ids_load(&table, store.rd), 0);
    assert_int_equal(table.count, count);
    assert_true(shared_ids_find(&table, &table.entries[0], store.rd, &newest));
    assert_true(slice_is(newest.id, newest_id));
    reg_read_end(store.rd);
}

static int setup(void **state)
{
    (void)state;
    test_store_open(&store);
    put("consul", "consul", "", REG_ORIGIN_SYSTEM);
    put_db("db", "10.0.0.1");
    put_db("db@10.0.0.2", "10.0.0.2");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    shared_ids_fini(&table);
    test_store_close(&store);
    return 0;
}

static void groups_are_ordered_by_the_latest_registration(void **state)
{
    (void)state;
    put_db("alone", "10.0.0.3");
    put("cache", "db@10.0.0.4", "10.0.0.4", REG_ORIGIN_CLUSTER);
    put("db", "db@10.0.0.5", "10.0.0.5", REG_ORIGIN_AGENT);
    load_expecting(2, "db@10.0.0.2");
    table.entries[1].timers.silent_since_ms = 7;
    load_expecting(2, "db@10.0.0.2");
    assert_int_equal(table.entries[1].timers.silent_since_ms, 7);
    put_db("db", "10.0.0.1");
    test_store_reopen(&store, true);
    load_expecting(2, "db");
    assert_int_equal(table.entries[0].timers.silent_since_ms, 0);
}

static void a_failed_successor_is_skipped(void **state)
{
    (void)state;
    put_db("db@10.0.0.3", "10.0.0.3");
    load_expecting(3, "db@10.0.0.3");
    assert_int_equal(shared_ids_successor(&table, 2), 0);
    table.entries[0].timers.failed = true;
    assert_int_equal(shared_ids_successor(&table, 2), 1);
    assert_int_equal(shared_ids_successor(&table, 1), 0);
}

static void a_later_change_cancels_the_removal(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    const uint64_t registered = put_db("db", "10.0.0.1");
    assert_false(supersede("db", "db@10.0.0.2", registered - 1));
    reg_command_check_status(&command, &(struct reg_check_status){.node = SLICE_LIT("server"),
                                                                  .check_id = SLICE_LIT("db"),
                                                                  .status = SLICE_LIT("passing")});
    const uint64_t reported = test_store_apply(&store, &command, 0).index;
    buf_fini(&command);
    assert_false(supersede("db", "db@10.0.0.2", reported - 1));
    assert_true(supersede("db", "db@10.0.0.2", reported));
}

static void the_last_entry_is_never_removed(void **state)
{
    (void)state;
    put_db("alone", "10.0.0.3");
    put("cache", "db@10.0.0.4", "10.0.0.4", REG_ORIGIN_CLUSTER);
    assert_true(supersede("db", "db@10.0.0.2", UINT64_MAX));
    const char *const successors[] = {"db", "db@10.0.0.2", "alone", "db@10.0.0.4"};
    for (size_t i = 0; i < sizeof successors / sizeof successors[0]; i++) {
        assert_false(supersede("db@10.0.0.2", successors[i], UINT64_MAX));
    }
}

static void a_response_restarts_the_grace_period(void **state)
{
    (void)state;
    enum { GRACE_MS = 600000 };
    struct shared_timers timers = {0};
    assert_false(shared_timers_step(&timers, true, GRACE_MS, 1));
    assert_false(shared_timers_step(&timers, false, GRACE_MS, 2));
    assert_false(shared_timers_step(&timers, true, GRACE_MS, 3));
    assert_false(shared_timers_step(&timers, true, GRACE_MS, 2 + GRACE_MS));
    assert_true(shared_timers_step(&timers, true, GRACE_MS, 3 + GRACE_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(groups_are_ordered_by_the_latest_registration, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_failed_successor_is_skipped, setup, teardown),
        cmocka_unit_test_setup_teardown(a_later_change_cancels_the_removal, setup, teardown),
        cmocka_unit_test_setup_teardown(the_last_entry_is_never_removed, setup, teardown),
        cmocka_unit_test(a_response_restarts_the_grace_period),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
