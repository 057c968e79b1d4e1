/* Days are counted from 1 March of the year 0, so that the leap day is the last of a year. */
#include "base/date.h"

#include "base/err.h"

enum { DAY_S = 86400 };
#define NS_IN_S INT64_C(1000000000)

static int64_t days_of(int64_t year, int64_t month, int64_t day)
{
    int64_t y = month > 2 ? year : year - 1;
    int64_t m = month > 2 ? month - 3 : month + 9;
    return 365 * y + y / 4 - y / 100 + y / 400 + (153 * m + 2) / 5 + day - 1 - 719468;
}

/* Writes the last @n digits of @value to @out, and then @after. Returns the next position. */
static char *date_put_digits(char *out, int64_t value, size_t n, char after)
{
    for (size_t i = n; i-- > 0; value /= 10) {
        out[i] = (char)('0' + value % 10);
    }
    out[n] = after;
    return out + n + 1;
}

/* Every check in a response has a date. gmtime_r() would take a lock that all threads share, and
 * strftime() and printf() cost as much as the rest of the check. */
void date_format(struct buf *b, int64_t ns)
{
    ns = ns % NS_IN_S < 0 ? 0 : ns;
    const int64_t second = (ns / NS_IN_S % DAY_S + DAY_S) % DAY_S;
    const int64_t days = (ns / NS_IN_S - second) / DAY_S;
    int64_t year = 1971 + days / 365; /* at most two too high */
    while (days_of(year, 1, 1) > days) {
        year--;
    }
    int64_t month = (days - days_of(year, 1, 1)) / 31 + 1; /* exact, or one too low */
    month += month < 12 && days_of(year, month + 1, 1) <= days;
    char text[sizeof "2006-01-02T15:04:05.999999999Z"];
    char *end = date_put_digits(text, year, 4, '-');
    end = date_put_digits(end, month, 2, '-');
    end = date_put_digits(end, days - days_of(year, month, 1) + 1, 2, 'T');
    end = date_put_digits(end, second / 3600, 2, ':');
    end = date_put_digits(end, second / 60 % 60, 2, ':');
    end = date_put_digits(end, second % 60, 2, '.');
    end = date_put_digits(end, ns % NS_IN_S, 9, '0');
    while (end[-1] == '0') {
        end--;
    }
    buf_add(b, text, (size_t)(end - text) - (end[-1] == '.'));
    buf_add_char(b, 'Z');
}

/* @n digits at @at, and @after behind them; '\0': anything. False: something else stands there. */
static bool number(struct slice s, size_t at, size_t n, char after, int64_t *v)
{
    uint64_t value;
    if (at + n + (after != '\0') > s.len || !slice_to_u64(slice_of(s.p + at, n), 9999, &value)) {
        return false;
    }
    *v = (int64_t)value;
    return after == '\0' || s.p[at + n] == after;
}

/* "Z", "+02:00" to seconds. */
static bool offset(struct slice s, size_t at, int64_t *seconds)
{
    int64_t hours;
    int64_t minutes;
    *seconds = 0;
    if (at + 1 == s.len && (s.p[at] == 'Z' || s.p[at] == 'z')) {
        return true;
    }
    if (at + 6 != s.len || (s.p[at] != '+' && s.p[at] != '-') ||
        !number(s, at + 1, 2, ':', &hours) || !number(s, at + 4, 2, '\0', &minutes) || hours > 23 ||
        minutes > 59) {
        return false;
    }
    *seconds = (hours * 3600 + minutes * 60) * (s.p[at] == '-' ? -1 : 1);
    return true;
}

int date_parse(struct slice s, int64_t *ns)
{
    int64_t year;
    int64_t month;
    int64_t day;
    int64_t hour;
    int64_t minute;
    int64_t second;
    if (!number(s, 0, 4, '-', &year) || !number(s, 5, 2, '-', &month) ||
        !number(s, 8, 2, 'T', &day) || !number(s, 11, 2, ':', &hour) ||
        !number(s, 14, 2, ':', &minute) || !number(s, 17, 2, '\0', &second) || month < 1 ||
        month > 12 || day < 1 || days_of(year, month, day) >= days_of(year, month + 1, 1) ||
        hour > 23 || minute > 59 || second > 60 || year < 1900 || year > 2200) {
        return E_INVAL;
    }
    size_t at = 19;
    int64_t fraction = 0;
    if (at < s.len && s.p[at] == '.') {
        int64_t unit = NS_IN_S / 10;
        size_t from = ++at;
        for (; at < s.len && s.p[at] >= '0' && s.p[at] <= '9'; at++, unit /= 10) {
            fraction += (s.p[at] - '0') * unit;
        }
        if (at == from) {
            return E_INVAL;
        }
    }
    int64_t east;
    if (!offset(s, at, &east)) {
        return E_INVAL;
    }
    int64_t days = days_of(year, month, day);
    *ns = (days * DAY_S + hour * 3600 + minute * 60 + second - east) * NS_IN_S + fraction;
    return 0;
}
