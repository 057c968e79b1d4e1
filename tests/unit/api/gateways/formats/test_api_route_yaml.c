/* JSON as YAML in lines, as far as small parsers need it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "api/gateways/formats/yaml.h"

static void what_has_numbers_is_written_in_lines(void **state)
{
    static const struct {
        const char *json, *yaml;
    } rows[] = {
        {"{\"id\":\"a\",\"n\":1}", "- id: \"a\"\n  \"n\": 1"}, /* "n" alone means no */
        {"{\"id\":\"a\",\"port\":1}", "- id: \"a\"\n  port: 1"},
        {"{\"uris\":[\"/a\",\"/b\"],\"vars\":[[\"uri\",\"~~\",\"^/a\\\\.b$\"]]}",
         "- uris: [\"/a\",\"/b\"]\n  vars: [[\"uri\",\"~~\",\"^/a\\\\.b$\"]]"},
        {"{\"plugins\":{\"key-auth\":{}},\"labels\":{\"x.y\":\"1\"}}",
         "- plugins: {\"key-auth\":{}}\n  labels: {\"x.y\":\"1\"}"},
        {"{\"up\":{\"nodes\":[{\"host\":\"h\",\"port\":1},{\"host\":\"i\"}],\"type\":\"r\"}}",
         "- up:\n    nodes:\n      - host: \"h\"\n        port: 1\n      - host: \"i\"\n    type: "
         "\"r\""},
        {"{\"a b\":true,\"true\":[1,[2]],\"x\":{}}",
         "- \"a b\": true\n  \"true\":\n    - 1\n    - [2]\n  x: {}"},
        {"{}", "- {}"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = BUF_INIT;
        struct rj_value v;
        assert_true(rj_parse(slice_str(rows[i].json), &v));
        yaml_add_item(&b, &v, 2);
        buf_add_char(&b, '\0');
        assert_string_equal(b.p, rows[i].yaml);
        buf_fini(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_has_numbers_is_written_in_lines),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
