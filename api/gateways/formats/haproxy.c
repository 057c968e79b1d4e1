/* HAProxy: a frontend with one rule for each route, and a backend for each upstream.
 *
 * A route with a rewrite, a timeout or authentication needs another backend, because a frontend
 * applies its changes before it chooses a backend. Routes with equal options share it. The sections
 * are:
 *
 *     rollcall-routes                    the frontend
 *     rollcall:orders                    the instances of a service
 *     rollcall:orders:files              the same, for the route "files" and later ones like it
 *     rollcall-denied, rollcall-none     403 and 404
 *
 * They share one namespace with the user's sections, so a service never determines a whole name.
 *
 * The rules match a copy of the path, with merged slashes and decoded characters. Otherwise
 * "//admin", "/%61dmin" or "/admin%2Fx" would bypass the rule for "/admin/". The service gets the
 * original path. Generated values are in single quotes, and never contain one. */
#include "api/gateways/formats/common.h"

enum { WEIGHT_MAX = 256 };

/* Each "%" is first encoded again, so that only letters, digits and -._~+,=:@/ are decoded. */
static const char normalization_rules[] =
    "    http-request set-var(txn.rollcall_path) 'path,regsub(\"%\",\"%25\",g),"
    "regsub(\"%25(2[b-f]|3[0-9ad]|4[0-9a-f]|5[0-9af]|6[1-9a-f]|7[0-9ae])\",\"%\\1\",gi),url_dec,"
    "regsub(\"//+\",\"/\",g)'\n"
    "    http-request set-var(txn.rollcall_host) 'req.hdr(host),field(1,:),lower,rtrim(.)'\n"
    /* A service could follow dot segments to an unpublished path. */
    "    http-request deny deny_status 400 if "
    "{ var(txn.rollcall_path) -m reg -i '(/|\\\\|%5c)\\.\\.?(/|\\\\|%5c|;|$)' '/;.*/' }\n";

/* The patterns also match "_", which many frameworks treat as "-" in a header name. */
static void haproxy_add_forwarding_rules(const struct gateway_plan *plan, struct buf *out)
{
    struct slice range;
    const char *condition = "";
    for (struct slice list = plan->options.trusted_proxies; route_proxies_next(&list, &range);) {
        buf_printf(out, "    acl rollcall_trusted src %.*s\n", SLICE_ARGS(range));
        condition = " unless rollcall_trusted";
    }
    buf_printf(out,
               "    http-request del-header '^x-forwarded-(for|proto|host)$' -m reg%s\n"
               "    http-request del-header "
               "'^(forwarded$|x[-_]real[-_]ip$|x_forwarded|x-forwarded_)' -m reg\n"
               "    http-request set-header X-Forwarded-For %%[src] "
               "unless { req.fhdr(x-forwarded-for) -m found }\n"
               "    http-request set-header X-Forwarded-Proto %%[ssl_fc,iif(https,http)] "
               "unless { req.fhdr(x-forwarded-proto) -m found }\n",
               condition);
}

/* Removes the headers that a client must not set. An upgrade to h2c would give it a tunnel to all
 * paths of the service. */
static void haproxy_add_header_rules(const struct gateway_plan *plan, struct buf *out)
{
    buf_printf(out,
               "    http-request del-header '^(x[-_]rollcall[-_]scopes|%s)$' -m reg\n"
               "    http-request del-header upgrade if { req.hdr(upgrade) -i -m sub h2c }\n",
               plan->options.serves_unprotected ? "remote_user" : "remote[-_]user");
    haproxy_add_forwarding_rules(plan, out);
}

static bool haproxy_has_own_backend(const struct gateway_plan *plan, unsigned i)
{
    const struct reg_route *route = plan->routes[i].route;
    return !format_denies(plan, i) &&
           (route_moves(route) || route->timeout_ms != 0 || format_authenticates(plan, i));
}

/* @i is the first route of its group. */
static void haproxy_add_backend_name(const struct gateway_plan *plan, unsigned i, struct buf *out)
{
    if (format_denies(plan, i)) {
        buf_add_str(out, "rollcall-denied");
        return;
    }
    buf_add_str(out, "rollcall:");
    buf_add_slice(out, plan->routes[i].upstream->name);
    if (haproxy_has_own_backend(plan, i)) {
        buf_add_char(out, ':');
        buf_add_slice(out, plan->routes[i].name);
    }
}

/* Ends a line with the condition that a request matches the route. */
static void haproxy_add_condition(const struct gateway_plan *plan, unsigned i, struct buf *out)
{
    const struct reg_route *route = plan->routes[i].route;
    buf_add_str(out, " if { ");
    buf_add_str(out, format_has_double_slash(route) ? "path" : "var(txn.rollcall_path)");
    if (route->match == ROUTE_EXACT || route->match == ROUTE_PREFIX) {
        buf_add_str(out, route->match == ROUTE_EXACT ? " -m str '" : " -m beg '");
        buf_add_slice(out, route->path);
    } else {
        buf_add_str(out, " -m reg '");
        route_regex(out, route, NULL);
    }
    buf_add_str(out, "' }");
    buf_add_str(out, plan->routes[i].needs_encoded_slash ? " { path -m sub -i '%2f' }" : "");
    if (route->methods != 0) {
        buf_add_str(out, " { method ");
        format_add_methods(out, route->methods, " ");
        buf_add_str(out, " }");
    }
    if (reg_list_count(route->hosts) > 0) {
        buf_add_str(out, " { var(txn.rollcall_host) -m reg '^");
        format_add_hosts_regex(out, route->hosts, ".+", "$' '^");
        buf_add_str(out, "$' }");
    }
    buf_add_char(out, '\n');
}

/* ---- servers ---- */

static unsigned haproxy_heaviest_weight(const struct planned_upstream *u)
{
    unsigned heaviest = 1;
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const unsigned weight = route_backend_weight(&u->backends[i]);
        heaviest = weight > heaviest ? weight : heaviest;
    }
    return heaviest;
}

/* If a weight exceeds WEIGHT_MAX, all are scaled by the same factor. */
static void haproxy_add_weight(struct gateway_plan *plan,
                               unsigned weight,
                               unsigned heaviest,
                               struct buf *out)
{
    uint64_t scaled = weight;
    if (heaviest > WEIGHT_MAX) {
        scaled = ((uint64_t)weight * WEIGHT_MAX + heaviest / 2) / heaviest;
        scaled = scaled > 0 ? scaled : 1;
        format_lossy_if(plan, scaled * heaviest != (uint64_t)weight * WEIGHT_MAX, LOSSY_WEIGHT);
    }
    buf_add_str(out, " weight ");
    buf_add_u64(out, scaled);
}

/* HAProxy loads this file even if the backend has no servers. A missing file thus fails the check
 * with the route, which the updater can withhold, and not with the first passing instance. */
static void haproxy_add_trusted_cas(const struct gateway_plan *plan,
                                    const struct planned_upstream *u,
                                    struct buf *out)
{
    if (u->scheme == ROUTE_HTTPS && !u->verify_none) {
        const struct slice file =
            plan->options.ca_file.len > 0 ? plan->options.ca_file : SLICE_LIT("@system-ca");
        buf_printf(out, "    default-server ca-file %.*s\n", SLICE_ARGS(file));
    }
}

/* Ends the line of a server with its protocol. @name is the name in its certificate. */
static void haproxy_add_protocol(const struct planned_upstream *u,
                                 struct slice name,
                                 struct buf *out)
{
    if (u->scheme == ROUTE_GRPC) {
        buf_add_str(out, " proto h2");
    } else if (u->scheme == ROUTE_HTTPS) {
        buf_add_str(out, " ssl sni 'str(");
        buf_add_slice(out, name);
        buf_add_str(out, u->verify_none ? ")' verify none" : ")' verify required");
    }
    buf_add_char(out, '\n');
}

/* HAProxy uses backups only when all other servers are down, and only a server with a check can be
 * down. A failed connection marks the server down at once. The explicit port makes the check a
 * plain TCP connection, whatever the protocol of the server. */
static void haproxy_add_zone_role(const struct planned_upstream *u, unsigned i, struct buf *out)
{
    if (i >= u->n_backends) {
        buf_add_str(out, " backup");
    } else if (u->n_backups > 0) {
        buf_printf(out, " check port %d observe layer4 error-limit 1 on-error mark-down",
                   u->backends[i].port);
    }
}

/* Since version 3.3, the default algorithm prefers the less busy of two random servers, which
 * distorts the weights. A line here overrides the user's defaults section. Without a split, it is
 * therefore limited to those versions and to unequal weights, and the user can disable it. */
static void haproxy_add_algorithm(const struct planned_upstream *u, struct buf *out)
{
    if (u->is_split) {
        buf_add_str(out, "    balance roundrobin\n");
    } else if (!format_has_equal_weights(u)) {
        buf_add_str(out,
                    ".if version_atleast(3.3) && !defined(ROLLCALL_KEEP_BALANCE)\n"
                    "    balance roundrobin\n"
                    ".endif\n");
    }
}

static void haproxy_add_servers(struct gateway_plan *plan,
                                const struct planned_upstream *u,
                                struct buf *out)
{
    haproxy_add_algorithm(u, out);
    haproxy_add_trusted_cas(plan, u, out);
    buf_add_str(out, "    option redispatch 1\n"); /* retry at another server */
    if (!gateway_plan_lists(plan, u)) {
        buf_add_str(out, "    server-template i 32 ");
        format_add_srv_labels(out, u);
        buf_add_char(out, '.');
        format_add_domain(out, u);
        buf_add_str(out, " resolvers rollcall init-addr none");
        haproxy_add_protocol(u, u->tls_name, out);
        gateway_plan_report(plan, LOSSY_WEIGHT); /* HAProxy divides SRV weights by 256 */
        format_report_srv(plan, u);
    }
    if (u->n_backups > 0) {
        buf_add_str(out, "    option allbackups\n");
    }
    const unsigned heaviest = haproxy_heaviest_weight(u);
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const struct route_backend *backend = &u->backends[i];
        buf_add_slice(out, SLICE_LIT("    server "));
        route_name(out, backend->id);
        buf_add_char(out, ':');
        route_name(out, backend->node);
        buf_add_char(out, ' ');
        format_add_address(out, backend);
        haproxy_add_weight(plan, route_backend_weight(backend), heaviest, out);
        /* An unknown name is not an error. */
        buf_add_slice(out, SLICE_LIT(" init-addr last,libc,none"));
        haproxy_add_zone_role(u, i, out);
        haproxy_add_protocol(u, route_tls_name(u, backend), out);
    }
}

/* ---- sections ---- */

/* Replaces the prefix of the path. A request with another spelling of the prefix, such as
 * "//files", is rejected, because the service would get its whole path. */
static void haproxy_add_rewrite(const struct reg_route *route, struct buf *out)
{
    const bool ends_in_segment =
        route->match == ROUTE_PREFIX && slice_eq(route->strip, route->path);
    if (route->strip.len > 0) {
        buf_printf(out,
                   "    http-request deny deny_status 400 unless { path -m str '%.*s' } || "
                   "{ path -m beg '%.*s%s' }\n",
                   SLICE_ARGS(route->strip), SLICE_ARGS(route->strip), ends_in_segment ? "" : "/");
    }
    buf_add_str(out, "    http-request replace-path '^");
    for (size_t i = 0; i < route->strip.len; i++) {
        buf_add_str(out, route->strip.p[i] == '.' || route->strip.p[i] == '+' ? "\\" : "");
        buf_add_char(out, route->strip.p[i]);
    }
    buf_add_str(out, "/?(.*)$' '");
    route_add_target(out, route);
    buf_add_str(out, route_moves_to_one(route) ? "'\n" : "\\1'\n");
}

/* The http-request rules of the user's defaults section run before those of the backend, but after
 * its tcp-request rules. They can therefore read this variable. The last assignment applies, so the
 * routes of the group are in reverse order, and each request gets the scopes of one of them. */
static void haproxy_add_scopes(const struct gateway_plan *plan,
                               const struct route_group *groups,
                               unsigned last,
                               struct buf *out)
{
    bool differ = false;
    for (unsigned n = 0, i = last; n < groups[last].n; n++, i = groups[i].previous) {
        const struct reg_route *route = plan->routes[i].route;
        differ = differ || !slice_eq(route->scopes.raw, plan->routes[last].route->scopes.raw);
        if (i == last || differ) {
            buf_add_str(out, "    tcp-request content set-var(txn.rollcall_scopes) 'str(\"");
            format_add_scopes(out, route);
            buf_add_str(out, i == last ? "\")'\n" : "\")'");
        }
        if (differ) {
            haproxy_add_condition(plan, i, out);
        }
    }
}

static void haproxy_add_options(const struct reg_route *route, struct buf *out)
{
    if (route->timeout_ms != 0) { /* HAProxy's limit is 24.8 days */
        buf_printf(out, "    timeout server %ums\n",
                   route->timeout_ms > INT32_MAX ? (uint32_t)INT32_MAX : route->timeout_ms);
    }
    if (route_moves(route)) {
        haproxy_add_rewrite(route, out);
    }
}

static void haproxy_add_group_key(const struct gateway_plan *plan, unsigned i, struct buf *key)
{
    buf_put_u8(key, format_denies(plan, i));
    buf_put_u8(key, format_authenticates(plan, i));
    buf_put_u8(key, reg_list_count(plan->routes[i].route->scopes) > 0);
    haproxy_add_options(plan->routes[i].route, key);
}

static void haproxy_add_own_backend(struct gateway_plan *plan,
                                    const struct route_group *groups,
                                    unsigned i,
                                    struct buf *out)
{
    const struct reg_route *route = plan->routes[i].route;
    buf_add_str(out, "backend ");
    haproxy_add_backend_name(plan, i, out);
    if (format_authenticates(plan, i)) { /* the user's defaults section authenticates */
        buf_printf(out, " from %.*s", SLICE_ARGS(plan->options.auth_by));
    }
    buf_add_str(out, "\n    mode http\n");
    if (reg_list_count(route->scopes) > 0) {
        haproxy_add_scopes(plan, groups, groups[i].last, out);
    }
    haproxy_add_options(route, out);
    haproxy_add_servers(plan, plan->routes[i].upstream, out);
}

static void haproxy_add_error_backend(const char *name, int status, struct buf *out)
{
    buf_printf(out, "backend %s\n    mode http\n    http-request deny deny_status %d\n", name,
               status);
}

void haproxy_render(struct gateway_plan *plan, struct buf *out)
{
    buf_printf(out, "frontend rollcall-routes\n    mode http\n    bind %.*s\n%s",
               SLICE_ARGS(plan->options.listen), normalization_rules);
    haproxy_add_header_rules(plan, out);
    const struct route_group *groups = format_group_routes(plan, haproxy_add_group_key);
    for (unsigned i = 0; i < plan->n_routes; i++) {
        buf_add_str(out, "    use_backend ");
        haproxy_add_backend_name(plan, groups[i].first, out);
        haproxy_add_condition(plan, i, out);
        format_report_auth(plan, i);
        /* The user's defaults section has to check them. */
        format_lossy_if(
            plan, reg_list_count(plan->routes[i].route->scopes) > 0 && !format_denies(plan, i),
            LOSSY_SCOPES);
    }
    buf_add_str(out, "    default_backend rollcall-none\n");
    haproxy_add_error_backend("rollcall-none", 404, out);
    haproxy_add_error_backend("rollcall-denied", 403, out);
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        buf_printf(out, "backend rollcall:%.*s\n    mode http\n",
                   SLICE_ARGS(plan->upstreams[i]->name));
        haproxy_add_servers(plan, plan->upstreams[i], out);
    }
    for (unsigned i = 0; i < plan->n_routes; i++) {
        if (groups[i].first == i && haproxy_has_own_backend(plan, i)) {
            haproxy_add_own_backend(plan, groups, i, out);
        }
    }
}
