/* Opening a mailbox cannot fail: all async handles of a loop share one descriptor, which
 * uv_loop_init() has already created. */
#include "base/mailbox.h"

#include <assert.h>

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
