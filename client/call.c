/* The call is a task on the caller's stack: it closes itself, and the caller waits until it has
 * gone. */
#include "client/call.h"

#include "base/clock.h"
#include "client/fail.h"

enum { REST_MAX_MS = 500 };

struct call {
    struct task task;
    const struct request *request;
    uint64_t until_ms;
    struct answer *answer;
    struct rollcall_error *e;
    int code;
};

static struct call *call_of(struct task *t)
{
    return container_of(t, struct call, task);
}

static bool ask(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    const struct call *c = call_of(t);
    (void)to; /* any will do */
    uint64_t left = c->until_ms > now_ms ? c->until_ms - now_ms : 1;
    r->method = c->request->method;
    r->once = c->request->once;
    r->limit_ms = left < c->request->limit_ms || r->once ? (uint32_t)left : c->request->limit_ms;
    r->extra_ms = (uint32_t)(left - r->limit_ms);
    buf_add_slice(&r->target, buf_slice(&c->request->target));
    buf_add_slice(&r->body, buf_slice(&c->request->body));
    return true;
}

static bool answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct call *c = call_of(t);
    (void)now_ms;
    if (answer_is_trouble(a) &&
        (!c->request->once || a->http.status == 429 || a->http.status == 503)) {
        return false;
    }
    t->closing = true;
    if (answer_is_trouble(a)) { /* it was refused half-way, who knows where */
        (void)refused(a, c->e);
        c->code = ROLLCALL_EUNKNOWN;
        return true;
    }
    c->code = 0;
    *c->answer = *a;
    c->answer->http.body = (struct buf)BUF_INIT;
    buf_add_slice(&c->answer->http.body, buf_slice(&a->http.body));
    if (!buf_ok(&c->answer->http.body)) {
        buf_fini(&c->answer->http.body);
        c->code = fail(c->e, ROLLCALL_ENOMEM, "out of memory");
    }
    return true;
}

static void failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    struct call *c = call_of(t);
    c->code = fail(c->e, code, "%s", why);
    uint64_t soon = now_ms + REST_MAX_MS; /* somebody waits */
    t->due_ms = t->due_ms < soon ? t->due_ms : soon;
    t->closing = code != ROLLCALL_ETIMEOUT || t->due_ms >= c->until_ms;
}

static void let_go(struct task *t)
{
    (void)t; /* the caller's */
}

int call(struct loop *l,
         struct request *r,
         uint64_t until_ms,
         struct answer *a,
         struct rollcall_error *e)
{
    static const struct task_kind kind = {ask, answered, failed, NULL, let_go};
    bool gone = false;
    struct call c = {.task = {.kind = &kind, .gone = &gone},
                     .request = r,
                     .until_ms = until_ms,
                     .answer = a,
                     .e = e};
    int rc = loop_usable(l, true, e);
    rc = rc == 0 ? task_start(l, &c.task, e) : rc;
    if (rc == 0) {
        (void)pthread_mutex_lock(&l->lock);
        while (!gone) {
            (void)pthread_cond_wait(&l->changed, &l->lock);
        }
        (void)pthread_mutex_unlock(&l->lock);
        rc = c.code;
    }
    request_fini(r);
    return rc;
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
