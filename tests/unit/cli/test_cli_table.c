/* cli/table: columns line up, and no line ends in blanks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/table.h"

/* Fill a table of @columns with @cells (NULL-terminated) and compare what it prints. */
static void expect(unsigned columns, unsigned gap, const char *const *cells, const char *text)
{
    struct table t;
    struct buf out = BUF_INIT;
    table_init(&t, columns, gap);
    for (; *cells != NULL; cells++) {
        table_add_str(&t, *cells);
    }
    table_print(&t, &out);
    buf_add_char(&out, '\0');
    assert_string_equal(out.p, text);
    buf_fini(&out);
}

static void columns_are_as_wide_as_their_widest_cell(void **state)
{
    (void)state;
    static const char *const cells[] = {"Node", "Address", "node1", "10.0.0.1", "n", "x", NULL};
    expect(2, 2, cells, "Node   Address\nnode1  10.0.0.1\nn      x\n");
}

static void empty_cells_leave_no_blanks_at_the_end_of_a_line(void **state)
{
    (void)state;
    static const char *const cells[] = {"consul", "", "", "web", "", "v1", NULL};
    expect(3, 2, cells, "consul\nweb       v1\n");
}

static void letters_of_several_bytes_count_once(void **state)
{
    (void)state;
    static const char *const cells[] = {"k\xc3\xbc", "1", "kue", "2", NULL};
    expect(2, 1, cells, "k\xc3\xbc  1\nkue 2\n");
}

static void control_characters_cannot_reach_the_terminal(void **state)
{
    (void)state;
    static const char *const cells[] = {"a\x1b[31m\n", "b", NULL};
    expect(2, 1, cells, "a [31m  b\n");
}

static void a_table_without_cells_prints_nothing(void **state)
{
    (void)state;
    static const char *const cells[] = {NULL};
    expect(2, 2, cells, "");
}

static void a_narrow_terminal_gets_cells_of_several_lines(void **state)
{
    (void)state;
    static const char *const cells[] = {"Time",
                                        "Why",
                                        "By",
                                        "14:03:07",
                                        "503 Service Unavailable: k\xc3\xbchl",
                                        "alice",
                                        "14:03:08",
                                        "averyveryveryverylongword",
                                        "bob"};
    static const struct {
        unsigned columns;
        const char *text;
    } rows[] = {
        {35,
         "Time      Why                 By\n"
         "14:03:07  503 Service         alice\n"
         "          Unavailable: k\xc3\xbchl\n"
         "14:03:08  averyveryveryveryl  bob\n"
         "          ongword\n"},
        {0,
         "Time      Why                            By\n"
         "14:03:07  503 Service Unavailable: k\xc3\xbchl  alice\n"
         "14:03:08  averyveryveryverylongword      bob\n"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct table t;
        struct buf out = BUF_INIT;
        table_init(&t, 3, 2);
        for (size_t k = 0; k < sizeof cells / sizeof cells[0]; k++) {
            table_add_str(&t, cells[k]);
        }
        table_fit(&t, rows[i].columns, 1U << 1);
        table_print(&t, &out);
        buf_add_char(&out, '\0');
        assert_string_equal(out.p, rows[i].text);
        buf_fini(&out);
    }
}

static void an_incomplete_cell_fails_the_output(void **state)
{
    (void)state;
    struct table t;
    struct buf cell = {.max = 1};
    struct buf out = BUF_INIT;
    table_init(&t, 1, 2);
    buf_add_str(&cell, "too long");
    table_take(&t, &cell);
    table_print(&t, &out);
    assert_false(buf_ok(&out));
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(columns_are_as_wide_as_their_widest_cell),
        cmocka_unit_test(empty_cells_leave_no_blanks_at_the_end_of_a_line),
        cmocka_unit_test(letters_of_several_bytes_count_once),
        cmocka_unit_test(control_characters_cannot_reach_the_terminal),
        cmocka_unit_test(a_narrow_terminal_gets_cells_of_several_lines),
        cmocka_unit_test(a_table_without_cells_prints_nothing),
        cmocka_unit_test(an_incomplete_cell_fails_the_output),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
