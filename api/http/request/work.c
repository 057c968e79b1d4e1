/* Work that takes long, on a thread of its own: one thread for each, joined when its reply arrives.
 * Of what api_work() takes a few at a time are enough, since only an operator's requests need it.
 */
#include "api/http/request/work.h"

#include <assert.h>
#include <stdatomic.h>

#include "api/http/request/request.h"
#include "base/thread.h"

static atomic_uint working; /* of all loops */

static bool take_place(void)
{
    if (atomic_fetch_add(&working, 1) < API_WORKERS_MAX) {
        return true;
    }
    atomic_fetch_sub(&working, 1);
    return false;
}

bool api_worker_take(struct api_req *r)
{
    if (take_place()) {
        return true;
    }
    request_busy(r);
    return false;
}

void api_worker_leave(void)
{
    atomic_fetch_sub(&working, 1);
}

static void *run(void *arg)
{
    struct work *w = arg;
    w->run(w->arg);
    /* The loop drains its queue before it closes it, and frees @w from then on. */
    (void)queue_push_reply(w->reply.to, &w->reply.link);
    return NULL;
}

bool work_begin(struct work *w)
{
    list_init(&w->reply.link);
    return thread_start(&w->thread, NULL, run, w);
}

void work_end(struct work *w)
{
    int rc = pthread_join(w->thread, NULL);
    assert(rc == 0);
    (void)rc;
}

static void worked(struct request *r)
{
    r->job.done(&r->pub, r->job.work.arg);
}

static void on_worked(struct reg_reply *reply)
{
    struct request_job *job = container_of(reply, struct request_job, work.reply);
    work_end(&job->work);
    api_worker_leave();
    request_go_on(container_of(job, struct request, job), worked);
}

void api_work(struct api_req *pub,
              void (*work)(void *arg),
              void *arg,
              void (*done)(struct api_req *r, void *arg))
{
    struct request *r = request_of(pub);
    assert(r->pending == 0 && r->in_call);
    r->job = (struct request_job){
        .work = {.reply = {.to = r->loop->replies, .done = on_worked}, .run = work, .arg = arg},
        .done = done};
    if (!api_worker_take(pub)) {
        return;
    }
    r->pending = 1;
    if (!work_begin(&r->job.work)) {
        api_worker_leave();
        r->pending = 0;
        request_busy(pub);
    }
}
