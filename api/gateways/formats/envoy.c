/* Envoy: its listener, for its REST discovery (route_envoy.c) or, with the routes and clusters, as
 * a file that it starts with. */
#include <string.h>

#include "api/gateways/formats/envoy.h"

#define NETWORK_FILTER "envoy.filters.network.http_connection_manager"
#define EXTENSIONS(name) ENVOY_TYPE("extensions.filters." name)

void envoy_put(struct json *j, const char *key, struct slice value)
{
    json_key(j, key);
    json_str(j, value);
}

void envoy_put_cluster(struct json *j, const char *key, const struct route_upstream *u)
{
    json_key(j, key);
    buf_add_char(j->b, '"');
    buf_add_slice(j->b, u->name);
    buf_add_str(j->b, "@rollcall\"");
    j->comma = true;
}

void envoy_put_source(struct json *j, const char *key)
{
    json_key(j, key);
    json_raw(j, SLICE_LIT("{\"resource_api_version\":\"V3\",\"api_config_source\":{"
                          "\"api_type\":\"REST\",\"transport_api_version\":\"V3\","
                          "\"cluster_names\":[\"" ENVOY_REGISTRY "\"],\"refresh_delay\":\"1s\","
                          "\"request_timeout\":\"10s\"}}"));
}

void route_to_envoy_routes(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    struct slice name = SLICE_LIT(ENVOY_REGISTRY);
    (void)api_param(g->r, ENVOY_RESOURCE, &name);
    json_arr(&j);
    envoy_put_table(g, &j, name, false);
    json_arr_end(&j);
}

/* ---- the listener ---- */

/* "ADDRESS:PORT", ":PORT" for all addresses; an IPv6 address in brackets. */
static void envoy_put_address(struct json *j, struct slice listen)
{
    const char *colon = listen.len == 0 ? NULL : memrchr(listen.p, ':', listen.len);
    struct slice host = slice_of(listen.p, colon == NULL ? listen.len : (size_t)(colon - listen.p));
    int64_t port = 0;
    for (size_t i = host.len + 1; i < listen.len && listen.p[i] >= '0' && listen.p[i] <= '9'; i++) {
        port = port > 65535 ? port : port * 10 + listen.p[i] - '0';
    }
    if (host.len > 2 && host.p[0] == '[' && host.p[host.len - 1] == ']') {
        host = slice_of(host.p + 1, host.len - 2);
    }
    json_obj_member(j, "address");
    json_obj_member(j, "socket_address");
    envoy_put(j, "address", host.len == 0 ? SLICE_LIT("0.0.0.0") : host);
    json_put_i64(j, "port_value", port);
    json_obj_end(j);
    json_obj_end(j);
}

/* Ask the cluster ?auth_by= in Envoy's own file: 200 lets a request pass. */
static void envoy_put_authentication(struct json *j, struct slice name)
{
    json_obj(j);
    envoy_put(j, "name", name);
    json_obj_member(j, "typed_config");
    json_put_cstr(j, "@type", EXTENSIONS("http.ext_authz.v3.ExtAuthz"));
    json_obj_member(j, "http_service");
    json_obj_member(j, "server_uri");
    json_put_cstr(j, "uri", "http://" ENVOY_REGISTRY); /* its host is not used */
    envoy_put(j, "cluster", name);
    json_put_cstr(j, "timeout", "5s");
    json_obj_end(j);
    json_obj_end(j);
    json_key(j, "allowed_headers");
    json_raw(j, SLICE_LIT("{\"patterns\":[{\"safe_regex\":{\"regex\":\".*\"}}]}"));
    json_obj_end(j);
    json_obj_end(j);
}

/* @in_file: with its table of routes, else it asks for that. */
static void envoy_put_listener(struct rendering *g, struct json *j, bool in_file)
{
    json_obj(j);
    if (!in_file) {
        json_put_cstr(j, "@type", ENVOY_TYPE("config.listener.v3.Listener"));
    }
    json_put_cstr(j, "name", "rollcall");
    envoy_put_address(j, g->listen);
    json_arr_member(j, "filter_chains");
    json_obj(j);
    json_arr_member(j, "filters");
    json_obj(j);
    json_put_cstr(j, "name", NETWORK_FILTER);
    json_obj_member(j, "typed_config");
    json_put_cstr(j, "@type",
                  EXTENSIONS("network.http_connection_manager.v3.HttpConnectionManager"));
    json_put_cstr(j, "stat_prefix", "rollcall");
    /* What clients say of themselves counts for nothing, and a path means what it looks like. */
    json_put_bool(j, "use_remote_address", true);
    json_put_bool(j, "normalize_path", true);
    json_put_bool(j, "merge_slashes", true);
    json_put_bool(j, "strip_trailing_host_dot", true);
    json_put_cstr(j, "stream_idle_timeout", "3600s");
    json_put_cstr(j, "request_headers_timeout", "60s");
    if (in_file) {
        json_key(j, "route_config");
        envoy_put_table(g, j, SLICE_LIT(ENVOY_REGISTRY), true);
    } else {
        json_obj_member(j, "rds");
        json_put_cstr(j, "route_config_name", ENVOY_REGISTRY);
        envoy_put_source(j, "config_source");
        json_obj_end(j);
    }
    json_arr_member(j, "http_filters");
    if (g->auth.len > 0) {
        envoy_put_authentication(j, g->auth);
    }
    json_raw(j, SLICE_LIT("{\"name\":\"envoy.filters.http.router\",\"typed_config\":{\"@type\":"
                          "\"" EXTENSIONS("http.router.v3.Router") "\"}}"));
    json_arr_end(j);
    json_obj_end(j);
    json_obj_end(j);
    json_arr_end(j);
    json_obj_end(j);
    json_arr_end(j);
    json_obj_end(j);
}

void route_to_envoy_listeners(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    json_arr(&j);
    envoy_put_listener(g, &j, false);
    json_arr_end(&j);
}

void route_to_envoy(struct rendering *g, struct buf *out)
{
    struct json j = json_to(out);
    json_obj(&j);
    json_obj_member(&j, "static_resources");
    json_arr_member(&j, "listeners");
    envoy_put_listener(g, &j, true);
    json_arr_end(&j);
    json_arr_member(&j, "clusters");
    envoy_put_clusters(g, &j, true);
    json_arr_end(&j);
    json_obj_end(&j);
    json_obj_end(&j);
}
