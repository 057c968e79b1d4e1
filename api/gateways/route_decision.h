/* Decides whether a gateway serves a route. The plan of a configuration and `explain` both use this
 * decision. A restriction that the gateway cannot apply denies the route's requests. Pure. */
#ifndef API_GATEWAYS_ROUTE_DECISION_H_
#define API_GATEWAYS_ROUTE_DECISION_H_

#include "api/gateways/render_options.h"

enum route_outcome {
    ROUTE_SERVED,
    ROUTE_DENIED, /* the gateway returns 403 for its requests */
    ROUTE_OMITTED /* the configuration lacks it, so a later route gets its requests */
};

struct route_decision {
    const char *reason; /* a static sentence; NULL if the route is served */
    enum route_outcome outcome;
    /* The gateway cannot express the route. If the route has a restriction, the gateway denies all
     * paths that start with its fixed part, because an open route could serve them otherwise. */
    bool is_refused;
    bool loses_scopes;  /* the gateway authenticates its clients, but cannot check its scopes */
    bool loses_plugins; /* it restricts access with a plugin that the gateway does not get */
};

/* If @format is NULL, the result has only the reasons that hold for every format. */
struct route_decision route_decide(const struct reg_route *route,
                                   const struct route_format *format,
                                   const struct render_options *options);

#endif
