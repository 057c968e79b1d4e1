/* The division of a large write into steps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/steps/write_plan.h"

enum { OPS_MAX = 4, BYTES_MAX = 1000, GROUPS_MAX = 5 };

static const char value[BYTES_MAX];

/* Adds a group of @n writes. Their flags continue the sequence *@number. */
static void add_group(struct write_plan *plan, size_t n, size_t size, uint64_t *number)
{
    struct reg_txn_op ops[OPS_MAX + 1];
    for (size_t i = 0; i < n; i++) {
        ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV,
                                     .kv = {.verb = REG_KV_SET,
                                            .key = SLICE_LIT("k"),
                                            .value = slice_of(value, size),
                                            .flags = (*number)++}};
    }
    write_plan_add(plan, ops, n, 1);
}

/* Checks the limits and the order, and describes each step as "operations/items". */
static void assert_steps(struct write_plan *plan, const char *expected)
{
    struct reg_txn_op ops[OPS_MAX];
    struct write_step step;
    struct buf text = BUF_INIT;
    uint64_t number = 0;
    write_plan_flush(plan);
    struct rd cursor = rd_of(buf_slice(&plan->steps));
    while (write_plan_next(&cursor, &step)) {
        const unsigned n = write_plan_decode(step.command, ops);
        assert_true(step.command.len <= BYTES_MAX);
        for (unsigned i = 0; i < n; i++) {
            assert_int_equal(ops[i].kv.flags, number);
            number++;
        }
        buf_printf(&text, "%u/%u ", n, step.n_items);
    }
    buf_add_char(&text, '\0');
    assert_string_equal(text.p, expected);
    buf_fini(&text);
    write_plan_fini(plan);
}

static void steps_respect_the_limits_and_never_divide_a_group(void **state)
{
    static const struct {
        size_t groups[GROUPS_MAX], size;
        const char *expected;
        bool too_large;
    } rows[] = {
        {{0}, 1, "", false},
        {{1, 1, 1, 1, 1}, 1, "4/4 1/1 ", false},
        {{3, 2, 2, 4}, 1, "3/1 4/2 4/1 ", false},
        {{1, 1, 1}, 400, "2/2 1/1 ", false},
        {{OPS_MAX + 1}, 1, "", true},
        {{1}, BYTES_MAX, "", true},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct write_plan plan = {.step_ops_max = OPS_MAX, .step_bytes_max = BYTES_MAX};
        uint64_t number = 0;
        for (size_t k = 0; k < GROUPS_MAX; k++) {
            add_group(&plan, rows[i].groups[k], rows[i].size, &number);
        }
        assert_int_equal(plan.group_too_large, rows[i].too_large);
        assert_steps(&plan, rows[i].expected);
    }
}

static void a_command_is_a_step_of_its_own_in_order(void **state)
{
    struct write_plan plan = {.step_ops_max = OPS_MAX, .step_bytes_max = BYTES_MAX};
    struct buf command = BUF_INIT;
    uint64_t number = 0;
    (void)state;
    reg_command_deregister(&command, &(struct reg_deregister){.node = SLICE_LIT("n")});
    add_group(&plan, 1, 1, &number);
    write_plan_add_command(&plan, &command, 1);
    add_group(&plan, 2, 1, &number);
    assert_steps(&plan, "1/1 0/1 2/1 ");
    assert_int_equal(plan.n_items, 3);
    buf_fini(&command);
}

static void a_plan_above_its_limit_fails(void **state)
{
    struct write_plan plan = {
        .step_ops_max = 1, .step_bytes_max = BYTES_MAX, .steps = {.max = BYTES_MAX}};
    uint64_t number = 0;
    (void)state;
    add_group(&plan, 1, BYTES_MAX / 2, &number);
    add_group(&plan, 1, BYTES_MAX / 2, &number);
    write_plan_flush(&plan);
    assert_false(buf_ok(&plan.steps));
    write_plan_fini(&plan);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(steps_respect_the_limits_and_never_divide_a_group),
        cmocka_unit_test(a_command_is_a_step_of_its_own_in_order),
        cmocka_unit_test(a_plan_above_its_limit_fails),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
