/* /v1/routes/preview/SERVICE/HOST and /v1/routes/previews. A preview is the value of a key, so it
 * is replicated, saved and recorded in history like any key. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/gateways/handlers.h"
#include "api/gateways/route_backend.h"
#include "base/text/json_emit.h"
#include "base/text/json_reader.h"
#include "registry/routes/route_preview.h"

/* ---- reads ---- */

/* Begins a walk through the keys that can be previews of @service, or of all if it is empty. */
static void preview_keys_begin(struct api_req *r, struct slice service, struct reg_iter *keys)
{
    struct buf *prefix = api_buf(r);
    if (service.len > 0) {
        route_preview_key(prefix, service, slice_of(NULL, 0));
    } else {
        buf_add_str(prefix, "routes/");
    }
    reg_kvs(r->reader, keys, buf_slice(prefix), slice_of(NULL, 0));
}

static unsigned preview_count_routes(struct api_req *r, struct slice service, const char *host)
{
    struct reg_iter routes;
    struct reg_route route;
    unsigned count = 0;
    reg_routes(r->reader, &routes, service);
    while (reg_routes_next(&routes, &route)) {
        count += route_is_preview(&route) && reg_list_has(route.hosts, slice_str(host), false) &&
                 !route.disabled &&
                 (r->server->settings.route_imports || !reg_route_is_import(&route));
    }
    reg_iter_end(&routes);
    return count;
}

static unsigned preview_count_instances(struct api_req *r, struct slice service, const char *tag)
{
    const struct reg_route route = {.service = service, .subset = slice_str(tag)};
    struct route_backends walk = {.with_zones = false};
    struct route_backend backend;
    unsigned count = 0;
    route_backends_begin(&walk, r->reader, &route);
    while (route_backends_next(&walk, &backend)) {
        count++;
    }
    route_backends_end(&walk);
    return count;
}

static void preview_put(struct api_req *r,
                        struct json *j,
                        struct slice service,
                        const struct reg_kv *entry)
{
    struct route_preview preview;
    if (!acl_may(r->acl, ACL_SERVICE, service, ACL_READ)) {
        reg_read_hide(r->reader);
    } else if (route_preview_parse(entry->key, entry->value, &preview, NULL) == 0) {
        json_emit(j, "{Service:?,Host:?,Tag:?,Key:?,ModifyIndex:?,Routes:?,Instances:?}",
                  J(service), J(slice_str(preview.host)), J(slice_str(preview.tag)), J(entry->key),
                  J(entry->modify_index), J(preview_count_routes(r, service, preview.host)),
                  J(preview_count_instances(r, service, preview.tag)));
    }
}

void routes_previews_find(struct api_req *r, struct api_resource *res)
{
    routes_splits_find(r, res); /* both lists depend on the same records */
}

void routes_previews_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_iter keys;
    struct reg_kv entry;
    struct slice service;
    const struct acl *caller = reg_read_as(r->reader, NULL);
    json_arr(&j);
    preview_keys_begin(r, api_value(r, "service"), &keys);
    while (reg_kvs_next(&keys, &entry)) {
        if (route_preview_is_entry(entry.key, entry.value, &service)) {
            (void)reg_read_as(r->reader, caller);
            preview_put(r, &j, service, &entry);
            (void)reg_read_as(r->reader, NULL);
        }
    }
    reg_iter_end(&keys);
    (void)reg_read_as(r->reader, caller);
    json_arr_end(&j);
}

/* ---- writes ---- */

struct preview_write {
    struct slice service, key, value;
    struct route_preview preview;
};

/* Sets the service and the key from the path. Returns false after it has sent an error. */
static bool preview_read_path(struct api_req *r, struct preview_write *write)
{
    const char *slash = r->tail.len > 0 ? memchr(r->tail.p, '/', r->tail.len) : NULL;
    if (slash == NULL || slash == r->tail.p || slash == r->tail.p + r->tail.len - 1) {
        api_reply_error(r, 400, "Missing preview: the path must end in <service>/<host>");
        return false;
    }
    struct buf *key = api_buf(r);
    write->service = slice_of(r->tail.p, (size_t)(slash - r->tail.p));
    route_preview_key(key, write->service, slice_from(r->tail, write->service.len + 1));
    write->key = buf_slice(key);
    return handler_may_write_route(r, write->service, write->key);
}

/* Sets the stored value from the body. Returns false after it has sent an error. */
static bool preview_read_body(struct api_req *r, struct preview_write *write)
{
    struct buf *tag = api_buf(r);
    struct buf *value = api_buf(r);
    struct rj_value root;
    struct rj_value member;
    struct slice name;
    struct errmsg e;
    if (rj_parse(r->body, &root) && root.type == RJ_OBJECT) {
        for (struct rj_iter members = rj_iter(&root); rj_next(&members, &name, &member);) {
            if (slice_ieq(name, SLICE_LIT("Tag")) && member.type == RJ_STRING && tag->len == 0) {
                rj_text(&member, tag);
            }
        }
    }
    if (tag->len == 0) {
        api_reply_error(r, 400, "Invalid preview: expected JSON such as {\"Tag\": \"green\"}");
        return false;
    }
    route_preview_encode(value, buf_slice(tag));
    write->value = buf_slice(value);
    if (route_preview_parse(write->key, write->value, &write->preview, &e) != 0) {
        api_reply_error(r, 400, "Invalid preview: %s", e.text);
        return false;
    }
    return true;
}

/* Returns the reason why the key cannot be written, or NULL. */
static const char *preview_check_key(struct api_req *r, const struct preview_write *write)
{
    struct reg_iter keys;
    struct reg_kv entry;
    struct slice service;
    unsigned n_others = 0;
    bool has_route = false;
    preview_keys_begin(r, write->service, &keys);
    while (reg_kvs_next(&keys, &entry)) {
        const bool is_preview = route_preview_is_entry(entry.key, entry.value, &service);
        const bool is_same = slice_eq(entry.key, write->key);
        n_others += is_preview && !is_same;
        has_route = has_route || (is_same && !is_preview);
    }
    reg_iter_end(&keys);
    if (has_route) {
        return handler_printf(r, "The key %.*s holds a pinned route. Give that route another ID",
                              SLICE_ARGS(write->key));
    }
    return n_others < PREVIEWS_MAX
               ? NULL
               : handler_printf(r, "A service has at most %d previews. Delete one", PREVIEWS_MAX);
}

static bool preview_tag_exists(struct api_req *r, const struct preview_write *write)
{
    struct reg_iter instances;
    struct reg_service instance;
    bool exists = false;
    reg_instances(r->reader, &instances, write->service);
    while (!exists && reg_instances_next(&instances, &instance)) {
        exists = reg_list_has(instance.tags, slice_str(write->preview.tag), false);
    }
    reg_iter_end(&instances);
    return exists;
}

/* Returns true if the host appears in a route of the service, or in one that @caller can read. */
static bool preview_host_is_used(struct api_req *r,
                                 const struct acl *caller,
                                 const struct preview_write *write)
{
    struct reg_iter routes;
    struct reg_route route;
    bool is_used = false;
    reg_routes(r->reader, &routes, slice_of(NULL, 0));
    while (!is_used && reg_routes_next(&routes, &route)) {
        is_used = reg_list_has(route.hosts, slice_str(write->preview.host), false) &&
                  route.subset.len == 0 && acl_may(caller, ACL_SERVICE, route.service, ACL_READ);
    }
    reg_iter_end(&routes);
    return is_used;
}

/* Returns the reason why the preview is probably a mistake, or NULL. */
static const char *preview_check_names(struct api_req *r,
                                       const struct acl *caller,
                                       const struct preview_write *write)
{
    if (!preview_tag_exists(r, write)) {
        return handler_printf(r,
                              "No instance of %.*s has the tag %s. Check the names and their case, "
                              "or start an instance first",
                              SLICE_ARGS(write->service), write->preview.tag);
    }
    return preview_host_is_used(r, caller, write)
               ? handler_printf(r,
                                "A route already serves the host %s, and the preview would receive "
                                "its requests. Choose another host",
                                write->preview.host)
               : NULL;
}

static void preview_store(struct api_req *r)
{
    const struct preview_write *write = r->user;
    bool is_forced = api_flag(r, "force");
    if (api_value(r, "force").len > 0 && !handler_bool(api_value(r, "force"), &is_forced)) {
        api_reply_error(r, 400, "Invalid value for ?force: must be true or false");
        return;
    }
    reg_read_begin(r->reader);
    const struct acl *caller = reg_read_as(r->reader, NULL); /* a writer needs no node:read */
    const char *error = preview_check_key(r, write);
    const char *doubt = error != NULL || is_forced ? NULL : preview_check_names(r, caller, write);
    (void)reg_read_as(r->reader, caller);
    reg_read_end(r->reader);
    if (error != NULL || doubt != NULL) {
        api_reply_error(r, error != NULL ? 400 : 409, "%s", error != NULL ? error : doubt);
        return;
    }
    r->tail = write->key;
    r->body = write->value;
    kv_put(r);
}

void routes_preview_put(struct api_req *r)
{
    struct preview_write *write = r->user = api_alloc(r, sizeof *write);
    if (preview_read_path(r, write) && preview_read_body(r, write)) {
        api_await_fresh(r, false, preview_store);
    }
}

void routes_preview_delete(struct api_req *r)
{
    struct preview_write write;
    if (preview_read_path(r, &write)) {
        r->tail = write.key;
        kv_delete(r);
    }
}
