/* The probe thread. Whatever comes from other threads (requests, replies, changes of the store, the
 * order to stop) wakes one mailbox, whose callback handles all that has come.
 *
 * To stop, requests are refused, runs canceled and checks freed. Then the loop goes on until the
 * reply to the last proposal has come, since the proposer owns a proposal until then. */
#include "healthcheck/hc.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/thread.h"
#include "healthcheck/state.h"
#include "healthcheck/store_sync.h"

/* At most HC_TURNS_MAX iterations run within HC_TURN_NS; see hc_turn(). */
enum { HC_TURNS_MAX = 2 };
#define HC_TURN_NS ((uint64_t)1000000)

static int prober_submit(struct reg_prober *self, struct reg_probe_req *req)
{
    struct hc *hc = container_of(self, struct hc, prober);
    return queue_push(&hc->requests, &req->reply.link);
}

static int remote_submit(struct reg_remote_prober *self, struct reg_remote_probe *req)
{
    struct hc *hc = container_of(self, struct hc, remote_prober);
    return queue_push(&hc->remote_requests, &req->reply.link);
}

/* ---- waking ---- */

static void hc_wake(void *arg)
{
    struct hc *hc = arg;
    mailbox_wake(&hc->mailbox);
}

/* Handle what has arrived. With ten thousand reports a second, a wake-up for each would cost more
 * than the reports. So after HC_TURNS_MAX turns within HC_TURN_NS the next one waits for the end of
 * that time, and finds many. */
static void hc_turn(struct hc *hc)
{
    uint64_t now_ns = hc_loop_now();
    if (now_ns - hc->turned_ns >= HC_TURN_NS) {
        hc->turned_ns = now_ns;
        hc->turns = 0;
    }
    hc_state_turn(hc);
    if (++hc->turns >= HC_TURNS_MAX && !hc->stopping) {
        hc_schedule_set(&hc->loop.schedule, &hc->turn, hc->turned_ns + HC_TURN_NS);
    }
}

static void on_turn(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_turn(container_of(timer, struct hc, turn));
}

static void on_async(uv_async_t *async)
{
    struct hc *hc = container_of(async, struct hc, mailbox.handle);
    if (heap_is_set(&hc->turn.node) && !atomic_load(&hc->stop)) {
        return; /* that timer will call hc_turn() */
    }
    hc_turn(hc);
    if (atomic_load(&hc->stop)) {
        if (!hc->stopping) {
            hc_state_stop(hc);
        }
        uv_stop(&hc->loop.uv);
    }
}

/* ---- the thread ---- */

static int hc_thread_init(struct hc *hc, struct errmsg *e)
{
    int rc = hc_loop_init(&hc->loop, hc->options.seed, e);
    if (rc != 0) {
        return rc;
    }
    hc->loop.tls = hc->options.tls;
    hc->loop.host_timeout_s = (int)((hc->options.settings.host_timeout_ns + 999999999) / 1000000000);
    mailbox_open(&hc->mailbox, &hc->loop.uv, on_async);
    hc_timer_init(&hc->turn, on_turn);
    rc = hc_state_open(hc, hc_wake, e);
    if (rc != 0) {
        mailbox_close(&hc->mailbox, NULL);
        hc_loop_fini(&hc->loop);
    }
    return rc;
}

static void hc_thread_fini(struct hc *hc)
{
    hc_state_close(hc);
    mailbox_close(&hc->mailbox, NULL);
    hc_loop_fini(&hc->loop);
}

static void *hc_thread_main(void *arg)
{
    struct hc *hc = arg;
    hc->start_status = hc_thread_init(hc, &hc->start_error);
    bool started = hc->start_status == 0;
    if (started && hc->options.starts_paused) {
        hc_sync_all(hc);
    }
    (void)sem_post(&hc->started); /* cannot overflow */
    if (!started) {
        return NULL;
    }
    while (hc->options.starts_paused && sem_wait(&hc->resumed) != 0 && errno == EINTR) {
    }
    while (!hc->stopping) {
        (void)uv_run(&hc->loop.uv, UV_RUN_DEFAULT); /* returns after uv_stop() only */
    }
    while (!hc_is_quiet(hc)) {
        (void)uv_run(&hc->loop.uv, UV_RUN_ONCE); /* until runs are closed and proposals back */
    }
    hc_thread_fini(hc);
    return NULL;
}

/* ---- from outside ---- */

/* Start the thread with all signals blocked: they belong to the main thread, and SIGPIPE to
 * nobody. */
static void hc_free(struct hc *hc)
{
    (void)sem_destroy(&hc->started);
    (void)sem_destroy(&hc->resumed);
    hc_state_fini(hc);
    free(hc);
}

int hc_start(struct hc **out, const struct hc_options *options, struct errmsg *e)
{
    assert(options->store != NULL);
    assert(options->proposer != NULL);
    struct hc *hc = calloc(1, sizeof *hc);
    if (hc == NULL || hc_state_init(hc, options, hc_wake) != 0) {
        free(hc);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    hc->prober.submit = prober_submit;
    hc->remote_prober.submit = remote_submit;
    (void)sem_init(&hc->started, 0, 0); /* fails only for a value too large */
    (void)sem_init(&hc->resumed, 0, 0);
    int rc = thread_start(&hc->thread, "checks", hc_thread_main, hc) ? 0 : E_NOMEM;
    if (rc != 0) {
        hc_free(hc);
        return err_set(e, rc, "cannot start a thread");
    }
    while (sem_wait(&hc->started) != 0 && errno == EINTR) {
    }
    rc = hc->start_status;
    if (rc != 0) {
        (void)pthread_join(hc->thread, NULL); /* it is our own, and joinable */
        if (e != NULL) {
            *e = hc->start_error;
        }
        err_prefix(e, "health checker");
        hc_free(hc);
        return rc;
    }
    *out = hc;
    return 0;
}

void hc_resume(struct hc *hc)
{
    (void)sem_post(&hc->resumed); /* cannot overflow */
}

void hc_stop(struct hc *hc)
{
    if (hc == NULL) {
        return;
    }
    atomic_store(&hc->stop, true);
    hc_wake(hc);
    hc_resume(hc);
    (void)pthread_join(hc->thread, NULL); /* it is our own, and joinable */
    hc_free(hc);
}

void hc_set_leading(struct hc *hc, bool leading)
{
    atomic_store(&hc->leading, leading);
    hc_wake(hc);
}

void hc_reload_system_cas(struct hc *hc)
{
    atomic_store(&hc->loop.own_tls_stale, true);
}

struct reg_prober *hc_prober(struct hc *hc)
{
    return &hc->prober;
}

struct reg_remote_prober *hc_remote_prober(struct hc *hc)
{
    return &hc->remote_prober;
}
