/* base/escape.h, and its use in the log. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/escape.h"
#include "base/log/log.h"

/* U+202E and U+2066, as bytes: compilers reject these characters in string literals. */
static const char override[] = {'\xe2', '\x80', '\xae', '\0'};
static const char isolate[] = {'\xe2', '\x81', '\xa6', '\0'};

static void expect(const char *text, enum escape_mode mode, const char *want)
{
    struct buf out = BUF_INIT;
    escape_add(&out, slice_str(text), mode);
    buf_add_char(&out, '\0');
    assert_string_equal(out.p, want);
    buf_fini(&out);
}

static void test_each_kind_of_character_in_each_mode(void **state)
{
    (void)state;
    static const struct {
        const char *text, *field, *lines, *json;
    } rows[] = {
        {"", "", "", ""},
        {"a \"b\" \\", "a \"b\" \\", "a \"b\" \\", "a \\\"b\\\" \\\\"},
        {"\x1b[2J\a", "\\x1b[2J\\x07", "\\x1b[2J\\x07", "\\u001b[2J\\u0007"},
        {"a\tb\n", "a\\x09b\\n", "a\tb\n", "a\\u0009b\\n"},
        {"a\rb\r\n\r", "a\\x0db\\x0d\\n\\x0d", "a\\x0db\r\n\\x0d", "a\\u000db\\u000d\\n\\u000d"},
        {"\x7f", "\\x7f", "\\u007f", "\\u007f"},
        {"\xc2\x80\xc2\x9f", "\\u0080\\u009f", "\\u0080\\u009f", "\\u0080\\u009f"},
        {override, "\\u202e", "\\u202e", "\\u202e"},
        {isolate, "\\u2066", "\\u2066", "\\u2066"},
        {"\x9b", "\\x9b", "\\x9b", "\\ufffd"},
        {"\xc0\x9b", "\\xc0\\x9b", "\\xc0\\x9b", "\\ufffd\\ufffd"}, /* overlong ESC */
        {"\xe2\x80", "\\xe2\\x80", "\\xe2\\x80", "\\ufffd\\ufffd"}, /* truncated */
        {"\xed\xa0\x80", "\\xed\\xa0\\x80", "\\xed\\xa0\\x80", "\\ufffd\\ufffd\\ufffd"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        expect(rows[i].text, ESCAPE_FIELD, rows[i].field);
        expect(rows[i].text, ESCAPE_LINES, rows[i].lines);
        expect(rows[i].text, ESCAPE_JSON, rows[i].json);
        expect(rows[i].field, ESCAPE_LINES, rows[i].field);
    }
}

static void test_text_in_other_scripts_is_unchanged(void **state)
{
    (void)state;
    /* U+00A0, U+00DB, U+05D0, U+202F, U+65E5 and U+1F600 */
    const char *text = "\xc2\xa0\xc3\x9b\xd7\x90\xe2\x80\xaf\xe6\x97\xa5\xf0\x9f\x98\x80";
    expect(text, ESCAPE_FIELD, text);
    expect(text, ESCAPE_LINES, text);
    expect(text, ESCAPE_JSON, text);
}

static void test_a_value_cannot_start_a_new_line(void **state)
{
    (void)state;
    struct buf out = BUF_INIT;
    escape_line(&out, "ID: %s", "web\nID: forged");
    assert_true(slice_is(buf_slice(&out), "ID: web\\nID: forged\n"));
    buf_fini(&out);
}

static void test_the_log_is_escaped(void **state)
{
    (void)state;
    char line[LOG_LINE_MAX];
    const struct slice text = SLICE_LIT("Synced: id=\x7f\xc2\x9b\xff");
    const char want[] = "id=\\x7f\\u009b\\xff\n";
    size_t n = log_format(line, LOG_LEVEL_INFO, "test", text, false);
    assert_memory_equal(line + n - strlen(want), want, strlen(want));
    n = log_format(line, LOG_LEVEL_INFO, "test", text, true);
    assert_null(memchr(line, '\x9b', n));
    json_t *root = json_loadb(line, n, 0, NULL);
    assert_non_null(root);
    assert_string_equal(json_string_value(json_object_get(root, "id")), "\x7f\xc2\x9b\xef\xbf\xbd");
    json_decref(root);
}

static void test_a_long_log_line_is_cut_between_characters(void **state)
{
    (void)state;
    static const char *const fillers[] = {"\xe6\x97\xa5", "\xc2\x9b"};
    char line[LOG_LINE_MAX];
    for (size_t i = 0; i < 2 * (size_t)ESCAPE_SIZE; i++) {
        struct buf text = BUF_INIT;
        buf_add(&text, "xxxxxxxx", i / 2);
        while (text.len < LOG_LINE_MAX) {
            buf_add_str(&text, fillers[i % 2]);
        }
        size_t n = log_format(line, LOG_LEVEL_INFO, "test", buf_slice(&text), true);
        json_t *root = json_loadb(line, n, 0, NULL);
        assert_non_null(root);
        json_decref(root);
        n = log_format(line, LOG_LEVEL_INFO, "test", buf_slice(&text), false);
        root = json_stringn(line, n); /* NULL unless it is valid UTF-8 */
        assert_non_null(root);
        json_decref(root);
        buf_fini(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_kind_of_character_in_each_mode),
        cmocka_unit_test(test_text_in_other_scripts_is_unchanged),
        cmocka_unit_test(test_a_value_cannot_start_a_new_line),
        cmocka_unit_test(test_the_log_is_escaped),
        cmocka_unit_test(test_a_long_log_line_is_cut_between_characters),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
