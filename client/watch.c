/* A watch is a subscription that calls back when the keys or their indexes differ from the last
 * response. The index of the response can also change for other reasons. */
#include <stdlib.h>
#include <string.h>

#include "base/list.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/subscription.h"
#include "client/values.h"

struct rollcall_watch {
    struct subscription subscription;
    void (*changed)(void *arg, const struct rollcall_value *const *values, size_t count);
    void *arg;
    bool has_values; /* the callback has run, and received: */
    size_t count;
    uint64_t hash;
};

static struct rollcall_watch *watch_of(struct task *t)
{
    return container_of(t, struct rollcall_watch, subscription.task);
}

static bool on_due(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    struct subscription *s = &watch_of(t)->subscription;
    (void)to;
    request_init(r, "GET", "/v1/kv/", s->name);
    if (s->name[strlen(s->name) - 1] == '/') {
        request_param(r, "recurse", "");
    }
    follow_ask(&s->follow, r, follow_wait_ms(&s->follow, now_ms), now_ms);
    return true;
}

static bool on_response(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_watch *w = watch_of(t);
    struct values v = {.count = 0};
    if (answer_is_trouble(a) ||
        (a->http.status == 200 && !values_decode(buf_slice(&a->http.body), &v))) {
        return false;
    }
    if (a->http.status != 200 && a->http.status != 404) {
        subscription_refused(&w->subscription, a, now_ms);
        return true;
    }
    if (!w->has_values || w->count != v.count || w->hash != v.hash) {
        w->has_values = true;
        w->count = v.count;
        w->hash = v.hash;
        loop_callback_begin(t->loop);
        w->changed(w->arg, (const struct rollcall_value *const *)v.all, v.count);
        loop_callback_end(t->loop);
    }
    subscription_accepted(&w->subscription, a, now_ms);
    values_fini(&v);
    return true;
}

static void on_task_free(struct task *t)
{
    struct rollcall_watch *w = watch_of(t);
    free(w->subscription.name);
    free(w);
}

int rollcall_watch(struct rollcall *c,
                   const char *key,
                   void (*changed)(void *arg,
                                   const struct rollcall_value *const *values,
                                   size_t count),
                   void *arg,
                   struct rollcall_watch **out,
                   struct rollcall_error *e)
{
    static const struct task_kind kind = {on_due, on_response, subscription_failed, task_close,
                                          on_task_free};
    int rc = loop_usable(&c->loop, false, e);
    if (rc == 0 && key[0] == '\0') {
        rc = fail(e, ROLLCALL_EINVAL, "the key is empty");
    }
    struct rollcall_watch *w = rc == 0 ? calloc(1, sizeof *w) : NULL;
    if (w == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    w->subscription.task.kind = &kind;
    w->subscription.label = "watch of key";
    w->changed = changed;
    w->arg = arg;
    rc = subscription_start(&w->subscription, &c->loop, key, e);
    if (rc != 0) {
        on_task_free(&w->subscription.task);
        return rc;
    }
    *out = w;
    return 0;
}

int rollcall_watched(struct rollcall_watch *w, uint32_t wait_ms, struct rollcall_error *e)
{
    return subscription_status(&w->subscription, wait_ms, e);
}

void rollcall_unwatch(struct rollcall_watch *w)
{
    if (w != NULL && loop_usable(w->subscription.task.loop, false, NULL) == 0) {
        task_close(&w->subscription.task);
    }
}

int rollcall_unwatch_async(struct rollcall_watch *w,
                           rollcall_done_fn *done,
                           void *arg,
                           struct rollcall_error *e)
{
    return w != NULL ? task_close_async(&w->subscription.task, done, arg, e)
                     : fail(e, ROLLCALL_EINVAL, "the watch is NULL");
}
