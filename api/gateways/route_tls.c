/* An address is a name if it has a letter and no colon. */
#include "api/gateways/route_tls.h"

#include "api/gateways/route_name.h"

void route_tls_begin(const struct gateway_plan *plan,
                     struct planned_upstream *u,
                     const struct reg_route *route)
{
    u->verify_none = route->verify_none;
    u->tls_name = route->tls_name;
    u->tls_by_address = route->tls_name.len == 0;
    if (route->scheme != ROUTE_HTTPS || !u->tls_by_address) {
        return;
    }
    struct buf *b = gateway_plan_buf(plan);
    route_service_name(b, route->service);
    buf_add_str(b, ".service.consul");
    u->tls_name = buf_slice(b);
}

static bool is_name(struct slice address)
{
    bool letter = false;
    for (size_t i = 0; i < address.len; i++) {
        const char c = slice_lower(address.p[i]);
        if (c == ':') {
            return false;
        }
        letter = letter || (c >= 'a' && c <= 'z');
    }
    return letter;
}

struct slice route_tls_name(const struct planned_upstream *u, const struct route_backend *i)
{
    if (!u->tls_by_address || !is_name(i->address)) {
        return u->tls_name;
    }
    const bool dot = i->address.p[i->address.len - 1] == '.'; /* is not sent: RFC 6066, 3 */
    return slice_of(i->address.p, i->address.len - (dot ? 1 : 0));
}

struct slice route_tls_common_name(struct gateway_plan *plan, const struct planned_upstream *u)
{
    const struct slice first = u->n_backends > 0 ? route_tls_name(u, u->backends) : u->tls_name;
    for (unsigned i = 1; i < u->n_backends + u->n_backups; i++) {
        if (!slice_ieq(first, route_tls_name(u, &u->backends[i]))) {
            gateway_plan_report(plan, LOSSY_TLS_NAME);
            return u->tls_name;
        }
    }
    return first;
}
