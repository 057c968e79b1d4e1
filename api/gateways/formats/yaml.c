/* Strings keep the quotes and escapes of JSON. */
#include "api/gateways/formats/yaml.h"

#include <stdio.h>

#include "base/encoding.h"

enum { ESCAPE_SIZE = 6 }; /* of "\uXXXX" */

static void yaml_add_value(struct buf *b, const struct rj_value *value, unsigned indent);

static void yaml_new_line(struct buf *b, unsigned indent)
{
    buf_printf(b, "\n%*s", (int)indent, "");
}

/* Returns true if @value is a string, or a list or map that contains only such values. */
static bool yaml_has_only_strings(const struct rj_value *value)
{
    struct rj_iter it = rj_iter(value);
    struct rj_value item;
    struct slice ignored;
    if (value->type != RJ_ARRAY && value->type != RJ_OBJECT) {
        return value->type == RJ_STRING;
    }
    while (rj_next(&it, &ignored, &item)) {
        if (!yaml_has_only_strings(&item)) {
            return false;
        }
    }
    return true;
}

/* A key is quoted, unless it is a word without a special meaning in YAML. */
static void yaml_add_key(struct buf *b, struct slice key)
{
    static const char *const reserved[] = {"y",   "n",    "yes",   "no",  "on",
                                           "off", "true", "false", "null"};
    bool is_plain = key.len > 0;
    for (size_t i = 0; i < key.len; i++) {
        const char c = slice_lower(key.p[i]);
        is_plain = is_plain && ((c >= 'a' && c <= 'z') || (i > 0 && (c == '_' || c == '-')));
    }
    for (size_t i = 0; is_plain && i < sizeof reserved / sizeof reserved[0]; i++) {
        is_plain = !slice_ieq(key, slice_str(reserved[i]));
    }
    buf_add_str(b, is_plain ? "" : "\"");
    buf_add_slice(b, key);
    buf_add_str(b, is_plain ? ":" : "\":");
}

/* Appends the members of an object. The first one continues the current line. */
static void yaml_add_members(struct buf *b, const struct rj_value *value, unsigned indent)
{
    struct rj_iter it = rj_iter(value);
    struct rj_value member;
    struct slice key;
    for (unsigned n = 0; rj_next(&it, &key, &member); n++) {
        if (n > 0) {
            yaml_new_line(b, indent);
        }
        yaml_add_key(b, key);
        yaml_add_value(b, &member, indent);
    }
}

static bool yaml_is_empty(const struct rj_value *value)
{
    struct rj_iter it = rj_iter(value);
    struct rj_value ignored;
    struct slice key;
    return !rj_next(&it, &key, &ignored);
}

void yaml_add_item(struct buf *b, const struct rj_value *value, unsigned indent)
{
    buf_add_str(b, "- ");
    if (value->type == RJ_OBJECT && !yaml_is_empty(value)) {
        yaml_add_members(b, value, indent);
    } else {
        buf_add_slice(b, value->raw);
    }
}

/* Appends the value of a key that has @indent spaces. */
static void yaml_add_value(struct buf *b, const struct rj_value *value, unsigned indent)
{
    struct rj_iter it = rj_iter(value);
    struct rj_value item;
    struct slice ignored;
    if (value->type == RJ_OBJECT && !yaml_has_only_strings(value)) {
        yaml_new_line(b, indent + 2);
        yaml_add_members(b, value, indent + 2);
    } else if (value->type == RJ_ARRAY && !yaml_has_only_strings(value)) {
        while (rj_next(&it, &ignored, &item)) {
            yaml_new_line(b, indent + 2);
            yaml_add_item(b, &item, indent + 4);
        }
    } else {
        buf_add_char(b, ' ');
        buf_add_slice(b, value->raw);
    }
}

/* Returns the code of the surrogate whose escape is at the start of @text, or 0. */
static int yaml_read_surrogate(struct slice text)
{
    int code = text.len >= ESCAPE_SIZE && slice_starts(text, SLICE_LIT("\\u")) ? 0 : -1;
    for (size_t i = 2; code >= 0 && i < ESCAPE_SIZE; i++) {
        code = hex_value(text.p[i]) < 0 ? -1 : code * 16 + hex_value(text.p[i]);
    }
    return code >= 0xd800 && code < 0xe000 ? code : 0;
}

void yaml_replace_surrogates(struct buf *b)
{
    size_t written = 0;
    for (struct slice rest = buf_slice(b); rest.len > 0;) {
        const int first = rest.p[0] == '\\' ? yaml_read_surrogate(rest) : 0;
        if (first == 0) {
            const size_t skip = slice_starts(rest, SLICE_LIT("\\\\")) ? 2 : 1;
            const char *next = memchr(rest.p + skip, '\\', rest.len - skip);
            const size_t size = next != NULL ? (size_t)(next - rest.p) : rest.len;
            memmove(b->p + written, rest.p, size);
            written += size;
            rest = slice_from(rest, size);
            continue;
        }
        const int second = yaml_read_surrogate(slice_from(rest, ESCAPE_SIZE));
        const bool is_pair = first < 0xdc00 && second >= 0xdc00;
        char escape[2 * ESCAPE_SIZE] = "\\uFFFD";
        if (is_pair) {
            (void)snprintf(escape, sizeof escape, "\\U%08X",
                           0x10000U + ((unsigned)first % 0x400 << 10) + (unsigned)second % 0x400);
        }
        for (const char *c = escape; *c != '\0'; c++) {
            b->p[written++] = *c;
        }
        rest = slice_from(rest, is_pair ? 2 * ESCAPE_SIZE : ESCAPE_SIZE);
    }
    b->len = written;
}
