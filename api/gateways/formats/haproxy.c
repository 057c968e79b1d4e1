/* HAProxy: a frontend whose rules stand in our order, and a backend for each upstream. A route that
 * changes the path, has a time of its own or is protected gets a backend of its own: frontends
 * choose after they have changed what they change.
 *
 *     rollcall-routes                    the frontend
 *     rollcall:orders                    the instances of a service
 *     rollcall:orders:files              ... for the route "files" alone
 *     rollcall-denied, rollcall-none     403 and 404
 *
 * All sections share one space of names, with the user's (HAProxy 3.3 refuses "frontend web" beside
 * "backend web"). So no service may choose a whole name.
 *
 * Rules look at a copy of the path, without doubled slashes and with the encoded characters decoded
 * that may stand in the paths of routes: else "//admin", "/%61dmin" or "/admin%2Fx" would pass by
 * the rule for "/admin/". The service sees the path as it came.
 *
 * Everything that is ours stands in single quotes, where HAProxy changes nothing, and holds none.
 */
#include "api/gateways/route_address.h"
#include "api/gateways/route_render.h"
#include "api/gateways/route_tls.h"
#include "api/gateways/route_zone.h"

enum { WEIGHT_MAX = 256 };

/* Each "%" is encoded once more first, so that only what is named here is decoded: letters, digits
 * and -._~+,=:@/ */
static const char frontend_head[] =
    "    http-request set-var(txn.rollcall_path) 'path,regsub(\"%\",\"%25\",g),"
    "regsub(\"%25(2[b-f]|3[0-9ad]|4[0-9a-f]|5[0-9af]|6[1-9a-f]|7[0-9ae])\",\"%\\1\",gi),url_dec,"
    "regsub(\"//+\",\"/\",g)'\n"
    "    http-request set-var(txn.rollcall_host) 'req.hdr(host),field(1,:),lower,rtrim(.)'\n"
    /* A service would follow ".." to what it does not publish. */
    "    http-request deny deny_status 400 if "
    "{ var(txn.rollcall_path) -m reg -i '(/|\\\\|%5c)\\.\\.?(/|\\\\|%5c|;|$)' }\n";

/* Does the gateway authenticate for this route? */
static bool is_guarded(const struct rendering *g, unsigned i)
{
    return g->routes[i]->auth == ROUTE_AUTH_REQUIRED && g->auth.len > 0 && !g->denied[i];
}

static bool has_own_backend(const struct rendering *g, unsigned i)
{
    const struct reg_route *r = g->routes[i];
    return !g->denied[i] && (route_moves(r) || r->timeout_ms != 0 || is_guarded(g, i));
}

static void add_backend_name(const struct rendering *g, unsigned i, struct buf *out)
{
    if (g->denied[i]) {
        buf_add_str(out, "rollcall-denied");
        return;
    }
    buf_add_str(out, "rollcall:");
    buf_add_slice(out, g->to[i]->name);
    if (has_own_backend(g, i)) {
        buf_add_char(out, ':');
        buf_add_slice(out, g->names[i]);
    }
}

static void add_hosts(struct reg_list hosts, struct buf *out)
{
    struct rd it = reg_list_iter(hosts);
    struct slice h;
    buf_add_str(out, " { var(txn.rollcall_host) -m reg");
    while (reg_list_next(&it, &h)) {
        buf_add_str(out, " '^");
        for (size_t i = 0; i < h.len; i++) {
            buf_add_str(out, h.p[i] == '*' ? "." : h.p[i] == '.' ? "\\" : "");
            buf_add_char(out, h.p[i] == '*' ? '+' : h.p[i]);
        }
        buf_add_str(out, "$'");
    }
    buf_add_str(out, " }");
}

/* What requests have for a path that the route's is to be compared with. */
static const char *compared_path(const struct reg_route *r)
{
    bool doubled = r->path.len > 0 && memmem(r->path.p, r->path.len, "//", 2) != NULL;
    return doubled ? "path" : "var(txn.rollcall_path)";
}

static void haproxy_add_rule(const struct rendering *g, unsigned i, struct buf *out)
{
    const struct reg_route *r = g->routes[i];
    buf_add_str(out, "    use_backend ");
    add_backend_name(g, i, out);
    buf_add_str(out, " if { ");
    buf_add_str(out, compared_path(r));
    switch ((enum route_match)r->match) {
        case ROUTE_EXACT:
        case ROUTE_PREFIX:
            buf_add_str(out, r->match == ROUTE_EXACT ? " -m str '" : " -m beg '");
            buf_add_slice(out, r->path);
            break;
        case ROUTE_TEMPLATE:
        case ROUTE_REGEX:
            buf_add_str(out, " -m reg '");
            route_regex(out, r, NULL);
            break;
    }
    buf_add_str(out, "' }");
    if (r->methods != 0) {
        buf_add_str(out, " { method ");
        route_add_methods(out, r->methods, " ");
        buf_add_str(out, " }");
    }
    if (reg_list_count(r->hosts) > 0) {
        add_hosts(r->hosts, out);
    }
    buf_add_char(out, '\n');
}

/* ---- servers ---- */

static unsigned most_weight(const struct route_upstream *u)
{
    unsigned most = 1;
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const unsigned weight = route_backend_weight(&u->backends[i]);
        most = weight > most ? weight : most;
    }
    return most;
}

/* Weights end at WEIGHT_MAX: larger ones shrink together, so that shares stay what they were. */
static void add_weight(struct rendering *g, unsigned weight, unsigned most, struct buf *out)
{
    uint64_t scaled = weight;
    if (most > WEIGHT_MAX) {
        scaled = ((uint64_t)weight * WEIGHT_MAX + most / 2) / most;
        scaled = scaled > 0 ? scaled : 1;
        if (scaled * most != (uint64_t)weight * WEIGHT_MAX) {
            route_lossy(g, "weight");
        }
    }
    buf_add_str(out, " weight ");
    buf_add_u64(out, scaled);
}

/* How to talk to a server that calls itself @name. */
static void add_protocol(struct rendering *g,
                         const struct route_upstream *u,
                         struct slice name,
                         struct buf *out)
{
    if (u->scheme == ROUTE_GRPC) {
        buf_add_str(out, " proto h2");
    } else if (u->scheme == ROUTE_HTTPS) {
        buf_add_str(out, " ssl sni 'str(");
        buf_add_slice(out, name);
        buf_add_str(out, u->verify_none ? ")' verify none" : ")' verify required ca-file ");
        if (!u->verify_none) {
            buf_add_slice(out, g->ca_file.len > 0 ? g->ca_file : SLICE_LIT("@system-ca"));
        }
    }
    buf_add_char(out, '\n');
}

/* HAProxy uses backups only when all other servers are down, and only a server with a check can be
 * down. A failed connection marks the server down at once. The explicit port makes the check a
 * plain TCP connection, whatever the protocol of the server. */
static void haproxy_add_zone_role(const struct route_upstream *u, unsigned i, struct buf *out)
{
    if (i >= u->n_backends) {
        buf_add_str(out, " backup");
    } else if (u->n_backups > 0) {
        buf_printf(out, " check port %d observe layer4 error-limit 1 on-error mark-down",
                   u->backends[i].port);
    }
}

static void haproxy_add_servers(struct rendering *g,
                                const struct route_upstream *u,
                                struct buf *out)
{
    buf_add_str(out, "    option redispatch 1\n"); /* to another one, when one was not reached */
    if (!g->instances) {
        buf_add_str(out, "    server-template i 32 _");
        route_name(out, u->service);
        buf_add_str(out, "._");
        route_name(out, u->subset.len > 0 ? u->subset : SLICE_LIT("tcp"));
        route_domain(out, u);
        buf_add_str(out, " resolvers rollcall init-addr none");
        add_protocol(g, u, u->tls_name, out);
        route_lossy(g, "weight"); /* it divides those of SRV records by 256 */
        route_zone_report_dns(g, u);
        if (!route_is_in_dns(u)) {
            route_lossy(g, "name");
        }
    }
    if (u->n_backups > 0) {
        buf_add_str(out, "    option allbackups\n");
    }
    const unsigned most = most_weight(u);
    for (unsigned i = 0; i < u->n_backends + u->n_backups; i++) {
        const struct route_backend *b = &u->backends[i];
        buf_add_str(out, "    server ");
        route_name(out, b->id);
        buf_add_char(out, ':');
        route_name(out, b->node);
        buf_add_char(out, ' ');
        route_address(out, b);
        add_weight(g, route_backend_weight(b), most, out);
        buf_add_str(out, " init-addr last,libc,none"); /* a name that is not found stops nothing */
        haproxy_add_zone_role(u, i, out);
        add_protocol(g, u, route_tls_name(u, b), out);
    }
}

/* ---- sections ---- */

/* Put another front on the path. One that was written oddly, as "//files", is not found here: the
 * request is refused, else the service would get it whole. */
static void add_move(const struct reg_route *r, struct buf *out)
{
    if (r->strip.len > 0) {
        buf_add_str(out, "    http-request deny deny_status 400 unless { path -m str '");
        buf_add_slice(out, r->strip);
        buf_add_str(out, "' } || { path -m beg '");
        buf_add_slice(out, r->strip);
        buf_add_str(out, "/' }\n");
    }
    buf_add_str(out, "    http-request replace-path '^");
    for (size_t i = 0; i < r->strip.len; i++) {
        buf_add_str(out, r->strip.p[i] == '.' || r->strip.p[i] == '+' ? "\\" : "");
        buf_add_char(out, r->strip.p[i]);
    }
    buf_add_str(out, "/?(.*)$' '");
    route_add_target(out, r);
    buf_add_str(out, route_moves_to_one(r) ? "'\n" : "\\1'\n");
}

static void add_own_backend(struct rendering *g, unsigned i, struct buf *out)
{
    const struct reg_route *r = g->routes[i];
    buf_add_str(out, "backend ");
    add_backend_name(g, i, out);
    if (is_guarded(g, i)) { /* the user's section says how */
        buf_add_str(out, " from ");
        buf_add_slice(out, g->auth);
    }
    buf_add_str(out, "\n    mode http\n");
    if (r->timeout_ms != 0) { /* it counts to 24.8 days */
        buf_printf(out, "    timeout server %ums\n",
                   r->timeout_ms > INT32_MAX ? (uint32_t)INT32_MAX : r->timeout_ms);
    }
    if (route_moves(r)) {
        add_move(r, out);
    }
    haproxy_add_servers(g, g->to[i], out);
}

static void add_refusal(const char *name, int status, struct buf *out)
{
    buf_printf(out, "backend %s\n    mode http\n    http-request deny deny_status %d\n", name,
               status);
}

void route_to_haproxy(struct rendering *g, struct buf *out)
{
    buf_add_str(out, "frontend rollcall-routes\n    mode http\n    bind ");
    buf_add_slice(out, g->listen);
    buf_add_char(out, '\n');
    buf_add_str(out, frontend_head);
    for (unsigned i = 0; i < g->n; i++) {
        haproxy_add_rule(g, i, out);
        if (g->routes[i]->auth != ROUTE_AUTH_NONE && !is_guarded(g, i)) {
            route_lossy(g, "auth");
        }
    }
    buf_add_str(out, "    default_backend rollcall-none\n");
    add_refusal("rollcall-none", 404, out);
    add_refusal("rollcall-denied", 403, out);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        buf_add_str(out, "backend rollcall:");
        buf_add_slice(out, g->upstreams[i].name);
        buf_add_str(out, "\n    mode http\n");
        haproxy_add_servers(g, &g->upstreams[i], out);
    }
    for (unsigned i = 0; i < g->n; i++) {
        if (has_own_backend(g, i)) {
            add_own_backend(g, i, out);
        }
    }
}
