/* Kong: the routes through which a client could bypass a restriction in the traditional router.
 *
 * That router compares hosts exactly, so "ADMIN.example.org" and "admin.example.org." miss a
 * restricted route for that host. A later route without hosts, or with a wildcard, then takes the
 * request to the same service, which ignores the spelling. No route can match all spellings, so the
 * later route is denied. */
#include "api/gateways/formats/kong.h"
#include "api/gateways/route_table.h"
#include "api/gateways/rules/peers.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/routes/route_strictness.h"

enum { BYPASS_STEPS_MAX = 2000000 }; /* after these, the routes of a service all overlap */

/* A restricted route with hosts, in the chain of one service. */
struct bypass_target {
    const struct reg_route *route;
    bool is_denied;
    size_t previous; /* 1 + the position of the service's previous entry, or 0 */
};

struct bypass_search {
    struct gateway_plan *plan;
    VECTOR(struct bypass_target) targets;
    struct hash_map last; /* by service: 1 + the position of its last entry */
    size_t steps;
};

/* Writes a key for each service whose instances the route @i reaches, and returns their number. */
static unsigned bypass_service_keys(const struct gateway_plan *plan,
                                    unsigned i,
                                    uint64_t keys[ROUTE_PEERS_MAX + 1])
{
    unsigned n = 0;
    unsigned position = plan->routes[i].upstream->position;
    do {
        route_service_name(format_scratch(plan), plan->table->routes[position].service);
        keys[n++] = hash64_mix(hash64(HASH64_INIT, buf_slice(plan->scratch)));
    } while ((position = plan->table->peers[position]) != 0 && n <= ROUTE_PEERS_MAX);
    return n;
}

/* Returns true if @route matches a spelling of one of @hosts that the host itself does not. */
static bool bypass_takes_spelling(const struct reg_route *route, struct reg_list hosts)
{
    struct slice pattern;
    struct slice host;
    for (struct rd own = reg_list_iter(route->hosts); reg_list_next(&own, &pattern);) {
        for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host);) {
            if (!slice_eq(pattern, host) && route_host_covers(pattern, host)) {
                return true;
            }
        }
    }
    return reg_list_count(route->hosts) == 0;
}

static bool bypass_is_possible(struct bypass_search *s, const struct reg_route *route, uint64_t key)
{
    const uint64_t *last = s->targets.items != NULL ? hash_map_find(&s->last, key) : NULL;
    for (size_t at = last != NULL ? *last : 0; at > 0; at = s->targets.items[at - 1].previous) {
        const struct bypass_target *target = &s->targets.items[at - 1];
        if (++s->steps > BYPASS_STEPS_MAX ||
            (bypass_takes_spelling(route, target->route->hosts) &&
             route_methods_overlap(route->methods, target->route->methods) &&
             (target->is_denied || !route_is_as_strict(route, target->route)) &&
             route_paths_overlap(target->route, route))) {
            return true;
        }
    }
    return false;
}

static void bypass_add_target(struct bypass_search *s, struct bypass_target target, uint64_t key)
{
    const uint64_t *last = hash_map_find(&s->last, key);
    target.previous = last != NULL ? *last : 0;
    if (vector_push(&s->targets, &target)) {
        (void)hash_map_put(&s->last, key, s->targets.len); /* the caller checks `failed` */
    } else {
        s->plan->scratch->failed = true;
    }
}

void kong_deny_bypasses(struct gateway_plan *plan)
{
    struct bypass_search s = {.plan = plan};
    for (unsigned i = 0; i < plan->n_routes; i++) {
        const struct reg_route *route = plan->routes[i].route;
        const bool was_denied = format_denies(plan, i);
        const bool is_target =
            reg_list_count(route->hosts) > 0 &&
            (format_protects(plan, i) || (route->plugins.len > 0 && route_strictness(route) > 0));
        uint64_t keys[ROUTE_PEERS_MAX + 1];
        const unsigned n = is_target || s.targets.len > 0 ? bypass_service_keys(plan, i, keys) : 0;
        for (unsigned k = 0; k < n && !format_denies(plan, i); k++) {
            if (bypass_is_possible(&s, route, keys[k])) {
                plan->routes[i].decision.outcome = ROUTE_DENIED;
                lossy_report_add_new_item(&plan->lossy, "denied", route->service, route->id);
            }
        }
        for (unsigned k = 0; k < n && is_target; k++) {
            bypass_add_target(&s, (struct bypass_target){route, was_denied, 0}, keys[k]);
        }
    }
    plan->scratch->failed = plan->scratch->failed || s.last.failed;
    free(s.targets.items);
    hash_map_fini(&s.last);
}
