/* A blocking call is an asynchronous one whose callback wakes the caller. */
#include "client/call.h"

#include "client/fail.h"

enum { RETRY_MAX_MS = 500 };

void call_wake(void *waiter, const struct rollcall_result *result)
{
    struct call_waiter *w = waiter;
    struct loop *l = w->loop;
    (void)pthread_mutex_lock(&l->lock);
    w->result = *result;
    w->is_done = true;
    (void)pthread_cond_broadcast(&l->changed);
    (void)pthread_mutex_unlock(&l->lock);
}

int call_wait(struct call_waiter *waiter, struct rollcall_error *e)
{
    struct loop *l = waiter->loop;
    (void)pthread_mutex_lock(&l->lock);
    while (!waiter->is_done) {
        (void)pthread_cond_wait(&l->changed, &l->lock);
    }
    (void)pthread_mutex_unlock(&l->lock);
    const struct rollcall_result *result = &waiter->result;
    return result->code == 0 ? 0 : fail(e, result->code, "%s", result->error.text);
}

void call_limit_request(struct request *r, uint64_t until_ms, uint64_t now_ms)
{
    const uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 1;
    r->limit_ms = left_ms < r->limit_ms || r->once ? (uint32_t)left_ms : r->limit_ms;
    r->extra_ms = (uint32_t)(left_ms - r->limit_ms);
}

bool call_schedule_retry(struct task *t, int code, uint64_t until_ms, uint64_t now_ms)
{
    t->due_ms = t->due_ms < now_ms + RETRY_MAX_MS ? t->due_ms : now_ms + RETRY_MAX_MS;
    return code == ROLLCALL_ETIMEOUT && t->due_ms < until_ms && now_ms < until_ms;
}

bool answer_is_trouble(const struct answer *a)
{
    /* As in Consul, the refusal of a script check has the status 500. */
    const bool refuses_script =
        slice_starts(buf_slice(&a->http.body), SLICE_LIT("Scripts are disabled"));
    return a->http.status == 429 || (a->http.status >= 500 && !refuses_script);
}

int refused(const struct answer *a, struct rollcall_error *e)
{
    const struct buf *b = &a->http.body;
    size_t n = b->len < sizeof e->text ? b->len : sizeof e->text;
    while (n > 0 && (b->p[n - 1] == '\n' || b->p[n - 1] == '\r')) {
        n--;
    }
    return fail(e, ROLLCALL_EREFUSED, "status %d: %.*s", a->http.status, (int)n, n > 0 ? b->p : "");
}
