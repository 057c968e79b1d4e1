/* skip() finds the end of a value and refuses what is none; everything else trusts what it passed.
 * */
#include "base/text/json_reader.h"

#include "base/encoding.h"
#include "base/utf8.h"

static const char *skip(const char *p, const char *end, unsigned depth, enum rj_type *type);

static const char *space(const char *p, const char *end)
{
    while (p < end && (*p == ' ' || *p == '\t' || *p == '\n' || *p == '\r')) {
        p++;
    }
    return p;
}

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* @p is behind the opening quote. */
static const char *skip_string(const char *p, const char *end)
{
    for (; p < end && *p != '"'; p++) {
        if ((unsigned char)*p < 0x20) {
            return NULL;
        }
        if (*p != '\\') {
            continue;
        }
        if (++p == end || memchr("\"\\/bfnrtu", *p, 9) == NULL) {
            return NULL;
        }
        if (*p == 'u') {
            if (end - p < 5 || hex_value(p[1]) < 0 || hex_value(p[2]) < 0 || hex_value(p[3]) < 0 ||
                hex_value(p[4]) < 0) {
                return NULL;
            }
            p += 4;
        }
    }
    return p < end ? p + 1 : NULL;
}

static const char *skip_digits(const char *p, const char *end)
{
    const char *from = p;
    while (p < end && is_digit(*p)) {
        p++;
    }
    return p == from ? NULL : p;
}

static const char *skip_number(const char *p, const char *end)
{
    p += *p == '-' ? 1 : 0;
    bool zero = p < end && *p == '0';
    p = zero ? p + 1 : skip_digits(p, end);
    if (p != NULL && p < end && *p == '.') {
        p = skip_digits(p + 1, end);
    }
    if (p != NULL && p < end && (*p == 'e' || *p == 'E')) {
        p++;
        p += p < end && (*p == '+' || *p == '-') ? 1 : 0;
        p = skip_digits(p, end);
    }
    return p;
}

/* @p is behind the opening bracket. */
static const char *skip_members(const char *p, const char *end, unsigned depth, bool object)
{
    char close = object ? '}' : ']';
    enum rj_type ignored;
    p = space(p, end);
    if (p < end && *p == close) {
        return p + 1;
    }
    while (p < end) {
        if (object) {
            p = *p == '"' ? skip_string(p + 1, end) : NULL;
            p = p == NULL ? NULL : space(p, end);
            if (p == NULL || p == end || *p != ':') {
                return NULL;
            }
            p++;
        }
        p = skip(space(p, end), end, depth - 1, &ignored);
        p = p == NULL ? NULL : space(p, end);
        if (p == NULL || p == end || (*p != ',' && *p != close)) {
            return NULL;
        }
        if (*p++ == close) {
            return p;
        }
        p = space(p, end);
    }
    return NULL;
}

static const char *skip_word(const char *p, const char *end, const char *word)
{
    size_t n = strlen(word);
    return (size_t)(end - p) >= n && memcmp(p, word, n) == 0 ? p + n : NULL;
}

/* The end of the value at @p, or NULL. It may have @depth levels, including its own. */
static const char *skip(const char *p, const char *end, unsigned depth, enum rj_type *type)
{
    if (p == end || depth == 0) {
        return NULL;
    }
    switch (*p) {
        case '"':
            *type = RJ_STRING;
            return skip_string(p + 1, end);
        case '{':
        case '[':
            *type = *p == '{' ? RJ_OBJECT : RJ_ARRAY;
            return skip_members(p + 1, end, depth, *p == '{');
        case 't':
            *type = RJ_BOOL;
            return skip_word(p, end, "true");
        case 'f':
            *type = RJ_BOOL;
            return skip_word(p, end, "false");
        case 'n':
            *type = RJ_NULL;
            return skip_word(p, end, "null");
        default:
            *type = RJ_NUMBER;
            return *p == '-' || is_digit(*p) ? skip_number(p, end) : NULL;
    }
}

bool rj_parse(struct slice text, struct rj_value *out)
{
    return rj_parse_nested(text, ROUTE_JSON_DEPTH, out);
}

bool rj_parse_nested(struct slice text, unsigned depth, struct rj_value *out)
{
    if (text.len == 0) {
        return false;
    }
    const char *end = text.p + text.len;
    const char *from = space(text.p, end);
    const char *to = skip(from, end, depth + 1, &out->type);
    if (to == NULL || space(to, end) != end) {
        return false;
    }
    out->raw = slice_of(from, (size_t)(to - from));
    return true;
}

struct rj_iter rj_iter(const struct rj_value *v)
{
    return (struct rj_iter){v->raw.p + 1, v->raw.p + v->raw.len, v->type == RJ_OBJECT};
}

bool rj_next(struct rj_iter *it, struct slice *key, struct rj_value *out)
{
    const char *end = it->end; /* not reached: the text is known to be good */
    const char *p = space(it->p, end);
    if (*p == ',') {
        p = space(p + 1, end);
    }
    if (*p == '}' || *p == ']') {
        it->p = p;
        return false;
    }
    if (it->object) {
        const char *from = p + 1;
        p = skip_string(from, end);
        *key = slice_of(from, (size_t)(p - 1 - from));
        p = space(space(p, end) + 1, end);
    }
    it->p = skip(p, end, RJ_DEPTH_MAX, &out->type);
    out->raw = slice_of(p, (size_t)(it->p - p));
    return true;
}

static uint32_t rj_hex_unit(const char *p)
{
    return (uint32_t)(hex_value(p[0]) << 12 | hex_value(p[1]) << 8 | hex_value(p[2]) << 4 |
                      hex_value(p[3]));
}

/* Appends the character of the \u escape at @p, and returns the end of the escape. */
static const char *rj_add_unicode(struct buf *out, const char *p, bool as_utf8)
{
    uint32_t code = rj_hex_unit(p + 2);
    p += 6;
    if (!as_utf8) {
        buf_add_char(out, code < 0x80 ? (char)code : '\x80');
        return p;
    }
    if (code >> 10 == 0xd800 >> 10 && p[0] == '\\' && p[1] == 'u' &&
        rj_hex_unit(p + 2) >> 10 == 0xdc00 >> 10) {
        code = 0x10000 + ((code & 0x3ff) << 10) + (rj_hex_unit(p + 2) & 0x3ff);
        p += 6;
    }
    char bytes[4];
    buf_add(out, bytes, utf8_put(code >= 0xd800 && code <= 0xdfff ? 0xfffd : code, bytes));
    return p;
}

static void rj_unescape(struct buf *out, struct slice quoted, bool as_utf8)
{
    static const char from[] = "\"\\/bfnrt";
    static const char to[] = "\"\\/\b\f\n\r\t";
    const char *p = quoted.p + 1;
    const char *end = quoted.p + quoted.len - 1;
    for (const char *escape; (escape = memchr(p, '\\', (size_t)(end - p))) != NULL;) {
        buf_add(out, p, (size_t)(escape - p));
        if (escape[1] == 'u') {
            p = rj_add_unicode(out, escape, as_utf8);
        } else {
            buf_add_char(out, to[strchr(from, escape[1]) - from]);
            p = escape + 2;
        }
    }
    if (p < end) {
        buf_add(out, p, (size_t)(end - p));
    }
}

void rj_text(const struct rj_value *v, struct buf *out)
{
    if (v->type == RJ_STRING) {
        rj_unescape(out, v->raw, false);
    } else {
        buf_add_slice(out, v->raw);
    }
}

void rj_string(const struct rj_value *v, struct buf *out)
{
    if (v->type == RJ_STRING) {
        rj_unescape(out, v->raw, true);
    }
}

void rj_members(const struct rj_value *object,
                const char *const *names,
                size_t n,
                struct rj_value *out)
{
    struct slice key;
    struct rj_value value;
    memset(out, 0, n * sizeof *out);
    if (object->type != RJ_OBJECT) {
        return;
    }
    for (struct rj_iter it = rj_iter(object); rj_next(&it, &key, &value);) {
        for (size_t i = 0; i < n; i++) {
            if (slice_is(key, names[i])) {
                out[i] = value;
            }
        }
    }
}

bool rj_member(struct slice object, const char *name, struct rj_value *out)
{
    struct slice key;
    if (!rj_parse_nested(object, RJ_DEPTH_MAX, out) || out->type != RJ_OBJECT) {
        return false;
    }
    for (struct rj_iter it = rj_iter(out); rj_next(&it, &key, out);) {
        if (slice_is(key, name)) {
            return true;
        }
    }
    return false;
}
