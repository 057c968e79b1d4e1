/* GET /v1/x/kv-history/KEY: the versions of a key, newest first, each with its author and note.
 * With ?keys: the keys below a prefix that exist or have history, for a recursive purge. */

#include "api/endpoints/common.h"
#include "api/history/author_name.h"
#include "api/history/handlers.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/rand.h"
#include "base/text/json_emit.h"
#include "registry/catalog/service_names.h"
#include "registry/history/changelog.h"
#include "registry/history/history_purge.h"
#include "registry/query/visibility.h"

enum { VERSIONS_DEFAULT = 100, VERSIONS_MAX = 1000, RESPONSE_BYTES_MAX = 4 * 1024 * 1024 };
enum { KEYS_MAX = 100000, KEYS_BYTES_MAX = 16 * 1024 * 1024 };

/* A filtered list would make a purge miss keys, so the caller must be allowed to purge them all. */
static void find_keys(struct api_req *r, struct api_resource *res)
{
    const bool allowed = r->acl == NULL || acl_check_tree(r->acl, r->tail);
    if (api_find_allowed(res, allowed ? NULL : api_denial_tree(r, r->tail, ACL_WRITE))) {
        handler_depend(r, res, REG_W_PREFIX, r->tail);
        res->is_long = true;
    }
}

struct key_list {
    struct json json;
    struct hash_map seen;
    uint64_t seed; /* random, so that no choice of names makes their hashes collide */
    size_t bytes;
    bool complete;
};

static void kv_history_list_key(struct key_list *list, struct slice key)
{
    const uint64_t hash = hash64(list->seed, key);
    if (hash_map_find(&list->seen, hash) != NULL) {
        return;
    }
    (void)hash_map_put(&list->seen, hash, 0); /* it sets `failed` */
    list->bytes += key.len;
    list->complete =
        !list->seen.failed && list->seen.len <= KEYS_MAX && list->bytes <= KEYS_BYTES_MAX;
    if (list->complete) {
        json_base64(&list->json, key); /* a JSON string cannot hold every name */
    }
}

static void kv_history_render_keys(struct api_req *r, struct buf *out)
{
    struct key_list list = {.json = json_to(out), .complete = true};
    struct reg_iter it;
    struct reg_kv kv;
    struct reg_change change;
    rand_bytes(&list.seed, sizeof list.seed);
    json_emit(&list.json, "{Keys:[");
    reg_kvs(r->reader, &it, r->tail, slice_of(NULL, 0));
    while (list.complete && reg_kvs_next(&it, &kv)) {
        kv_history_list_key(&list, kv.key);
    }
    reg_iter_end(&it);
    struct reg_changelog *log = reg_changelog_backward(r->reader, reg_read_index(r->reader));
    reg_changelog_filter_kinds(log, 1 << REG_KIND_KV);
    reg_changelog_filter_prefix(log, r->tail);
    while (list.complete && reg_changelog_next(log, &change)) {
        kv_history_list_key(&list, change.exists ? change.after.kv.key : change.before.kv.key);
    }
    reg_changelog_end(log);
    json_emit(&list.json, "],Complete:?,CanRecurse:?}", J_BOOL(list.complete),
              J_BOOL(reg_feature_version(r->server->store) >= FEATURE_KEPT_HISTORY));
    hash_map_fini(&list.seen);
}

void kv_history_find(struct api_req *r, struct api_resource *res)
{
    if (api_flag(r, "keys")) {
        find_keys(r, res);
        return;
    }
    uint64_t limit;
    if (handler_params_ok(res, handler_limit(r, VERSIONS_DEFAULT, VERSIONS_MAX, &limit)) &&
        api_find_allowed(res, api_denial(r, ACL_KEY, r->tail, ACL_READ))) {
        handler_depend(r, res, REG_W_KEY, r->tail);
        res->is_long = limit > VERSIONS_DEFAULT;
    }
}

static void write_version(struct api_req *r, const struct reg_change *change, struct json *j)
{
    const bool purged = change->exists && reg_kv_is_purged(&change->after.kv);
    const bool withheld =
        change->exists && !reg_kv_value_is_visible(r->reader, r->acl, &change->after.kv);
    json_emit(j, "{Index:?,Time:?", J(change->index), J_DATE(change->ms * 1000000));
    author_write(r, &change->by, j);
    json_key(j, "Value");
    if (change->exists && !purged && !withheld) {
        json_str(j, change->after.kv.value);
    } else {
        json_nil(j);
    }
    if (change->exists) {
        json_put_u64(j, "Flags", change->after.kv.flags);
    }
    json_put_optional_bool(j, "Purged", purged);
    json_put_optional_bool(j, "Withheld", withheld);
    json_obj_end(j);
}

void kv_history_render(struct api_req *r, struct buf *out)
{
    if (api_flag(r, "keys")) {
        kv_history_render_keys(r, out);
        return;
    }
    struct json j = json_to(out);
    struct reg_change change;
    uint64_t limit;
    (void)handler_limit(r, VERSIONS_DEFAULT, VERSIONS_MAX, &limit); /* it was validated */
    struct reg_changelog *log =
        reg_changelog_of(r->reader, REG_KIND_KV, r->tail, slice_of(NULL, 0));
    bool reached_creation = false;
    json_arr(&j);
    for (; limit > 0 && out->len < RESPONSE_BYTES_MAX && reg_changelog_next(log, &change);
         limit--) {
        reached_creation = !change.existed;
        reg_changelog_read_after(log); /* the author gets the name that it had then */
        write_version(r, &change, &j);
    }
    json_arr_end(&j);
    reg_changelog_end(log);
    if (limit > 0 && out->len < RESPONSE_BYTES_MAX && !reached_creation) {
        api_set_history_start(r); /* older versions may have expired */
    }
}
