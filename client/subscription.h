/* The common part of a discovery and a watch: a task that repeats a blocking query, and the status
 * of that query for the program.
 *
 * The functions without a note run in the task's hooks. */
#ifndef CLIENT_SUBSCRIPTION_H_
#define CLIENT_SUBSCRIPTION_H_

#include "client/follow.h"
#include "client/loop.h"

struct subscription {
    struct task task;
    struct follow follow;
    const char *label; /* for the log, such as "lookup of" */
    char *name;        /* of the service or the key */
    /* The result of the last response, or ROLLCALL_ETIMEOUT before the first. The loop's lock
     * guards it. */
    int code;
    struct rollcall_error error;
};

/* Copies @name and starts the task, without the loop's lock. The caller has set task.kind and
 * label. It frees the name in its `free` hook, and also after a failure. */
int subscription_start(struct subscription *s,
                       struct loop *l,
                       const char *name,
                       struct rollcall_error *e);

/* Records a valid response, and schedules the next query. Call it after the program's callback. */
void subscription_accepted(struct subscription *s, const struct answer *a, uint64_t now_ms);

/* Records and logs a refusal, and schedules a retry. */
void subscription_refused(struct subscription *s, const struct answer *a, uint64_t now_ms);

/* The `failed` hook of the task. */
void subscription_failed(struct task *t, int code, const char *why, uint64_t now_ms);

/* Waits for the first response until the monotonic time @until_ms, without the loop's lock. Returns
 * the result of the last response. */
int subscription_wait(struct subscription *s, uint64_t until_ms, struct rollcall_error *e);

/* Implements rollcall_discovered() and rollcall_watched(). */
int subscription_status(struct subscription *s, uint32_t wait_ms, struct rollcall_error *e);

#endif
