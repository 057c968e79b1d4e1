/* The parts that calls of the program share: waiting for a completion, the time limit of a request
 * over all servers, and the meaning of a failed response. */
#ifndef CLIENT_CALL_H_
#define CLIENT_CALL_H_

#include <stdint.h>

#include "client/answer.h"
#include "client/loop.h"
#include "client/request.h"

/* Turns an asynchronous call into a blocking one. Set `loop`, start the call with call_wake() and
 * this struct as its callback, and then use call_wait(). */
struct call_waiter {
    struct loop *loop;
    bool is_done;
    struct rollcall_result result;
};

void call_wake(void *waiter, const struct rollcall_result *result);

/* Waits for the completion. Returns its code, and copies its message to @e after a failure. */
int call_wait(struct call_waiter *waiter, struct rollcall_error *e);

/* Limits @r so that it ends by the monotonic time @until_ms. For a task's `ask` hook. */
void call_limit_request(struct request *r, uint64_t until_ms, uint64_t now_ms);

/* Schedules a prompt retry of @t after a failure with @code. Returns false if the failure is final,
 * or if the retry would not start before @until_ms. For a task's `failed` hook. */
bool call_schedule_retry(struct task *t, int code, uint64_t until_ms, uint64_t now_ms);

/* Returns true if the server is temporarily unable to serve the request. */
bool answer_is_trouble(const struct answer *a);

/* Returns ROLLCALL_EREFUSED, with the status and the text of @a in @e. */
int refused(const struct answer *a, struct rollcall_error *e);

#endif
