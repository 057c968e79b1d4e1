/* Guards: protected routes that the merge adds in front of a weaker route, because that route would
 * send an instance requests without the restrictions that the instance publishes.
 *
 * That happens when versions of a service publish different routes. A pinned route gets no guard,
 * because an operator has chosen it. Only route_release.c uses this header. */
#ifndef REGISTRY_ROUTES_ROUTE_GUARD_H_
#define REGISTRY_ROUTES_ROUTE_GUARD_H_

#include "registry/routes/route_groups.h"
#include "registry/routes/route_list.h"

struct merge;

/* The routes of the instances with one route_published() hash. */
struct publisher {
    uint64_t hash;
    const struct reg_route *routes;
    size_t n_routes;
};

struct guard_input {
    struct merge *merge;
    struct route_groups *groups; /* with the tag of each subset */
    const struct publisher *publishers;
    size_t n_publishers;
    /* The routes of a preview replace the hosts of the published routes with a single one. */
    bool ignores_hosts;
    int64_t *steps_left; /* for all calls of one merge */
};

enum { GUARD_STEPS_MAX = 4000000 };

/* Appends the guards for @served to that list. It can also disable a route, and append a
 * replacement with the same ID. Returns false if it has reached a limit, so that some guards may be
 * missing. */
bool route_guards_add(struct route_list *served, const struct guard_input *input);

#endif
