/* For api/gateways/ only: what is known of a gateway that asks for its configuration by itself. */
#ifndef API_GATEWAYS_GATEWAY_WRITE_H_
#define API_GATEWAYS_GATEWAY_WRITE_H_

#include "api/http/endpoint.h"

struct gateway_poll {
    struct slice name;
    struct slice format;
    bool is_for_clusters; /* otherwise it is for routes */
    uint64_t runs;        /* the index in the version that it has; 0 if it has none */
};

/* Keep a report of @p, if the caller may report for that name and there is news, then run @then.
 * That waits for a write: so only where the gateway can do without the answer. The store is fresh;
 * outside of a bracket of the reader. */
void gateway_poll_note(struct api_req *r, const struct gateway_poll *p, api_call_fn then);
/* Returns the index of the routes in the report of @name, or 0. Inside a read transaction. */
uint64_t gateway_poll_routes_index(struct api_req *r, struct slice name);

#endif
