/* The shared barrier releases a request into the loop's ready queue. A barrier request in flight
 * keeps the loop alive. */
#include "api/http/request/read_barrier.h"

#include "api/http/request/request.h"

bool read_barrier_open(struct api_loop *a, bool consistent)
{
    struct reg_read_barrier *port = a->server->read_barrier; /* NULL in some tests */
    return port == NULL ? loop_moment(a)->known_leader : port->open(port, consistent);
}

bool read_barrier_filled(struct api_loop *a)
{
    struct reg_read_barrier *port = a->server->read_barrier;
    /* A client agent checks each name instead. */
    return port == NULL || a->server->client != NULL || port->filled(port);
}

bool read_barrier_expects_leader(struct api_loop *a)
{
    return loop_moment(a)->known_leader ||
           (a->server->client == NULL &&
            reg_proposer_status(a->server->proposer).contact.state != REG_CONTACT_LOST);
}

/* A client agent's own endpoints work without the servers, with the tokens that it has cached. */
static bool read_barrier_is_optional(const struct request *r)
{
    return r->pub.server->client != NULL && r->pub.endpoint->on_client != ON_CLIENT_CACHED;
}

static void read_barrier_release(struct list *read, int status)
{
    struct request *r = container_of(read, struct request, wait.link);
    request_wake(r, status != 0 && read_barrier_is_optional(r) ? 0 : status);
}

static void on_barrier_reply(struct reg_reply *reply)
{
    struct read_barrier *barrier = container_of(reply, struct read_barrier, shared.request.reply);
    struct api_loop *a = barrier->loop;
    a->moment.at_ms = UINT64_MAX; /* the reply has newer information about the leader */
    shared_barrier_on_reply(reply);
    if (shared_barrier_is_idle(&barrier->shared)) {
        loop_release(a);
    }
    request_run_ready(a);
}

void read_barrier_init(struct api_loop *a)
{
    for (int consistent = 0; consistent < 2; consistent++) {
        struct read_barrier *barrier = &a->read_barriers[consistent];
        shared_barrier_init(&barrier->shared, a->server->read_barrier, a->replies, consistent,
                            read_barrier_release);
        barrier->shared.request.reply.done = on_barrier_reply;
        barrier->loop = a;
    }
}

int read_barrier_try(struct request *r, bool consistent, const struct wait_type *type)
{
    struct shared_barrier *shared = &r->loop->read_barriers[consistent].shared;
    if (r->pub.server->read_barrier == NULL) {
        return E_NOTLEADER;
    }
    if (request_queues_are_full(r->loop)) {
        return E_FULL;
    }
    int rc = loop_is_disconnected(r->loop) ? E_NOTLEADER : 0;
    request_enqueue(r, &shared->waiting, type);
    r->wait.is_at_barrier = true;
    if (rc == 0 && shared_barrier_is_idle(shared)) {
        rc = shared_barrier_send(shared);
        if (rc == 0) {
            loop_retain(r->loop);
        }
    }
    if (rc != 0 && read_barrier_is_optional(r)) {
        request_wake(r, 0);
        return 0;
    }
    if (rc != 0) {
        request_cancel_wait(r);
    }
    return rc;
}

void read_barrier_wait(struct request *r, bool consistent, const struct wait_type *type)
{
    const int rc = read_barrier_try(r, consistent, type);
    if (rc != 0) {
        request_wait(r, type);
        request_resume(r, rc);
    }
}

void read_barrier_tick(struct request *r)
{
    const struct api_server *server = r->pub.server;
    if (!r->wait.is_at_barrier || server->client != NULL) {
        return;
    }
    const bool ends_without_leader =
        r->wait.type->ends_without_leader || (r->pub.endpoint->flags & API_SCRAPE) != 0;
    if (uv_now(r->loop->uv) - r->wait.began_ms >= reg_hold_limit_ms(server->hold_ms) ||
        (ends_without_leader && !read_barrier_expects_leader(r->loop))) {
        request_wake(r, E_NOTLEADER);
    }
}

void read_barrier_refuse(struct request *r, int status)
{
    const struct api_server *server = r->pub.server;
    struct reg_contact contact = {.state = REG_CONTACT_OK};
    if ((r->pub.endpoint->flags & API_HEARTBEAT) != 0) {
        contact = reg_proposer_status(server->proposer).contact;
    }
    if (status == E_FULL) {
        request_reject_busy(r);
    } else if (server->client != NULL) {
        request_fail(r, 500, request_explain_outage(r));
    } else if ((r->pub.endpoint->flags & API_SCRAPE) != 0) {
        request_reject(r, 503, "This server has no leader or is catching up. Use another server.");
    } else if (contact.state == REG_CONTACT_OK) {
        request_fail(r, 500, "No cluster leader");
    } else { /* A heartbeat reports the cause. Consul reports a missing leader with 500. */
        request_reject(r, contact.cause == REG_CAUSE_NO_LEADER ? 500 : 503,
                       reg_contact_text(contact.cause));
    }
}

bool read_barrier_enforce_leader(struct request *r)
{
    if (!slice_is(api_header(&r->pub, "X-Require-Leader"), "true")) {
        return true;
    }
    const struct reg_contact contact = reg_proposer_status(r->pub.server->proposer).contact;
    if (contact.state != REG_CONTACT_OK) {
        request_reject(r, 503, reg_contact_text(contact.cause));
    }
    return contact.state == REG_CONTACT_OK;
}

/* ---- The interface of endpoint.h ---- */

bool api_allows_stale(struct api_req *r)
{
    return api_flag(r, "stale") && read_barrier_filled(request_of(r)->loop);
}

bool api_is_fresh(const struct api_req *r)
{
    return read_barrier_open(request_of(r)->loop, false);
}

void api_await_fresh(struct api_req *r, bool consistent, api_call_fn then)
{
    static const struct wait_type type = {.resume = request_continue_call,
                                          .fail = read_barrier_refuse,
                                          .cancel = request_dequeue,
                                          .reauthorize = true};
    struct request *request = request_of(r);
    if (read_barrier_open(request->loop, consistent)) {
        then(r);
    } else {
        request->then.call = then;
        read_barrier_wait(request, consistent, &type);
    }
}

static void on_barrier_tried(struct request *r, int status)
{
    if (status == 0 || read_barrier_enforce_leader(r)) {
        request_continue_call(r, status);
    }
}

void api_try_fresh(struct api_req *r, api_call_fn then)
{
    static const struct wait_type type = {.resume = on_barrier_tried,
                                          .cancel = request_dequeue,
                                          .reauthorize = true,
                                          .ends_without_leader = true};
    struct request *request = request_of(r);
    request->then.call = then;
    if (!read_barrier_expects_leader(request->loop) ||
        read_barrier_try(request, false, &type) != 0) {
        then(r);
    }
}
