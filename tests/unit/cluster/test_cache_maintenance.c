/* The cache keeps the servers' maintenance while they lack its local node or instance. */
#include "base/log/log.h"
#include "registry/cache/rejected.h"
#include "registry/gc/gc_private.h"
#include "tests/unit/cluster/cache_fixture.h"

#define OF_INSTANCE "_service_maintenance:own"
#define OF_NODE "_node_maintenance"

static void apply_command(struct test_store *store, struct buf *command)
{
    const struct reg_result result =
        store == &F.agent ? apply_local(command) : test_store_apply(store, command, 0);
    assert_int_equal(result.status, 0);
    buf_fini(command);
}

static void register_own(struct test_store *store, const char *name)
{
    struct buf command = BUF_INIT;
    reg_command_register(&command, &(struct reg_register){.flags = REG_REG_SERVICE,
                                                          .node.name = SLICE_LIT(LOCAL_NODE),
                                                          .service = {.id = SLICE_LIT("own"),
                                                                      .name = slice_str(name),
                                                                      .origin = REG_ORIGIN_AGENT}});
    apply_command(store, &command);
}

static void add_check(const char *id, const char *service_id)
{
    struct buf command = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(id),
                                    .service_id = slice_str(service_id),
                                    .status = SLICE_LIT("critical"),
                                    .origin = REG_ORIGIN_CATALOG};
    reg_command_register(&command,
                         &(struct reg_register){
                             .node.name = SLICE_LIT(LOCAL_NODE), .checks = &check, .n_checks = 1});
    apply_command(&F.server, &command);
}

static bool has_check(const char *id)
{
    struct reg_check check;
    reg_read_begin(F.agent.rd);
    const bool found = reg_check_find(F.agent.rd, SLICE_LIT(LOCAL_NODE), slice_str(id), &check);
    reg_read_end(F.agent.rd);
    return found;
}

/* Delivers the server's changes, and requires the check @id after each update. */
static void deliver_with_check(const char *id)
{
    deliver_all();
    assert_true(subscriber_flush(F.subscriber));
    do {
        assert_true(has_check(id));
    } while (deliver_to_agent() || deliver_to_server());
}

static void connect_with_check(const char *id, const char *service_id)
{
    register_own(&F.agent, "web");
    register_own(&F.server, "web");
    add_check(id, service_id);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    assert_true(has_check(id));
}

static void lose_drained_instance(void)
{
    connect_with_check(OF_INSTANCE, "own");
    add_check("external", "own");
    pass_barrier();
    (void)test_deregister(&F.server, LOCAL_NODE, "own", NULL);
    deliver_with_check(OF_INSTANCE);
    assert_true(has_check("external"));
}

static void test_maintenance_stays_until_the_servers_restore_it(void **state)
{
    (void)state;
    lose_drained_instance();
    restart_agent(LOCAL_NODE, true);
    connect_agent();
    assert_true(has_check(OF_INSTANCE));
    register_own(&F.server, "web");
    add_check(OF_INSTANCE, "own");
    deliver_with_check(OF_INSTANCE);
    (void)test_deregister(&F.server, LOCAL_NODE, NULL, OF_INSTANCE);
    pass_barrier();
    assert_false(has_check(OF_INSTANCE));
}

static void test_maintenance_ends_with_the_first_update_that_has_the_instance(void **state)
{
    (void)state;
    lose_drained_instance();
    register_own(&F.server, "web");
    assert_true(subscriber_flush(F.subscriber));
    assert_true(deliver_to_agent());
    assert_false(has_check(OF_INSTANCE));
    assert_false(has_check("external"));
}

static void test_maintenance_ends_with_the_local_instance(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    lose_drained_instance();
    reg_command_deregister(&command, &(struct reg_deregister){.node = SLICE_LIT(LOCAL_NODE),
                                                              .service_id = SLICE_LIT("own")});
    apply_command(&F.agent, &command);
    assert_false(has_check(OF_INSTANCE));
}

static void test_lookups_omit_the_maintenance_of_an_instance_that_they_omit(void **state)
{
    (void)state;
    struct reg_check check;
    lose_drained_instance();
    reg_cache_set_rejected(F.agent.reg, true, SLICE_LIT("own"), &SLICE_LIT(""));
    reg_commit(F.agent.reg);
    reg_read_begin(F.agent.rd);
    assert_true(reg_check_find(F.agent.rd, SLICE_LIT(LOCAL_NODE), SLICE_LIT(OF_INSTANCE), &check));
    assert_false(cache_lookup_check(F.agent.rd, &check));
    reg_read_end(F.agent.rd);
}

static void test_maintenance_stays_while_the_instance_is_renamed(void **state)
{
    (void)state;
    connect_with_check(OF_INSTANCE, "own");
    register_own(&F.agent, "api");
    assert_int_equal(fetch(REG_CACHE_SERVICE, "api"), 0);
    assert_true(has_check(OF_INSTANCE));
    register_own(&F.server, "api");
    deliver_with_check(OF_INSTANCE);
    (void)test_deregister(&F.server, LOCAL_NODE, NULL, OF_INSTANCE);
    pass_barrier();
    assert_false(has_check(OF_INSTANCE));
}

static void test_maintenance_stays_if_a_lost_instance_is_renamed(void **state)
{
    (void)state;
    connect_with_check(OF_INSTANCE, "own");
    disconnect_agent();
    (void)test_deregister(&F.server, LOCAL_NODE, "own", NULL);
    register_own(&F.agent, "api");
    begin_connection();
    deliver_with_check(OF_INSTANCE);
    register_own(&F.server, "api");
    pass_barrier();
    assert_false(has_check(OF_INSTANCE));
}

static void test_maintenance_of_the_node_stays_until_the_node_returns(void **state)
{
    (void)state;
    connect_with_check(OF_NODE, "");
    (void)test_deregister(&F.server, LOCAL_NODE, NULL, NULL);
    deliver_with_check(OF_NODE);
    (void)test_node(&F.server, LOCAL_NODE, "10.0.0.100");
    pass_barrier();
    assert_false(has_check(OF_NODE));
}

/* A cache has no later log entries that could complete a deletion. */
static void test_a_local_deletion_is_never_deferred(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    const struct reg_check check = {
        .check_id = SLICE_LIT("c"), .service_id = SLICE_LIT("w"), .origin = REG_ORIGIN_AGENT};
    const struct reg_register registration = {
        .flags = REG_REG_SERVICE,
        .node.name = SLICE_LIT(LOCAL_NODE),
        .service = {.id = SLICE_LIT("w"), .name = SLICE_LIT("web"), .origin = REG_ORIGIN_AGENT},
        .checks = &check,
        .n_checks = 1};
    F.agent.reg->gc->inline_max_us = F.agent.reg->gc->inline_rows_min = 0;
    reg_command_register(&command, &registration);
    assert_true(apply_local(&command).ok);
    buf_reset(&command);
    reg_command_deregister(&command, &(struct reg_deregister){.node = SLICE_LIT(LOCAL_NODE),
                                                              .service_id = SLICE_LIT("w")});
    assert_true(apply_local(&command).ok);
    assert_false(state_lags(&F.agent.reg->state));
    buf_fini(&command);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_setup, fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_local_deletion_is_never_deferred),
        TEST(test_maintenance_stays_until_the_servers_restore_it),
        TEST(test_maintenance_ends_with_the_first_update_that_has_the_instance),
        TEST(test_maintenance_ends_with_the_local_instance),
        TEST(test_lookups_omit_the_maintenance_of_an_instance_that_they_omit),
        TEST(test_maintenance_stays_while_the_instance_is_renamed),
        TEST(test_maintenance_stays_if_a_lost_instance_is_renamed),
        TEST(test_maintenance_of_the_node_stays_until_the_node_returns),
    };
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
