/* The cost of the search for address conflicts. tests/system/status/ tests its rule. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>

#include "agent/status/address_conflicts.h"
#include "base/log/problems.h"
#include "client/ownership.h"
#include "tests/support/store.h"

enum { INSTANCES = 1000 };

static struct test_store store;
static struct address_conflicts conflicts;

static int open_store(void **state)
{
    (void)state;
    conflicts = (struct address_conflicts){0};
    test_store_open(&store);
    return test_node(&store, "host", "192.0.2.1").status;
}

static int close_store(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* Registers a service of its own, at the address of the node. */
static void add_instance(unsigned number, int32_t port, const char *stamp)
{
    char name[16];
    struct buf meta = BUF_INIT;
    struct buf encoded = BUF_INIT;
    struct reg_list_builder builder;
    (void)snprintf(name, sizeof name, "s%u", number);
    reg_list_begin(&builder, &meta);
    reg_list_add(&builder, SLICE_LIT(OWNER_STAMP_KEY));
    reg_list_add(&builder, slice_str(stamp));
    const struct reg_register command = {.flags = REG_REG_SERVICE,
                                         .node.name = SLICE_LIT("host"),
                                         .service = {.id = slice_str(name),
                                                     .name = slice_str(name),
                                                     .port = port,
                                                     .meta = reg_list_end(&builder),
                                                     .origin = REG_ORIGIN_AGENT}};
    reg_command_register(&encoded, &command);
    assert_int_equal(test_store_apply(&store, &encoded, 0).status, 0);
    buf_fini(&encoded);
    buf_fini(&meta);
}

static void count_problem(void *count, const struct problem *problem)
{
    *(unsigned *)count += problem->condition == CONDITION_ADDRESS_CONFLICT;
}

/* Returns the number of conflicts. The round may read @rows_max rows of ranges. */
static unsigned run_round(uint64_t rows_max)
{
    reg_reader_sync(store.rd);
    reg_read_begin(store.rd);
    reg_read_bound(store.rd, rows_max);
    address_conflicts_check(&conflicts, store.rd);
    const bool is_cut = reg_read_cut(store.rd);
    reg_read_end(store.rd);
    assert_false(is_cut);
    problems_end_round(FROM_CATALOG);
    unsigned count = 0;
    bool cut_conditions[CONDITION_COUNT];
    problems_each(count_problem, &count, cut_conditions);
    return count;
}

static void an_unchanged_catalog_without_shared_ports_is_read_once(void **state)
{
    (void)state;
    for (unsigned i = 1; i <= INSTANCES; i++) {
        add_instance(i, (int32_t)i, "1000000000-a");
    }
    assert_int_equal(run_round(2ULL * (INSTANCES + 1)), 0);
    assert_int_equal(run_round(0), 0);
    add_instance(0, INSTANCES, "2000000000-b");
    assert_int_equal(run_round(3ULL * INSTANCES), 1);
    assert_int_equal(run_round(3ULL * INSTANCES), 1);
}

static void many_names_on_one_port_are_not_compared_in_pairs(void **state)
{
    (void)state;
    for (unsigned i = 1; i <= INSTANCES; i++) {
        add_instance(i, 80, "1000000000-a");
    }
    assert_int_equal(run_round(12ULL * INSTANCES), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_unchanged_catalog_without_shared_ports_is_read_once,
                                        open_store, close_store),
        cmocka_unit_test_setup_teardown(many_names_on_one_port_are_not_compared_in_pairs,
                                        open_store, close_store),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
