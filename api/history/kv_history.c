/* GET /v1/x/kv-history/KEY: the versions of a key, newest first, each with its author and note. */

#include "api/endpoints/common.h"
#include "api/history/author_name.h"
#include "api/history/handlers.h"
#include "base/text/json_emit.h"
#include "registry/history/changelog.h"
#include "registry/history/history_purge.h"

enum { VERSIONS_DEFAULT = 100, VERSIONS_MAX = 1000, RESPONSE_BYTES_MAX = 4 * 1024 * 1024 };

void kv_history_find(struct api_req *r, struct api_resource *res)
{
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
    json_emit(j, "{Index:?,Time:?", J(change->index), J_DATE(change->ms * 1000000));
    author_write(r, &change->by, j);
    json_key(j, "Value");
    if (change->exists && !purged) {
        json_str(j, change->after.kv.value);
    } else {
        json_nil(j);
    }
    if (change->exists) {
        json_put_u64(j, "Flags", change->after.kv.flags);
    }
    json_put_optional_bool(j, "Purged", purged);
    json_obj_end(j);
}

void kv_history_render(struct api_req *r, struct buf *out)
{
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
