/* GET /v1/x/complete: the keys, services or nodes whose names start with ?q. The console uses it to
 * complete names in ACL rules and permission tests. */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/text/json.h"
#include "base/vector.h"
#include "registry/catalog/service_names.h"

enum { LIMIT_DEFAULT = 8, LIMIT_MAX = 100, KEY_COMPARED_MAX = 32 };

/* Completes keys up to the next "/", and skips the keys below each result. */
static void complete_keys(struct api_req *r, struct slice prefix, uint64_t limit, struct json *j)
{
    struct buf *after = api_buf(r);
    bool more = true;
    while (more && limit > 0 && buf_ok(after)) {
        struct reg_kv entry = {.key = {NULL, 0}};
        struct reg_iter it;
        reg_kvs(r->reader, &it, prefix, buf_slice(after));
        more = reg_kvs_next(&it, &entry);
        struct slice name = entry.key;
        if (more && handler_lists_key(r, name)) {
            const char *slash = memchr(name.p + prefix.len, '/', name.len - prefix.len);
            name.len = slash == NULL ? name.len : (size_t)(slash + 1 - name.p);
            json_str(j, name);
            limit--;
        }
        buf_reset(after);
        buf_add_slice(after, name);
        buf_add_str(after, name.len < entry.key.len ? "\xff" : ""); /* above every byte of UTF-8 */
        reg_iter_end(&it);
    }
}

static void complete_services(struct api_req *r,
                              struct slice prefix,
                              uint64_t limit,
                              struct json *j)
{
    struct reg_service_name service;
    struct slice name;
    struct reg_iter it;
    reg_service_names(r->reader, &it);
    while (limit > 0 && reg_service_names_next(&it, &service)) {
        if (!acl_may(r->acl, ACL_SERVICE, service.key, ACL_READ)) {
            reg_read_hide(r->reader); /* for any prefix, so that the header reveals no name */
        }
        /* The key of a very long name has only its start. */
        const struct slice start = slice_of(prefix.p, MIN(prefix.len, KEY_COMPARED_MAX));
        if (slice_istarts(service.key, start) &&
            reg_service_spelling(r->reader, service.key, &name) && slice_istarts(name, prefix)) {
            json_str(j, name);
            limit--;
        }
    }
    reg_iter_end(&it);
}

static void complete_nodes(struct api_req *r, struct slice prefix, uint64_t limit, struct json *j)
{
    struct reg_node node;
    struct reg_iter it;
    reg_nodes(r->reader, &it);
    while (limit > 0 && reg_nodes_next(&it, &node)) {
        if (slice_istarts(node.name, prefix)) {
            json_str(j, node.name);
            limit--;
        }
    }
    reg_iter_end(&it);
}

static const struct resource {
    const char *name;
    enum reg_watch_kind watch;
    void (*complete)(struct api_req *r, struct slice prefix, uint64_t limit, struct json *j);
} resources[] = {{"key", REG_W_KVS, complete_keys},
                 {"service", REG_W_SERVICES, complete_services},
                 {"node", REG_W_NODES, complete_nodes}};

/* Returns an error text, or NULL. */
static const char *parse_completion_query(struct api_req *r,
                                          const struct resource **out,
                                          uint64_t *limit)
{
    for (size_t i = 0; i < sizeof resources / sizeof *resources; i++) {
        *out = &resources[i];
        if (slice_is(api_value(r, "resource"), resources[i].name)) {
            return handler_limit(r, LIMIT_DEFAULT, LIMIT_MAX, limit);
        }
    }
    return "Missing or invalid ?resource: must be key, service or node";
}

void complete_find(struct api_req *r, struct api_resource *res)
{
    const struct resource *resource;
    uint64_t limit;
    if (handler_params_ok(res, parse_completion_query(r, &resource, &limit))) {
        handler_depend(r, res, resource->watch, slice_of(NULL, 0));
    }
}

void complete_render(struct api_req *r, struct buf *out)
{
    const struct resource *resource;
    uint64_t limit = 0;
    struct json j = json_to(out);
    (void)parse_completion_query(r, &resource, &limit); /* complete_find() has validated it */
    json_arr(&j);
    resource->complete(r, api_value(r, "q"), limit, &j);
    json_arr_end(&j);
}
