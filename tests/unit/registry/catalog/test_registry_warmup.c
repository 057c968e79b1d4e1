/* registry/catalog/warmup.h: a new instance has a part of its weight first, and each entry may be the one
 * that makes a step. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/batch.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/warmup.h"
#include "registry/command.h"
#include "tests/support/store.h"

#define SECOND ((int64_t)1000000000)

static struct test_store S;
static const char *host; /* the node of all instances */

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    host = "n";
    (void)test_node(&S, "n", "10.0.0.1");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

/* Register the instance @id of "web" with this metadata "warmup" and a check of this status. */
static void put(const char *id, const char *warmup, const char *status)
{
    struct buf cmd = BUF_INIT;
    struct buf meta = BUF_INIT;
    struct reg_list_builder lb;
    char check_id[32];
    (void)snprintf(check_id, sizeof check_id, "check-%s", id);
    reg_list_begin(&lb, &meta);
    reg_list_add(&lb, SLICE_LIT("warmup"));
    reg_list_add(&lb, slice_str(warmup));
    const struct reg_list list = reg_list_end(&lb);
    const struct reg_check check = {.check_id = slice_str(check_id),
                                    .name = SLICE_LIT("up"),
                                    .status = slice_str(status),
                                    .service_id = slice_str(id)};
    const struct reg_register c = {.flags = REG_REG_SERVICE,
                                   .node = {.name = SLICE_LIT("n")},
                                   .service = {.id = slice_str(id),
                                               .name = SLICE_LIT("web"),
                                               .port = 80,
                                               .weight_passing = 1,
                                               .address = SLICE_LIT("10.1.0.1"),
                                               .origin = REG_ORIGIN_CLUSTER,
                                               .meta = list},
                                   .checks = &check,
                                   .n_checks = 1};
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply_after(&S, &cmd, 0, 0).status, 0);
    buf_fini(&cmd);
    buf_fini(&meta);
}

static void set_status(const char *id, const char *status)
{
    struct buf cmd = BUF_INIT;
    char check_id[32];
    (void)snprintf(check_id, sizeof check_id, "check-%s", id);
    reg_command_check_status(&cmd, &(struct reg_check_status){.node = SLICE_LIT("n"),
                                                              .check_id = slice_str(check_id),
                                                              .status = slice_str(status)});
    assert_int_equal(test_store_apply_after(&S, &cmd, 0, 0).status, 0);
    buf_fini(&cmd);
}

/* The next entry, which says that so much time has passed and changes nothing. */
static void pass(int64_t ns)
{
    struct buf cmd = BUF_INIT;
    reg_command_deregister(
        &cmd, &(struct reg_deregister){.node = SLICE_LIT("n"), .service_id = SLICE_LIT("none")});
    (void)test_store_apply_after(&S, &cmd, 0, ns);
    buf_fini(&cmd);
}

static unsigned step_of(const char *id)
{
    struct reg_service s;
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    assert_true(reg_service_find(S.rd, slice_str(host), slice_str(id), &s));
    const unsigned step = reg_warmup_step(S.rd, &s);
    assert_true(step == WARMUP_STEPS || reg_warmup_any(S.rd));
    reg_read_end(S.rd);
    return step;
}

static uint64_t index_of_web(void)
{
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    const uint64_t index = reg_index(S.rd, REG_W_SERVICE, SLICE_LIT("web"));
    reg_read_end(S.rd);
    return index;
}

static bool leader_makes_entries(void)
{
    struct buf cmd = BUF_INIT;
    assert_false(reg_warmup_due(S.reg, SECOND / 2, &cmd)); /* not more than each second */
    const bool due = reg_warmup_due(S.reg, SECOND, &cmd);
    buf_fini(&cmd);
    return due;
}

static void test_weight_grows_in_steps_which_wake_who_waits(void **state)
{
    (void)state;
    put("a", "50s", "passing");
    assert_int_equal(step_of("a"), 1);
    assert_true(leader_makes_entries());
    for (unsigned step = 1; step < WARMUP_STEPS; step++) {
        const uint64_t before = index_of_web();
        pass(9 * SECOND);
        assert_int_equal(step_of("a"), step);
        assert_int_equal(index_of_web(), before);
        pass(SECOND + REG_STEP_NS);
        assert_int_equal(step_of("a"), step + 1);
        assert_true(index_of_web() > before);
    }
    pass(SECOND);
    assert_false(leader_makes_entries()); /* nothing is left to be done */
}

static void test_it_begins_when_all_checks_pass_and_anew_after_a_failure(void **state)
{
    (void)state;
    put("a", "50s", "critical");
    pass(60 * SECOND);
    assert_int_equal(step_of("a"), WARMUP_STEPS);
    set_status("a", "passing");
    assert_int_equal(step_of("a"), 1);
    pass(25 * SECOND);
    assert_int_equal(step_of("a"), 3); /* one entry makes all steps that are due */
    set_status("a", "critical");
    set_status("a", "passing");
    assert_int_equal(step_of("a"), 1);
    put("a", "50s", "passing"); /* the same again is nothing new */
    pass(11 * SECOND);
    put("a", "50s", "passing");
    assert_int_equal(step_of("a"), 2);
}

static void test_who_does_not_ask_for_it_has_all_at_once(void **state)
{
    static const char *const none[] = {"", "0", "1ms", "-5s", "soon", "61m"};
    (void)state;
    for (size_t i = 0; i < sizeof none / sizeof none[0]; i++) {
        put("a", none[i], "passing");
        print_message("%s\n", none[i]);
        assert_int_equal(step_of("a"), WARMUP_STEPS);
        assert_false(leader_makes_entries());
        (void)test_deregister(&S, "n", "a", "");
    }
}

static void test_an_instance_that_goes_is_forgotten(void **state)
{
    (void)state;
    put("a", "50s", "passing");
    pass(11 * SECOND);
    (void)test_deregister(&S, "n", "a", "");
    put("a", "50s", "passing");
    assert_int_equal(step_of("a"), 1);
    (void)test_deregister(&S, "n", "a", "");
    for (unsigned i = 0; i < 4; i++) {
        pass(60 * SECOND);
    }
    assert_false(leader_makes_entries());
}

static void test_it_goes_on_after_a_restart(void **state)
{
    (void)state;
    put("a", "50s", "passing");
    pass(11 * SECOND);
    test_store_reopen(&S, true);
    assert_int_equal(step_of("a"), 2);
    assert_true(leader_makes_entries());
    pass(10 * SECOND);
    assert_int_equal(step_of("a"), 3);
}

/* A server's own entries, as far as they matter here. */
static void put_server(const char *name)
{
    struct buf cmd = BUF_INIT;
    const struct reg_register c = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(name), .address = SLICE_LIT("10.0.0.9")},
        .service = {
            .id = SLICE_LIT("consul"), .name = SLICE_LIT("consul"), .origin = REG_ORIGIN_SYSTEM}};
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply_after(&S, &cmd, 0, 0).status, 0);
    buf_fini(&cmd);
}

static void test_it_goes_on_when_its_server_dies(void **state)
{
    struct buf cmd = BUF_INIT;
    struct buf to = BUF_INIT;
    struct reg_list_builder lb;
    (void)state;
    put_server("n");
    put_server("m");
    put("a", "50s", "passing");
    pass(11 * SECOND);
    assert_int_equal(step_of("a"), 2);
    reg_list_begin(&lb, &to);
    reg_list_add(&lb, SLICE_LIT("m"));
    reg_command_rehome(&cmd, &(struct reg_rehome){.node = SLICE_LIT("n"), .to = reg_list_end(&lb)});
    assert_true(test_store_apply_after(&S, &cmd, 0, 0).changed);
    host = "m";
    assert_int_equal(step_of("a"), 2);
    pass(10 * SECOND);
    assert_int_equal(step_of("a"), 3);
    buf_fini(&cmd);
    buf_fini(&to);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_weight_grows_in_steps_which_wake_who_waits),
        TEST(test_it_begins_when_all_checks_pass_and_anew_after_a_failure),
        TEST(test_who_does_not_ask_for_it_has_all_at_once),
        TEST(test_an_instance_that_goes_is_forgotten),
        TEST(test_it_goes_on_after_a_restart),
        TEST(test_it_goes_on_when_its_server_dies),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
