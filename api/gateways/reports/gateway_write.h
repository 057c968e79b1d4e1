/* Derives the report of a gateway that polls for its configuration. */
#ifndef API_GATEWAYS_GATEWAY_WRITE_H_
#define API_GATEWAYS_GATEWAY_WRITE_H_

#include "api/http/endpoint.h"

struct gateway_poll {
    struct slice name;
    struct slice format;
    bool is_for_clusters; /* otherwise it is for routes */
    uint64_t runs;        /* the index in the version that it has; 0 if it has none */
};

/* Stores a report for @p if the caller may report for that name and the report is due, and then
 * calls @then. The write delays the response. Call it with a fresh store, outside a read
 * transaction. */
void gateway_poll_note(struct api_req *r, const struct gateway_poll *p, api_call_fn then);
/* Returns the index of the routes in the report of @name, or 0. Inside a read transaction. */
uint64_t gateway_poll_routes_index(struct api_req *r, struct slice name);

#endif
