/* Decides between the claims of different services (registry/routes/route_claim.h). Pure.
 *
 * docs/concepts/routes.md states the rules, under "Route ownership". The decision changes the
 * routes themselves, so every list and format follows it without knowing of claims. */
#ifndef API_GATEWAYS_CLAIMS_ROUTE_OWNER_H_
#define API_GATEWAYS_CLAIMS_ROUTE_OWNER_H_

#include "registry/routes/route.h"

enum claim_state {
    CLAIM_SERVED,
    CLAIM_DEMOTED, /* it is served with the priority 0 */
    CLAIM_WAITING, /* it is disabled */
    CLAIM_YIELDED  /* it is retained and disabled, which is no problem */
};

struct claim_verdict {
    uint8_t state;    /* enum claim_state */
    unsigned rival;   /* unless it is served, the position of the route that has caused the state */
    int32_t priority; /* as it was published */
};

/* Decides between the @n @routes, which are sorted by service, and fills one verdict for each. A
 * disabled route with restrictions becomes ROUTE_CLOSES_OWN, so that no weaker route of its service
 * serves its requests. Returns false if memory is exhausted. */
bool route_owners_decide(struct reg_route *routes, unsigned n, struct claim_verdict *verdicts);

/* Returns true if pinning @pin would override the claim of the served route @other. @since is the
 * index since which the pin's service claims the same requests, or UINT64_MAX. */
bool route_pin_overrides(const struct reg_route *pin,
                         uint64_t since,
                         const struct reg_route *other);

#endif
