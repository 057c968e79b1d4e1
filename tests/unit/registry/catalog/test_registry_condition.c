/* registry/catalog/condition.h: how an instance is, and which of its checks says so. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "registry/catalog/condition.h"
#include "tests/support/store.h"

static struct test_store S;

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    (void)test_node(&S, "n", "10.0.0.1");
    (void)test_service(&S, "n", "i", "web", "", 80, NULL, NULL);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

struct says {
    const char *id, *service, *status, *output, *notes;
};

static void check(const struct says *c)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check k = {.check_id = slice_str(c->id),
                                .name = slice_str(c->id),
                                .status = slice_str(c->status),
                                .service_id = slice_str(c->service),
                                .output = slice_str(c->output),
                                .notes = slice_str(c->notes)};
    reg_command_register(&cmd, &(struct reg_register){
                                   .node = {.name = SLICE_LIT("n")}, .checks = &k, .n_checks = 1});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void test_the_worst_decides(void **state)
{
    (void)state;
    static const struct {
        struct says says;
        enum reg_state state;
        const char *by, *why;
    } steps[] = {
        {{"a", "i", "passing", "fine", ""}, REG_IS_PASSING, "a", ""},
        {{"b", "i", "passing", "fine", ""}, REG_IS_PASSING, "b", ""},
        {{"a", "i", "warning", "\n  slow \n more", ""}, REG_IS_WARNING, "a", "slow"},
        {{"disk", "", "critical", "", "full"}, REG_IS_CRITICAL, "disk", "full"},
        {{"b", "i", "critical", "down", ""}, REG_IS_CRITICAL, "disk", "full"},
        {{"disk", "", "passing", "", ""}, REG_IS_CRITICAL, "b", "down"},
        {{"c", "i", "out of order", "", ""}, REG_IS_CRITICAL, "b", "down"},
        {{"_service_maintenance:i", "i", "critical", "", "new disk"},
         REG_IS_MAINTAINED,
         "_service_maintenance:i",
         "new disk"},
        {{"serfHealth", "", "critical", "silent", ""}, REG_IS_AWAY, "serfHealth", "silent"},
        {{"serfHealth", "", "passing", "", ""},
         REG_IS_MAINTAINED,
         "_service_maintenance:i",
         "new disk"},
    };
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        struct reg_service s;
        struct reg_condition c;
        check(&steps[i].says);
        reg_read_begin(S.rd);
        assert_true(reg_service_find(S.rd, SLICE_LIT("n"), SLICE_LIT("i"), &s));
        reg_condition(S.rd, &s, &c);
        if (c.state != steps[i].state || !slice_is(c.by.check_id, steps[i].by) ||
            !slice_is(c.why, steps[i].why)) {
            fail_msg("step %zu: %s by %.*s: %.*s", i, reg_state_name(c.state),
                     (int)c.by.check_id.len, c.by.check_id.p, (int)c.why.len, c.why.p);
        }
        reg_read_end(S.rd);
    }
}

static void test_without_checks(void **state)
{
    (void)state;
    struct reg_service s;
    struct reg_condition c;
    reg_read_begin(S.rd);
    assert_true(reg_service_find(S.rd, SLICE_LIT("n"), SLICE_LIT("i"), &s));
    reg_condition(S.rd, &s, &c);
    assert_int_equal(c.state, REG_IS_PASSING);
    assert_false(c.checked);
    assert_int_equal(c.index, s.create_index);
    reg_read_end(S.rd);
}

static void test_state_starts_at_the_registration(void **state)
{
    (void)state;
    struct reg_service s;
    struct reg_condition c;
    check(&(struct says){"disk", "", "critical", "full", ""});
    (void)test_service(&S, "n", "later", "web", "", 80, NULL, NULL);
    reg_read_begin(S.rd);
    assert_true(reg_service_find(S.rd, SLICE_LIT("n"), SLICE_LIT("later"), &s));
    reg_condition(S.rd, &s, &c);
    assert_int_equal(c.state, REG_IS_CRITICAL);
    assert_int_equal(c.index, s.create_index);
    reg_read_end(S.rd);
}

static void test_check_without_a_result(void **state)
{
    (void)state;
    static const struct {
        const char *type, *status, *output;
        uint64_t status_index; /* the check was created at 5 */
        const char *line;
    } cases[] = {
        {"http", "critical", "", 5, "no result yet"},
        {"script", "critical", "", 5, "no result yet, or failed without output"},
        {"http", "critical", "refused", 5, "refused"},
        {"ttl", "critical", "", 7, "the notes"},
        {"ttl", "warning", "", 5, "the notes"},
        {"", "critical", "", 5, "the notes"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char since[REG_SINCE_SIZE];
        struct reg_check c = {.type = slice_str(cases[i].type),
                              .status = slice_str(cases[i].status),
                              .output = slice_str(cases[i].output),
                              .notes = SLICE_LIT("the notes"),
                              .create_index = 5,
                              .modify_index = 7};
        reg_since_set(&c, (struct reg_since){.index = cases[i].status_index, .ms = 1000}, since);
        if (!slice_is(reg_check_line(&c), cases[i].line)) {
            fail_msg("case %zu", i);
        }
    }
}

static void test_line(void **state)
{
    (void)state;
    static const struct {
        const char *output, *line;
    } cases[] = {
        {"HTTP GET http://10.0.0.1:80/a: 503 Service Unavailable Output: no disk",
         "503 Service Unavailable Output: no disk"},
        {"HTTP GET http://10.0.0.1/: 503 Service Unavailable Output: ", "503 Service Unavailable"},
        {"TCP connect 10.0.0.1:80: Success", "Success"},
        {"HTTP 503: ledger-db cannot write", "HTTP 503: ledger-db cannot write"},
        {"HTTP GET http://", "HTTP GET http://"},
        {" \r\n\t", "the name"},
        {"", "the name"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct reg_check c = {.name = SLICE_LIT("the name"),
                                    .output = slice_str(cases[i].output)};
        const struct slice line = reg_check_line(&c);
        if (!slice_is(line, cases[i].line)) {
            fail_msg("%s: %.*s", cases[i].output, (int)line.len, line.p);
        }
    }
    char wide[400]; /* a line that is cut is cut between characters */
    for (size_t i = 0; i + 1 < sizeof wide; i += 2) {
        wide[i] = '\xC3';
        wide[i + 1] = '\xA9';
    }
    for (size_t from = 0; from < 2; from++) {
        wide[0] = from == 0 ? '\xC3' : 'x';
        wide[1] = from == 0 ? '\xA9' : 'y';
        const struct reg_check c = {.output = slice_of(wide + from, sizeof wide - from)};
        const struct slice line = reg_check_line(&c);
        assert_int_equal((line.len - from) % 2, 0);
        assert_in_range(line.len, 200, 240);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_the_worst_decides, setup, teardown),
        cmocka_unit_test_setup_teardown(test_without_checks, setup, teardown),
        cmocka_unit_test_setup_teardown(test_state_starts_at_the_registration, setup, teardown),
        cmocka_unit_test(test_check_without_a_result),
        cmocka_unit_test(test_line),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
