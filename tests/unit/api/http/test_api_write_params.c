/* Strict query parameters of writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/http/target.h"
#include "api/http/write_params.h"

enum { QUERY_MAX = 100 };

/* Writes the names of the remaining parameters, or the error message, to @out. */
static void check_query(const char *accepted, const char *query, struct buf *out)
{
    struct api_param params[API_PARAMS_MAX];
    char decoded[QUERY_MAX];
    unsigned n;
    assert_int_equal(target_params(slice_str(query), decoded, params, &n), 0);
    const bool valid = write_params_check(accepted, params, &n, out);
    for (unsigned i = 0; valid && i < n; i++) {
        buf_printf(out, "[%.*s]", (int)params[i].name.len, params[i].name.p);
    }
    buf_add_char(out, '\0');
}

static void parameters_are_accepted_removed_or_rejected(void **state)
{
    static const struct {
        const char *accepted, *query, *expected;
    } rows[] = {
        {"force to=", "force&to=false", "[force][to]"},
        {"force to=", "force=true&force=1", "[force][force]"},
        {"force to=", "force=false&force=0&to=1", "[to]"},
        {"", "dc=a&token=b&pretty=false&note=0", "[dc][token][pretty][note]"},
        {"force *", "force=false&other", "[other]"},
        {"force", "force=no", "Invalid value for ?force: must be true or false"},
        {"", "=1", "Unknown query parameter \"\": this endpoint accepts note, dc and pretty"},
        {"dry-run to=", "dry",
         "Unknown query parameter \"dry\": this endpoint accepts dry-run, to, note, dc and pretty"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf out = BUF_INIT;
        check_query(rows[i].accepted, rows[i].query, &out);
        assert_string_equal(out.p, rows[i].expected);
        buf_fini(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parameters_are_accepted_removed_or_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
