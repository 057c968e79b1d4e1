/* For the Kong driver only: the parts of `routes sync kong`.
 *
 * Kong cannot write a route together with its plugins, and each worker loads routes and plugins
 * separately. The driver therefore moves access plugins, such as authentication, to a Kong service
 * whose name has a hash of them. A route refers to that service only after Kong has had time to
 * load the plugins, and the service is deleted only after Kong has had time to drop its routes.
 *
 * An object is a Kong entity with these additional members:
 *
 *     "collection"           "upstreams", "services" or "routes"
 *     "targets" or "plugins" the children that we own, sorted by ID
 *     "foreign_children"     the number of other children; only in a stored form from kong_read()
 *
 * The facts of the Admin API client have "wanted" (the wanted objects by ID), "schemas",
 * "accepted", "validated", "loading", "draining", "foreign_plugins" and some numbers. */
#ifndef CLI_SYNC_SYNC_KONG_H_
#define CLI_SYNC_SYNC_KONG_H_

#include "cli/sync/sync_driver.h"

#define KONG_OWNER_TAG "rollcall_owner:"
#define KONG_AUTH_TAG "rollcall_auth:"       /* "required" marks a protected route */
#define KONG_SERVICE_TAG "rollcall_service:" /* the service that -share counts a route for */
#define KONG_STATE_TAG "rollcall_state:"     /* "new", "blocked" or "disabled"; has no service */

enum {
    KONG_ID_SIZE = 37,
    KONG_NAME_MAX = 1200, /* PostgreSQL cannot index names of about 2,700 bytes */
    KONG_KEY_SIZE = KONG_NAME_MAX + 64
};

struct kong_kind {
    const char *collection;
    const char *children;  /* the member of an object, and the collection of its children */
    const char *list;      /* the path that lists the children, below the entity's */
    const char *reference; /* the field by which a child refers to the entity */
    const char *identity;  /* the field from which a child's ID is derived */
};

extern const struct kong_kind kong_upstreams, kong_services, kong_routes;

/* ---- IDs, keys and tags (kong_entity.c) ---- */

int kong_no_memory(struct errmsg *e);
/* Return the kind whose collection is the first part of @key, which may be a collection alone. */
const struct kong_kind *kong_kind_of(const char *key);
/* Return the borrowed map @name of the facts, which is created if needed. NULL: no memory. */
json_t *kong_facts(const struct admin_api *api, const char *name);
/* Return the wanted object with @id, or NULL. */
json_t *kong_find_wanted(const struct admin_api *api, const char *id);

/* Derive the ID of the entity @name in @scope, which is a collection or the ID of a parent. */
void kong_derive_id(const struct admin_api *api,
                    const char *scope,
                    const char *name,
                    char id[KONG_ID_SIZE]);
bool kong_is_id(const char *text);
/* Return true if @name is not too long, and needs no escaping in a URL. */
bool kong_is_name(const char *name);

/* Return the rest of the first tag that starts with @prefix, or NULL. */
const char *kong_find_tag(const json_t *entity, const char *prefix);
/* Give @entity a new list of tags with one more tag. Returns false without memory. */
bool kong_add_tag(json_t *entity, const char *prefix, const char *value);
bool kong_owns(const struct admin_api *api, const json_t *entity);
bool kong_is_protected(const json_t *route);

/* Return a new array of the values of @map, sorted by key, or NULL without memory. */
json_t *kong_sorted_values(const json_t *map);
/* Return a new shallow copy of @object without the driver's members and the timestamps. */
json_t *kong_entity_of(json_t *object);

/* ---- wanted objects (kong_split.c) ---- */

/* Return true if a route must not be served without the plugin @name. */
bool kong_is_access_plugin(const char *name);
int kong_split(const struct admin_api *api, json_t *config, json_t *objects, struct errmsg *e);

/* ---- plugins of other owners (kong_inherit.c) ---- */

/* The plugins of a service or a route, as maps by name. */
struct plugin_sets {
    json_t *access, *others;
};

/* Read the plugins that other owners attached to routes. A change sets `needs_split`. */
int kong_read_foreign_plugins(struct admin_api *api, struct errmsg *e);
/* Return true if the declared @route is a copy of @original, which may be NULL. */
bool kong_is_copy(const json_t *route, const json_t *original);
/* Add the foreign plugins of @original to the @sets of its @copy. Returns false without memory. */
bool kong_inherit(const struct admin_api *api,
                  json_t *copy,
                  const json_t *original,
                  const struct plugin_sets *sets);

/* ---- reading (kong_read.c) ---- */

typedef int kong_entity_fn(void *arg, json_t *entity, struct errmsg *e);

/* Call @visit for the entities on all pages of @path, which ends with "?" or "&". */
int kong_list(const struct admin_api *api,
              const char *path,
              kong_entity_fn *visit,
              void *arg,
              struct errmsg *e);

/* Both also load the schemas that a comparison of the stored forms needs. */
int kong_scan(const struct admin_api *api, sync_visit_fn *visit, void *arg, struct errmsg *e);
int kong_read(const struct admin_api *api,
              const struct kong_kind *kind,
              const char *id,
              json_t **stored,
              struct errmsg *e);

/* ---- comparing (kong_compare.c) ---- */

/* Compare one entity of @collection, without its children. @stored may be NULL. */
bool kong_entity_matches(const struct admin_api *api,
                         const char *collection,
                         json_t *wanted,
                         json_t *stored);
bool kong_children_match(const struct admin_api *api, json_t *wanted, json_t *stored);
/* Record that Kong stored @wanted as @response, so that the two match from now on. */
void kong_accept(const struct admin_api *api,
                 const char *collection,
                 json_t *wanted,
                 json_t *response);

/* ---- waiting for Kong's workers (kong_delay.c) ---- */

/* Return the time until a worker notices a write and has rebuilt its tables. */
json_int_t kong_loading_ms(const struct admin_api *api);
/* Return true if the plugins of the stored @service have been unchanged for the loading time, since
 * the first call that saw them. */
bool kong_plugins_loaded(const struct admin_api *api, const json_t *service);
/* Return true if each call for the unwanted @service has had the same @has_routes for the loading
 * time. */
bool kong_routes_settled(const struct admin_api *api, const json_t *service, bool has_routes);
/* Forget the times that the current wanted objects no longer need. */
void kong_prune_delays(const struct admin_api *api);

/* ---- single changes (kong_request.c) ---- */

/* Return true if a concurrent change, such as one by a second copy, can cause this error. */
bool kong_is_conflict(int rc, const struct errmsg *e);
/* Write the entity of @wanted, unless @stored matches. @stored may be NULL. */
int kong_put_entity(const struct admin_api *api,
                    const char *collection,
                    json_t *wanted,
                    json_t *stored,
                    struct errmsg *e);
/* Write the children of @wanted that differ, and then delete the other children of @stored. A
 * rejected child does not stop the others. */
int kong_put_children(const struct admin_api *api,
                      json_t *wanted,
                      json_t *stored,
                      struct errmsg *e);

/* ---- objects (kong_write.c, kong_remove.c) ---- */

/* Both make one attempt, and can return E_AGAIN or an error for which kong_is_conflict() holds. */
int kong_write(const struct admin_api *api, json_t *wanted, json_t *stored, struct errmsg *e);
int kong_remove(const struct admin_api *api, json_t *stored, struct errmsg *e);
/* Return E_AGAIN while Kong loads the access plugins of the wanted @route. */
int kong_prepare_route(const struct admin_api *api, json_t *route, struct errmsg *e);
/* Write a route with the ID, the name and the conditions of @route, for which Kong returns 503. */
int kong_put_blocker(const struct admin_api *api, json_t *route, bool is_new, struct errmsg *e);

#endif
