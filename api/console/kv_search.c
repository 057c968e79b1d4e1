/* GET /v1/x/kv-search: the keys whose name or value contains ?q, ignoring ASCII case.
 *
 * The search reads all keys on a thread, up to a limit. The header X-Rollcall-Cut marks a response
 * that does not cover all keys, and X-Rollcall-After has the value of ?after that continues it. */
#include "api/console/handlers.h"
#include "api/console/search_terms.h"
#include "api/endpoints/common.h"
#include "base/encoding.h"
#include "base/text/json_emit.h"
#include "registry/query/visibility.h"

enum {
    LIMIT_DEFAULT = 60,
    LIMIT_MAX = 1000,
    QUERY_MAX = 256,
    EXCERPT_MAX = 200,
    CURSOR_MAX = 2048,             /* bytes; proxies limit the size of headers */
    KEYS_MAX = 1000000,            /* keys that one request reads */
    BYTES_MAX = 256 * 1024 * 1024, /* bytes of values that one request searches */
};

void kv_search_find(struct api_req *r, struct api_resource *res)
{
    const size_t length = api_value(r, "q").len;
    uint64_t limit;
    const char *error = length == 0 || length > QUERY_MAX
                            ? "Invalid value for ?q: must be a search text of 1 to 256 bytes"
                            : handler_limit(r, LIMIT_DEFAULT, LIMIT_MAX, &limit);
    if (handler_params_ok(res, error)) {
        handler_depend(r, res, REG_W_KVS, slice_of(NULL, 0));
        res->is_long = true; /* values are large, so a row limit does not limit the time */
    }
}

/* Returns the part of the line around @match, without surrounding white space. */
static struct slice excerpt(struct slice value, const char *match)
{
    const char *from = match;
    const char *to = match;
    while (from > value.p && from[-1] != '\n' && match - from < EXCERPT_MAX / 2) {
        from--;
    }
    while (to < value.p + value.len && *to != '\n' && to - from < EXCERPT_MAX) {
        to++;
    }
    while (from < match && (unsigned char)*from <= ' ') {
        from++;
    }
    while (to > match && (unsigned char)to[-1] <= ' ') {
        to--;
    }
    return slice_of(from, (size_t)(to - from));
}

/* Marks the response as incomplete. @last is the last key that was searched, and may be empty. The
 * caller can read that key, so the header reveals no hidden name. */
static void kv_search_mark_cut(struct api_req *r, unsigned searched, struct slice last)
{
    struct buf *after = api_buf(r);
    api_set_header(r, "X-Rollcall-Cut",
                   slice_str(handler_printf(r, "The search stopped after %u keys", searched)));
    for (size_t i = 0; i < last.len; i++) {
        const char c = slice_lower(last.p[i]);
        if ((c >= 'a' && c <= 'z') || (c >= '-' && c <= '9')) {
            buf_add_char(after, last.p[i]);
        } else {
            percent_add(after, last.p[i]);
        }
    }
    if (after->len > 0 && after->len <= CURSOR_MAX && buf_ok(after)) {
        api_set_header(r, "X-Rollcall-After", buf_slice(after));
    }
}

void kv_search_render(struct api_req *r, struct buf *out)
{
    const struct slice none = {NULL, 0};
    const struct slice query = api_value(r, "q");
    struct json j = json_to(out);
    struct buf *last = api_buf(r);
    struct reg_kv entry;
    struct reg_iter it;
    uint64_t limit;
    uint64_t bytes = 0;
    unsigned searched = 0;
    (void)handler_limit(r, LIMIT_DEFAULT, LIMIT_MAX, &limit); /* validated by kv_search_find() */
    json_arr(&j);
    reg_kvs(r->reader, &it, none, api_value(r, "after"));
    for (unsigned read = 0; reg_kvs_next(&it, &entry); read++) {
        if (limit == 0 || read == KEYS_MAX || bytes >= BYTES_MAX) {
            kv_search_mark_cut(r, searched, buf_ok(last) ? buf_slice(last) : none);
            break;
        }
        if (!handler_lists_key(r, entry.key)) {
            continue;
        }
        searched++;
        buf_reset(last);
        buf_add_slice(last, entry.key);
        bytes += entry.value.len;
        if (!reg_kv_value_is_visible(r->reader, r->acl, &entry)) {
            reg_read_hide(r->reader);
            entry.value = none;
        }
        const bool in_key = search_term_find(entry.key, query) != NULL;
        const char *match = in_key ? NULL : search_term_find(entry.value, query);
        if (in_key || match != NULL) {
            limit--;
            json_emit(&j, "{Key:?,Line:?}", J(entry.key),
                      J(in_key ? none : excerpt(entry.value, match)));
        }
    }
    reg_iter_end(&it);
    json_arr_end(&j);
}
