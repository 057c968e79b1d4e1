/* What names no zone is sent as a time in UTC: the server may stand elsewhere. */
#include "cli/timestamp.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/duration.h"
#include "base/text/moment.h"
#include "cli/command.h"
#include "cli/terminal.h"

#define NS_IN_S INT64_C(1000000000)
#define FUTURE_NS (60 * NS_IN_S) /* clocks differ by that much at most */

bool moment_typed(const char *flag, const char **value, char room[MOMENT_TYPED_MAX])
{
    const char *typed = *value;
    const int64_t now_ns = clock_wall_ns();
    int64_t ns;
    struct buf text = BUF_INIT;
    if (typed == NULL || (*typed != '\0' && typed[strspn(typed, "0123456789")] == '\0') ||
        duration_parse(slice_str(typed), &ns) == 0) {
        return true; /* an index, or an age by the server's clock */
    }
    if (!moment_parse(slice_str(typed), now_ns, MOMENT_LOCAL, &ns)) {
        (void)cli_error("-%s: \"%s\" must be " MOMENT_FORMS ", or an index", flag, typed);
        return false;
    }
    date_format(&text, ns);
    if (ns > now_ns + FUTURE_NS) {
        (void)cli_error("-%s: \"%s\" is in the future (%.*s)", flag, typed, (int)text.len, text.p);
        buf_fini(&text);
        return false;
    }
    (void)snprintf(room, MOMENT_TYPED_MAX, "%.*s", (int)text.len, text.p);
    buf_fini(&text);
    *value = room;
    return true;
}

static struct tm moment_local(int64_t ns)
{
    const time_t s = (time_t)(ns / NS_IN_S);
    struct tm tm = {0};
    (void)localtime_r(&s, &tm); /* dates of servers are within its range */
    return tm;
}

void moment_add_title(struct table *t, const char *title)
{
    char text[64];
    const struct tm now = moment_local(clock_wall_ns());
    const char *zone = now.tm_zone == NULL ? "UTC" : now.tm_zone;
    (void)snprintf(text, sizeof text, terminal_width() > 0 ? "%s (%s)" : "%s", title, zone);
    table_add_str(t, text);
}

const char *moment_text(const char *date, char room[MOMENT_TYPED_MAX])
{
    int64_t ns;
    if (terminal_width() == 0 || date_parse(slice_str(date), &ns) != 0) {
        return date;
    }
    const struct tm now = moment_local(clock_wall_ns());
    const struct tm then = moment_local(ns);
    const bool today = now.tm_year == then.tm_year && now.tm_yday == then.tm_yday;
    const size_t n =
        strftime(room, MOMENT_TYPED_MAX, today ? "%H:%M:%S" : "%Y-%m-%dT%H:%M:%S", &then);
    (void)snprintf(room + n, MOMENT_TYPED_MAX - n, ".%03d", (int)(ns % NS_IN_S / 1000000));
    return room;
}

void moment_add(struct table *t, const char *date)
{
    char room[MOMENT_TYPED_MAX];
    table_add_str(t, moment_text(date, room));
}
