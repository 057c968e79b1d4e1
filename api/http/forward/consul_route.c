#include "api/http/forward/consul_route.h"

#include "base/encoding.h"
#include "base/text/json_member.h"
#include "registry/operator/migration.h"
#include "registry/routes/route_split.h"

static bool route_is_below(const struct request *r, const char *prefix)
{
    return slice_starts(r->pub.path, slice_str(prefix));
}

static bool route_ends_with(const struct request *r, struct slice suffix)
{
    const struct slice path = r->pub.path;
    return path.len >= suffix.len && slice_eq(slice_from(path, path.len - suffix.len), suffix);
}

/* ---- bodies ---- */

/* A body that does not parse goes to Consul, which reports the error. */
static json_t *route_parse_body(const struct request *r)
{
    const struct slice body = r->pub.body;
    return body.len == 0 ? NULL : json_loadb(body.p, body.len, JSON_DECODE_INT_AS_REAL, NULL);
}

/* Returns true if the member "Node" of @object names a Rollcall member. */
static bool route_names_member(const struct request *r, const json_t *object)
{
    const char *node = json_string_value(json_member(object, "Node"));
    if (node == NULL) {
        return false;
    }
    reg_read_begin(r->pub.reader);
    const bool is_member = migration_is_member(r->pub.reader, slice_str(node));
    reg_read_end(r->pub.reader);
    return is_member;
}

static enum consul_route route_of_catalog_write(const struct request *r)
{
    json_t *body = route_parse_body(r);
    const bool is_member = route_names_member(r, body);
    json_decref(body);
    return is_member ? CONSUL_ROUTE_MEMBER_WRITE : CONSUL_ROUTE_WRITE;
}

static enum consul_route route_of_txn(const struct request *r)
{
    json_t *operations = route_parse_body(r);
    size_t on_members = 0;
    const size_t count = json_array_size(operations);
    for (size_t i = 0; i < count && i < REG_TXN_OPS_MAX; i++) {
        const json_t *op = json_array_get(operations, i);
        on_members += route_names_member(r, json_member(json_member(op, "Node"), "Node")) ||
                      route_names_member(r, json_member(op, "Service")) ||
                      route_names_member(r, json_member(json_member(op, "Check"), "Check"));
    }
    json_decref(operations);
    if (on_members == 0) {
        return CONSUL_ROUTE_WRITE;
    }
    return on_members == count ? CONSUL_ROUTE_MEMBER_WRITE : CONSUL_ROUTE_MIXED_TXN;
}

/* ---- paths ---- */

/* The mirror has the tokens and prepared queries, so that it can authorize and run lookups. */
static bool route_uses_mirror(const struct request *r)
{
    return slice_is(r->pub.path, "/v1/acl/token/self") ||
           route_is_below(r, "/v1/acl/templated-polic") ||
           (route_is_below(r, "/v1/query/") && (route_ends_with(r, SLICE_LIT("/execute")) ||
                                                route_ends_with(r, SLICE_LIT("/explain"))));
}

static bool route_is_consuls(const struct request *r)
{
    static const char *const prefixes[] = {"/v1/kv/", "/v1/session/", "/v1/event/", "/v1/acl/",
                                           "/v1/query"};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (route_is_below(r, prefixes[i])) {
            return !route_uses_mirror(r);
        }
    }
    return false;
}

enum consul_route consul_route_of(struct request *r)
{
    const bool is_read = r->pub.method == API_GET;
    if (route_is_consuls(r)) {
        if (api_flag(&r->pub, "at")) {
            return CONSUL_ROUTE_UNAVAILABLE;
        }
        return is_read ? CONSUL_ROUTE_READ : CONSUL_ROUTE_WRITE;
    }
    if (slice_is(r->pub.path, "/v1/txn")) {
        return route_of_txn(r);
    }
    if (!is_read && route_is_below(r, "/v1/catalog/")) {
        return route_of_catalog_write(r);
    }
    const bool lists_consuls_data =
        route_is_below(r, "/v1/x/kv-") || route_is_below(r, "/v1/x/list/sessions");
    const bool writes_consuls_data =
        !is_read &&
        (route_is_below(r, "/v1/snapshot") || route_is_below(r, "/v1/routes/policy") ||
         route_is_below(r, "/v1/routes/service/") || route_is_below(r, "/v1/routes/split/") ||
         route_is_below(r, "/v1/routes/preview/"));
    return lists_consuls_data || writes_consuls_data ? CONSUL_ROUTE_UNAVAILABLE : CONSUL_ROUTE_NONE;
}

static bool route_txn_op_changes_mirror(const json_t *op)
{
    static const char *const kinds[] = {"Node", "Service", "Check", "KV"};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        const json_t *fields = json_member(op, kinds[i]);
        const char *verb = json_string_value(json_member(fields, "Verb"));
        const char *key = json_string_value(json_member(fields, "Key"));
        const bool is_write = verb != NULL && !slice_starts(slice_str(verb), SLICE_LIT("get")) &&
                              !slice_starts(slice_str(verb), SLICE_LIT("check-"));
        if (is_write && (key == NULL || slice_starts(slice_str(key), SLICE_LIT("routes/")))) {
            return true;
        }
    }
    return false;
}

static bool route_txn_changes_mirror(const struct request *r)
{
    json_t *operations = route_parse_body(r);
    bool changes = false;
    for (size_t i = 0; !changes && i < json_array_size(operations) && i < REG_TXN_OPS_MAX; i++) {
        changes = route_txn_op_changes_mirror(json_array_get(operations, i));
    }
    json_decref(operations);
    return changes;
}

bool consul_route_changes_mirror(const struct request *r)
{
    if (r->pub.method == API_GET) {
        return false;
    }
    if (slice_is(r->pub.path, "/v1/txn")) {
        return route_txn_changes_mirror(r);
    }
    return route_is_below(r, "/v1/acl/token") || route_is_below(r, "/v1/acl/policy") ||
           route_is_below(r, "/v1/acl/role") || route_is_below(r, "/v1/acl/log") ||
           route_is_below(r, "/v1/query") || route_is_below(r, "/v1/catalog/") ||
           route_is_below(r, "/v1/kv/routes/");
}

static bool route_value_sets_lookups(struct slice value)
{
    const enum split_option option = route_split_option(value);
    return option == SPLIT_OPTION_TRUE || option == SPLIT_OPTION_INVALID;
}

static bool route_txn_op_sets_lookups(struct request *r, const json_t *op)
{
    const json_t *fields = json_member(op, "KV");
    const char *key = json_string_value(json_member(fields, "Key"));
    const char *encoded = json_string_value(json_member(fields, "Value"));
    struct slice service;
    if (key == NULL || encoded == NULL || !route_split_is_key(slice_str(key), &service)) {
        return false;
    }
    char *value = api_alloc(&r->pub, strlen(encoded) + 1);
    size_t size;
    return base64_decode(slice_str(encoded), value, &size) &&
           route_value_sets_lookups(slice_of(value, size));
}

bool consul_route_sets_lookups(struct request *r)
{
    struct slice service;
    if (r->pub.method != API_PUT) {
        return false;
    }
    if (!slice_is(r->pub.path, "/v1/txn")) {
        const bool is_split =
            route_is_below(r, "/v1/routes/split/") ||
            (route_is_below(r, "/v1/kv/") && route_split_is_key(r->pub.tail, &service));
        return is_split && route_value_sets_lookups(r->pub.body);
    }
    json_t *operations = route_parse_body(r);
    bool sets = false;
    for (size_t i = 0; !sets && i < json_array_size(operations) && i < REG_TXN_OPS_MAX; i++) {
        sets = route_txn_op_sets_lookups(r, json_array_get(operations, i));
    }
    json_decref(operations);
    return sets;
}

bool consul_route_creates_token(const struct request *r)
{
    return r->pub.method != API_GET &&
           (slice_is(r->pub.path, "/v1/acl/login") || slice_is(r->pub.path, "/v1/acl/token") ||
            (route_is_below(r, "/v1/acl/token/") && route_ends_with(r, SLICE_LIT("/clone"))));
}
