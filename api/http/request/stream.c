/* A stream waits until it is complete or its client disconnects. It also holds its request, because
 * the handler may need the request's memory after a disconnect. */
#include <assert.h>

#include "api/http/request/authorize.h"

static void on_stream_complete(struct request *r, int status)
{
    struct exchange *x = r->exchange;
    (void)status;
    r->exchange = NULL;
    exchange_stream_end(x);
    request_release(r);
}

static void on_stream_closed(struct request *r)
{
    r->then.call(&r->pub);
}

static void response_stream(struct request *r,
                            struct answer *head,
                            bool ends,
                            api_call_fn sent,
                            api_call_fn closed)
{
    static const struct wait_type type = {.resume = on_stream_complete, .cancel = on_stream_closed};
    r->stream_sent = sent;
    r->then.call = closed;
    request_hold(r);
    request_wait(r, &type);
    buf_add_slice(&head->head, loop_policy_line(r->loop));
    request_begin_stream(r, head, ends);
}

void api_stream_begin(struct api_req *r,
                      const char *content_type,
                      api_call_fn sent,
                      api_call_fn closed)
{
    response_stream(request_of(r), response_new(200, content_type), false, sent, closed);
}

void api_stream_begin_at(struct api_req *r,
                         const char *content_type,
                         uint64_t index,
                         api_call_fn sent,
                         api_call_fn closed)
{
    struct request *request = request_of(r);
    struct answer *head = response_new(200, content_type);
    response_add_index(request, head, index);
    buf_add_slice(&head->head, loop_leader_lines(request->loop, head->stale));
    response_stream(request, head, true, sent, closed);
}

bool api_stream_ready(const struct api_req *r)
{
    const struct exchange *x = request_of(r)->exchange;
    return x != NULL && x->ops->stream_ready(x);
}

void api_stream_send(struct api_req *r, struct slice bytes)
{
    struct exchange *x = request_of(r)->exchange;
    if (bytes.len > 0) { /* an empty chunk would end the body */
        x->ops->stream_send(x, bytes);
    }
}

void api_stream_finish(struct api_req *r)
{
    request_resume(request_of(r), 0);
}

void api_stream_abort(struct api_req *r)
{
    exchange_abort(request_of(r)->exchange);
}

void api_stream_end(struct api_req *r)
{
    assert(request_of(r)->exchange == NULL);
    request_release(request_of(r));
}

void api_stream_each_second(struct api_req *r, api_call_fn tick)
{
    request_of(r)->stream_tick = tick;
}

void request_tick_stream(struct request *r)
{
    if (r->stream_sent == NULL || r->exchange == NULL) {
        return;
    }
    if (!authorize_holds(r)) {
        exchange_abort(r->exchange);
    } else if (r->stream_tick != NULL) {
        request_free_buffers(r); /* of the previous tick */
        r->stream_tick(&r->pub);
    }
}
