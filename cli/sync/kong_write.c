/* Creates and updates objects, in an order that never serves a route without its access plugins.
 *
 * While a protected route waits for its plugins, or if Kong rejects a part of it, a blocker takes
 * its place: a route with the same conditions and no service, for which Kong returns 503. A wider
 * open route therefore cannot receive its requests. */
#include "cli/object.h"
#include "cli/sync/sync_kong.h"

/* Write the entity @wanted and its children. If Kong rejects the entity but it exists in another
 * form, the children are still written. */
static int write_with_children(const struct admin_api *api,
                               json_t *wanted,
                               json_t *stored,
                               struct errmsg *e)
{
    struct errmsg child_error;
    const int rc = kong_put_entity(api, object_str(wanted, "collection"), wanted, stored, e);
    if (rc != 0 && (rc != E_INVAL || stored == NULL)) {
        return rc;
    }
    const int child_rc = kong_put_children(api, wanted, stored, &child_error);
    if (child_rc != 0) {
        *e = child_error;
    }
    return child_rc != 0 ? child_rc : rc;
}

/* ---- upstreams ---- */

/* If Kong rejects the settings of a new upstream, it is created without them. Otherwise, Kong would
 * look up the upstream's name in DNS. */
static int write_upstream(const struct admin_api *api,
                          json_t *wanted,
                          json_t *stored,
                          struct errmsg *e)
{
    const int rc = write_with_children(api, wanted, stored, e);
    if (rc != E_INVAL || stored != NULL || kong_is_conflict(rc, e)) {
        return rc;
    }
    struct errmsg ignored; /* the next attempt reports an error that persists */
    json_t *plain = json_pack("{ss,ss,s[s+]}", "id", object_str(wanted, "id"), "name",
                              object_str(wanted, "name"), "tags", KONG_OWNER_TAG, api->owner);
    json_t *created = NULL;
    if (plain != NULL &&
        kong_read(api, &kong_upstreams, object_str(wanted, "id"), &created, &ignored) == 0 &&
        created == NULL && kong_put_entity(api, "upstreams", plain, NULL, &ignored) == 0) {
        (void)kong_put_children(api, wanted, NULL, &ignored);
    }
    json_decref(created);
    json_decref(plain);
    return rc;
}

/* ---- services ---- */

/* Return E_INVAL if @host should be our upstream, but another owner's upstream has that name. */
static int check_upstream(const struct admin_api *api, const char *host, struct errmsg *e)
{
    char id[KONG_ID_SIZE];
    json_t *upstream = NULL;
    kong_derive_id(api, kong_upstreams.collection, host, id);
    if (kong_find_wanted(api, id) == NULL) {
        return 0;
    }
    int rc = admin_api_call(api, "GET", NULL, &upstream, e, "/upstreams/%s", host);
    if (rc == 0 && !kong_owns(api, upstream)) {
        rc = err_set(e, E_INVAL, "%s does not own the upstream %.200s; delete or rename it",
                     api->owner, host);
    }
    json_decref(upstream);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* Write a service, and set *@result to its new stored form or NULL. The caller releases it. */
static int kong_write_service(const struct admin_api *api,
                              json_t *wanted,
                              json_t *stored,
                              json_t **result,
                              struct errmsg *e)
{
    const char *host = object_str(wanted, "host");
    int rc = strcmp(host, object_str(stored, "host")) != 0 ? check_upstream(api, host, e) : 0;
    rc = rc == 0 ? write_with_children(api, wanted, stored, e) : rc;
    *result = NULL;
    rc = rc == 0 ? kong_read(api, &kong_services, object_str(wanted, "id"), result, e) : rc;
    if (*result != NULL) {
        (void)kong_plugins_loaded(api, *result); /* this starts the loading time */
    }
    return rc;
}

/* Return 0 if routes can refer to the service @wanted, or E_AGAIN while Kong loads its plugins. A
 * missing or incomplete service is written first, which also gives the reason of a rejection. */
static int prepare_service(const struct admin_api *api, json_t *wanted, struct errmsg *e)
{
    json_t *stored = NULL;
    int rc = kong_read(api, &kong_services, object_str(wanted, "id"), &stored, e);
    if (rc == 0 && stored != NULL && !kong_owns(api, stored)) {
        rc = err_set(e, E_INVAL, "%s does not own this service", api->owner);
    }
    if (rc == 0 && !kong_children_match(api, wanted, stored)) {
        json_t *before = stored;
        rc = kong_write_service(api, wanted, before, &stored, e);
        json_decref(before);
        if (rc == 0 && !kong_children_match(api, wanted, stored)) {
            rc = err_set(e, E_NOTFOUND, "its plugins changed during the update");
        }
    }
    if (rc == E_INVAL || rc == E_NOTFOUND) {
        err_prefix(e, "services/%.100s", object_str(wanted, "name"));
    }
    rc = rc == 0 && !kong_plugins_loaded(api, stored) ? E_AGAIN : rc;
    json_decref(stored);
    return rc;
}

/* ---- routes ---- */

/* The fields that decide which requests a route receives. */
static const struct {
    const char *name;
    bool has_default;
} route_conditions[] = {{"expression", false},    {"paths", false},   {"hosts", false},
                        {"methods", false},       {"headers", false}, {"snis", false},
                        {"regex_priority", true}, {"priority", true}, {"protocols", true}};

enum { ROUTE_CONDITIONS = sizeof route_conditions / sizeof route_conditions[0] };

/* Return true if @stored is a protected route or a blocker with the conditions of @wanted. */
static bool covers_route(json_t *stored, json_t *wanted)
{
    bool same = kong_is_protected(stored);
    for (size_t i = 0; same && i < ROUTE_CONDITIONS; i++) {
        json_t *value = json_object_get(wanted, route_conditions[i].name);
        same = (value == NULL && route_conditions[i].has_default) ||
               sync_json_contains(json_object_get(stored, route_conditions[i].name),
                                  value != NULL ? value : json_null());
    }
    return same;
}

int kong_put_blocker(const struct admin_api *api, json_t *route, bool is_new, struct errmsg *e)
{
    json_t *blocker =
        json_pack("{ss,ss,s[s+,s,s+]}", "id", object_str(route, "id"), "name",
                  object_str(route, "name"), "tags", KONG_OWNER_TAG, api->owner,
                  KONG_AUTH_TAG "required", KONG_STATE_TAG, is_new ? "new" : "blocked");
    bool ok = blocker != NULL;
    for (size_t i = 0; ok && i < ROUTE_CONDITIONS; i++) {
        json_t *value = json_object_get(route, route_conditions[i].name);
        ok = value == NULL || json_is_null(value) ||
             json_object_set(blocker, route_conditions[i].name, value) == 0;
    }
    int rc = ok ? kong_put_entity(api, "routes", blocker, NULL, e) : kong_no_memory(e);
    if (kong_is_conflict(rc, e)) { /* another route may have the name */
        (void)json_object_del(blocker, "name");
        rc = kong_put_entity(api, "routes", blocker, NULL, e);
    }
    json_decref(blocker);
    return rc;
}

/* Block the requests of the protected route @wanted, unless its stored form still covers them. The
 * route is read again, because a second copy may have completed it. */
static int block_route(const struct admin_api *api, json_t *wanted, struct errmsg *e)
{
    json_t *stored = NULL;
    int rc = admin_api_call(api, "GET", NULL, &stored, e, "/routes/%s", object_str(wanted, "id"));
    if (rc == E_NOTFOUND || (rc == 0 && kong_owns(api, stored) && !covers_route(stored, wanted))) {
        rc = kong_put_blocker(api, wanted, stored == NULL, e);
    }
    json_decref(stored);
    return rc;
}

/* Have Kong check the plugins of the route @wanted, which can be written only after the route. */
static int validate_plugins(const struct admin_api *api, const json_t *wanted, struct errmsg *e)
{
    const json_t *plugins = json_object_get(wanted, "plugins");
    json_t *validated = kong_facts(api, "validated"); /* each scan empties it */
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < json_array_size(plugins); i++) {
        char hash[SYNC_HASH_SIZE];
        json_t *plugin = kong_entity_of(json_array_get(plugins, i));
        const bool ok = json_object_del(plugin, "id") == 0 &&
                        json_object_del(plugin, "route") == 0 &&
                        json_object_del(plugin, "tags") == 0 && sync_json_hash(plugin, hash) == 0;
        rc = ok ? 0 : kong_no_memory(e);
        if (ok && json_object_get(validated, hash) == NULL) {
            rc = admin_api_call(api, "POST", plugin, NULL, e, "/schemas/plugins/validate");
        }
        if (rc == 0) {
            (void)json_object_set_new(validated, hash, json_true()); /* it only saves a request */
        } else if (rc == E_INVAL) {
            err_prefix(e, "plugins/%.64s", object_str(plugin, "name"));
        }
        json_decref(plugin);
    }
    return rc;
}

int kong_prepare_route(const struct admin_api *api, json_t *route, struct errmsg *e)
{
    json_t *service = kong_find_wanted(api, object_str(json_object_get(route, "service"), "id"));
    const int rc = service != NULL ? prepare_service(api, service, e) : 0;
    return rc == E_INVAL || rc == E_NOTFOUND ? 0 : rc; /* kong_write() handles a rejection */
}

/* Write the entity of a route once its service is ready. A service without plugins only has to
 * exist, which Kong checks. */
static int kong_attach_route(const struct admin_api *api,
                             json_t *wanted,
                             json_t *stored,
                             struct errmsg *e)
{
    const json_t *reference = json_object_get(wanted, "service");
    json_t *service = kong_find_wanted(api, object_str(reference, "id"));
    if (json_array_size(json_object_get(service, "plugins")) == 0 ||
        json_equal(reference, json_object_get(stored, "service"))) {
        const int rc = kong_put_entity(api, "routes", wanted, stored, e);
        if (!kong_is_conflict(rc, e)) {
            return rc;
        }
    }
    const int rc = prepare_service(api, service, e);
    return rc == 0 ? kong_put_entity(api, "routes", wanted, stored, e) : rc;
}

static int kong_write_route(const struct admin_api *api,
                            json_t *wanted,
                            json_t *stored,
                            struct errmsg *e)
{
    int rc = kong_children_match(api, wanted, stored) ? 0 : validate_plugins(api, wanted, e);
    rc = rc == 0 ? kong_attach_route(api, wanted, stored, e) : rc;
    if (rc == 0) {
        return kong_put_children(api, wanted, stored, e);
    }
    if (kong_is_protected(wanted) && (rc == E_AGAIN || rc == E_INVAL || rc == E_NOTFOUND)) {
        struct errmsg block_error;
        const int block_rc = block_route(api, wanted, &block_error);
        if (block_rc != 0 && block_rc != E_INVAL) {
            *e = block_error;
            return block_rc;
        }
    }
    return rc;
}

int kong_write(const struct admin_api *api, json_t *wanted, json_t *stored, struct errmsg *e)
{
    const struct kong_kind *kind = kong_kind_of(object_str(wanted, "collection"));
    if (kind == &kong_upstreams) {
        return write_upstream(api, wanted, stored, e);
    }
    if (kind == &kong_routes) {
        return kong_write_route(api, wanted, stored, e);
    }
    json_t *result = NULL;
    const int rc = kong_write_service(api, wanted, stored, &result, e);
    json_decref(result);
    return rc;
}
