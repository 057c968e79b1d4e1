/* Deletes objects. Kong deletes the plugins and targets of an entity with it, so an entity with
 * children of another owner is only taken out of use, and reported as rejected. */
#include "cli/object.h"
#include "cli/sync/sync_kong.h"

#define UNUSED_HOST "disabled.invalid"

static int delete_object(const struct admin_api *api, const json_t *stored, struct errmsg *e)
{
    const struct kong_kind *kind = kong_kind_of(object_str(stored, "collection"));
    if (object_int(stored, "foreign_children") > 0) {
        return err_set(e, E_INVAL,
                       "it is not deleted, because it has %s that %s does not own; delete them",
                       kind->children, api->owner);
    }
    const int rc = admin_api_call(api, "DELETE", NULL, NULL, e, "/%s/%s", kind->collection,
                                  object_str(stored, "id"));
    return rc == E_NOTFOUND ? 0 : rc;
}

/* Replace a route with one that has no service and matches no real host. */
static int disable_route(const struct admin_api *api, json_t *stored, struct errmsg *e)
{
    json_t *route = json_pack("{ss,sO?,s[s+,s]}", "id", object_str(stored, "id"), "name",
                              json_object_get(stored, "name"), "tags", KONG_OWNER_TAG, api->owner,
                              KONG_STATE_TAG "disabled");
    const int failed = json_is_string(json_object_get(stored, "expression"))
                           ? json_object_set_new(route, "expression",
                                                 json_string("http.host == \"" UNUSED_HOST "\""))
                           : json_object_set_new(route, "hosts", json_pack("[s]", UNUSED_HOST));
    const int rc = failed ? kong_no_memory(e) : kong_put_entity(api, "routes", route, stored, e);
    json_decref(route);
    return rc;
}

static int remove_route(const struct admin_api *api, json_t *stored, struct errmsg *e)
{
    const int rc = object_int(stored, "foreign_children") > 0 ? disable_route(api, stored, e) : 0;
    return rc == 0 ? delete_object(api, stored, e) : rc;
}

/* A worker can drop the plugins of a service before it drops the routes, so the deletion waits. A
 * remaining route also gets that time, in which a second copy may remove it. */
static int remove_service(const struct admin_api *api, json_t *stored, struct errmsg *e)
{
    json_t *page = NULL;
    const int rc = admin_api_call(api, "GET", NULL, &page, e, "/services/%s/routes?size=1",
                                  object_str(stored, "id"));
    const json_t *route = json_array_get(json_object_get(page, "data"), 0);
    const bool has_routes = route != NULL;
    const bool is_foreign = has_routes && !kong_owns(api, route);
    json_decref(page);
    if (rc != 0) {
        return rc == E_NOTFOUND ? 0 : rc;
    }
    const bool has_plugins = json_array_size(json_object_get(stored, "plugins")) > 0;
    if ((has_routes || has_plugins) && !kong_routes_settled(api, stored, has_routes)) {
        return E_AGAIN;
    }
    if (is_foreign) {
        return err_set(e, E_INVAL,
                       "it is not deleted, because it has routes that %s does not own; delete them",
                       api->owner);
    }
    if (has_routes) {
        return err_set(e, E_INVAL, "it is not deleted, because one of its routes was not updated");
    }
    (void)json_object_del(kong_facts(api, "draining"), object_str(stored, "id")); /* or absent */
    return delete_object(api, stored, e);
}

/* Return E_INVAL if one of our services that still has routes uses the upstream @name. */
static int check_unused(const struct admin_api *api, const char *name, struct errmsg *e)
{
    json_t *draining = kong_facts(api, "draining");
    for (void *it = json_object_iter(draining); it != NULL;
         it = json_object_iter_next(draining, it)) {
        if (strcmp(object_str(json_object_iter_value(it), "host"), name) != 0) {
            continue;
        }
        const int rc =
            admin_api_call(api, "GET", NULL, NULL, e, "/services/%s", json_object_iter_key(it));
        if (rc == 0) {
            return err_set(e, E_INVAL, "it is not deleted, because a service still uses it");
        }
        if (rc != E_NOTFOUND) {
            return rc;
        }
    }
    return 0;
}

/* An upstream that must stay loses our targets, because nothing updates them any more. */
static int remove_upstream(const struct admin_api *api, json_t *stored, struct errmsg *e)
{
    int rc = check_unused(api, object_str(stored, "name"), e);
    rc = rc == 0 ? delete_object(api, stored, e) : rc;
    if (rc == E_INVAL) {
        struct errmsg ignored; /* the next attempt repeats the deletions */
        json_t *empty =
            json_pack("{ss,ss}", "collection", "upstreams", "id", object_str(stored, "id"));
        if (empty != NULL) {
            (void)kong_put_children(api, empty, stored, &ignored);
        }
        json_decref(empty);
    }
    return rc;
}

int kong_remove(const struct admin_api *api, json_t *stored, struct errmsg *e)
{
    const struct kong_kind *kind = kong_kind_of(object_str(stored, "collection"));
    if (kind == &kong_upstreams) {
        return remove_upstream(api, stored, e);
    }
    return kind == &kong_services ? remove_service(api, stored, e) : remove_route(api, stored, e);
}
