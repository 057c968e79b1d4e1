/* The n-th of the numbers becomes the real n * 10^300. So it has the type of a number wherever the
 * body is looked at, and only a field of 64 bits asks which one it was. Nobody writes 10^300. */
#include "api/json/big_numbers.h"

#include <math.h>
#include <string.h>

static const double UNIT = 1e300;

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* The whole number that @s begins with, if it is too large for int64_t and not for uint64_t.
 * Returns its length, or 0. */
static size_t read_big(struct slice s, uint64_t *number)
{
    const struct slice digits = slice_digits(s);
    const bool whole = digits.len == s.len || memchr(".eE", s.p[digits.len], 3) == NULL;
    *number = slice_to_u64_or(digits, UINT64_MAX, 0);
    return whole && *number > INT64_MAX ? digits.len : 0;
}

void big_numbers_replace(struct buf *out, struct buf *numbers, struct slice json)
{
    bool quoted = false;
    unsigned count = 0;
    char before = ' ';
    for (size_t i = 0; i < json.len; i++) {
        const char c = json.p[i];
        uint64_t number;
        bool begins = !quoted && is_digit(c) && !is_digit(before) && before != '-';
        size_t n = begins ? read_big(slice_of(json.p + i, json.len - i), &number) : 0;
        before = c;
        if (n > 0) {
            buf_add(numbers, &number, sizeof number);
            buf_printf(out, "%u" BIG_NUMBERS_MARK, ++count);
            i += n - 1;
            continue;
        }
        buf_add_char(out, c);
        if (quoted && c == '\\' && i + 1 < json.len) {
            buf_add_char(out, json.p[++i]);
        } else if (c == '"') {
            quoted = !quoted;
        }
    }
}

bool big_number_find(const struct buf *numbers, const json_t *v, uint64_t *out)
{
    const double count = (double)(numbers->len / sizeof *out);
    const double n = json_is_real(v) ? round(json_real_value(v) / UNIT) : 0;
    if (n < 1 || n > count) {
        return false;
    }
    memcpy(out, numbers->p + ((size_t)n - 1) * sizeof *out, sizeof *out);
    return true;
}
