/* A read accepts statistics that were merged within the last second. A call always starts a merge,
 * because an operator acts on the consumers that a dry run lists. */
#include "api/http/read/read_lookups.h"

#include <assert.h>

#include "api/http/read/read_past.h"
#include "api/http/request/authorize.h"

static bool can_merge(const struct request *r)
{
    const struct reg_cluster *cluster = r->loop->server->cluster;
    return cluster != NULL && cluster->merge_lookups != NULL;
}

static void submit(struct request *r, void (*done)(struct reg_reply *reply))
{
    struct reg_cluster *cluster = r->loop->server->cluster;
    assert(r->pending == 0);
    r->cluster.reply = (struct reg_reply){.to = r->loop->replies, .done = done};
    list_init(&r->cluster.reply.link);
    r->pending = 1;
    if (cluster->merge_lookups(cluster, &r->cluster.reply) != 0) {
        r->pending = 0;
        request_busy(&r->pub);
    }
}

static void on_merged_for_read(struct reg_reply *reply)
{
    struct request *r = container_of(reply, struct request, cluster.reply);
    r->pending = 0;
    if (r->exchange == NULL) {
        request_free(r);
    } else if (authorize_again(r)) {
        r->merged(r);
    }
}

bool read_lookups_wait(struct request *r, void (*then)(struct request *r))
{
    if ((r->pub.endpoint->flags & API_LOOKUPS) == 0 || !can_merge(r) || read_past_asked(r) ||
        demand_is_merged(r->loop->server->store)) {
        return false;
    }
    r->merged = then;
    submit(r, on_merged_for_read);
    return true;
}

static void resume_call(struct request *r)
{
    if (r->exchange != NULL && authorize_again(r)) {
        r->passed(&r->pub);
    }
}

static void on_merged_for_call(struct reg_reply *reply)
{
    request_go_on(container_of(reply, struct request, cluster.reply), resume_call);
}

void api_await_lookups(struct api_req *r, api_call_fn then)
{
    struct request *request = request_of(r);
    assert(request->in_call);
    if (can_merge(request)) {
        request->passed = then;
        submit(request, on_merged_for_call);
    } else {
        then(r);
    }
}
