/* Envoy: the cluster of an upstream.
 *
 * A cluster normally contains its instances. With endpoints=discovery, Envoy polls the instances of
 * each cluster once a second. That keeps connections open when other instances change, but is
 * expensive for many clusters. */
#include "api/gateways/formats/envoy.h"

#include "base/net/ip.h"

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
                                      const struct planned_upstream *u)
{
    if (format_has_host_names(u)) {
        json_emit(j, "type:'STRICT_DNS',dns_lookup_family:'V4_PREFERRED'");
    } else {
        json_emit(j, "type:'STATIC'");
    }
    json_emit(j, "load_assignment:{cluster_name:?", J(envoy_cluster_name(plan, u)));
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

void envoy_put_cluster(struct gateway_plan *plan, struct json *j, const struct planned_upstream *u)
{
    /* The default thresholds of 1024 would reject requests while others wait for events. */
    json_emit(j,
              "name:?,alt_stat_name:?,connect_timeout:'5s',circuit_breakers:{thresholds:[{"
              "max_connections:1000000,max_pending_requests:1000000,max_requests:1000000,"
              "max_retries:1000}]}",
              J(envoy_cluster_name(plan, u)), J(u->name));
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
    /* The endpoint service omits host names, whose tag would then lose its share. */
    if (plan->options.is_inline || (u->is_split && format_has_host_names(u))) {
        envoy_put_load_assignment(plan, j, u);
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
