/* The effect on callers if instances of a service go out of use, through maintenance, a
 * deregistration or the departure of their agent.
 *
 * This is the only forecast of that effect. The console's previews and the command line's
 * confirmations both show its result. It applies registry/selection/ to the instances before and
 * after the operation, separately for lookups and for each route. A last resort counts only if it
 * is already in use, so the loss of the last passing instance always causes a warning. */
#ifndef API_CONSOLE_IMPACT_H_
#define API_CONSOLE_IMPACT_H_

#include "api/http/endpoint.h"

struct impact {
    bool changes_selection; /* callers use one of the removed instances now */
    unsigned n_lost_routes; /* these routes have a usable instance now, and none afterward */
    /* Names the callers that lose their last usable instance, or is empty. The request owns it. */
    struct slice warning;
};

/* Returns true if the operation takes @instance out of use. */
typedef bool (*impact_removes_fn)(struct api_req *r, const struct reg_service *instance);

/* Computes the effect on the callers of @service. Call it inside a read transaction.
 *
 * Callers have their own tokens, so it examines all instances, whatever the reader's permissions.
 * The result names and counts no instance. Show it only to a token with service:read. */
struct impact impact_of(struct api_req *r, struct slice service, impact_removes_fn removes);

#endif
