#include "api/json/mesh_types.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text/json_reader.h"

/* The nesting limit of free-form values. JSON libraries reject responses that nest too deeply. */
enum { FREE_DEPTH_MAX = 64 };

struct mesh_member {
    const char *name;
    const struct mesh_type *type;
};

struct mesh_type {
    enum rj_type json;
    const struct mesh_member *members; /* of an object, up to a NULL name; NULL: it is free-form */
    const struct mesh_type *element;   /* of an array */
    bool is_enterprise;                /* other editions of Consul reject the member */
};

#define STRUCT_OF(...)                                             \
    {                                                              \
        .json = RJ_OBJECT, .members = (const struct mesh_member[]) \
        {                                                          \
            __VA_ARGS__,                                           \
            {                                                      \
                NULL, NULL                                         \
            }                                                      \
        }                                                          \
    }
#define LIST_OF(type) (&(const struct mesh_type){.json = RJ_ARRAY, .element = &(type)})

static const struct mesh_type string = {.json = RJ_STRING};
static const struct mesh_type port_name = {.json = RJ_STRING, .is_enterprise = true};
static const struct mesh_type integer = {.json = RJ_NUMBER};
static const struct mesh_type boolean = {.json = RJ_BOOL};
static const struct mesh_type free_form = {.json = RJ_OBJECT};
static const struct mesh_type sidecar = {.json = RJ_OBJECT}; /* records omit it */

static const struct mesh_type gateway = STRUCT_OF({"Mode", &string});
static const struct mesh_type upstream = STRUCT_OF({"DestinationType", &string},
                                                   {"DestinationNamespace", &string},
                                                   {"DestinationPartition", &string},
                                                   {"DestinationPeer", &string},
                                                   {"DestinationName", &string},
                                                   {"DestinationPort", &port_name},
                                                   {"Datacenter", &string},
                                                   {"LocalBindAddress", &string},
                                                   {"LocalBindPort", &integer},
                                                   {"LocalBindSocketPath", &string},
                                                   {"LocalBindSocketMode", &string},
                                                   {"Config", &free_form},
                                                   {"MeshGateway", &gateway},
                                                   {"CentrallyConfigured", &boolean});
static const struct mesh_type exposed_path = STRUCT_OF({"ListenerPort", &integer},
                                                       {"Path", &string},
                                                       {"LocalPathPort", &integer},
                                                       {"Protocol", &string},
                                                       {"ParsedFromCheck", &boolean});
static const struct mesh_type expose =
    STRUCT_OF({"Checks", &boolean}, {"Paths", LIST_OF(exposed_path)});
static const struct mesh_type transparent =
    STRUCT_OF({"OutboundListenerPort", &integer}, {"DialedDirectly", &boolean});
static const struct mesh_type access_logs = STRUCT_OF({"Enabled", &boolean},
                                                      {"DisableListenerLogs", &boolean},
                                                      {"Type", &string},
                                                      {"Path", &string},
                                                      {"JSONFormat", &string},
                                                      {"TextFormat", &string});
static const struct mesh_type extension = STRUCT_OF({"Name", &string},
                                                    {"Required", &boolean},
                                                    {"Arguments", &free_form},
                                                    {"ConsulVersion", &string},
                                                    {"EnvoyVersion", &string});
static const struct mesh_type named_port =
    STRUCT_OF({"Name", &string}, {"Port", &integer}, {"Default", &boolean});
static const struct mesh_type named_ports = {.json = RJ_ARRAY,
                                             .element = &named_port,
                                             .is_enterprise = true};
static const struct mesh_type peer_meta =
    STRUCT_OF({"SNI", LIST_OF(string)}, {"SpiffeID", LIST_OF(string)}, {"Protocol", &string});

const struct mesh_type mesh_proxy = STRUCT_OF({"Mode", &string},
                                              {"MeshGateway", &gateway},
                                              {"Expose", &expose},
                                              {"DestinationServiceName", &string},
                                              {"DestinationServiceID", &string},
                                              {"LocalServiceAddress", &string},
                                              {"LocalServicePort", &integer},
                                              {"LocalServicePorts", &named_ports},
                                              {"LocalServiceSocketPath", &string},
                                              {"Config", &free_form},
                                              {"Upstreams", LIST_OF(upstream)},
                                              {"TransparentProxy", &transparent},
                                              {"AccessLogs", &access_logs},
                                              {"EnvoyExtensions", LIST_OF(extension)});
const struct mesh_type mesh_connect =
    STRUCT_OF({"Native", &boolean}, {"SidecarService", &sidecar}, {"PeerMeta", &peer_meta});
const struct mesh_type mesh_locality = STRUCT_OF({"Region", &string}, {"Zone", &string});

static const struct mesh_type registration =
    STRUCT_OF({"Proxy", &mesh_proxy}, {"Connect", &mesh_connect}, {"Locality", &mesh_locality});

/* ---- names ---- */

static const struct mesh_type *mesh_find_exact(const struct mesh_type *type, struct slice key)
{
    const struct mesh_member *member = type->members;
    while (member->name != NULL && !slice_is(key, member->name)) {
        member++;
    }
    return member->type;
}

const struct mesh_type *mesh_type_of(const char *name)
{
    return mesh_find_exact(&registration, slice_str(name));
}

static bool mesh_name_matches(const char *name, const char *key)
{
    for (; *key != '\0'; key++) {
        if (*key != '_' && slice_lower(*key) != slice_lower(*name++)) {
            return false;
        }
    }
    return *name == '\0';
}

/* Go matches the long s with "s", and the Kelvin sign with "k". */
static bool mesh_name_is_ambiguous(const char *key)
{
    return strstr(key, "\xc5\xbf") != NULL || strstr(key, "\xe2\x84\xaa") != NULL;
}

/* ---- conversion ---- */

static bool mesh_is_shallow(json_t *value, unsigned levels)
{
    bool shallow = levels > 0;
    for (size_t i = 0; shallow && i < json_array_size(value); i++) {
        shallow = mesh_is_shallow(json_array_get(value, i), levels - 1);
    }
    for (void *at = json_object_iter(value); shallow && at != NULL;
         at = json_object_iter_next(value, at)) {
        shallow = mesh_is_shallow(json_object_iter_value(at), levels - 1);
    }
    return shallow;
}

static json_t *mesh_reject(const struct mesh_type *type, const json_t *value, struct mesh_error *e)
{
    static const char *const names[][2] = {[RJ_BOOL] = {"bool", "a boolean"},
                                           [RJ_NUMBER] = {"int", "a whole number"},
                                           [RJ_STRING] = {"string", "a string"},
                                           [RJ_ARRAY] = {"array", "a list"},
                                           [RJ_OBJECT] = {"object", "an object"}};
    *e = (struct mesh_error){
        .value = value, .go_type = names[type->json][0], .noun = names[type->json][1]};
    if (type->json == RJ_OBJECT && json_is_object(value)) {
        e->go_type = "object with at most 64 levels";
        e->noun = "an object with at most 64 levels";
    }
    return NULL;
}

static void mesh_prefix_path(struct mesh_error *e, const char *separator, const char *step)
{
    char path[sizeof e->path];
    (void)snprintf(path, sizeof path, "%.1s%.30s%.60s", separator, step, e->path); /* it fits */
    memcpy(e->path, path, sizeof path);
}

static bool mesh_is_zero(const json_t *value)
{
    return !json_is_true(value) && json_integer_value(value) == 0 &&
           json_string_length(value) == 0 && json_array_size(value) == 0 &&
           json_object_size(value) == 0;
}

/* Adds the member @key of an object of @type to @out. Returns false with @e set. */
static bool mesh_convert_member(const struct mesh_type *type,
                                const char *key,
                                json_t *value,
                                enum mesh_source source,
                                json_t *out,
                                struct mesh_error *e)
{
    const struct mesh_member *member = type->members;
    while (member->name != NULL && !mesh_name_matches(member->name, key)) {
        member++;
    }
    e->value = NULL;
    if (json_is_null(value) || (member->type == &sidecar && source == MESH_FROM_RECORD)) {
        return true;
    }
    if (member->name == NULL) {
        return mesh_name_is_ambiguous(key) || !mesh_is_shallow(value, FREE_DEPTH_MAX) ||
               json_object_set(out, key, value) == 0;
    }
    json_t *converted = mesh_convert(member->type, value, source, e);
    if (converted == NULL) {
        mesh_prefix_path(e, ".", member->name);
        return source == MESH_FROM_RECORD;
    }
    /* As in Consul, a name with underscores applies only if the usual name has no value. */
    if (!mesh_is_zero(json_object_get(out, member->name)) &&
        (strchr(key, '_') != NULL || mesh_is_zero(converted))) {
        json_decref(converted);
        return true;
    }
    return json_object_set_new(out, member->name, converted) == 0;
}

static json_t *mesh_convert_struct(const struct mesh_type *type,
                                   json_t *value,
                                   enum mesh_source source,
                                   struct mesh_error *e)
{
    json_t *out = json_object();
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        if (!mesh_convert_member(type, json_object_iter_key(at), json_object_iter_value(at), source,
                                 out, e)) {
            json_decref(out);
            return NULL;
        }
    }
    return out;
}

static json_t *mesh_convert_list(const struct mesh_type *element,
                                 json_t *value,
                                 enum mesh_source source,
                                 struct mesh_error *e)
{
    json_t *out = json_array();
    const size_t count = json_is_array(value) ? json_array_size(value) : 1;
    for (size_t i = 0; i < count; i++) {
        json_t *item = json_is_array(value) ? json_array_get(value, i) : value;
        if (!json_is_null(item) &&
            json_array_append_new(out, mesh_convert(element, item, source, e)) != 0 &&
            source != MESH_FROM_RECORD) {
            char index[24];
            (void)snprintf(index, sizeof index, "[%zu]", i); /* it fits */
            mesh_prefix_path(e, "", count > 1 ? index : "");
            json_decref(out);
            return NULL;
        }
    }
    return out;
}

json_t *mesh_convert(const struct mesh_type *type,
                     json_t *value,
                     enum mesh_source source,
                     struct mesh_error *e)
{
    const bool weak = source != MESH_FROM_REQUEST;
    *e = (struct mesh_error){.value = NULL};
    if (type->json == RJ_ARRAY && (weak || json_is_array(value))) {
        return mesh_convert_list(type->element, value, source, e);
    }
    if (weak && json_array_size(value) == 1) {
        value = json_array_get(value, 0);
    }
    if (type->members != NULL && json_is_object(value)) {
        return mesh_convert_struct(type, value, source, e);
    }
    const double real = json_real_value(value);
    if (weak && type->json == RJ_NUMBER && json_is_real(value) && fabs(real) < 1e15 &&
        real == floor(real)) {
        return json_integer((json_int_t)real);
    }
    const bool matches = (type->json == RJ_STRING && json_is_string(value)) ||
                         (type->json == RJ_NUMBER && json_is_integer(value)) ||
                         (type->json == RJ_BOOL && json_is_boolean(value)) ||
                         (type->json == RJ_OBJECT && json_is_object(value) &&
                          mesh_is_shallow(value, FREE_DEPTH_MAX));
    return matches ? json_incref(value) : mesh_reject(type, value, e);
}

/* ---- records ---- */

json_t *mesh_load(const struct mesh_type *type, struct slice text)
{
    if (text.len == 0) {
        return NULL;
    }
    struct mesh_error unused;
    json_t *value = json_loadb(text.p, text.len, JSON_ALLOW_NUL, NULL);
    if (value == NULL) { /* a Config from Consul can have an integer above 2^63 */
        value = json_loadb(text.p, text.len, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
    }
    json_t *converted = mesh_convert(type, value, MESH_FROM_RECORD, &unused);
    json_decref(value);
    return converted;
}

static void mesh_prune(const struct mesh_type *type, json_t *value, bool *is_complete)
{
    for (size_t i = 0; type->element != NULL && i < json_array_size(value); i++) {
        mesh_prune(type->element, json_array_get(value, i), is_complete);
    }
    for (void *at = type->members != NULL ? json_object_iter(value) : NULL; at != NULL;) {
        const char *key = json_object_iter_key(at);
        json_t *member = json_object_iter_value(at);
        const struct mesh_type *known = mesh_find_exact(type, slice_str(key));
        const bool is_kept = known != NULL && !known->is_enterprise;
        at = json_object_iter_next(value, at);
        if (is_kept) {
            mesh_prune(known, member, is_complete);
        } else if (!mesh_is_zero(member)) {
            *is_complete = false;
        }
        if (!is_kept || mesh_is_zero(member)) {
            (void)json_object_del(value, key); /* it exists */
        }
    }
}

json_t *mesh_export(const struct mesh_type *type, struct slice text, bool *is_complete)
{
    json_t *value = mesh_load(type, text);
    *is_complete = true;
    mesh_prune(type, value, is_complete);
    if (json_object_size(value) == 0) {
        json_decref(value);
        return NULL;
    }
    return value;
}

static bool mesh_is_small_integer(struct slice number)
{
    enum { DIGITS_MAX = 18 };
    for (size_t i = 0; i < number.len; i++) {
        if (number.p[i] < '0' || number.p[i] > '9') {
            return false;
        }
    }
    return number.len <= DIGITS_MAX;
}

/* Returns true only if @value needs no conversion. */
static bool mesh_is_exact(const struct mesh_type *type, const struct rj_value *value)
{
    if (type == NULL || type == &sidecar || type->json != value->type) {
        return false;
    }
    if (type->members == NULL && type->element == NULL) {
        return type->json != RJ_NUMBER || mesh_is_small_integer(value->raw);
    }
    struct slice key;
    struct rj_value item;
    for (struct rj_iter it = rj_iter(value); rj_next(&it, &key, &item);) {
        if (!mesh_is_exact(type->members != NULL ? mesh_find_exact(type, key) : type->element,
                           &item)) {
            return false;
        }
    }
    return true;
}

struct slice mesh_repair(const struct mesh_type *type, struct slice text, struct buf *storage)
{
    struct rj_value value;
    if (text.len == 0 || (rj_parse(text, &value) && mesh_is_exact(type, &value))) {
        return text;
    }
    json_t *converted = mesh_load(type, text);
    char *repaired = converted != NULL ? json_dumps(converted, JSON_COMPACT) : NULL;
    if (repaired != NULL) {
        buf_add_str(storage, repaired);
    }
    free(repaired);
    json_decref(converted);
    return buf_ok(storage) ? buf_slice(storage) : slice_of(NULL, 0);
}
