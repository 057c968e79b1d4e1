/* The driver for APISIX 3 in etcd mode. Its objects are upstreams and routes.
 *
 * The label OWNER_LABEL marks an object as ours. APISIX_HASH_LABEL has a hash of the wanted form,
 * because a setting that was removed from it cannot be told from a default that APISIX added.
 *
 * The driver keeps these facts:
 *   auth_by        the plugin that protects routes
 *   adds_defaults  whether APISIX stores schema defaults, as versions up to 3.13 do
 *   echoes         see apisix_echo.h
 *   foreign        a set of the keys of wanted upstreams that belong to another owner */
#include <poll.h>
#include <stdio.h>

#include "base/vector.h"
#include "cli/object.h"
#include "cli/sync/apisix_echo.h"
#include "cli/sync/sync_driver.h"

#define OWNER_LABEL "rollcall_owner"
#define ADMIN "/apisix/admin/"

enum { APISIX_ID_MAX = 64, APISIX_KEY_SIZE = APISIX_ID_MAX + 16 };

/* An open route is written last and removed first, so that it never receives the requests of a
 * protected route that is missing. Likewise, a fallback route exists only together with its route.
 */
enum apisix_stage { STAGE_UPSTREAM, STAGE_PROTECTED_ROUTE, STAGE_FALLBACK, STAGE_OPEN_ROUTE };

static const char *const kinds[] = {"upstreams", "routes"};

static const char *apisix_label(const json_t *object, const char *name)
{
    return object_str(json_object_get(object, "labels"), name);
}

static bool apisix_is_route(const char *key)
{
    return slice_starts(slice_str(key), SLICE_LIT("routes/"));
}

/* The fallback of a protected route, and the routes of the -merge file, lack this label. */
static bool apisix_is_generated(const json_t *route)
{
    return apisix_label(route, "rollcall_auth")[0] != '\0';
}

static bool apisix_is_fallback(const json_t *route)
{
    const json_t *nodes = json_object_get(json_object_get(route, "upstream"), "nodes");
    return !apisix_is_generated(route) && nodes != NULL &&
           json_array_size(nodes) + json_object_size(nodes) == 0;
}

/* Return the member of @response that has the name @v3, or @v2 with `admin_api_version: v2`. */
static json_t *apisix_payload(const json_t *response, const char *v3, const char *v2)
{
    const json_t *node = json_object_get(response, "node");
    return node != NULL ? json_object_get(node, v2) : json_object_get(response, v3);
}

/* Return the items of a list response, or NULL. An empty list can be an object. */
static json_t *apisix_items(const json_t *response)
{
    json_t *list = apisix_payload(response, "list", "nodes");
    const bool empty = json_is_object(list) && json_object_size(list) == 0;
    return json_is_array(list) || empty ? list : NULL;
}

/* Write the key of @object. Returns false if it has no valid ID. */
static bool apisix_key(const char *kind, const json_t *object, char key[APISIX_KEY_SIZE])
{
    static const char id_chars[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    const char *id = object_str(object, "id");
    if (json_is_integer(json_object_get(object, "id"))) {
        (void)snprintf(key, APISIX_KEY_SIZE, "%s/%lld", kind, object_int(object, "id"));
        return true;
    }
    (void)snprintf(key, APISIX_KEY_SIZE, "%s/%s", kind, id);
    const size_t length = strlen(id);
    return length <= APISIX_ID_MAX && strspn(id, id_chars) == length && strspn(id, ".") < length;
}

static int apisix_connect(struct admin_api *api, const char **format, struct errmsg *e)
{
    json_t *page = NULL;
    api->probe = ADMIN "upstreams?page=1&page_size=10";
    int rc = admin_api_call(api, "GET", NULL, &page, e, "%s", api->probe);
    if (rc == E_NOTFOUND || rc == E_INVAL) {
        err_prefix(e, "-admin-url must be the Admin API of APISIX in etcd mode");
        rc = E_UNSUPPORTED;
    } else if (rc == 0 && apisix_items(page) == NULL) {
        rc = err_set(e, E_UNSUPPORTED, "the response is not a list of APISIX; check -admin-url");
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
                    json_object_set_new(labels, APISIX_HASH_LABEL, json_string(hash)) == 0 &&
                    json_object_set(objects, key, object) == 0;
    return ok ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static int apisix_split(const struct admin_api *api,
                        json_t *config,
                        json_t *objects,
                        struct errmsg *e)
{
    int rc = 0;
    if (json_object_set(api->facts, "auth_by", json_object_get(config, "auth_by")) == 0) {
        (void)json_object_del(config, "auth_by"); /* it is present */
    }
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
    if (rc == 0) {
        apisix_echo_prune(api, objects);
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
    return apisix_is_open(object)       ? STAGE_OPEN_ROUTE
           : apisix_is_fallback(object) ? STAGE_FALLBACK
                                        : STAGE_PROTECTED_ROUTE;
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

/* Record whether APISIX added defaults to @stored, the stored form of @wanted. The version is no
 * reliable sign, because `enable_server_tokens: false` hides it. */
static void apisix_note_defaults(const struct admin_api *api,
                                 bool is_route,
                                 const json_t *wanted,
                                 const json_t *stored)
{
    const char *probe = is_route ? "status" : "pass_host";
    if (json_is_object(stored) && json_object_get(wanted, probe) == NULL) {
        /* Without memory, the previous fact stays. */
        (void)json_object_set(api->facts, "adds_defaults",
                              json_boolean(json_object_get(stored, probe) != NULL));
    }
}

/* Return true if the plugin @stored runs under the same conditions as @wanted. */
static bool apisix_same_meta(const json_t *wanted, const json_t *stored)
{
    json_t *ours = json_object_get(wanted, "_meta");
    json_t *theirs = json_object_get(stored, "_meta");
    return theirs == NULL || (ours != NULL && sync_json_contains(ours, theirs));
}

/* Return true if @stored, the top-level member @name, has an addition that cannot be a default. */
static bool apisix_has_addition(const char *name, const json_t *wanted, json_t *stored)
{
    if (strcmp(name, "labels") == 0) {
        return json_object_size(stored) != json_object_size(wanted);
    }
    for (void *it = json_object_iter(stored); strcmp(name, "plugins") == 0 && it != NULL;
         it = json_object_iter_next(stored, it)) {
        const json_t *config = json_object_get(wanted, json_object_iter_key(it));
        if (config == NULL || !apisix_same_meta(config, json_object_iter_value(it))) {
            return true;
        }
    }
    for (size_t i = 0; strcmp(name, "nodes") == 0 && i < json_array_size(stored); i++) {
        if (object_int(json_array_get(stored, i), "priority") !=
            object_int(json_array_get(wanted, i), "priority")) {
            return true;
        }
    }
    return false;
}

static bool apisix_same_object(const struct admin_api *api, json_t *wanted, json_t *stored)
{
    if (!sync_json_contains(stored, wanted)) {
        return false;
    }
    /* An object without defaults proves a new version. One with defaults may predate an upgrade. */
    if (json_object_get(api->facts, "adds_defaults") == NULL &&
        json_object_get(stored, "status") == NULL && json_object_get(stored, "pass_host") == NULL) {
        apisix_note_defaults(api, true, wanted, stored);
    }
    const bool exact = json_is_false(json_object_get(api->facts, "adds_defaults"));
    for (void *it = json_object_iter(stored); it != NULL; it = json_object_iter_next(stored, it)) {
        const char *name = json_object_iter_key(it);
        json_t *ours = json_object_get(wanted, name);
        json_t *theirs = json_object_iter_value(it);
        if (ours == NULL) {
            if (!apisix_is_default(name, theirs)) {
                return false;
            }
        } else if (exact ? !sync_json_contains(ours, theirs)
                         : apisix_has_addition(name, ours, theirs)) {
            return false;
        }
    }
    return true;
}

static bool apisix_matches(const struct admin_api *api, json_t *wanted, json_t *stored)
{
    if (apisix_same_object(api, wanted, stored)) {
        return true;
    }
    json_t *original = apisix_echo_revert(api, wanted, stored);
    const bool same = apisix_same_object(api, wanted, original);
    json_decref(original);
    return same;
}

/* The list is not paged, because a deletion between two pages would hide another object. */
static int apisix_scan_kind(const struct admin_api *api,
                            const char *kind,
                            sync_visit_fn *visit,
                            void *arg,
                            struct errmsg *e)
{
    json_t *response = NULL;
    int rc = admin_api_call(api, "GET", NULL, &response, e, ADMIN "%s?label=" OWNER_LABEL, kind);
    const json_t *list = apisix_items(response);
    if (rc == 0 && list == NULL) {
        rc = err_set(e, E_PROTO, "the Admin API returned no list of %s", kind);
    }
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
        char key[APISIX_KEY_SIZE];
        json_t *object = json_object_get(json_array_get(list, i), "value");
        rc = apisix_key(kind, object, key) ? visit(arg, key, object, e) : 0;
    }
    json_decref(response);
    return rc;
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

static int apisix_note_owner(const struct admin_api *api,
                             const char *key,
                             const json_t *stored,
                             struct errmsg *e)
{
    if (stored == NULL || apisix_owns(api, stored)) {
        (void)json_object_del(json_object_get(api->facts, "foreign"), key); /* usually absent */
        return 0;
    }
    if (json_object_get(api->facts, "foreign") == NULL) {
        (void)json_object_set_new(api->facts, "foreign", json_object()); /* checked below */
    }
    return json_object_set(json_object_get(api->facts, "foreign"), key, json_true()) == 0
               ? 0
               : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static int apisix_read(const struct admin_api *api,
                       const char *key,
                       json_t **stored,
                       struct errmsg *e)
{
    json_t *response = NULL;
    int rc = admin_api_call(api, "GET", NULL, &response, e, ADMIN "%s", key);
    *stored = json_incref(apisix_payload(response, "value", "value"));
    json_decref(response);
    if (rc == 0 && !json_is_object(*stored)) {
        rc = err_set(e, E_PROTO, "the Admin API returned no value for %s", key);
    }
    rc = rc == E_NOTFOUND ? 0 : rc;
    return rc == 0 && !apisix_is_route(key) ? apisix_note_owner(api, key, *stored, e) : rc;
}

/* APISIX checks the references to an upstream in a cache, which can still have a deleted route. */
static int apisix_delete(const struct admin_api *api, const char *key, struct errmsg *e)
{
    enum { PAUSE_MIN_MS = 20, PAUSE_MAX_MS = 160 };
    for (int pause_ms = PAUSE_MIN_MS;; pause_ms *= 2) {
        const int rc = admin_api_call(api, "DELETE", NULL, NULL, e, ADMIN "%s", key);
        if (rc != E_INVAL || pause_ms > PAUSE_MAX_MS || strstr(e->text, "still using") == NULL) {
            return rc == E_NOTFOUND ? 0 : rc;
        }
        (void)poll(NULL, 0, pause_ms); /* waking early is harmless */
    }
}

/* Return the scopes in the configuration of an authentication plugin, or NULL. */
static const json_t *apisix_scopes(const json_t *config)
{
    const json_t *required = json_object_get(config, "required_scopes");
    return required != NULL
               ? required
               : json_object_get(json_object_get(config, "extra_headers"), "X-Rollcall-Scopes");
}

/* Return true if @wanted requires authentication, and @stored lacks the plugin that enforces it, or
 * has other scopes. */
static bool apisix_is_exposed(const struct admin_api *api,
                              const json_t *wanted,
                              const json_t *stored)
{
    if (strcmp(apisix_label(wanted, "rollcall_auth"), "required") != 0) {
        return false;
    }
    const json_t *plugins = json_object_get(wanted, "plugins");
    const char *name = object_str(api->facts, "auth_by");
    name = json_object_get(plugins, name) != NULL ? name : "fault-injection";
    json_t *ours = json_object_get(plugins, name);
    json_t *theirs = json_object_get(json_object_get(stored, "plugins"), name);
    const json_t *scopes = apisix_scopes(ours);
    return ours != NULL && (theirs == NULL || !apisix_same_meta(ours, theirs) ||
                            (scopes != NULL && !json_equal(scopes, apisix_scopes(theirs))));
}

static bool apisix_has_foreign_upstream(const struct admin_api *api, const json_t *route)
{
    char key[APISIX_KEY_SIZE];
    (void)snprintf(key, sizeof key, "upstreams/%s", object_str(route, "upstream_id"));
    return apisix_is_generated(route) &&
           json_object_get(json_object_get(api->facts, "foreign"), key) != NULL;
}

/* Write @base with the member @name of @wanted, unless @base has that value. The result has no
 * hash, so that it matches no wanted form. */
static int apisix_write_member(const struct admin_api *api,
                               const char *key,
                               const char *name,
                               const json_t *wanted,
                               json_t *base,
                               struct errmsg *e)
{
    json_t *value = json_object_get(wanted, name);
    if (value == NULL || (sync_json_contains(json_object_get(base, name), value) &&
                          !apisix_has_addition(name, value, json_object_get(base, name)))) {
        return 0;
    }
    if (json_object_set(base, name, value) != 0) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    (void)json_object_del(base, "create_time"); /* APISIX rejects both */
    (void)json_object_del(base, "update_time");
    (void)json_object_del(json_object_get(base, "labels"), APISIX_HASH_LABEL);
    return admin_api_call(api, "PUT", base, NULL, e, ADMIN "%s", key);
}

/* Return a new upstream that connects like @wanted, without its other settings, or NULL. */
static json_t *apisix_plain_upstream(const struct admin_api *api, const json_t *wanted)
{
    json_t *plain = json_pack("{sssO*s{ss}}", "type", "roundrobin", "scheme",
                              json_object_get(wanted, "scheme"), "labels", OWNER_LABEL, api->owner);
    if (json_is_true(json_object_get(json_object_get(wanted, "tls"), "verify")) &&
        json_object_update_new(
            plain, json_pack("{s{sb}sssO*}", "tls", "verify", true, "pass_host", "rewrite",
                             "upstream_host", json_object_get(wanted, "upstream_host"))) != 0) {
        json_decref(plain);
        return NULL;
    }
    return plain;
}

/* Limit the harm of a rejected write. An upstream still gets its instances, a route still follows
 * its service to another upstream, and a protected route does not stay open. */
static int apisix_after_rejection(const struct admin_api *api,
                                  const char *key,
                                  const json_t *wanted,
                                  json_t *stored,
                                  struct errmsg *e)
{
    if (!apisix_is_route(key)) {
        json_t *base = stored != NULL ? json_incref(stored) : apisix_plain_upstream(api, wanted);
        const int rc = apisix_write_member(api, key, "nodes", wanted, base, e);
        json_decref(base);
        return rc;
    }
    if (stored == NULL || !apisix_is_generated(wanted)) {
        return 0;
    }
    if (apisix_is_exposed(api, wanted, stored)) {
        return apisix_delete(api, key, e); /* its fallback route returns 503 */
    }
    return apisix_has_foreign_upstream(api, wanted)
               ? 0
               : apisix_write_member(api, key, "upstream_id", wanted, stored, e);
}

/* APISIX returns 400 if it cannot read a referenced object. The reason ends with "[ID]: ERROR" or
 * with etcd's status for an outage, and with "[ID], REASON" for a missing or unsuitable object. */
static bool apisix_is_etcd_error(const char *text)
{
    const char *reason = strstr(text, "(failed to fetch ");
    const struct slice end = slice_str(reason != NULL ? strchr(reason, ']') : NULL);
    return slice_starts(end, SLICE_LIT("]: ")) ||
           slice_starts(end, SLICE_LIT("], response code: 5"));
}

static int apisix_put_object(const struct admin_api *api,
                             const char *key,
                             json_t *wanted,
                             struct errmsg *e)
{
    if (apisix_has_foreign_upstream(api, wanted)) {
        return err_set(e, E_INVAL, "%s does not own the upstream %s", api->owner,
                       object_str(wanted, "upstream_id"));
    }
    json_t *response = NULL;
    const int rc = admin_api_call(api, "PUT", wanted, &response, e, ADMIN "%s", key);
    json_t *echo = apisix_payload(response, "value", "value");
    apisix_note_defaults(api, apisix_is_route(key), wanted, echo);
    if (json_is_object(echo) && !apisix_same_object(api, wanted, echo)) {
        apisix_echo_record(api, wanted, echo);
    }
    json_decref(response);
    if (rc == E_INVAL && apisix_is_etcd_error(e->text)) {
        return E_IO;
    }
    return rc == E_NOTFOUND ? E_INVAL : rc;
}

static int apisix_write(const struct admin_api *api,
                        const char *key,
                        json_t *wanted,
                        json_t *stored,
                        struct errmsg *e)
{
    const int rc = apisix_put_object(api, key, wanted, e);
    if (rc != E_INVAL) {
        return rc;
    }
    struct errmsg second;
    const int second_rc = apisix_after_rejection(api, key, wanted, stored, &second);
    if (second_rc != 0 && second_rc != E_INVAL && second_rc != E_NOTFOUND) {
        *e = second;
        return second_rc;
    }
    return rc;
}

/* An upstream that the operator's own route uses cannot be deleted. It loses its instances instead,
 * because other services may get their addresses. */
static int apisix_remove(const struct admin_api *api,
                         const char *key,
                         json_t *stored,
                         struct errmsg *e)
{
    const int rc = apisix_delete(api, key, e);
    if (rc == E_INVAL && json_object_get(stored, "nodes") != NULL) {
        struct errmsg ignored; /* the deletion is retried */
        json_t *empty = json_pack("{s[]}", "nodes");
        (void)apisix_write_member(api, key, "nodes", empty, stored, &ignored);
        json_decref(empty);
    }
    return rc;
}

/* ---- transitions (sync_order.h) ---- */

/* Each worker applies the changes of routes and of upstreams separately, within milliseconds. */
static json_int_t apisix_loading_ms(const struct admin_api *api)
{
    enum { LOADING_MS = 100 };
    (void)api;
    return LOADING_MS;
}

/* While etcd fails, a worker retries each kind of object separately, and doubles its pauses. It
 * then pauses for up to 1.5 times `resync_delay`, whose default is 5 s. */
static uint64_t apisix_recovery_ms(uint64_t outage_ms)
{
    enum { FIRST_PAUSE_MS = 1000, LAST_PAUSE_MS = 32000, RESYNC_MS = 7500 };
    return MIN(outage_ms + FIRST_PAUSE_MS, (uint64_t)LAST_PAUSE_MS) + RESYNC_MS;
}

/* Return a new array of the scopes that @route requires, or NULL without memory. */
static json_t *apisix_scope_list(const struct admin_api *api, const json_t *route)
{
    const json_t *scopes = apisix_scopes(
        json_object_get(json_object_get(route, "plugins"), object_str(api->facts, "auth_by")));
    json_t *list = json_is_array(scopes) ? json_deep_copy(scopes) : json_array();
    for (const char *text = json_string_value(scopes); text != NULL && *text != '\0';) {
        const size_t length = strcspn(text, ", ");
        if (json_array_append_new(list, json_stringn(text, length)) != 0) {
            json_decref(list);
            return NULL;
        }
        text += length + strspn(text + length, ", ");
    }
    return list;
}

static json_t *apisix_describe(const struct admin_api *api, const json_t *route)
{
    const char *first = json_string_value(json_array_get(json_object_get(route, "uris"), 0));
    const char *uri = first != NULL ? first : object_str(route, "uri");
    const json_t *plugins = json_object_get(route, "plugins");
    return json_pack("{sIss%sbsbso}", "priority", object_int(route, "priority"), "prefix", uri,
                     strcspn(uri, ":*"), "blocker", !apisix_is_generated(route), "denies",
                     !apisix_is_open(route) && json_object_get(plugins, "fault-injection") != NULL,
                     "scopes", apisix_scope_list(api, route));
}

/* Each protected route has a fallback route that returns 503, so its deletion blocks it. A fallback
 * that is not stored yet is written before the instances, or stops the transition. */
static int apisix_block(const struct admin_api *api,
                        const char *key,
                        json_t *form,
                        json_t *stored,
                        struct errmsg *e)
{
    if (!apisix_is_generated(form)) {
        return apisix_is_fallback(form) ? err_set(e, E_INVAL, "a fallback route cannot be replaced")
                                        : 0;
    }
    return apisix_owns(api, stored) ? apisix_delete(api, key, e) : 0;
}

/* The fallback route gets a copy too, which blocks the requests if this route has none. */
static int apisix_copy(const struct admin_api *api,
                       const char *key,
                       json_t *stored,
                       bool blocks,
                       struct errmsg *e)
{
    if (blocks) {
        return 0;
    }
    json_t *copy = json_copy(stored);
    const char *const assigned[] = {"id", "create_time", "update_time"};
    for (size_t i = 0; i < sizeof assigned / sizeof assigned[0]; i++) {
        (void)json_object_del(copy, assigned[i]); /* it may be absent */
    }
    const int rc = copy != NULL ? admin_api_call(api, "PUT", copy, NULL, e, ADMIN "%s", key)
                                : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    json_decref(copy);
    return rc == E_NOTFOUND ? E_INVAL : rc;
}

const struct sync_driver sync_apisix = {
    .name = "apisix",
    .default_url = "http://127.0.0.1:9180",
    .key_header = "X-API-KEY",
    .open_route_stage = STAGE_OPEN_ROUTE,
    .route_conditions = (const char *const[]){"uri", "uris", "vars", "methods", "hosts", NULL},
    .instances = "nodes",
    .upstream_reference = "upstream_id",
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
    .loading_ms = apisix_loading_ms,
    .recovery_ms = apisix_recovery_ms,
    .describe = apisix_describe,
    .block = apisix_block,
    .copy = apisix_copy,
};
