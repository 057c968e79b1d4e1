/* The order and the matching rules of Kong's routes. Results are in the request's memory.
 *
 * The expressions router uses only priorities, so it keeps Rollcall's order. The traditional router
 * first prefers the route with more kinds of fields (hosts, methods, paths), then the route without
 * wildcard hosts, and only then the higher `regex_priority`. A route therefore gets variants with
 * the hosts and methods of the later routes that Kong would otherwise prefer. */
#ifndef API_GATEWAYS_FORMATS_KONG_H_
#define API_GATEWAYS_FORMATS_KONG_H_

#include "api/gateways/formats/common.h"

enum { KONG_VARIANTS_MAX = 6 }; /* of one route */

/* The hosts and methods with which a route is written. */
struct kong_variant {
    struct reg_list hosts;
    uint16_t methods;
};

/* The position of one route in the traditional router. */
struct kong_rank {
    unsigned priority;
    /* The hosts and methods of later routes, which the variants of this route need. */
    struct reg_list exact_hosts;
    struct reg_list wildcard_hosts;
    bool needs_methods;
    /* These apply to open routes, if the configuration exceeds a limit. */
    bool omits_variants;
    bool omits_if_hosts; /* a route with hosts could bypass a protected one */
};

/* Denies each route that another spelling of a host would reach in place of a stricter route. */
void kong_deny_bypasses(struct gateway_plan *plan);
/* Returns the rank of each route. */
const struct kong_rank *kong_ranks(struct gateway_plan *plan);
/* Fills @variants and returns their number. The first is the route itself. The result is 0 if the
 * route could bypass a protected one, or if Kong accepts none of its hosts. */
unsigned kong_variants(struct gateway_plan *plan,
                       const struct kong_rank *rank,
                       unsigned i,
                       struct kong_variant variants[KONG_VARIANTS_MAX]);
/* Appends the suffix of the name of @variants[@k], for ?layout=admin. */
void kong_add_variant_suffix(struct buf *b,
                             const struct gateway_plan *plan,
                             const struct kong_rank *rank,
                             unsigned i,
                             const struct kong_variant *variants,
                             unsigned k);

/* Returns true if Kong accepts @host in a route or a target. It rejects the whole configuration
 * because of one invalid host. */
bool kong_accepts_host(struct slice host);

/* Returns for each route the set of characters that it must not match in encoded form. Kong leaves
 * "/admin%2Fx" encoded, but a service can read it as "/admin/x". The open routes of a service
 * therefore exclude the characters that are in the paths of its protected routes. */
const uint8_t *kong_excluded_encodings(const struct gateway_plan *plan);
/* These return the path or the expression of a route, in the scratch buffer. */
struct buf *kong_path(const struct gateway_plan *plan,
                      const struct reg_route *route,
                      uint8_t excluded);
struct buf *kong_expression(const struct gateway_plan *plan,
                            const struct reg_route *route,
                            uint8_t excluded);

#endif
