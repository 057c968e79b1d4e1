/* The functions that loop.c, loop_probe.c and loop_completion.c share. Header for those files only.
 * The caller holds the loop's lock. */
#ifndef CLIENT_LOOP_PRIVATE_H_
#define CLIENT_LOOP_PRIVATE_H_

#include "client/loop.h"

static inline struct task *task_of(struct list *link)
{
    return container_of(link, struct task, link);
}

/* ---- loop.c ---- */

/* Removes an idle connection to @server from the pool. Returns it, or NO_CONNECTION. */
struct connection loop_take_connection(struct loop *l, uint64_t server);
/* Adds the idle connection @c to the pool, which closes its oldest one if it is full. */
void loop_keep_connection(struct loop *l, struct connection c, uint64_t server);
/* Starts @r in @x, which takes over @c. Returns NULL, or the reason for a failure. */
const char *loop_send_request(struct loop *l,
                              struct exchange *x,
                              const struct request *r,
                              const struct server *to,
                              struct connection c,
                              uint64_t now_ms);
/* Ends the current request of the busy task @t, without calling a hook. */
void task_finish_request(struct task *t);
/* Works like task_start(). */
int loop_add_task(struct loop *l, struct task *t, struct rollcall_error *e);
/* Removes @t, and releases the lock while its hook frees it. For the loop's thread only. */
void loop_free_task(struct loop *l, struct task *t);
/* Interrupts the thread's wait. */
void loop_wake(struct loop *l);

/* ---- loop_probe.c: for the loop's thread only ---- */

/* Starts a probe of the server whose turn has come, or lowers *@next_ms to the time of that. */
void loop_probe_begin(struct loop *l, uint64_t now_ms, uint64_t *next_ms);
/* Continues the current probe, for which poll() has returned the events @found. */
void loop_probe_step(struct loop *l, short found, uint64_t now_ms);

/* ---- loop_completion.c: for the loop's thread only ---- */

/* Returns true if the completion of @t can be delivered. */
bool completion_is_due(const struct task *t);
/* Cancels the pending call of @t, and makes its completion due with ROLLCALL_ECANCELED. */
void completion_cancel(struct task *t);
/* Frees @t if it is closing, and then calls the completion's callback without the lock. */
void completion_deliver(struct loop *l, struct task *t);

#endif
