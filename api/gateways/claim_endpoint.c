/* DELETE /v1/routes/claims/SERVICE, and the warning about a registration whose route waits. */
#include "api/endpoints/common.h"
#include "api/gateways/claim_list.h"
#include "api/gateways/handlers.h"
#include "registry/feature.h"
#include "registry/routes/route_claim.h"

void routes_claims_delete(struct api_req *r)
{
    if (!api_allowed(r, ACL_SERVICE, r->tail, ACL_WRITE)) {
        return;
    }
    if (r->tail.len > REG_NAME_MAX) {
        api_reply_error(r, 400, "Invalid service name: it has more than %d bytes", REG_NAME_MAX);
    } else if (reg_feature_version(r->server->store) < FEATURE_ROUTE_CLAIMS) {
        api_reply_error(r, 409,
                        "Routes have no claims until the upgrade is finalized. Run `rollcall "
                        "operator upgrade status`");
    } else {
        struct buf *command = api_buf(r);
        reg_command_unclaim(command, &(struct reg_unclaim){.service = r->tail});
        api_propose(r, command, handler_on_true);
    }
}

/* Returns true if a route of @service has changed at @index or later. */
static bool claims_have_changed(struct reg_reader *reader, struct slice service, uint64_t index)
{
    struct reg_iter it;
    struct reg_route route;
    bool has_changed = false;
    reg_routes(reader, &it, service);
    while (!has_changed && reg_routes_next(&it, &route)) {
        has_changed = route.modify_index >= index;
    }
    reg_iter_end(&it);
    return has_changed;
}

void routes_warn_waiting(struct api_req *r, struct slice service, uint64_t index)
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
            buf_add_char(header, first.p[i] < ' ' || first.p[i] > '~' ? '?' : first.p[i]);
        }
        buf_add_char(header, ')');
        api_set_header(r, "X-Route-Errors", buf_slice(header));
    }
    buf_fini(&first);
    claim_list_fini(&claims);
}
