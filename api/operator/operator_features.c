/* What operators ask a newer Consul for, and this program has none of: the feature gates of 2.1,
 * all of which belong to the mesh or to Enterprise; the utilization of Enterprise; the names of
 * calls between agents, for a limit of their rates. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"

void operator_features_find(struct api_req *r, struct api_resource *res)
{
    (void)r;
    res->index = 1; /* it never changes, so who waits waits to the end */
}

void operator_features_render(struct api_req *r, struct buf *out)
{
    (void)r;
    buf_add_str(out, "[]");
}

void operator_feature(struct api_req *r)
{
    int n = r->tail.len < 128 ? (int)r->tail.len : 128;
    api_reply_error(r, 500, "unknown feature gate \"%.*s\"", n, r->tail.p);
}

void operator_utilization(struct api_req *r)
{
    api_reply_error(r, 404, "operator utilization requires Consul Enterprise");
}

void internal_rpc_methods(struct api_req *r)
{
    api_reply_json(r, SLICE_LIT("[]"));
}
