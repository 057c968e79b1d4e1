/* GET /v1/x/kv-history/KEY: what a key was, newest first, with whoever changed it and why. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "api/history/author_name.h"
#include "registry/history/changelog.h"

enum { VERSIONS = 100, VERSIONS_MAX = 1000, BYTES_MAX = 4 * 1024 * 1024 };

static const char *kv_history_limit(struct api_req *r, uint64_t *limit)
{
    struct slice s;
    *limit = VERSIONS;
    if (api_param(r, "limit", &s) && !handler_uint(s, limit)) {
        return "Invalid value for ?limit: must be a number of versions";
    }
    *limit = *limit < VERSIONS_MAX ? *limit : VERSIONS_MAX;
    return NULL;
}

void kv_history_find(struct api_req *r, struct api_resource *res)
{
    uint64_t limit;
    const char *fault = kv_history_limit(r, &limit);
    if (fault != NULL) {
        res->status = 400;
        res->error = fault;
    } else if (api_find_allowed(res, api_denial(r, ACL_KEY, r->tail, ACL_READ))) {
        handler_depend(r, res, REG_W_KEY, r->tail);
        res->is_long = limit > VERSIONS;
    }
}

static void kv_history_version(struct api_req *r, const struct reg_change *c, struct json *j)
{
    json_obj(j);
    json_put_u64(j, "Index", c->index);
    json_key(j, "Time");
    json_date(j, c->ms * 1000000);
    author_write(r, &c->by, j);
    json_key(j, "Value");
    if (c->exists) {
        json_str(j, c->after.kv.value);
        json_put_u64(j, "Flags", c->after.kv.flags);
    } else {
        json_nil(j);
    }
    json_obj_end(j);
}

void kv_history_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_change c;
    uint64_t limit;
    (void)kv_history_limit(r, &limit); /* find has looked */
    struct reg_changelog *s = reg_changelog_of(r->reader, REG_KIND_KV, r->tail, slice_of(NULL, 0));
    json_arr(&j);
    bool more = true;
    bool existed = true; /* before the oldest that is told */
    while (more && limit-- > 0 && out->len < BYTES_MAX) {
        more = reg_changelog_next(s, &c);
        if (more) {
            existed = c.existed;
            reg_changelog_read_after(s);
            kv_history_version(r, &c, &j);
        }
    }
    json_arr_end(&j);
    reg_changelog_end(s);
    if (!more && existed) {
        api_tell_since(r);
    }
}
