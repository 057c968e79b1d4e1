/* Everything lives in the request's memory, or in buffers that go with it. */
#include "api/gateways/route_render.h"

#include <jansson.h>
#include <limits.h>
#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/route_address.h"
#include "api/gateways/route_denial.h"
#include "api/gateways/route_fallback.h"
#include "api/gateways/route_priority.h"
#include "api/gateways/route_proxies.h"
#include "api/gateways/route_tls.h"
#include "api/gateways/route_zone.h"
#include "api/gateways/rules/peers.h"
#include "api/gateways/rules/plugins.h"
#include "api/gateways/split_state.h"
#include "base/duration.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_closure.h"

/* ---- parts of texts ---- */

bool route_lossy_has(struct slice list, struct slice item)
{
    while (list.len > 0) {
        const char *comma = memchr(list.p, ',', list.len);
        const size_t length = comma == NULL ? list.len : (size_t)(comma - list.p);
        if (slice_eq(slice_of(list.p, length), item)) {
            return true;
        }
        list = slice_from(list, comma == NULL ? length : length + strlen(", "));
    }
    return false;
}

void route_lossy(struct rendering *g, const char *what)
{
    if (what == g->last_lossy) { /* as for the route before */
        return;
    }
    g->last_lossy = what;
    if (!buf_ok(g->lossy) || route_lossy_has(buf_slice(g->lossy), slice_str(what))) {
        return;
    }
    buf_add_str(g->lossy, g->lossy->len > 0 ? ", " : "");
    buf_add_str(g->lossy, what);
}

/* Bytes @from to @to of the path; runs of what means itself are copied at once. */
static void add_pattern(struct buf *b, const struct reg_route *r, size_t from, size_t to)
{
    static const bool special[256] = {['{'] = true, ['.'] = true, ['+'] = true};
    const char *p = r->path.p + from;
    const char *const end = r->path.p + to;
    while (r->match != ROUTE_REGEX && p < end) {
        const char *run = p;
        while (p < end && !special[(unsigned char)*p]) {
            p++;
        }
        buf_add(b, run, (size_t)(p - run));
        if (p < end && *p == '{') {
            buf_add(b, "[^/]+", 5);
            p = (const char *)memchr(p, '}', (size_t)(end - p)) + 1;
        } else if (p < end) {
            buf_add(b, (char[]){'\\', *p++}, 2);
        }
    }
    /* An encoded line feed must not end a protected path. */
    const char *any;
    while (r->auth == ROUTE_AUTH_REQUIRED &&
           (any = memmem(p, (size_t)(end - p), ".*", 2)) != NULL) {
        buf_add(b, p, (size_t)(any - p));
        buf_add_str(b, any[-1] == '\\' ? ".*" : "(?s:.*)");
        p = any + 2;
    }
    buf_add(b, p, (size_t)(end - p));
}

bool route_moves(const struct reg_route *r)
{
    return r->strip.len > 0 || r->rewrite.len > 0;
}

bool route_moves_to_one(const struct reg_route *r)
{
    return r->match == ROUTE_EXACT && slice_eq(r->strip, r->path);
}

void route_add_target(struct buf *b, const struct reg_route *r)
{
    buf_add_slice(b, r->rewrite);
    if (r->rewrite.len == 0 || !route_moves_to_one(r)) {
        buf_add_char(b, '/');
    }
}

void route_regex(struct buf *b, const struct reg_route *r, const char *rest)
{
    rest = route_moves_to_one(r) ? NULL : rest; /* nothing of it is kept */
    size_t kept = rest != NULL ? r->strip.len : r->path.len;
    buf_add_char(b, '^');
    add_pattern(b, r, 0, kept);
    if (rest != NULL) {
        /* Then it goes on with one: route_check.h. In an expression that may be "/?" or the like.
         */
        const bool repeated = r->match == ROUTE_REGEX && kept + 1 < r->path.len &&
                              strchr("?*+", r->path.p[kept + 1]) != NULL;
        const bool slash = kept < r->path.len && !repeated;
        buf_add_str(b, slash ? "/(" : "/?(");
        if (*rest != '\0') {
            buf_printf(b, "?<%s>", rest);
        }
        add_pattern(b, r, kept + (slash ? 1 : 0), r->path.len);
    }
    buf_add_str(b, r->match == ROUTE_PREFIX ? "(?s:.*)" : ""); /* "%0A" must not end it */
    buf_add_str(b, rest != NULL ? ")$" : "$");
}

/* ---- gathering ---- */

struct gathering {
    struct rendering g;
    const struct route_format *format;
    const struct route_table *table;
    struct buf *routes;    /* const struct reg_route * */
    struct buf *to;        /* unsigned, then pointers */
    struct buf *names;     /* struct slice */
    struct buf *denied;    /* bool */
    struct buf *slashes;   /* bool */
    struct buf *upstreams; /* struct route_upstream */
    struct buf *published; /* const struct reg_route * */
    struct buf *settings;  /* const struct route_settings * */
    unsigned *numbers;     /* of the upstream of each place's last route, + 1 */
    bool *reported;        /* for each route of the table, whether X-Route-Lossy names it */
    struct hash_map variants; /* the number of the upstream for each place and its settings */
    struct settings_cache *policy;
    struct split_part *parts; /* of the upstream whose instances are being listed */
};

static struct route_upstream *upstreams_of(const struct gathering *a)
{
    return (struct route_upstream *)(void *)a->upstreams->p;
}

/* As route_name(); a very long one ends in a hash, behind ".-", which no other has. Four such parts
 * fit into a key of YAML, which has 1,024 bytes at most. */
static void add_part(struct buf *b, struct slice s)
{
    enum { PART_MAX = 200, HEAD = 182 };
    const size_t from = b->len;
    route_name(b, s);
    if (buf_ok(b) && b->len - from > PART_MAX) {
        const uint64_t h = hash64(0, slice_of(b->p + from, b->len - from));
        b->len = from + HEAD;
        buf_printf(b, ".-%016llx", (unsigned long long)h);
    }
}

void route_service_name(struct api_req *r, struct buf *b, struct slice service)
{
    char *lower = api_alloc(r, service.len + 1);
    for (size_t i = 0; i < service.len; i++) {
        lower[i] = slice_lower(service.p[i]);
    }
    add_part(b, slice_of(lower, service.len));
}

struct slice route_upstream_name(struct api_req *r, const struct route_table *t, unsigned position)
{
    const struct reg_route *route = &t->routes[position];
    struct buf *b = api_buf(r);
    route_service_name(r, b, route->service);
    if (t->place_variants[position] != 0) {
        buf_printf(b, ".-pool-%016llx", (unsigned long long)t->place_variants[position]);
    }
    if (route->subset.len > 0) {
        buf_add_str(b, "..");
        add_part(b, route->subset);
    }
    if (route->port.len > 0) {
        buf_add_str(b, "....");
        add_part(b, route->port);
        buf_add_char(b, '.'); /* else one called "https" would look like a scheme */
    }
    if (route->verify_none || route->tls_name.len > 0) {
        buf_add_str(b, route->verify_none ? "..._" : "..."); /* no host name has a "_" */
        add_part(b, route->tls_name);
    }
    if (route->scheme != ROUTE_HTTP) { /* nginx looks for it at the end */
        buf_add_str(b, "...");
        buf_add_str(b, route_scheme_names[route->scheme]);
    }
    return buf_slice(b);
}

/* The number of the upstream of the route at @position, with @settings. */
static unsigned upstream_of(struct gathering *a,
                            unsigned position,
                            const struct route_settings *settings)
{
    const struct reg_route *route = &a->table->routes[position];
    const unsigned place = a->table->places[position];
    const unsigned last = a->numbers[place];
    if (last > 0 && upstreams_of(a)[last - 1].settings->target_hash == settings->target_hash) {
        return last - 1;
    }
    if (last > 0) {
        const uint64_t seed = hash64_mix(place + 1);
        const uint64_t previous = upstreams_of(a)[last - 1].settings->target_hash;
        (void)hash_map_put(&a->variants, seed ^ previous, last); /* it may be known */
        const uint64_t *known = hash_map_find(&a->variants, seed ^ settings->target_hash);
        a->numbers[place] = known != NULL ? (unsigned)*known : 0;
    }
    if (a->numbers[place] == 0) {
        struct route_upstream u = {.name = route_upstream_name(a->g.r, a->table, position),
                                   .service = route->service,
                                   .subset = route->subset,
                                   .port = route->port,
                                   .scheme = route->scheme,
                                   .zoned = route_zone_applies(a->g.r, route->service),
                                   .selects = route->is_partial || a->table->peers[position] != 0,
                                   .position = position,
                                   .settings = settings,
                                   .variant = settings->target_hash | 1};
        route_tls_begin(a->g.r, &u, route);
        buf_add(a->upstreams, &u, sizeof u);
        a->numbers[place] = ++a->g.n_upstreams;
    }
    return a->numbers[place] - 1;
}

/* Sets @parts to the services of @u with their splits, and returns their number. */
static unsigned find_splits(const struct gathering *a,
                            struct route_upstream *u,
                            struct split_part *parts)
{
    unsigned at = u->position;
    unsigned n = 0;
    do {
        const struct reg_route *route = &a->table->routes[at];
        parts[n].n_backends = parts[n].split.n_groups = 0;
        if ((a->format->flags & FORMAT_NO_GATEWAY) == 0 && split_applies_to(route) &&
            route_split_find(a->g.r->reader, route->service, &parts[n].split)) {
            u->is_split = true;
        }
        n++;
    } while (!u->omits_peers && (at = a->table->peers[at]) != 0 && n <= ROUTE_PEERS_MAX);
    return n;
}

static void apply_splits(struct gathering *a,
                         struct route_upstream *u,
                         struct buf *list,
                         const struct split_part *parts,
                         unsigned n_parts)
{
    struct split_result result = {.n_backends = 0};
    const struct slice zone = u->zoned ? api_caller_zone(a->g.r) : slice_of(NULL, 0);
    if (!buf_ok(list) || !split_weights_apply((struct route_backend *)(void *)list->p, parts,
                                              n_parts, zone, a->format->weight_limit, &result)) {
        a->g.lossy->failed = true;
    }
    u->n_backends = result.n_backends;
    u->n_backups = result.n_backups;
    if (result.is_approximate) {
        route_lossy(&a->g, "split");
    }
}

static void list_backends(struct gathering *a,
                          struct route_upstream *u,
                          struct route_backends *walk)
{
    struct rendering *g = &a->g;
    struct route_backend b;
    const unsigned n_parts = find_splits(a, u, a->parts);
    if (u->is_split && !g->instances && !split_sees_all_nodes(g->r)) {
        u->is_split = false; /* for a route that the request has substituted; others get 403 */
        route_lossy(g, "split");
    }
    if (!g->listed && !u->is_split) {
        return;
    }
    struct buf *list = api_buf(g->r);
    walk->with_zones = u->zoned;
    for (unsigned i = 0, at = u->position; i < n_parts; i++, at = a->table->peers[at]) {
        route_backends_begin(walk, g->r->reader, &a->table->routes[at]);
        while (route_backends_next(walk, &b)) {
            if (!route_backend_is_reachable(&b)) {
                route_lossy(g, "address");
                continue;
            }
            buf_add(list, &b, sizeof b);
            a->parts[i].n_backends++;
            u->n_backends++;
        }
        route_backends_end(walk);
    }
    if (buf_ok(list)) {
        route_backends_warm((struct route_backend *)(void *)list->p, u->n_backends);
    }
    if (u->is_split) {
        apply_splits(a, u, list, a->parts, n_parts);
    } else if (u->zoned && buf_ok(list)) {
        route_zone_split(g->r, u, (struct route_backend *)(void *)list->p);
    }
    if (u->n_backends == 0 && (a->format->flags & FORMAT_NO_GATEWAY) == 0) {
        list->len = 0;
        u->n_backends = route_fallback_list(g->r, u->service, u->subset, u->port, list);
        if (u->is_split) {
            a->parts[0].n_backends = u->n_backends;
            apply_splits(a, u, list, a->parts, 1);
        }
        u->falls_back = u->n_backends > 0;
    }
    u->backends = (const struct route_backend *)(const void *)list->p;
    g->lossy->failed = g->lossy->failed || !buf_ok(list);
}

/* Adds "WHAT=SERVICE/ID" to X-Route-Lossy; of very many routes the first ones. */
static void tell_route(struct rendering *g, const char *what, const struct reg_route *route)
{
    enum { LOSSY_MAX = 2000 };
    if (g->lossy->len < LOSSY_MAX) {
        buf_printf(g->lossy, "%s%s=", g->lossy->len > 0 ? ", " : "", what);
        route_name(g->lossy, route->service);
        buf_add_char(g->lossy, '/');
        route_name(g->lossy,
                   route->closure != ROUTE_NOT_CLOSED ? route_rejected_id(route) : route->id);
    }
}

/* What stands in the place of a route that is left out: all below the fixed front of its path. */
static const struct reg_route *shield_of(struct api_req *r, const struct reg_route *route)
{
    struct reg_route *shield = api_alloc(r, sizeof *shield);
    *shield = *route;
    shield->match = ROUTE_PREFIX;
    shield->path.len = route_fixed_part(route);
    shield->strip = shield->rewrite = slice_of(NULL, 0);
    return shield;
}

/* `routes sync` cannot parse plugins that have a number such as 1e999. They are replaced with an
 * unknown plugin, so that the gateway rejects only this route and does not serve it without them.
 */
static const struct reg_route *with_parsable_plugins(struct api_req *r,
                                                     const struct reg_route *route)
{
    if (route->plugins.len == 0 || !api_flag(r, "layout")) {
        return route;
    }
    json_t *parsed = json_loadb(route->plugins.p, route->plugins.len, JSON_ALLOW_NUL, NULL);
    if (parsed != NULL) {
        json_decref(parsed);
        return route;
    }
    struct reg_route *copy = api_alloc(r, sizeof *copy);
    *copy = *route;
    copy->plugins = SLICE_LIT("{\"apisix\":{\"invalid-value-in-plugins\":{}},"
                              "\"kong\":[{\"name\":\"invalid-value-in-plugins\"}]}");
    return copy;
}

const char *route_render_objection(const struct api_req *r,
                                   const struct route_format *f,
                                   const struct reg_route *route)
{
    if (!route_is_active(r, route)) {
        return "the route is imported, and the setting route_imports is off";
    }
    const char *refusal = f == NULL || f->refuses == NULL ? NULL : f->refuses(route);
    return route->disabled && route->closure == ROUTE_NOT_CLOSED
               ? "the route is disabled: enabled=false"
           : refusal != NULL ? refusal
                             : route_denial(r, f, route);
}

/* A rule that closes a route applies wherever that route is served. Any other derived rule also
 * needs its origin, and a list of paths needs none of them. */
static bool selects_rule(struct gathering *a, struct route_query *q, const struct route_rule *rule)
{
    const struct route_table *t = a->table;
    const bool *lost = a->g.access.lost_places;
    if ((a->format->flags & FORMAT_NO_GATEWAY) != 0 &&
        (rule->variant != 0 || rule->route->closure != ROUTE_NOT_CLOSED)) {
        return false;
    }
    return (!rule->needs_encoded_slash || (a->format->flags & FORMAT_DECODES_SLASH) != 0) &&
           route_query_takes(a->g.r, q, &t->routes[rule->anchor]) &&
           (rule->origin == rule->anchor || t->routes[rule->origin].disabled ||
            route_query_takes(a->g.r, q, &t->routes[rule->origin])) &&
           (lost == NULL || !lost[t->places[rule->origin]]);
}

static void report_restrictions(struct gathering *a, const struct reg_route *route)
{
    if (route_has_rate_limit(route) && a->format->policy_section == NULL) {
        route_lossy(&a->g, "rate_limit");
    }
    if (route->closure == ROUTE_NOT_CLOSED && route_loses_scopes(a->g.r, a->format, route)) {
        route_lossy(&a->g, "scopes");
    }
    if (route_loses_plugins(a->format, route)) {
        route_lossy(&a->g, "plugins");
    }
}

static struct slice rule_name(const struct gathering *a, const struct route_rule *rule)
{
    const struct slice name = a->table->names[rule->origin];
    return rule->variant == 0 ? name
                              : slice_str(handler_printf(a->g.r, "%.*s.-%016llx", SLICE_ARGS(name),
                                                         (unsigned long long)rule->variant));
}

/* Returns true if the gateway may use the instances of the peers of the route at @position. It
 * must have their other routes too, and the policy must give all of them the same plugins. */
static bool may_use_peers(struct gathering *a,
                          unsigned position,
                          const struct route_settings *settings)
{
    const struct route_table *t = a->table;
    bool may =
        api_value(a->g.r, "service").len == 0 || (a->format->flags & FORMAT_ONE_CLUSTER) != 0;
    for (unsigned n = 0; may && n < ROUTE_PEERS_MAX && (position = t->peers[position]) != 0; n++) {
        may = slice_eq(route_settings_get(a->policy, &t->routes[position])->plugins.raw,
                       settings->plugins.raw);
    }
    return may;
}

/* nginx finds the scopes of a rule by its ID, so other scopes than the origin's need another ID. */
static const struct reg_route *with_id(struct api_req *r,
                                       const struct reg_route *route,
                                       struct slice id)
{
    struct reg_route *copy = api_alloc(r, sizeof *copy);
    *copy = *route;
    copy->id = id;
    return copy;
}

static void gather_rule(struct gathering *a, const struct route_rule *rule)
{
    struct rendering *g = &a->g;
    const struct reg_route *route = rule->route;
    const struct reg_route *origin = &a->table->routes[rule->origin];
    const struct reg_route *anchor = &a->table->routes[rule->anchor];
    const bool refused = a->format->refuses != NULL && a->format->refuses(route) != NULL;
    const bool is_denied = route_denial(g->r, a->format, route) != NULL;
    if ((refused || origin->closure != ROUTE_NOT_CLOSED) && !a->reported[rule->origin]) {
        a->reported[rule->origin] = true;
        tell_route(g, origin->closure != ROUTE_NOT_CLOSED ? "closed" : "omitted", origin);
    }
    if (refused && route->auth != ROUTE_AUTH_REQUIRED &&
        !route_has_foreign_restriction(route, NULL)) {
        return; /* before it gets an upstream: each has a route */
    }
    const struct route_settings *settings = route_settings_get(a->policy, origin);
    const unsigned to = upstream_of(a, rule->origin, settings);
    const struct slice name = rule_name(a, rule);
    const bool denied = refused || is_denied;
    report_restrictions(a, route);
    if (a->table->peers[rule->origin] != 0 && buf_ok(a->upstreams) &&
        !may_use_peers(a, rule->origin, settings)) {
        upstreams_of(a)[to].omits_peers = true;
        route_lossy(g, "subset");
    }
    if (reg_list_count(route->scopes) != reg_list_count(origin->scopes)) {
        route = with_id(g->r, route, name);
    }
    route = refused ? shield_of(g->r, route) : with_parsable_plugins(g->r, route);
    buf_add(a->published, &anchor, sizeof anchor);
    buf_add(a->settings, &settings, sizeof settings);
    buf_add(a->denied, &denied, sizeof denied);
    buf_add(a->slashes, &rule->needs_encoded_slash, sizeof(bool));
    buf_add(a->routes, &route, sizeof route);
    buf_add(a->to, &to, sizeof to);
    buf_add(a->names, &name, sizeof name);
    g->n++;
}

/* The routes that the query takes; false without memory, or when it takes too long. */
static bool gather(struct gathering *a)
{
    struct api_req *r = a->g.r;
    struct route_query q;
    const struct route_table *t = a->table;
    route_query_get(r, &q);
    if (t == NULL) {
        return false;
    }
    a->numbers = api_alloc(r, (t->n_places + 1) * sizeof *a->numbers);
    a->reported = api_alloc(r, t->n + 1);
    for (unsigned i = 0; i < t->n_rules && buf_ok(a->upstreams); i++) {
        if (selects_rule(a, &q, &t->rules[i])) {
            gather_rule(a, &t->rules[i]);
        }
    }
    /* The last route of a service is its most general one, so this upstream keeps its name when
     * the policy changes. */
    for (unsigned place = 0; place < t->n_places && buf_ok(a->upstreams); place++) {
        if (a->numbers[place] > 0) {
            upstreams_of(a)[a->numbers[place] - 1].variant = 0;
        }
    }
    const bool complete = !a->variants.failed && buf_ok(a->published) && buf_ok(a->settings);
    hash_map_fini(&a->variants);
    return complete && buf_ok(a->routes) && buf_ok(a->to) && buf_ok(a->names) &&
           buf_ok(a->denied) && buf_ok(a->slashes) && buf_ok(a->upstreams) &&
           !route_query_is_spent(&q);
}

/* What the formats see: pointers instead of numbers, which moved while the list grew. */
static void link_upstreams(struct gathering *a)
{
    struct rendering *g = &a->g;
    struct route_upstream **to = api_alloc(g->r, (g->n + 1) * sizeof(void *));
    const unsigned *numbers = (const unsigned *)(const void *)a->to->p;
    unsigned *next = api_alloc(g->r, (g->n + 1) * sizeof *next);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        upstreams_of(a)[i].first = g->n;
    }
    for (unsigned i = g->n; i-- > 0;) {
        struct route_upstream *u = &upstreams_of(a)[numbers[i]];
        to[i] = u;
        next[i] = u->first;
        u->first = i;
    }
    g->to = to;
    g->next = next;
    g->routes = (const struct reg_route *const *)(const void *)a->routes->p;
    g->names = (const struct slice *)(const void *)a->names->p;
    g->published = (const struct reg_route *const *)(const void *)a->published->p;
    g->settings = (const struct route_settings *const *)(const void *)a->settings->p;
    g->denied = (const bool *)(const void *)a->denied->p;
    g->needs_encoded_slash = (const bool *)(const void *)a->slashes->p;
    g->upstreams = upstreams_of(a);
    struct route_backends walk = {.rd = NULL};
    const bool is_gateway = (a->format->flags & FORMAT_NO_GATEWAY) == 0;
    a->parts = api_alloc(g->r, (a->table->has_peers ? ROUTE_PEERS_MAX + 1 : 1) * sizeof *a->parts);
    for (unsigned i = 0; i < g->n_upstreams; i++) {
        list_backends(a, &upstreams_of(a)[i], &walk);
    }
    if (!g->listed && is_gateway && g->r->server->has_route_fallback) {
        route_lossy(g, "fallback"); /* the gateway's discovery finds only local instances */
    }
}

bool route_render_is_inline(struct api_req *r, const struct route_format *f)
{
    struct slice v;
    return api_param(r, "endpoints", &v) ? slice_is(v, "inline") : (f->flags & FORMAT_INLINE) != 0;
}

bool route_render_is_partial(const struct api_req *r, const struct route_format *f)
{
    return api_flag(r, "partial") && api_flag(r, "layout") && f->policy_section != NULL;
}

void route_render(struct api_req *r,
                  const struct route_format *f,
                  const struct route_table *table,
                  struct buf *out)
{
    struct gathering a = {.format = f,
                          .table = table,
                          .routes = api_buf(r),
                          .to = api_buf(r),
                          .names = api_buf(r),
                          .denied = api_buf(r),
                          .slashes = api_buf(r),
                          .published = api_buf(r),
                          .settings = api_buf(r),
                          .upstreams = api_buf(r)};
    struct rendering *g = &a.g;
    g->r = r;
    g->user = f->user;
    g->instances = (f->flags & FORMAT_ONLY_INLINE) != 0 || route_render_is_inline(r, f);
    g->listed = g->instances || (f->policy_section != NULL && api_denial_any(r, ACL_NODE) == NULL);
    g->lossy = api_buf(r);
    g->scratch = api_buf(r);
    g->listen = slice_str(f->listen);
    (void)api_param(r, "listen", &g->listen); /* else the default stays */
    (void)api_param(r, "auth_by", &g->auth);
    (void)api_param(r, "ca_file", &g->ca_file);
    (void)api_param(r, "trusted_proxies", &g->trusted_proxies);
    struct slice mode;
    g->serves_unprotected = api_param(r, "unprotected", &mode) && slice_is(mode, "serve");
    struct slice delay;
    if (api_param(r, "stream_close_delay", &delay)) {
        (void)duration_parse(delay, &g->stream_close_delay_ns); /* it has been validated */
    }
    a.policy = route_settings_open(r, f->policy_section, g->lossy);
    if (route_render_is_partial(r, f)) {
        g->access = route_access_check(r, table, true);
    }
    if (gather(&a)) {
        link_upstreams(&a);
        if (api_flag(r, "layout") && f->policy_section != NULL) {
            g->priorities = route_stable_priorities(g);
        }
        f->render(g, out);
        if (g->lossy->len > 0) {
            api_set_header(r, "X-Route-Lossy", buf_slice(g->lossy));
        }
    } else {
        out->failed = true;
    }
    out->failed = out->failed || !buf_ok(g->lossy) || !buf_ok(g->scratch);
}

/* ---- parameters ---- */

static bool plain_line(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (s.p[i] < ' ' || s.p[i] > '~' || strchr("\"'\\#", s.p[i]) != NULL) {
            return false;
        }
    }
    return true;
}

const char *route_render_fault(struct api_req *r)
{
    struct slice v;
    if (api_param(r, "endpoints", &v) && !slice_is(v, "inline") && !slice_is(v, "discovery")) {
        return "Invalid value for ?endpoints: must be discovery or inline";
    }
    if (api_param(r, "unprotected", &v) && !slice_is(v, "serve") && !slice_is(v, "deny")) {
        return "Invalid value for ?unprotected: must be serve or deny";
    }
    if (api_param(r, "layout", &v) && !slice_is(v, "admin")) {
        return "Invalid value for ?layout: must be admin";
    }
    if ((api_param(r, "listen", &v) && !plain_line(v)) ||
        (api_param(r, "auth_by", &v) && !plain_line(v))) {
        return "Invalid value for ?listen or ?auth_by: quotes, '\\', '#' and line breaks are not "
               "allowed";
    }
    if (api_param(r, "trusted_proxies", &v) && !route_proxies_valid(v)) {
        return "Invalid value for ?trusted_proxies: must be none, or up to 256 different IP "
               "addresses and CIDR ranges, separated by commas";
    }
    int64_t delay_ns;
    if (api_param(r, "stream_close_delay", &v) &&
        (duration_parse(v, &delay_ns) != 0 || delay_ns < 0)) {
        return "Invalid value for ?stream_close_delay: must be a duration, such as 1h";
    }
    struct errmsg e;
    if (api_param(r, "ca_file", &v) && route_check_name(v, "ca_file", PATH_MAX, &e) != 0) {
        return "Invalid value for ?ca_file: must be a path of letters, digits and -._~+,=:@/";
    }
    return NULL;
}
