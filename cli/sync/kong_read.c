/* Reads the stored objects and Kong's schemas. Entities without a valid ID are skipped. */
#include <stdio.h>

#include "cli/object.h"
#include "cli/sync/sync_kong.h"

enum { KONG_PAGE_SIZE = 1000, LIST_PATH_SIZE = 192 };

/* The URL in "next" is not used, because it lacks the prefix of a reverse proxy and some
 * parameters. */
int kong_list(const struct admin_api *api,
              const char *path,
              kong_entity_fn *visit,
              void *arg,
              struct errmsg *e)
{
    struct buf offset = BUF_INIT;
    int rc = 0;
    for (unsigned pages = 0; rc == 0 && (pages == 0 || offset.len > 0); pages++) {
        json_t *page = NULL;
        if (pages > SYNC_OBJECTS_MAX / KONG_PAGE_SIZE) {
            rc = err_set(e, E_TOOBIG, "%s lists more than %d entities", path, SYNC_OBJECTS_MAX);
            break;
        }
        rc = admin_api_call(api, "GET", NULL, &page, e, "%s%.*ssize=%d", path, SLICE_ARGS(offset),
                            KONG_PAGE_SIZE);
        const json_t *data = json_object_get(page, "data");
        if (rc == 0 && !json_is_array(data) && !json_is_object(data)) {
            rc = err_set(e, E_PROTO, "the Admin API returned no list for %s", path);
        }
        for (size_t i = 0; rc == 0 && i < json_array_size(data); i++) {
            json_t *entity = json_array_get(data, i);
            rc = kong_is_id(object_str(entity, "id")) ? visit(arg, entity, e) : 0;
        }
        buf_reset(&offset);
        if (json_is_string(json_object_get(page, "offset"))) {
            buf_add_str(&offset, "offset=");
            http_escape_query(&offset, slice_str(object_str(page, "offset")));
            buf_add_char(&offset, '&');
        }
        rc = rc == 0 && !buf_ok(&offset) ? kong_no_memory(e) : rc;
        json_decref(page);
    }
    buf_fini(&offset);
    return rc;
}

/* Load the fields of the schema "@prefix@name", unless they are known. */
static int load_schema(const struct admin_api *api,
                       const char *prefix,
                       const char *name,
                       struct errmsg *e)
{
    char path[KONG_KEY_SIZE];
    json_t *schemas = kong_facts(api, "schemas");
    json_t *schema = NULL;
    (void)snprintf(path, sizeof path, "%s%s", prefix, name);
    if (!kong_is_name(name) || json_object_get(schemas, path) != NULL) {
        return 0;
    }
    int rc = admin_api_call(api, "GET", NULL, &schema, e, "/schemas/%s", path);
    if (rc == 0 || rc == E_NOTFOUND) { /* this node may lack a plugin */
        json_t *fields = json_object_get(schema, "fields");
        fields = json_is_array(fields) ? fields : json_null();
        rc = json_object_set(schemas, path, fields) == 0 ? 0 : kong_no_memory(e);
    }
    json_decref(schema);
    return rc;
}

/* Turn @entity into an object, with the map by ID @children, which may be NULL. */
static int complete_object(const struct admin_api *api,
                           const struct kong_kind *kind,
                           json_t *entity,
                           const json_t *children,
                           struct errmsg *e)
{
    json_t *list = kong_sorted_values(children);
    if (json_object_set_new(entity, kind->children, list) != 0 ||
        json_object_set_new(entity, "collection", json_string(kind->collection)) != 0) {
        return kong_no_memory(e);
    }
    int rc = load_schema(api, "", kind->collection, e);
    rc = rc == 0 ? load_schema(api, "", kind->children, e) : rc;
    for (size_t i = 0; rc == 0 && kind != &kong_upstreams && i < json_array_size(list); i++) {
        rc = load_schema(api, "plugins/", object_str(json_array_get(list, i), "name"), e);
    }
    return rc;
}

/* ---- one object ---- */

struct child_list {
    const struct admin_api *api;
    const struct kong_kind *kind;
    const char *parent_id;
    json_t *owned; /* by ID */
    json_int_t foreign;
};

static int on_child(void *arg, json_t *child, struct errmsg *e)
{
    struct child_list *list = arg;
    char derived[KONG_ID_SIZE];
    const char *id = object_str(child, "id");
    /* A child with our ID is ours, even if its tags were removed. */
    kong_derive_id(list->api, list->parent_id, object_str(child, list->kind->identity), derived);
    if (!kong_owns(list->api, child) && strcmp(id, derived) != 0) {
        list->foreign++;
        return 0;
    }
    return json_object_set(list->owned, id, child) == 0 ? 0 : kong_no_memory(e);
}

/* Turn @entity into an object. Returns E_NOTFOUND if it was deleted meanwhile. */
static int read_children(const struct admin_api *api,
                         const struct kong_kind *kind,
                         json_t *entity,
                         struct errmsg *e)
{
    char path[LIST_PATH_SIZE];
    struct child_list list = {api, kind, object_str(entity, "id"), json_object(), 0};
    (void)snprintf(path, sizeof path, "/%s/%s/%s?", kind->collection, list.parent_id, kind->list);
    int rc = kong_list(api, path, on_child, &list, e);
    /* Kong 3.9 returns 500 instead of 404 for the targets of a missing upstream. */
    struct errmsg ignored;
    if (rc == E_IO && admin_api_call(api, "GET", NULL, NULL, &ignored, "/%s/%s", kind->collection,
                                     list.parent_id) == E_NOTFOUND) {
        rc = E_NOTFOUND;
    }
    rc = rc == 0 ? complete_object(api, kind, entity, list.owned, e) : rc;
    if (rc == 0 &&
        json_object_set_new(entity, "foreign_children", json_integer(list.foreign)) != 0) {
        rc = kong_no_memory(e);
    }
    json_decref(list.owned);
    return rc;
}

int kong_read(const struct admin_api *api,
              const struct kong_kind *kind,
              const char *id,
              json_t **stored,
              struct errmsg *e)
{
    json_t *entity = NULL;
    int rc = admin_api_call(api, "GET", NULL, &entity, e, "/%s/%s", kind->collection, id);
    if (rc == 0 && strcmp(object_str(entity, "id"), id) != 0) {
        rc = err_set(e, E_PROTO, "the Admin API returned no entity for /%s/%s", kind->collection,
                     id);
    }
    rc = rc == 0 ? read_children(api, kind, entity, e) : rc;
    *stored = rc == 0 ? json_incref(entity) : NULL;
    json_decref(entity);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* ---- all objects ---- */

struct kong_scan {
    const struct admin_api *api;
    const struct kong_kind *kind;
    json_t *plugins; /* a map by ID, for the ID of each route and service */
    sync_visit_fn *visit;
    void *arg;
};

static int on_scanned_plugin(void *arg, json_t *plugin, struct errmsg *e)
{
    const struct kong_scan *scan = arg;
    const char *parent = object_str(json_object_get(plugin, "route"), "id");
    parent = parent[0] != '\0' ? parent : object_str(json_object_get(plugin, "service"), "id");
    if (json_object_get(scan->plugins, parent) == NULL) {
        (void)json_object_set_new(scan->plugins, parent, json_object()); /* the next call fails */
    }
    json_t *siblings = json_object_get(scan->plugins, parent);
    return json_object_set(siblings, object_str(plugin, "id"), plugin) == 0 ? 0 : kong_no_memory(e);
}

/* Write the key of @entity. It is "COLLECTION/#ID" if the ID is not derived from a known name. */
static void stored_key(const struct kong_scan *scan, const json_t *entity, char key[KONG_KEY_SIZE])
{
    char derived[KONG_ID_SIZE];
    const char *id = object_str(entity, "id");
    const json_t *wanted = kong_find_wanted(scan->api, id);
    const char *name = object_str(wanted != NULL ? wanted : entity, "name");
    kong_derive_id(scan->api, scan->kind->collection, name, derived);
    const bool named = kong_is_name(name) && strcmp(id, derived) == 0;
    (void)snprintf(key, KONG_KEY_SIZE, "%s/%s%s", scan->kind->collection, named ? "" : "#",
                   named ? name : id);
}

static int on_scanned_entity(void *arg, json_t *entity, struct errmsg *e)
{
    const struct kong_scan *scan = arg;
    char key[KONG_KEY_SIZE];
    const char *id = object_str(entity, "id");
    const int rc =
        scan->kind == &kong_upstreams
            ? read_children(scan->api, scan->kind, entity, e)
            : complete_object(scan->api, scan->kind, entity, json_object_get(scan->plugins, id), e);
    if (rc != 0) {
        return rc == E_NOTFOUND ? 0 : rc;
    }
    /* Start the loading time, but keep an entry that may be newer than this scan. */
    if (scan->kind == &kong_services &&
        json_object_get(kong_facts(scan->api, "loading"), id) == NULL) {
        (void)kong_plugins_loaded(scan->api, entity);
    }
    stored_key(scan, entity, key);
    return scan->visit(scan->arg, key, entity, e);
}

static int list_owned(struct kong_scan *scan,
                      const char *collection,
                      kong_entity_fn *visit,
                      struct errmsg *e)
{
    char path[LIST_PATH_SIZE];
    (void)snprintf(path, sizeof path, "/%s?tags=" KONG_OWNER_TAG "%s&", collection,
                   scan->api->owner);
    return kong_list(scan->api, path, visit, scan, e);
}

int kong_scan(const struct admin_api *api, sync_visit_fn *visit, void *arg, struct errmsg *e)
{
    const struct kong_kind *const kinds[] = {&kong_services, &kong_routes, &kong_upstreams};
    struct kong_scan scan = {.api = api, .plugins = json_object(), .visit = visit, .arg = arg};
    int rc = list_owned(&scan, "plugins", on_scanned_plugin, e);
    for (size_t i = 0; rc == 0 && i < sizeof kinds / sizeof kinds[0]; i++) {
        scan.kind = kinds[i];
        rc = list_owned(&scan, kinds[i]->collection, on_scanned_entity, e);
    }
    json_decref(scan.plugins);
    return rc;
}
