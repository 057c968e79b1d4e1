/* nginx: a file for the http block. A map finds the route, by expressions in our order; a server of
 * the user's sends the request on (docs/guides/gateways/nginx.md):
 *
 *     $rollcall_route       "upstream/id/auth", "" when no route takes the request
 *     $rollcall_upstream    its upstream, and $rollcall_scheme, http or https
 *     $rollcall_uri         the path that the service wants to see, "" for the same; decoded
 *     $rollcall_target      the same as the client wrote it, with its query; "" where that is the
 *                           request's own, or would lead out of the new front
 *     $rollcall_grpc        the path for a service with gRPC, "" for others
 *     $rollcall_auth        none, optional or required; $rollcall_realm, for auth_basic
 *     $rollcall_tls_name    behind https: whom to expect; $rollcall_verify, yes or no
 *     $rollcall_host        the host that the route was found by, with the port that was asked for
 *     $rollcall_connection  what "Connection" must say, for web sockets
 *
 * A word of nginx's configuration ends at 4,095 bytes, which no registration may pass: so hosts
 * have a line each, and long names of upstreams are cut. Tables of plain keys have a size that
 * nginx wants to be told; expressions do not. All texts stand in quotes, where a backslash is
 * written twice. */
#include "api/gateways/formats/nginx.h"

#include "api/gateways/route_address.h"
#include "api/gateways/route_tls.h"
#include "api/gateways/route_zone.h"
#include "base/hash.h"

void nginx_add_literal(struct buf *out, struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        buf_add_str(out, s.p[i] == '.' || s.p[i] == '+' ? "\\\\" : "");
        buf_add_char(out, s.p[i]);
    }
}

/* Its name; of a long one the front, a hash, which ".-" sets off as no other name has it, and what
 * the maps look for. */
static void add_upstream_name(struct buf *out, const struct route_upstream *u)
{
    enum { LONG = 255, FRONT = 200 };
    if (u->name.len <= LONG) {
        buf_add_slice(out, u->name);
        return;
    }
    buf_add(out, u->name.p, FRONT);
    buf_printf(out, ".-%016llx", (unsigned long long)hash64(0, u->name));
    if (u->scheme != ROUTE_HTTP) {
        buf_printf(out, "...%s", route_scheme_names[u->scheme]);
    }
}

/* "upstream/id/auth", and " STRIP REWRITE TLS" if there is any of these. STRIP is "-" where the
 * path stays, and "=" where REWRITE is all of the new one; TLS is the name that the certificate
 * must have, behind a "!" if nobody is to look at it. */
void nginx_add_value(const struct rendering *g, unsigned i, struct buf *out)
{
    const struct reg_route *r = g->routes[i];
    const struct slice tls = g->to[i]->text;
    add_upstream_name(out, g->to[i]);
    buf_add_char(out, '/');
    buf_add_slice(out, r->id);
    buf_add_char(out, '/');
    buf_add_str(out, route_auth_names[r->auth]);
    if (!route_moves(r)) {
        buf_add_str(out, tls.len > 0 ? " - - " : "");
    } else if (route_moves_to_one(r)) {
        buf_add_str(out, " = ");
        route_add_target(out, r);
        buf_add_char(out, ' ');
    } else {
        buf_add_char(out, ' ');
        buf_add_slice(out, r->strip);
        buf_add_char(out, ' ');
        buf_add_slice(out, r->rewrite);
        buf_add_char(out, ' ');
    }
    buf_add_slice(out, tls);
}

/* What nginx_add_value() says of TLS, once for each upstream. */
static void note_tls(struct rendering *g)
{
    for (unsigned i = 0; i < g->n; i++) {
        struct route_upstream *u = g->to[i];
        if (u->scheme == ROUTE_HTTPS && u->text.len == 0) {
            struct buf *text = api_buf(g->r);
            buf_add_str(text, u->verify_none ? "!" : "");
            buf_add_slice(text, route_tls_common_name(g, u));
            u->text = buf_slice(text);
        }
    }
}

/* ---- upstreams ---- */

/* nginx refuses a file with a host name that it does not find. So `rollcall routes render` puts
 * addresses in the place of those that are marked here (cli/gateway/gateway_names.h). */
static void add_servers(struct rendering *g, const struct route_upstream *u, struct buf *out)
{
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const struct route_backend *one = &u->backends[i];
        buf_add_slice(out, SLICE_LIT("    server "));
        route_address(out, one);
        buf_printf(out, " weight=%d%s;%s\n", one->weight > 0 ? one->weight : 1,
                   i < u->n_backends ? "" : " backup",
                   route_address_is_ip(one->address) ? "" : " # name");
    }
    if (u->n_backends == 0 && g->instances) {
        buf_add_slice(out, SLICE_LIT("    server 127.0.0.1:1 down; # no instance passes\n"));
    }
}

/* 1.27.3 and later ask for _name._tcp.service.consul, or with a tag in the place of "tcp"; an
 * answer has weights. */
static void add_discovery(struct rendering *g, const struct route_upstream *u, struct buf *out)
{
    buf_add_slice(out, SLICE_LIT("    zone "));
    add_upstream_name(out, u);
    buf_add_slice(out, SLICE_LIT(" 64k;\n    server "));
    g->scratch->len = 0;
    route_domain(g->scratch, u);
    buf_add(out, g->scratch->p + 1, g->scratch->len - 1); /* without its dot */
    buf_add_slice(out, SLICE_LIT(" service=_"));
    route_name(out, u->service);
    buf_add_slice(out, SLICE_LIT("._"));
    route_name(out, u->subset.len > 0 ? u->subset : SLICE_LIT("tcp"));
    buf_add_slice(out, SLICE_LIT(" resolve;\n"));
    route_zone_report_dns(g, u);
    if (!route_is_in_dns(u)) {
        route_lossy(g, "name");
    }
}

static void add_upstreams(struct rendering *g, struct buf *out)
{
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        const struct route_upstream *u = &g->upstreams[i];
        buf_add_slice(out, SLICE_LIT("upstream "));
        add_upstream_name(out, u);
        buf_add_slice(out, SLICE_LIT(" {\n"));
        if (!g->instances) {
            add_discovery(g, u, out);
        }
        add_servers(g, u, out);
        buf_add_slice(out, SLICE_LIT("}\n"));
    }
}

/* ---- all of it ---- */

static void tell_lossy(struct rendering *g)
{
    for (unsigned i = 0; i < g->n; i++) {
        if (g->routes[i]->auth != ROUTE_AUTH_NONE) {
            route_lossy(g, "auth"); /* only a server that looks at the variable asks for it */
        }
        if (g->routes[i]->timeout_ms != 0) {
            route_lossy(g, "timeout");
        }
    }
}

/* What follows from $rollcall_found, which nginx_add_value() has written.
 *
 * What was encoded in a path has to stay so. The path as the client wrote it can be cut where its
 * front is plain; not with "//" or dots in it, which would lead the service elsewhere. */
static const char maps[] =
    "map $rollcall_found $rollcall_route {\n"
    "    default \"\";\n"
    "    \"~^(?<rollcall_id>[^ ]+)\" $rollcall_id;\n"
    "}\n"
    "map $rollcall_route $rollcall_upstream {\n"
    "    default \"\";\n"
    "    \"~^(?<rollcall_name>[^/]+)/\" $rollcall_name;\n"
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
    "    \"~(?!)(?<rollcall_rest>)\" \"\";\n" /* never: but the variable has to be there */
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
    "map $http_upgrade $rollcall_connection {\n"
    "    default upgrade;\n"
    "    \"\" \"\";\n"
    "}\n";

void route_to_nginx(struct rendering *g, struct buf *out)
{
    note_tls(g);
    add_upstreams(g, out);
    nginx_add_routes(g, out);
    buf_add_slice(out, slice_of(maps, sizeof maps - 1));
    tell_lossy(g);
}
