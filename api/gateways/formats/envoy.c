/* Envoy: the listener, and a bootstrap file with all resources. */
#include "api/gateways/formats/envoy.h"

#include "base/net/ip.h"

void envoy_put_config_source(struct json *j, const char *delay)
{
    json_emit(j,
              "{resource_api_version:'V3',api_config_source:{api_type:'REST',"
              "transport_api_version:'V3',cluster_names:[?],refresh_delay:?,"
              "request_timeout:'10s'}}",
              J(ENVOY_NAME), J(delay));
}

/* @listen is "ADDRESS:PORT", or ":PORT" for all addresses. An IPv6 address has brackets. */
static void envoy_put_listen_address(struct json *j, struct slice listen)
{
    const char *colon = listen.len == 0 ? NULL : memrchr(listen.p, ':', listen.len);
    struct slice host = slice_of(listen.p, colon == NULL ? listen.len : (size_t)(colon - listen.p));
    int64_t port = 0;
    for (size_t i = host.len + 1; i < listen.len && listen.p[i] >= '0' && listen.p[i] <= '9'; i++) {
        port = port > UINT16_MAX ? port : port * 10 + listen.p[i] - '0';
    }
    if (host.len > 2 && host.p[0] == '[' && host.p[host.len - 1] == ']') {
        host = slice_of(host.p + 1, host.len - 2);
    }
    json_emit(j, "address:{socket_address:{address:?,port_value:?}}",
              J(host.len == 0 ? SLICE_LIT("0.0.0.0") : host), J(port));
}

/* ?auth_by= names a cluster of the bootstrap file. The host of the URI is not used. */
static void envoy_put_auth_filters(const struct gateway_plan *plan, struct json *j)
{
    json_emit(j, "{name:?,typed_config:{@type:?}}", J(ENVOY_SCOPES_FILTER),
              J(ENVOY_TYPE("extensions.filters.http.header_mutation.v3.HeaderMutation")));
    json_emit(j,
              "{name:?,typed_config:{@type:?,"
              "http_service:{server_uri:{uri:'http://rollcall',cluster:?,timeout:'5s'},"
              "authorization_response:{allowed_upstream_headers:{patterns:["
              "{exact:?,ignore_case:true}]}}},"
              "allowed_headers:{patterns:[{safe_regex:{regex:'.*'}}]}}}",
              J(plan->options.auth_by),
              J(ENVOY_TYPE("extensions.filters.http.ext_authz.v3.ExtAuthz")),
              J(plan->options.auth_by), J(FORMAT_USER_HEADER));
}

/* Writes the filters for the connections of trusted proxies, or for those of other clients. */
static void envoy_put_filters(struct gateway_plan *plan,
                              struct json *j,
                              const char *delay,
                              bool is_proxy)
{
    json_emit(j,
              "filters:[{name:'envoy.filters.network.http_connection_manager',"
              "typed_config:{@type:?,stat_prefix:'rollcall',use_remote_address:true,"
              "normalize_path:true,merge_slashes:true,strip_trailing_host_dot:true,"
              "stream_idle_timeout:'3600s',request_headers_timeout:'60s'",
              J(ENVOY_TYPE("extensions.filters.network.http_connection_manager.v3."
                           "HttpConnectionManager")));
    if (is_proxy) {
        json_emit(j, "xff_num_trusted_hops:1");
    } else { /* Envoy would append to the client's value */
        json_emit(j,
                  "early_header_mutation_extensions:[{name:'rollcall.forwarded',"
                  "typed_config:{@type:?,mutations:[{remove:'x-forwarded-for'},"
                  "{remove:'x-forwarded-host'}]}}]",
                  J(ENVOY_TYPE("extensions.http.early_header_mutation.header_mutation.v3."
                               "HeaderMutation")));
    }
    /* By default, Envoy rejects HTTP/1.0, which nginx uses as a load balancer. It also rejects the
     * offer "Upgrade: TLS/1.2", which Apache HttpClient sends. */
    json_emit(j, "http_protocol_options:{accept_http_10:true");
    if (delay != NULL) { /* in a bootstrap file, a version without this field would not start */
        json_emit(j, "ignore_http_11_upgrade:[{prefix:'TLS/'}]");
    }
    json_obj_end(j);
    if (delay == NULL) {
        json_emit(j, "route_config:{");
        envoy_put_route_table(plan, j, SLICE_LIT(ENVOY_NAME), false);
    } else {
        json_emit(j, "rds:{route_config_name:?,config_source:", J(ENVOY_NAME));
        envoy_put_config_source(j, delay);
    }
    json_emit(j, "},http_filters:[");
    if (plan->options.auth_by.len > 0) {
        envoy_put_auth_filters(plan, j);
    }
    json_emit(j, "{name:'envoy.filters.http.router',typed_config:{@type:?}}]}}]",
              J(ENVOY_TYPE("extensions.filters.http.router.v3.Router")));
}

/* @range is a valid IP address or CIDR range. */
static void envoy_put_range(struct json *j, struct slice range)
{
    const char *slash = memchr(range.p, '/', range.len);
    const struct slice address =
        slice_of(range.p, slash != NULL ? (size_t)(slash - range.p) : range.len);
    const uint64_t all_bits = ip_version(address) == 4 ? 32 : 128;
    const uint64_t bits =
        slash != NULL ? slice_to_u64_or(slice_from(range, address.len + 1), all_bits, all_bits)
                      : all_bits;
    json_emit(j, "{address_prefix:?,prefix_len:?}", J(address), J(bits));
}

void envoy_put_listener(struct gateway_plan *plan, struct json *j, const char *delay)
{
    struct slice proxies = plan->options.trusted_proxies;
    struct slice range;
    json_emit(j, "name:?", J(ENVOY_NAME));
    envoy_put_listen_address(j, plan->options.listen);
    json_emit(j, "filter_chains:[{");
    envoy_put_filters(plan, j, delay, false);
    if (route_proxies_next(&proxies, &range)) {
        json_emit(j, "},{filter_chain_match:{source_prefix_ranges:[");
        do {
            envoy_put_range(j, range);
        } while (route_proxies_next(&proxies, &range));
        json_emit(j, "]}");
        envoy_put_filters(plan, j, delay, true);
    }
    json_emit(j, "}]");
}

void envoy_render(struct gateway_plan *plan, struct buf *out)
{
    struct json j = json_to(out);
    json_emit(&j, "{static_resources:{listeners:[{");
    envoy_put_listener(plan, &j, NULL);
    json_emit(&j, "}],clusters:[");
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        json_obj(&j);
        envoy_put_cluster(plan, &j, plan->upstreams[i]);
        json_obj_end(&j);
    }
    json_emit(&j, "]}}");
}
