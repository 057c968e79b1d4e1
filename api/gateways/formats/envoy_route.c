/* Envoy: one of the routes in its table. */
#include <stdio.h>
#include <string.h>

#include "api/gateways/formats/envoy.h"
#include "api/gateways/route_encoded.h"

enum {
    /* Envoy refuses expressions of more than 100 steps, and all routes with them, unless they say
     * how many they may have. */
    REGEX_PLAIN_MAX = 90,
    REGEX_STEPS_MAX = 1000 * 1000
};

/* ---- what a route takes ---- */

/* No fewer than Envoy counts: one for a character, up to some ten for a class. */
static size_t envoy_count_steps(struct slice regex)
{
    size_t steps = regex.len;
    for (size_t i = 0; i < regex.len; i++) {
        steps += strchr("[.\\", regex.p[i]) != NULL ? 9 : 0;
    }
    return steps;
}

static void envoy_put_regex(struct json *j, const char *key, struct slice regex)
{
    json_obj_member(j, key);
    envoy_put(j, "regex", regex);
    if (envoy_count_steps(regex) > REGEX_PLAIN_MAX) {
        json_obj_member(j, "google_re2");
        json_put_u64(j, "max_program_size", REGEX_STEPS_MAX);
        json_obj_end(j);
    }
    json_obj_end(j);
}

static void envoy_put_methods(struct json *j, uint16_t methods, struct buf *b)
{
    b->len = 0;
    route_add_methods(b, methods, "|");
    json_obj(j);
    json_put_cstr(j, "name", ":method");
    json_obj_member(j, "string_match");
    if ((methods & (methods - 1)) == 0) {
        envoy_put(j, "exact", buf_slice(b)); /* costs less */
    } else {
        envoy_put_regex(j, "safe_regex", buf_slice(b));
    }
    json_obj_end(j);
    json_obj_end(j);
}

/* Envoy looks at headers before it looks at the path. */
static void envoy_put_front(struct json *j, const struct reg_route *r)
{
    json_obj(j);
    json_put_cstr(j, "name", ":path");
    json_obj_member(j, "string_match");
    envoy_put(j, "prefix", route_encoded_front(r));
    json_obj_end(j);
    json_obj_end(j);
}

/* With or without a port, in any case. */
static void envoy_put_authority(struct json *j, struct reg_list hosts, struct buf *b)
{
    struct rd it = reg_list_iter(hosts);
    struct slice h;
    const char *separator = "(?i)(";
    b->len = 0;
    for (; reg_list_next(&it, &h); separator = "|") {
        buf_add_str(b, separator);
        for (size_t i = 0; i < h.len; i++) {
            buf_add_str(b, h.p[i] == '*' ? "[^:]" : h.p[i] == '.' ? "\\" : "");
            buf_add_char(b, h.p[i] == '*' ? '+' : h.p[i]);
        }
    }
    buf_add_str(b, ")(:[0-9]*)?");
    json_obj(j);
    json_put_cstr(j, "name", ":authority");
    json_obj_member(j, "string_match");
    envoy_put_regex(j, "safe_regex", buf_slice(b));
    json_obj_end(j);
    json_obj_end(j);
}

static void envoy_put_match(struct json *j, const struct reg_route *r, bool hosts, struct buf *b)
{
    const bool regex = route_encoded_needs_regex(r);
    json_obj_member(j, "match");
    if (!regex) {
        envoy_put(j, r->match == ROUTE_EXACT ? "path" : "prefix", r->path);
    } else {
        b->len = 0;
        route_encoded_regex(b, r, NULL);
        envoy_put_regex(j, "safe_regex", buf_slice(b));
    }
    json_arr_member(j, "headers");
    if (regex) {
        envoy_put_front(j, r);
    }
    if (r->methods != 0) {
        envoy_put_methods(j, r->methods, b);
    }
    if (hosts && reg_list_count(r->hosts) > 0) {
        envoy_put_authority(j, r->hosts, b);
    }
    json_arr_end(j);
    json_obj_end(j);
}

/* ---- where it leads ---- */

/* The path that the service sees. What Envoy matched by its text it can replace by a text. */
static void envoy_put_rewrite(struct json *j, const struct reg_route *r, struct buf *b)
{
    b->len = 0;
    if (!route_encoded_needs_regex(r) && r->strip.len < r->path.len) {
        buf_add_slice(b, r->rewrite);
        buf_add(b, r->path.p + r->strip.len, r->path.len - r->strip.len);
        envoy_put(j, "prefix_rewrite", buf_slice(b));
        return;
    }
    json_obj_member(j, "regex_rewrite");
    route_encoded_regex(b, r, "");
    envoy_put_regex(j, "pattern", buf_slice(b));
    b->len = 0;
    route_add_target(b, r);
    buf_add_str(b, route_moves_to_one(r) ? "" : "\\1");
    envoy_put(j, "substitution", buf_slice(b));
    json_obj_end(j);
}

static void envoy_put_action(struct json *j,
                             const struct reg_route *r,
                             const struct route_upstream *u,
                             struct buf *b)
{
    json_obj_member(j, "route");
    envoy_put_cluster(j, "cluster", u);
    json_put_cstr(j, "timeout", "0s"); /* else an answer may take 15 seconds, however it goes on */
    if (r->timeout_ms != 0) {
        char text[32];
        (void)snprintf(text, sizeof text, "%u.%03us", r->timeout_ms / 1000, r->timeout_ms % 1000);
        json_put_cstr(j, "idle_timeout", text);
    }
    if (route_moves(r)) {
        envoy_put_rewrite(j, r, b);
    }
    if (r->websocket) {
        json_key(j, "upgrade_configs");
        json_raw(j, SLICE_LIT("[{\"upgrade_type\":\"websocket\"}]"));
    }
    json_obj_end(j);
}

void envoy_put_open(struct json *j, struct slice filter)
{
    json_obj_member(j, "typed_per_filter_config");
    json_key_slice(j, filter);
    json_raw(
        j,
        SLICE_LIT("{\"@type\":\"" ENVOY_TYPE("config.route.v3.FilterConfig") "\","
                                                                             "\"disabled\":true}"));
    json_obj_end(j);
}

void envoy_put_route(struct rendering *g, struct json *j, unsigned i, bool hosts)
{
    struct buf *b = g->scratch;
    const struct reg_route *r = g->routes[i];
    json_obj(j);
    b->len = 0;
    route_id(b, g, i);
    envoy_put(j, "name", buf_slice(b));
    envoy_put_match(j, r, hosts, b);
    if (g->denied[i]) {
        json_key(j, "direct_response");
        json_raw(j, SLICE_LIT("{\"status\":403}"));
    } else {
        envoy_put_action(j, r, g->to[i], b);
    }
    if (g->auth.len > 0 && (g->denied[i] || r->auth != ROUTE_AUTH_REQUIRED)) {
        envoy_put_open(j, g->auth);
    }
    json_obj_end(j);
    if (g->denied[i] || r->auth == ROUTE_AUTH_OPTIONAL) {
        route_lossy(g, "auth");
    }
}
