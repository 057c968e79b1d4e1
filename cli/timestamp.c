/* A time without a zone is sent in UTC, because the server may have another time zone. */
#include "cli/timestamp.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/duration.h"
#include "base/text/moment.h"
#include "cli/terminal.h"

#define NS_IN_S INT64_C(1000000000)
#define FUTURE_NS (60 * NS_IN_S) /* the tolerated difference between clocks */

bool timestamp_convert_flag(struct cli_call *call, const char *flag, const char **value)
{
    const char *typed = *value;
    const int64_t now_ns = clock_wall_ns();
    int64_t ns;
    if (typed == NULL || (*typed != '\0' && typed[strspn(typed, "0123456789")] == '\0') ||
        duration_parse(slice_str(typed), &ns) == 0) {
        return true; /* an index, or an age by the server's clock */
    }
    if (!moment_parse(slice_str(typed), now_ns, MOMENT_LOCAL, &ns)) {
        (void)cli_error("-%s: \"%s\" must be " MOMENT_FORMS ", or an index", flag, typed);
        return false;
    }
    struct buf *text = cli_buf(call);
    date_format(text, ns);
    *value = cli_string(text);
    if (ns > now_ns + FUTURE_NS) {
        (void)cli_error("-%s: \"%s\" is in the future (%s)", flag, typed, *value);
        return false;
    }
    return true;
}

static struct tm timestamp_local(int64_t ns)
{
    const time_t s = (time_t)(ns / NS_IN_S);
    struct tm tm = {0};
    (void)localtime_r(&s, &tm); /* dates of servers are within its range */
    return tm;
}

const char *timestamp_zone(void)
{
    const char *zone = timestamp_local(clock_wall_ns()).tm_zone;
    return zone != NULL ? zone : "UTC";
}

const char *timestamp_format(const char *date, char text[TIMESTAMP_SIZE])
{
    int64_t ns;
    if (terminal_width() == 0 || date_parse(slice_str(date), &ns) != 0) {
        return date;
    }
    const struct tm now = timestamp_local(clock_wall_ns());
    const struct tm then = timestamp_local(ns);
    const bool today = now.tm_year == then.tm_year && now.tm_yday == then.tm_yday;
    const size_t n =
        strftime(text, TIMESTAMP_SIZE, today ? "%H:%M:%S" : "%Y-%m-%dT%H:%M:%S", &then);
    (void)snprintf(text + n, TIMESTAMP_SIZE - n, ".%03d", (int)(ns % NS_IN_S / 1000000));
    return text;
}
