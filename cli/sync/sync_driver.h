/* The interface between the reconciler and the Admin API of one kind of gateway.
 *
 * An object is a JSON value with a key such as "routes/orders.list". Its wanted form comes from the
 * generated configuration, and its stored form from the gateway. Both depend only on the
 * configuration, the gateway and the owner's name, so that several processes can write the same
 * objects.
 *
 * A function that fails sets @e. E_INVAL means that the gateway rejected this object, and the
 * reconciler continues with the others. Any other error means that the gateway is unusable.
 *
 * `write` and `remove` can also return E_AGAIN, for a limited time, if the gateway must first load
 * an earlier change. The object then stays pending, and later stages wait for it. */
#ifndef CLI_SYNC_SYNC_DRIVER_H_
#define CLI_SYNC_SYNC_DRIVER_H_

#include "cli/sync/admin_api.h"

enum {
    SYNC_STAGES = 8,
    SYNC_OBJECTS_MAX = 1000000, /* of one kind in a gateway */
    SYNC_HASH_SIZE = 17
};

/* Receives the borrowed stored form of an object. Returns 0, or an error that ends the scan. */
typedef int sync_visit_fn(void *arg, const char *key, json_t *stored, struct errmsg *e);

struct sync_driver {
    const char *name; /* also the default name of the gateway and owner */
    const char *default_url;
    const char *key_header;
    int open_route_stage;
    const char *const *route_conditions; /* the fields that select requests; NULL ends the list */
    const char *instances;               /* the field of an upstream that lists its instances */
    const char *upstream_reference;      /* the field by which an object names its upstream */

    /* Check the gateway's version and mode, and choose a format of /v1/routes/render. */
    int (*connect)(struct admin_api *api, const char **format, struct errmsg *e);
    /* Add the labeled objects of @config to the map @objects. May modify @config. */
    int (*split)(const struct admin_api *api, json_t *config, json_t *objects, struct errmsg *e);

    /* Return a number below SYNC_STAGES for either form. Objects are written in ascending order of
     * their stages, and then removed in descending order. */
    int (*stage)(const char *key, const json_t *object);
    /* Return an identifier of the service of a stored route, or NULL for other objects. */
    const char *(*service)(const char *key, const json_t *stored);
    bool (*owns)(const struct admin_api *api, const json_t *stored);
    /* Return true if writing @wanted would not change the gateway's behavior. */
    bool (*matches)(const struct admin_api *api, json_t *wanted, json_t *stored);

    /* Call @visit for at least all owned objects. @visit may change the gateway, so an object can
     * be missed or be visited twice. */
    int (*scan)(const struct admin_api *api, sync_visit_fn *visit, void *arg, struct errmsg *e);
    /* Set *@stored, which the caller releases, or leave it NULL if the object does not exist. */
    int (*read)(const struct admin_api *api, const char *key, json_t **stored, struct errmsg *e);
    /* Create or replace an object. @stored is NULL for a new one. */
    int (*write)(const struct admin_api *api,
                 const char *key,
                 json_t *wanted,
                 json_t *stored,
                 struct errmsg *e);
    int (*remove)(const struct admin_api *api, const char *key, json_t *stored, struct errmsg *e);

    /* The remaining functions are for sync_order.h. */

    /* Return the time after a write within which the gateway applies it to requests. */
    json_int_t (*loading_ms)(const struct admin_api *api);
    /* Return the time after an outage of @outage_ms during which that time does not hold. May be
     * NULL. */
    uint64_t (*recovery_ms)(uint64_t outage_ms);
    /* Return E_AGAIN if `write` would have to block the route @wanted for now. May be NULL. */
    int (*prepare)(const struct admin_api *api, json_t *wanted, struct errmsg *e);
    /* Return a new object about either form of a route, or NULL without memory. It has "priority",
     * the literal "prefix" of the path, and optionally "scopes", "denies" for a route that returns
     * 403, and "blocker" for one that returns 503 in place of another. */
    json_t *(*describe)(const struct admin_api *api, const json_t *route);
    /* Make the gateway fail the requests of @form, the wanted or the @stored form of a protected
     * route. @stored may be NULL. */
    int (*block)(const struct admin_api *api,
                 const char *key,
                 json_t *form,
                 json_t *stored,
                 struct errmsg *e);
    /* Create the route @key, which serves or @blocks the requests of the protected route @stored.
     */
    int (*copy)(const struct admin_api *api,
                const char *key,
                json_t *stored,
                bool blocks,
                struct errmsg *e);
};

extern const struct sync_driver sync_apisix;
extern const struct sync_driver sync_kong;

/* ---- for drivers (sync_json.c) ---- */

/* Return true if @stored has every member of @wanted, at any depth. A gateway may add defaults.
 * Numbers are compared by value, and an empty array equals an empty object, as in Lua. */
bool sync_json_contains(json_t *stored, json_t *wanted);
/* Write a hash of @value that does not depend on the order of members. Returns 0 or E_NOMEM. */
int sync_json_hash(const json_t *value, char hash[SYNC_HASH_SIZE]);

#endif
