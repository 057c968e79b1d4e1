/* Tests repeated registrations: their listeners, and the automatic deregistrations that they
 * cancel. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "registry/catalog/continuity/saved_ttl.h"
#include "registry/core/registered.h"
#include "tests/support/store.h"

static struct test_store store;

static int set_up(void **state)
{
    (void)state;
    test_store_open(&store);
    return test_node(&store, "node", "192.0.2.1").status;
}

static int tear_down(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static struct reg_result apply(struct buf *command)
{
    const struct reg_result result = test_store_apply(&store, command, 0);
    buf_fini(command);
    assert_int_equal(result.status, 0);
    return result;
}

static struct reg_result register_web(const char *check_id, uint32_t flags, int64_t timer_ns)
{
    const struct reg_check check = {
        .check_id = slice_str(check_id),
        .service_id = SLICE_LIT("web"),
        .probe = {.kind = REG_PROBE_TTL, .ttl_ns = 1, .deregister_after_ns = timer_ns},
        .origin = REG_ORIGIN_AGENT};
    const struct reg_register registration = {
        .flags = REG_REG_KEEP_STATUS | flags,
        .node.name = SLICE_LIT("node"),
        .service = {.id = SLICE_LIT("web"), .name = SLICE_LIT("web"), .origin = REG_ORIGIN_AGENT},
        .checks = &check,
        .n_checks = 1};
    struct buf command = BUF_INIT;
    reg_command_register(&command, &registration);
    return apply(&command);
}

static void set_status(const char *status)
{
    struct buf command = BUF_INIT;
    reg_command_check_status(&command, &(struct reg_check_status){.node = SLICE_LIT("node"),
                                                                  .check_id = SLICE_LIT("ttl"),
                                                                  .status = slice_str(status),
                                                                  .output = SLICE_LIT("new")});
    apply(&command);
}

/* Applies an automatic deregistration, and returns true if the instance remains. */
static bool survives(uint64_t decided_index)
{
    struct buf command = BUF_INIT;
    struct reg_service service;
    reg_command_deregister(&command, &(struct reg_deregister){.node = SLICE_LIT("node"),
                                                              .service_id = SLICE_LIT("web"),
                                                              .check_id = SLICE_LIT("ttl"),
                                                              .decided_index = decided_index});
    apply(&command);
    reg_read_begin(store.rd);
    const bool found = reg_service_find(store.rd, SLICE_LIT("node"), SLICE_LIT("web"), &service);
    reg_read_end(store.rd);
    return found;
}

static void a_later_registration_cancels_the_deregistration(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        const char *check_id;
        int64_t timer_ns;
        uint32_t flags;
        bool deregisters_first;
    } rows[] = {
        {"unchanged", "ttl", 1, REG_REG_SERVICE, false},
        {"only the check", "ttl", 1, 0, false},
        {"without the timer", "ttl", 0, REG_REG_SERVICE, false},
        {"without the check", "second", 0, REG_REG_SERVICE, false},
        {"another check", "other", 1, REG_REG_SERVICE | REG_REG_REPLACE_CHECKS, false},
        {"after a deregistration", "ttl", 1, REG_REG_SERVICE, true},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const uint64_t decided = register_web("ttl", REG_REG_SERVICE, 1).index;
        if (rows[i].deregisters_first) {
            test_deregister(&store, "node", "web", NULL);
        }
        register_web(rows[i].check_id, rows[i].flags, rows[i].timer_ns);
        test_store_reopen(&store, true);
        if (!survives(decided) || survives(register_web("ttl", REG_REG_SERVICE, 1).index)) {
            fail_msg("%s", rows[i].name);
        }
    }
}

static void a_recovery_cancels_it_and_a_new_output_does_not(void **state)
{
    (void)state;
    const uint64_t decided = register_web("ttl", REG_REG_SERVICE, 1).index;
    set_status("passing");
    assert_true(survives(decided));
    set_status("critical");
    assert_false(survives(decided));
}

static void count_wake(void *count)
{
    ++*(unsigned *)count;
}

static void a_listener_receives_its_checks_up_to_a_limit(void **state)
{
    (void)state;
    char id[REG_NAME_MAX] = "";
    memset(id, 'x', sizeof id - 1);
    unsigned wakes = 0;
    struct buf received;
    struct reg_check_listener own = {
        .node = SLICE_LIT("NODE"), .wake = count_wake, .wake_arg = &wakes};
    struct reg_check_listener other = {
        .node = SLICE_LIT("other"), .wake = count_wake, .wake_arg = &wakes};
    reg_check_listener_start(store.reg, &own);
    reg_check_listener_start(store.reg, &other);
    register_web(id, REG_REG_SERVICE, 0);
    for (size_t i = 0; i <= REG_LISTENER_BYTES_MAX / sizeof id; i++) {
        assert_false(register_web(id, REG_REG_SERVICE, 0).changed);
    }
    assert_false(reg_check_listener_take(store.reg, &own, &received));
    buf_fini(&received);

    register_web(id, REG_REG_SERVICE, 0);
    assert_true(reg_check_listener_take(store.reg, &own, &received));
    struct rd in = rd_of(buf_slice(&received));
    assert_true(slice_is(rd_bytes(&in), "node"));
    assert_true(slice_is(rd_bytes(&in), id));
    assert_false(rd_u8(&in));
    assert_true(rd_done(&in));
    assert_int_equal(wakes, 2);
    buf_fini(&received);
    reg_check_listener_stop(store.reg, &own);
    reg_check_listener_stop(store.reg, &other);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void save_ttl(const char *node, uint64_t create_index)
{
    struct buf entries = BUF_INIT;
    struct buf command = BUF_INIT;
    reg_save_ttls_add(&entries, SLICE_LIT("ttl"), create_index, 5000);
    reg_command_save_ttls(&command, &(struct reg_save_ttls){slice_str(node), buf_slice(&entries)});
    apply(&command);
    buf_fini(&entries);
}

static uint64_t saved_ttl_ms(uint64_t create_index)
{
    reg_read_begin(store.rd);
    const uint64_t saved_ms = reg_saved_ttl_ms(store.rd, SLICE_LIT("ttl"), create_index);
    reg_read_end(store.rd);
    return saved_ms;
}

static void a_saved_ttl_ends_with_a_result_or_registration(void **state)
{
    (void)state;
    const uint64_t created = register_web("ttl", REG_REG_SERVICE, 0).index;
    save_ttl("node", created); /* the check is critical */
    assert_int_equal(saved_ttl_ms(created), 0);
    set_status("passing");
    save_ttl("previous owner", created);
    assert_int_equal(saved_ttl_ms(created), 0);
    for (int i = 0; i < 3; i++) {
        save_ttl("node", created);
        assert_int_equal(saved_ttl_ms(created), 5000);
        if (i == 0) {
            set_status("passing"); /* it changes nothing else */
        } else if (i == 1) {
            register_web("ttl", REG_REG_SERVICE, 0);
        } else {
            test_deregister(&store, "node", "web", NULL);
        }
        assert_int_equal(saved_ttl_ms(created), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(a_later_registration_cancels_the_deregistration),
                                       TEST(a_recovery_cancels_it_and_a_new_output_does_not),
                                       TEST(a_saved_ttl_ends_with_a_result_or_registration),
                                       TEST(a_listener_receives_its_checks_up_to_a_limit)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
