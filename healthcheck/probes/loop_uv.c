/* One turn of libuv's loop: prepare handle, wait, sockets, check handle. The check handle runs the
 * schedule right after the sockets, so that timers which they set for "now" fire in the same turn.
 * The prepare handle sets the one uv timer to the earliest deadline; that timer does nothing but
 * end the wait. */
#include "healthcheck/probes/loop_uv.h"

#include <assert.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "base/clock.h"
#include "base/files.h"
#include "base/list.h"
#include "base/log/log.h"
#include "base/tls/check_verify.h"
#include "healthcheck/probes/resolve_uv.h"

enum { CA_REFRESH_MS = 5000 };

uint64_t hc_loop_now(void)
{
    return clock_mono_ns();
}

static void on_timer(uv_timer_t *timer)
{
    struct hc_loop *loop = container_of(timer, struct hc_loop, timer);
    loop->armed_ms = UINT64_MAX;
}

static void on_check(uv_check_t *check)
{
    struct hc_loop *loop = container_of(check, struct hc_loop, check);
    uint64_t now_ns = hc_loop_now();
    hc_schedule_woke(&loop->schedule, loop->wake_by_ns, now_ns);
    (void)hc_schedule_step(&loop->schedule, now_ns, HC_TURN_TIMERS); /* the rest: next turn */
}

static void on_prepare(uv_prepare_t *prepare)
{
    struct hc_loop *loop = container_of(prepare, struct hc_loop, prepare);
    uint64_t due = hc_schedule_next(&loop->schedule);
    uint64_t now_ns = hc_loop_now();
    loop->wake_by_ns = due > now_ns ? due : now_ns;
    if (due == HC_NEVER) {
        if (loop->armed_ms != UINT64_MAX) {
            uv_timer_stop(&loop->timer);
            loop->armed_ms = UINT64_MAX;
        }
        return;
    }
    /* Rounded up: a timer that fires early would only go round again. */
    uint64_t due_ms = due / 1000000 + (due % 1000000 != 0);
    if (due_ms == loop->armed_ms) {
        return;
    }
    uint64_t now_ms = now_ns / 1000000;
    uv_update_time(&loop->uv);
    int rc = uv_timer_start(&loop->timer, on_timer, due_ms > now_ms ? due_ms - now_ms : 0, 0);
    assert(rc == 0);
    (void)rc;
    loop->armed_ms = due_ms;
}

void hc_loop_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
    (void)suggested;
    struct hc_loop *loop = container_of(handle->loop, struct hc_loop, uv);
    *buf = uv_buf_init(loop->read, HC_READ_SIZE);
}

struct tls_identity *hc_loop_tls(struct hc_loop *loop)
{
    /* Without a store of authorities verification fails, and the check's output then says so. */
    const struct tls_settings settings = {
        .verify_outgoing = true, .any_cipher = true, .verify = check_verify_chain};
    if (atomic_exchange(&loop->own_tls_stale, false) && loop->own_tls != NULL) {
        (void)tls_identity_set(loop->own_tls, &settings, NULL); /* a failure keeps the old CAs */
    }
    if (loop->own_tls != NULL && uv_now(&loop->uv) >= loop->own_tls_due_ms) {
        struct errmsg e;
        bool changed;
        loop->own_tls_due_ms = uv_now(&loop->uv) + CA_REFRESH_MS;
        if (tls_identity_refresh(loop->own_tls, &changed, &e) != 0) {
            log_warn("agent.tls",
                     "Failed to reload the system's CAs, keeping the previous ones: error=\"%s\"",
                     e.text);
        }
    }
    if (loop->tls == NULL && tls_identity_new(&loop->own_tls, &settings, NULL) == 0) {
        loop->tls = loop->own_tls;
    }
    return loop->tls;
}

static int read_proxies(struct hc_loop *loop, struct errmsg *e)
{
    int rc = proxies_from_environment(&loop->proxies);
    return rc == 0 ? 0 : err_set(e, rc, "proxies: %s", err_text(rc));
}

int hc_loop_init(struct hc_loop *loop, uint64_t seed, struct errmsg *e)
{
    struct rlimit lim;
    bool known = getrlimit(RLIMIT_NOFILE, &lim) == 0;
    *loop = (struct hc_loop){.armed_ms = UINT64_MAX, .files_max = files_for_many()};
    loop->watches_max =
        known && lim.rlim_cur / 3 < HC_WATCHES_MAX ? (unsigned)(lim.rlim_cur / 3) : HC_WATCHES_MAX;
    list_init(&loop->watches);
    hc_schedule_init(&loop->schedule);
    rng_seed(&loop->rng, seed);
    loop->read = malloc(HC_READ_SIZE);
    loop->plain = malloc(HC_PLAIN_SIZE);
    if (loop->read == NULL || loop->plain == NULL) {
        free(loop->read);
        free(loop->plain);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    int rc = uv_loop_init(&loop->uv);
    if (rc != 0) {
        free(loop->read);
        free(loop->plain);
        return err_set(e, E_IO, "event loop: %s", uv_strerror(rc));
    }
    (void)uv_timer_init(&loop->uv, &loop->timer);     /* these only fill in structs */
    (void)uv_prepare_init(&loop->uv, &loop->prepare); /* (libuv: "always returns 0") */
    (void)uv_prepare_start(&loop->prepare, on_prepare);
    (void)uv_check_init(&loop->uv, &loop->check);
    (void)uv_check_start(&loop->check, on_check);
    owner_take(&loop->owner);
    rc = read_proxies(loop, e);
    if (rc == 0) {
        rc = hc_resolver_new(&loop->resolver, loop, e);
    }
    if (rc != 0) {
        hc_loop_fini(loop);
    }
    return rc;
}

void hc_loop_fini(struct hc_loop *loop)
{
    assert(owner_is_here(&loop->owner));
    hc_resolver_free(loop->resolver);
    loop->resolver = NULL;
    uv_close((uv_handle_t *)&loop->timer, NULL);
    uv_close((uv_handle_t *)&loop->prepare, NULL);
    uv_close((uv_handle_t *)&loop->check, NULL);
    (void)uv_run(&loop->uv, UV_RUN_DEFAULT); /* returns when the last handle is closed */
    int rc = uv_loop_close(&loop->uv);
    assert(rc == 0);
    (void)rc;
    tls_identity_free(loop->own_tls);
    proxies_fini(&loop->proxies);
    free(loop->read);
    free(loop->plain);
    owner_leave(&loop->owner);
}
