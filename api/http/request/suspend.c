/* A suspended request is resumed through the reply queue of its loop. */
#include <assert.h>

#include "api/http/endpoint.h"
#include "api/http/request/request.h"
#include "api/http/request/work.h"

struct suspension {
    void (*done)(struct api_req *r);
    void (*work)(void *arg); /* NULL if the request has no thread */
    void *arg;
};

static void continue_call(struct request *r)
{
    const struct suspension *s = r->job.work.arg;
    s->done(&r->pub);
}

static void on_resumed(struct reg_reply *reply)
{
    struct request_job *job = container_of(reply, struct request_job, work.reply);
    const struct suspension *s = job->work.arg;
    if (s->work != NULL) {
        work_end(&job->work);
    }
    request_go_on(container_of(job, struct request, job), continue_call);
}

static void run_work(void *arg)
{
    const struct suspension *s = arg;
    s->work(s->arg);
}

static void suspend(struct request *r, struct suspension how)
{
    assert(r->pending == 0);
    assert(r->in_call);
    struct suspension *s = api_alloc(&r->pub, sizeof *s);
    *s = how;
    r->job = (struct request_job){
        .work = {.reply = {.to = r->loop->replies, .done = on_resumed}, .run = run_work, .arg = s}};
    list_init(&r->job.work.reply.link);
    r->pending = 1;
}

void api_suspend(struct api_req *r, void (*done)(struct api_req *r))
{
    suspend(request_of(r), (struct suspension){.done = done});
}

void api_resume(struct api_req *r)
{
    struct reg_reply *reply = &request_of(r)->job.work.reply;
    (void)queue_push_reply(reply->to, &reply->link); /* the queue outlives pending requests */
}

bool api_suspend_for_thread(struct api_req *r,
                            void (*work)(void *arg),
                            void *arg,
                            void (*done)(struct api_req *r))
{
    struct request *request = request_of(r);
    suspend(request, (struct suspension){.done = done, .work = work, .arg = arg});
    if (!work_begin(&request->job.work)) {
        request->pending = 0;
        return false;
    }
    return true;
}
