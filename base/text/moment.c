/* A copy of the text is read from left to right by strptime(): day, time, zone. Each may be
 * missing, but not all. */
#include "base/text/moment.h"

#include <string.h>
#include <strings.h>
#include <time.h>

#include "base/date.h"
#include "base/duration.h"

enum { MOMENT_TEXT = 64, DAY_S = 86400 };
#define NS_IN_S INT64_C(1000000000)

struct moment {
    struct tm tm; /* what was named; else midnight */
    bool has_day, has_clock, has_zone;
    long east_s; /* of UTC, with has_zone */
    int64_t fraction_ns;
};

static char *moment_skip_blanks(char *p)
{
    return p + strspn(p, " ");
}

/* ---- ages ---- */

/* "2d", "1w", "2d3h". */
static bool moment_age(struct slice s, int64_t *ns)
{
    int64_t n = 0;
    size_t i = 0;
    s = s.len > 0 && (s.p[0] == '-' || s.p[0] == '+') ? slice_from(s, 1) : s;
    for (; i < s.len && i < 5 && s.p[i] >= '0' && s.p[i] <= '9'; i++) {
        n = n * 10 + (s.p[i] - '0');
    }
    if (i > 0 && i < s.len && (s.p[i] == 'd' || s.p[i] == 'w')) {
        if (__builtin_mul_overflow(n, (s.p[i] == 'w' ? 7 : 1) * DAY_S * NS_IN_S, &n)) {
            return false;
        }
        s = slice_from(s, i + 1);
    } else {
        n = 0;
    }
    *ns = 0;
    if ((n == 0 || s.len > 0) && duration_parse(s, ns) != 0) {
        return false;
    }
    return *ns < 0 ? !__builtin_sub_overflow(n, *ns, ns) : !__builtin_add_overflow(n, *ns, ns);
}

/* ---- times ---- */

/* All return what follows, or NULL: it is wrong. */
static char *moment_take_day(char *p, const struct tm *today, struct moment *m)
{
    static const struct {
        const char *name;
        int days;
    } words[] = {{"today", 0}, {"yesterday", -1}};
    m->tm = (struct tm){.tm_year = today->tm_year,
                        .tm_mon = today->tm_mon,
                        .tm_mday = today->tm_mday,
                        .tm_isdst = -1};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        const size_t n = strlen(words[i].name);
        if (strncasecmp(p, words[i].name, n) == 0) {
            m->has_day = true;
            m->tm.tm_mday += words[i].days;
            return p + n;
        }
    }
    if (strchr(p, '-') != p + 4) { /* no year */
        return p;
    }
    p = strptime(p, "%Y-%m-%d", &m->tm);
    struct tm real = m->tm;
    if (p == NULL || timegm(&real) == -1 || real.tm_mday != m->tm.tm_mday) {
        return NULL; /* 31 February */
    }
    m->has_day = true;
    return *p == 'T' || *p == 't' ? p + 1 : p;
}

static char *moment_take_clock(char *p, struct moment *m)
{
    p = moment_skip_blanks(p);
    if (*p < '0' || *p > '9') {
        return p;
    }
    m->has_clock = true;
    p = strptime(p, "%H:%M", &m->tm);
    if (p == NULL || *p != ':') {
        return p;
    }
    p = strptime(p, ":%S", &m->tm);
    if (p == NULL || *p != '.') {
        return p;
    }
    int64_t unit = NS_IN_S / 10;
    for (p++; *p >= '0' && *p <= '9'; p++, unit /= 10) {
        m->fraction_ns += (*p - '0') * unit;
    }
    return p;
}

/* The names that the local zone has in winter and in summer, as tables show them. */
static bool moment_is_here(const char *name, struct moment *m)
{
    for (int i = 0; i < 2; i++) {
        if (strcasecmp(name, tzname[i]) == 0) {
            m->tm.tm_isdst = i;
            return true;
        }
    }
    return false;
}

static char *moment_take_zone(char *p, enum moment_zone here, struct moment *m)
{
    struct tm tm = {0};
    char *zone = moment_skip_blanks(p);
    if (*zone == '\0' || (here == MOMENT_LOCAL && moment_is_here(zone, m))) {
        return zone + strlen(zone);
    }
    m->has_zone = true;
    if (strcasecmp(zone, "UTC") == 0 || strcasecmp(zone, "Z") == 0) {
        return zone + strlen(zone);
    }
    if (*zone >= '0' && *zone <= '9' && zone > p) {
        *--zone = '+';
    }
    zone = *zone == '+' || *zone == '-' ? strptime(zone, "%z", &tm) : NULL;
    m->east_s = tm.tm_gmtoff;
    return zone;
}

/* Returns INT64_MAX for a time that does not fit in 64 bits of nanoseconds. */
static int64_t moment_join(const struct moment *m, int days, enum moment_zone zone)
{
    struct tm tm = m->tm;
    tm.tm_mday += days;
    const int64_t s =
        m->has_zone || zone == MOMENT_UTC ? timegm(&tm) - (int64_t)m->east_s : mktime(&tm);
    if (s <= INT64_MIN / NS_IN_S || s >= INT64_MAX / NS_IN_S) {
        return INT64_MAX;
    }
    return s * NS_IN_S + m->fraction_ns;
}

static bool moment_time(struct slice s, int64_t now_ns, enum moment_zone zone, int64_t *ns)
{
    const time_t now = (time_t)(now_ns / NS_IN_S);
    char text[MOMENT_TEXT];
    struct moment m = {.has_day = false};
    struct tm today;
    if (s.len == 0 || s.len >= sizeof text || memchr(s.p, '\0', s.len) != NULL ||
        (zone == MOMENT_UTC ? gmtime_r(&now, &today) : localtime_r(&now, &today)) == NULL) {
        return false;
    }
    memcpy(text, s.p, s.len);
    text[s.len] = '\0';
    char *p = moment_take_day(moment_skip_blanks(text), &today, &m);
    p = p == NULL ? NULL : moment_take_clock(p, &m);
    p = p == NULL ? NULL : moment_take_zone(p, zone, &m);
    if (p == NULL || *p != '\0' || (!m.has_day && !m.has_clock)) {
        return false;
    }
    int days = m.has_day ? 0 : 1; /* tomorrow in this zone may be now in that */
    while (!m.has_day && days > -2 && moment_join(&m, days, zone) > now_ns) {
        days--;
    }
    *ns = moment_join(&m, days, zone);
    return *ns != INT64_MAX;
}

bool moment_parse(struct slice s, int64_t now_ns, enum moment_zone zone, int64_t *ns)
{
    int64_t age;
    if (date_parse(s, ns) == 0) {
        return true;
    }
    if (slice_ieq(s, SLICE_LIT("now"))) {
        *ns = now_ns;
        return true;
    }
    if (moment_age(s, &age)) {
        *ns = now_ns - age;
        return true;
    }
    return moment_time(s, now_ns, zone, ns);
}
