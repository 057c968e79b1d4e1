/* A task that asks blocking queries; the newest answer is what the user reads. It has a lock of its
 * own, so that picking never waits for the loop. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/follow.h"
#include "client/instances.h"

enum { REFUSED_MS = 10000 };

struct rollcall_discovery {
    struct task task;
    struct rollcall *client;
    char *name;
    char *tag; /* may be NULL */
    void (*changed)(void *arg, const struct rollcall_instances *now);
    void *arg;
    struct follow follow;
    struct rollcall_error trouble; /* the last one; the loop's lock */
    atomic_uint_fast64_t confirmed_ms;
    atomic_uint_fast64_t next; /* the number of the next choice */
    pthread_mutex_t lock;      /* guards: */
    struct instances *now;     /* NULL before the first answer */
};

static struct rollcall_discovery *discovery_of(struct task *t)
{
    return container_of(t, struct rollcall_discovery, task);
}

/* What is known now, with a reference; NULL: nothing yet. */
static struct instances *known(struct rollcall_discovery *d)
{
    (void)pthread_mutex_lock(&d->lock);
    struct instances *now = d->now != NULL ? instances_ref(d->now) : NULL;
    (void)pthread_mutex_unlock(&d->lock);
    return now;
}

/* ---- the task ---- */

static bool ask(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    struct rollcall_discovery *d = discovery_of(t);
    (void)to; /* any will do */
    request_init(r, "GET", "/v1/health/service/", d->name);
    request_param(r, "passing", "1");
    if (d->tag != NULL) {
        request_param(r, "tag", d->tag);
    }
    follow_ask(&d->follow, r, FOLLOW_WAIT_MS, now_ms);
    return true;
}

/* Take the place of what was known; @new becomes d's. */
static void publish(struct rollcall_discovery *d, struct instances *new)
{
    (void)pthread_mutex_lock(&d->lock);
    struct instances *old = d->now;
    d->now = new;
    (void)pthread_mutex_unlock(&d->lock);
    bool news = old == NULL || !instances_equal(old, new);
    instances_unref(old);
    if (news && d->changed != NULL) {
        loop_callback_begin(d->task.loop);
        d->changed(d->arg, instances_public(new)); /* only this thread replaces it */
        loop_callback_end(d->task.loop);
    }
}

static bool answered(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_discovery *d = discovery_of(t);
    if (answer_is_trouble(a)) {
        return false;
    }
    if (a->http.status != 200) {
        (void)refused(a, &d->trouble);
        loop_log(t->loop, "the server rejected the lookup of %s: %s", d->name, d->trouble.text);
        t->due_ms = now_ms + REFUSED_MS;
        return true;
    }
    struct instances *new = instances_decode(buf_slice(&a->http.body));
    if (new == NULL) {
        return false;
    }
    t->due_ms = follow_answered(&d->follow, a->index, now_ms);
    atomic_store(&d->confirmed_ms, now_ms);
    publish(d, new);
    (void)pthread_cond_broadcast(&t->loop->changed);
    return true;
}

static void failed(struct task *t, int code, const char *why, uint64_t now_ms)
{
    (void)code;
    (void)now_ms;
    (void)fail(&discovery_of(t)->trouble, 0, "%s", why);
}

static void end(struct task *t)
{
    rollcall_forget(discovery_of(t));
}

static void let_go(struct task *t)
{
    struct rollcall_discovery *d = discovery_of(t);
    instances_unref(d->now);
    (void)pthread_mutex_destroy(&d->lock);
    free(d->name);
    free(d->tag);
    free(d);
}

/* ---- the interface ---- */

int rollcall_discover(struct rollcall *c,
                      const char *name,
                      const char *tag,
                      void (*changed)(void *arg, const struct rollcall_instances *now),
                      void *arg,
                      struct rollcall_discovery **out,
                      struct rollcall_error *e)
{
    static const struct task_kind kind = {ask, answered, failed, end, let_go};
    int rc = loop_usable(&c->loop, false, e);
    if (rc == 0 && name[0] == '\0') {
        rc = fail(e, ROLLCALL_EINVAL, "the service has no name");
    }
    struct rollcall_discovery *d = rc == 0 ? calloc(1, sizeof *d) : NULL;
    if (d == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    d->task.kind = &kind;
    d->client = c;
    d->changed = changed;
    d->arg = arg;
    d->name = strdup(name);
    d->tag = tag != NULL ? strdup(tag) : NULL;
    (void)pthread_mutex_init(&d->lock, NULL); /* cannot fail with default attributes */
    (void)fail(&d->trouble, 0, "no server has responded yet");
    uint64_t start;
    rand_bytes(&start, sizeof start); /* so that not all clients begin with the same instance */
    atomic_init(&d->next, start >> 1);
    rc = d->name == NULL || (tag != NULL && d->tag == NULL)
             ? fail(e, ROLLCALL_ENOMEM, "out of memory")
             : task_start(&c->loop, &d->task, e);
    if (rc != 0) {
        let_go(&d->task);
        return rc;
    }
    *out = d;
    return 0;
}

/* Wait for the first answer, if there was none; returns a reference in @s. */
static int wait_known(struct rollcall_discovery *d, struct instances **s, struct rollcall_error *e)
{
    struct loop *l = d->task.loop;
    int rc = loop_usable(l, false, e);
    *s = rc == 0 ? known(d) : NULL;
    if (rc != 0 || *s != NULL) {
        return rc;
    }
    bool waits = loop_usable(l, true, NULL) == 0;
    uint64_t until = client_until(d->client);
    (void)pthread_mutex_lock(&l->lock);
    while ((*s = known(d)) == NULL && waits && thread_wait(&l->changed, &l->lock, until)) {
    }
    if (*s == NULL) {
        rc = fail(e, ROLLCALL_ETIMEOUT, "%s", d->trouble.text);
    }
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

int rollcall_pick(struct rollcall_discovery *d,
                  const struct rollcall_instance **i,
                  struct rollcall_error *e)
{
    struct instances *s;
    int rc = wait_known(d, &s, e);
    if (rc != 0) {
        return rc;
    }
    const struct rollcall_instance *choice = instances_choose(s, atomic_fetch_add(&d->next, 1));
    if (choice == NULL) {
        instances_unref(s);
        return fail(e, ROLLCALL_ENOTFOUND, "%s has no healthy instance", d->name);
    }
    *i = choice;
    return 0;
}

void rollcall_release(const struct rollcall_instance *i)
{
    if (i != NULL) {
        instances_unref(instances_with(i));
    }
}

int rollcall_list(struct rollcall_discovery *d,
                  const struct rollcall_instances **all,
                  struct rollcall_error *e)
{
    struct instances *s;
    int rc = wait_known(d, &s, e);
    if (rc == 0) {
        *all = instances_public(s);
    }
    return rc;
}

void rollcall_release_all(const struct rollcall_instances *all)
{
    if (all != NULL) {
        instances_unref(instances_of(all));
    }
}

uint64_t rollcall_age_ms(struct rollcall_discovery *d)
{
    uint64_t confirmed = atomic_load(&d->confirmed_ms);
    uint64_t now = clock_mono_ms();
    return confirmed == 0 ? UINT64_MAX : now > confirmed ? now - confirmed : 0;
}

void rollcall_forget(struct rollcall_discovery *d)
{
    if (d != NULL && loop_usable(d->task.loop, false, NULL) == 0) {
        task_close(&d->task);
    }
}
