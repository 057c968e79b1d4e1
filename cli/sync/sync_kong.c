/* The driver for Kong 3 with a database. sync_kong.h describes its design. */
#include "cli/sync/sync_kong.h"

#include <stdlib.h>

#include "base/clock.h"
#include "cli/command.h"
#include "cli/object.h"

enum {
    KONG_ATTEMPTS = 4,          /* for a change that conflicts with a concurrent one */
    POLLING_FAST_MS = 250,      /* a longer polling time can delay a change by more than 1 s */
    POLLING_DEFAULT_S = 5,      /* Kong's default for both frequencies */
    POLLING_SETTING_MAX_S = 600 /* a limit for the values that Kong reports */
};

/* An open route is written last and removed first, so that it never receives the requests of a
 * protected route that is missing. */
enum kong_stage { KONG_UPSTREAM, KONG_SERVICE, KONG_PROTECTED_ROUTE, KONG_OPEN_ROUTE };

static json_int_t setting_ms(const json_t *settings, const char *name, double default_s)
{
    const json_t *value = json_object_get(settings, name);
    const double seconds = json_is_number(value) ? json_number_value(value) : default_s;
    if (seconds < 0 || seconds > (double)POLLING_SETTING_MAX_S) {
        return (json_int_t)POLLING_SETTING_MAX_S * 1000;
    }
    return (json_int_t)((seconds * 1000) + 0.5);
}

/* Record how long Kong needs to notice a write, and warn once if that is too long. */
static int record_polling_time(struct admin_api *api, const json_t *settings, struct errmsg *e)
{
    const json_int_t ms = setting_ms(settings, "db_update_frequency", POLLING_DEFAULT_S) +
                          setting_ms(settings, "db_update_propagation", 0) +
                          setting_ms(settings, "worker_state_update_frequency", POLLING_DEFAULT_S);
    if (ms > POLLING_FAST_MS && ms != object_int(api->facts, "polling_ms")) {
        (void)cli_error(
            "Warning: Kong needs up to %.1f s to notice a change, and a new protected route needs "
            "twice that. For changes within 1 s, set db_update_frequency and "
            "worker_state_update_frequency to 0.1 on all Kong nodes.",
            (double)ms / 1000);
    }
    return json_object_set_new(api->facts, "polling_ms", json_integer(ms)) == 0 ? 0
                                                                                : kong_no_memory(e);
}

static int check_node(const json_t *node, struct errmsg *e)
{
    const json_t *settings = json_object_get(node, "configuration");
    const long major = strtol(object_str(node, "version"), NULL, 10);
    if (!json_is_object(settings)) {
        return err_set(
            e, E_UNSUPPORTED,
            "GET / did not return Kong's configuration; -admin-url must be the Admin API "
            "of Kong");
    }
    if (major < 3) {
        return err_set(e, E_UNSUPPORTED,
                       "routes sync needs Kong 3.0 or later, not major version %ld; upgrade Kong",
                       major);
    }
    if (strcmp(object_str(settings, "database"), "off") == 0) {
        return err_set(e, E_UNSUPPORTED,
                       "Kong runs in DB-less mode, in which its Admin API is read-only; use "
                       "`rollcall routes render -watch` instead");
    }
    return 0;
}

static int kong_connect(struct admin_api *api, const char **format, struct errmsg *e)
{
    json_t *node = NULL;
    api->probe = "/upstreams?size=1";
    const uint64_t start_ms = clock_mono_ms();
    int rc = admin_api_call(api, "GET", NULL, &node, e, "/");
    const json_int_t survey_ms = (json_int_t)(clock_mono_ms() - start_ms);
    const json_t *settings = json_object_get(node, "configuration");
    if (rc == E_NOTFOUND || rc == E_INVAL) {
        err_prefix(e, "-admin-url must be the Admin API of Kong");
        rc = E_UNSUPPORTED;
    }
    rc = rc == 0 ? check_node(node, e) : rc;
    rc = rc == 0 ? record_polling_time(api, settings, e) : rc;
    if (rc == 0 && json_object_set_new(api->facts, "survey_ms", json_integer(survey_ms)) != 0) {
        rc = kong_no_memory(e);
    }
    /* Kong may have restarted with another version or other plugins. Both maps may be absent. */
    (void)json_object_del(api->facts, "schemas");
    (void)json_object_del(api->facts, "validated");
    const bool expressions = strcmp(object_str(settings, "router_flavor"), "expressions") == 0;
    *format = expressions ? "kong-expressions" : "kong";
    json_decref(node);
    return rc == 0 && !expressions ? kong_read_foreign_plugins(api, e) : rc;
}

static int kong_stage(const char *key, const json_t *object)
{
    const struct kong_kind *kind = kong_kind_of(key);
    if (kind != &kong_routes) {
        return kind == &kong_upstreams ? KONG_UPSTREAM : KONG_SERVICE;
    }
    return kong_is_protected(object) ? KONG_PROTECTED_ROUTE : KONG_OPEN_ROUTE;
}

static const char *kong_service(const char *key, const json_t *stored)
{
    return kong_kind_of(key) == &kong_routes ? kong_find_tag(stored, KONG_SERVICE_TAG) : NULL;
}

static bool kong_matches(const struct admin_api *api, json_t *wanted, json_t *stored)
{
    return kong_entity_matches(api, object_str(wanted, "collection"), wanted, stored) &&
           kong_children_match(api, wanted, stored);
}

static int kong_read_key(const struct admin_api *api,
                         const char *key,
                         json_t **stored,
                         struct errmsg *e)
{
    char id[KONG_ID_SIZE];
    const struct kong_kind *kind = kong_kind_of(key);
    const char *name = key + strlen(kind->collection) + 1;
    if (name[0] == '#') { /* if the ID has become wanted, the object has another key now */
        const json_t *wanted = kong_find_wanted(api, name + 1);
        const bool renamed = strcmp(object_str(wanted, "collection"), kind->collection) == 0;
        return renamed ? 0 : kong_read(api, kind, name + 1, stored, e);
    }
    kong_derive_id(api, kind->collection, name, id);
    const int rc = kong_read(api, kind, id, stored, e);
    /* A wanted route of which only the blocker exists is still to be created. */
    if (kong_find_wanted(api, id) != NULL && kong_owns(api, *stored) &&
        slice_is(slice_str(kong_find_tag(*stored, KONG_STATE_TAG)), "new")) {
        json_decref(*stored);
        *stored = NULL;
    }
    return rc;
}

/* Write @wanted, or remove the object if @wanted is NULL. After a conflict with a concurrent
 * change, read the object and try again. */
static int kong_change(const struct admin_api *api,
                       const char *key,
                       json_t *wanted,
                       json_t *stored,
                       struct errmsg *e)
{
    int rc = wanted != NULL ? kong_write(api, wanted, stored, e) : kong_remove(api, stored, e);
    for (int attempt = 1; attempt < KONG_ATTEMPTS && kong_is_conflict(rc, e); attempt++) {
        json_t *current = NULL;
        rc = kong_read_key(api, key, &current, e);
        if (rc == 0 && current != NULL && !kong_owns(api, current)) {
            rc = err_set(e, E_INVAL, "another owner has taken over this object");
        } else if (rc == 0 && wanted != NULL) {
            rc = kong_write(api, wanted, current, e);
        } else if (rc == 0 && current != NULL) {
            rc = kong_remove(api, current, e);
        }
        json_decref(current);
    }
    if (rc == E_INVAL && strstr(e->text, "UNIQUE violation") != NULL) {
        err_prefix(e, "delete or rename the conflicting object that %s does not own", api->owner);
    }
    return rc == E_NOTFOUND ? E_INVAL : rc;
}

static int kong_remove_key(const struct admin_api *api,
                           const char *key,
                           json_t *stored,
                           struct errmsg *e)
{
    return kong_change(api, key, NULL, stored, e);
}

/* ---- transitions (sync_order.h) ---- */

/* Return the literal text at the start of the path in the expression or the paths of @route. */
static struct slice kong_path_prefix(const json_t *route)
{
    const char *condition = strstr(object_str(route, "expression"), "http.path ");
    const char *path = condition != NULL
                           ? strchr(condition, '"')
                           : json_string_value(json_array_get(json_object_get(route, "paths"), 0));
    path = path != NULL ? path + strspn(path, "\"^~") : "";
    const size_t length = strcspn(path, "\"$()*+.?[\\{|");
    const bool is_optional = length > 0 && path[length] != '\0' && strchr("*?{", path[length]);
    return slice_of(path, is_optional ? length - 1 : length);
}

/* A service that cannot be read is assumed to deny its requests. */
static bool kong_service_denies(const struct admin_api *api, const char *id)
{
    struct errmsg ignored; /* the next request reports an error that persists */
    json_t *service = json_incref(kong_find_wanted(api, id));
    bool denies = service == NULL && kong_read(api, &kong_services, id, &service, &ignored) != 0;
    const json_t *plugins = json_object_get(service, "plugins");
    for (size_t i = 0; i < json_array_size(plugins) && !denies; i++) {
        denies = strcmp(object_str(json_array_get(plugins, i), "name"), "request-termination") == 0;
    }
    json_decref(service);
    return denies;
}

static json_t *kong_describe(const struct admin_api *api, const json_t *route)
{
    const char *service = object_str(json_object_get(route, "service"), "id");
    const bool has_expression = object_str(route, "expression")[0] != '\0';
    const struct slice prefix = kong_path_prefix(route);
    const bool is_blocker = !kong_is_id(service);
    return json_pack("{sIss%sbsb}", "priority",
                     object_int(route, has_expression ? "priority" : "regex_priority"), "prefix",
                     prefix.p, prefix.len, "blocker", is_blocker, "denies",
                     !is_blocker && kong_is_protected(route) && kong_service_denies(api, service));
}

static int kong_block(const struct admin_api *api,
                      const char *key,
                      json_t *form,
                      json_t *stored,
                      struct errmsg *e)
{
    (void)key;
    if (stored != NULL && !kong_owns(api, stored)) {
        return err_set(e, E_INVAL, "another owner has taken over this object");
    }
    const int rc = kong_put_blocker(api, form, stored == NULL, e);
    return rc == E_NOTFOUND ? E_INVAL : rc;
}

/* A copy lacks the plugins of other owners, which may restrict access, so it then blocks. */
static int kong_copy(const struct admin_api *api,
                     const char *key,
                     json_t *stored,
                     bool blocks,
                     struct errmsg *e)
{
    char id[KONG_ID_SIZE];
    const char *name = strchr(key, '/') + 1;
    json_t *copy = kong_entity_of(stored);
    kong_derive_id(api, kong_routes.collection, name, id);
    int rc;
    if (json_object_set_new(copy, "id", json_string(id)) != 0 ||
        json_object_set_new(copy, "name", json_string(name)) != 0) {
        rc = kong_no_memory(e);
    } else if (blocks || object_int(stored, "foreign_children") > 0) {
        rc = kong_put_blocker(api, copy, false, e);
    } else {
        rc = admin_api_call(api, "PUT", copy, NULL, e, "/routes/%s", id);
    }
    json_decref(copy);
    return rc == E_NOTFOUND ? E_INVAL : rc;
}

const struct sync_driver sync_kong = {
    .name = "kong",
    .default_url = "http://127.0.0.1:8001",
    .key_header = "Kong-Admin-Token",
    .open_route_stage = KONG_OPEN_ROUTE,
    .route_conditions = (const char *const[]){"expression", "paths", "methods", "hosts", NULL},
    .instances = "targets",
    .upstream_reference = "host",
    .connect = kong_connect,
    .split = kong_split,
    .stage = kong_stage,
    .service = kong_service,
    .owns = kong_owns,
    .matches = kong_matches,
    .scan = kong_scan,
    .read = kong_read_key,
    .write = kong_change,
    .remove = kong_remove_key,
    .loading_ms = kong_loading_ms,
    .prepare = kong_prepare_route,
    .describe = kong_describe,
    .block = kong_block,
    .copy = kong_copy,
};
