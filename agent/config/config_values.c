/* Two values are the same if their texts are. Several keys may lead to one field: the first row of
 * the table names it. */
#include "agent/config/config_values.h"

#include <inttypes.h>
#include <string.h>

#include "agent/config/config_keys.h"
#include "base/duration.h"

enum { VALUE_MAX = 256 }; /* of a setting that is shared: all fit into WIRE_SHARED */

static void put_map(struct buf *b, const struct config_map *m)
{
    for (size_t i = 0; i < m->n; i++) {
        buf_put_bytes(b, slice_str(m->items[i].key));
        buf_put_bytes(b, slice_str(m->items[i].value));
    }
}

static void put_ttls(struct buf *b, const struct config_ttls *t)
{
    for (size_t i = 0; i < t->n; i++) {
        buf_put_bytes(b, slice_str(t->items[i].name));
        buf_put_u64(b, (uint64_t)t->items[i].ns);
    }
}

void config_value_format(struct buf *b, const struct config_key *k, const void *at)
{
    switch (k->type) {
        case CONFIG_STRING:
        case CONFIG_SINK: {
            const char *text = *(const char *const *)at;
            buf_add_str(b, text == NULL ? "" : text);
            return;
        }
        case CONFIG_BOOL:
            buf_add_str(b, *(const bool *)at ? "true" : "false");
            return;
        case CONFIG_SWITCH: {
            const enum config_switch choice = *(const enum config_switch *)at;
            buf_add_str(b, choice == CONFIG_UNSET ? "" : choice == CONFIG_ON ? "true" : "false");
            return;
        }
        case CONFIG_INT:
            buf_printf(b, "%" PRId64, *(const int64_t *)at);
            return;
        case CONFIG_NUMBER:
            buf_printf(b, "%g", *(const double *)at);
            return;
        case CONFIG_DURATION:
        case CONFIG_SECONDS:
            duration_format(b, *(const int64_t *)at * (k->type == CONFIG_SECONDS ? 1000000000 : 1));
            return;
        case CONFIG_STRINGS: {
            const struct config_list *l = at;
            for (size_t i = 0; i < l->n; i++) {
                buf_put_bytes(b, slice_str(l->items[i]));
            }
            return;
        }
        case CONFIG_MAP:
            put_map(b, at);
            return;
        case CONFIG_TTLS:
            put_ttls(b, at);
            return;
        case CONFIG_ADDRESS:
        case CONFIG_SECRET:
        case CONFIG_SERVICES:
        case CONFIG_CHECKS:
        case CONFIG_WATCHES:
        case CONFIG_OBJECT:
        case CONFIG_ANY:
            return;
    }
}

static const char *secret_of(const void *at)
{
    const char *text = *(const char *const *)at;
    return text == NULL ? "" : text;
}

bool config_value_equal(const struct config_key *k, const void *a, const void *b)
{
    if (k->type == CONFIG_SECRET) {
        return strcmp(secret_of(a), secret_of(b)) == 0;
    }
    struct buf x = BUF_INIT;
    struct buf y = BUF_INIT;
    config_value_format(&x, k, a);
    config_value_format(&y, k, b);
    bool same = slice_eq(buf_slice(&x), buf_slice(&y));
    buf_fini(&x);
    buf_fini(&y);
    return same;
}

/* Is @k the first key of its field? */
static bool is_first(const struct config_key *k)
{
    const struct config_key *first = config_keys;
    while (first->effect != CONFIG_USED || first->type == CONFIG_OBJECT || first->at != k->at) {
        first++;
    }
    return first == k;
}

unsigned config_waiting(struct buf *out, const struct config *now, const struct config *fresh)
{
    unsigned n = 0;
    for (size_t i = 0; i < config_keys_count; i++) {
        const struct config_key *k = &config_keys[i];
        if (k->effect == CONFIG_USED && k->change != CONFIG_RELOADS && is_first(k) &&
            !config_value_equal(k, (const char *)now + k->at, (const char *)fresh + k->at)) {
            buf_add_str(out, n++ > 0 ? ", " : "");
            buf_add_str(out, k->path);
        }
    }
    return n;
}

void config_shared(struct buf *out, const struct config *c)
{
    for (size_t i = 0; i < config_keys_count; i++) {
        const struct config_key *k = &config_keys[i];
        struct buf value = BUF_INIT;
        if (k->change == CONFIG_COMMON) {
            config_value_format(&value, k, (const char *)c + k->at);
        }
        /* What is longer, or would break the lines of the text, is no name of a domain, either. */
        if (buf_ok(&value) && value.len > 0 && value.len < VALUE_MAX &&
            memchr(value.p, '\n', value.len) == NULL) {
            buf_printf(out, "%s=%.*s\n", k->path, (int)value.len, value.p);
        }
        buf_fini(&value);
    }
}
