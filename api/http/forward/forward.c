/* The life of a forwarded request:
 *
 *     QUEUED ── a tunnel ──► SENT ── a long or endless response ──► STREAMING
 *        ▲                    │
 *        └── a read whose ────┘
 *            tunnel failed
 *
 * A short response is collected and then sent like a local one. The state is freed when the
 * wait of the request ends. Any call that responds to the caller does that, so such calls come
 * last.
 *
 * A read that waits is parked (parked_request.h). Each event first restores its request. */
#include "api/http/forward/forward.h"

#include <stdlib.h>

#include "api/http/conn/message.h"
#include "api/http/forward/forward_request.h"
#include "api/http/forward/last_response.h"
#include "api/http/forward/parked_request.h"
#include "api/http/read/read_client.h"
#include "api/http/read/read_options.h"
#include "base/log/rpc_metric.h"

enum {
    FORWARD_BUFFER_SIZE = 64 * 1024, /* a longer response is streamed */
    FORWARD_ATTEMPTS_MAX = 4,        /* in a row that each failed within FORWARD_ATTEMPT_MS */
    FORWARD_ATTEMPT_MS = 1000,
    FORWARD_LARGE_BODY_SIZE = 8 * 1024,
    FORWARD_LARGE_HEAD_SIZE = 64 * 1024, /* for such a head, a server may close the tunnel */
    FORWARD_UNPARKED_MAX = 128,          /* with more requests, short reads are parked too */
    FORWARD_POLL_MS = 5,
    FORWARD_TARGET_POLL_MS = 50,
    FORWARD_STOP_MS = 2000
};

enum forward_state { FORWARD_QUEUED, FORWARD_SENT, FORWARD_STREAMING };

struct forwarder {
    struct api_loop *loop;
    struct tunnel_pool pool;
    struct tunnel_source own_server; /* of a client agent */
    struct list forwards;
    unsigned n_forwards;
    struct reg_reply notice; /* of a change of the connection */
    uint64_t lost_ms;        /* since when there has been no control connection */
    uint64_t stopped_ms;
    /* Of forwarder_poll_target(): */
    uv_timer_t *timer;
    uint64_t enqueued_ms; /* of the latest request */
    uint64_t checked_generation;
};

struct forward {
    struct list link;
    struct forwarder *forwarder;
    struct request *request; /* NULL while it is parked */
    struct parked_request parked;
    struct forward_external *external; /* NULL: the response is only passed on */
    enum forward_state state;
    struct tunnel_call call;
    size_t counted; /* bytes of the response in the loop's client memory */
    uint64_t index; /* of a blocking query; else 0 */
    uint64_t started_ms;
    uint64_t sent_ms;
    uint64_t progress_ms; /* when it was queued, or bytes last moved */
    unsigned quick_failures;
    bool is_read;
    bool keeps_last;      /* last_response.h applies */
    uint64_t permissions; /* with keeps_last, of the caller at the start */
    bool chunked;         /* the request's body */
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
    return reg_hold_limit_ms(f->forwarder->loop->server->hold_ms);
}

/* Returns NULL unless the requests go to another datacenter. */
static const struct reg_datacenter *forwarder_datacenter(const struct forwarder *forwarder)
{
    const struct tunnel_source *source = forwarder->pool.source;
    return source->federation != NULL ? &source->datacenter : NULL;
}

static bool forwarder_is_cut_off(const struct forwarder *forwarder)
{
    return forwarder_datacenter(forwarder) != NULL && forwarder->pool.generation == 0 &&
           !forwarder->loop->stopping;
}

static bool forward_is_watch(const struct forward *f)
{
    return f->call.kind == TUNNEL_WATCH;
}

/* A loop that exceeds its client memory closes the connections of callers that do not read. */
static void forward_count_memory(struct forward *f)
{
    struct client_memory *memory = &f->forwarder->loop->client_memory;
    memory->bytes -= f->counted;
    f->counted = f->call.response.http.body.cap;
    memory->bytes += f->counted;
}

/* Gives up the tunnel and the response. */
static void forward_end_attempt(struct forward *f)
{
    tunnel_pool_release(&f->forwarder->pool, &f->call);
    forward_response_fini(&f->call.response);
    forward_response_init(&f->call.response);
    forward_count_memory(f);
}

static void on_forward_timer_closed(uv_handle_t *timer)
{
    loop_release(timer->data);
    free(timer);
}

static void forward_free(struct forward *f)
{
    list_remove(&f->link);
    f->forwarder->n_forwards--;
    forward_end_attempt(f);
    if (f->timer != NULL) {
        f->timer->data = f->forwarder->loop;
        uv_close((uv_handle_t *)f->timer, on_forward_timer_closed);
    }
    free(f);
}

static void forward_end(struct request *r)
{
    if (r->forward != NULL) { /* otherwise it has been parked */
        forward_free(r->forward);
        r->forward = NULL;
    }
}

void forward_cancel(struct request *r)
{
    if (forward_is_watch(r->forward)) {
        r->exchange->ops->waits(r->exchange, false);
    }
    request_cancel_wait(r);
}

/* ---- parking ---- */

static void on_forward_finished(struct request *r, int status);

static void forward_bind(struct forward *f, struct request *r)
{
    static const struct wait_type type = {.resume = on_forward_finished, .cancel = forward_end};
    f->request = r;
    r->forward = f;
    request_wait(r, &type);
}

void forward_cancel_parked(struct exchange *x)
{
    if (x->parked != NULL) {
        struct forward *f = container_of(x->parked, struct forward, parked);
        parked_request_drop(&f->parked);
        forward_free(f);
    }
}

static void forward_park(struct forward *f)
{
    struct request *r = f->request;
    const bool saves_memory =
        forward_is_watch(f) || f->forwarder->n_forwards > FORWARD_UNPARKED_MAX;
    if (r != NULL && saves_memory && f->external == NULL && parked_request_store(&f->parked, r)) {
        f->request = NULL;
        r->forward = NULL;
        request_close(r);
    }
}

static struct request *forward_unpark(struct forward *f)
{
    if (f->request == NULL) {
        forward_bind(f, parked_request_restore(&f->parked));
        if (f->index > 0) {
            (void)read_options_parse(f->request, &f->request->read); /* it succeeded before */
        }
    }
    return f->request;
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
    struct answer *answer =
        r->pub.endpoint == NULL ? response_plain(status, text) : response_failure(r, status, text);
    if (status == 429) {
        buf_add_str(&answer->head, "Retry-After: 1\r\n");
    }
    request_respond(r, answer);
}

/* Returns false if no earlier response can replace an error. */
static bool forward_respond_with_last(struct forward *f)
{
    struct answer *last = f->keeps_last ? last_response_find(forward_unpark(f), f->index) : NULL;
    if (last != NULL) {
        request_respond(f->request, last);
    }
    return last != NULL;
}

static void forward_fail(struct forward *f, const char *text)
{
    struct request *r = forward_unpark(f);
    rpc_metric_count_failure();
    if (f->state == FORWARD_STREAMING) {
        exchange_abort(r->exchange);
    } else if (!forward_respond_with_last(f)) {
        forward_reject(r, f->external, 500, text);
    }
}

static void forward_fail_queued(struct forward *f)
{
    const struct tunnel_pool *pool = &f->forwarder->pool;
    const struct reg_datacenter *datacenter = forwarder_datacenter(f->forwarder);
    const char *failure = pool->failure.text[0] != '\0' ? pool->failure.text : "the server is busy";
    if (pool->generation == 0 && datacenter == NULL) {
        forward_fail(f, request_explain_outage(forward_unpark(f)));
        return;
    }
    struct buf *text = api_buf(&forward_unpark(f)->pub);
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
    const bool outage = f->is_read && forwarder->pool.generation == 0;
    const uint64_t since_ms =
        outage && forwarder->lost_ms < f->progress_ms ? forwarder->lost_ms : f->progress_ms;
    return forwarder_is_cut_off(forwarder) || forward_now_ms(f) - since_ms >= forward_hold_ms(f);
}

static void forwarder_poll_target(struct forwarder *forwarder);

static void forward_enqueue(struct forward *f)
{
    f->state = FORWARD_QUEUED;
    f->progress_ms = forward_now_ms(f);
    forwarder_poll_target(f->forwarder);
    tunnel_pool_acquire(&f->forwarder->pool, &f->call);
    forward_park(f);
}

static void on_forward_call_failed(struct tunnel_call *call, int status)
{
    struct forward *f = container_of(call, struct forward, call);
    const bool quick = forward_now_ms(f) - f->sent_ms < FORWARD_ATTEMPT_MS;
    f->quick_failures = quick || status == E_BUSY ? f->quick_failures + 1 : 0;
    forward_end_attempt(f);
    if (status == E_PROTO) {
        forward_fail(f, "The server sent a malformed response");
    } else if (status == E_BUSY && f->quick_failures >= FORWARD_ATTEMPTS_MAX) {
        rpc_metric_count_failure();
        forward_reject(forward_unpark(f), f->external, 429,
                       "The server has reached its limit of forwarded requests; try again later");
    } else if (status != E_BUSY && !f->is_read) {
        forward_fail(f,
                     "The connection to the server was lost after the request was sent. The write "
                     "may have been applied");
    } else if (f->state == FORWARD_STREAMING || f->quick_failures >= FORWARD_ATTEMPTS_MAX ||
               f->forwarder->loop->stopping) {
        forward_fail(f, "The connection to the server was lost; repeat the request");
    } else if (forwarder_is_cut_off(f->forwarder)) {
        forward_fail_queued(f);
    } else {
        forward_enqueue(f);
    }
}

/* ---- the response ---- */

static struct answer *forward_answer_new(const struct forward *f)
{
    struct answer *answer = must(answer_new());
    answer->status = f->call.response.http.status;
    answer->routed = f->call.response.routed;
    answer->gzip_tried = true; /* the server has compressed the body if the caller accepts that */
    answer_status_line(&answer->head, 1, answer->status);
    buf_add_slice(&answer->head, buf_slice(&f->call.response.headers));
    return answer;
}

static void on_forward_cache_updated(struct request *r, int status)
{
    (void)status; /* the write has succeeded in any case */
    request_respond(r, answer_ref(r->op.answer));
}

static void forward_unref_answer(void *answer)
{
    answer_unref(answer);
}

/* DNS queries and stale reads skip the read barrier. A catalog write therefore passes it before it
 * responds, so that the caller finds its change in this agent's cache. */
static void on_forward_finished(struct request *r, int status)
{
    static const struct wait_type barrier = {.resume = on_forward_cache_updated,
                                             .cancel = request_dequeue};
    struct answer *answer = forward_answer_new(r->forward);
    (void)status;
    answer->body = r->forward->call.response.http.body;
    r->forward->call.response.http.body = (struct buf)BUF_INIT;
    forward_end(r);
    if (r->pub.server->client != NULL && r->pub.method == API_PUT && answer->status == 200 &&
        r->pub.endpoint != NULL && slice_starts(r->pub.path, SLICE_LIT("/v1/catalog/"))) {
        r->op.answer = answer;
        api_at_end(&r->pub, forward_unref_answer, answer);
        read_barrier_wait(r, false, &barrier);
    } else {
        request_respond(r, answer);
    }
}

void forward_finish(struct request *r)
{
    request_resume(r, 0);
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
    } else if (forward_now_ms(f) < f->deadline_ms && !f->is_ready(f->external)) {
        forward_poll(f, FORWARD_POLL_MS);
    } else if (f->external->on_waited != NULL) {
        f->external->on_waited(f->external);
    } else {
        forward_finish(f->request);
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

static void forward_complete(struct forward *f)
{
    struct request *r = f->request;
    if (f->call.response.http.status >= 500) {
        rpc_metric_count_failure();
    }
    if (f->external != NULL) {
        f->external->on_response(f->external, &f->call.response);
        return;
    }
    if (f->call.response.http.status >= 500 && forward_respond_with_last(f)) {
        return;
    }
    if (f->keeps_last && f->call.response.http.status < 429) {
        last_response_store(r, f->permissions, &f->call.response);
    }
    forward_finish(r);
}

/* Passes the collected bytes on, and reads from the server only while the caller keeps up. */
static void forward_pump_response(struct api_req *pub)
{
    struct request *r = request_of(pub);
    struct forward *f = r->forward;
    f->progress_ms = forward_now_ms(f);
    request_hold(r); /* sending can reveal a disconnect, which frees @f */
    if (f->call.response.http.body.len > 0 && api_stream_ready(pub)) {
        struct buf body = f->call.response.http.body;
        f->call.response.http.body = (struct buf){.max = FORWARD_BODY_MAX};
        forward_count_memory(f);
        api_stream_send(pub, buf_slice(&body));
        buf_fini(&body);
    }
    if (r->exchange != NULL && !f->call.response.http.complete) {
        tunnel_pause(&f->call, !api_stream_ready(pub));
    } else if (r->exchange != NULL && api_stream_ready(pub)) {
        exchange_stream_end(r->exchange);
        request_close(r);
    }
    request_release(r);
}

static void forward_begin_stream(struct forward *f)
{
    struct request *r = f->request;
    struct answer *answer = forward_answer_new(f);
    exchange_add_policy(r->loop, &answer->head, answer);
    if (forward_is_watch(f)) {
        r->exchange->ops->waits(r->exchange, false);
    }
    if (f->keeps_last) {
        last_response_store(r, f->permissions, &f->call.response);
    }
    f->state = FORWARD_STREAMING;
    r->stream_sent = forward_pump_response;
    request_hold(r);
    request_begin_stream(r, answer, f->call.response.http.keep_alive);
    if (r->exchange != NULL) {
        forward_pump_response(&r->pub);
    }
    request_release(r);
}

static bool forward_should_stream(const struct forward *f)
{
    const struct forward_response *response = &f->call.response;
    if (f->external != NULL && (f->external->collects || response->http.status != 200)) {
        return false;
    }
    const size_t collected_max = f->keeps_last ? LAST_RESPONSE_SIZE_MAX : FORWARD_BUFFER_SIZE;
    return response->http.has_head && !f->request->spooling && f->request->pub.method != API_HEAD &&
           (response->http.body.len >= collected_max || !response->http.keep_alive);
}

/* A stopping server fails the reads that it cannot finish, such as those that it has forwarded to
 * another datacenter. Its GOAWAY precedes the end of these responses. */
static bool forward_was_failed_by_stop(const struct forward *f)
{
    const struct http_response *response = &f->call.response.http;
    return f->is_read && f->state == FORWARD_SENT && response->complete &&
           response->status == 500 && !tunnel_is_usable(f->call.tunnel);
}

static void on_forward_call_received(struct tunnel_call *call)
{
    struct forward *f = container_of(call, struct forward, call);
    if (forward_was_failed_by_stop(f)) {
        on_forward_call_failed(call, E_CONN);
        return;
    }
    struct request *r = forward_unpark(f);
    f->progress_ms = forward_now_ms(f);
    forward_count_memory(f);
    if (call->response.http.complete) {
        tunnel_pool_release(&f->forwarder->pool, call);
    }
    if (f->state == FORWARD_STREAMING) {
        forward_pump_response(&r->pub);
    } else if (f->call.response.http.complete) {
        forward_complete(f);
    } else if (forward_should_stream(f)) {
        forward_begin_stream(f);
    } else {
        forward_park(f); /* a server sends the heads of many responses before their bodies */
    }
}

/* ---- the request ---- */

/* Sends @out and the available part of the body. A read keeps its body for another attempt. */
static void forward_send(struct forward *f, struct buf *out)
{
    struct request *r = f->request;
    tunnel_send(
        &f->call, out,
        (struct tunnel_body){
            .bytes = buf_slice(&r->body), .is_chunked = f->chunked, .has_more = r->spooling});
    if (request_is_upload(r)) {
        r->pub.body_len += r->body.len;
        buf_reset(&r->body);
    }
}

void forward_upload(struct request *r)
{
    struct forward *f = r->forward;
    if (f->call.tunnel != NULL) {
        struct buf out = BUF_INIT;
        f->progress_ms = forward_now_ms(f);
        forward_send(f, &out);
    }
    exchange_pause_body(
        r->exchange, r->spooling && (f->call.tunnel == NULL || !tunnel_is_drained(f->call.tunnel)));
}

static void on_forward_call_drained(struct tunnel_call *call)
{
    struct forward *f = container_of(call, struct forward, call);
    f->progress_ms = forward_now_ms(f);
    exchange_pause_body(forward_unpark(f)->exchange, false);
}

/* Returns the wait time that a delayed or repeated blocking query has left, or 0 to keep the
 * original one. Its caller has a timeout that is only a little longer. */
static uint64_t forward_remaining_wait_ms(const struct forward *f)
{
    const struct request *r = f->request;
    const uint64_t elapsed_ms = forward_now_ms(f) - f->started_ms;
    if (f->external != NULL && f->external->wait_ms > 0) {
        return f->external->wait_ms;
    }
    if (r->read.index == 0 || elapsed_ms < FORWARD_ATTEMPT_MS) {
        return 0;
    }
    const int64_t wait_ns =
        r->read.wait_ns > 0 ? r->read.wait_ns : r->pub.server->settings.wait_default_ns;
    const uint64_t wait_ms = (uint64_t)wait_ns / 1000000;
    return wait_ms > elapsed_ms ? wait_ms - elapsed_ms : 1;
}

static void on_forward_call_granted(struct tunnel_call *call)
{
    struct forward *f = container_of(call, struct forward, call);
    struct request *r = forward_unpark(f);
    struct buf out = BUF_INIT;
    f->state = FORWARD_SENT;
    f->sent_ms = f->progress_ms = forward_now_ms(f);
    if (f->external != NULL && forwarder_datacenter(f->forwarder) == NULL) {
        forward_request_external(r, f->external, forward_remaining_wait_ms(f), &out);
        tunnel_send(call, &out, (struct tunnel_body){0});
        return;
    }
    f->chunked = forward_request_head(r, f->external, forward_remaining_wait_ms(f), &out);
    forward_send(f, &out);
    forward_park(f);
}

/* Also sets r->read for a blocking query. */
static enum tunnel_call_kind forward_classify(struct request *r, bool is_read)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    if (r->pub.method == API_GET && endpoint != NULL) {
        if (endpoint->find == NULL || read_options_parse(r, &r->read) != NULL) {
            r->read.index = 0; /* the server reports invalid parameters */
        }
        if (r->read.index > 0 || strcmp(endpoint->pattern, "/v1/x/feed") == 0) {
            return TUNNEL_WATCH;
        }
    }
    if ((endpoint != NULL && (endpoint->flags & API_SPOOL) != 0) ||
        r->head_bytes > FORWARD_LARGE_HEAD_SIZE) {
        return TUNNEL_TRANSFER;
    }
    if (is_read) {
        return TUNNEL_READ;
    }
    return r->body.len > FORWARD_LARGE_BODY_SIZE ? TUNNEL_LARGE_WRITE : TUNNEL_WRITE;
}

static bool forward_admit(const struct forwarder *forwarder,
                          struct request *r,
                          struct forward_external *external,
                          enum tunnel_call_kind kind)
{
    if (r->loop->stopping) {
        forward_reject(r, external, 500, "The agent is shutting down");
    } else if (!tunnel_pool_is_full(&forwarder->pool, kind)) {
        return true;
    } else if (kind != TUNNEL_WATCH) {
        forward_reject(r, external, 429, "Too many requests wait for a server; try again later");
    } else {
        forward_reject(r, external, 429,
                       "This agent forwards too many blocking queries. Watch a prefix instead of "
                       "single keys, or send the queries to a server");
    }
    return false;
}

bool forward_start_with(struct forwarder *forwarder,
                        struct request *r,
                        struct forward_external *external)
{
    static const struct tunnel_call_events events = {.granted = on_forward_call_granted,
                                                     .received = on_forward_call_received,
                                                     .drained = on_forward_call_drained,
                                                     .failed = on_forward_call_failed};
    const bool is_probe = external != NULL && external->probe.len > 0;
    const bool is_read = is_probe || (r->pub.method & (API_GET | API_HEAD)) != 0;
    enum tunnel_call_kind kind = is_probe ? TUNNEL_READ : forward_classify(r, is_read);
    if (kind == TUNNEL_WATCH && external != NULL && external->wait_ms == 1) {
        kind = TUNNEL_READ;
    }
    if (!forward_admit(forwarder, r, external, kind)) {
        return false;
    }
    struct forward *f = must(malloc(sizeof *f));
    *f = (struct forward){.forwarder = forwarder,
                          .external = external,
                          .call = {.events = &events, .kind = kind},
                          .index = r->read.index,
                          .is_read = is_read,
                          .keeps_last = !is_probe && last_response_applies(r)};
    f->permissions = f->keeps_last ? last_response_permissions(r) : 0;
    f->started_ms = f->progress_ms = forward_now_ms(f);
    list_init(&f->call.link);
    forward_response_init(&f->call.response);
    list_push(&forwarder->forwards, &f->link);
    forwarder->n_forwards++;
    forward_bind(f, r);
    if (loop_is_disconnected(r->loop) && forward_respond_with_last(f)) {
        return false;
    }
    rpc_metric_count_request();
    if (forward_has_waited_enough(f)) {
        forward_fail_queued(f);
        return false;
    }
    if (r->pub.endpoint != NULL) {
        r->exchange->metric = measure_request(r->loop->measure, r->pub.endpoint, r->pub.method);
    }
    if (kind == TUNNEL_WATCH) {
        r->exchange->ops->waits(r->exchange, true);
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
    if (f->call.tunnel == NULL || f->call.tunnel->generation == f->forwarder->pool.generation) {
        return false;
    }
    if (f->state == FORWARD_STREAMING && !api_stream_ready(&f->request->pub)) {
        return false; /* it waits for its caller */
    }
    const bool can_move = f->state == FORWARD_SENT && f->is_read && !f->forwarder->loop->stopping;
    return can_move || forwarder_is_cut_off(f->forwarder) ||
           forward_now_ms(f) - f->progress_ms >= forward_hold_ms(f) + TUNNEL_SILENCE_MS;
}

static void forward_check(struct forward *f)
{
    const struct forwarder *forwarder = f->forwarder;
    if (f->state == FORWARD_SENT && f->call.response.http.complete) {
        return; /* it waits for forward_finish() */
    }
    if (forwarder->loop->stopping &&
        (forward_is_watch(f) || f->state == FORWARD_QUEUED ||
         forward_now_ms(f) - forwarder->stopped_ms >= FORWARD_STOP_MS)) {
        forward_fail(f, "The agent is shutting down");
    } else if (f->state == FORWARD_QUEUED && forward_has_waited_enough(f)) {
        forward_fail_queued(f);
    } else if (forward_has_lost_server(f)) {
        on_forward_call_failed(&f->call, E_CONN);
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

static void on_forwarder_timer(uv_timer_t *timer)
{
    struct forwarder *forwarder = timer->data;
    struct api_loop *a = forwarder->loop;
    forwarder_reset(forwarder, tunnel_source_generation(forwarder->pool.source));
    if (forwarder->checked_generation != forwarder->pool.generation) {
        forwarder->checked_generation = forwarder->pool.generation;
        forwarder_check_all(forwarder);
    }
    if (a->stopping || list_empty(&forwarder->forwards) ||
        uv_now(a->uv) - forwarder->enqueued_ms >= FORWARD_ATTEMPT_MS) {
        forwarder->timer = NULL;
        timer->data = a;
        uv_close((uv_handle_t *)timer, on_forward_timer_closed);
    }
}

/* The federation sends no notice when it chooses another server of a datacenter. A recent request
 * must not wait until the next tick for that change. */
static void forwarder_poll_target(struct forwarder *forwarder)
{
    forwarder->enqueued_ms = uv_now(forwarder->loop->uv);
    if (forwarder->timer != NULL || forwarder_datacenter(forwarder) == NULL) {
        return;
    }
    forwarder->timer = must(malloc(sizeof *forwarder->timer));
    (void)uv_timer_init(forwarder->loop->uv, forwarder->timer); /* neither call can fail */
    (void)uv_timer_start(forwarder->timer, on_forwarder_timer, FORWARD_TARGET_POLL_MS,
                         FORWARD_TARGET_POLL_MS);
    forwarder->timer->data = forwarder;
    loop_retain(forwarder->loop);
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
    forwarder->own_server.client = a->server->client;
    tunnel_pool_init(&forwarder->pool, a, source != NULL ? source : &forwarder->own_server);
    return forwarder;
}

void forwarder_start(struct forwarder *forwarder)
{
    forwarder_follow(forwarder);
}

void forwarder_reset(struct forwarder *forwarder, uint64_t generation)
{
    tunnel_pool_follow(&forwarder->pool, generation);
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
    return list_empty(&forwarder->forwards) && forwarder->timer == NULL &&
           forwarder->pool.n_tunnels + forwarder->pool.n_opening == 0;
}

void forwarder_free(struct forwarder *forwarder)
{
    free(forwarder);
}
