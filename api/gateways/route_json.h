/* For api/ only: routes as JSON and as ?filter= sees them. Pure. */
#ifndef API_GATEWAYS_ROUTE_JSON_H_
#define API_GATEWAYS_ROUTE_JSON_H_

#include "api/json/filter/filter.h"
#include "base/text/json_emit.h"
#include "registry/routes/route.h"

/* One route, as /v1/routes shows it and PUT takes it back; the same without its braces. */
void route_json(struct json *j, const struct reg_route *r);
void route_members_json(struct json *j, const struct reg_route *r);

/* An argument of json_emit() with the names of a route's methods. An empty array means all. */
#define J_METHODS(methods) ((struct json_arg){route_write_methods, .u64 = (methods)})
void route_write_methods(struct json *j, const struct json_arg *arg);

struct filter_route {
    struct reg_route r;
    struct reg_list methods;
    struct slice match, auth, scheme, source;
    bool verify, enabled;
};
extern const struct filter_type filter_type_route; /* struct filter_route */
bool route_filter_match(const struct filter *f, const struct reg_route *r);

#endif
