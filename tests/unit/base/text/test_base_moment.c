/* Times as people type them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <time.h>

#include <cmocka.h>

#include "base/date.h"
#include "base/text/moment.h"

/* Now is 2026-12-24T13:30:00Z. */
#define NOW INT64_C(1798119000000000000)

static void assert_moment(const char *typed, enum moment_zone zone, const char *expected)
{
    int64_t ns = 0;
    struct buf b = BUF_INIT;
    if (!moment_parse(slice_str(typed), NOW, zone, &ns)) {
        fail_msg("\"%s\" is refused", typed);
    }
    date_format(&b, ns);
    buf_add_char(&b, '\0');
    if (strcmp(b.p, expected) != 0) {
        fail_msg("\"%s\" is %s, not %s", typed, b.p, expected);
    }
    buf_fini(&b);
}

static void times_may_lack_their_day_their_zone_or_their_seconds(void **state)
{
    (void)state;
    static const struct {
        const char *typed, *utc, *local; /* NULL: the same */
    } rows[] = {
        {"13:03", "2026-12-24T13:03:00Z", "2026-12-24T12:03:00Z"},
        {"9:05", "2026-12-24T09:05:00Z", "2026-12-24T08:05:00Z"},
        {"14:03", "2026-12-23T14:03:00Z", "2026-12-24T13:03:00Z"}, /* the last one there was */
        {"14:03:07.5", "2026-12-23T14:03:07.5Z", "2026-12-24T13:03:07.5Z"},
        {"14:03Z", "2026-12-23T14:03:00Z", NULL},
        {"22:00-10:00", "2026-12-24T08:00:00Z", NULL},
        {"01:00 +12:00", "2026-12-24T13:00:00Z", NULL},
        {"yesterday 14:03", "2026-12-23T14:03:00Z", "2026-12-23T13:03:00Z"},
        {"Yesterday", "2026-12-23T00:00:00Z", "2026-12-22T23:00:00Z"},
        {"today 0:00", "2026-12-24T00:00:00Z", "2026-12-23T23:00:00Z"},
        {"2026-12-24 12:03", "2026-12-24T12:03:00Z", "2026-12-24T11:03:00Z"},
        {"2026-07-01 12:03", "2026-07-01T12:03:00Z", "2026-07-01T10:03:00Z"},
        {"2026-12-24", "2026-12-24T00:00:00Z", "2026-12-23T23:00:00Z"},
        {"2026-12-24T12:03:09", "2026-12-24T12:03:09Z", "2026-12-24T11:03:09Z"},
        {"2026-12-24 12:03 UTC", "2026-12-24T12:03:00Z", NULL},
        {"2026-12-24 12:03 +0200", "2026-12-24T10:03:00Z", NULL},
        {"2026-12-24T12:03:00 02:00", "2026-12-24T10:03:00Z", NULL}, /* the + that a URL lost */
        {"2026-12-24T12:03:00+02:00", "2026-12-24T10:03:00Z", NULL},
        {"2027-01-01 00:00", "2027-01-01T00:00:00Z", "2026-12-31T23:00:00Z"},
        {"now", "2026-12-24T13:30:00Z", NULL},
        {"-10m", "2026-12-24T13:20:00Z", NULL},
        {"10m", "2026-12-24T13:20:00Z", NULL},
        {"-2d", "2026-12-22T13:30:00Z", NULL},
        {"1w", "2026-12-17T13:30:00Z", NULL},
        {"-1d1h30m", "2026-12-23T12:00:00Z", NULL},
    };
    assert_int_equal(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1), 0);
    tzset();
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_moment(rows[i].typed, MOMENT_UTC, rows[i].utc);
        assert_moment(rows[i].typed, MOMENT_LOCAL,
                      rows[i].local != NULL ? rows[i].local : rows[i].utc);
    }
}

static void the_local_zone_has_names(void **state)
{
    (void)state;
    assert_int_equal(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1), 0);
    tzset();
    assert_moment("13:03 CET", MOMENT_LOCAL, "2026-12-24T12:03:00Z");
    assert_moment("2026-07-01 13:03 cest", MOMENT_LOCAL, "2026-07-01T11:03:00Z");
    assert_moment("2026-07-01 13:03 CET", MOMENT_LOCAL, "2026-07-01T12:03:00Z");
}

static void what_is_no_moment_is_refused(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "",
        " ",
        "soon",
        "14",
        "25:00",
        "14:60",
        "14:03 CET",
        "14:03 x",
        "2026-02-31",
        "2026",
        "14.03",
        "-",
        "d",
        "-10",
        "10 min",
        "yesterdays",
        "T",
        "99999999d",
        "14:03+",
        "2026-13-01 14:03",
        "12-24 14:03",
        "14:03:07.5.5",
        "2026-12-24 14:03:00.000000000000000000000000000000000000000000000000000000000000000000"};
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        int64_t ns = 7;
        if (moment_parse(slice_str(texts[i]), NOW, MOMENT_UTC, &ns)) {
            fail_msg("\"%s\" is taken", texts[i]);
        }
        assert_int_equal(ns, 7);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(times_may_lack_their_day_their_zone_or_their_seconds),
        cmocka_unit_test(the_local_zone_has_names),
        cmocka_unit_test(what_is_no_moment_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
