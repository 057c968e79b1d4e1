/* cli/input: what people type, as the commands understand it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "cli/input.h"

static void base64_may_have_line_ends(void **state)
{
    (void)state;
    static const struct {
        const char *from, *to; /* NULL: refused */
    } rows[] = {
        {"", ""},       {"YQ==", "a"},  {"YWJj\r\nYQ==\n", "abca"}, {"YQ", NULL}, {"Y=Q=", NULL},
        {"?aaa", NULL}, {"====", NULL},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = BUF_INIT;
        buf_add_str(&b, rows[i].from);
        int rc = input_base64(&b);
        if ((rc == 0) != (rows[i].to != NULL) ||
            (rc == 0 && !slice_eq(buf_slice(&b), slice_str(rows[i].to)))) {
            fail_msg("%s: %d", rows[i].from, rc);
        }
        buf_fini(&b);
    }
}

static void whole_numbers_keep_all_their_digits(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        bool good;
        uint64_t value;
    } rows[] = {
        {"[0]", true, 0},
        {"[9223372036854775807]", true, INT64_MAX},
        {"[9223372036854775808]", true, (uint64_t)INT64_MAX + 1},
        {"[ 18446744073709551615]", true, UINT64_MAX},
        {"[18446744073709551615, \"\\\",99999999999999999999\"]", true, UINT64_MAX},
        {"[18446744073709551616]", false, 0},
        {"[-1]", false, 0},
        {"[1.5]", false, 0},
        {"[\"x\"]", false, 0},
        {"[null]", false, 0},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct errmsg e = {""};
        uint64_t got = 0;
        json_t *root = input_json(slice_str(rows[i].text), &e);
        bool good = input_u64(json_array_get(root, 0), &got);
        if (good != rows[i].good || (good && got != rows[i].value)) {
            fail_msg("%s: %d, %llu %s", rows[i].text, good, (unsigned long long)got, e.text);
        }
        json_decref(root);
    }
    struct errmsg e = {""};
    assert_null(input_json(slice_str("[1,"), &e));
    assert_non_null(strstr(e.text, "line 1"));
    assert_null(input_json(slice_str("[-99999999999999999999]"), &e));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(base64_may_have_line_ends),
        cmocka_unit_test(whole_numbers_keep_all_their_digits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
