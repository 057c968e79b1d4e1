/* Envoy: the cluster of an upstream.
 *
 * A cluster normally contains its instances. With endpoints=discovery, Envoy polls the instances of
 * each cluster once a second. That keeps connections open when other instances change, but is
 * expensive for many clusters.
 *
 * A changed cluster forgets its resolved addresses, and stays empty while DNS is down. A polled
 * cluster with host names is therefore an aggregate, which uses its first member that has hosts:
 *
 *     web@rollcall/all             all instances, with their weights
 *     web@rollcall/ADDRESS:PORT    one standby cluster for each instance, which never changes
 *
 * Each standby cluster claims to be 1% healthy, so Envoy divides the requests among them.
 *
 * A cluster that becomes an aggregate returns 503 until its members have resolved their names. The
 * previous release sends no aggregates, and each poll can reach another server, so they are used
 * only after the finalization. */
#include "api/gateways/formats/envoy.h"

#include "base/net/ip.h"
#include "registry/core/store.h"

enum { STANDBY_CLUSTERS_MAX = 100 }; /* further ones would get no requests */

enum cluster_role { CLUSTER_PLAIN, CLUSTER_STANDBY, CLUSTER_AGGREGATE };

struct buf *envoy_cluster_name(const struct gateway_plan *plan, const struct planned_upstream *u)
{
    struct buf *name = format_scratch(plan);
    buf_add_slice(name, u->name);
    buf_add_slice(name, SLICE_LIT("@rollcall"));
    buf_add_slice(name, u->text);
    return name;
}

/* The sum of @n weights must fit into 32 bits. */
static unsigned envoy_weight(const struct route_backend *backend, unsigned n)
{
    return MIN(route_backend_weight(backend), UINT32_MAX / n);
}

static void envoy_put_lb_endpoints(struct json *j,
                                   const struct route_backend *backends,
                                   unsigned n,
                                   bool with_names)
{
    json_emit(j, "lb_endpoints:[");
    for (unsigned i = 0; i < n; i++) {
        if (with_names || ip_version(backends[i].address) != 0) {
            json_emit(j,
                      "{endpoint:{address:{socket_address:{address:?,port_value:?}}},"
                      "load_balancing_weight:?}",
                      J(backends[i].address), J(backends[i].port),
                      J(envoy_weight(&backends[i], n)));
        }
    }
    json_arr_end(j);
}

void envoy_put_endpoints(struct json *j, const struct planned_upstream *u, bool with_names)
{
    json_emit(j, "endpoints:[{");
    envoy_put_lb_endpoints(j, u->backends, u->n_backends, with_names);
    if (u->n_backups > 0) {
        json_emit(j, "},{priority:1");
        envoy_put_lb_endpoints(j, u->backends + u->n_backends, u->n_backups, with_names);
    }
    json_emit(j, "}]");
}

/* Envoy gives each address of a host name the weight of its endpoint. It selects a locality first,
 * so an instance keeps its share if it is a locality of its own. */
static bool envoy_uses_localities(const struct planned_upstream *u)
{
    return format_has_shares(u) && format_has_host_names(u);
}

static void envoy_put_localities(const struct gateway_plan *plan,
                                 struct json *j,
                                 const struct planned_upstream *u)
{
    const unsigned n = u->n_backends + u->n_backups;
    json_emit(j, "endpoints:[");
    for (unsigned i = 0; i < n; i++) {
        buf_add_u64(format_scratch(plan), i);
        json_emit(j, "{locality:{sub_zone:?},priority:?,load_balancing_weight:?", J(plan->scratch),
                  J(i < u->n_backends ? 0 : 1), J(envoy_weight(&u->backends[i], n)));
        /* The weights of the addresses must not add up to more than 32 bits. */
        struct route_backend backend = u->backends[i];
        backend.weight = 1;
        envoy_put_lb_endpoints(j, &backend, 1, true);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void envoy_put_load_assignment(const struct gateway_plan *plan,
                                      struct json *j,
                                      const struct planned_upstream *u,
                                      enum cluster_role role)
{
    if (format_has_host_names(u)) {
        json_emit(j, "type:'STRICT_DNS',dns_lookup_family:'V4_PREFERRED'");
    } else {
        json_emit(j, "type:'STATIC'");
    }
    json_emit(j, "load_assignment:{cluster_name:?", J(envoy_cluster_name(plan, u)));
    if (role == CLUSTER_STANDBY) {
        json_emit(j, "policy:{overprovisioning_factor:1}");
    }
    if (envoy_uses_localities(u)) {
        envoy_put_localities(plan, j, u);
    } else {
        envoy_put_endpoints(j, u, true);
    }
    json_obj_end(j);
}

static void envoy_put_tls(struct gateway_plan *plan,
                          struct json *j,
                          const struct planned_upstream *u)
{
    const struct slice name = route_tls_common_name(plan, u);
    const bool is_ip = ip_version(name) != 0;
    json_emit(j, "transport_socket:{name:'tls',typed_config:{@type:?",
              J(ENVOY_TYPE("extensions.transport_sockets.tls.v3.UpstreamTlsContext")));
    if (!is_ip) { /* RFC 6066, section 3 */
        json_emit(j, "sni:?", J(name));
    }
    if (!u->verify_none) { /* Envoy verifies nothing by default */
        json_emit(
            j,
            "common_tls_context:{validation_context:{trusted_ca:{filename:?},"
            "match_typed_subject_alt_names:[{san_type:?,matcher:{exact:?}}]}}",
            J(plan->options.ca_file.len > 0 ? plan->options.ca_file : SLICE_LIT(ROUTE_CA_FILE)),
            J(is_ip ? "IP_ADDRESS" : "DNS"), J(name));
    }
    json_emit(j, "}}");
}

/* The endpoint service omits host names, whose tag would then lose its share. */
static bool envoy_lists(const struct gateway_plan *plan, const struct planned_upstream *u)
{
    return plan->options.is_inline || (u->is_split && format_has_host_names(u));
}

static void envoy_put_cluster_as(struct gateway_plan *plan,
                                 struct json *j,
                                 const struct planned_upstream *u,
                                 enum cluster_role role)
{
    /* The default thresholds of 1024 would reject requests while others wait for events. */
    json_emit(j,
              "name:?,connect_timeout:'5s',circuit_breakers:{thresholds:[{"
              "max_connections:1000000,max_pending_requests:1000000,max_requests:1000000,"
              "max_retries:1000}]}",
              J(envoy_cluster_name(plan, u)));
    buf_printf(format_scratch(plan), "%.*s%s", SLICE_ARGS(u->name),
               role == CLUSTER_STANDBY ? "@standby" : "");
    json_emit(j, "alt_stat_name:?", J(plan->scratch));
    if (u->zoned) {
        /* Envoy uses priority 1 only when endpoints of priority 0 are unhealthy. This ejects an
         * endpoint that cannot be reached, but never one that responds with errors. */
        json_emit(j,
                  "outlier_detection:{split_external_local_origin_errors:true,"
                  "consecutive_local_origin_failure:2,enforcing_consecutive_5xx:0,"
                  "enforcing_success_rate:0,enforcing_local_origin_success_rate:0,"
                  "max_ejection_percent:100,base_ejection_time:'10s'}");
    }
    if (u->zoned || envoy_uses_localities(u)) {
        /* By default, an ejection within a second of another takes effect a second later. */
        json_emit(j, "common_lb_config:{update_merge_window:'0s'");
        if (envoy_uses_localities(u)) {
            json_emit(j, "locality_weighted_lb_config:{}");
        }
        json_obj_end(j);
    }
    if (role == CLUSTER_AGGREGATE) {
        json_emit(j, "lb_policy:'CLUSTER_PROVIDED'");
    } else if (role == CLUSTER_STANDBY || envoy_lists(plan, u)) {
        envoy_put_load_assignment(plan, j, u, role);
    } else {
        json_emit(j, "type:'EDS',eds_cluster_config:{eds_config:");
        envoy_put_config_source(j, "1s");
        json_obj_end(j);
    }
    /* Node.js closes an idle connection after 5 seconds, so Envoy closes it earlier. */
    json_emit(j,
              "typed_extension_protocol_options:{"
              "envoy.extensions.upstreams.http.v3.HttpProtocolOptions:{@type:?,"
              "common_http_protocol_options:{idle_timeout:'4s'},explicit_http_config:{?:{}}}}",
              J(ENVOY_TYPE("extensions.upstreams.http.v3.HttpProtocolOptions")),
              J(u->scheme == ROUTE_GRPC ? "http2_protocol_options" : "http_protocol_options"));
    if (u->scheme == ROUTE_HTTPS) {
        envoy_put_tls(plan, j, u);
    }
}

void envoy_put_cluster(struct gateway_plan *plan, struct json *j, const struct planned_upstream *u)
{
    envoy_put_cluster_as(plan, j, u, CLUSTER_PLAIN);
}

/* Writes a resource, and leaves its object open. */
static void envoy_begin_resource(struct gateway_plan *plan,
                                 struct json *j,
                                 const struct planned_upstream *u,
                                 enum cluster_role role)
{
    json_emit(j, "{@type:?", J(ENVOY_CLUSTER));
    envoy_put_cluster_as(plan, j, u, role);
}

void envoy_put_cluster_resources(struct gateway_plan *plan,
                                 struct json *j,
                                 const struct planned_upstream *u)
{
    /* An aggregate would keep the last retry from reaching another zone. */
    if (u->zoned || !envoy_lists(plan, u) || !format_has_host_names(u) ||
        reg_feature_version(plan->request->server->store) < FEATURE_ENVOY_AGGREGATES) {
        envoy_begin_resource(plan, j, u, CLUSTER_PLAIN);
        json_obj_end(j);
        return;
    }
    unsigned n = u->n_backends;
    const struct route_backend *unique = format_merge_backends(plan, u->backends, &n);
    n = MIN(n, (unsigned)STANDBY_CLUSTERS_MAX);
    struct planned_upstream *members = gateway_plan_alloc(plan, (n + 1) * sizeof *members);
    for (unsigned i = 0; i <= n; i++) {
        struct route_backend backend = {.weight = 1};
        struct buf *suffix = format_scratch(plan);
        members[i] = *u;
        buf_printf(suffix, "%.*s%s", SLICE_ARGS(u->text), i == 0 ? ENVOY_ALL_INSTANCES : "/");
        if (i > 0) {
            backend.address = unique[i - 1].address;
            backend.port = unique[i - 1].port;
            format_add_address(suffix, &backend);
            members[i].backends = &backend;
            members[i].n_backends = 1;
            members[i].is_split = false;
        }
        members[i].text = api_copy(plan->request, buf_slice(suffix));
        envoy_begin_resource(plan, j, &members[i], i == 0 ? CLUSTER_PLAIN : CLUSTER_STANDBY);
        json_obj_end(j);
    }
    struct planned_upstream aggregate = *u;
    aggregate.n_backends = 0;
    envoy_begin_resource(plan, j, &aggregate, CLUSTER_AGGREGATE);
    json_emit(j, "cluster_type:{name:'envoy.clusters.aggregate',typed_config:{@type:?,clusters:[",
              J(ENVOY_TYPE("extensions.clusters.aggregate.v3.ClusterConfig")));
    for (unsigned i = 0; i <= n; i++) {
        json_emit(j, "?", J(envoy_cluster_name(plan, &members[i])));
    }
    json_emit(j, "]}}}");
}
