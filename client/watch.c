/* A task that asks blocking queries, and calls back when keys or their indexes differ from the last
 * answer: an index that moves for another reason is no news. */
#include <stdlib.h>
#include <string.h>

#include "base/list.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/follow.h"
#include "client/values.h"

enum { REFUSED_MS = 10000 };

struct rollcall_watch {
    struct task task;
    char *key;
    void (*changed)(void *arg, const struct rollcall_value *const *values, size_t count);
    void *arg;
    struct follow follow;
    bool any; /* there was an answer: */
    size_t count;
    uint64_t hash;
};

static struct rollcall_watch *watch_of(struct task *t)
{
    return container_of(t, struct rollcall_watch, task);
}

static bool ask(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    struct rollcall_watch *w = watch_of(t);
    (void)to; /* any will do */
    request_init(r, "GET", "/v1/kv/", w->key);
    if (w->key[strlen(w->key) - 1] == '/') {
        request_param(r, "recurse", "");
    }
    follow_ask(&w->follow, r, FOLLOW_WAIT_MS, now_ms);
    return true;
}

static bool answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_watch *w = watch_of(t);
    struct values v = {.count = 0};
    if (answer_is_trouble(a) ||
        (a->http.status == 200 && !values_decode(buf_slice(&a->http.body), &v))) {
        return false;
    }
    if (a->http.status != 200 && a->http.status != 404) {
        struct rollcall_error e;
        (void)refused(a, &e);
        loop_log(t->loop, "the server rejected the watch of key %s: %s", w->key, e.text);
        t->due_ms = now_ms + REFUSED_MS;
        return true;
    }
    t->due_ms = follow_answered(&w->follow, a->index, now_ms);
    if (!w->any || w->count != v.count || w->hash != v.hash) {
        w->any = true;
        w->count = v.count;
        w->hash = v.hash;
        loop_callback_begin(t->loop);
        w->changed(w->arg, (const struct rollcall_value *const *)v.all, v.count);
        loop_callback_end(t->loop);
    }
    values_fini(&v);
    return true;
}

static void failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    (void)now_ms;
    if (code == ROLLCALL_ELIMIT) {
        loop_log(t->loop, "cannot watch key %s: %s", watch_of(t)->key, why);
    }
}

static void end(struct task *t)
{
    rollcall_unwatch(watch_of(t));
}

static void let_go(struct task *t)
{
    struct rollcall_watch *w = watch_of(t);
    free(w->key);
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
    static const struct task_kind kind = {ask, answered, failed, end, let_go};
    int rc = loop_usable(&c->loop, false, e);
    if (rc == 0 && key[0] == '\0') {
        rc = fail(e, ROLLCALL_EINVAL, "the key is empty");
    }
    struct rollcall_watch *w = rc == 0 ? calloc(1, sizeof *w) : NULL;
    if (w == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    *w = (struct rollcall_watch){
        .task = {.kind = &kind}, .key = strdup(key), .changed = changed, .arg = arg};
    rc = w->key == NULL ? fail(e, ROLLCALL_ENOMEM, "out of memory")
                        : task_start(&c->loop, &w->task, e);
    if (rc != 0) {
        let_go(&w->task);
        return rc;
    }
    *out = w;
    return 0;
}

void rollcall_unwatch(struct rollcall_watch *w)
{
    if (w != NULL && loop_usable(w->task.loop, false, NULL) == 0) {
        task_close(&w->task);
    }
}
