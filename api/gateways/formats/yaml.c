/* Texts stay as JSON has them, in quotes. */
#include "api/gateways/formats/yaml.h"

static void yaml_value(struct buf *b, const struct rj_value *v, unsigned indent);

static void yaml_line(struct buf *b, unsigned indent)
{
    buf_printf(b, "\n%*s", (int)indent, "");
}

/* Nothing but texts, lists of them, and names for them? */
static bool is_texts(const struct rj_value *v)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value item;
    struct slice ignored;
    if (v->type != RJ_ARRAY && v->type != RJ_OBJECT) {
        return v->type == RJ_STRING;
    }
    while (rj_next(&it, &ignored, &item)) {
        if (!is_texts(&item)) {
            return false;
        }
    }
    return true;
}

/* In quotes, unless it is a name that means nothing else. */
static void yaml_key(struct buf *b, struct slice key)
{
    static const char *const other[] = {"y",   "n",    "yes",   "no",  "on",
                                        "off", "true", "false", "null"};
    bool plain = key.len > 0;
    for (size_t i = 0; i < key.len; i++) {
        const char c = slice_lower(key.p[i]);
        plain = plain && ((c >= 'a' && c <= 'z') || (i > 0 && (c == '_' || c == '-')));
    }
    for (size_t i = 0; plain && i < sizeof other / sizeof other[0]; i++) {
        plain = !slice_ieq(key, slice_str(other[i]));
    }
    buf_add_str(b, plain ? "" : "\"");
    buf_add_slice(b, key);
    buf_add_str(b, plain ? ":" : "\":");
}

/* The members of an object, the first one where the text stands. */
static void yaml_members(struct buf *b, const struct rj_value *v, unsigned indent)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value member;
    struct slice key;
    for (unsigned n = 0; rj_next(&it, &key, &member); n++) {
        if (n > 0) {
            yaml_line(b, indent);
        }
        yaml_key(b, key);
        yaml_value(b, &member, indent);
    }
}

static bool is_empty(const struct rj_value *v)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value ignored;
    struct slice key;
    return !rj_next(&it, &key, &ignored);
}

void route_yaml_item(struct buf *b, const struct rj_value *v, unsigned indent)
{
    buf_add_str(b, "- ");
    if (v->type == RJ_OBJECT && !is_empty(v)) {
        yaml_members(b, v, indent);
    } else {
        buf_add_slice(b, v->raw);
    }
}

/* What stands behind the colon of a key with @indent. */
static void yaml_value(struct buf *b, const struct rj_value *v, unsigned indent)
{
    struct rj_iter it = rj_iter(v);
    struct rj_value item;
    struct slice ignored;
    if (v->type == RJ_OBJECT && !is_texts(v)) {
        yaml_line(b, indent + 2);
        yaml_members(b, v, indent + 2);
    } else if (v->type == RJ_ARRAY && !is_texts(v)) {
        while (rj_next(&it, &ignored, &item)) {
            yaml_line(b, indent + 2);
            route_yaml_item(b, &item, indent + 4);
        }
    } else {
        buf_add_char(b, ' ');
        buf_add_slice(b, v->raw);
    }
}
