/* Recognizes the restrictions among the gateway-specific plugins of a pinned route. Pure. */
#ifndef REGISTRY_ROUTES_ROUTE_PLUGINS_H_
#define REGISTRY_ROUTES_ROUTE_PLUGINS_H_

#include "registry/routes/route.h"

/* Returns true if @route restricts access with a plugin of another gateway, and has no plugins for
 * @gateway. @gateway is "APISIX", "Kong", or NULL for a gateway without plugins. */
bool route_has_foreign_restriction(const struct reg_route *route, const char *gateway);

#endif
