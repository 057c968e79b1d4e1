/* Envoy: its discovery service over REST.
 *
 * Envoy posts the version that it has, and gets the current resources, or 304 if the version is
 * current. It requests each type separately, and routes and endpoints by name. It rejects a
 * response that has other names.
 *
 * Envoy cannot send a query string, so the parameters are in node.metadata.rollcall. */
#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/backend_cache.h"
#include "api/gateways/formats/envoy.h"
#include "api/gateways/formats/envoy_names.h"
#include "api/gateways/formats/handlers.h"
#include "api/gateways/reports/gateway_write.h"
#include "api/gateways/route_render.h"
#include "api/gateways/split_state.h"
#include "base/encoding.h"
#include "base/hash.h"

/* The request gets these parameters from its body. */
#define RESOURCE_PARAM "resource" /* the name of a requested resource; there can be several */
#define NODE_PARAM "node"         /* the name of the Envoy */

/* ---- the request body ---- */

struct metadata {
    struct reg_list rollcall;
};
struct locality {
    struct slice zone;
};
struct node {
    struct slice id;
    const struct locality *locality;
    const struct metadata *metadata;
};
struct discovery {
    struct slice version;
    struct reg_list names;
    const struct node *node;
};

static const struct decode_field metadata_fields[] = {
    DECODE_FIELD("rollcall", MAP, struct metadata, rollcall),
};
static const struct decode_object metadata = {
    "Metadata", sizeof(struct metadata), metadata_fields, 1, false, true};
static const struct decode_field locality_fields[] = {
    DECODE_FIELD("zone", STR, struct locality, zone),
};
static const struct decode_object locality = {
    "Locality", sizeof(struct locality), locality_fields, 1, false, true};
static const struct decode_field node_fields[] = {
    DECODE_SUB("locality", OBJECT, struct node, locality, &locality),
    DECODE_FIELD("id", STR, struct node, id),
    DECODE_SUB("metadata", OBJECT, struct node, metadata, &metadata),
};
static const struct decode_object node = {"Node", sizeof(struct node), node_fields, 3, false, true};
static const struct decode_field discovery_fields[] = {
    DECODE_FIELD("version_info", STR, struct discovery, version),
    DECODE_FIELD("resource_names", STRS, struct discovery, names),
    DECODE_SUB("node", OBJECT, struct discovery, node, &node),
};
static const struct decode_object discovery_request = {
    "DiscoveryRequest", sizeof(struct discovery), discovery_fields, 3, false, true};

/* Returns the part of a resource name before "@". */
static struct slice resource_cluster(struct slice name)
{
    const char *at = name.len == 0 ? NULL : memchr(name.p, '@', name.len);
    return at == NULL ? name : slice_of(name.p, (size_t)(at - name.p));
}

/* Orders names by cluster, then by their position in the request. */
static int resource_order(const void *a, const void *b)
{
    const struct slice *x = a;
    const struct slice *y = b;
    const int order = slice_cmp(resource_cluster(*x), resource_cluster(*y));
    return order != 0 ? order : (x->p > y->p) - (x->p < y->p);
}

/* The resource_names of a request. There can be too many to make each a parameter. */
struct resource_names {
    struct slice *names; /* sorted */
    size_t n;
};

static struct resource_names resource_names_of(struct api_req *r)
{
    const struct decode_memory memory = handler_memory(r);
    struct resource_names resources = {.n = 0};
    struct discovery body = {.version = {NULL, 0}};
    struct errmsg e;
    if (decode_body(&memory, r->body, &discovery_request, &body, &e) != 0) {
        return resources; /* routes_envoy() has already refused such a body */
    }
    struct rd it = reg_list_iter(body.names);
    resources.names = api_alloc(r, (reg_list_count(body.names) + 1) * sizeof *resources.names);
    while (reg_list_next(&it, &resources.names[resources.n])) {
        resources.n++;
    }
    qsort(resources.names, resources.n, sizeof *resources.names, resource_order);
    return resources;
}

/* Finds the first name with which @r requests the endpoints of @cluster. The name has the suffix
 * "@rollcall", unless it is for a cluster of the bootstrap file. Returns false if there is none. */
static bool resource_names_find(const struct api_req *r,
                                const struct resource_names *resources,
                                struct slice cluster,
                                struct slice *name)
{
    for (unsigned i = 0; i < r->n_params; i++) {
        *name = r->params[i].value;
        if (slice_is(r->params[i].name, RESOURCE_PARAM) &&
            slice_eq(resource_cluster(*name), cluster)) {
            return true;
        }
    }
    size_t low = 0;
    for (size_t high = resources->n; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (slice_cmp(resource_cluster(resources->names[middle]), cluster) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == resources->n || !slice_eq(resource_cluster(resources->names[low]), cluster)) {
        return false;
    }
    *name = resources->names[low];
    return true;
}

/* ---- the types of resources ---- */

/* Returns the index in the version that Envoy has, or 0. */
static uint64_t discovery_running_index(const struct api_req *r)
{
    struct slice version = {NULL, 0};
    (void)api_param(r, "version", &version);
    const bool has_dash = version.len > 0 && memchr(version.p, '-', version.len) != NULL;
    return has_dash ? slice_to_u64_or(slice_digits(version), UINT64_MAX, 0) : 0;
}

/* Returns the indexes of the Envoy that sends @r. */
static struct envoy_poll discovery_poll_of(struct api_req *r)
{
    return (struct envoy_poll){
        r, discovery_running_index(r),
        .running_routes = gateway_poll_routes_index(r, api_value(r, NODE_PARAM))};
}

/* Returns the member `user` of a resource type's format, after it has named the clusters. */
static const struct envoy_poll *discovery_begin(struct gateway_plan *plan)
{
    const struct envoy_poll *poll = plan->format->user;
    envoy_name_clusters(poll->r, plan, route_table(poll->r), &poll->restrictions);
    return poll;
}

static void discovery_render_clusters(struct gateway_plan *plan, struct buf *out)
{
    envoy_render_cluster_update(discovery_begin(plan), plan, out);
}

/* Returns true if @name is the cluster of @u for other restrictions. Without a response for it,
 * Envoy keeps its endpoints. */
static bool discovery_is_replaced(const struct planned_upstream *u, struct slice name)
{
    const struct slice suffix = slice_from(name, u->name.len);
    return slice_starts(suffix, SLICE_LIT("@" ENVOY_NAME)) &&
           !slice_eq(slice_from(suffix, strlen("@" ENVOY_NAME)), u->text);
}

static void discovery_render_endpoints(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    const struct envoy_poll *poll = discovery_begin(plan);
    struct slice name;
    const bool wants_all = !api_param(poll->r, RESOURCE_PARAM, &name);
    const struct resource_names resources = resource_names_of(poll->r);
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        const struct planned_upstream *u = plan->upstreams[i];
        if (wants_all || (resource_names_find(poll->r, &resources, u->name, &name) &&
                          !discovery_is_replaced(u, name))) {
            json_emit(&j, "{@type:?,cluster_name:?", J(ENVOY_ENDPOINTS),
                      wants_all ? J(envoy_cluster_name(plan, u)) : J(name));
            envoy_put_endpoints(&j, u, false);
            json_obj_end(&j);
        }
    }
}

static void discovery_render_listener(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    json_emit(&j, "{@type:?", J(ENVOY_LISTENER));
    /* Envoy confirms routes with its next poll, after up to twice this delay. */
    envoy_put_listener(plan, &j, "0.4s");
    json_obj_end(&j);
}

static void discovery_put_routes(struct gateway_plan *plan, bool waits, struct buf *out)
{
    struct json j = json_to(out);
    const struct envoy_poll *poll = discovery_begin(plan);
    struct slice name = SLICE_LIT(ENVOY_NAME);
    (void)api_param(poll->r, RESOURCE_PARAM, &name);
    json_emit(&j, "{@type:?", J(ENVOY_ROUTE_TABLE));
    envoy_put_route_table(plan, &j, name, waits);
    json_obj_end(&j);
}

/* A starting Envoy loads its clusters first. */
static void discovery_render_routes(struct gateway_plan *plan, struct buf *out)
{
    const struct envoy_poll *poll = plan->format->user;
    discovery_put_routes(plan, poll->running > 0, out);
}

static void discovery_render_overdue_routes(struct gateway_plan *plan, struct buf *out)
{
    discovery_put_routes(plan, false, out);
}

/* The name of each format is its path. It renders the elements of the array "resources". */
static const struct resource_type {
    const char *type_url;
    struct route_format format;
} resource_types[] = {
    {ENVOY_CLUSTER, {"/v3/discovery:clusters", discovery_render_clusters, .flags = FORMAT_INLINE}},
    {ENVOY_ENDPOINTS,
     {"/v3/discovery:endpoints", discovery_render_endpoints,
      .flags = FORMAT_INLINE | FORMAT_ONE_CLUSTER}},
    {ENVOY_LISTENER, {"/v3/discovery:listeners", discovery_render_listener, .listen = ":10000"}},
    {ENVOY_ROUTE_TABLE, {"/v3/discovery:routes", discovery_render_routes, .flags = 0}},
};

static const struct resource_type *resource_type_of(const struct api_req *r)
{
    const struct resource_type *type = resource_types;
    while (!slice_is(r->path, type->format.name)) {
        type++; /* the endpoint table has only these paths */
    }
    return type;
}

static bool resource_type_has_instances(const struct resource_type *type)
{
    return (type->format.flags & FORMAT_INLINE) != 0;
}

/* ---- parameters ---- */

/* An earlier parameter with the same name takes precedence. Returns false if there are too many. */
static bool discovery_add_param(struct api_req *r, struct slice name, struct slice value)
{
    if (r->n_params == API_PARAMS_MAX) {
        return false;
    }
    r->params[r->n_params++] = (struct api_param){name, value};
    return true;
}

/* Returns the service of the cluster @name: the part before "..", with route_name() reversed. */
static struct slice discovery_service_of(struct api_req *r, struct slice name)
{
    char *out = api_alloc(r, name.len + 1);
    size_t n = 0;
    for (size_t i = 0; i < name.len && name.p[i] != '@'; i++) {
        char c = name.p[i];
        if (c == '.') {
            const int high = i + 2 < name.len ? hex_value_lower(name.p[i + 1]) : -1;
            const int low = high >= 0 ? hex_value_lower(name.p[i + 2]) : -1;
            if (low < 0) {
                break;
            }
            c = (char)(high << 4 | low);
            i += 2;
        }
        out[n++] = c;
    }
    return slice_of(out, n);
}

/* Returns false if the parameters exceed API_PARAMS_MAX. */
static bool discovery_add_params(struct api_req *r,
                                 const struct resource_type *type,
                                 const struct discovery *body)
{
    struct rd it = reg_list_iter(body->names);
    struct slice name;
    struct slice value;
    const bool endpoints = type->format.render == discovery_render_endpoints;
    bool fits = discovery_add_param(r, SLICE_LIT("version"), body->version);
    if (endpoints) {
        fits = discovery_add_param(r, SLICE_LIT("endpoints"), SLICE_LIT("inline"));
    }
    if (endpoints && reg_list_count(body->names) == 1 && reg_list_next(&it, &name)) {
        fits = discovery_add_param(r, SLICE_LIT("service"), discovery_service_of(r, name));
    }
    it = reg_list_iter(body->names);
    if (reg_list_next(&it, &name)) { /* resource_names_of() reads the others */
        fits = discovery_add_param(r, SLICE_LIT(RESOURCE_PARAM), name);
    }
    if (body->node != NULL) {
        fits = discovery_add_param(r, SLICE_LIT(NODE_PARAM), body->node->id);
    }
    if (body->node != NULL && body->node->metadata != NULL) {
        it = reg_list_iter(body->node->metadata->rollcall);
        while (fits && reg_list_next(&it, &name) && reg_list_next(&it, &value)) {
            fits = discovery_add_param(r, name, value);
        }
    }
    if (fits && body->node != NULL && body->node->locality != NULL &&
        body->node->locality->zone.len > 0) {
        fits = discovery_add_param(r, SLICE_LIT("zone"), body->node->locality->zone);
    }
    return fits;
}

/* ---- the response ---- */

/* Returns true if a cluster may have the instances of several services. */
static bool discovery_has_peers(struct api_req *r)
{
    const struct route_table *table = route_table(r);
    return table == NULL || table->has_peers;
}

/* Returns the end of a version whose resources depend only on the state that @cached describes. */
static struct slice discovery_state_suffix(struct api_req *r, struct backend_summary cached)
{
    return slice_str(handler_printf(r, "-state%016llx", (unsigned long long)cached.hash));
}

static bool discovery_has_state(struct api_req *r,
                                struct slice version,
                                struct backend_summary cached)
{
    const struct slice suffix = discovery_state_suffix(r, cached);
    return version.len > suffix.len &&
           slice_eq(slice_from(version, version.len - suffix.len), suffix);
}

/* Returns true if Envoy, which has the version @current, needs no response. Versions with a state
 * can differ in their index. */
static bool discovery_is_current(struct slice current, struct slice version)
{
    return slice_eq(current, version) ||
           (slice_eq(slice_from(current, slice_digits(current).len),
                     slice_from(version, slice_digits(version).len)) &&
            memmem(version.p, version.len, "-state", strlen("-state")) != NULL);
}

/* The version changes with the routes and the listed instances. It also changes with the build,
 * which can render the same state differently. */
static struct slice discovery_version_of(struct api_req *r, const struct resource_type *type)
{
    struct api_resource res = {.status = 200};
    struct slice service;
    struct buf *b = api_buf(r);
    const bool is_for_one =
        api_param(r, "service", &service) && type->format.render == discovery_render_endpoints;
    const bool has_peers = is_for_one && discovery_has_peers(r);
    bool has_state = resource_type_has_instances(type) && backend_cache_get(r) != NULL;
    if (is_for_one && !has_peers) {
        const uint64_t routes = r->server->has_route_fallback
                                    ? reg_index(r->reader, REG_W_ROUTES, slice_of(NULL, 0))
                                    : reg_index(r->reader, REG_W_SERVICE_ROUTES, service);
        res.index = reg_index(r->reader, REG_W_SERVICE, service);
        res.index = routes > res.index ? routes : res.index;
    } else {
        route_resource(r, &res, resource_type_has_instances(type));
    }
    buf_add_u64(b, res.index);
    buf_add_char(b, '-');
    buf_add_str(b, r->server->revision);
    buf_add_str(b, ENVOY_ORDERED);
    buf_add_str(b, has_peers ? "-shared" : ""); /* the index can stay when the last peer leaves */
    struct reg_kv split;
    if (is_for_one && route_split_entry(r->reader, service, &split)) {
        buf_printf(b, "-split%llu", (unsigned long long)split.modify_index); /* not in the index */
    }
    const struct slice zone = api_caller_zone(r);
    if (resource_type_has_instances(type) &&
        zone.len > 0) { /* another server may assume another zone */
        buf_printf(b, "-%016llx", (unsigned long long)hash64(0, zone));
    }
    if (type->format.render == discovery_render_clusters) {
        const struct envoy_poll poll = discovery_poll_of(r);
        has_state = !envoy_add_cluster_version(&poll, b) && has_state;
    }
    if (has_state) {
        const struct backend_summary cached = backend_cache_summary(r);
        buf_add_slice(b, cached.is_current ? discovery_state_suffix(r, cached) : SLICE_LIT(""));
    }
    return buf_slice(b);
}

static void discovery_fail(struct api_req *r, int status, const char *reason, struct buf *out)
{
    r->status = status;
    r->type = "text/plain";
    buf_add_str(out, reason);
}

/* Returns true if @r requests the route table of a listener that may lack ENVOY_SCOPES_FILTER. A
 * listener that has the filter uses the name of the generated listener's table. */
static bool discovery_lacks_scopes_filter(const struct api_req *r, const struct resource_type *type)
{
    struct slice name;
    return type->format.render == discovery_render_routes && api_param(r, RESOURCE_PARAM, &name) &&
           !slice_is(name, ENVOY_NAME);
}

static void discovery_render(struct api_req *r, struct buf *out)
{
    const struct resource_type *type = resource_type_of(r);
    struct route_format format = type->format;
    struct api_resource res = {.status = 200};
    struct slice current = {NULL, 0};
    struct json j = json_to(out);
    if (!route_resource_is_complete(r, &res)) {
        discovery_fail(r, res.status, res.error, out);
        return;
    }
    (void)api_param(r, "version", &current);
    struct slice version = discovery_version_of(r, type);
    r->type = "application/json";
    r->status = discovery_is_current(current, version) ? 304 : 200;
    if (r->status == 304) {
        return;
    }
    struct route_query query;
    route_query_get(r, &query);
    const char *split_error = split_use_of(r, &query).error;
    if (split_error != NULL) {
        discovery_fail(r, 500, split_error, out);
        return;
    }
    const uint64_t running = discovery_running_index(r);
    if (running > 1 && !route_resource_has_data(r, &res)) { /* up to index 1, it has no routes */
        discovery_fail(r, res.status, res.error, out);
        return;
    }
    struct route_access access =
        route_access_check(r, route_table(r), resource_type_has_instances(type));
    const bool is_partial =
        format.render == discovery_render_clusters && access.lost_places != NULL && running > 0;
    if (access.denial != NULL && !is_partial) {
        discovery_fail(r, 403, access.denial, out);
        return;
    }
    const enum envoy_route_step step = format.render == discovery_render_routes
                                           ? envoy_next_route_step(r, running, current, &version)
                                           : ENVOY_UPDATE;
    format.render = step == ENVOY_FORCE ? discovery_render_overdue_routes : format.render;
    format.checks_scopes = discovery_lacks_scopes_filter(r, type) ? format_checks_no_scopes : NULL;
    struct envoy_poll poll = discovery_poll_of(r);
    poll.lost_places = access.lost_places;
    envoy_hash_restrictions(r, route_table(r), &poll.restrictions);
    format.user = &poll;
    json_emit(&j, "{version_info:?,type_url:?,resources:[", J(version), J(type->type_url));
    if (format.render == discovery_render_clusters &&
        running >= reg_index(r->reader, REG_W_ROUTES, slice_of(NULL, 0)) &&
        discovery_has_state(r, version, backend_cache_summary(r))) {
        route_render_shared(r, &format, out); /* there are no replaced clusters */
    } else if (step != ENVOY_START_WAIT) {
        route_render(r, &format, route_table(r), out);
    }
    json_emit(&j, "]}");
    hash_map_fini(&poll.restrictions);
}

static void discovery_reply(struct api_req *r)
{
    api_reply_render(r, discovery_render);
}

/* Returns true if the token cannot get the clusters, which have the weights of a split. */
static bool discovery_misses_splits(struct api_req *r)
{
    struct route_query query;
    route_query_get(r, &query);
    return !split_sees_all_nodes(r) && split_use_of(r, &query).service != NULL &&
           (!api_reads_any(r, ACL_NODE) ||
            route_access_check(r, route_table(r), true).denial != NULL);
}

/* A poll for routes or clusters also reports the version that the gateway runs (gateway_write.h).
 * Instances can change between all polls, so the version of the clusters need not be current. */
static void discovery_respond(struct api_req *r)
{
    const struct resource_type *type = resource_type_of(r);
    struct gateway_poll poll = {.format = SLICE_LIT("envoy"),
                                .is_for_clusters = type->format.render == discovery_render_clusters,
                                .runs = discovery_running_index(r)};
    struct slice current = {NULL, 0};
    if ((type->format.render != discovery_render_routes && !poll.is_for_clusters) ||
        !api_param(r, NODE_PARAM, &poll.name)) {
        discovery_reply(r);
        return;
    }
    (void)api_param(r, "version", &current);
    if (poll.is_for_clusters) {
        /* A change without effect leaves Envoy its version, which then stands for a later index. */
        reg_read_begin(r->reader);
        const struct backend_summary cached = backend_cache_summary(r);
        reg_read_end(r->reader);
        poll.runs = MAX(poll.runs, discovery_has_state(r, current, cached) ? cached.index : 0);
        gateway_poll_note(r, &poll, discovery_reply);
        return;
    }
    reg_read_begin(r->reader);
    const struct slice newest = discovery_version_of(r, type);
    const bool is_current = slice_eq(current, newest) && !discovery_misses_splits(r);
    reg_read_end(r->reader);
    if (!is_current) {
        discovery_reply(r); /* Envoy waits for a second at most, and a write may take longer */
        return;
    }
    gateway_poll_note(r, &poll, discovery_reply);
}

void routes_envoy(struct api_req *r)
{
    const struct resource_type *type = resource_type_of(r);
    const char *denial = resource_type_has_instances(type) ? api_denial_any(r, ACL_NODE) : NULL;
    struct discovery body = {.version = {NULL, 0}};
    struct api_resource res = {.status = 200};
    struct route_query query;
    if (denial != NULL) {
        api_reply_denied(r, denial);
        return;
    }
    if (!handler_decode(r, &discovery_request, &body)) {
        return;
    }
    if (!discovery_add_params(r, type, &body)) {
        api_reply_error(r, 400,
                        "node.metadata.rollcall: too many entries. A request can have %d "
                        "parameters, including its query string and up to 6 that the server adds. "
                        "Remove unused entries.",
                        API_PARAMS_MAX);
        return;
    }
    struct render_options options;
    const char *error = render_options_parse(r, &type->format, &options);
    if (error == NULL && !route_query_parse(r, &res, &query)) {
        error = res.error;
    }
    if (error != NULL) {
        api_reply_error(r, 400, "node.metadata.rollcall: %s", error);
        return;
    }
    /* A running Envoy never gets a stale response, which could be older than its configuration. */
    if (body.version.len == 0 && api_allows_stale(r)) {
        discovery_reply(r);
    } else {
        api_await_fresh(r, false, discovery_respond);
    }
}
