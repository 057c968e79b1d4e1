/* Adds *guards* to the routes of a service. A guard is a protected route in front of a weaker one,
 * which would send an instance requests without the restrictions that the instance publishes.
 *
 * That happens if versions of a service publish different routes, if `strip` or `rewrite` leads to
 * a protected path, and if a gateway keeps its previous routes. A pinned route that precedes a
 * protected one gets no guard, because an operator has chosen it.
 *
 * Pure. The results are replicated state, and exhausted memory is fatal. */
#ifndef REGISTRY_ROUTES_ROUTE_PROTECT_H_
#define REGISTRY_ROUTES_ROUTE_PROTECT_H_

#include "registry/routes/route_list.h"

static inline bool route_is_guard(const struct reg_route *route)
{
    return memmem(route->id.p, route->id.len, ROUTE_GUARD_ID, strlen(ROUTE_GUARD_ID)) != NULL;
}

/* The routes of the instances with one hash. */
struct route_set {
    uint64_t hash;
    const struct reg_route *routes;
    size_t n_routes;
    bool is_remote;    /* its instances are a datacenter fallback, which any route can reach */
    bool is_protected; /* the result: no guard for it is missing, apart from the declined ones */
};

struct route_sets {
    struct route_set *items;
    size_t len, capacity;
};

/* Points the @sets, which have their sizes, to consecutive parts of @routes. */
static inline void route_sets_locate(struct route_sets *sets, const struct route_list *routes)
{
    for (size_t i = 0, first = 0; i < sets->len; first += sets->items[i++].n_routes) {
        sets->items[i].routes = sets->items[i].n_routes > 0 ? &routes->routes.items[first] : NULL;
    }
}

struct route_guard {
    const struct reg_route *guard;
    size_t position; /* of the weaker route in the table */
    const struct reg_route *protection;
    const struct route_set *set; /* which has @protection; NULL if that is pinned */
    bool is_forwarded;           /* the two routes have a common path only after forwarding */
};

struct protect_input {
    struct route_set *sets;
    size_t n_sets;
    /* The routes whose pins apply. NULL stands for the table itself. */
    const struct route_list *current;
    /* The routes of a preview replace the hosts of the published routes with a single one. */
    bool ignores_hosts;
    /* The cluster lacks FEATURE_ROUTE_ADMISSION, so the guards and the steps are those of 0.4.0. */
    bool is_unfinalized;
    int64_t *steps_left;
    /* Returns true if @route can send requests to an instance of the local @set. */
    bool (*reaches)(void *arg, const struct route_set *set, const struct reg_route *route);
    /* Returns false to decline a guard. */
    bool (*on_guard)(void *arg, const struct route_guard *guard);
    void *arg;
};

enum { PROTECT_STEPS_MAX = 16 * 1000 * 1000 };

/* Appends the guards for @table to that list. It can also disable a route, and append a
 * replacement with the same ID. Returns false if it has reached a limit. */
bool routes_protect(struct route_list *table, const struct protect_input *input);

#endif
