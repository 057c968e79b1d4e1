/* The rules that gateways try in order: the enabled routes, and routes that are derived from them.
 *
 * A derived rule has an *origin*, the route whose service and settings it uses, and an *anchor*,
 * the route next to which it is placed. Formats that need numeric priorities give it the rank of
 * its anchor. Pure. */
#ifndef API_GATEWAYS_RULES_RULES_H_
#define API_GATEWAYS_RULES_RULES_H_

#include "base/vector.h"
#include "registry/routes/route.h"

struct route_rule {
    const struct reg_route *route;
    unsigned origin, anchor; /* positions in the array of routes */
    uint64_t variant;        /* 0 for a route itself; otherwise unique among those of its origin */
    /* It matches the decoded path, but only of a request with "%2F". A gateway that matches the
     * encoded path does not need it. */
    bool needs_encoded_slash;
    /* The other fields are private. Rules are sorted by anchor, then by @order. */
    int64_t order;
    void *memory;
};

/* The findings about one route. */
enum route_finding {
    ROUTE_DENIES = 1 << 0,     /* it is closed, and has a rule */
    ROUTE_REORDERED = 1 << 1,  /* it comes later than in the tool from which it was imported */
    ROUTE_UNCOMPARED = 1 << 2, /* its service exceeded a limit, so its rules deny more */
};

struct route_rules {
    VECTOR(struct route_rule) list;
    uint8_t *findings; /* enum route_finding, for each route */
    /* The positions of the routes in the order for lists. A closed route or a protected regular
     * expression precedes the first route that it overrides. */
    unsigned *listed;
};

/* Fills @rules, which must be zeroed, from @n routes in matching order and their @peers (peers.h).
 * The routes must outlive the rules. Returns false if memory is exhausted; route_rules_fini() is
 * needed in either case. */
bool route_rules_build(struct route_rules *rules,
                       const struct reg_route *routes,
                       const unsigned *peers,
                       unsigned n);
void route_rules_fini(struct route_rules *rules);

#endif
