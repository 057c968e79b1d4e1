/* For api/ only: a request that brings the routes of some services along, to be taken instead of
 * those that these have now.
 *
 * That is how a gateway goes on with the routes of before, and with the instances of now, while a
 * large change of routes is tried at another one. The body is [{"Service": NAME, "Routes": [...]}],
 * each route as GET /v1/routes shows it. */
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

/* Read @r's body into the request's memory. Returns 0; E_INVAL: @e says what is wrong with it. */
int route_swap_read(struct api_req *r, struct route_swap *out, struct errmsg *e);

#endif
