#include "registry/routes/route_strictness.h"

#include "registry/routes/route_plugins.h"

bool route_is_as_strict(const struct reg_route *a, const struct reg_route *b)
{
    if (a->closure != ROUTE_NOT_CLOSED) {
        return true;
    }
    if (!slice_eq(a->plugins, b->plugins) && route_has_foreign_restriction(b, NULL)) {
        return false;
    }
    if (b->auth != ROUTE_AUTH_REQUIRED) {
        return true;
    }
    struct slice scope;
    for (struct rd it = reg_list_iter(b->scopes); reg_list_next(&it, &scope);) {
        if (!reg_list_has(a->scopes, scope, false)) {
            return false;
        }
    }
    return a->auth == ROUTE_AUTH_REQUIRED;
}

bool route_is_stricter(const struct reg_route *a, const struct reg_route *b)
{
    return route_is_as_strict(a, b) && !route_is_as_strict(b, a);
}

unsigned route_strictness(const struct reg_route *route)
{
    enum { HAS_PLUGIN = 1 << 16, HAS_AUTH = 1 << 17 }; /* above any number of scopes */
    return (route->auth == ROUTE_AUTH_REQUIRED ? HAS_AUTH : 0U) +
           (route_has_foreign_restriction(route, NULL) ? HAS_PLUGIN : 0U) +
           reg_list_count(route->scopes);
}
