/* The life of a forwarded request:
 *
 *     QUEUED ── a tunnel ──► SENT ── a long or endless response ──► STREAMING
 *        ▲                    │
 *        └── a read whose ────┘
 *            tunnel failed
 *
 * A short response is collected and then sent like a local one. The state lives in the request's
 * arena, and any call that responds to the caller may free it, so such calls come last. */
#include "api/http/forward/forward.h"

#include <stdlib.h>

#include "api/http/audit/audit.h"
#include "api/http/conn/exchange.h"
#include "api/http/forward/forward_request.h"
#include "api/http/read/read_client.h"
#include "registry/federation.h"

enum {
    FORWARD_BUFFER_SIZE = 64 * 1024, /* a longer response is streamed */
    FORWARD_ATTEMPTS_MAX = 4,        /* in a row that each failed within FORWARD_ATTEMPT_MS */
    FORWARD_ATTEMPT_MS = 1000,
    FORWARD_POLL_MS = 5,
    FORWARD_STOP_MS = 2000
};

enum forward_state { FORWARD_QUEUED, FORWARD_SENT, FORWARD_STREAMING };

struct forwarder {
    struct api_loop *loop;
    struct tunnel_pool pool;
    struct list forwards;
    unsigned n_blocking;
    struct reg_reply notice; /* of a change of the connection */
    uint64_t lost_ms;        /* since when there has been no control connection */
    uint64_t stopped_ms;
};

struct forward {
    struct list link;
    struct forwarder *forwarder;
    struct request *request;
    struct forward_external *external; /* NULL on a client agent */
    enum forward_state state;
    struct tunnel_waiter waiter;
    struct tunnel *tunnel; /* NULL while it is queued, and after the response is complete */
    struct forward_response response;
    uint64_t started_ms;
    uint64_t sent_ms;
    uint64_t progress_ms; /* when it was queued, or bytes last moved */
    unsigned quick_failures;
    bool blocking;
    bool chunked; /* the request's body */
    /* Of a request with a timeout, and of forward_finish_when(): */
    uv_timer_t *timer;
    uint64_t deadline_ms;
    bool (*is_ready)(struct forward_external *external);
};

static uint64_t forward_now_ms(const struct forward *f)
{
    return uv_now(f->forwarder->loop->uv);
}

static uint64_t forward_hold_ms(const struct forward *f)
{
    return reg_hold_limit_ms(f->request->pub.server->hold_ms);
}

/* Returns NULL unless the requests go to another datacenter. */
static const struct reg_datacenter *forwarder_datacenter(const struct forwarder *forwarder)
{
    return forwarder->pool.source == NULL ? NULL : forwarder->pool.source->datacenter;
}

static bool forwarder_is_cut_off(const struct forwarder *forwarder)
{
    return forwarder_datacenter(forwarder) != NULL && forwarder->pool.generation == 0 &&
           !forwarder->loop->stopping;
}

static bool forward_is_read(const struct forward *f)
{
    return (f->request->pub.method & (API_GET | API_HEAD)) != 0;
}

static void forward_release_tunnel(struct forward *f, bool reusable)
{
    struct tunnel *tunnel = f->tunnel;
    if (tunnel != NULL) {
        f->tunnel = NULL;
        tunnel_pool_release(&f->forwarder->pool, tunnel, reusable);
    }
}

static void on_forward_timer_closed(uv_handle_t *timer)
{
    loop_release(timer->data);
    free(timer);
}

/* It may run twice. */
static void on_forward_request_freed(void *arg)
{
    struct forward *f = arg;
    if (f->forwarder == NULL) {
        return;
    }
    list_remove(&f->link);
    f->forwarder->n_blocking -= f->blocking ? 1 : 0;
    f->blocking = false;
    tunnel_pool_cancel(&f->forwarder->pool, &f->waiter);
    forward_release_tunnel(f, false);
    forward_response_fini(&f->response);
    if (f->timer != NULL) {
        f->timer->data = f->forwarder->loop;
        uv_close((uv_handle_t *)f->timer, on_forward_timer_closed);
        f->timer = NULL;
    }
    f->forwarder = NULL; /* which may be freed before the request */
}

void forward_cancel(struct request *r)
{
    struct forward *f = r->forward;
    if (f->blocking) {
        exchange_set_waiting(r->exchange, false);
    }
    r->forward = NULL;
    on_forward_request_freed(f);
}

/* ---- failures ---- */

void forward_reject(struct request *r,
                    struct forward_external *external,
                    int status,
                    const char *text)
{
    if (external != NULL && external->on_failure != NULL && !r->loop->stopping) {
        if (r->forward != NULL) {
            forward_cancel(r);
        }
        external->on_failure(external);
        return;
    }
    struct answer *answer = r->pub.endpoint == NULL ? answer_plain(status, text)
                                                    : request_answer_failure(r, status, text);
    if (status == 429) {
        buf_add_str(&answer->head, "Retry-After: 1\r\n");
    }
    request_finish(r, answer, false);
}

static void forward_fail(struct forward *f, const char *text)
{
    if (f->state == FORWARD_STREAMING) {
        exchange_abort(f->request->exchange);
    } else {
        forward_reject(f->request, f->external, 500, text);
    }
}

static void forward_fail_queued(struct forward *f)
{
    const struct tunnel_pool *pool = &f->forwarder->pool;
    const struct reg_datacenter *datacenter = forwarder_datacenter(f->forwarder);
    const char *failure = pool->failure.text[0] != '\0' ? pool->failure.text : "the server is busy";
    if (pool->generation == 0 && datacenter == NULL) {
        forward_fail(f, read_client_explain(f->request));
        return;
    }
    struct buf *text = api_buf(&f->request->pub);
    if (datacenter != NULL) { /* Consul's clients compare the beginning */
        buf_printf(text, "Remote DC has no server currently reachable: datacenter %s: %s",
                   datacenter->name, pool->generation == 0 ? datacenter->why : failure);
    } else {
        buf_printf(text, "No connection to a server became available, so the request failed: %s",
                   failure);
    }
    buf_add_char(text, '\0');
    forward_fail(f, buf_ok(text) ? text->p : NULL);
}

/* A write waits for the hold timeout. A read waits only for a failover, so that it fails at once
 * during an outage, as in Consul. */
static bool forward_has_waited_enough(const struct forward *f)
{
    const struct forwarder *forwarder = f->forwarder;
    const bool outage = forward_is_read(f) && forwarder->pool.generation == 0;
    const uint64_t since_ms =
        outage && forwarder->lost_ms < f->progress_ms ? forwarder->lost_ms : f->progress_ms;
    return forwarder_is_cut_off(forwarder) || forward_now_ms(f) - since_ms >= forward_hold_ms(f);
}

static void forward_enqueue(struct forward *f)
{
    f->state = FORWARD_QUEUED;
    f->progress_ms = forward_now_ms(f);
    tunnel_pool_acquire(&f->forwarder->pool, &f->waiter);
}

static void on_forward_tunnel_failed(void *owner)
{
    struct forward *f = owner;
    const bool quick = forward_now_ms(f) - f->sent_ms < FORWARD_ATTEMPT_MS;
    f->quick_failures = quick ? f->quick_failures + 1 : 0;
    forward_release_tunnel(f, false);
    if (!forward_is_read(f)) {
        forward_fail(f,
                     "The connection to the server was lost after the request was sent. The write "
                     "may have been applied");
    } else if (f->state == FORWARD_STREAMING || f->quick_failures >= FORWARD_ATTEMPTS_MAX ||
               f->forwarder->loop->stopping) {
        forward_fail(f, "The connection to the server was lost; repeat the request");
    } else if (forwarder_is_cut_off(f->forwarder)) {
        forward_fail_queued(f);
    } else {
        forward_response_fini(&f->response);
        forward_response_init(&f->response);
        forward_enqueue(f);
    }
}

/* ---- the response ---- */

static struct answer *forward_answer_new(const struct forward *f)
{
    struct answer *answer = must(answer_new());
    answer->status = f->response.status;
    answer->routed = f->response.routed;
    answer->gzip_tried = true; /* the server has compressed the body if the caller accepts that */
    answer_status_line(&answer->head, 1, answer->status);
    buf_add_slice(&answer->head, buf_slice(&f->response.headers));
    return answer;
}

static void forward_respond(struct forward *f)
{
    struct answer *answer = forward_answer_new(f);
    answer->body = f->response.body;
    f->response.body = (struct buf)BUF_INIT;
    request_finish(f->request, answer, false);
}

void forward_finish(struct request *r)
{
    forward_respond(r->forward);
}

static void on_forward_timer(uv_timer_t *timer);

static void forward_poll(struct forward *f, uint64_t delay_ms)
{
    if (f->timer == NULL) {
        f->timer = must(malloc(sizeof *f->timer));
        (void)uv_timer_init(f->forwarder->loop->uv, f->timer); /* neither call can fail */
        f->timer->data = f;
        loop_retain(f->forwarder->loop);
    }
    (void)uv_timer_start(f->timer, on_forward_timer, delay_ms, 0);
}

static void on_forward_timer(uv_timer_t *timer)
{
    struct forward *f = timer->data;
    if (f->is_ready == NULL) {
        forward_fail(f, "The other datacenter did not respond in time");
    } else if (forward_now_ms(f) >= f->deadline_ms || f->is_ready(f->external)) {
        forward_respond(f);
    } else {
        forward_poll(f, FORWARD_POLL_MS);
    }
}

void forward_finish_when(struct request *r,
                         bool (*is_ready)(struct forward_external *external),
                         unsigned limit_ms)
{
    struct forward *f = r->forward;
    f->is_ready = is_ready;
    f->deadline_ms = forward_now_ms(f) + limit_ms;
    forward_poll(f, 0);
}

static void on_forward_cache_updated(struct request *r, int status)
{
    (void)status; /* the write has succeeded in any case */
    forward_respond(r->forward);
}

/* DNS queries and stale reads skip the read barrier. A catalog write therefore passes it before it
 * responds, so that the caller finds its change in this agent's cache. */
static void forward_complete(struct forward *f)
{
    struct request *r = f->request;
    if (f->external != NULL) {
        f->external->on_response(f->external, &f->response);
        return;
    }
    const bool changed_catalog = r->pub.server->client != NULL && r->pub.method == API_PUT &&
                                 f->response.status == 200 && r->pub.endpoint != NULL &&
                                 slice_starts(r->pub.path, SLICE_LIT("/v1/catalog/"));
    if (!changed_catalog || read_barrier_wait(r, false, on_forward_cache_updated) != 0) {
        forward_respond(f);
    }
}

/* Passes the collected bytes on, and reads from the server only while the caller keeps up. */
static void forward_pump_response(struct api_req *pub)
{
    struct request *r = request_of(pub);
    struct forward *f = r->forward;
    struct exchange *x = r->exchange;
    f->progress_ms = forward_now_ms(f);
    if (f->response.body.len > 0 && exchange_stream_ready(x)) {
        r->in_call = true; /* keeps @r if the caller has disconnected */
        exchange_stream_send(x, buf_slice(&f->response.body));
        r->in_call = false;
        buf_reset(&f->response.body);
    }
    if (r->exchange == NULL) {
        request_free(r);
    } else if (!f->response.complete) {
        tunnel_pause(f->tunnel, !exchange_stream_ready(x));
    } else if (exchange_stream_ready(x)) {
        r->exchange = NULL;
        exchange_stream_end(x);
        request_free(r);
    }
}

static void forward_begin_stream(struct forward *f)
{
    struct request *r = f->request;
    struct answer *answer = forward_answer_new(f);
    exchange_add_policy(r->loop, &answer->head, answer);
    audit_request(r->pub.server->audit, &r->pub, answer->status, SLICE_LIT(""));
    if (f->blocking) {
        exchange_set_waiting(r->exchange, false);
    }
    f->state = FORWARD_STREAMING;
    r->answered = true;
    r->stream_sent = forward_pump_response;
    r->in_call = true; /* keeps @r if the caller has disconnected */
    exchange_stream(r->exchange, buf_slice(&answer->head), f->response.keep_alive);
    r->in_call = false;
    answer_unref(answer);
    if (r->exchange == NULL) {
        request_free(r);
    } else {
        forward_pump_response(&r->pub);
    }
}

/* A server sends an endless response with "Connection: close". */
static bool forward_should_stream(const struct forward *f)
{
    const struct forward_response *response = &f->response;
    if (f->external != NULL && (f->external->collects || response->status != 200)) {
        return false;
    }
    return response->has_head && !f->request->spooling && f->request->pub.method != API_HEAD &&
           (response->body.len >= FORWARD_BUFFER_SIZE || !response->keep_alive);
}

static void on_forward_tunnel_data(void *owner, struct slice bytes)
{
    struct forward *f = owner;
    f->progress_ms = forward_now_ms(f);
    if (forward_response_feed(&f->response, bytes) != 0) {
        forward_fail(f, "The server sent a malformed response");
        return;
    }
    if (f->response.complete) {
        forward_release_tunnel(
            f, f->response.keep_alive && !f->request->spooling && tunnel_is_drained(f->tunnel));
    }
    if (f->state == FORWARD_STREAMING) {
        forward_pump_response(&f->request->pub);
    } else if (f->response.complete) {
        forward_complete(f);
    } else if (forward_should_stream(f)) {
        forward_begin_stream(f);
    }
}

/* ---- the request ---- */

/* Sends @out and the available part of the body. A read keeps its body for another attempt. */
static void forward_send(struct forward *f, struct buf *out)
{
    struct request *r = f->request;
    forward_request_body(buf_slice(&r->body), f->chunked, !r->spooling, out);
    if (request_spools(r)) {
        r->pub.body_len += r->body.len;
        buf_reset(&r->body);
    }
    if (out->len > 0 || !buf_ok(out)) {
        tunnel_write(f->tunnel, out);
    }
    buf_fini(out);
}

void forward_upload(struct request *r)
{
    struct forward *f = r->forward;
    if (f->tunnel != NULL) {
        struct buf out = BUF_INIT;
        f->progress_ms = forward_now_ms(f);
        forward_send(f, &out);
    }
    exchange_pause_body(r->exchange,
                        r->spooling && (f->tunnel == NULL || !tunnel_is_drained(f->tunnel)));
}

static void on_forward_tunnel_drained(void *owner)
{
    struct forward *f = owner;
    f->progress_ms = forward_now_ms(f);
    exchange_pause_body(f->request->exchange, false);
}

/* Returns the wait time that a delayed or repeated blocking query has left, or 0 to keep the
 * original one. Its caller has a timeout that is only a little longer. */
static uint64_t forward_remaining_wait_ms(const struct forward *f)
{
    const struct request *r = f->request;
    const uint64_t elapsed_ms = forward_now_ms(f) - f->started_ms;
    if (r->read.index == 0 || elapsed_ms < FORWARD_ATTEMPT_MS) {
        return 0;
    }
    const int64_t wait_ns = r->read.wait_ns > 0 ? r->read.wait_ns : r->pub.server->wait_default_ns;
    const uint64_t wait_ms = (uint64_t)wait_ns / 1000000;
    return wait_ms > elapsed_ms ? wait_ms - elapsed_ms : 1;
}

static void on_forward_tunnel_granted(struct tunnel_waiter *waiter, struct tunnel *tunnel)
{
    static const struct tunnel_events events = {.data = on_forward_tunnel_data,
                                                .drained = on_forward_tunnel_drained,
                                                .failed = on_forward_tunnel_failed};
    struct forward *f = container_of(waiter, struct forward, waiter);
    struct buf out = BUF_INIT;
    f->state = FORWARD_SENT;
    f->tunnel = tunnel;
    f->sent_ms = f->progress_ms = forward_now_ms(f);
    tunnel_own(tunnel, &events, f);
    const bool is_wan = forwarder_datacenter(f->forwarder) != NULL;
    if (f->external != NULL && !is_wan) {
        forward_request_external(f->request, f->external, forward_remaining_wait_ms(f), &out);
        tunnel_write(tunnel, &out);
        buf_fini(&out);
        return;
    }
    f->chunked = forward_request_head(f->request, f->external, forward_remaining_wait_ms(f), &out);
    forward_send(f, &out);
}

/* Returns true if @r occupies its tunnel until something changes. Sets r->read. */
static bool forward_is_blocking(struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    if (r->pub.method != API_GET || endpoint == NULL) {
        return false;
    }
    if (strcmp(endpoint->pattern, "/v1/x/feed") == 0) {
        return true;
    }
    if (endpoint->find == NULL || read_options_parse(r, &r->read) != NULL) {
        r->read.index = 0; /* the server reports invalid parameters */
    }
    return r->read.index > 0;
}

static bool forward_admit(const struct forwarder *forwarder,
                          struct request *r,
                          struct forward_external *external,
                          bool blocking)
{
    const unsigned blocking_max =
        r->pub.server->client != NULL ? FORWARD_BLOCKING_MAX : FORWARD_EXTERNAL_BLOCKING_MAX;
    if (r->loop->stopping) {
        forward_reject(r, external, 500, "The agent is shutting down");
    } else if (blocking && forwarder->n_blocking >= blocking_max) {
        forward_reject(r, external, 429,
                       "This agent forwards too many blocking queries. Watch a prefix instead of "
                       "single keys, or send the queries to a server");
    } else if (forwarder->pool.n_waiters >= FORWARD_QUEUE_MAX) {
        forward_reject(r, external, 429, "Too many requests wait for a server; try again later");
    } else {
        return true;
    }
    return false;
}

bool forward_start_with(struct forwarder *forwarder,
                        struct request *r,
                        struct forward_external *external)
{
    const bool blocking = forward_is_blocking(r);
    if (!forward_admit(forwarder, r, external, blocking)) {
        return false;
    }
    struct forward *f = api_alloc(&r->pub, sizeof *f);
    *f = (struct forward){.forwarder = forwarder,
                          .request = r,
                          .external = external,
                          .waiter.granted = on_forward_tunnel_granted,
                          .blocking = blocking};
    f->started_ms = f->progress_ms = forward_now_ms(f);
    list_init(&f->waiter.link);
    forward_response_init(&f->response);
    list_push(&forwarder->forwards, &f->link);
    forwarder->n_blocking += blocking ? 1 : 0;
    r->forward = f;
    api_at_end(&r->pub, on_forward_request_freed, f);
    if (forward_has_waited_enough(f)) {
        forward_fail_queued(f);
        return false;
    }
    if (r->pub.endpoint != NULL) {
        r->exchange->metric = measure_request(r->loop->measure, r->pub.endpoint, r->pub.method);
    }
    if (blocking) {
        exchange_set_waiting(r->exchange, true);
    }
    if (external != NULL && external->timeout_ms > 0) {
        forward_poll(f, external->timeout_ms);
    }
    forward_enqueue(f);
    return true;
}

bool forward_start(struct request *r)
{
    return forward_start_with(r->loop->forwarder, r, NULL);
}

/* ---- all requests of a loop ---- */

/* The server of an earlier control connection may be unreachable. A read moves to the current
 * server. A write or a stream cannot move, and continues while it makes progress. */
static bool forward_has_lost_server(const struct forward *f)
{
    if (f->tunnel == NULL || f->tunnel->generation == f->forwarder->pool.generation) {
        return false;
    }
    if (f->state == FORWARD_STREAMING && !exchange_stream_ready(f->request->exchange)) {
        return false; /* it waits for its caller */
    }
    const bool can_move =
        f->state == FORWARD_SENT && forward_is_read(f) && !f->forwarder->loop->stopping;
    return can_move || forwarder_is_cut_off(f->forwarder) ||
           forward_now_ms(f) - f->progress_ms >= forward_hold_ms(f);
}

static void forward_check(struct forward *f)
{
    const struct forwarder *forwarder = f->forwarder;
    if (f->state == FORWARD_SENT && f->response.complete) {
        return; /* it waits at the read barrier, or for forward_finish() */
    }
    if (forwarder->loop->stopping &&
        (f->blocking || f->state == FORWARD_QUEUED ||
         forward_now_ms(f) - forwarder->stopped_ms >= FORWARD_STOP_MS)) {
        forward_fail(f, "The agent is shutting down");
    } else if (f->state == FORWARD_QUEUED && forward_has_waited_enough(f)) {
        forward_fail_queued(f);
    } else if (forward_has_lost_server(f)) {
        on_forward_tunnel_failed(f);
    }
}

/* Failing one request may free or start others, so each is taken from a separate list. */
static void forwarder_check_all(struct forwarder *forwarder)
{
    struct list unchecked;
    struct list *link;
    list_init(&unchecked);
    list_splice(&unchecked, &forwarder->forwards);
    while ((link = list_pop(&unchecked)) != NULL) {
        list_push(&forwarder->forwards, link);
        forward_check(container_of(link, struct forward, link));
    }
}

/* Requests the next notice before it reads the status, so that no change is missed. */
static void forwarder_follow(struct forwarder *forwarder)
{
    struct api_loop *a = forwarder->loop;
    struct reg_client *client = a->server->client;
    (void)client->notify(client, &forwarder->notice, true); /* only canceling has a result */
    const struct reg_client_status status = client->status(client);
    a->moment.at_ms = UINT64_MAX;
    if (status.generation != forwarder->pool.generation) {
        forwarder->lost_ms = uv_now(a->uv);
        tunnel_pool_reset(&forwarder->pool, status.generation);
        forwarder_check_all(forwarder);
    }
    if (!status.connected) {
        read_client_wake_strict(a);
    }
}

static void on_forwarder_notice(struct reg_reply *notice)
{
    struct forwarder *forwarder = container_of(notice, struct forwarder, notice);
    if (forwarder->loop->stopping) {
        loop_release(forwarder->loop);
    } else {
        forwarder_follow(forwarder);
    }
}

struct forwarder *forwarder_new(struct api_loop *a, struct tunnel_source *source)
{
    struct forwarder *forwarder = calloc(1, sizeof *forwarder);
    if (forwarder == NULL) {
        return NULL;
    }
    forwarder->loop = a;
    forwarder->lost_ms = uv_now(a->uv);
    forwarder->notice = (struct reg_reply){.to = a->replies, .done = on_forwarder_notice};
    list_init(&forwarder->notice.link);
    list_init(&forwarder->forwards);
    tunnel_pool_init(&forwarder->pool, a, source);
    return forwarder;
}

void forwarder_start(struct forwarder *forwarder)
{
    forwarder_follow(forwarder);
}

void forwarder_reset(struct forwarder *forwarder, uint64_t generation)
{
    if (!forwarder->loop->stopping && generation != forwarder->pool.generation) {
        tunnel_pool_reset(&forwarder->pool, generation);
    }
}

void forwarder_tick(struct forwarder *forwarder)
{
    forwarder_check_all(forwarder);
    tunnel_pool_tick(&forwarder->pool);
}

void forwarder_stop(struct forwarder *forwarder)
{
    struct reg_client *client = forwarder->loop->server->client;
    if (client != NULL && !client->notify(client, &forwarder->notice, false)) {
        loop_retain(forwarder->loop); /* until the queued notice arrives */
    }
    forwarder->stopped_ms = uv_now(forwarder->loop->uv);
    tunnel_pool_reset(&forwarder->pool, 0);
    forwarder_check_all(forwarder);
}

bool forwarder_is_idle(const struct forwarder *forwarder)
{
    return list_empty(&forwarder->forwards) &&
           forwarder->pool.n_tunnels + forwarder->pool.n_opening == 0;
}

void forwarder_free(struct forwarder *forwarder)
{
    free(forwarder);
}
