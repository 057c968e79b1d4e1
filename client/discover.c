/* A discovery is a subscription that passes each response to a balancer. The balancer has its own
 * lock, so a pick never waits for the loop once there is a list. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/list.h"
#include "client/balancer.h"
#include "client/call.h"
#include "client/client.h"
#include "client/fail.h"
#include "client/fork_guard.h"
#include "client/subscription.h"

struct rollcall_discovery {
    struct subscription subscription;
    struct rollcall *client;
    char *tag; /* may be NULL */
    void (*changed)(void *arg, const struct rollcall_instances *now);
    void *arg;
    struct balancer *balancer;
    unsigned fork_generation;
    _Atomic uint64_t confirmed_ms;  /* of the last list; 0: the balancer has none yet */
    _Atomic uint64_t wait_until_ms; /* the end of the only wait; 0: no call has waited yet */
};

static struct rollcall_discovery *discovery_of(struct task *t)
{
    return container_of(t, struct rollcall_discovery, subscription.task);
}

/* ---- the task ---- */

static bool on_due(struct task *t, const struct server *to, struct request *r, uint64_t now_ms)
{
    struct rollcall_discovery *d = discovery_of(t);
    (void)to;
    request_init(r, "GET", "/v1/health/service/", d->subscription.name);
    request_param(r, "passing", "1");
    request_param(r, "balance", ""); /* Consul ignores it */
    if (d->tag != NULL) {
        request_param(r, "tag", d->tag);
    }
    struct follow *follow = &d->subscription.follow;
    follow_ask(follow, r, follow_wait_ms(follow, now_ms), now_ms);
    return true;
}

static bool on_response(struct task *t, const struct answer *a, uint64_t now_ms)
{
    struct rollcall_discovery *d = discovery_of(t);
    if (answer_is_trouble(a)) {
        return false;
    }
    if (a->http.status != 200) {
        subscription_refused(&d->subscription, a, now_ms);
        return true;
    }
    struct instances *old = balancer_list(d->balancer);
    struct instances *new = instances_decode(buf_slice(&a->http.body), slice_str(a->split));
    const bool is_updated = new != NULL && balancer_update(d->balancer, new);
    if (is_updated) {
        atomic_store(&d->confirmed_ms, now_ms);
        if (d->changed != NULL && (old == NULL || !instances_equal(old, new))) {
            loop_callback_begin(t->loop);
            d->changed(d->arg, instances_public(new));
            loop_callback_end(t->loop);
        }
        subscription_accepted(&d->subscription, a, now_ms);
    }
    instances_unref(old);
    instances_unref(new);
    return is_updated;
}

static void on_task_free(struct task *t)
{
    struct rollcall_discovery *d = discovery_of(t);
    balancer_close(d->balancer);
    free(d->subscription.name);
    free(d->tag);
    free(d);
}

/* ---- the public functions ---- */

int rollcall_discover(struct rollcall *c,
                      const char *name,
                      const char *tag,
                      void (*changed)(void *arg, const struct rollcall_instances *now),
                      void *arg,
                      struct rollcall_discovery **out,
                      struct rollcall_error *e)
{
    static const struct task_kind kind = {on_due, on_response, subscription_failed, task_close,
                                          on_task_free};
    int rc = loop_usable(&c->loop, false, e);
    if (rc == 0 && name[0] == '\0') {
        rc = fail(e, ROLLCALL_EINVAL, "the service has no name");
    }
    struct rollcall_discovery *d = rc == 0 ? calloc(1, sizeof *d) : NULL;
    if (d == NULL) {
        return rc != 0 ? rc : fail(e, ROLLCALL_ENOMEM, "out of memory");
    }
    uint64_t seed;
    rand_bytes(&seed, sizeof seed); /* so that not all clients begin with the same instance */
    d->subscription.task.kind = &kind;
    d->subscription.label = "lookup of";
    d->client = c;
    d->fork_generation = fork_guard_generation();
    d->changed = changed;
    d->arg = arg;
    d->tag = tag != NULL ? strdup(tag) : NULL;
    d->balancer = balancer_new(seed, clock_mono_ms);
    rc = d->balancer == NULL || (tag != NULL && d->tag == NULL)
             ? fail(e, ROLLCALL_ENOMEM, "out of memory")
             : subscription_start(&d->subscription, &c->loop, name, e);
    if (rc != 0) {
        on_task_free(&d->subscription.task);
        return rc;
    }
    *out = d;
    return 0;
}

int rollcall_discovered(struct rollcall_discovery *d, uint32_t wait_ms, struct rollcall_error *e)
{
    return subscription_status(&d->subscription, wait_ms, e);
}

/* Returns 0 if the balancer has a list. All calls that may wait share the deadline of the first. */
static int discovery_require_list(struct rollcall_discovery *d,
                                  bool may_wait,
                                  struct rollcall_error *e)
{
    if (atomic_load(&d->confirmed_ms) != 0 && d->fork_generation == fork_guard_generation()) {
        return 0; /* the system call in loop_usable() would cost more than the pick */
    }
    struct loop *l = &d->client->loop;
    int rc = loop_usable(l, false, e);
    if (rc != 0) {
        return rc;
    }
    uint64_t until_ms = 0;
    if (may_wait && loop_usable(l, true, NULL) == 0) {
        uint64_t unset = 0;
        (void)atomic_compare_exchange_strong(&d->wait_until_ms, &unset, client_until(d->client));
        until_ms = atomic_load(&d->wait_until_ms);
    }
    rc = subscription_wait(&d->subscription, until_ms, e);
    return atomic_load(&d->confirmed_ms) != 0 ? 0 : rc;
}

static int discovery_pick(struct rollcall_discovery *d,
                          bool may_wait,
                          const struct rollcall_instance **i,
                          struct rollcall_error *e)
{
    const int rc = discovery_require_list(d, may_wait, e);
    if (rc != 0) {
        return rc;
    }
    const struct rollcall_instance *picked = balancer_pick(d->balancer);
    if (picked == NULL) {
        return fail(e, ROLLCALL_ENOTFOUND, "%s has no healthy instance", d->subscription.name);
    }
    *i = picked;
    return 0;
}

int rollcall_pick(struct rollcall_discovery *d,
                  const struct rollcall_instance **i,
                  struct rollcall_error *e)
{
    return discovery_pick(d, true, i, e);
}

int rollcall_try_pick(struct rollcall_discovery *d,
                      const struct rollcall_instance **i,
                      struct rollcall_error *e)
{
    return discovery_pick(d, false, i, e);
}

static int discovery_list(struct rollcall_discovery *d,
                          bool may_wait,
                          const struct rollcall_instances **all,
                          struct rollcall_error *e)
{
    const int rc = discovery_require_list(d, may_wait, e);
    if (rc == 0) {
        *all = instances_public(balancer_list(d->balancer));
    }
    return rc;
}

int rollcall_list(struct rollcall_discovery *d,
                  const struct rollcall_instances **all,
                  struct rollcall_error *e)
{
    return discovery_list(d, true, all, e);
}

int rollcall_try_list(struct rollcall_discovery *d,
                      const struct rollcall_instances **all,
                      struct rollcall_error *e)
{
    return discovery_list(d, false, all, e);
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
    if (d != NULL && loop_usable(&d->client->loop, false, NULL) == 0) {
        task_close(&d->subscription.task);
    }
}

int rollcall_forget_async(struct rollcall_discovery *d,
                          rollcall_done_fn *done,
                          void *arg,
                          struct rollcall_error *e)
{
    return d != NULL ? task_close_async(&d->subscription.task, done, arg, e)
                     : fail(e, ROLLCALL_EINVAL, "the discovery is NULL");
}
