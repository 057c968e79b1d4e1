/* Wakes a libuv loop from other threads, and runs a loop on a thread of its own.
 *
 * Any number of queues can deliver to one mailbox: queue_init(&q, max, mailbox_wake, &mailbox). The
 * mailbox's callback then empties them. Several wake-ups may result in a single call. */
#ifndef BASE_MAILBOX_H_
#define BASE_MAILBOX_H_

#include <stdatomic.h>
#include <uv.h>

#include "base/owner.h"

struct mailbox {
    uv_async_t handle; /* the callbacks find their object with container_of() */
    atomic_bool closed;
};

/* Call these two on the loop's thread, or before the loop runs. @on_closed may be NULL. */
void mailbox_open(struct mailbox *mailbox, uv_loop_t *loop, uv_async_cb on_wake);
void mailbox_close(struct mailbox *mailbox, uv_close_cb on_closed);
/* Requests a call of on_wake() from any thread. It does nothing after mailbox_close(). */
void mailbox_wake(void *mailbox);

/* Postpones a wake-up until a loop has handled its current events, so that the receiver gets their
 * requests together. Only the loop's thread uses it. */
struct wake_batch {
    uv_prepare_t handle;
    struct mailbox *pending;
};

/* Call it before the loop starts other prepare handles, so that libuv runs it after them. */
void wake_batch_open(struct wake_batch *batch, uv_loop_t *loop);
void wake_batch_close(struct wake_batch *batch);
/* Works like mailbox_wake(), but uses the batch of the calling thread if it has one. @mailbox must
 * outlive that batch, and the caller must not block until the receiver replies. */
void mailbox_wake_in_batch(struct mailbox *mailbox);

/* A loop with a mailbox. Its thread ends when all handles are closed, including the mailbox. */
struct loop_thread {
    uv_loop_t loop;
    struct mailbox mailbox;
    struct owner owner; /* the thread that runs the loop */
    bool started;       /* true from loop_thread_start() to the end of loop_thread_join() */
    pthread_t id;
};

/* Prepares a zeroed @thread. Returns false if the system cannot create a loop. */
bool loop_thread_init(struct loop_thread *thread, uv_async_cb on_wake);
/* Returns false and sets errno if the system cannot create a thread. */
bool loop_thread_start(struct loop_thread *thread, const char *name);
/* Waits for the end of the loop. If no thread was started, the caller runs the loop. */
void loop_thread_join(struct loop_thread *thread);
/* Releases the loop after loop_thread_join(). Returns false if a handle was left open. */
bool loop_thread_fini(struct loop_thread *thread);

#endif
