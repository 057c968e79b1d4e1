/* A read accepts statistics that were merged within the last second. A call always starts a merge,
 * because an operator acts on the consumers that a dry run lists. */
#include "api/http/read/read_lookups.h"

#include "api/http/read/read_past.h"

static bool can_merge(const struct request *r)
{
    const struct reg_cluster *cluster = r->loop->server->cluster;
    return cluster != NULL && cluster->merge_lookups != NULL;
}

static void lookups_await_merge(struct request *r, const struct wait_type *type)
{
    struct reg_cluster *cluster = r->loop->server->cluster;
    if (cluster->merge_lookups(cluster, request_prepare_reply(r)) == 0) {
        request_wait(r, type);
    } else {
        request_reject_busy(r);
    }
}

bool read_lookups_wait(struct request *r, void (*then)(struct request *r))
{
    static const struct wait_type type = {
        .resume = request_continue, .reauthorize = true, .needs_client = true};
    if ((r->pub.endpoint->flags & API_LOOKUPS) == 0 || !can_merge(r) || read_past_asked(r) ||
        demand_is_merged(r->loop->server->store)) {
        return false;
    }
    r->next = then;
    lookups_await_merge(r, &type);
    return true;
}

void api_await_lookups(struct api_req *r, api_call_fn then)
{
    static const struct wait_type type = {
        .resume = request_continue_call, .reauthorize = true, .needs_client = true};
    struct request *request = request_of(r);
    if (can_merge(request)) {
        request->then.call = then;
        lookups_await_merge(request, &type);
    } else {
        then(r);
    }
}
