/* Sequences are judged by RFC 3629: no overlong forms, no surrogates, nothing above U+10FFFF. */
#include "api/json/utf8.h"

#include "base/encoding.h"
#include "base/utf8.h"

void utf8_mend(struct buf *b, struct slice s)
{
    for (size_t i = 0; i < s.len;) {
        size_t n = utf8_len((const unsigned char *)s.p + i, s.len - i);
        if (n == 0) {
            buf_add_str(b, UTF8_REPLACEMENT);
            i++;
        } else {
            buf_add(b, s.p + i, n);
            i += n;
        }
    }
}

/* The code unit of the escape \uXXXX at @at, or 0 when there is none. */
static unsigned escaped_unit(struct slice s, size_t at)
{
    const bool is_escape = at + 6 <= s.len && s.p[at] == '\\' && s.p[at + 1] == 'u';
    const int64_t unit = is_escape ? digits_value(slice_from(s, at + 2), 4, 16) : -1;
    return unit < 0 ? 0 : (unsigned)unit;
}

bool utf8_mend_halves(struct buf *b, struct slice json)
{
    bool any = false;
    for (size_t i = 0; i < json.len;) {
        const char *escape = memchr(json.p + i, '\\', json.len - i);
        size_t plain = escape == NULL ? json.len - i : (size_t)(escape - json.p) - i;
        buf_add(b, json.p + i, plain);
        i += plain;
        unsigned unit = escaped_unit(json, i);
        bool whole = (unit & 0xfc00) == 0xd800 && (escaped_unit(json, i + 6) & 0xfc00) == 0xdc00;
        if (!whole && (unit & 0xf800) == 0xd800) {
            buf_add_str(b, UTF8_HALF);
            any = true;
            i += 6;
        } else if (i < json.len) {
            size_t n = whole ? 12 : json.len - i < 2 ? 1 : 2;
            buf_add(b, json.p + i, n);
            i += n;
        }
    }
    return any;
}
