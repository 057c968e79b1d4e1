/* Requests that another thread resumes. Each piece of work has its own thread, because such
 * requests are rare. These waits outlive the client. */
#include "api/http/request/work.h"

#include <assert.h>

#include "api/http/request/request.h"
#include "base/thread.h"

static_assert(offsetof(struct work, reply) == 0, "see request.op");

static atomic_uint used_slots; /* of all loops */

static void *work_run(void *arg)
{
    struct work *w = arg;
    w->run(w->arg);
    /* The loop drains its queue before it closes it, and may free @w from here on. */
    (void)queue_push_reply(w->reply.to, &w->reply.link);
    return NULL;
}

bool work_begin(struct work *w)
{
    list_init(&w->reply.link);
    return thread_start(&w->thread, NULL, work_run, w);
}

void work_end(struct work *w)
{
    const int rc = pthread_join(w->thread, NULL);
    assert(rc == 0);
}

/* Makes @r wait for a new thread. Returns false if the thread cannot be started. */
static bool work_await(struct request *r,
                       const struct wait_type *type,
                       void (*run)(void *arg),
                       void *arg)
{
    r->op.work = (struct work){.run = run, .arg = arg};
    (void)request_prepare_reply(r);
    if (!work_begin(&r->op.work)) {
        return false;
    }
    request_wait(r, type);
    return true;
}

/* ---- Work that uses a slot ---- */

bool api_worker_acquire(struct api_req *r)
{
    if (atomic_fetch_add(&used_slots, 1) < API_WORKERS_MAX) {
        return true;
    }
    api_worker_release();
    request_reject_busy(request_of(r));
    return false;
}

void api_worker_release(void)
{
    atomic_fetch_sub(&used_slots, 1);
}

static void on_work_done(struct request *r, int status)
{
    (void)status;
    work_end(&r->op.work);
    api_worker_release();
    r->then.worked(&r->pub, r->op.work.arg);
}

void api_work(struct api_req *r,
              void (*work)(void *arg),
              void *arg,
              void (*done)(struct api_req *r, void *arg))
{
    static const struct wait_type type = {.resume = on_work_done};
    request_of(r)->then.worked = done;
    if (api_worker_acquire(r) && !work_await(request_of(r), &type, work, arg)) {
        api_worker_release();
        request_reject_busy(request_of(r));
    }
}

/* ---- Suspended calls ---- */

static void on_thread_done(struct request *r, int status)
{
    work_end(&r->op.work);
    request_continue_call(r, status);
}

bool api_suspend_for_thread(struct api_req *r, void (*work)(void *arg), void *arg, api_call_fn done)
{
    static const struct wait_type type = {.resume = on_thread_done};
    request_of(r)->then.call = done;
    return work_await(request_of(r), &type, work, arg);
}

void api_suspend(struct api_req *r, api_call_fn done)
{
    static const struct wait_type type = {.resume = request_continue_call};
    request_of(r)->then.call = done;
    (void)request_prepare_reply(request_of(r));
    request_wait(request_of(r), &type);
}

void api_resume(struct api_req *r)
{
    struct reg_reply *reply = &request_of(r)->op.reply;
    (void)queue_push_reply(reply->to, &reply->link); /* the queue outlives waiting requests */
}

struct queue *api_reply_queue(const struct api_req *r)
{
    return request_of(r)->loop->replies;
}
