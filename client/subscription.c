/* A failure without a response changes the status only before the first response. Afterwards the
 * program has usable data, and rollcall_age_ms() shows an outage. */
#include "client/subscription.h"

#include <string.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "client/call.h"
#include "client/fail.h"

enum { REFUSED_RETRY_MS = 10000 };

int subscription_start(struct subscription *s,
                       struct loop *l,
                       const char *name,
                       struct rollcall_error *e)
{
    s->code = fail(&s->error, ROLLCALL_ETIMEOUT, "no server has responded yet");
    s->name = strdup(name);
    return s->name != NULL ? task_start(l, &s->task, e) : fail(e, ROLLCALL_ENOMEM, "out of memory");
}

void subscription_accepted(struct subscription *s, const struct answer *a, uint64_t now_ms)
{
    s->code = 0;
    s->task.due_ms = follow_answered(&s->follow, a->index, now_ms);
    (void)pthread_cond_broadcast(&s->task.loop->changed);
}

void subscription_refused(struct subscription *s, const struct answer *a, uint64_t now_ms)
{
    s->code = refused(a, &s->error);
    s->follow.index = 0; /* the retry must not block, or the status would be outdated */
    s->task.due_ms = now_ms + REFUSED_RETRY_MS;
    (void)pthread_cond_broadcast(&s->task.loop->changed);
    loop_log(s->task.loop, "the server rejected the %s %s: %s", s->label, s->name, s->error.text);
}

void subscription_failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    struct subscription *s = container_of(t, struct subscription, task);
    (void)now_ms;
    if (code == ROLLCALL_ELIMIT) {
        s->code = fail(&s->error, code, "%s", why);
        (void)pthread_cond_broadcast(&t->loop->changed);
        loop_log(t->loop, "the %s %s failed: %s", s->label, s->name, why);
    } else if (s->code == ROLLCALL_ETIMEOUT) {
        (void)fail(&s->error, code, "%s", why);
    }
}

int subscription_wait(struct subscription *s, uint64_t until_ms, struct rollcall_error *e)
{
    struct loop *l = s->task.loop;
    (void)pthread_mutex_lock(&l->lock);
    while (s->code == ROLLCALL_ETIMEOUT && clock_mono_ms() < until_ms &&
           thread_wait(&l->changed, &l->lock, until_ms)) {
    }
    const int rc = s->code == 0 ? 0 : fail(e, s->code, "%s", s->error.text);
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

int subscription_status(struct subscription *s, uint32_t wait_ms, struct rollcall_error *e)
{
    const int rc = loop_usable(s->task.loop, wait_ms > 0, e);
    return rc != 0 ? rc : subscription_wait(s, clock_mono_ms() + wait_ms, e);
}
