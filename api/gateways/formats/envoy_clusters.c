/* Envoy: a cluster for each upstream.
 *
 * The instances stand in it. With endpoints=discovery Envoy asks for those of each cluster by
 * itself, once a second: that keeps connections where other instances change, and is much work
 * where there are many clusters. */
#include "api/gateways/formats/envoy.h"
#include "api/gateways/route_address.h"
#include "api/gateways/route_tls.h"

#define EXTENSIONS(name) ENVOY_TYPE("extensions." name)

/* Envoy's own bounds, 1024 each, would refuse requests while others wait for events. */
static const char bounds[] =
    "{\"thresholds\":[{\"max_connections\":1000000,\"max_pending_requests\":1000000,"
    "\"max_requests\":1000000,\"max_retries\":1000}]}";

/* Envoy uses priority 1 only when endpoints of priority 0 are unhealthy. This ejects an endpoint
 * that cannot be reached, but never one that responds with errors. */
static const char ejection[] =
    "{\"split_external_local_origin_errors\":true,\"consecutive_local_origin_failure\":2,"
    "\"enforcing_consecutive_5xx\":0,\"enforcing_success_rate\":0,"
    "\"enforcing_local_origin_success_rate\":0,\"max_ejection_percent\":100,"
    "\"base_ejection_time\":\"10s\"}";

static void envoy_put_protocol(struct json *j, const struct route_upstream *u)
{
    json_obj_member(j, "typed_extension_protocol_options");
    json_obj_member(j, "envoy.extensions.upstreams.http.v3.HttpProtocolOptions");
    json_put_cstr(j, "@type", EXTENSIONS("upstreams.http.v3.HttpProtocolOptions"));
    /* Node.js closes idle connections after 5 seconds: a request must not cross that. */
    json_key(j, "common_http_protocol_options");
    json_raw(j, SLICE_LIT("{\"idle_timeout\":\"4s\"}"));
    json_obj_member(j, "explicit_http_config");
    json_obj_member(j,
                    u->scheme == ROUTE_GRPC ? "http2_protocol_options" : "http_protocol_options");
    json_obj_end(j);
    json_obj_end(j);
    json_obj_end(j);
    json_obj_end(j);
}

/* Whom to expect, for Envoy by itself verifies nothing. */
static void envoy_put_validation(const struct rendering *g, struct json *j, struct slice name)
{
    json_obj_member(j, "common_tls_context");
    json_obj_member(j, "validation_context");
    json_obj_member(j, "trusted_ca");
    envoy_put(j, "filename", g->ca_file.len > 0 ? g->ca_file : slice_str(ROUTE_CA_FILE));
    json_obj_end(j);
    json_arr_member(j, "match_typed_subject_alt_names");
    json_obj(j);
    json_put_cstr(j, "san_type", route_address_is_ip(name) ? "IP_ADDRESS" : "DNS");
    json_obj_member(j, "matcher");
    envoy_put(j, "exact", name);
    json_obj_end(j);
    json_obj_end(j);
    json_arr_end(j);
    json_obj_end(j);
    json_obj_end(j);
}

static void envoy_put_transport(struct rendering *g, struct json *j, const struct route_upstream *u)
{
    const struct slice name = route_tls_common_name(g, u);
    json_obj_member(j, "transport_socket");
    json_put_cstr(j, "name", "tls");
    json_obj_member(j, "typed_config");
    json_put_cstr(j, "@type", EXTENSIONS("transport_sockets.tls.v3.UpstreamTlsContext"));
    if (!route_address_is_ip(name)) { /* RFC 6066, 3 */
        envoy_put(j, "sni", name);
    }
    if (!u->verify_none) {
        envoy_put_validation(g, j, name);
    }
    json_obj_end(j);
    json_obj_end(j);
}

/* @max: what a weight may be, as all together must fit into 32 bits. */
static void envoy_put_endpoint(struct json *j, const struct route_backend *b, int64_t max)
{
    const int64_t weight = b->weight > 0 ? b->weight : 1;
    json_obj(j);
    json_obj_member(j, "endpoint");
    json_obj_member(j, "address");
    json_obj_member(j, "socket_address");
    envoy_put(j, "address", b->address);
    json_put_i64(j, "port_value", b->port);
    json_obj_end(j);
    json_obj_end(j);
    json_obj_end(j);
    json_put_i64(j, "load_balancing_weight", weight < max ? weight : max);
    json_obj_end(j);
}

static bool envoy_has_names(const struct route_upstream *u)
{
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        if (!route_address_is_ip(u->backends[i].address)) {
            return true;
        }
    }
    return false;
}

static void envoy_put_tier(struct json *j, const struct route_backend *b, unsigned n, bool names)
{
    json_arr_member(j, "lb_endpoints");
    for (unsigned i = 0; i < n; i++) {
        if (names || route_address_is_ip(b[i].address)) {
            envoy_put_endpoint(j, &b[i], UINT32_MAX / n);
        }
    }
    json_arr_end(j);
}

/* The endpoints of a ClusterLoadAssignment; with @names, instances whose address is one, too. */
static void envoy_put_endpoints(struct json *j, const struct route_upstream *u, bool names)
{
    json_arr_member(j, "endpoints");
    json_obj(j);
    envoy_put_tier(j, u->backends, u->n_backends, names);
    json_obj_end(j);
    if (u->n_backups > 0) {
        json_obj(j);
        json_put_u64(j, "priority", 1);
        envoy_put_tier(j, u->backends + u->n_backends, u->n_backups, names);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void envoy_put_instances(const struct rendering *g,
                                struct json *j,
                                const struct route_upstream *u)
{
    if (!g->instances) {
        json_put_cstr(j, "type", "EDS");
        json_obj_member(j, "eds_cluster_config");
        envoy_put_source(j, "eds_config");
        json_obj_end(j);
        return;
    }
    const bool names = envoy_has_names(u);
    json_put_cstr(j, "type", names ? "STRICT_DNS" : "STATIC");
    if (names) {
        json_put_cstr(j, "dns_lookup_family", "V4_PREFERRED");
    }
    json_obj_member(j, "load_assignment");
    envoy_put_cluster(j, "cluster_name", u);
    envoy_put_endpoints(j, u, true);
    json_obj_end(j);
}

void envoy_put_clusters(struct rendering *g, struct json *j, bool in_file)
{
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        const struct route_upstream *u = &g->upstreams[i];
        json_obj(j);
        if (!in_file) {
            json_put_cstr(j, "@type", ENVOY_TYPE("config.cluster.v3.Cluster"));
        }
        envoy_put_cluster(j, "name", u);
        envoy_put(j, "alt_stat_name", u->name);
        json_put_cstr(j, "connect_timeout", "5s");
        json_key(j, "circuit_breakers");
        json_raw(j, slice_str(bounds));
        if (u->zoned) {
            json_key(j, "outlier_detection");
            json_raw(j, slice_str(ejection));
        }
        envoy_put_instances(g, j, u);
        envoy_put_protocol(j, u);
        if (u->scheme == ROUTE_HTTPS) {
            envoy_put_transport(g, j, u);
        }
        json_obj_end(j);
    }
}

void route_to_envoy_clusters(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    json_arr(&j);
    envoy_put_clusters(g, &j, false);
    json_arr_end(&j);
}

/* The name by which the request asks for the endpoints of @u: that of its cluster, or the same
 * without "@rollcall" where a cluster is of Envoy's own file. False: it does not. */
static bool envoy_is_asked(const struct api_req *r,
                           const struct route_upstream *u,
                           struct slice *name)
{
    for (unsigned i = 0; i < r->n_params; i++) {
        *name = r->params[i].value;
        if (slice_is(r->params[i].name, ENVOY_RESOURCE) && slice_starts(*name, u->name) &&
            (name->len == u->name.len || name->p[u->name.len] == '@')) {
            return true;
        }
    }
    return false;
}

void route_to_envoy_endpoints(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    struct slice name;
    const bool all = !api_param(g->r, ENVOY_RESOURCE, &name);
    const struct envoy_resources resources = envoy_resources_of(g->r);
    json_arr(&j);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        const struct route_upstream *u = &g->upstreams[i];
        if (!all && !envoy_is_asked(g->r, u, &name) &&
            !envoy_resources_find(&resources, u->name, &name)) {
            continue;
        }
        json_obj(&j);
        json_put_cstr(&j, "@type", ENVOY_TYPE("config.endpoint.v3.ClusterLoadAssignment"));
        if (all) {
            envoy_put_cluster(&j, "cluster_name", u);
        } else {
            envoy_put(&j, "cluster_name", name);
        }
        envoy_put_endpoints(&j, u, false);
        json_obj_end(&j);
    }
    json_arr_end(&j);
}
