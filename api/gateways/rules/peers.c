/* Two routes are peers if their records are equal without the fields that name the publisher. */
#include "api/gateways/rules/peers.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/routes/route_strictness.h"

static void peers_encode(struct buf *record, const struct reg_route *route)
{
    struct reg_route shared = *route;
    shared.service = shared.id = slice_of(NULL, 0);
    shared.is_partial = false;
    shared.revision = shared.create_index = shared.modify_index = 0;
    shared.instances = 0;
    shared.claim = (struct route_claim){.is_retained = false};
    buf_reset(record);
    reg_route_encode(record, &shared);
}

bool routes_are_peers(const struct reg_route *a, const struct reg_route *b)
{
    /* By default, a certificate must have the name of the route's own service. */
    const bool verifies_service =
        a->scheme == ROUTE_HTTPS && !a->verify_none && a->tls_name.len == 0;
    if (a->pool.len == 0 || !slice_eq(a->pool, b->pool) || slice_eq(a->service, b->service) ||
        verifies_service) {
        return false;
    }
    struct buf x = BUF_INIT;
    struct buf y = BUF_INIT;
    peers_encode(&x, a);
    peers_encode(&y, b);
    const bool equal = buf_ok(&x) && buf_ok(&y) && slice_eq(buf_slice(&x), buf_slice(&y));
    buf_fini(&x);
    buf_fini(&y);
    return equal;
}

static uint64_t peers_path_key(const struct reg_route *route)
{
    return hash64_mix(hash64(hash64(reg_route_rank(route), route->service), route->path));
}

/* The protected routes so far, by service, rank and path. */
struct protected_routes {
    struct hash_map last;
    unsigned *previous; /* for each, the position of the one before it plus 1, or 0 */
    unsigned *serving;  /* for every route, the position of its first peer, or its own */
};

/* Returns true if a protected route of its own service precedes the route at @at only by name, and
 * the peer at @serving would serve the route ahead of that protection. The protection can itself be
 * served by an earlier peer. */
static bool peers_is_hidden(const struct protected_routes *known,
                            const struct reg_route *routes,
                            unsigned at,
                            unsigned serving)
{
    enum { COMPARISONS_MAX = 64 };
    const uint64_t *last = hash_map_find(&known->last, peers_path_key(&routes[at]));
    unsigned n = 0;
    for (unsigned i = last != NULL ? (unsigned)*last : 0; i > 0; i = known->previous[i - 1]) {
        if (++n > COMPARISONS_MAX ||
            (known->serving[i - 1] > serving && routes_overlap(&routes[i - 1], &routes[at]))) {
            return true;
        }
    }
    return false;
}

bool route_link_peers(const struct reg_route *routes, unsigned n, unsigned *next)
{
    bool has_pools = false;
    for (unsigned i = 0; i < n && !has_pools; i++) {
        has_pools = routes[i].pool.len > 0;
    }
    struct hash_map last = {0};
    struct protected_routes known = {.previous = calloc(n + 1, sizeof *known.previous),
                                     .serving = calloc(n + 1, sizeof *known.serving)};
    const bool has_memory = known.previous != NULL && known.serving != NULL;
    struct buf record = BUF_INIT;
    for (unsigned i = 0; i < n && has_pools && has_memory; i++) {
        const struct reg_route *route = &routes[i];
        known.serving[i] = i;
        if (route->pool.len > 0 && !route->disabled) {
            peers_encode(&record, route);
            const uint64_t hash = hash64_mix(hash64(HASH64_INIT, buf_slice(&record)));
            const uint64_t *previous = hash_map_find(&last, hash);
            const bool is_peer = previous != NULL && routes_are_peers(&routes[*previous], route) &&
                                 !peers_is_hidden(&known, routes, i, known.serving[*previous]);
            if (is_peer) {
                next[*previous] = i;
                known.serving[i] = known.serving[*previous];
            }
            if (is_peer || previous == NULL) {
                (void)hash_map_put(&last, hash, i); /* a failure is checked below */
            }
        }
        if ((route->auth == ROUTE_AUTH_REQUIRED || route->plugins.len > 0) && !route->disabled) {
            const uint64_t *earlier = hash_map_find(&known.last, peers_path_key(route));
            known.previous[i] = earlier != NULL ? (unsigned)*earlier : 0;
            (void)hash_map_put(&known.last, peers_path_key(route), i + 1);
        }
    }
    const bool complete = has_memory && !last.failed && !known.last.failed && buf_ok(&record);
    hash_map_fini(&last);
    hash_map_fini(&known.last);
    free(known.previous);
    free(known.serving);
    buf_fini(&record);
    return complete;
}
