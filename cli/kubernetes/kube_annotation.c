/* Metadata and routes are validated with the server's own functions, so that a transaction does not
 * fail because of them. */
#include "cli/kubernetes/kube_annotation.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/json/registration_parts.h"
#include "base/text/flags.h"
#include "base/text/suggest.h"
#include "cli/object.h"
#include "cli/sync/sync_driver.h"
#include "registry/routes/route_message.h"
#include "registry/routes/route_publish.h"

#define SPACES " \t\r\n"
#define SERVICE_PREFIX KUBE_ANNOTATION "service-"

enum {
    SERVICE_NAME_MAX = 253,
    VALUE_SIZE_MAX = 32 * 1024,
    SHARED_META_MAX = REG_META_PAIRS_MAX - 4, /* an instance adds four keys */
};

/* Returns the number in @text if it is from 1 to 65535, and otherwise 0. */
static json_int_t annotation_number(const char *text)
{
    return (json_int_t)slice_to_u64_or(slice_str(text), UINT16_MAX, 0);
}

static int annotation_sync(json_t *service, const char *value, struct errmsg *e)
{
    (void)service;
    bool selected;
    return flags_parse_bool(value, &selected) == 0
               ? 0
               : err_set(e, E_INVAL, "\"%.64s\" must be \"true\" or \"false\"", value);
}

static int annotation_name(json_t *service, const char *value, struct errmsg *e)
{
    const size_t length =
        strspn(value, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");
    if (value[length] != '\0' || length > SERVICE_NAME_MAX) {
        return err_set(e, E_INVAL, "\"%.64s\" must have at most %d letters, digits and -_.", value,
                       SERVICE_NAME_MAX);
    }
    kube_set(kube_child(service, "template"), "Service", json_string(value));
    return 0;
}

static bool annotation_is_port(const json_t *service, struct slice name)
{
    const json_t *ports = json_object_get(service, "ports");
    for (size_t i = 0; i < json_array_size(ports); i++) {
        if (slice_is(name, object_str(json_array_get(ports, i), "name"))) {
            return true;
        }
    }
    return false;
}

static int annotation_port(json_t *service, const char *value, struct errmsg *e)
{
    if (annotation_is_port(service, slice_str(value))) {
        kube_set(service, "port", json_string(value));
        return 0;
    }
    if (annotation_number(value) == 0) {
        return err_set(e, E_INVAL,
                       "\"%.64s\" must be the name of one of the Service's ports, or a port number",
                       value);
    }
    kube_set(service, "port", json_integer(annotation_number(value)));
    return 0;
}

static int annotation_weight(json_t *service, const char *value, struct errmsg *e)
{
    if (annotation_number(value) == 0) {
        return err_set(e, E_INVAL, "\"%.64s\" must be a number from 1 to 65535", value);
    }
    kube_set(kube_get(service, "template", "Weights"), "Passing",
             json_integer(annotation_number(value)));
    return 0;
}

/* Commas separate the tags, and "\," is a comma in a tag. */
static int annotation_tags(json_t *service, const char *value, struct errmsg *e)
{
    char tag[VALUE_SIZE_MAX];
    size_t length = 0;
    (void)e;
    for (size_t i = 0, end = strlen(value); i <= end; i++) {
        if (value[i] != ',' && value[i] != '\0') {
            i += value[i] == '\\' && value[i + 1] == ',';
            tag[length++] = value[i];
            continue;
        }
        const struct slice trimmed = slice_trim(slice_of(tag, length), SPACES);
        if (trimmed.len > 0) {
            kube_append(kube_get(service, "template", "Tags"), kube_text(trimmed));
        }
        length = 0;
    }
    return 0;
}

static int annotation_address(json_t *service, const char *value, struct errmsg *e)
{
    kube_set(service, "pods", json_true());
    return strcmp(value, "pod") == 0 ? 0 : err_set(e, E_INVAL, "\"%.64s\" must be \"pod\"", value);
}

/* Receives the routes of a Service, and keeps the first error of each kind. */
struct route_review {
    const json_t *service;
    unsigned valid;
    struct errmsg error, port_error;
};

static void on_route(void *arg, const struct reg_route *route)
{
    struct route_review *review = arg;
    review->valid++;
    if (review->port_error.text[0] == '\0' && route->port.len > 0 &&
        !slice_is(route->port, "default") && !annotation_is_port(review->service, route->port)) {
        (void)err_set(
            &review->port_error, E_INVAL,
            "%s: port=%.*s must be the name of one of the Service's ports",
            route->source == ROUTE_META ? KUBE_ANNOTATION_META "route-*" : KUBE_ANNOTATION_ROUTES,
            SLICE_ARGS(route->port));
    }
}

/* Metadata keys such as base_path are routes only if the servers import them. */
static void on_route_error(void *arg, const char *where, const char *text)
{
    struct route_review *review = arg;
    const bool is_meta = slice_starts(slice_str(where), SLICE_LIT("Meta route-"));
    if (review->error.text[0] == '\0' &&
        (is_meta || slice_starts(slice_str(where), SLICE_LIT("line ")))) {
        (void)err_set(&review->error, E_INVAL, "%s%s: %s", is_meta ? KUBE_ANNOTATION_META : "",
                      is_meta ? where + strlen("Meta ") : where,
                      route_message(slice_str(text)).text);
    }
}

/* Reviews the array @routes as a server does. */
static void review_routes(struct route_review *review, json_t *routes, unsigned line)
{
    char where[32];
    (void)snprintf(where, sizeof where, "line %u", line);
    const struct route_about about = {.where = where, .source = ROUTE_BODY};
    struct buf text = BUF_INIT;
    kube_dump(&text, json_incref(routes));
    (void)route_text(buf_slice(&text), &about,
                     &(struct route_sink){on_route, on_route_error, review});
    buf_fini(&text);
}

json_t *kube_annotation_next_route(const char **text)
{
    const size_t length = strcspn(*text, "\n");
    const struct slice line = slice_trim(slice_of(*text, length), SPACES);
    *text += length + ((*text)[length] != '\0');
    if (line.len == 0 || line.p[0] == '#') {
        return NULL;
    }
    json_t *object = line.p[0] == '{' ? kube_parse(line) : NULL;
    return object != NULL ? object : kube_text(line);
}

/* The catalog does not return Routes, so a scan compares their hash. */
void kube_annotation_set_routes(json_t *template, json_t *routes)
{
    char hash[SYNC_HASH_SIZE];
    (void)sync_json_hash(routes, hash); /* it fails only for NULL */
    kube_set(template, "Routes", routes);
    kube_set(kube_child(template, "Meta"), KUBE_ROUTES_META, json_string(hash));
}

static int annotation_routes(json_t *service, const char *value, struct errmsg *e)
{
    json_t *routes = kube_new(json_array());
    struct route_review review = {.service = service};
    for (unsigned number = 1; *value != '\0'; number++) {
        json_t *route = kube_annotation_next_route(&value);
        if (route != NULL) {
            json_t *alone = kube_new(json_pack("[O]", route));
            review_routes(&review, alone, number);
            json_decref(alone);
            kube_append(routes, route);
        }
    }
    kube_annotation_set_routes(kube_child(service, "template"), routes);
    *e = review.error;
    if (review.valid > ROUTES_PER_SERVICE_MAX) {
        return err_set(e, E_INVAL, "a Service can have at most %d routes", ROUTES_PER_SERVICE_MAX);
    }
    return e->text[0] == '\0' ? 0 : E_INVAL;
}

static const struct {
    const char *name;
    int (*apply)(json_t *service, const char *value, struct errmsg *e);
} annotation_table[] = {
    {KUBE_ANNOTATION_SYNC, annotation_sync},
    {KUBE_ANNOTATION_NAME, annotation_name},
    {KUBE_ANNOTATION_PORT, annotation_port},
    {KUBE_ANNOTATION_TAGS, annotation_tags},
    {KUBE_ANNOTATION "service-weight", annotation_weight},
    {KUBE_ANNOTATION_ADDRESS, annotation_address},
    {KUBE_ANNOTATION_ROUTES, annotation_routes},
};

bool kube_annotation_is_fixed(const char *name)
{
    for (size_t i = 0; i < sizeof annotation_table / sizeof annotation_table[0]; i++) {
        if (strcmp(name, annotation_table[i].name) == 0) {
            return true;
        }
    }
    return false;
}

bool kube_annotation_is_used(const char *name)
{
    return kube_annotation_is_fixed(name) ||
           slice_starts(slice_str(name), SLICE_LIT(KUBE_ANNOTATION_META)) ||
           slice_starts(slice_str(name), SLICE_LIT("rollcall/"));
}

bool kube_annotation_is_misspelled(const char *name)
{
    return slice_starts(slice_str(name), SLICE_LIT("rollcall/")) && !kube_annotation_is_fixed(name);
}

/* consul-k8s also has service-ignore and service-metrics-*, for its service mesh. */
bool kube_annotation_is_unknown(const char *name, const char **meant)
{
    const struct slice prefix = SLICE_LIT(SERVICE_PREFIX);
    if (!slice_starts(slice_str(name), prefix) || kube_annotation_is_used(name) ||
        strcmp(name, SERVICE_PREFIX "ignore") == 0 ||
        slice_starts(slice_str(name), SLICE_LIT(SERVICE_PREFIX "metrics-"))) {
        return false;
    }
    struct suggest nearest = suggest_for(name + prefix.len);
    for (size_t i = 0; i < sizeof annotation_table / sizeof annotation_table[0]; i++) {
        if (slice_starts(slice_str(annotation_table[i].name), prefix)) {
            suggest_try(&nearest, annotation_table[i].name + prefix.len);
        }
    }
    *meant = nearest.best != NULL ? nearest.best - prefix.len : NULL;
    return true;
}

bool kube_annotation_has_routes(const char *name)
{
    static const char *const keys[] = {"routes", "base_path", "api_path", "auth_required"};
    if (!slice_starts(slice_str(name), SLICE_LIT(KUBE_ANNOTATION_META))) {
        return strcmp(name, KUBE_ANNOTATION_ROUTES) == 0;
    }
    const struct slice key = slice_str(name + strlen(KUBE_ANNOTATION_META));
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        if (slice_is(key, keys[i])) {
            return true;
        }
    }
    return slice_starts(key, SLICE_LIT("route-")) || slice_starts(key, SLICE_LIT("routes-"));
}

/* An empty value counts as absent, because templates often produce one. */
static int annotation_apply(json_t *service,
                            const char *name,
                            const json_t *value,
                            struct errmsg *e)
{
    const struct slice text = slice_of(kube_str(value), json_string_length(value));
    if (slice_starts(slice_str(name), SLICE_LIT(KUBE_ANNOTATION_META))) {
        kube_set(kube_get(service, "template", "Meta"), name + strlen(KUBE_ANNOTATION_META),
                 kube_text(text));
        return 0;
    }
    for (size_t i = 0; i < sizeof annotation_table / sizeof annotation_table[0]; i++) {
        if (strcmp(name, annotation_table[i].name) != 0) {
            continue;
        }
        if (text.len > VALUE_SIZE_MAX) {
            return err_set(e, E_INVAL, "the value is longer than %d bytes", VALUE_SIZE_MAX);
        }
        json_t *trimmed = kube_text(slice_trim(text, SPACES));
        const char *string = kube_str(trimmed);
        const int rc = string[0] != '\0' ? annotation_table[i].apply(service, string, e) : 0;
        json_decref(trimmed);
        return rc;
    }
    return kube_annotation_is_misspelled(name)
               ? err_set(e, E_INVAL, "the name must be rollcall/routes or rollcall/address")
               : 0;
}

struct reg_list kube_annotation_meta_list(const json_t *meta, struct buf *memory)
{
    size_t count = 0;
    const char **keys = sorted_names(meta, &count);
    struct reg_list_builder pairs;
    reg_list_begin(&pairs, memory);
    for (size_t i = 0; keys != NULL && i < count; i++) {
        reg_list_add(&pairs, slice_str(keys[i]));
        reg_list_add(&pairs, slice_str(object_str(meta, keys[i])));
    }
    free(keys);
    return reg_list_end(&pairs);
}

/* Reviews the metadata of the applied Service, and the routes in it. */
static void review_meta(struct route_review *review)
{
    struct buf memory = BUF_INIT;
    const struct reg_service instance = {
        .meta = kube_annotation_meta_list(kube_get(review->service, "template", "Meta"), &memory)};
    struct define_error invalid;
    if (define_meta_check(instance.meta, 400, KUBE_ANNOTATION_META "*: ", &invalid) != 0) {
        review->error = invalid.text;
    }
    route_publish(&instance, &(struct route_sink){on_route, on_route_error, review});
    buf_fini(&memory);
}

int kube_annotations_apply(json_t *service, json_t *annotations, struct errmsg *e)
{
    const char *name;
    json_t *value;
    json_object_foreach(annotations, name, value)
    {
        if (annotation_apply(service, name, value, e) != 0) {
            err_prefix(e, "%s", name);
            return E_INVAL;
        }
    }
    json_t *template = kube_child(service, "template");
    json_t *meta = kube_child(template, "Meta");
    if (slice_ieq(slice_str(object_str(template, "Service")), SLICE_LIT("consul"))) {
        return err_set(e, E_INVAL,
                       KUBE_ANNOTATION_NAME ": the name \"consul\" belongs to the servers");
    }
    /* consul-k8s publishes the Service's own port numbers like this. */
    const json_t *ports = json_object_get(service, "ports");
    for (size_t i = 0; i < json_array_size(ports) && json_object_size(meta) < SHARED_META_MAX;
         i++) {
        char key[80];
        (void)snprintf(key, sizeof key, "port-%s", object_str(json_array_get(ports, i), "name"));
        if (json_object_get(meta, key) == NULL) {
            kube_set(meta, key, json_sprintf("%lld", object_int(json_array_get(ports, i), "port")));
        }
    }
    if (json_object_size(meta) > SHARED_META_MAX) {
        return err_set(e, E_INVAL, KUBE_ANNOTATION_META "*: a Service can have at most %d keys",
                       SHARED_META_MAX - 3);
    }
    struct route_review review = {.service = service};
    review_meta(&review);
    *e = review.error;
    return e->text[0] == '\0' ? 0 : E_INVAL;
}

int kube_annotations_check_ports(const json_t *service, struct errmsg *e)
{
    json_t *routes = kube_get(service, "template", "Routes");
    struct route_review review = {.service = service};
    if (routes != NULL) {
        review_routes(&review, routes, 0);
    }
    review_meta(&review);
    *e = review.port_error;
    return e->text[0] == '\0' ? 0 : E_INVAL;
}
