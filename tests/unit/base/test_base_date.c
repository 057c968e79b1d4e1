/* Moments as text: what Go writes is read, and written the same. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <time.h>

#include <cmocka.h>

#include "base/date.h"
#include "base/err.h"

static void a_moment_is_written_as_it_was_read(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t ns;
        const char *again; /* NULL: the same */
    } rows[] = {
        {"1970-01-01T00:00:00Z", 0, NULL},
        {"2000-02-29T12:30:59.5Z", INT64_C(951827459500000000), NULL},
        {"2026-12-17T06:28:00.123456789Z", INT64_C(1797488880123456789), NULL},
        {"2026-12-17T06:28:00+02:00", INT64_C(1797481680000000000), "2026-12-17T04:28:00Z"},
        {"2026-12-17T06:28:00.120-01:30", INT64_C(1797494280120000000), "2026-12-17T07:58:00.12Z"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        int64_t ns = -1;
        struct buf b = BUF_INIT;
        assert_int_equal(date_parse(slice_str(rows[i].text), &ns), 0);
        assert_int_equal(ns, rows[i].ns);
        date_format(&b, ns);
        buf_add_char(&b, '\0');
        assert_string_equal(b.p, rows[i].again != NULL ? rows[i].again : rows[i].text);
        buf_fini(&b);
    }
}

static void every_day_is_formatted_as_by_strftime(void **state)
{
    const int64_t last = INT64_MAX / 1000000000;
    struct buf b = BUF_INIT;
    (void)state;
    for (time_t second = -last; second <= last; second += 86399) {
        struct tm tm;
        char expected[32];
        assert_true(strftime(expected, sizeof expected, "%FT%TZ", gmtime_r(&second, &tm)) > 0);
        buf_reset(&b);
        date_format(&b, second * 1000000000);
        assert_true(slice_is(buf_slice(&b), expected));
    }
    buf_fini(&b);
}

static void what_is_no_moment_is_refused(void **state)
{
    (void)state;
    static const char *const texts[] = {"",
                                        "tomorrow",
                                        "2026-12-17",
                                        "2026-13-01T00:00:00Z",
                                        "2026-02-31T00:00:00Z",
                                        "2100-02-29T00:00:00Z",
                                        "2026-04-31T00:00:00Z",
                                        "2026-12-32T00:00:00Z",
                                        "2026-12-17T24:00:00Z",
                                        "2026-12-17T06:28:00",
                                        "2026-12-17T06:28:00.Z",
                                        "2026-12-17T06:28:00Z ",
                                        "2026-12-17 06:28:00Z",
                                        "1677-09-21T00:12:43Z"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        int64_t ns = 7;
        assert_int_equal(date_parse(slice_str(texts[i]), &ns), E_INVAL);
        assert_int_equal(ns, 7);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_moment_is_written_as_it_was_read),
        cmocka_unit_test(every_day_is_formatted_as_by_strftime),
        cmocka_unit_test(what_is_no_moment_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
