/* GET /v1/x/kv-search: keys, and lines of values, that hold a text, in any case of ASCII letters.
 * It reads all keys on a thread, up to a bound; an answer that is not all there is says so. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/text/json.h"

enum {
    FOUND = 60,
    FOUND_MAX = 1000,
    TEXT_MAX = 256,
    LINE_MAX_BYTES = 200,
    KEYS_MAX = 1000000,            /* that are looked at */
    BYTES_MAX = 256 * 1024 * 1024, /* of values that are */
};

struct kv_search {
    char text[TEXT_MAX]; /* in lower case */
    size_t len;
    uint64_t limit;
};

static const char *kv_search_parse(struct api_req *r, struct kv_search *q)
{
    struct slice s = {NULL, 0};
    *q = (struct kv_search){.limit = FOUND};
    if (api_param(r, "limit", &s) && s.len > 0 && !handler_uint(s, &q->limit)) {
        return "Invalid value for ?limit: must be a number";
    }
    q->limit = q->limit < FOUND_MAX ? q->limit : FOUND_MAX;
    s = slice_of(NULL, 0);
    if (!api_param(r, "q", &s) || s.len == 0 || s.len > TEXT_MAX) {
        return "Invalid value for ?q: must be a search text of 1 to 256 bytes";
    }
    for (; q->len < s.len; q->len++) {
        q->text[q->len] = slice_lower(s.p[q->len]);
    }
    return NULL;
}

void kv_search_find(struct api_req *r, struct api_resource *res)
{
    struct kv_search q;
    const char *fault = kv_search_parse(r, &q);
    if (fault != NULL) {
        res->status = 400;
        res->error = fault;
        return;
    }
    handler_depend(r, res, REG_W_KVS, slice_of(NULL, 0));
    res->is_long = true; /* values are long: rows alone do not bound the time */
}

/* Where the text begins in @s; NULL: nowhere. */
static const char *kv_search_in(const struct kv_search *q, struct slice s)
{
    for (size_t i = 0; i + q->len <= s.len; i++) {
        size_t n = 0;
        while (n < q->len && slice_lower(s.p[i + n]) == q->text[n]) {
            n++;
        }
        if (n == q->len) {
            return s.p + i;
        }
    }
    return NULL;
}

/* The line of @value with @at in it, without blanks around it. */
static struct slice kv_search_line(struct slice value, const char *at)
{
    const char *from = at;
    const char *to = at;
    while (from > value.p && from[-1] != '\n' && at - from < LINE_MAX_BYTES / 2) {
        from--;
    }
    while (to < value.p + value.len && *to != '\n' && to - from < LINE_MAX_BYTES) {
        to++;
    }
    while (from < at && (unsigned char)*from <= ' ') {
        from++;
    }
    while (to > at && (unsigned char)to[-1] <= ' ') {
        to--;
    }
    return slice_of(from, (size_t)(to - from));
}

void kv_search_render(struct api_req *r, struct buf *out)
{
    struct kv_search q;
    struct reg_iter it;
    struct reg_kv e;
    struct json j = json_to(out);
    uint64_t found = 0;
    uint64_t keys = 0;
    uint64_t searched = 0;
    uint64_t bytes = 0;
    (void)kv_search_parse(r, &q); /* find has refused what is wrong */
    json_arr(&j);
    reg_kvs(r->reader, &it, slice_of(NULL, 0), slice_of(NULL, 0));
    bool more = reg_kvs_next(&it, &e);
    for (; more && found < q.limit && keys < KEYS_MAX && bytes < BYTES_MAX;
         more = reg_kvs_next(&it, &e)) {
        keys++;
        if (!handler_lists_key(r, e.key)) {
            continue;
        }
        searched++;
        const bool by_key = kv_search_in(&q, e.key) != NULL;
        const char *at = by_key ? NULL : kv_search_in(&q, e.value);
        bytes += e.value.len;
        if (by_key || at != NULL) {
            found++;
            json_obj(&j);
            json_put_str(&j, "Key", e.key);
            json_put_str(&j, "Line", at == NULL ? slice_of(NULL, 0) : kv_search_line(e.value, at));
            json_obj_end(&j);
        }
    }
    reg_iter_end(&it);
    json_arr_end(&j);
    if (more) {
        struct buf *text = api_buf(r);
        buf_printf(text, "The search stopped after %llu keys", (unsigned long long)searched);
        api_set_header(r, "X-Rollcall-Cut", buf_slice(text));
    }
}
