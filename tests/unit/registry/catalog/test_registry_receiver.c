/* Tests which registrations through another server move an instance, and the lists of receivers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/catalog/continuity/receiver.h"
#include "registry/catalog/move.h"
#include "tests/support/store.h"

static struct test_store store;

static void apply(struct buf *command)
{
    assert_int_equal(test_store_apply(&store, command, 0).status, 0);
    buf_fini(command);
}

static void put_server(const char *name, const char *status)
{
    const struct reg_check liveness = {.check_id = SLICE_LIT("serfHealth"),
                                       .status = slice_str(status),
                                       .origin = REG_ORIGIN_SYSTEM};
    struct reg_register own = {
        .flags = REG_REG_NODE | REG_REG_SERVICE, .checks = &liveness, .n_checks = 1};
    struct buf command = BUF_INIT;
    own.node.name = slice_str(name);
    own.service.id = own.service.name = SLICE_LIT("consul");
    own.service.origin = REG_ORIGIN_SYSTEM;
    reg_command_register(&command, &own);
    apply(&command);
}

static int set_up(void **state)
{
    (void)state;
    test_store_open(&store);
    put_server("a", "passing");
    put_server("b", "passing");
    put_server("c", "passing");
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

/* Registers the instance @id with one check at @server. */
static void put(const char *server, const char *id, const char *check_id, uint8_t kind)
{
    const struct reg_check check = {.check_id = slice_str(check_id),
                                    .service_id = slice_str(id),
                                    .probe.kind = kind,
                                    .origin = REG_ORIGIN_AGENT};
    struct reg_register registration = {
        .flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS | REG_REG_MOVE,
        .node.name = slice_str(server),
        .service.address = SLICE_LIT("192.0.2.1"),
        .checks = &check,
        .n_checks = 1};
    struct buf command = BUF_INIT;
    registration.service.id = registration.service.name = slice_str(id);
    registration.service.origin = REG_ORIGIN_CLUSTER;
    reg_command_register(&command, &registration);
    apply(&command);
}

/* Returns a letter for each server: it owns "web" (o), is its receiver (r), or neither (-). */
static const char *roles(void)
{
    static char text[4];
    reg_read_begin(store.rd);
    for (int i = 0; i < 3; i++) {
        const struct slice server = slice_of(&"abc"[i], 1);
        struct reg_received it;
        struct reg_service instance;
        text[i] = reg_service_find(store.rd, server, SLICE_LIT("web"), &instance) ? 'o' : '-';
        reg_received_begin(store.rd, &it, server);
        while (reg_received_next(&it, &instance)) {
            text[i] = text[i] == '-' ? 'r' : '?';
        }
        reg_received_end(&it);
    }
    reg_read_end(store.rd);
    return text;
}

static void an_instance_stays_if_a_move_would_restart_a_check(void **state)
{
    (void)state;
    static const struct {
        const char *second_id;
        const char *roles;
        uint8_t first;
        uint8_t second;
    } rows[] = {
        {"check", "or-", REG_PROBE_HTTP, REG_PROBE_HTTP},
        {"check", "-o-", REG_PROBE_SCRIPT, REG_PROBE_SCRIPT}, /* it is critical */
        {"other", "or-", REG_PROBE_TCP, REG_PROBE_TTL},
        {"other", "or-", REG_PROBE_TTL, REG_PROBE_TTL},
        {"check", "-o-", REG_PROBE_TTL, REG_PROBE_TTL},
        {"check", "-o-", REG_PROBE_ALIAS, REG_PROBE_ALIAS},
        {"other", "-o-", REG_PROBE_HTTP, REG_PROBE_SCRIPT},
        {"other", "-o-", REG_PROBE_HTTP, REG_PROBE_ALIAS},
        {"foreign", "-o-", REG_PROBE_HTTP, REG_PROBE_HTTP},
    };
    put("a", "db", "foreign", REG_PROBE_HTTP);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        put("a", "web", "check", rows[i].first);
        put("b", "web", rows[i].second_id, rows[i].second);
        assert_string_equal(roles(), rows[i].roles);
        test_deregister(&store, rows[i].roles[0] == 'o' ? "a" : "b", "web", NULL);
        reg_read_begin(store.rd);
        assert_false(reg_received_any(store.rd));
        reg_read_end(store.rd);
    }
}

static void an_instance_leaves_a_failed_server(void **state)
{
    (void)state;
    put("a", "web", "check", REG_PROBE_HTTP);
    put_server("a", "critical");
    put("b", "web", "check", REG_PROBE_HTTP);
    assert_string_equal(roles(), "-o-");
}

static void move(const char *from, const char *to)
{
    const struct reg_move request = {slice_str(from), slice_str(to), SLICE_LIT("web")};
    struct buf command = BUF_INIT;
    reg_command_move(&command, &request);
    apply(&command);
}

static void the_latest_receiver_lists_the_instance(void **state)
{
    (void)state;
    put("a", "web", "check", REG_PROBE_HTTP);
    put("c", "web", "check", REG_PROBE_HTTP);
    assert_string_equal(roles(), "o-r");
    put("a", "web", "check", REG_PROBE_HTTP);
    assert_string_equal(roles(), "o--");
    put("b", "web", "check", REG_PROBE_HTTP);
    move("a", "c");
    assert_string_equal(roles(), "-ro");
    move("c", "b");
    assert_string_equal(roles(), "-o-");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(an_instance_stays_if_a_move_would_restart_a_check),
        TEST(an_instance_leaves_a_failed_server),
        TEST(the_latest_receiver_lists_the_instance),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
