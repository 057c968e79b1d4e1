/* cli/command, cli/request and cli/columns: the memory of a call, URLs and declared tables. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/columns.h"
#include "cli/request.h"

static void release_frees_only_what_follows_the_mark(void **state)
{
    (void)state;
    struct cli_call call = {0};
    json_t *earlier = cli_own(&call, json_incref(json_object()));
    const size_t mark = cli_mark(&call);
    json_t *later = cli_own(&call, json_incref(json_object()));
    cli_release(&call, mark);
    assert_int_equal(earlier->refcount, 2);
    assert_int_equal(later->refcount, 1);
    cli_call_fini(&call);
    assert_int_equal(earlier->refcount, 1);
    json_decref(earlier);
    json_decref(later);
}

static void a_request_escapes_names_and_parameters(void **state)
{
    (void)state;
    struct cli_call call = {0};
    struct cli_request *q = cli_get(&call, "/v1/%s/x", "a b/../c?");
    cli_param(q, "absent", NULL);
    cli_param_if(q, false, "off");
    assert_string_equal(cli_target(q), "/v1/a%20b/%2E%2E/c%3F/x");
    q = cli_get(&call, "/v1/a?");
    assert_string_equal(cli_target(q), "/v1/a?");
    cli_param(q, "b", "c&d");
    cli_param_if(q, true, "on");
    cli_param_u64(q, "n", UINT64_MAX);
    assert_string_equal(cli_target(q), "/v1/a?b=c%26d&on&n=18446744073709551615&");
    cli_call_fini(&call);
}

static void columns_print_a_list_or_one_object(void **state)
{
    (void)state;
    static const struct column columns[] = {{"Name", "Name", cell_value, NO_WRAP},
                                            {"Port", "Port", cell_int, NO_WRAP}};
    struct cli_call call = {0};
    struct buf *out = cli_buf(&call);
    json_t *rows = cli_own(&call, json_pack("[{s:s, s:i}, {}]", "Name", "web-12", "Port", 80));
    columns_print(out, COLUMNS(columns), rows);
    columns_print(out, COLUMNS(columns), json_array_get(rows, 1));
    assert_string_equal(cli_string(out),
                        "Name    Port\nweb-12  80\n        0\nName  Port\n      0\n");
    cli_call_fini(&call);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(release_frees_only_what_follows_the_mark),
        cmocka_unit_test(a_request_escapes_names_and_parameters),
        cmocka_unit_test(columns_print_a_list_or_one_object),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
