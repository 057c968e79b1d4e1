/* One pass over the rules of the table adds the routes, and creates each upstream with its first
 * route. plan_backends.c then lists the instances of the upstreams. */
#include "api/gateways/gateway_plan.h"

#include <jansson.h>
#include <limits.h>

#include "api/endpoints/common.h"
#include "api/gateways/plan_backends.h"
#include "api/gateways/route_name.h"
#include "api/gateways/route_priority.h"
#include "api/gateways/route_query.h"
#include "api/gateways/route_tls.h"
#include "api/gateways/route_zone.h"
#include "api/gateways/rules/peers.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/dns_settings.h"
#include "registry/routes/route_closure.h"

struct planner {
    struct gateway_plan *plan;
    struct api_req *r;
    const struct route_table *table;
    struct route_query query;
    struct settings_cache *policy;
    VECTOR(struct planned_route) routes;
    VECTOR(struct planned_upstream *) upstreams;
    unsigned *latest;         /* for each place, 1 + the position of its last route's upstream */
    struct hash_map variants; /* the same for each combination of a place and its settings */
    bool *is_reported;        /* for each route of the table, whether X-Route-Lossy names it */
};

void *gateway_plan_alloc(const struct gateway_plan *plan, size_t size)
{
    return api_alloc(plan->request, size);
}

struct buf *gateway_plan_buf(const struct gateway_plan *plan)
{
    return api_buf(plan->request);
}

/* ---- upstreams ---- */

static struct planned_upstream *planner_new_upstream(struct planner *p,
                                                     unsigned position,
                                                     const struct route_settings *settings)
{
    const struct reg_route *route = &p->table->routes[position];
    struct buf *name = p->plan->scratch;
    name->len = 0;
    route_upstream_name(name, route, p->table->place_variants[position]);
    struct planned_upstream *u = api_alloc(p->r, sizeof *u);
    *u = (struct planned_upstream){.name = api_copy(p->r, buf_slice(name)),
                                   .service = route->service,
                                   .subset = route->subset,
                                   .port = route->port,
                                   .scheme = route->scheme,
                                   .zoned = route_zone_applies(p->r, route->service),
                                   .selects = route->is_partial || p->table->peers[position] != 0,
                                   .position = position,
                                   .settings = settings,
                                   .variant = settings->target_hash | 1};
    if (u->zoned) {
        u->zone = api_caller_zone(p->r);
    }
    route_tls_begin(p->plan, u, route);
    return u;
}

/* Returns the upstream of the route at @position with @settings, or NULL without memory. */
static struct planned_upstream *planner_find_upstream(struct planner *p,
                                                      unsigned position,
                                                      const struct route_settings *settings)
{
    const unsigned place = p->table->places[position];
    unsigned *number = &p->latest[place];
    if (*number > 0) {
        const uint64_t previous = p->upstreams.items[*number - 1]->settings->target_hash;
        if (previous != settings->target_hash) {
            const uint64_t seed = hash64_mix(place + 1);
            (void)hash_map_put(&p->variants, seed ^ previous, *number); /* it may be known */
            const uint64_t *known = hash_map_find(&p->variants, seed ^ settings->target_hash);
            *number = known != NULL ? (unsigned)*known : 0;
        }
    }
    if (*number == 0) {
        struct planned_upstream *u = planner_new_upstream(p, position, settings);
        if (!vector_push(&p->upstreams, &u)) {
            return NULL;
        }
        *number = (unsigned)p->upstreams.len;
    }
    return p->upstreams.items[*number - 1];
}

/* Returns true if the gateway may use the instances of the peers of the route at @position. It
 * must have their other routes too, and the policy must give all of them the same plugins. */
static bool planner_may_use_peers(struct planner *p,
                                  unsigned position,
                                  const struct route_settings *settings)
{
    const struct route_table *t = p->table;
    bool may = p->query.service.len == 0 || route_format_has(p->plan->format, FORMAT_ONE_CLUSTER);
    for (unsigned n = 0; may && n < ROUTE_PEERS_MAX && (position = t->peers[position]) != 0; n++) {
        may = slice_eq(route_settings_get(p->policy, &t->routes[position])->plugins.raw,
                       settings->plugins.raw);
    }
    return may;
}

/* ---- routes ---- */

/* A rule that closes a route applies wherever that route is served. Any other derived rule also
 * needs its origin, and a list of paths needs none of them. */
static bool planner_selects(struct planner *p, const struct route_rule *rule)
{
    const struct route_table *t = p->table;
    const struct route_format *format = p->plan->format;
    const bool *lost = p->plan->access.lost_places;
    if (route_format_has(format, FORMAT_NO_GATEWAY) &&
        (rule->variant != 0 || rule->route->closure != ROUTE_NOT_CLOSED)) {
        return false;
    }
    return (!rule->needs_encoded_slash || route_format_has(format, FORMAT_DECODES_SLASH)) &&
           route_query_takes(p->r, &p->query, &t->routes[rule->anchor]) &&
           (rule->origin == rule->anchor || t->routes[rule->origin].disabled ||
            route_query_takes(p->r, &p->query, &t->routes[rule->origin])) &&
           (lost == NULL || !lost[t->places[rule->origin]]);
}

static bool is_parsable_json(struct slice text)
{
    json_t *parsed = json_loadb(text.p, text.len, JSON_ALLOW_NUL, NULL);
    const bool is_parsable = parsed != NULL;
    json_decref(parsed);
    return is_parsable;
}

/* Replaces the route of @planned with a changed copy, if the gateway needs one. */
static void planner_adapt_route(const struct planner *p,
                                struct planned_route *planned,
                                const struct reg_route *origin)
{
    const struct reg_route *route = planned->route;
    const bool has_other_scopes = reg_list_count(route->scopes) != reg_list_count(origin->scopes);
    const bool has_bad_plugins = p->plan->options.has_admin_layout && route->plugins.len > 0 &&
                                 !is_parsable_json(route->plugins);
    if (!has_other_scopes && !has_bad_plugins && !planned->decision.is_refused) {
        return;
    }
    struct reg_route *copy = api_alloc(p->r, sizeof *copy);
    *copy = *route;
    planned->route = copy;
    if (has_other_scopes) { /* nginx finds the scopes of a rule by its ID */
        copy->id = planned->name;
    }
    if (planned->decision.is_refused) {
        copy->match = ROUTE_PREFIX;
        copy->path.len = route_fixed_part(route);
        copy->strip = copy->rewrite = slice_of(NULL, 0);
    } else if (has_bad_plugins) {
        /* `routes sync` cannot parse a number such as 1e999. With an unknown plugin, the gateway
         * rejects only this route, and does not serve it without its plugins. */
        copy->plugins = SLICE_LIT(
            "{\"apisix\":{\"invalid-value-in-plugins\":{}},"
            "\"kong\":[{\"name\":\"invalid-value-in-plugins\"}]}");
    }
}

static struct slice planner_rule_name(const struct planner *p, const struct route_rule *rule)
{
    const struct slice name = p->table->names[rule->origin];
    return rule->variant == 0 ? name
                              : slice_str(handler_printf(p->r, "%.*s.-%016llx", SLICE_ARGS(name),
                                                         (unsigned long long)rule->variant));
}

/* Names the route at @position once, if it is closed or a rule of it @is_refused. */
static void planner_report_route(struct planner *p, unsigned position, bool is_refused)
{
    const struct reg_route *route = &p->table->routes[position];
    const bool is_closed = route->closure != ROUTE_NOT_CLOSED;
    if ((is_closed || is_refused) && !p->is_reported[position]) {
        p->is_reported[position] = true;
        lossy_report_add_item(&p->plan->lossy, is_closed ? "closed" : "omitted", route->service,
                              is_closed ? route_rejected_id(route) : route->id);
    }
}

static void plan_report_restrictions(struct gateway_plan *plan, const struct planned_route *planned)
{
    if (plan->format->policy_section == NULL && route_has_rate_limit(planned->route)) {
        gateway_plan_report(plan, LOSSY_RATE_LIMIT);
    }
    if (planned->decision.loses_scopes) {
        gateway_plan_report(plan, LOSSY_SCOPES);
    }
    if (planned->decision.loses_plugins) {
        gateway_plan_report(plan, LOSSY_PLUGINS);
    }
}

/* Returns false if memory is exhausted. */
static bool planner_add_rule(struct planner *p, const struct route_rule *rule)
{
    struct gateway_plan *plan = p->plan;
    const struct reg_route *origin = &p->table->routes[rule->origin];
    struct planned_route planned = {
        .route = rule->route,
        .published = &p->table->routes[rule->anchor],
        .decision = route_decide(rule->route, plan->format, &plan->options),
        /* Fabio and Traefik forward WebSockets on every route. */
        .allows_websocket = rule->route->websocket || origin->source == ROUTE_FABIO ||
                            origin->source == ROUTE_TRAEFIK,
        .needs_encoded_slash = rule->needs_encoded_slash};
    planner_report_route(p, rule->origin, planned.decision.is_refused);
    if (planned.decision.outcome == ROUTE_OMITTED) {
        return true;
    }
    planned.name = planner_rule_name(p, rule);
    planned.settings = route_settings_get(p->policy, origin);
    planned.upstream = planner_find_upstream(p, rule->origin, planned.settings);
    if (planned.upstream == NULL) {
        return false;
    }
    plan_report_restrictions(plan, &planned);
    if (p->table->peers[rule->origin] != 0 &&
        !planner_may_use_peers(p, rule->origin, planned.settings)) {
        planned.upstream->omits_peers = true;
        gateway_plan_report(plan, LOSSY_SUBSET);
    }
    planner_adapt_route(p, &planned, origin);
    return vector_push(&p->routes, &planned);
}

/* Sets the routes and the upstreams of the plan, without their instances. */
static int plan_add_routes(struct gateway_plan *plan, const struct route_table *table)
{
    struct api_req *r = plan->request;
    struct planner p = {
        .plan = plan,
        .r = r,
        .table = table,
        .policy = route_settings_open(r, plan->format->policy_section, &plan->lossy),
        .latest = api_alloc(r, (table->n_places + 1) * sizeof(unsigned)),
        .is_reported = api_alloc(r, table->n + 1)};
    route_query_get(r, &p.query);
    bool ok = true;
    for (unsigned i = 0; ok && i < table->n_rules; i++) {
        ok = !planner_selects(&p, &table->rules[i]) || planner_add_rule(&p, &table->rules[i]);
    }
    /* The last route of a service is its most general one, so this upstream keeps its name when
     * the policy changes. */
    for (unsigned place = 0; p.upstreams.len > 0 && place < table->n_places; place++) {
        if (p.latest[place] > 0) {
            p.upstreams.items[p.latest[place] - 1]->variant = 0;
        }
    }
    plan->routes = p.routes.items;
    plan->n_routes = (unsigned)p.routes.len;
    plan->upstreams = p.upstreams.items;
    plan->n_upstreams = (unsigned)p.upstreams.len;
    ok = ok && !p.variants.failed && buf_ok(plan->scratch);
    hash_map_fini(&p.variants);
    if (!ok) {
        return E_NOMEM;
    }
    return route_query_is_spent(&p.query) ? E_INVAL : route_settings_error(p.policy);
}

/* Chains the routes of each upstream. */
static void plan_link_routes(struct gateway_plan *plan)
{
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        plan->upstreams[i]->first = plan->n_routes;
    }
    for (unsigned i = plan->n_routes; i-- > 0;) {
        struct planned_route *planned = &plan->routes[i];
        planned->next = planned->upstream->first;
        planned->upstream->first = i;
    }
}

/* Only the TC bit makes a resolver repeat its query over TCP. @dns is NULL in some tests. */
static unsigned plan_dns_records_max(const struct dns_settings *dns)
{
    enum { RECORDS_IN_512_BYTES = 3 }; /* SRV records with their addresses and metadata */
    if (dns == NULL || dns->enable_truncate == CONFIG_ON) {
        return UINT_MAX;
    }
    return dns->udp_answer_limit > 0 ? (unsigned)MIN(dns->udp_answer_limit, RECORDS_IN_512_BYTES)
                                     : RECORDS_IN_512_BYTES;
}

int gateway_plan_build(struct gateway_plan *plan,
                       struct api_req *r,
                       const struct route_table *table,
                       const struct route_format *format,
                       const struct render_options *options)
{
    const bool has_policy = format->policy_section != NULL;
    *plan = (struct gateway_plan){
        .format = format,
        .options = *options,
        .table = table,
        .knows_instances = options->is_inline || (has_policy && api_reads_any(r, ACL_NODE)),
        .dns_records_max = plan_dns_records_max(r->server->dns_settings),
        .reader = r->reader,
        .scratch = api_buf(r),
        .request = r};
    if (table == NULL) {
        return E_NOMEM;
    }
    if (options->is_partial) {
        plan->access = route_access_check(r, table, true);
    }
    const int rc = plan_add_routes(plan, table);
    if (rc != 0) {
        return rc;
    }
    plan_link_routes(plan);
    if (route_format_has(format, FORMAT_LISTS_LATER)) {
        return 0;
    }
    const bool ok = plan_list_backends(plan, r, table) &&
                    (!options->has_admin_layout || !has_policy || route_set_priorities(plan));
    return ok ? 0 : E_NOMEM;
}

void gateway_plan_fini(struct gateway_plan *plan)
{
    free(plan->routes);
    free(plan->upstreams);
    buf_fini(&plan->lossy.text);
}
