/* The steps of a request are:
 *
 *     open ──► path ──► rules ──► cluster ──► heartbeat ──► authorization ──► handler
 *      │        │                    │
 *    cache   forward              forward
 *
 * Each step may respond. The selection of the cluster and the two steps after it may also wait, so
 * each of them receives the next step as a function. */
#include "api/http/server/dispatch.h"

#include <assert.h>

#include "api/http/forward/client_route.h"
#include "api/http/forward/consul_gate.h"
#include "api/http/forward/datacenter_route.h"
#include "api/http/forward/forward.h"
#include "api/http/forward/mirror_barrier.h"
#include "api/http/read/channel.h"
#include "api/http/read/read.h"
#include "api/http/rebinding.h"
#include "api/http/request/authorize.h"
#include "api/http/server/front.h"
#include "api/http/server/heartbeat.h"
#include "api/http/server/rules.h"

/* ---- The head ---- */

/* Returns true if the request must be rejected as DNS rebinding, and then sets *@host. With a
 * default policy of "deny" the web page gains nothing, because it has no token. */
static bool dispatch_is_rebinding(struct exchange *x,
                                  const struct http_head *head,
                                  struct slice *host)
{
    struct api_loop *a = x->loop;
    if (a->opts.tunnels || !rebinding_suspected(a->server->access, x->client, head, host)) {
        return false;
    }
    loop_refresh(a);
    return !a->acl_mode.on || a->acl_mode.allow;
}

static int dispatch_open(struct exchange *x, const struct http_head *head, bool is_cacheable)
{
    struct api_loop *a = x->loop;
    struct slice host;
    const bool is_rebinding = dispatch_is_rebinding(x, head, &host);
    /* The audit log and the rate limits must see each request. A client agent must first consult
     * its cache of records (read_client.h). */
    if (is_cacheable && !is_rebinding && a->server->audit == NULL && a->server->limits == NULL &&
        a->server->client == NULL) {
        struct answer *cached = read_cached(a, head, x);
        if (cached != NULL) {
            a->stats.requests++;
            x->metric = cached->metric;
            exchange_answer(x, cached, false);
            return 0;
        }
    }
    struct request *r = request_new(a, x);
    if (r == NULL) {
        return E_NOMEM;
    }
    if (request_open(r, head) != 0) {
        request_close(r);
        return E_PROTO;
    }
    if (is_rebinding) {
        a->stats.requests++;
        rules_reject_host(r, host);
    }
    return 0;
}

/* ---- The complete request ---- */

/* A client agent itself responds to a method that an endpoint does not have. */
static bool dispatch_needs_server(const struct request *r)
{
    return r->pub.server->client != NULL && (r->pub.endpoint == NULL || rules_allow_method(r)) &&
           client_route_needs_server(r);
}

/* Counts @r and checks its path. Returns false if it has responded. */
static bool dispatch_begin(struct request *r)
{
    r->loop->stats.requests++;
    loop_refresh(r->loop);
    if (!rules_admit_path(r)) {
        return false;
    }
    if (r->pub.endpoint != NULL || dispatch_needs_server(r)) {
        return true;
    }
    struct answer *page = front_response(r);
    request_respond(r, page != NULL ? page : rules_unknown_path(r));
    return false;
}

static void dispatch_to_handler(struct request *r)
{
    if (r->exchange != NULL) {
        r->exchange->metric = measure_request(r->loop->measure, r->pub.endpoint, r->pub.method);
    }
    if (r->pub.method == API_GET && r->pub.endpoint->before_get != NULL) {
        r->pub.endpoint->before_get(&r->pub);
    }
    if (r->pub.method == API_GET && r->pub.endpoint->find != NULL) {
        read_run(r);
        return;
    }
    request_hold(r);
    endpoint_call(r->pub.endpoint, r->pub.method)(&r->pub);
    assert(r->has_responded || r->wait.type != NULL); /* otherwise the client would hang */
    request_release(r);
}

static void dispatch_authorize(struct request *r)
{
    authorize_request(r, dispatch_to_handler);
}

static void dispatch_locally(struct request *r)
{
    heartbeat_admit(r, dispatch_authorize);
}

static void dispatch_on_server(struct request *r)
{
    if (!datacenter_route_take(r, dispatch_on_server)) {
        consul_gate_admit(r, dispatch_locally);
    }
}

static void dispatch_again(struct request *r)
{
    acl_who_unref(r->pub.who);
    r->pub.who = NULL;
    r->pub.acl = NULL;
    r->pub.error_prefix = NULL;
    r->missing_rules = NULL;
    loop_refresh(r->loop);
    if (r->pub.server->client != NULL) {
        client_route_prepare(r, dispatch_authorize);
    } else {
        dispatch_authorize(r);
    }
}

/* During a live migration, Consul may have a token or a rule that the mirror has not copied yet. */
static bool dispatch_on_denied(struct request *r)
{
    return r->pub.server->client != NULL ? mirror_probe(r, dispatch_again)
                                         : consul_gate_await_mirror(r, dispatch_again);
}

static void dispatch_run(struct exchange *x)
{
    struct request *r = x->request;
    r->spooling = false;
    if (r->forward != NULL) {
        forward_upload(r); /* the last part of an upload */
        return;
    }
    r->pub.body = buf_slice(&r->body);
    if (!dispatch_begin(r)) {
        return;
    }
    if (r->pub.endpoint == NULL || dispatch_needs_server(r)) {
        if (rules_admit_forwarded(r)) {
            client_route_to_server(r);
        }
        return;
    }
    if (!rules_admit_local(r)) {
        return;
    }
    r->on_denied = dispatch_on_denied;
    if (r->pub.server->client != NULL) {
        client_route_prepare(r, dispatch_locally);
    } else if (datacenter_route_named(r).len > 0 || !consul_gate_prepare(r, dispatch_on_server)) {
        dispatch_on_server(r);
    }
}

/* ---- Uploads, streams and disconnects ---- */

/* A local upload goes to a file. A forwarded upload is passed on while it arrives. */
static bool dispatch_upload(struct exchange *x)
{
    struct request *r = x->request;
    const bool on_client = r->pub.server->client != NULL;
    if (request_reject_oversized(r, r->pub.body_len + r->body.len)) {
        return false;
    }
    r->spooling = true;
    if (!on_client && datacenter_route_named(r).len == 0) {
        return request_spool(r);
    }
    const bool is_forwarded =
        r->forward != NULL || (dispatch_begin(r) && rules_admit_forwarded(r) &&
                               (on_client ? forward_start(r) : datacenter_route_upload(r)));
    if (is_forwarded) {
        forward_upload(r);
    }
    return is_forwarded;
}

static void dispatch_drained(struct exchange *x)
{
    if (x->request != NULL) {
        x->request->stream_sent(&x->request->pub);
    } else {
        follower_sent(x);
    }
}

static void dispatch_cancel(struct exchange *x)
{
    waiter_unpark(&x->waiter);
    follower_leave(x);
    forward_cancel_parked(x);
}

const struct exchange_handler dispatch_handler = {.open = dispatch_open,
                                                  .upload = dispatch_upload,
                                                  .run = dispatch_run,
                                                  .drained = dispatch_drained,
                                                  .cancel = dispatch_cancel};
