/* Follows Go's time package: ParseDuration and Duration.String. */
#include "base/duration.h"

#include <stdbool.h>

#include "base/err.h"

#define NS_MAX ((uint64_t)1 << 63)

__extension__ typedef unsigned __int128 u128;

static bool unit_of(struct slice s, uint64_t *ns)
{
    static const struct {
        const char *name;
        uint64_t ns;
    } units[] = {
        {"ns", 1},           {"us", 1000},      {"\xc2\xb5s", 1000}, /* U+00B5 micro sign */
        {"\xce\xbcs", 1000},                                         /* U+03BC Greek mu */
        {"ms", 1000000},     {"s", 1000000000}, {"m", 60000000000},  {"h", 3600000000000},
    };
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        if (slice_is(s, units[i].name)) {
            *ns = units[i].ns;
            return true;
        }
    }
    return false;
}

/* One number with its unit, added to *@sum. */
static bool term(struct slice *s, uint64_t *sum)
{
    const struct slice whole = slice_digits(*s);
    uint64_t v = 0;
    uint64_t f = 0;
    uint64_t scale = 1;
    struct slice fraction = {NULL, 0};
    if (whole.len > 0 && !slice_to_u64(whole, NS_MAX, &v)) {
        return false;
    }
    *s = slice_from(*s, whole.len);
    if (s->len > 0 && s->p[0] == '.') {
        fraction = slice_digits(slice_from(*s, 1));
        *s = slice_from(*s, 1 + fraction.len);
    }
    for (size_t i = 0; i < fraction.len && i < 18; i++) { /* Go also drops the later digits */
        f = f * 10 + (uint64_t)(fraction.p[i] - '0');
        scale *= 10;
    }
    size_t n = 0;
    while (n < s->len && s->p[n] != '.' && (s->p[n] < '0' || s->p[n] > '9')) {
        n++;
    }
    uint64_t unit;
    if ((whole.len == 0 && fraction.len == 0) || n == 0 ||
        !unit_of(slice_of(s->p, n), &unit) || v > NS_MAX / unit) {
        return false;
    }
    s->p += n;
    s->len -= n;
    v *= unit;
    v += (uint64_t)((u128)f * unit / scale);
    *sum += v;
    return v <= NS_MAX && *sum <= NS_MAX;
}

int duration_parse(struct slice s, int64_t *ns)
{
    bool neg = false;
    if (s.len > 0 && (s.p[0] == '-' || s.p[0] == '+')) {
        neg = s.p[0] == '-';
        s.p++;
        s.len--;
    }
    if (slice_is(s, "0")) {
        *ns = 0;
        return 0;
    }
    if (s.len == 0) {
        return E_INVAL;
    }
    uint64_t sum = 0;
    while (s.len > 0) {
        if (!term(&s, &sum)) {
            return E_INVAL;
        }
    }
    if (sum == NS_MAX && !neg) {
        return E_INVAL;
    }
    *ns = neg ? (int64_t)(0 - sum) : (int64_t)sum;
    return 0;
}

/* Append v / 10^digits without trailing zeros. */
static void add_decimal(struct buf *b, uint64_t v, unsigned digits)
{
    uint64_t scale = 1;
    for (unsigned i = 0; i < digits; i++) {
        scale *= 10;
    }
    buf_add_u64(b, v / scale);
    uint64_t rest = v % scale;
    if (rest == 0) {
        return;
    }
    buf_add_char(b, '.');
    while (rest != 0) {
        scale /= 10;
        buf_add_char(b, (char)('0' + rest / scale));
        rest %= scale;
    }
}

void duration_format(struct buf *b, int64_t ns)
{
    if (ns == 0) {
        buf_add_str(b, "0s");
        return;
    }
    uint64_t u = ns < 0 ? 0 - (uint64_t)ns : (uint64_t)ns;
    if (ns < 0) {
        buf_add_char(b, '-');
    }
    if (u < 1000) {
        buf_printf(b, "%lluns", (unsigned long long)u);
    } else if (u < 1000000) {
        add_decimal(b, u, 3);
        buf_add_str(b, "\xc2\xb5s");
    } else if (u < 1000000000) {
        add_decimal(b, u, 6);
        buf_add_str(b, "ms");
    } else {
        uint64_t minutes = u / 60000000000u;
        if (minutes >= 60) {
            buf_printf(b, "%lluh", (unsigned long long)(minutes / 60));
        }
        if (minutes > 0) {
            buf_printf(b, "%llum", (unsigned long long)(minutes % 60));
        }
        add_decimal(b, u % 60000000000u, 9);
        buf_add_char(b, 's');
    }
}
