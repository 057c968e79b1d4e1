/* The waits are listed in order of arrival, which is also the order of their request numbers and of
 * their deadlines. */
#include "dns/confirm_uv.h"

#include <assert.h>
#include <stdlib.h>

#include "base/mailbox.h"

struct dns_confirm {
    struct reg_read_barrier *barrier;
    struct reg_read_barrier_req request;
    uint64_t n_requests; /* submitted so far */
    bool in_flight;
    struct queue replies;
    struct list waits;
    struct mailbox mailbox;
    uv_timer_t timer;
    void (*on_closed)(void *arg); /* not NULL: closing */
    void *arg;
};

static struct dns_confirm_wait *confirm_oldest(const struct dns_confirm *confirm)
{
    return list_empty(&confirm->waits)
               ? NULL
               : container_of(confirm->waits.next, struct dns_confirm_wait, link);
}

/* Completes the waits that the requests up to number @request cover. */
static void confirm_complete(struct dns_confirm *confirm, uint64_t request, bool confirmed)
{
    struct dns_confirm_wait *wait;
    while ((wait = confirm_oldest(confirm)) != NULL && wait->request <= request) {
        list_remove(&wait->link);
        wait->done(wait, confirmed);
    }
}

static int confirm_submit(struct dns_confirm *confirm)
{
    confirm->request = (struct reg_read_barrier_req){.reply.to = &confirm->replies};
    list_init(&confirm->request.reply.link);
    const int rc = confirm->barrier->submit(confirm->barrier, &confirm->request);
    confirm->in_flight = rc == 0;
    confirm->n_requests += rc == 0;
    return rc;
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
    struct list replies;
    list_init(&replies);
    if (queue_take(&confirm->replies, &replies) == 0) {
        return;
    }
    confirm_complete(confirm, confirm->n_requests, confirm->request.status == 0);
    confirm->in_flight = false;
    if (confirm->on_closed != NULL) {
        mailbox_close(&confirm->mailbox, on_wake_closed);
    } else if (!list_empty(&confirm->waits) && confirm_submit(confirm) != 0) {
        confirm_complete(confirm, UINT64_MAX, false);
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
    list_init(&confirm->waits);
    return confirm;
}

void dns_confirm_close(struct dns_confirm *confirm, void (*cb)(void *arg), void *arg)
{
    assert(list_empty(&confirm->waits));
    confirm->on_closed = cb;
    confirm->arg = arg;
    if (!confirm->in_flight) {
        mailbox_close(&confirm->mailbox, on_wake_closed);
    }
}

int dns_confirm_wait(struct dns_confirm *confirm, struct dns_confirm_wait *wait)
{
    const struct reg_freshness freshness = confirm->barrier->freshness(confirm->barrier);
    if (!freshness.has_leader && freshness.age_ms > DNS_CONFIRM_MS) {
        return E_NOTLEADER;
    }
    wait->request = confirm->n_requests + 1;
    const int rc = confirm->in_flight ? 0 : confirm_submit(confirm);
    if (rc != 0) {
        return rc;
    }
    wait->deadline_ms = uv_now(confirm->timer.loop) + DNS_CONFIRM_MS;
    list_push(&confirm->waits, &wait->link);
    if (!uv_is_active((uv_handle_t *)&confirm->timer)) {
        (void)uv_timer_start(&confirm->timer, on_timer, DNS_CONFIRM_MS, 0); /* cannot fail */
    }
    return 0;
}

void dns_confirm_cancel(struct dns_confirm_wait *wait)
{
    list_remove(&wait->link);
}
