/* The waits and the lifetime of a request. Only the thread of its loop calls these functions.
 *
 * A request has at most one wait. request_wait() begins it, and request_resume() ends it. If its
 * type has `cancel`, a response or a disconnect ends it too. A request is freed as soon as it has
 * no exchange, no wait and no hold. Any function that responds can therefore free it, unless the
 * caller holds it. */
#ifndef API_HTTP_REQUEST_WAIT_H_
#define API_HTTP_REQUEST_WAIT_H_

#include <stdbool.h>

struct api_loop;
struct list;
struct reg_reply;
struct request;

struct wait_type {
    /* Continues the request, which is held meanwhile. It must respond or wait again. */
    void (*resume)(struct request *r, int status);
    /* Optional: runs in place of `resume` and the authorization if the status is an error. */
    void (*fail)(struct request *r, int status);
    /* Cleans up when the wait is canceled. With NULL, the wait outlives the client. */
    void (*cancel)(struct request *r);
    /* Optional, without `cancel`: runs when the client disconnects. The wait continues. */
    void (*abandon)(struct request *r);
    bool reauthorize;  /* The token is checked again before `resume`. */
    bool needs_client; /* `resume` is skipped if the client has disconnected. */
    /* At the read barrier, the wait ends once read_barrier_expects_leader() is false. */
    bool ends_without_leader;
};

void request_wait(struct request *r, const struct wait_type *type);
/* Ends the wait of @r with @status, which is 0 or an error, and continues @r. */
void request_resume(struct request *r, int status);
/* Ends the wait of @r without resuming it, if it has one that can be canceled. */
void request_cancel_wait(struct request *r);
/* Returns true if @r has waited so long for the cluster that a client which now closes its side of
 * the connection has given up. A client that still reads does so right after its request. */
bool request_is_held(const struct request *r);

/* Two common values of `resume`, which call r->next and r->then.call. */
void request_continue(struct request *r, int status);
void request_continue_call(struct request *r, int status);

/* Initializes and returns the reply at the start of r->op. Its arrival resumes @r with status 0. */
struct reg_reply *request_prepare_reply(struct request *r);

/* Keeps @r alive until the matching request_release(). Holds nest. */
void request_hold(struct request *r);
void request_release(struct request *r);
/* Separates @r from its exchange, and cancels its wait if possible. It may free @r. */
void request_close(struct request *r);

/* ---- Queued waits: many requests can become ready at once, so the loop resumes them in batches */

enum { REQUEST_QUEUED_MAX = 65536 }; /* in all queues of a loop */

bool request_queues_are_full(const struct api_loop *a);
/* Appends @r to @queue and begins its wait. The `cancel` of @type must be request_dequeue(). */
void request_enqueue(struct request *r, struct list *queue, const struct wait_type *type);
void request_dequeue(struct request *r);
/* Moves the queued request @r to the loop's ready queue, from which it resumes with @status. */
void request_wake(struct request *r, int status);
/* Resumes one batch of the ready queue. */
void request_run_ready(struct api_loop *a);

#endif
