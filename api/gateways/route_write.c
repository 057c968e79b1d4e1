/* Routes that operators define are keys, "routes/<service>/<id>": so they are replicated, saved,
 * watched and guarded as all keys are. PUT here is a PUT there, but of a body that was looked at
 * first. */
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h" /* a route is stored as a key */
#include "api/gateways/handlers.h"
#include "registry/feature.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_claim.h"
#include "registry/routes/route_publish.h"

/* ---- PUT, DELETE ---- */

/* Turn the tail "SERVICE/ID" into the key. False: the request was answered. */
static bool to_key(struct api_req *r)
{
    struct errmsg e;
    const char *slash = r->tail.len == 0 ? NULL : memchr(r->tail.p, '/', r->tail.len);
    size_t n = slash == NULL ? 0 : (size_t)(slash - r->tail.p);
    if (n == 0) {
        api_reply_error(r, 400, "Missing route: the path must end in <service>/<id>");
        return false;
    }
    if (route_check_name(slice_of(slash + 1, r->tail.len - n - 1), "id", ROUTE_ID_MAX, &e) != 0) {
        api_reply_error(r, 400, "Invalid route: %s", e.text);
        return false;
    }
    struct buf *key = api_buf(r);
    buf_add_str(key, "routes/");
    for (size_t i = 0; i < r->tail.len; i++) {
        buf_add_char(key, i < n ? slice_lower(r->tail.p[i]) : r->tail.p[i]);
    }
    if (!handler_may_write_route(r, slice_of(r->tail.p, n), buf_slice(key))) {
        return false;
    }
    r->tail = buf_slice(key);
    return true;
}

void routes_service_put(struct api_req *r)
{
    struct route_verdict v;
    const struct route_sink sink = handler_judge_routes(&v);
    const struct route_about about = {.where = "", .id = SLICE_LIT("x"), .source = ROUTE_KV};
    if (!to_key(r)) {
        return;
    }
    (void)route_text(r->body, &about, &sink);
    if (v.errors > 0) {
        api_reply_error(r, 400, "Invalid route: %s", v.first);
    } else if (v.routes != 1) {
        api_reply_error(r, 400, "Invalid route: the body must be one route, not %u", v.routes);
    } else {
        kv_put(r);
    }
}

void routes_service_delete(struct api_req *r)
{
    if (to_key(r)) {
        kv_delete(r);
    }
}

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
