/* The hash covers the restricted routes of a service, and the open routes that can take requests
 * from them. Other changes of routes keep the name, and with it the connections. The hash depends
 * only on the service's own routes, so a table without the other services gives the same one. */
#include "api/gateways/formats/envoy_names.h"

#include <inttypes.h>

#include "api/endpoints/common.h"
#include "api/gateways/rules/peers.h"
#include "base/hash.h"
#include "registry/routes/route_forward.h"
#include "registry/routes/route_strictness.h"

enum { COMPARISONS_MAX = 64 }; /* for one open route, which is then assumed to overlap */

static uint64_t names_service_key(struct slice service)
{
    uint64_t hash = HASH64_INIT;
    for (size_t i = 0; i < service.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(service.p[i]));
    }
    return hash64_mix(hash);
}

static bool names_is_restricted(const struct reg_route *route)
{
    return route->closure != ROUTE_NOT_CLOSED || (!route->disabled && route_strictness(route) > 0);
}

static uint64_t names_route_hash(const struct reg_route *route, bool denies)
{
    const struct slice texts[] = {
        route->id,         route->path,    route->hosts.raw, route->scopes.raw, route->subset,
        route->labels.raw, route->plugins, route->pool,      route->strip,      route->rewrite};
    const uint64_t numbers[] = {route->methods,
                                route->match,
                                route->auth,
                                route->closure,
                                (uint32_t)route->priority,
                                route->import_priority,
                                route->is_partial,
                                route->source == ROUTE_BASE_PATH,
                                denies};
    uint64_t hash = names_service_key(route->service);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        hash = hash64_mix(hash64(hash, texts[i]));
    }
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        hash = hash64_mix(hash + numbers[i]);
    }
    return hash;
}

/* Returns true if the open route @at can take requests from a restricted route. @last is 1 + the
 * position of the service's last restricted route, and @previous leads to the earlier ones. */
static bool names_is_exception(const struct route_table *table,
                               unsigned at,
                               unsigned last,
                               const unsigned *previous)
{
    const struct reg_route *route = &table->routes[at];
    unsigned n = 0;
    for (unsigned i = last; i > 0; i = previous[i - 1]) {
        const struct reg_route *other = &table->routes[i - 1];
        if (route->pool.len == 0 && reg_route_rank(other) < reg_route_rank(route)) {
            break;
        }
        if (++n > COMPARISONS_MAX || routes_overlap_loosely(other, route)) {
            return true;
        }
    }
    return false;
}

void envoy_hash_restrictions(struct api_req *r,
                             const struct route_table *table,
                             struct hash_map *hashes)
{
    if (table == NULL) {
        return;
    }
    struct hash_map last = {0};
    struct hash_map moving = {0}; /* with `strip` or `rewrite`, any two routes can share a path */
    unsigned *previous = api_alloc(r, (table->n + 1) * sizeof *previous);
    for (unsigned i = 0; i < table->n; i++) {
        if (route_moves(&table->routes[i])) {
            (void)hash_map_put(&moving, names_service_key(table->routes[i].service), true);
        }
        if (names_is_restricted(&table->routes[i])) {
            const uint64_t key = names_service_key(table->routes[i].service);
            const uint64_t *known = hash_map_find(&last, key);
            previous[i] = known != NULL ? (unsigned)*known : 0;
            (void)hash_map_put(&last, key, i + 1); /* a failure is checked below */
        }
    }
    for (unsigned i = 0; last.len > 0 && i < table->n; i++) {
        const struct reg_route *route = &table->routes[i];
        const uint64_t key = names_service_key(route->service);
        const uint64_t *restricted = hash_map_find(&last, key);
        if (restricted != NULL &&
            (names_is_restricted(route) || hash_map_find(&moving, key) != NULL ||
             (!route->disabled && names_is_exception(table, i, (unsigned)*restricted, previous)))) {
            const uint64_t *sum = hash_map_find(hashes, key);
            const uint64_t hash = names_route_hash(route, table->findings[i] & ROUTE_DENIES);
            (void)hash_map_put(hashes, key, hash + (sum != NULL ? *sum : 0)); /* see `failed` */
        }
    }
    hashes->failed = hashes->failed || last.failed || moving.failed;
    hash_map_fini(&last);
    hash_map_fini(&moving);
}

uint64_t envoy_restrictions_of(const struct hash_map *hashes,
                               const struct route_table *table,
                               unsigned position)
{
    uint64_t sum = 0;
    unsigned n_peers = 0;
    do {
        const uint64_t *hash =
            hash_map_find(hashes, names_service_key(table->routes[position].service));
        sum += hash != NULL ? *hash : 0;
    } while ((position = table->peers[position]) != 0 && n_peers++ < ROUTE_PEERS_MAX);
    return sum;
}

struct slice envoy_name_suffix(struct api_req *r, uint64_t hash)
{
    return slice_str(hash != 0 ? handler_printf(r, ".%016" PRIx64, hash) : "");
}

void envoy_name_clusters(struct api_req *r,
                         struct gateway_plan *plan,
                         const struct route_table *table,
                         const struct hash_map *hashes)
{
    for (unsigned i = 0; i < plan->n_upstreams; i++) {
        struct planned_upstream *u = plan->upstreams[i];
        u->text = envoy_name_suffix(r, envoy_restrictions_of(hashes, table, u->position));
    }
    plan->scratch->failed = plan->scratch->failed || hashes->failed;
}
