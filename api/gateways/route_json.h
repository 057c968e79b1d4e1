/* For api/ only: routes as JSON and as ?filter= sees them. Pure. */
#ifndef API_GATEWAYS_ROUTE_JSON_H_
#define API_GATEWAYS_ROUTE_JSON_H_

#include "api/json/filter/filter.h"
#include "base/text/json.h"
#include "registry/routes/route.h"

/* One route, as /v1/routes shows it and PUT takes it back; the same without its braces; its methods,
 * [] for any. */
void route_json(struct json *j, const struct reg_route *r);
void route_members_json(struct json *j, const struct reg_route *r);
void route_methods_json(struct json *j, uint16_t methods);

struct filter_route {
    struct reg_route r;
    struct reg_list methods;
    struct slice match, auth, scheme, source;
    bool verify, enabled;
};
extern const struct filter_type filter_type_route; /* struct filter_route */
bool route_filter_match(const struct filter *f, const struct reg_route *r);

#endif
