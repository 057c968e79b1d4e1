/* registry/catalog/handover.h: an instance moves between a server and its host's client agent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/batch.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

#define HOST "10.0.0.7"

static struct test_store store;

struct instance {
    const char *node;
    const char *id;
    const char *address;
    const char *check;
    const char *name; /* NULL: "web" */
    int port;
    uint32_t flags;
    uint8_t origin;
};

static const struct instance on_server = {.node = "server",
                                          .id = "web",
                                          .address = HOST,
                                          .check = "ping",
                                          .origin = REG_ORIGIN_CLUSTER};
static const struct instance on_agent = {.node = "host",
                                         .id = "web",
                                         .check = "ping",
                                         .origin = REG_ORIGIN_AGENT};

static void apply(struct buf *command)
{
    struct buf entry = BUF_INIT;
    struct reg_result result;
    unsigned n = 0;
    reg_batch_begin(&entry, 0);
    buf_add_slice(&entry, buf_slice(command));
    reg_batch_end(&entry, 1);
    reg_apply(store.reg, ++store.raft_index, 1, buf_slice(&entry), &result, 1, &n);
    reg_commit(store.reg);
    assert_int_equal(result.status, 0);
    buf_fini(&entry);
    buf_fini(command);
}

static void apply_registration(const struct reg_register *registration)
{
    struct buf command = BUF_INIT;
    reg_command_register(&command, registration);
    apply(&command);
}

static void add_node(const char *name, const char *address, bool is_server)
{
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register registration = {
        .flags = REG_REG_NODE | (is_server ? REG_REG_SERVICE : 0),
        .node = {.name = slice_str(name), .address = slice_str(address)},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &health,
        .n_checks = 1};
    apply_registration(&registration);
}

static void add(struct instance instance, const char *status)
{
    const struct reg_check check = {.check_id = slice_str(instance.check),
                                    .status = slice_str(status),
                                    .service_id = slice_str(instance.id),
                                    .type = SLICE_LIT("ttl"),
                                    .origin = REG_ORIGIN_AGENT};
    const struct reg_register registration = {
        .flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_MOVE | instance.flags,
        .node.name = slice_str(instance.node),
        .service = {.id = slice_str(instance.id),
                    .name = slice_str(instance.name != NULL ? instance.name : "web"),
                    .address = slice_str(instance.address),
                    .port = instance.port,
                    .origin = instance.origin},
        .checks = &check,
        .n_checks = 1};
    apply_registration(&registration);
}

static void add_check(const char *node, struct reg_check check)
{
    const struct reg_register registration = {
        .node.name = slice_str(node), .checks = &check, .n_checks = 1};
    apply_registration(&registration);
}

/* Returns the CreateIndex of @instance, or 0 if it does not exist. */
static uint64_t created(struct instance instance)
{
    struct reg_service service;
    reg_read_begin(store.rd);
    const bool found =
        reg_service_find(store.rd, slice_str(instance.node), slice_str(instance.id), &service);
    reg_read_end(store.rd);
    return found ? service.create_index : 0;
}

/* Returns the status of a check, or REG_STATUS_OTHER if it does not exist. */
static enum reg_status status_of(const char *node, const char *id)
{
    struct reg_check check;
    reg_read_begin(store.rd);
    const bool found = reg_check_find(store.rd, slice_str(node), slice_str(id), &check);
    const enum reg_status status = found ? reg_status_of(check.status) : REG_STATUS_OTHER;
    reg_read_end(store.rd);
    return status;
}

static int setup(void **state)
{
    (void)state;
    test_store_open(&store);
    add_node("server", "10.0.0.1", true);
    add_node("host", HOST, false);
    add_node("other-host", "10.0.0.8", false);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void assert_moves_back_and_forth(struct instance first, struct instance second)
{
    add(first, "passing");
    const uint64_t index = created(first);
    add(second, "critical");
    assert_int_equal(created(first), 0);
    assert_int_equal(created(second), index);
    assert_int_equal(status_of(first.node, first.check), REG_STATUS_OTHER);
    assert_int_equal(status_of(second.node, second.check), REG_PASSING);
    add(first, "critical");
    assert_int_equal(created(first), index);
    assert_int_equal(created(second), 0);
    assert_int_equal(status_of(first.node, first.check), REG_PASSING);
}

static void an_instance_moves_with_its_index_and_status(void **state)
{
    (void)state;
    assert_moves_back_and_forth(on_server, on_agent);
}

static void an_id_with_an_address_suffix_moves(void **state)
{
    (void)state;
    struct instance with_suffix = on_server;
    with_suffix.id = "web@" HOST;
    with_suffix.check = "ping@" HOST;
    assert_moves_back_and_forth(with_suffix, on_agent);
}

static void an_instance_with_another_address_than_its_host_stays(void **state)
{
    (void)state;
    struct instance first = on_server;
    struct instance second = on_agent;
    first.address = second.address = "172.16.0.5";
    add(first, "passing");
    add(second, "passing");
    assert_int_not_equal(created(first), 0);
    add(first, "passing");
    assert_int_not_equal(created(second), 0);
}

static void agents_with_one_node_address_keep_their_instances(void **state)
{
    (void)state;
    struct instance second = on_agent;
    second.node = "twin";
    add_node(second.node, HOST, false);
    add(on_agent, "passing");
    add(second, "passing");
    add(on_server, "passing");
    assert_int_not_equal(created(on_agent), 0);
    assert_int_not_equal(created(second), 0);
}

static void different_instances_stay(void **state)
{
    const struct instance others[] = {
        {.node = "host", .id = "web", .check = "ping", .port = 81},
        {.node = "host", .id = "web", .check = "ping", .address = "10.0.0.99"},
        {.node = "host", .id = "web-2", .check = "ping"},
        {.node = "other-host", .id = "web", .check = "ping"},
        {.node = "host", .id = "web", .check = "ping", .name = "api", .flags = REG_REG_FREE_IDS},
    };
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        struct instance other = others[i];
        other.origin = REG_ORIGIN_AGENT;
        struct instance first = on_server;
        first.flags = other.flags;
        add(first, "passing");
        add(other, "passing");
        assert_int_not_equal(created(first), 0);
        add(first, "passing");
        assert_int_not_equal(created(other), 0);
        assert_int_equal(teardown(state) + setup(state), 0);
    }
}

static void two_agents_keep_their_instances_at_one_address(void **state)
{
    (void)state;
    struct instance second = on_agent;
    second.node = "other-host";
    second.address = HOST;
    add(on_agent, "passing");
    add(second, "passing");
    assert_int_not_equal(created(on_agent), 0);
    assert_int_not_equal(created(second), 0);
}

static void maintenance_moves_but_a_check_that_is_no_longer_defined_does_not(void **state)
{
    (void)state;
    struct instance without_ping = on_server;
    without_ping.check = "other";
    add(on_agent, "passing");
    add_check("host", (struct reg_check){.check_id = SLICE_LIT("_service_maintenance:web"),
                                         .service_id = SLICE_LIT("web"),
                                         .origin = REG_ORIGIN_AGENT});
    add(without_ping, "passing");
    assert_int_equal(status_of("server", "ping"), REG_STATUS_OTHER);
    assert_int_equal(status_of("server", "_service_maintenance:web"), REG_CRITICAL);
}

static void maintenance_moves_to_an_agent_that_already_has_the_id(void **state)
{
    (void)state;
    struct instance on_other_port = on_agent;
    on_other_port.port = 81;
    add(on_other_port, "passing");
    add(on_server, "passing");
    add_check("server", (struct reg_check){.check_id = SLICE_LIT("_service_maintenance:web"),
                                           .service_id = SLICE_LIT("web"),
                                           .origin = REG_ORIGIN_AGENT});
    assert_int_not_equal(created(on_agent), 0);
    add(on_agent, "passing");
    assert_int_equal(created(on_server), 0);
    assert_int_equal(status_of("host", "_service_maintenance:web"), REG_CRITICAL);
}

static void the_catalog_can_set_the_status_of_an_agents_check(void **state)
{
    (void)state;
    add(on_agent, "passing");
    add_check("host", (struct reg_check){.check_id = SLICE_LIT("ping"),
                                         .status = SLICE_LIT("warning"),
                                         .origin = REG_ORIGIN_CATALOG});
    assert_int_equal(status_of("host", "ping"), REG_WARNING);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_instance_moves_with_its_index_and_status),
        TEST(an_id_with_an_address_suffix_moves),
        TEST(an_instance_with_another_address_than_its_host_stays),
        TEST(agents_with_one_node_address_keep_their_instances),
        TEST(different_instances_stay),
        TEST(two_agents_keep_their_instances_at_one_address),
        TEST(maintenance_moves_but_a_check_that_is_no_longer_defined_does_not),
        TEST(maintenance_moves_to_an_agent_that_already_has_the_id),
        TEST(the_catalog_can_set_the_status_of_an_agents_check),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
