/* The servers' own parser reads both sets of routes, so every form of a route is covered. */
#include "cli/kubernetes/kube_closure.h"

#include <stdlib.h>

#include "api/gateways/route_json.h"
#include "cli/kubernetes/kube_annotation.h"
#include "cli/object.h"
#include "registry/routes/route_publish.h"

/* An invalid timeout closes a path. An invalid priority closes it only for the same service. */
#define INVALID_VALUE "see rollcall kubernetes status"

enum { CLOSED_SIZE_MAX = 32 * 1024 };

/* Adds a restricted route to the object @arg. Its key is the text of its match and restrictions. */
static void on_published_route(void *arg, const struct reg_route *route)
{
    const bool is_restricted = route->auth == ROUTE_AUTH_REQUIRED || route->scopes.raw.len > 0;
    if (route->closure == ROUTE_NOT_CLOSED && (!is_restricted || route->disabled)) {
        return;
    }
    struct buf text = BUF_INIT;
    struct json j = json_to(&text);
    json_emit(&j, "{Methods:?,Hosts:?,Path:?,Match:?,Auth:?,Scopes:?,Priority:?}",
              J_METHODS(route->methods), J_STRINGS(route->hosts), J(route->path),
              J(route_match_names[route->match]), J_BOOL(true), J_STRINGS(route->scopes),
              J(route->priority));
    json_t *key = kube_new(buf_ok(&text) ? kube_text(buf_slice(&text)) : NULL);
    json_t *closed = kube_new(kube_parse(slice_str(kube_str(key))));
    kube_set(closed, route->closure == ROUTE_CLOSES_OWN ? "Priority" : "Timeout",
             json_string(INVALID_VALUE));
    kube_set(arg, kube_str(key), closed);
    json_decref(key);
    buf_fini(&text);
}

static void on_ignored_error(void *arg, const char *where, const char *text)
{
    (void)arg;
    (void)where;
    (void)text;
}

/* Adds the restricted routes of an instance to @found. Each of its parts may be NULL. */
static void closure_find(json_t *found, const json_t *meta, const json_t *tags, json_t *routes)
{
    struct buf meta_memory = BUF_INIT;
    struct buf tags_memory = BUF_INIT;
    struct buf routes_text = BUF_INIT;
    struct reg_list_builder list;
    struct reg_service instance = {.meta = kube_annotation_meta_list(meta, &meta_memory)};
    reg_list_begin(&list, &tags_memory);
    for (size_t i = 0; i < json_array_size(tags); i++) {
        reg_list_add(&list, slice_str(array_str(tags, i)));
    }
    instance.tags = reg_list_end(&list);
    if (routes != NULL) {
        kube_dump(&routes_text, json_incref(routes));
    }
    instance.routes = buf_slice(&routes_text);
    route_publish(&instance, &(struct route_sink){on_published_route, on_ignored_error, found});
    buf_fini(&routes_text);
    buf_fini(&tags_memory);
    buf_fini(&meta_memory);
}

/* Returns a new object with the restricted routes of @annotations and @tags. Each line is read
 * alone, because the parser stops at the limit of routes. */
static json_t *closure_find_wanted(json_t *annotations, const json_t *tags)
{
    json_t *found = kube_new(json_object());
    json_t *meta = kube_new(json_object());
    json_t *empty = kube_new(json_array());
    bool has_lines = false;
    const char *name;
    json_t *value;
    json_object_foreach(annotations, name, value)
    {
        if (strcmp(name, KUBE_ANNOTATION_ROUTES) == 0 || kube_annotation_is_misspelled(name)) {
            for (const char *text = kube_str(value); *text != '\0';) {
                json_t *route = kube_annotation_next_route(&text);
                json_t *routes = route != NULL ? kube_new(json_pack("[o]", route)) : NULL;
                has_lines = has_lines || route != NULL;
                closure_find(found, NULL, NULL, routes);
                json_decref(routes);
            }
        } else if (kube_annotation_has_routes(name)) {
            kube_set(meta, name + strlen(KUBE_ANNOTATION_META), json_incref(value));
        }
    }
    closure_find(found, meta, tags, has_lines ? empty : NULL); /* Routes disable a base path */
    json_decref(empty);
    json_decref(meta);
    return found;
}

void kube_closure_add(json_t *service, json_t *annotations, json_t *tags)
{
    json_t *template = json_object_get(service, "template");
    json_t *valid = json_object_get(template, "Routes");
    json_t *applied = kube_new(json_object());
    json_t *wanted = closure_find_wanted(annotations, tags);
    json_t *routes = kube_new(valid != NULL ? json_copy(valid) : json_array());
    closure_find(applied, json_object_get(template, "Meta"), json_object_get(template, "Tags"),
                 valid);
    size_t size = 0;
    const char *key;
    json_t *closed;
    json_object_foreach(wanted, key, closed)
    {
        if (json_object_get(applied, key) != NULL) {
            continue;
        }
        size += strlen(key);
        if (size > CLOSED_SIZE_MAX || json_array_size(routes) + 1 >= ROUTES_PER_SERVICE_MAX) {
            kube_append(routes, json_string("/* auth=required prio=too-many-invalid-routes"));
            break; /* that closes all routes of the service */
        }
        kube_append(routes, json_incref(closed));
    }
    if (json_array_size(routes) > json_array_size(valid)) {
        kube_annotation_set_routes(template, json_incref(routes));
    }
    json_decref(routes);
    json_decref(wanted);
    json_decref(applied);
}
