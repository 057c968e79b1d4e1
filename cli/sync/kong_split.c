/* Converts Kong's declarative configuration to the wanted objects. Makes no request.
 *
 * Each route refers to a Kong service that has its access plugins, and those of its declared
 * service. A declared service "web" thus becomes "web" for routes without access plugins, and
 * "web..pHASH" for each set of them. A change of an access plugin moves routes to a new service. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/vector.h"
#include "cli/object.h"
#include "cli/sync/sync_kong.h"

#define HASH_TAG "rollcall_hash:"

enum { TARGET_SIZE = 320, TARGET_WEIGHT_DEFAULT = 100, TARGET_WEIGHT_MAX = 65535 };

struct split {
    const struct admin_api *api;
    json_t *objects;  /* by key */
    json_t *by_id;    /* the same objects */
    json_t *declared; /* the declared services, by name and by the ID of each variant */
    json_int_t plugins;
    struct errmsg *e;
};

/* Return false for the plugins that may be missing for a moment. They stay where they are declared,
 * so that rate limits count for each route. An unknown plugin may control access. */
bool kong_is_access_plugin(const char *name)
{
    static const char *const others[] = {
        "correlation-id", "cors",          "datadog",    "file-log",      "http-log",
        "loggly",         "opentelemetry", "prometheus", "rate-limiting", "response-ratelimiting",
        "statsd",         "syslog",        "tcp-log",    "udp-log",       "zipkin"};
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        if (strcmp(name, others[i]) == 0) {
            return false;
        }
    }
    return true;
}

static int kong_get_list(const struct split *s,
                         const json_t *parent,
                         const char *name,
                         json_t **list)
{
    *list = json_object_get(parent, name);
    if (*list != NULL && !json_is_null(*list) && !json_is_array(*list)) {
        return err_set(s->e, E_INVAL, "\"%s\" in the -merge file must be an array", name);
    }
    return 0;
}

static int kong_check_name(const struct split *s, const char *collection, const json_t *entity)
{
    if (!kong_is_name(object_str(entity, "name"))) {
        return err_set(s->e, E_INVAL,
                       "each entry of \"%s\" needs a \"name\" of at most %d letters, digits and "
                       "-_.~, not \"%.64s\"",
                       collection, KONG_NAME_MAX, object_str(entity, "name"));
    }
    return 0;
}

static int defined_twice(const struct split *s, const char *collection, const char *name)
{
    return err_set(s->e, E_INVAL, "%s/%.200s is defined twice; change its name in the -merge file",
                   collection, name);
}

/* Return a new entity like @declared, with its ID and our tags, or NULL without memory. */
static json_t *labeled_entity(const struct split *s, json_t *declared, const char *id)
{
    char hash[SYNC_HASH_SIZE];
    json_t *entity = kong_entity_of(declared);
    if (json_object_set_new(entity, "id", json_string(id)) != 0 ||
        sync_json_hash(entity, hash) != 0 || !kong_add_tag(entity, KONG_OWNER_TAG, s->api->owner) ||
        !kong_add_tag(entity, HASH_TAG, hash)) {
        json_decref(entity);
        return NULL;
    }
    return entity;
}

/* Return the new list of children for the map @declared, or NULL without memory. */
static json_t *labeled_children(const struct split *s,
                                const struct kong_kind *kind,
                                const char *parent_id,
                                json_t *declared)
{
    json_t *by_id = json_object();
    bool ok = by_id != NULL;
    for (void *it = json_object_iter(declared); ok && it != NULL;
         it = json_object_iter_next(declared, it)) {
        char id[KONG_ID_SIZE];
        kong_derive_id(s->api, parent_id, json_object_iter_key(it), id);
        json_t *child = labeled_entity(s, json_object_iter_value(it), id);
        (void)json_object_del(child, "route"); /* both are usually absent */
        (void)json_object_del(child, "service");
        ok = json_object_set_new(by_id, id, child) == 0 &&
             json_object_set_new(child, kind->reference, json_pack("{ss}", "id", parent_id)) == 0;
    }
    json_t *children = ok ? kong_sorted_values(by_id) : NULL;
    json_decref(by_id);
    return children;
}

/* Add the object for the entity @declared and the map @children. */
static int kong_add_object(struct split *s,
                           const struct kong_kind *kind,
                           json_t *declared,
                           json_t *children)
{
    char id[KONG_ID_SIZE];
    char key[KONG_KEY_SIZE];
    const char *name = object_str(declared, "name");
    if (kong_check_name(s, kind->collection, declared) != 0) {
        return E_INVAL;
    }
    kong_derive_id(s->api, kind->collection, name, id);
    (void)snprintf(key, sizeof key, "%s/%s", kind->collection, name);
    if (json_object_get(s->objects, key) != NULL) {
        return defined_twice(s, kind->collection, name);
    }
    s->plugins += kind != &kong_upstreams ? (json_int_t)json_object_size(children) : 0;
    json_t *object = labeled_entity(s, declared, id);
    const bool ok =
        json_object_set_new(s->objects, key, object) == 0 &&
        json_object_set(s->by_id, id, object) == 0 &&
        json_object_set_new(object, "collection", json_string(kind->collection)) == 0 &&
        json_object_set_new(object, kind->children, labeled_children(s, kind, id, children)) == 0;
    return ok ? 0 : kong_no_memory(s->e);
}

/* ---- upstreams ---- */

/* Write @target as Kong stores it: with a port, and with all digits of an IPv6 address. */
static void normalize_target(const char *target, char out[TARGET_SIZE])
{
    char host[INET6_ADDRSTRLEN];
    unsigned char ip[16];
    const char *end = target[0] == '[' ? strchr(target, ']') : NULL;
    if (end != NULL) {
        (void)snprintf(host, sizeof host, "%.*s", (int)(end - target - 1), target + 1);
    }
    if (end == NULL || inet_pton(AF_INET6, host, ip) != 1) {
        (void)snprintf(out, TARGET_SIZE, "%s%s", target,
                       strchr(target, ':') != NULL ? "" : ":8000");
        return;
    }
    size_t length = 0;
    for (size_t i = 0; i < sizeof ip; i += 2) {
        length += (size_t)snprintf(out + length, TARGET_SIZE - length, "%c%02x%02x",
                                   i == 0 ? '[' : ':', ip[i], ip[i + 1]);
    }
    (void)snprintf(out + length, TARGET_SIZE - length, "]%s", end[1] != '\0' ? end + 1 : ":8000");
}

static json_int_t target_weight(const json_t *target)
{
    const json_t *weight = json_object_get(target, "weight");
    const json_int_t value = weight != NULL ? json_integer_value(weight) : TARGET_WEIGHT_DEFAULT;
    return MIN(MAX(value, 0), TARGET_WEIGHT_MAX);
}

/* Add @target to the map @targets. Two spellings of one address become one target. */
static int kong_add_target(const struct split *s, json_t *targets, json_t *target)
{
    char address[TARGET_SIZE];
    const char *declared = object_str(target, "target");
    if (declared[0] == '\0' || strlen(declared) >= TARGET_SIZE - strlen(":8000")) {
        return err_set(s->e, E_INVAL, "each entry of \"targets\" needs a \"target\": HOST:PORT");
    }
    normalize_target(declared, address);
    const json_t *earlier = json_object_get(targets, address);
    bool ok = json_object_set_new(target, "target", json_string(address)) == 0;
    if (ok && earlier != NULL) {
        const json_int_t sum = target_weight(earlier) + target_weight(target);
        ok = json_object_set_new(target, "weight", json_integer(MIN(sum, TARGET_WEIGHT_MAX))) == 0;
    }
    return ok && json_object_set(targets, address, target) == 0 ? 0 : kong_no_memory(s->e);
}

static int add_upstream(struct split *s, json_t *upstream)
{
    json_t *list = NULL;
    json_t *targets = json_object();
    int rc = kong_get_list(s, upstream, "targets", &list);
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
        rc = kong_add_target(s, targets, json_array_get(list, i));
    }
    /* Kong makes the same change. */
    const char *hash_on = object_str(upstream, "hash_on");
    if (rc == 0 && hash_on[0] != '\0' && strcmp(hash_on, "none") != 0 &&
        json_object_set_new(upstream, "algorithm", json_string("consistent-hashing")) != 0) {
        rc = kong_no_memory(s->e);
    }
    rc = rc == 0 ? kong_add_object(s, &kong_upstreams, upstream, targets) : rc;
    json_decref(targets);
    return rc;
}

/* ---- services and routes ---- */

/* Fill @sets, which the caller releases with plugin_sets_fini() in any case. */
static int plugin_sets_init(const struct split *s, const json_t *entity, struct plugin_sets *sets)
{
    json_t *list = NULL;
    *sets = (struct plugin_sets){json_object(), json_object()};
    int rc = sets->access != NULL && sets->others != NULL
                 ? kong_get_list(s, entity, "plugins", &list)
                 : kong_no_memory(s->e);
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
        json_t *plugin = json_array_get(list, i);
        const char *name = json_string_value(json_object_get(plugin, "name"));
        (void)json_object_del(plugin, "instance_name"); /* unique in Kong, but variants copy it */
        json_t *set = name != NULL && kong_is_access_plugin(name) ? sets->access : sets->others;
        if (name == NULL || json_object_get(set, name) != NULL) {
            rc = err_set(s->e, E_INVAL, "each plugin of %.200s needs a different \"name\"",
                         object_str(entity, "name"));
        } else if (json_object_set(set, name, plugin) != 0) {
            rc = kong_no_memory(s->e);
        }
    }
    return rc;
}

static void plugin_sets_fini(struct plugin_sets *sets)
{
    json_decref(sets->access);
    json_decref(sets->others);
}

/* Add the access plugins of a service to those of its route. As in Kong, an enabled plugin of the
 * route takes precedence. Returns false without memory. */
static bool inherit_plugins(json_t *of_route, json_t *of_service)
{
    for (void *it = json_object_iter(of_service); it != NULL;
         it = json_object_iter_next(of_service, it)) {
        const json_t *own = json_object_get(of_route, json_object_iter_key(it));
        if ((own == NULL || json_is_false(json_object_get(own, "enabled"))) &&
            json_object_set(of_route, json_object_iter_key(it), json_object_iter_value(it)) != 0) {
            return false;
        }
    }
    return true;
}

/* Add the variant of @service that has the plugins @access and @others, and write its ID. */
static int add_variant(struct split *s,
                       json_t *service,
                       json_t *access,
                       json_t *others,
                       char id[KONG_ID_SIZE])
{
    char name[KONG_KEY_SIZE];
    char hash[SYNC_HASH_SIZE] = "";
    if (json_object_size(access) > 0 && sync_json_hash(access, hash) != 0) {
        return kong_no_memory(s->e);
    }
    (void)snprintf(name, sizeof name, "%s%s%s", object_str(service, "name"),
                   hash[0] != '\0' ? "..p" : "", hash);
    kong_derive_id(s->api, kong_services.collection, name, id);
    const json_t *source = json_object_get(s->declared, id);
    if (source != NULL) {
        return source == service ? 0 : defined_twice(s, kong_services.collection, name);
    }
    json_t *variant = kong_entity_of(service);
    json_t *plugins = json_object();
    (void)json_object_del(variant, "routes"); /* it may be absent */
    const bool ok = json_object_set_new(variant, "name", json_string(name)) == 0 &&
                    json_object_update(plugins, others) == 0 &&
                    json_object_update(plugins, access) == 0 &&
                    json_object_set(s->declared, id, service) == 0;
    const int rc = ok ? kong_add_object(s, &kong_services, variant, plugins) : kong_no_memory(s->e);
    json_decref(plugins);
    json_decref(variant);
    return rc;
}

/* Give a route of the -merge file the tags that a generated route has. */
static bool tag_own_route(json_t *route, const json_t *service, const json_t *access)
{
    if (kong_find_tag(route, KONG_AUTH_TAG) != NULL) {
        return true;
    }
    const size_t rewrites = json_object_get(access, "request-transformer") != NULL ? 1 : 0;
    return kong_add_tag(route, KONG_AUTH_TAG,
                        json_object_size(access) > rewrites ? "required" : "none") &&
           kong_add_tag(route, KONG_SERVICE_TAG, object_str(service, "name"));
}

static int kong_add_route(struct split *s,
                          json_t *service,
                          const struct plugin_sets *of_service,
                          json_t *route,
                          const json_t *original)
{
    char service_id[KONG_ID_SIZE];
    struct plugin_sets own;
    int rc = plugin_sets_init(s, route, &own);
    rc = rc == 0 ? kong_check_name(s, kong_routes.collection, route) : rc;
    if (rc == 0 && !(inherit_plugins(own.access, of_service->access) &&
                     tag_own_route(route, service, own.access) &&
                     (route == original || kong_inherit(s->api, route, original, &own)))) {
        rc = kong_no_memory(s->e);
    }
    rc = rc == 0 ? add_variant(s, service, own.access, of_service->others, service_id) : rc;
    if (rc == 0 &&
        json_object_set_new(route, "service", json_pack("{ss}", "id", service_id)) != 0) {
        rc = kong_no_memory(s->e);
    }
    rc = rc == 0 ? kong_add_object(s, &kong_routes, route, own.others) : rc;
    plugin_sets_fini(&own);
    return rc;
}

/* Replace the "url" of @service with the fields that Kong stores. Kong itself converts or rejects
 * any form other than http[s]://NAME[:PORT][/PATH]. Returns false without memory. */
static bool expand_url(json_t *service)
{
    const char *url = object_str(service, "url");
    const bool https = slice_starts(slice_str(url), SLICE_LIT("https://"));
    if ((!https && !slice_starts(slice_str(url), SLICE_LIT("http://"))) ||
        strpbrk(url, "[@?#") != NULL) {
        return true;
    }
    const char *host = strstr(url, "://") + strlen("://");
    const size_t host_length = strcspn(host, ":/");
    const char *path = host + strcspn(host, "/");
    json_int_t port = https ? 443 : 80;
    if (host[host_length] == ':') {
        char *end = NULL;
        port = strtol(host + host_length + 1, &end, 10);
        if (end != path) {
            return true;
        }
    }
    json_t *fields =
        json_pack("{ss,ss%,sI,ss?}", "protocol", https ? "https" : "http", "host", host,
                  host_length, "port", port, "path", *path != '\0' ? path : NULL);
    const bool ok = json_object_update(service, fields) == 0;
    json_decref(fields);
    return ok && json_object_del(service, "url") == 0;
}

static int kong_add_service(struct split *s, json_t *service)
{
    char id[KONG_ID_SIZE];
    json_t *routes = NULL;
    struct plugin_sets own;
    int rc = plugin_sets_init(s, service, &own);
    rc = rc == 0 ? kong_check_name(s, kong_services.collection, service) : rc;
    rc = rc == 0 ? kong_get_list(s, service, "routes", &routes) : rc;
    const char *name = object_str(service, "name");
    if (rc == 0 && json_object_get(s->declared, name) != NULL) {
        rc = defined_twice(s, kong_services.collection, name);
    }
    if (rc == 0 && (json_object_set(s->declared, name, service) != 0 || !expand_url(service))) {
        rc = kong_no_memory(s->e);
    }
    if (rc == 0 && json_array_size(routes) == 0) {
        rc = add_variant(s, service, own.access, own.others, id);
    }
    const json_t *original = NULL; /* it precedes its copies */
    for (size_t i = 0; rc == 0 && i < json_array_size(routes); i++) {
        json_t *route = json_array_get(routes, i);
        original = kong_is_copy(route, original) ? original : route;
        rc = kong_add_route(s, service, &own, route, original);
    }
    plugin_sets_fini(&own);
    return rc;
}

/* ---- the document ---- */

static int add_collection(struct split *s, json_t *config, const char *name)
{
    json_t *list = NULL;
    const bool services = strcmp(name, kong_services.collection) == 0;
    if (!services && strcmp(name, kong_upstreams.collection) != 0) {
        return err_set(
            s->e, E_INVAL,
            "the -merge file can have only services, with nested routes and plugins, and "
            "upstreams; nest \"%.64s\" or create them through the Admin API",
            name);
    }
    int rc = kong_get_list(s, config, name, &list);
    for (size_t i = 0; rc == 0 && i < json_array_size(list); i++) {
        json_t *entity = json_array_get(list, i);
        rc = services ? kong_add_service(s, entity) : add_upstream(s, entity);
    }
    return rc;
}

int kong_split(const struct admin_api *api, json_t *config, json_t *objects, struct errmsg *e)
{
    struct split s = {api, objects, json_object(), json_object(), 0, e};
    int rc = 0;
    if (!slice_starts(slice_str(object_str(config, "_format_version")), SLICE_LIT("3."))) {
        rc = err_set(e, E_INVAL, "\"_format_version\" in the -merge file must be \"3.0\"");
    }
    for (void *it = json_object_iter(config); rc == 0 && it != NULL;
         it = json_object_iter_next(config, it)) {
        const char *name = json_object_iter_key(it);
        rc = name[0] == '_' ? 0 : add_collection(&s, config, name);
    }
    if (rc == 0 && (json_object_set_new(api->facts, "plugin_count", json_integer(s.plugins)) != 0 ||
                    json_object_set(api->facts, "wanted", s.by_id) != 0)) {
        rc = kong_no_memory(e);
    }
    kong_prune_delays(api);
    json_decref(s.declared);
    json_decref(s.by_id);
    return rc;
}
