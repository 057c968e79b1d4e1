/* /v1/routes/policy. The policy is the value of a key, so it is replicated, saved, protected and
 * recorded in history like any key. This endpoint adds validation. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/key_listing.h"
#include "api/gateways/gateway_policy.h"
#include "api/gateways/handlers.h"

void routes_policy_find(struct api_req *r, struct api_resource *res)
{
    const struct slice key = SLICE_LIT(ROUTE_POLICY_KEY);
    struct reg_kv entry;
    if (!api_find_allowed(res, api_denial(r, ACL_KEY, key, ACL_READ))) {
        return;
    }
    handler_resource(r, res, REG_W_KEY, key);
    if (!reg_kv_find(r->reader, key, &entry)) {
        res->status = 404;
        res->error = "No gateway policy is set";
    } else {
        (void)api_find_allowed(res, key_value_denial(r, &entry)); /* it sets the status */
    }
}

void routes_policy_render(struct api_req *r, struct buf *out)
{
    struct reg_kv entry;
    if (reg_kv_find(r->reader, SLICE_LIT(ROUTE_POLICY_KEY), &entry)) {
        buf_add_slice(out, entry.value);
    }
}

void routes_policy_put(struct api_req *r)
{
    r->tail = SLICE_LIT(ROUTE_POLICY_KEY);
    if (!api_allowed(r, ACL_KEY, r->tail, ACL_WRITE)) {
        return;
    }
    struct gateway_policy policy;
    struct errmsg e;
    const int rc = gateway_policy_parse(&policy, r->body, &e);
    gateway_policy_fini(&policy);
    if (rc != 0) {
        api_reply_error(r, rc == E_INVAL ? 400 : 500, "Invalid gateway policy: %s", e.text);
        return;
    }
    kv_put(r);
}

void routes_policy_delete(struct api_req *r)
{
    r->tail = SLICE_LIT(ROUTE_POLICY_KEY);
    kv_delete(r);
}
