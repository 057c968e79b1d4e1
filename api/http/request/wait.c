/* This is the only file that sets or clears the wait of a request, or decides to free one. */
#include "api/http/request/wait.h"

#include <assert.h>

#include "api/http/request/authorize.h"
#include "api/http/request/request.h"

void request_hold(struct request *r)
{
    r->holds++;
}

void request_release(struct request *r)
{
    assert(r->holds > 0);
    if (--r->holds == 0 && r->exchange == NULL && r->wait.type == NULL) {
        request_free(r);
    }
}

void request_close(struct request *r)
{
    request_hold(r);
    r->exchange = NULL;
    if (r->wait.type != NULL && r->wait.type->abandon != NULL) {
        r->wait.type->abandon(r);
    }
    request_cancel_wait(r);
    request_release(r);
}

void request_wait(struct request *r, const struct wait_type *type)
{
    assert(r->wait.type == NULL);
    r->wait.type = type;
    r->wait.began_ms = uv_now(r->loop->uv);
}

bool request_is_held(const struct request *r)
{
    const struct wait_type *type = r->wait.type;
    const bool is_upload = r->spooling && r->forward != NULL; /* its wait began with the body */
    return type != NULL && (type->cancel != NULL || type->abandon != NULL) && !is_upload &&
           uv_now(r->loop->uv) - r->wait.began_ms >= REG_STALL_MS;
}

void request_resume(struct request *r, int status)
{
    const struct wait_type *type = r->wait.type;
    assert(type != NULL);
    request_hold(r);
    r->wait.type = NULL;
    if (status != 0 && type->fail != NULL) {
        type->fail(r, status);
    } else if ((!type->needs_client || r->exchange != NULL) &&
               (!type->reauthorize || authorize_again(r))) {
        type->resume(r, status);
    }
    assert(r->exchange == NULL || r->wait.type != NULL); /* otherwise the client would hang */
    request_release(r);
}

void request_cancel_wait(struct request *r)
{
    const struct wait_type *type = r->wait.type;
    if (type != NULL && type->cancel != NULL) {
        r->wait.type = NULL;
        type->cancel(r);
    }
}

void request_continue(struct request *r, int status)
{
    (void)status;
    r->next(r);
}

void request_continue_call(struct request *r, int status)
{
    (void)status;
    r->then.call(&r->pub);
}

static void on_reply(struct reg_reply *reply)
{
    request_resume(container_of(reply, struct request, op.reply), 0);
}

struct reg_reply *request_prepare_reply(struct request *r)
{
    assert(r->wait.type == NULL);
    r->op.reply = (struct reg_reply){.to = r->loop->replies, .done = on_reply};
    list_init(&r->op.reply.link);
    return &r->op.reply;
}

bool request_queues_are_full(const struct api_loop *a)
{
    return a->n_queued >= REQUEST_QUEUED_MAX;
}

void request_enqueue(struct request *r, struct list *queue, const struct wait_type *type)
{
    assert(type->cancel == request_dequeue);
    request_wait(r, type);
    list_push(queue, &r->wait.link);
    r->loop->n_queued++;
}

void request_dequeue(struct request *r)
{
    list_remove(&r->wait.link);
    r->wait.is_at_barrier = false;
    r->loop->n_queued--;
}

void request_wake(struct request *r, int status)
{
    r->wait.status = status;
    r->wait.is_at_barrier = false;
    list_remove(&r->wait.link);
    list_push(&r->loop->ready, &r->wait.link);
}

void request_run_ready(struct api_loop *a)
{
    const uint64_t bytes_max = a->client_memory.bytes + client_memory_burst(&a->client_memory);
    for (int i = 0;
         i < LOOP_WAKES_PER_TURN && !list_empty(&a->ready) && a->client_memory.bytes <= bytes_max;
         i++) {
        struct request *r = container_of(a->ready.next, struct request, wait.link);
        request_dequeue(r);
        request_resume(r, r->wait.status);
    }
}
