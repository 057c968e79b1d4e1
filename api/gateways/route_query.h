/* For api/ only: which routes a read asks for, and what its index is. */
#ifndef API_GATEWAYS_ROUTE_QUERY_H_
#define API_GATEWAYS_ROUTE_QUERY_H_

#include "api/gateways/route_table.h"
#include "api/json/filter/filter.h"

/* Parameters; what is empty does not matter. */
struct route_query {
    struct slice service;
    struct slice host;   /* lower case, without port and a last dot */
    struct slice target; /* ?path= as the client of a gateway has it in its request ... */
    struct slice path;   /* ... and in the form in which routes take it (route_path.h) */
    uint16_t method;
    int auth; /* enum route_auth, -1: any */
    struct slice label, label_value;
    struct slice gateway; /* routes with a label "gateway" are for that one only */
    bool passing;         /* the service has an instance that passes */
    const struct filter *filter;
    uint32_t steps; /* that regular expressions may take yet, for all routes together */
};

/* For find: false when a parameter is bad, and @res says so. */
bool route_query_parse(struct api_req *r, struct api_resource *res, struct route_query *q);
/* For render: find took the same request. */
void route_query_get(struct api_req *r, struct route_query *q);
/* Applies only the filters that assign routes to a gateway: service, label and gateway. */
bool route_query_assigns(const struct route_query *q, const struct reg_route *route);
bool route_query_takes(struct api_req *r, struct route_query *q, const struct reg_route *route);
/* True when the steps did not suffice: what was found is worth nothing. On the loop the read is
 * then begun anew on a thread (api/http/read/long_read.h), with many more. */
bool route_query_is_spent(const struct route_query *q);

/* The resource is what gateways must know of all routes; with @health also which instances of their
 * services pass. */
void route_resource(struct api_req *r, struct api_resource *res, bool health);
/* Returns true if the routes are complete. Otherwise makes @res a 503. */
bool route_resource_is_complete(struct api_req *r, struct api_resource *res);
/* Returns true if the cluster has ever had a route, or if @r has ?allow_empty. Otherwise makes @res
 * a 503, because the cluster may have replaced one whose routes the gateway still serves. */
bool route_resource_has_data(struct api_req *r, struct api_resource *res);

#endif
