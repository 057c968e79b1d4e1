/* nginx: a file for the http block. A map finds the route, and a server block forwards the request
 * with these variables. nginx_server.c writes that block, unless the user maintains it.
 *
 *     $rollcall_route       "service/id/auth", or "" if no route matches
 *     $rollcall_upstream    the upstream; $rollcall_scheme is http or https
 *     $rollcall_uri         the decoded path for the service, or "" if it is unchanged
 *     $rollcall_target      that path in the client's encoding, with the query; "" if it is
 *                           unchanged, or would leave the new prefix
 *     $rollcall_grpc        the path for a gRPC service, or ""
 *     $rollcall_auth        none, optional or required; $rollcall_realm is for auth_basic
 *     $rollcall_tls_name    the name in the certificate; $rollcall_verify is yes or no
 *     $rollcall_host        the matched host, with the requested port
 *     $rollcall_upgrade     the Upgrade header; $rollcall_connection is the Connection header
 *     $rollcall_scopes      the route's scopes, separated by spaces
 *     $rollcall_user        the user of auth_basic, on a protected route
 *     $rollcall_client      X-Forwarded-For; $rollcall_proto is X-Forwarded-Proto
 *     $rollcall_site        X-Forwarded-Host
 *
 * A token of the configuration has at most 4,095 bytes, so each host gets its own line, and long
 * upstream names are shortened. All keys are regular expressions, because plain keys need a
 * configured hash size. All values are in quotes, where a backslash is doubled.
 *
 * nginx tries the lines of a map in order, at about 50 ns each. Many routes are therefore split
 * into shards, by their first path segment or their host. A line without that key is in every
 * shard.
 *
 *     map $uri $rollcall_found {
 *         default $rollcall_0;
 *         "~^/(?:orders|pay)(?:/|\\z)" $rollcall_1;
 *         "~^/(?:files)(?:/|\\z)" $rollcall_2;
 *     }
 */
#include <stdlib.h>

#include "api/gateways/formats/common.h"
#include "api/gateways/formats/nginx_server.h"
#include "base/hash.h"
#include "base/net/ip.h"

/* Upstreams and zones share their namespaces with the user's, and an upstream also replaces a host
 * name in proxy_pass. No host name has two dots in a row. */
#define UPSTREAM_PREFIX "rollcall.."

enum {
    SHARD_LINES = 64, /* the preferred size */
    SHARDS_MAX = 32,  /* each is a variable of every request */
    KEY_MAX = 255,
    SCOPES_SIZE = 4000, /* they are one token */
    KEYS_SIZE = 3000    /* with one more escaped key, a token stays below 4,096 bytes */
};

/* A route with one of its hosts. */
struct map_line {
    unsigned route;
    struct slice host; /* empty: any host */
    struct slice key;  /* empty: the line is in every shard */
    unsigned shard;    /* from 1; 0 without a key */
};

struct route_map {
    struct map_line *lines;
    size_t n;
    unsigned n_shards; /* 0: the map is not split */
    bool by_host;
};

/* Appends a name or a host to a quoted regular expression. Only "." and "+" need an escape. */
static void nginx_add_literal(struct buf *out, struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        buf_add_str(out, s.p[i] == '.' || s.p[i] == '+' ? "\\\\" : "");
        buf_add_char(out, s.p[i]);
    }
}

/* A long name is shortened with ".-" and a hash, which no other name has. It keeps its scheme,
 * because the maps match that. */
static void nginx_add_upstream_name(struct buf *out, const struct planned_upstream *u)
{
    enum { LENGTH_MAX = 255, KEPT_PREFIX = 200 };
    if (u->name.len <= LENGTH_MAX) {
        buf_add_slice(out, u->name);
        return;
    }
    buf_add(out, u->name.p, KEPT_PREFIX);
    buf_printf(out, ".-%016llx", (unsigned long long)hash64(0, u->name));
    if (u->scheme != ROUTE_HTTP) {
        buf_printf(out, "...%s", route_scheme_names[u->scheme]);
    }
}

/* Appends the value of $rollcall_found: "upstream/id/auth", and if necessary " STRIP REWRITE TLS".
 * STRIP is "-" if the path is unchanged, and "=" if REWRITE is the whole new path. TLS is the name
 * in the certificate, after a "!" if it is not verified. */
static void nginx_add_value(const struct gateway_plan *plan, unsigned i, struct buf *out)
{
    const struct reg_route *route = plan->routes[i].route;
    const struct slice tls = plan->routes[i].upstream->text;
    nginx_add_upstream_name(out, plan->routes[i].upstream);
    buf_add_char(out, '/');
    buf_add_slice(out, route->id);
    buf_add_char(out, '/');
    buf_add_str(out, route_auth_names[route->auth]);
    if (!route_moves(route)) {
        buf_add_str(out, tls.len > 0 ? " - - " : "");
    } else if (route_moves_to_one(route)) {
        buf_add_str(out, " = ");
        route_add_target(out, route);
        buf_add_char(out, ' ');
    } else {
        buf_printf(out, " %.*s %.*s ", SLICE_ARGS(route->strip), SLICE_ARGS(route->rewrite));
    }
    buf_add_slice(out, tls);
}

/* Stores the TLS part of nginx_add_value() in each upstream. */
static void nginx_prepare_tls(struct gateway_plan *plan)
{
    for (unsigned i = 0; i < plan->n_routes; i++) {
        struct planned_upstream *u = plan->routes[i].upstream;
        if (u->scheme == ROUTE_HTTPS && u->text.len == 0) {
            struct buf *text = gateway_plan_buf(plan);
            buf_add_str(text, u->verify_none ? "!" : "");
            buf_add_slice(text, route_tls_common_name(plan, u));
            u->text = buf_slice(text);
        }
    }
}

/* ---- upstreams ---- */

/* nginx rejects a file with a host name that it cannot resolve. `rollcall routes render` therefore
 * replaces the names that are marked here with addresses (cli/gateway/gateway_names.h).
 *
 * Without max_fails=0, a request that every instance drops would mark them all as down. */
static void nginx_add_servers(struct gateway_plan *plan,
                              const struct planned_upstream *u,
                              struct buf *out)
{
    const bool has_names = format_has_host_names(u);
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const struct route_backend *backend = &u->backends[i];
        buf_add_slice(out, SLICE_LIT("    server "));
        format_add_address(out, backend);
        buf_add_slice(out, SLICE_LIT(" weight="));
        buf_add_u64(out, route_backend_weight(backend));
        buf_add_slice(out, SLICE_LIT(" max_fails=0"));
        buf_add_slice(out, i < u->n_backends ? SLICE_LIT(";") : SLICE_LIT(" backup;"));
        if (has_names && ip_version(backend->address) == 0) {
            buf_add_slice(out, SLICE_LIT(" # name"));
        }
        buf_add_char(out, '\n');
    }
    if (u->n_backends == 0 && gateway_plan_lists(plan, u)) {
        buf_add_slice(out, SLICE_LIT("    server 127.0.0.1:1 down; # no instance passes\n"));
    }
}

/* Version 1.27.3 and later can resolve SRV records, including their weights. The zone holds the
 * records of the largest DNS response, and only its used pages occupy memory. */
static void nginx_add_discovery(struct gateway_plan *plan,
                                const struct planned_upstream *u,
                                struct buf *out)
{
    buf_add_slice(out, SLICE_LIT("    zone " UPSTREAM_PREFIX));
    nginx_add_upstream_name(out, u);
    buf_add_slice(out, SLICE_LIT(" 2m;\n    server "));
    format_add_domain(out, u);
    buf_add_str(out, " service=");
    format_add_srv_labels(out, u);
    buf_add_str(out, " resolve max_fails=0;\n");
    format_report_srv(plan, u);
    format_report_dns_limit(plan, u);
}

static void nginx_add_upstreams(struct gateway_plan *plan, struct buf *out)
{
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        const struct planned_upstream *u = plan->upstreams[i];
        buf_add_slice(out, SLICE_LIT("upstream " UPSTREAM_PREFIX));
        nginx_add_upstream_name(out, u);
        buf_add_slice(out, SLICE_LIT(" {\n"));
        if (!gateway_plan_lists(plan, u)) {
            nginx_add_discovery(plan, u, out);
        }
        nginx_add_servers(plan, u, out);
        if (!plan->options.resolves_names) {
            format_report_host_names(plan, u);
        }
        /* A POST fails if the service closes an idle connection as nginx reuses it. Common servers
         * wait at least 2 s. */
        buf_add_slice(out, SLICE_LIT("    keepalive 32;\n    keepalive_timeout 1s;\n}\n"));
    }
}

/* ---- the map of routes ---- */

/* Returns true if a route is closed, which includes one whose scopes do not fit into a token. */
static bool nginx_denies(const struct gateway_plan *plan, unsigned i)
{
    struct buf *scopes = format_scratch(plan);
    format_add_scopes(scopes, plan->routes[i].route);
    return format_denies(plan, i) || scopes->len > SCOPES_SIZE;
}

/* Appends "~^METHODS HOST PATH$" and its value, which is empty for a denied route. The flag (?s)
 * and the anchor \z keep a path with a line feed from bypassing a protected route. A "%" follows
 * the method if the path has an encoded slash. */
static void nginx_add_line(const struct gateway_plan *plan,
                           const struct map_line *line,
                           struct buf *out)
{
    const struct reg_route *route = plan->routes[line->route].route;
    const bool is_wildcard = line->host.len > 0 && line->host.p[0] == '*';
    buf_add_slice(out, SLICE_LIT("    \"~(?s)^"));
    buf_add_str(out, route->methods == 0 ? "[^ ]+" : "(?:");
    format_add_methods(out, route->methods, "|");
    buf_add_str(out, route->methods == 0 ? "" : ")");
    buf_add_str(out, plan->routes[line->route].needs_encoded_slash ? "% "
                     : route->methods == 0                         ? " "
                                                                   : "%? ");
    buf_add_str(out, line->host.len == 0 ? "[^ ]*" : is_wildcard ? "[^ ]+" : "");
    nginx_add_literal(out,
                      is_wildcard ? slice_of(line->host.p + 1, line->host.len - 1) : line->host);
    buf_add_char(out, ' ');
    struct buf *pattern = format_scratch(plan);
    route_regex(pattern, route, route_moves(route) ? "rollcall_rest" : NULL);
    for (size_t i = 1; buf_ok(pattern) && i + 1 < pattern->len; i++) { /* without "^" and "$" */
        buf_add_str(out, pattern->p[i] == '\\' ? "\\" : "");
        buf_add_char(out, pattern->p[i]);
    }
    buf_add_slice(out, SLICE_LIT("\\\\z\" \""));
    if (!nginx_denies(plan, line->route)) {
        nginx_add_value(plan, line->route, out);
    }
    buf_add_slice(out, SLICE_LIT("\";\n"));
}

/* Returns false if memory is exhausted. */
static bool nginx_list_lines(const struct gateway_plan *plan, struct route_map *map)
{
    struct buf *lines = gateway_plan_buf(plan);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        struct rd it = reg_list_iter(plan->routes[i].route->hosts);
        struct map_line line = {.route = i};
        while (reg_list_next(&it, &line.host)) {
            buf_add(lines, &line, sizeof line);
        }
        if (line.host.len == 0) {
            buf_add(lines, &line, sizeof line);
        }
    }
    map->lines = (struct map_line *)(void *)lines->p;
    map->n = buf_ok(lines) ? lines->len / sizeof *map->lines : 0;
    return buf_ok(lines);
}

/* Returns the first path segment of a route, or an empty slice if that is variable. */
static struct slice nginx_first_segment(const struct reg_route *route)
{
    const bool exact = route->match == ROUTE_EXACT;
    const size_t fixed = exact ? route->path.len : route_fixed_part(route);
    const char *slash = fixed < 2 ? NULL : memchr(route->path.p + 1, '/', fixed - 1);
    if (slash == NULL && !exact) {
        return slice_of(NULL, 0);
    }
    return slice_of(route->path.p + 1,
                    slash == NULL ? fixed - 1 : (size_t)(slash - route->path.p) - 1);
}

static struct slice nginx_line_key(const struct gateway_plan *plan,
                                   const struct map_line *line,
                                   bool by_host)
{
    const bool is_wildcard = line->host.len > 0 && line->host.p[0] == '*';
    const struct slice key =
        by_host ? line->host : nginx_first_segment(plan->routes[line->route].route);
    return key.len > KEY_MAX || (by_host && is_wildcard) ? slice_of(NULL, 0) : key;
}

/* Chooses the kind of key that more lines have, and assigns the lines to shards. */
static void nginx_split_lines(const struct gateway_plan *plan, struct route_map *map)
{
    size_t n_keyless[2] = {0, 0};
    for (size_t i = 0; i < map->n; i++) {
        n_keyless[0] += nginx_line_key(plan, &map->lines[i], false).len == 0 ? 1 : 0;
        n_keyless[1] += nginx_line_key(plan, &map->lines[i], true).len == 0 ? 1 : 0;
    }
    map->by_host = n_keyless[1] < n_keyless[0];
    const size_t common = n_keyless[map->by_host ? 1 : 0];
    size_t n_shards = map->n / SHARD_LINES;
    while (n_shards > 1 && common * n_shards > map->n) { /* the file may double in size */
        n_shards /= 2;
    }
    map->n_shards = n_shards < 2 ? 0 : n_shards < SHARDS_MAX ? (unsigned)n_shards : SHARDS_MAX;
    for (size_t i = 0; map->n_shards > 0 && i < map->n; i++) {
        struct map_line *line = &map->lines[i];
        line->key = nginx_line_key(plan, line, map->by_host);
        line->shard = line->key.len == 0
                          ? 0
                          : (unsigned)(hash64_mix(hash64(0, line->key)) % map->n_shards) + 1;
    }
}

static int nginx_line_order(const void *a, const void *b)
{
    const struct map_line *x = a;
    const struct map_line *y = b;
    return x->shard != y->shard ? (x->shard > y->shard) - (x->shard < y->shard)
                                : slice_cmp(x->key, y->key);
}

/* Appends the map that selects a shard. It reorders the lines. */
static void nginx_add_selector(struct route_map *map, struct buf *out)
{
    const char *begin = map->by_host ? "    \"~^(?:" : "    \"~^/(?:";
    const char *end = map->by_host ? ")$" : ")(?:/|\\\\z)";
    size_t from = 0; /* the start of the current token; 0 between tokens */
    buf_printf(out, "map %s $rollcall_found {\n    default $rollcall_0;\n",
               map->by_host ? "$host" : "$uri");
    qsort(map->lines, map->n, sizeof *map->lines, nginx_line_order);
    for (size_t i = 0; i < map->n; i++) {
        const struct map_line *line = &map->lines[i];
        const struct map_line *next =
            i + 1 < map->n && line[1].shard == line->shard ? line + 1 : NULL;
        if (line->shard == 0 || (next != NULL && slice_eq(next->key, line->key))) {
            continue;
        }
        buf_add_str(out, from > 0 ? "|" : begin);
        from = from > 0 ? from : out->len;
        nginx_add_literal(out, line->key);
        if (next == NULL || out->len - from > KEYS_SIZE) {
            buf_printf(out, "%s\" $rollcall_%u;\n", end, line->shard);
            from = 0;
        }
    }
    buf_add_slice(out, SLICE_LIT("}\n"));
}

static void nginx_add_routes(struct gateway_plan *plan, struct buf *out)
{
    struct route_map map = {.n = 0};
    if (!nginx_list_lines(plan, &map)) {
        out->failed = true;
        return;
    }
    nginx_split_lines(plan, &map);
    buf_printf(out, "map $request_uri $rollcall_slash {\n    default \"\";\n    \"~%s\" %%;\n}\n",
               FORMAT_ENCODED_SLASH_REGEX);
    for (unsigned shard = 0; shard <= map.n_shards; shard++) {
        buf_add_slice(out,
                      SLICE_LIT("map \"$request_method$rollcall_slash $host $uri\" $rollcall_"));
        if (map.n_shards > 0) {
            buf_printf(out, "%u", shard);
        } else {
            buf_add_str(out, "found");
        }
        /* A servlet container reads "/..;a/" as "/../" and "/;a/" as "/", but nginx does not. */
        buf_add_slice(out, SLICE_LIT(" {\n    default \"\";\n    \"~/([.][.]?;|;.*/)\" \"\";\n"));
        for (size_t i = 0; i < map.n; i++) {
            if (map.lines[i].shard == 0 || map.lines[i].shard == shard) {
                nginx_add_line(plan, &map.lines[i], out);
            }
        }
        buf_add_slice(out, SLICE_LIT("}\n"));
    }
    if (map.n_shards > 0) {
        nginx_add_selector(&map, out);
    }
}

/* ---- the client ---- */

static void nginx_add_scopes(struct gateway_plan *plan, struct buf *out)
{
    buf_add_str(out, "map $rollcall_route $rollcall_scopes {\n    default \"\";\n");
    const char *shortcut = "    \"~/none$\" \"\";\n"; /* an open route skips the other lines */
    for (unsigned i = 0; i < plan->n_routes; i++) {
        if (reg_list_count(plan->routes[i].route->scopes) == 0) {
            continue;
        }
        if (nginx_denies(plan, i)) {
            continue;
        }
        struct buf *key = format_scratch(plan);
        nginx_add_upstream_name(key, plan->routes[i].upstream);
        buf_printf(key, "/%.*s/", SLICE_ARGS(plan->routes[i].route->id));
        buf_printf(out, "%s    \"~^", shortcut);
        nginx_add_literal(out, buf_slice(key));
        buf_add_str(out, "[a-z]+$\" \"");
        format_add_scopes(out, plan->routes[i].route);
        buf_add_str(out, "\";\n");
        shortcut = "";
    }
    buf_add_str(out, "}\n");
}

/* $remote_user comes from the client's header, which auth_basic verifies only on protected routes.
 */
static void nginx_add_user(const struct gateway_plan *plan, struct buf *out)
{
    buf_printf(out, "map $rollcall_auth $rollcall_user {\n%s}\n",
               plan->options.serves_unprotected
                   ? "    default $http_remote_user;\n"
                   : "    default \"\";\n    required $remote_user;\n");
}

/* Defines $rollcall_@name as @own, or as the @header of a trusted proxy that has sent one. */
static void nginx_add_forwarded(const char *name,
                                const char *header,
                                const char *own,
                                struct buf *out)
{
    buf_printf(out,
               "map $rollcall_trusted%s $rollcall_%s {\n    default %s;\n    \"~^1.\" %s;\n}\n",
               header, name, own, header);
}

static void nginx_add_client(const struct gateway_plan *plan, struct buf *out)
{
    struct slice range;
    buf_add_str(out, "geo $rollcall_trusted {\n    default 0;\n");
    for (struct slice list = plan->options.trusted_proxies; route_proxies_next(&list, &range);) {
        buf_printf(out, "    %.*s 1;\n", SLICE_ARGS(range));
    }
    buf_add_str(out, "}\n");
    nginx_add_forwarded("client", "$http_x_forwarded_for", "$remote_addr", out);
    nginx_add_forwarded("proto", "$http_x_forwarded_proto", "$scheme", out);
    nginx_add_forwarded("site", "$http_x_forwarded_host", "$rollcall_host", out);
}

/* ---- the file ---- */

/* These maps derive the other variables from $rollcall_found.
 *
 * $rollcall_target must keep the client's encoding, so it is cut from the original path. It is not
 * set for a path with "//" or dot segments, which could lead the service elsewhere.
 *
 * An upgrade to h2c would give the client a tunnel to all paths of the service. */
static const char derived_maps[] =
    "map $rollcall_found $rollcall_route {\n"
    "    default \"\";\n"
    "    \"~^(?<rollcall_id>[^ ]+)\" $rollcall_id;\n"
    "}\n"
    "map $rollcall_route $rollcall_upstream {\n"
    "    default \"\";\n"
    "    \"~^(?<rollcall_name>[^/]+)/\" " UPSTREAM_PREFIX
    "$rollcall_name;\n"
    "}\n"
    "map $rollcall_upstream $rollcall_scheme {\n"
    "    default http;\n"
    "    \"~\\\\.\\\\.\\\\.https$\" https;\n"
    "}\n"
    "map $rollcall_route $rollcall_auth {\n"
    "    default none;\n"
    "    \"~/(?<rollcall_mode>[a-z]+)$\" $rollcall_mode;\n"
    "}\n"
    "map $rollcall_auth $rollcall_realm {\n"
    "    default off;\n"
    "    required rollcall;\n"
    "}\n"
    "map $rollcall_found $rollcall_uri {\n"
    "    default \"\";\n"
    "    \"~^[^ ]+ - \" \"\";\n"
    "    \"~^[^ ]+ = (?<rollcall_front>[^ ]+)\" $rollcall_front;\n"
    "    \"~^[^ ]+ [^ ]* (?<rollcall_front>[^ ]*)\" $rollcall_front/$rollcall_rest;\n"
    "    \"~(?!)(?<rollcall_rest>)\" \"\";\n" /* it only declares the variable */
    "}\n"
    "map $rollcall_found $rollcall_move {\n"
    "    default -;\n"
    "    \"~^[^ ]+ (?![-=] )(?<rollcall_both>[^ ]* [^ ]*)\" $rollcall_both;\n"
    "}\n"
    "map \"$rollcall_move $request_uri\" $rollcall_target {\n"
    "    default \"\";\n"
    "    \"~^(?<rollcall_strip>[^ ]*) (?<rollcall_front>[^ ]*) \\\\k<rollcall_strip>"
    "(?![^?]*(?://|(?:/|%2[Ff])(?:\\\\.|%2[Ee]){1,2}(?:[/?]|%2[Ff]|$)))"
    "(?<rollcall_tail>/[^ #]*)\" $rollcall_front$rollcall_tail;\n"
    "}\n"
    "map $rollcall_uri $rollcall_path {\n"
    "    default $rollcall_uri;\n"
    "    \"\" $uri;\n"
    "}\n"
    "map $rollcall_upstream $rollcall_grpc {\n"
    "    default \"\";\n"
    "    \"~\\\\.\\\\.\\\\.grpc$\" $rollcall_path;\n"
    "}\n"
    "map $rollcall_found $rollcall_tls_name {\n"
    "    default \"\";\n"
    "    \"~^[^ ]+ [^ ]* [^ ]* !?(?<rollcall_peer>[^ ]+)$\" $rollcall_peer;\n"
    "}\n"
    "map $rollcall_found $rollcall_verify {\n"
    "    default yes;\n"
    "    \"~^[^ ]+ [^ ]* [^ ]* !\" no;\n"
    "}\n"
    "map $http_host $rollcall_host {\n"
    "    default $host;\n"
    "    \"~(?<rollcall_port>:[0-9]+)$\" $host$rollcall_port;\n"
    "}\n"
    "map $http_upgrade $rollcall_upgrade {\n"
    "    default $http_upgrade;\n"
    "    \"~*h2c\" \"\";\n"
    "}\n"
    "map $rollcall_upgrade $rollcall_connection {\n"
    "    default upgrade;\n"
    "    \"\" \"\";\n"
    "}\n";

void nginx_render(struct gateway_plan *plan, struct buf *out)
{
    nginx_prepare_tls(plan);
    nginx_add_upstreams(plan, out);
    nginx_add_routes(plan, out);
    buf_add_slice(out, slice_of(derived_maps, sizeof derived_maps - 1));
    nginx_add_user(plan, out);
    nginx_add_client(plan, out);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        format_lossy_if(plan, plan->routes[i].route->timeout_ms != 0, LOSSY_TIMEOUT);
    }
    nginx_add_scopes(plan, out);
    nginx_server_render(plan, out);
}
