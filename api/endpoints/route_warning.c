/* The decision is repeated only if the registration has given its service a new claim. */
#include "api/endpoints/route_warning.h"

#include "api/gateways/claims/claim_list.h"

/* Returns true if a route of @service has a claim from @index or later. */
static bool claims_have_changed(struct reg_reader *reader, struct slice service, uint64_t index)
{
    struct reg_iter it;
    struct reg_route route;
    bool has_changed = false;
    reg_routes(reader, &it, service);
    while (!has_changed && reg_routes_next(&it, &route)) {
        has_changed = route.claim.since[CLAIM_REQUESTS] >= index ||
                      route.claim.since[CLAIM_PROTECTION] >= index ||
                      route.claim.since[CLAIM_PRIORITY] >= index;
    }
    reg_iter_end(&it);
    return has_changed;
}

void route_warning_set(struct api_req *r, struct slice service, uint64_t index)
{
    struct claim_list claims = {.n = 0};
    struct buf first = BUF_INIT;
    unsigned count = 0;
    reg_read_begin(r->reader);
    if (reg_index(r->reader, REG_W_ROUTES, slice_of(NULL, 0)) >= index &&
        claims_have_changed(r->reader, service, index)) {
        /* Without memory, the list is empty and the warning is omitted. */
        (void)claim_list_read(&claims, r->reader, r->server->settings.route_imports);
    }
    reg_read_end(r->reader);
    for (unsigned i = 0; i < claims.n; i++) {
        if (claims.verdicts[i].state == CLAIM_WAITING &&
            slice_ieq(claims.routes[i].service, service) && count++ == 0) {
            claim_list_describe(&first, &claims, i, r->acl);
        }
    }
    if (count > 0) {
        struct buf *header = api_buf(r);
        buf_printf(header, "%u (", count);
        for (size_t i = 0; i < first.len; i++) { /* a service name can have any character */
            buf_add_char(header, (char)(first.p[i] < ' ' || first.p[i] > '~' ? '?' : first.p[i]));
        }
        buf_add_char(header, ')');
        api_set_header(r, "X-Route-Errors", buf_slice(header));
    }
    buf_fini(&first);
    claim_list_fini(&claims);
}
