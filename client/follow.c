/* The index goes back when a server was restored: then it is forgotten, and the next query does not
 * wait. An index of 0 would never wait and ask without end, so a server that says it is taken to
 * mean 1. */
#include "client/follow.h"

#include <assert.h>

enum { CHANGES_APART_MS = 50, PAUSE_MS = 100, SAME_APART_MS = 1000, TRANSFER_MAX_MS = 600000 };

uint32_t follow_wait_ms(const struct follow *f, uint64_t now_ms)
{
    /* A shorter wait would end in another pause. */
    return now_ms > f->response_time_ms + PAUSE_MS ? SAME_APART_MS : FOLLOW_WAIT_MS;
}

void follow_ask(struct follow *f, struct request *r, uint32_t wait_ms, uint64_t now_ms)
{
    assert(wait_ms > 0); /* 0 would mean the server's default */
    f->request_time_ms = now_ms;
    r->extra_ms = TRANSFER_MAX_MS;
    if (f->index > 0) {
        request_param_u64(r, "index", f->index);
        request_param_u64(r, "wait", wait_ms);
        buf_add_str(&r->target, "ms");
        r->limit_ms = wait_ms + wait_ms / 16 + REQUEST_TRY_MS;
    }
}

uint64_t follow_answered(struct follow *f, uint64_t got, uint64_t now_ms)
{
    uint64_t apart = got == f->index ? SAME_APART_MS : CHANGES_APART_MS;
    f->index = got == 0 ? 1 : got < f->index ? 0 : got;
    f->response_time_ms = now_ms;
    uint64_t next = f->request_time_ms + apart;
    return next > now_ms ? next : now_ms;
}
