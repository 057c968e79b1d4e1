/* The driver for APISIX 3 in etcd mode. Its objects are upstreams and routes.
 *
 * The label OWNER_LABEL marks an object as ours. HASH_LABEL has a hash of the wanted form, because
 * a setting that was removed from it cannot be told from a default that APISIX added. */
#include <stdio.h>

#include "cli/api_call.h"
#include "cli/sync/sync_driver.h"

#define OWNER_LABEL "rollcall_owner"
#define HASH_LABEL "rollcall_hash"
#define ADMIN "/apisix/admin/"

enum { APISIX_PAGE_SIZE = 500, APISIX_ID_MAX = 64, APISIX_KEY_SIZE = APISIX_ID_MAX + 16 };

/* An open route is written last and removed first, so that it never receives the requests of a
 * protected route that is missing. */
enum apisix_stage { STAGE_UPSTREAM, STAGE_PROTECTED_ROUTE, STAGE_OPEN_ROUTE };

static const char *const kinds[] = {"upstreams", "routes"};

static const char *apisix_label(const json_t *object, const char *name)
{
    return answer_str(json_object_get(object, "labels"), name);
}

static bool apisix_is_route(const char *key)
{
    return slice_starts(slice_str(key), SLICE_LIT("routes/"));
}

/* Write the key of @object. Returns false if it has no valid ID. */
static bool apisix_key(const char *kind, const json_t *object, char key[APISIX_KEY_SIZE])
{
    static const char id_chars[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    const char *id = answer_str(object, "id");
    if (json_is_integer(json_object_get(object, "id"))) {
        (void)snprintf(key, APISIX_KEY_SIZE, "%s/%lld", kind, answer_int(object, "id"));
        return true;
    }
    (void)snprintf(key, APISIX_KEY_SIZE, "%s/%s", kind, id);
    const size_t length = strlen(id);
    return length <= APISIX_ID_MAX && strspn(id, id_chars) == length && strspn(id, ".") < length;
}

static int apisix_connect(struct admin_api *api, const char **format, struct errmsg *e)
{
    json_t *page = NULL;
    int rc = admin_api_call(api, "GET", NULL, &page, e, ADMIN "upstreams?page=1&page_size=10");
    if (rc == E_NOTFOUND || rc == E_INVAL) {
        err_prefix(e, "-admin-url must be the Admin API of APISIX in etcd mode");
        rc = E_UNSUPPORTED;
    } else if (rc == 0 && json_object_get(page, "list") == NULL) {
        rc = err_set(e, E_UNSUPPORTED, "routes sync needs the Admin API of APISIX 3.0 or later");
    }
    json_decref(page);
    *format = "apisix-json";
    return rc;
}

static int apisix_add_object(const struct admin_api *api,
                             const char *kind,
                             json_t *object,
                             json_t *objects,
                             struct errmsg *e)
{
    char key[APISIX_KEY_SIZE];
    char hash[SYNC_HASH_SIZE];
    if (!apisix_key(kind, object, key)) {
        return err_set(e, E_INVAL,
                       "each entry of \"%s\" needs an \"id\" of at most %d letters, digits and -_.",
                       kind, APISIX_ID_MAX);
    }
    if (json_object_get(objects, key) != NULL) {
        return err_set(e, E_INVAL, "%s is defined twice; change its ID in the -merge file", key);
    }
    json_t *labels = json_object_get(object, "labels");
    if (labels != NULL && !json_is_object(labels)) {
        return err_set(e, E_INVAL, "the labels of %s must be an object", key);
    }
    (void)json_object_del(object, "id"); /* the key has it */
    if (labels == NULL && json_object_set_new(object, "labels", json_object()) == 0) {
        labels = json_object_get(object, "labels");
    }
    const bool ok = sync_json_hash(object, hash) == 0 &&
                    json_object_set_new(labels, OWNER_LABEL, json_string(api->owner)) == 0 &&
                    json_object_set_new(labels, HASH_LABEL, json_string(hash)) == 0 &&
                    json_object_set(objects, key, object) == 0;
    return ok ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static int apisix_split(const struct admin_api *api,
                        json_t *config,
                        json_t *objects,
                        struct errmsg *e)
{
    int rc = 0;
    for (void *it = json_object_iter(config); rc == 0 && it != NULL;
         it = json_object_iter_next(config, it)) {
        const char *kind = json_object_iter_key(it);
        const json_t *list = json_object_iter_value(it);
        if (strcmp(kind, kinds[0]) != 0 && strcmp(kind, kinds[1]) != 0) {
            return err_set(e, E_INVAL,
                           "the -merge file can have only routes and upstreams; create \"%.64s\" "
                           "through the Admin API",
                           kind);
        }
        for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
            rc = apisix_add_object(api, kind, json_array_get(list, i), objects, e);
        }
    }
    return rc;
}

static bool apisix_is_open(const json_t *route)
{
    const char *auth = apisix_label(route, "rollcall_auth");
    return strcmp(auth, "none") == 0 || strcmp(auth, "optional") == 0;
}

static int apisix_stage(const char *key, const json_t *object)
{
    if (!apisix_is_route(key)) {
        return STAGE_UPSTREAM;
    }
    return apisix_is_open(object) ? STAGE_OPEN_ROUTE : STAGE_PROTECTED_ROUTE;
}

static const char *apisix_service(const char *key, const json_t *stored)
{
    return apisix_is_route(key) ? json_string_value(json_object_get(stored, "upstream_id")) : NULL;
}

static bool apisix_owns(const struct admin_api *api, const json_t *stored)
{
    return strcmp(apisix_label(stored, OWNER_LABEL), api->owner) == 0;
}

/* Return true if APISIX itself may have added the top-level member @name with @value. */
static bool apisix_is_default(const char *name, const json_t *value)
{
    static const struct {
        const char *name;
        const char *text; /* NULL: the value is @number */
        int number;
    } defaults[] = {
        {"status", NULL, 1},   {"priority", NULL, 0},    {"hash_on", "vars", 0},
        {"scheme", "http", 0}, {"pass_host", "pass", 0}, {"type", "roundrobin", 0},
    };
    for (size_t i = 0; i < sizeof defaults / sizeof defaults[0]; i++) {
        if (strcmp(name, defaults[i].name) == 0) {
            return defaults[i].text != NULL
                       ? slice_is(slice_str(json_string_value(value)), defaults[i].text)
                       : json_is_integer(value) && json_integer_value(value) == defaults[i].number;
        }
    }
    return strcmp(name, "id") == 0 || strcmp(name, "create_time") == 0 ||
           strcmp(name, "update_time") == 0;
}

static bool apisix_matches(const struct admin_api *api, json_t *wanted, json_t *stored)
{
    (void)api;
    for (void *it = json_object_iter(stored); it != NULL; it = json_object_iter_next(stored, it)) {
        const char *name = json_object_iter_key(it);
        if (json_object_get(wanted, name) == NULL &&
            !apisix_is_default(name, json_object_iter_value(it))) {
            return false;
        }
    }
    json_t *plugins = json_object_get(stored, "plugins");
    for (void *it = json_object_iter(plugins); it != NULL;
         it = json_object_iter_next(plugins, it)) {
        const json_t *config =
            json_object_get(json_object_get(wanted, "plugins"), json_object_iter_key(it));
        const json_t *meta = json_object_get(json_object_iter_value(it), "_meta");
        if (config == NULL || (meta != NULL && json_object_get(config, "_meta") == NULL)) {
            return false;
        }
    }
    return sync_json_contains(stored, wanted);
}

static int apisix_scan_kind(const struct admin_api *api,
                            const char *kind,
                            sync_visit_fn *visit,
                            void *arg,
                            struct errmsg *e)
{
    for (unsigned page = 1; page <= SYNC_OBJECTS_MAX / APISIX_PAGE_SIZE; page++) {
        json_t *response = NULL;
        int rc = admin_api_call(api, "GET", NULL, &response, e, ADMIN "%s?page=%u&page_size=%d",
                                kind, page, APISIX_PAGE_SIZE);
        const json_t *list = json_object_get(response, "list");
        const size_t n = json_array_size(list);
        const long long total = answer_int(response, "total");
        for (size_t i = 0; rc == 0 && i < n; i++) {
            char key[APISIX_KEY_SIZE];
            json_t *object = json_object_get(json_array_get(list, i), "value");
            rc = apisix_key(kind, object, key) ? visit(arg, key, object, e) : 0;
        }
        json_decref(response);
        if (rc != 0 || n != APISIX_PAGE_SIZE || (long long)page * APISIX_PAGE_SIZE >= total) {
            return rc;
        }
    }
    return err_set(e, E_TOOBIG, "the gateway has more than %d %s", SYNC_OBJECTS_MAX, kind);
}

static int apisix_scan(const struct admin_api *api,
                       sync_visit_fn *visit,
                       void *arg,
                       struct errmsg *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < sizeof kinds / sizeof kinds[0]; i++) {
        rc = apisix_scan_kind(api, kinds[i], visit, arg, e);
    }
    return rc;
}

static int apisix_read(const struct admin_api *api,
                       const char *key,
                       json_t **stored,
                       struct errmsg *e)
{
    json_t *response = NULL;
    int rc = admin_api_call(api, "GET", NULL, &response, e, ADMIN "%s", key);
    *stored = json_incref(json_object_get(response, "value"));
    json_decref(response);
    if (rc == 0 && !json_is_object(*stored)) {
        rc = err_set(e, E_PROTO, "the Admin API returned no value for %s", key);
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

static int apisix_remove(const struct admin_api *api,
                         const char *key,
                         json_t *stored,
                         struct errmsg *e)
{
    (void)stored;
    const int rc = admin_api_call(api, "DELETE", NULL, NULL, e, ADMIN "%s", key);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* Limit the harm of a rejected update: an upstream still gets its instances, and a route that now
 * requires authentication does not stay open. Errors are left to the next attempt. */
static void apisix_after_rejection(const struct admin_api *api,
                                   const char *key,
                                   json_t *wanted,
                                   json_t *stored)
{
    struct errmsg ignored;
    json_t *nodes = json_object_get(wanted, "nodes");
    if (apisix_is_route(key)) {
        if (apisix_is_open(stored) && !apisix_is_open(wanted)) {
            (void)apisix_remove(api, key, stored, &ignored);
        }
    } else if (nodes != NULL && !sync_json_contains(json_object_get(stored, "nodes"), nodes) &&
               json_object_set(stored, "nodes", nodes) == 0) {
        (void)json_object_del(stored, "create_time"); /* APISIX sets both itself */
        (void)json_object_del(stored, "update_time");
        (void)json_object_del(json_object_get(stored, "labels"), HASH_LABEL);
        (void)admin_api_call(api, "PUT", stored, NULL, &ignored, ADMIN "%s", key);
    }
}

static int apisix_write(const struct admin_api *api,
                        const char *key,
                        json_t *wanted,
                        json_t *stored,
                        struct errmsg *e)
{
    const int rc = admin_api_call(api, "PUT", wanted, NULL, e, ADMIN "%s", key);
    if (rc == E_INVAL && stored != NULL) {
        apisix_after_rejection(api, key, wanted, stored);
    }
    return rc;
}

const struct sync_driver sync_apisix = {
    .name = "apisix",
    .default_url = "http://127.0.0.1:9180",
    .key_header = "X-API-KEY",
    .connect = apisix_connect,
    .split = apisix_split,
    .stage = apisix_stage,
    .service = apisix_service,
    .owns = apisix_owns,
    .matches = apisix_matches,
    .scan = apisix_scan,
    .read = apisix_read,
    .write = apisix_write,
    .remove = apisix_remove,
};
