/* Reads the previous routes of some services from a request, to replace their current routes.
 *
 * A gateway thus keeps its routes and gets the current instances, while it holds back or rejects a
 * change. The body is [{"Service": NAME, "Routes": [...]}], with routes as in GET /v1/routes. The
 * result also has the restrictions of the current routes (held_routes.h). For api/ only. */
#ifndef API_GATEWAYS_ROUTE_SWAP_H_
#define API_GATEWAYS_ROUTE_SWAP_H_

#include "api/http/endpoint.h"
#include "registry/routes/route.h"

struct route_swap_service {
    struct slice name;    /* lower case */
    struct slice records; /* its routes, encoded, each as buf_put_bytes() writes it */
};

struct route_swap {
    struct route_swap_service *services; /* by name, each once */
    unsigned n;
    bool replaces_all; /* the table gets no other routes */
};

/* Reads the body of @r and ?restrictions= into the request's memory, inside a read transaction.
 * Returns 0, or E_INVAL or E_NOMEM with the reason in @e. */
int route_swap_read(struct api_req *r, struct route_swap *out, struct errmsg *e);

#endif
