/* The completions of asynchronous calls. A call attaches one to its task, and the loop's thread
 * delivers it exactly once. loop.h declares the functions for callers. */
#include <assert.h>

#include "client/fail.h"
#include "client/loop_private.h"

bool completion_is_due(const struct task *t)
{
    return t->completion.is_pending && (t->completion.is_ready || t->closing);
}

void completion_cancel(struct task *t)
{
    struct completion *c = &t->completion;
    if (c->cancel != NULL) {
        c->cancel(t);
    } else {
        t->closing = true;
    }
    c->result.code = fail(&c->result.error, ROLLCALL_ECANCELED, "the client is being freed");
    c->is_ready = true;
}

void completion_deliver(struct loop *l, struct task *t)
{
    const struct completion c = t->completion;
    t->completion.is_pending = false;
    if (t->closing) {
        loop_free_task(l, t);
    }
    if (c.done != NULL) {
        loop_callback_begin(l);
        c.done(c.arg, &c.result);
        loop_callback_end(l);
    }
    if (--l->n_pending == 0 && l->is_canceling) {
        (void)pthread_cond_broadcast(&l->changed);
    }
}

static int check_accepts_calls(const struct loop *l, struct rollcall_error *e)
{
    return l->is_canceling ? fail(e, ROLLCALL_ECANCELED, "the client is being freed") : 0;
}

int task_add_completion(struct task *t, rollcall_done_fn *done, void *arg, struct rollcall_error *e)
{
    const int rc = check_accepts_calls(t->loop, e);
    if (rc == 0) {
        assert(!t->completion.is_pending);
        t->completion = (struct completion){
            .cancel = t->completion.cancel, .is_pending = true, .done = done, .arg = arg};
        t->loop->n_pending++;
    }
    return rc;
}

int task_start_async(struct loop *l,
                     struct task *t,
                     rollcall_done_fn *done,
                     void *arg,
                     struct rollcall_error *e)
{
    (void)pthread_mutex_lock(&l->lock);
    int rc = check_accepts_calls(l, e);
    rc = rc == 0 ? loop_add_task(l, t, e) : rc;
    rc = rc == 0 ? task_add_completion(t, done, arg, e) : rc;
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

int task_close_async(struct task *t, rollcall_done_fn *done, void *arg, struct rollcall_error *e)
{
    struct loop *l = t->loop;
    int rc = loop_usable(l, false, e);
    if (rc != 0) {
        return rc;
    }
    (void)pthread_mutex_lock(&l->lock);
    rc = task_add_completion(t, done, arg, e);
    if (rc == 0) {
        t->closing = true;
        loop_wake(l);
    }
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

void loop_cancel_calls(struct loop *l)
{
    (void)pthread_mutex_lock(&l->lock);
    l->is_canceling = true;
    loop_wake(l);
    while (l->n_pending > 0) {
        (void)pthread_cond_wait(&l->changed, &l->lock);
    }
    (void)pthread_mutex_unlock(&l->lock);
}
