/* api/console/health/summary.h: the reason that a row shows for JSON check output. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/console/health/summary.h"

#define HTTP "HTTP GET http://10.0.0.1/ready: 503 Unavailable Output: "

static void test_json_is_replaced_by_its_message(void **state)
{
    (void)state;
    static const struct {
        const char *output, *summary;
    } cases[] = {
        {HTTP "no disk", "503 Unavailable Output: no disk"},
        {HTTP "{\"status\":\"DOWN\"}", "503 Unavailable: DOWN"},
        {HTTP "{\"status\":\"DOWN\",\"db\":{\"Error\":\"a \\\"b\\\"\"}}",
         "503 Unavailable: a \"b\""},
        {HTTP "{\n \"errors\": [\"first\\nline\", \"second\"]\n}\n", "503 Unavailable: first"},
        {HTTP "{\"error\":\"\",\"message\":\"full\"}", "503 Unavailable: full"},
        {HTTP "{\"free\":0}", "503 Unavailable"},
        {HTTP "{\"error\":\"trunca", "503 Unavailable"},
        {"{\"message\":\"no disk\"}", "no disk"},
        {"{not JSON", "{not JSON"},
        {"", "{notes}"},
    };
    struct buf scratch = BUF_INIT;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct reg_check c = {.output = slice_str(cases[i].output),
                                    .notes = SLICE_LIT("{notes}")};
        const struct slice summary = summary_of_check(&c, &scratch);
        if (!slice_is(summary, cases[i].summary)) {
            fail_msg("%s: %.*s", cases[i].output, (int)summary.len, summary.p);
        }
    }
    buf_fini(&scratch);
}

static void test_long_message_is_cut_between_characters(void **state)
{
    (void)state;
    struct buf output = BUF_INIT;
    struct buf scratch = BUF_INIT;
    buf_add_str(&output, "{\"error\":\"x");
    for (int i = 0; i < 500; i++) {
        buf_add_str(&output, "\xC3\xA9");
    }
    buf_add_str(&output, "\"}");
    const struct reg_check c = {.output = buf_slice(&output)};
    assert_int_equal(summary_of_check(&c, &scratch).len, 161);
    buf_fini(&output);
    buf_fini(&scratch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_json_is_replaced_by_its_message),
        cmocka_unit_test(test_long_message_is_cut_between_characters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
