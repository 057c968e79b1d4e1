/* Keys and values (api/consul.md 1.4, 4.1). One GET has four shapes: a single entry, ?raw of
 * it, ?recurse below a prefix, ?keys below a prefix; ?keys wins over ?recurse. */
#include <stdio.h>
#include <stdlib.h>

#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/key_listing.h"
#include "api/endpoints/ownership.h"
#include "api/endpoints/route_keys.h"
#include "api/endpoints/split_guard.h"
#include "api/json/render.h"
#include "base/encoding.h"
#include "registry/history/history_purge.h"

/* ---- reading ---- */

static bool any_below(struct api_req *r)
{
    struct reg_iter it;
    struct reg_kv e;
    reg_kvs(r->reader, &it, r->tail, slice_of(NULL, 0));
    bool any = reg_kvs_next(&it, &e);
    reg_iter_end(&it);
    return any;
}

/* There is nothing at the path since @gone; 0: it is not known since when. Consul wakes a client
 * that waits for it when something near it is written, and answers with the table's index. */
static void watch_neighbourhood(struct api_req *r, struct api_resource *res, uint64_t gone)
{
    const size_t near = reg_kv_branch(r->reader, r->tail);
    res->own = gone > 0 ? gone : 1;
    handler_watch_signal(res, REG_W_PREFIX, slice_of(r->tail.p, near));
    res->private_body = true; /* the index moves with other keys */
}

/* A result without some of its values could pass for a complete one, so it is refused. */
static const char *values_denial(struct api_req *r)
{
    struct reg_iter it;
    struct reg_kv e;
    const char *denial = NULL;
    if (r->acl == NULL || !reg_read_is_historical(r->reader) || api_flag(r, "keys")) {
        return NULL;
    }
    reg_kvs(r->reader, &it, r->tail, slice_of(NULL, 0));
    while (denial == NULL && reg_kvs_next(&it, &e)) {
        denial = key_value_denial(r, &e);
    }
    reg_iter_end(&it);
    return denial;
}

static void find_below(struct api_req *r, struct api_resource *res)
{
    res->index = reg_index(r->reader, REG_W_PREFIX, r->tail);
    handler_watch(res, REG_W_PREFIX, r->tail);
    /* Consul's oddity: all keys of an empty store are [], the keys below a prefix 404. */
    if (!any_below(r)) {
        watch_neighbourhood(r, res, reg_prefix_gone(r->reader, r->tail));
        res->status = api_flag(r, "keys") && r->tail.len == 0 ? 200 : 404;
    }
}

void kv_find(struct api_req *r, struct api_resource *res)
{
    struct reg_kv e;
    if (api_flag(r, "keys") || api_flag(r, "recurse")) {
        const bool listable = !key_listing_of(r->server, r->acl, r->tail).check_each_key;
        if ((listable || api_find_allowed(res, api_denial_tree(r, r->tail, ACL_LIST))) &&
            api_find_allowed(res, values_denial(r))) {
            find_below(r, res);
        }
        return;
    }
    if (r->tail.len == 0) {
        res->status = 400;
        res->error = "Missing key name";
        return;
    }
    if (!api_find_allowed(res, api_denial(r, ACL_KEY, r->tail, ACL_READ))) {
        return;
    }
    res->index = reg_index(r->reader, REG_W_KEY, r->tail);
    handler_watch(res, REG_W_KEY, r->tail);
    if (!reg_kv_find(r->reader, r->tail, &e)) {
        watch_neighbourhood(r, res, reg_kv_gone(r->reader, r->tail));
        res->status = 404;
        res->missing = true;
    } else if (reg_kv_is_purged(&e)) {
        res->status = 410;
        res->error = "The value of this key at that time was purged";
    } else if (api_find_allowed(res, key_value_denial(r, &e)) && api_flag(r, "raw")) {
        res->raw = true;
        res->content_type = "text/plain";
    }
}

/* The end of @key's part that ?keys shows: behind the first @separator past the prefix. */
static size_t cut_at(struct slice key, size_t prefix_len, struct slice separator)
{
    if (separator.len == 0) {
        return key.len;
    }
    const char *at = memmem(key.p + prefix_len, key.len - prefix_len, separator.p, separator.len);
    return at == NULL ? key.len : (size_t)(at - key.p) + separator.len;
}

/* Keys come in order, so those that are cut to the same text follow each other. */
static void render_keys(struct api_req *r, struct buf *out)
{
    struct slice separator = {NULL, 0};
    if (!api_param(r, "separator", &separator)) {
        (void)api_param(r, "seperator", &separator); /* a spelling that clients use */
    }
    struct json j = json_to(out);
    struct reg_iter it;
    struct reg_kv e;
    struct slice last = {NULL, 0};
    json_arr(&j);
    reg_kvs(r->reader, &it, r->tail, slice_of(NULL, 0));
    while (reg_kvs_next(&it, &e)) {
        struct slice shown = slice_of(e.key.p, cut_at(e.key, r->tail.len, separator));
        if (last.p == NULL || !slice_eq(shown, last)) {
            json_str(&j, shown);
            last = shown;
        } else if (r->acl == NULL || reg_read_hid(r->reader) ||
                   acl_check_readable_tree(r->acl, shown)) {
            reg_kvs_skip(&it, shown); /* no skipped key could add the header of filtered results */
        }
    }
    reg_iter_end(&it);
    json_arr_end(&j);
}

static void render_below(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_iter it;
    struct reg_kv e;
    struct buf *encoded = api_flag(r, "base64-keys") ? api_buf(r) : NULL;
    if (encoded != NULL) {
        api_set_header(r, "X-Rollcall-Base64-Keys", SLICE_LIT("true"));
    }
    json_arr(&j);
    reg_kvs(r->reader, &it, r->tail, slice_of(NULL, 0));
    while (reg_kvs_next(&it, &e)) {
        if (encoded != NULL) {
            buf_reset(encoded);
            base64_add(encoded, e.key);
            out->failed = out->failed || !buf_ok(encoded);
            e.key = buf_slice(encoded);
        }
        render_kv(&j, &e);
    }
    reg_iter_end(&it);
    json_arr_end(&j);
}

void kv_render(struct api_req *r, struct buf *out)
{
    struct reg_kv e;
    if (api_flag(r, "keys")) {
        render_keys(r, out);
    } else if (api_flag(r, "recurse")) {
        render_below(r, out);
    } else if (reg_kv_find(r->reader, r->tail, &e)) {
        if (api_flag(r, "raw")) {
            buf_add_slice(out, e.value);
        } else {
            struct json j = json_to(out);
            json_arr(&j);
            render_kv(&j, &e);
            json_arr_end(&j);
        }
    }
}

/* ---- writing ---- */

static void add_escaped(struct buf *b, struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        char c = s.p[i];
        bool plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                     c == '-' || c == '_' || c == '.' || c == '~';
        if (plain) {
            buf_add_char(b, c);
        } else if (c == ' ') {
            buf_add_char(b, '+');
        } else {
            percent_add(b, c);
        }
    }
}

/* More than one of @flags was given: 400 with the parameters as Go's url.Values.Encode() has them.
 */
static bool conflicting(struct api_req *r, const char *const *flags, unsigned n)
{
    unsigned given = 0;
    for (unsigned i = 0; i < n; i++) {
        given += api_flag(r, flags[i]) ? 1 : 0;
    }
    if (given < 2) {
        return false;
    }
    struct api_param *sorted = api_alloc(r, r->n_params * sizeof *sorted);
    memcpy(sorted, r->params, r->n_params * sizeof *sorted);
    qsort(sorted, r->n_params, sizeof *sorted, slice_order);
    struct buf *b = api_buf(r);
    for (unsigned i = 0; i < r->n_params; i++) {
        if (i > 0) {
            buf_add_char(b, '&');
        }
        add_escaped(b, sorted[i].name);
        buf_add_char(b, '=');
        add_escaped(b, sorted[i].value);
    }
    api_reply_error(r, 400, "Conflicting flags: %.*s", (int)b->len, b->p);
    return true;
}

/* An unsigned parameter, worded as Go's strconv. False: the request was answered. */
static bool u64_param(struct api_req *r, const char *name, uint64_t *v, bool *given)
{
    struct slice s;
    *given = api_param(r, name, &s);
    *v = 0;
    if (!*given || slice_to_u64(s, UINT64_MAX, v)) {
        return true;
    }
    const bool is_number = s.len > 0 && slice_digits(s).len == s.len;
    api_reply_error(r, 500, "strconv.ParseUint: parsing \"%.*s\": %s", s.len > 64 ? 64 : (int)s.len,
                    s.len == 0 ? "" : s.p, is_number ? "value out of range" : "invalid syntax");
    return false;
}

static void on_kv(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0) {
        api_reply_proposal_error(r, status, result);
    } else if (result->status != 0) {
        api_reply_error(r, 500, "raft apply failed: %s", result->text);
    } else {
        api_reply_json(r, result->ok ? SLICE_LIT("true") : SLICE_LIT("false"));
    }
}

static void propose(struct api_req *r, const struct reg_kv_op *op)
{
    if (!authorize_change(r, authorize_reserved_key(r, op))) {
        return;
    }
    const char *error = authorize_split_value(r, op);
    if (error != NULL) {
        api_reply_error(r, 400, "%s", error);
        return;
    }
    struct buf *cmd = api_buf(r);
    reg_command_kv(cmd, op);
    api_propose(r, cmd, on_kv);
}

static bool no_key(struct api_req *r)
{
    if (r->tail.len == 0) {
        api_reply_error(r, 400, "Missing key name");
    }
    return r->tail.len == 0;
}

/* Returns false after it has sent the denial. */
static bool kv_may_write_routes(struct api_req *r, const struct reg_kv_op *op)
{
    const char *denial = route_keys_denial(r, op);
    if (denial != NULL) {
        api_reply_denied(r, denial);
    }
    return denial == NULL;
}

void kv_put(struct api_req *r)
{
    static const char *const exclusive[] = {"cas", "acquire", "release"};
    struct reg_kv_op op = {.verb = REG_KV_SET, .key = r->tail, .value = r->body};
    bool has_flags;
    bool has_cas;
    if (!api_check_read_options(r) || no_key(r) || conflicting(r, exclusive, 3) ||
        !u64_param(r, "flags", &op.flags, &has_flags) ||
        !u64_param(r, "cas", &op.index, &has_cas) || !api_allowed(r, ACL_KEY, r->tail, ACL_WRITE)) {
        return;
    }
    if (r->body.len > r->server->settings.kv_value_max) {
        api_reply_error(r, 413,
                        "Request body(%zu bytes) too large, max size: %llu bytes. See "
                        "https://www.consul.io/docs/agent/config/config-files#kv_max_value_size.",
                        r->body.len, (unsigned long long)r->server->settings.kv_value_max);
        return;
    }
    if (api_param(r, "acquire", &op.session)) {
        op.verb = REG_KV_LOCK;
    } else if (api_param(r, "release", &op.session)) {
        op.verb = REG_KV_UNLOCK;
    } else if (has_cas) {
        op.verb = REG_KV_CAS;
    }
    if (!kv_may_write_routes(r, &op)) {
        return;
    }
    const char *refusal = split_guard_refusal(r, &op);
    if (refusal == NULL) {
        propose(r, &op);
    } else if (ownership_may_lag(r)) { /* an instance may have just passed at another server */
        ownership_await_barrier(r, kv_put);
    } else {
        api_reply_error(r, 409, "%s", refusal);
    }
}

void kv_delete(struct api_req *r)
{
    static const char *const exclusive[] = {"recurse", "cas"};
    struct reg_kv_op op = {.verb = REG_KV_DELETE, .key = r->tail};
    bool has_cas;
    if (!api_check_read_options(r) || conflicting(r, exclusive, 2) ||
        !u64_param(r, "cas", &op.index, &has_cas)) {
        return;
    }
    if (api_flag(r, "recurse")) {
        op.verb = REG_KV_DELETE_TREE;
        if (r->acl != NULL && !acl_check_tree(r->acl, r->tail)) {
            api_reply_denied(r, api_denial_tree(r, r->tail, ACL_WRITE));
            return;
        }
    } else if (no_key(r) || !api_allowed(r, ACL_KEY, r->tail, ACL_WRITE)) {
        return;
    } else if (has_cas) {
        op.verb = REG_KV_DELETE_CAS;
    }
    if (kv_may_write_routes(r, &op)) {
        propose(r, &op);
    }
}
