#include "api/gateways/formats/reserved_headers.h"

const char *const *reserved_headers_to_remove(const struct gateway_plan *plan)
{
    enum { USER_SPELLINGS = 2 };
    static const char *const names[] = {FORMAT_USER_HEADER,   "Remote_User",
                                        FORMAT_SCOPES_HEADER, "X-Rollcall_Scopes",
                                        "X_Rollcall-Scopes",  "X_Rollcall_Scopes",
                                        "X-Forwarded_Host",   "X_Forwarded-Host",
                                        "X_Forwarded_Host",   NULL};
    return plan->options.serves_unprotected ? names + USER_SPELLINGS : names;
}

bool reserved_headers_has_scopes(const struct gateway_plan *plan, unsigned i)
{
    return format_authenticates(plan, i) && reg_list_count(plan->routes[i].route->scopes) > 0;
}

struct buf *reserved_headers_scopes(const struct gateway_plan *plan, const struct reg_route *route)
{
    format_add_scopes(format_scratch(plan), route);
    return plan->scratch;
}
