/* The barrier lists the waits in order of arrival, which is also the order of their deadlines. */
#include "dns/forward/confirm_uv.h"

#include <assert.h>
#include <stdlib.h>

#include "base/mailbox.h"
#include "registry/shared_barrier.h"

struct dns_confirm {
    struct reg_read_barrier *barrier;
    struct shared_barrier shared;
    struct queue replies;
    struct mailbox mailbox;
    uv_timer_t timer;
    void (*on_closed)(void *arg); /* not NULL: closing */
    void *arg;
};

static struct dns_confirm_wait *confirm_oldest(const struct dns_confirm *confirm)
{
    const struct shared_barrier *shared = &confirm->shared;
    const struct list *waits = list_empty(&shared->covered) ? &shared->waiting : &shared->covered;
    return list_empty(waits) ? NULL : container_of(waits->next, struct dns_confirm_wait, link);
}

static void confirm_release(struct list *read, int status)
{
    struct dns_confirm_wait *wait = container_of(read, struct dns_confirm_wait, link);
    wait->done(wait, status == 0);
}

static void on_timer(uv_timer_t *timer)
{
    struct dns_confirm *confirm = container_of(timer, struct dns_confirm, timer);
    const uint64_t now_ms = uv_now(timer->loop);
    struct dns_confirm_wait *wait;
    while ((wait = confirm_oldest(confirm)) != NULL && wait->deadline_ms <= now_ms) {
        list_remove(&wait->link);
        wait->done(wait, false);
    }
    if (wait != NULL) {
        (void)uv_timer_start(timer, on_timer, wait->deadline_ms - now_ms, 0); /* cannot fail */
    }
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct dns_confirm *confirm = container_of((uv_timer_t *)handle, struct dns_confirm, timer);
    void (*cb)(void *) = confirm->on_closed;
    void *arg = confirm->arg;
    queue_fini(&confirm->replies);
    free(confirm);
    cb(arg);
}

static void on_wake_closed(uv_handle_t *handle)
{
    struct dns_confirm *confirm =
        container_of((uv_async_t *)handle, struct dns_confirm, mailbox.handle);
    uv_close((uv_handle_t *)&confirm->timer, on_timer_closed);
}

static void on_wake(uv_async_t *wake)
{
    struct dns_confirm *confirm = container_of(wake, struct dns_confirm, mailbox.handle);
    (void)reg_replies_run(&confirm->replies); /* the count is not needed */
    if (confirm->on_closed != NULL && shared_barrier_is_idle(&confirm->shared)) {
        mailbox_close(&confirm->mailbox, on_wake_closed);
    }
}

struct dns_confirm *dns_confirm_new(uv_loop_t *loop, struct reg_read_barrier *barrier)
{
    struct dns_confirm *confirm = calloc(1, sizeof *confirm);
    if (confirm == NULL) {
        return NULL;
    }
    mailbox_open(&confirm->mailbox, loop, on_wake);
    (void)uv_timer_init(loop, &confirm->timer); /* cannot fail */
    confirm->barrier = barrier;
    queue_init(&confirm->replies, 1, mailbox_wake, &confirm->mailbox);
    shared_barrier_init(&confirm->shared, barrier, &confirm->replies, false, confirm_release);
    return confirm;
}

void dns_confirm_close(struct dns_confirm *confirm, void (*cb)(void *arg), void *arg)
{
    assert(confirm_oldest(confirm) == NULL);
    confirm->on_closed = cb;
    confirm->arg = arg;
    mailbox_wake(&confirm->mailbox);
}

int dns_confirm_wait(struct dns_confirm *confirm, struct dns_confirm_wait *wait)
{
    const struct reg_freshness freshness = confirm->barrier->freshness(confirm->barrier);
    if (!freshness.has_leader && freshness.age_ms > DNS_CONFIRM_MS) {
        return E_NOTLEADER;
    }
    list_push(&confirm->shared.waiting, &wait->link);
    const int rc = shared_barrier_send(&confirm->shared);
    if (rc != 0) {
        list_remove(&wait->link);
        return rc;
    }
    wait->deadline_ms = uv_now(confirm->timer.loop) + DNS_CONFIRM_MS;
    if (!uv_is_active((uv_handle_t *)&confirm->timer)) {
        (void)uv_timer_start(&confirm->timer, on_timer, DNS_CONFIRM_MS, 0); /* cannot fail */
    }
    return 0;
}

void dns_confirm_cancel(struct dns_confirm_wait *wait)
{
    list_remove(&wait->link);
}
