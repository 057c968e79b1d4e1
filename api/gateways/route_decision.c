/* ?unprotected=serve declares that a proxy in front of the gateway authenticates clients. It lifts
 * the denials that authentication would lift. */
#include "api/gateways/route_decision.h"

#include "registry/routes/route_plugins.h"

static bool decision_loses_plugins(const struct reg_route *route, const struct route_format *format)
{
    return format != NULL && !route_format_has(format, FORMAT_NO_GATEWAY) &&
           route_has_foreign_restriction(route, format->policy_section);
}

/* Returns why the gateway cannot apply the restrictions of @route, or NULL. */
static const char *decision_denial(const struct reg_route *route,
                                   const struct route_format *format,
                                   const struct render_options *options,
                                   bool loses_scopes)
{
    if (route->auth != ROUTE_AUTH_REQUIRED && route->plugins.len == 0) {
        return NULL;
    }
    if (route->closure != ROUTE_NOT_CLOSED) {
        return "the route is closed, because it has a restriction that cannot be applied";
    }
    /* A proxy in front authenticates, but it does not replace other plugins. */
    struct reg_route authenticated = *route;
    authenticated.auth = ROUTE_AUTH_REQUIRED;
    if (decision_loses_plugins(options->serves_unprotected ? &authenticated : route, format)) {
        return "the route restricts access with a plugin of another gateway, so this one returns "
               "403. Add plugins for this gateway, or assign the route with label.gateway";
    }
    if (format == NULL || options->serves_unprotected || route->auth != ROUTE_AUTH_REQUIRED ||
        route_format_has(format, FORMAT_USER_AUTH)) {
        return NULL;
    }
    if (options->auth_by.len == 0) {
        return "the route requires authentication, but none is configured for the gateway, so it "
               "returns 403. Render with auth_by=NAME, or with unprotected=serve if a proxy in "
               "front of the gateway authenticates requests";
    }
    return loses_scopes
               ? "the mechanism in auth_by cannot check the route's scopes, so the gateway returns "
                 "403. Use another one, or unprotected=serve if the service checks the scopes"
               : NULL;
}

struct route_decision route_decide(const struct reg_route *route,
                                   const struct route_format *format,
                                   const struct render_options *options)
{
    if (route->disabled && route->closure == ROUTE_NOT_CLOSED) {
        return (struct route_decision){.reason = "the route is disabled: enabled=false",
                                       .outcome = ROUTE_OMITTED};
    }
    struct route_decision decision = {
        .reason = format != NULL && format->refuses != NULL ? format->refuses(route) : NULL,
        .loses_scopes = format != NULL && format->checks_scopes != NULL &&
                        options->auth_by.len > 0 && route->closure == ROUTE_NOT_CLOSED &&
                        reg_list_count(route->scopes) > 0 &&
                        !format->checks_scopes(route, options->auth_by),
        .loses_plugins = decision_loses_plugins(route, format)};
    if (decision.reason != NULL) {
        const bool is_restricted =
            route->auth == ROUTE_AUTH_REQUIRED || route_has_foreign_restriction(route, NULL);
        decision.is_refused = true;
        decision.outcome = is_restricted ? ROUTE_DENIED : ROUTE_OMITTED;
    } else {
        decision.reason = decision_denial(route, format, options, decision.loses_scopes);
        decision.outcome = decision.reason != NULL ? ROUTE_DENIED : ROUTE_SERVED;
    }
    return decision;
}
