/* Opening a mailbox cannot fail: all async handles of a loop share one descriptor, which
 * uv_loop_init() has already created. */
#include "base/mailbox.h"

#include <assert.h>

#include "base/list.h"
#include "base/thread.h"

void mailbox_open(struct mailbox *mailbox, uv_loop_t *loop, uv_async_cb on_wake)
{
    const int rc = uv_async_init(loop, &mailbox->handle, on_wake);
    assert(rc == 0);
    atomic_init(&mailbox->closed, false);
}

void mailbox_close(struct mailbox *mailbox, uv_close_cb on_closed)
{
    atomic_store(&mailbox->closed, true);
    uv_close((uv_handle_t *)&mailbox->handle, on_closed);
}

void mailbox_wake(void *mailbox)
{
    struct mailbox *self = mailbox;
    if (!atomic_load(&self->closed)) {
        (void)uv_async_send(&self->handle); /* it cannot fail */
    }
}

static _Thread_local struct wake_batch *thread_batch;

static void wake_batch_flush(uv_prepare_t *handle)
{
    thread_batch = container_of(handle, struct wake_batch, handle);
    if (thread_batch->pending != NULL) {
        mailbox_wake(thread_batch->pending);
        thread_batch->pending = NULL;
    }
}

void wake_batch_open(struct wake_batch *batch, uv_loop_t *loop)
{
    batch->pending = NULL;
    (void)uv_prepare_init(loop, &batch->handle); /* neither call can fail */
    (void)uv_prepare_start(&batch->handle, wake_batch_flush);
}

void wake_batch_close(struct wake_batch *batch)
{
    wake_batch_flush(&batch->handle);
    thread_batch = NULL;
    uv_close((uv_handle_t *)&batch->handle, NULL);
}

void mailbox_wake_in_batch(struct mailbox *mailbox)
{
    if (thread_batch == NULL ||
        (thread_batch->pending != NULL && thread_batch->pending != mailbox)) {
        mailbox_wake(mailbox);
    } else {
        thread_batch->pending = mailbox;
    }
}

static void *loop_thread_run(void *arg)
{
    struct loop_thread *thread = arg;
    owner_take(&thread->owner);
    (void)uv_run(&thread->loop, UV_RUN_DEFAULT); /* it returns when all handles are closed */
    return NULL;
}

bool loop_thread_init(struct loop_thread *thread, uv_async_cb on_wake)
{
    if (uv_loop_init(&thread->loop) != 0) {
        return false;
    }
    mailbox_open(&thread->mailbox, &thread->loop, on_wake);
    return true;
}

bool loop_thread_start(struct loop_thread *thread, const char *name)
{
    thread->started = true; /* the new thread may read it */
    if (!thread_start(&thread->id, name, loop_thread_run, thread)) {
        thread->started = false;
    }
    return thread->started;
}

void loop_thread_join(struct loop_thread *thread)
{
    if (thread->started) {
        (void)pthread_join(thread->id, NULL); /* the thread is joinable */
        thread->started = false;
    } else {
        (void)loop_thread_run(thread);
    }
}

bool loop_thread_fini(struct loop_thread *thread)
{
    return uv_loop_close(&thread->loop) == 0;
}
