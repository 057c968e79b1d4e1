/* Envoy's discovery by REST: it posts the version that it has and is told what there is, or 304
 * when that is the same. It asks for each kind by itself, and for routes and endpoints by their
 * names: an answer must have these and no others, or Envoy takes nothing of it.
 *
 * What a rendering takes as parameters stands in the file that Envoy starts with, as it can only
 * post: node.metadata.rollcall. */
#include "api/gateways/formats/envoy.h"

#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/gateway_write.h"
#include "api/gateways/handlers.h"
#include "base/encoding.h"
#include "base/hash.h"

struct kind {
    const char *path;
    const char *type;
    struct route_format format;
};

static const struct kind kinds[] = {
    {"/v3/discovery:clusters",
     ENVOY_TYPE("config.cluster.v3.Cluster"),
     {"envoy", NULL, true, NULL, route_to_envoy_clusters, GUARD_NAMED, NULL}},
    {"/v3/discovery:endpoints",
     ENVOY_TYPE("config.endpoint.v3.ClusterLoadAssignment"),
     {"envoy", NULL, true, NULL, route_to_envoy_endpoints, GUARD_NAMED, NULL}},
    {"/v3/discovery:listeners",
     ENVOY_TYPE("config.listener.v3.Listener"),
     {"envoy", NULL, false, ":10000", route_to_envoy_listeners, GUARD_NAMED, NULL}},
    {"/v3/discovery:routes",
     ENVOY_TYPE("config.route.v3.RouteConfiguration"),
     {"envoy", NULL, false, NULL, route_to_envoy_routes, GUARD_NAMED, NULL}},
};

static const struct kind *discovery_kind_of(const struct api_req *r)
{
    const struct kind *k = kinds;
    while (!slice_is(r->path, k->path)) {
        k++; /* the table of endpoints has these four */
    }
    return k;
}

/* ---- what Envoy posts ---- */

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
static const struct decode_field fields[] = {
    DECODE_FIELD("version_info", STR, struct discovery, version),
    DECODE_FIELD("resource_names", STRS, struct discovery, names),
    DECODE_SUB("node", OBJECT, struct discovery, node, &node),
};
static const struct decode_object discovery_request = {
    "DiscoveryRequest", sizeof(struct discovery), fields, 3, false, true};

/* Return the part of a resource name before "@". */
static struct slice resource_cluster(struct slice name)
{
    const char *at = name.len == 0 ? NULL : memchr(name.p, '@', name.len);
    return at == NULL ? name : slice_of(name.p, (size_t)(at - name.p));
}

/* Order names by cluster, then by their position in the request. */
static int resource_order(const void *a, const void *b)
{
    const struct slice *x = a;
    const struct slice *y = b;
    const int order = slice_cmp(resource_cluster(*x), resource_cluster(*y));
    return order != 0 ? order : (x->p > y->p) - (x->p < y->p);
}

struct envoy_resources envoy_resources_of(struct api_req *r)
{
    const struct decode_memory memory = handler_memory(r);
    struct envoy_resources resources = {.n = 0};
    struct discovery d = {.version = {NULL, 0}};
    struct errmsg e;
    if (decode_body(&memory, r->body, &discovery_request, &d, &e) != 0) {
        return resources; /* routes_envoy() has already refused such a body */
    }
    struct rd it = reg_list_iter(d.names);
    resources.names = api_alloc(r, (reg_list_count(d.names) + 1) * sizeof *resources.names);
    while (reg_list_next(&it, &resources.names[resources.n])) {
        resources.n++;
    }
    qsort(resources.names, resources.n, sizeof *resources.names, resource_order);
    return resources;
}

bool envoy_resources_find(const struct envoy_resources *resources,
                          struct slice cluster,
                          struct slice *name)
{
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

/* Of two parameters of one name the first counts. Return false if there are too many. */
static bool discovery_add_param(struct api_req *r, struct slice name, struct slice value)
{
    if (r->n_params == API_PARAMS_MAX) {
        return false;
    }
    r->params[r->n_params++] = (struct api_param){name, value};
    return true;
}

/* The service whose instances the cluster @name has: what stands before "..", with route_name()
 * undone. */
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

/* Return false if the parameters exceed API_PARAMS_MAX. */
static bool discovery_add_params(struct api_req *r, const struct kind *k, const struct discovery *d)
{
    struct rd it = reg_list_iter(d->names);
    struct slice name;
    struct slice value;
    const bool endpoints = k->format.render == route_to_envoy_endpoints;
    bool fits = discovery_add_param(r, SLICE_LIT("version"), d->version);
    if (endpoints) {
        fits = discovery_add_param(r, SLICE_LIT("endpoints"), SLICE_LIT("inline"));
    }
    if (endpoints && reg_list_count(d->names) == 1 && reg_list_next(&it, &name)) {
        fits = discovery_add_param(r, SLICE_LIT("service"), discovery_service_of(r, name));
    }
    it = reg_list_iter(d->names);
    if (reg_list_next(&it, &name)) { /* envoy_resources_of() reads the others */
        fits = discovery_add_param(r, SLICE_LIT(ENVOY_RESOURCE), name);
    }
    if (d->node != NULL) {
        fits = discovery_add_param(r, SLICE_LIT(ENVOY_NODE), d->node->id);
    }
    if (d->node != NULL && d->node->metadata != NULL) {
        it = reg_list_iter(d->node->metadata->rollcall);
        while (fits && reg_list_next(&it, &name) && reg_list_next(&it, &value)) {
            fits = discovery_add_param(r, name, value);
        }
    }
    if (fits && d->node != NULL && d->node->locality != NULL && d->node->locality->zone.len > 0) {
        fits = discovery_add_param(r, SLICE_LIT("zone"), d->node->locality->zone);
    }
    return fits;
}

/* ---- the answer ---- */

/* Moves with routes, with the instances that are shown, and with the program, which may say the
 * same in another way. */
static struct slice discovery_version_of(struct api_req *r, const struct kind *k)
{
    struct api_resource res = {.status = 200};
    struct slice service;
    struct buf *b = api_buf(r);
    if (api_param(r, "service", &service) && k->format.render == route_to_envoy_endpoints) {
        res.index = reg_index(r->reader, REG_W_SERVICE, service);
    } else {
        route_resource(r, &res, k->format.inline_by_default);
    }
    buf_add_u64(b, res.index);
    buf_add_char(b, '-');
    buf_add_str(b, r->server->revision);
    const struct slice zone = api_caller_zone(r);
    if (k->format.inline_by_default && zone.len > 0) { /* another server may assume another zone */
        buf_printf(b, "-%016llx", (unsigned long long)hash64(0, zone));
    }
    return buf_slice(b);
}

/* The index in such a version; 0: there is none. */
static uint64_t discovery_index_of(struct slice version)
{
    const char *dash = version.len == 0 ? NULL : memchr(version.p, '-', version.len);
    uint64_t index = 0;
    if (dash != NULL) {
        (void)handler_uint(slice_of(version.p, (size_t)(dash - version.p)), &index); /* or 0 */
    }
    return index;
}

static void discovery_render(struct api_req *r, struct buf *out)
{
    const struct kind *k = discovery_kind_of(r);
    struct slice known = {NULL, 0};
    struct json j = json_to(out);
    (void)api_param(r, "version", &known);
    const struct slice version = discovery_version_of(r, k);
    r->type = "application/json";
    r->status = slice_eq(known, version) ? 304 : 200;
    if (r->status == 304) {
        return;
    }
    const char *denial = route_access_check(r, route_table(r), k->format.inline_by_default).denial;
    if (denial != NULL) {
        r->status = 403;
        r->type = "text/plain";
        buf_add_str(out, denial);
        return;
    }
    json_obj(&j);
    json_key(&j, "version_info");
    json_str(&j, version);
    json_put_cstr(&j, "type_url", k->type);
    json_key(&j, "resources");
    route_render(r, &k->format, out);
    buf_add_char(out, '}');
}

static void discovery_reply(struct api_req *r)
{
    api_reply_render(r, discovery_render);
}

/* The routes that it has say what it runs (gateway_write.h). */
static void discovery_answer(struct api_req *r)
{
    const struct kind *k = discovery_kind_of(r);
    struct gateway_poll p = {.format = SLICE_LIT("envoy")};
    struct slice known = {NULL, 0};
    if (k->format.render != route_to_envoy_routes || !api_param(r, ENVOY_NODE, &p.name)) {
        discovery_reply(r);
        return;
    }
    (void)api_param(r, "version", &known);
    reg_read_begin(r->reader);
    const struct slice newest = discovery_version_of(r, k);
    reg_read_end(r->reader);
    if (!slice_eq(known, newest)) {
        discovery_reply(r); /* Envoy waits for a second at most, and a write may take longer */
        return;
    }
    p.runs = discovery_index_of(known);
    gateway_poll_note(r, &p, discovery_reply);
}

void routes_envoy(struct api_req *r)
{
    const struct kind *k = discovery_kind_of(r);
    const char *denial = k->format.inline_by_default ? api_denial_any(r, ACL_NODE) : NULL;
    struct discovery d = {.version = {NULL, 0}};
    struct api_resource res = {.status = 200};
    struct route_query q;
    if (denial != NULL) {
        api_reply_denied(r, denial);
        return;
    }
    if (!handler_decode(r, &discovery_request, &d)) {
        return;
    }
    if (!discovery_add_params(r, k, &d)) {
        api_reply_error(r, 400,
                        "node.metadata.rollcall: too many entries. A request can have %d "
                        "parameters, including its query string and up to 6 that the server adds. "
                        "Remove unused entries.",
                        API_PARAMS_MAX);
        return;
    }
    const char *fault = route_render_fault(r);
    if (fault == NULL && !route_query_parse(r, &res, &q)) {
        fault = res.error;
    }
    if (fault != NULL) {
        api_reply_error(r, 400, "node.metadata.rollcall: %s", fault);
        return;
    }
    api_await_fresh(r, false, discovery_answer);
}
