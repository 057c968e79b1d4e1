/* The thread of a lookup is detached, because the C library's resolver cannot be interrupted, and
 * libuv's thread pool would make a shutdown wait for it. The thread and the two handles each hold a
 * reference, so the thread can outlive the loop. An entry has at most one thread. */
#include "transport/discovery/discovery.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "base/thread.h"

enum {
    LOOKUP_TIMEOUT_MS = 30000,
    KILL_WAIT_MS = 1000, /* for the thread to kill a command and to report that */
    /* The pause after a lookup doubles. A command may call a cloud API that has a rate limit. */
    PAUSE_MIN_MS = 1000,
    PAUSE_SRV_MAX_MS = 2000,
    PAUSE_COMMAND_MAX_MS = 30000,
    PAUSE_RESET_MS = 15000, /* a caller that is this late has not needed addresses meanwhile */
    LOGGED_MAX = 8
};

struct discovery {
    uv_async_t finished;
    uv_timer_t timer;
    discovery_fn *done;
    void *arg;
    bool running; /* a thread owns lookup.result */
    bool pending;
    bool closing;
    unsigned pause_ms;
    uint64_t due_ms;
    struct errmsg logged[LOGGED_MAX]; /* the causes that were logged since the last success */
    unsigned n_logged;
    unsigned n_found; /* in the last success that was logged */
    /* Shared with the thread: */
    atomic_uint references;
    pthread_mutex_t lock; /* guards @abandoned, and orders the accesses to lookup.result */
    bool abandoned;       /* @finished is closed */
    struct discovery_lookup lookup;
};

static void discovery_unref(struct discovery *discovery)
{
    if (atomic_fetch_sub(&discovery->references, 1) == 1) {
        (void)pthread_mutex_destroy(&discovery->lock); /* it is unlocked */
        free(discovery);
    }
}

static void *discovery_run(void *arg)
{
    struct discovery *discovery = arg;
    if (discovery->lookup.entry.kind == DISCOVERY_COMMAND) {
        discovery_lookup_command(&discovery->lookup);
    } else {
        discovery_lookup_srv(&discovery->lookup);
    }
    pthread_mutex_lock(&discovery->lock);
    if (!discovery->abandoned) {
        (void)uv_async_send(&discovery->finished); /* cannot fail */
    }
    pthread_mutex_unlock(&discovery->lock);
    discovery_unref(discovery);
    return NULL;
}

/* A cause is the text before the first colon. What follows, such as the standard error of a
 * command, may contain a time or a request ID. */
static void discovery_log_failure(struct discovery *discovery, const struct errmsg *why)
{
    struct errmsg cause = *why;
    cause.text[strcspn(cause.text, ":")] = '\0';
    bool is_new = discovery->n_logged < LOGGED_MAX;
    for (unsigned i = 0; i < discovery->n_logged; i++) {
        is_new = is_new && strcmp(discovery->logged[i].text, cause.text) != 0;
    }
    if (is_new) {
        discovery->logged[discovery->n_logged++] = cause;
    }
    LOG_IF(is_new ? LOG_LEVEL_WARN : LOG_LEVEL_DEBUG, "agent",
           "Failed to discover join addresses, will retry: source=%s error=\"%s\"",
           discovery_label(discovery), why->text);
}

static void discovery_deliver(struct discovery *discovery, const struct discovery_result *result)
{
    if (result->status != 0) {
        discovery_log_failure(discovery, &result->why);
    } else if (discovery->n_logged > 0 || discovery->n_found != result->count) {
        log_info("agent", "Discovered join addresses: source=%s count=%u",
                 discovery_label(discovery), result->count);
        discovery->n_logged = 0;
        discovery->n_found = result->count;
    }
    const bool is_command = discovery->lookup.entry.kind == DISCOVERY_COMMAND;
    const unsigned pause_max_ms = is_command ? PAUSE_COMMAND_MAX_MS : PAUSE_SRV_MAX_MS;
    uint32_t jitter;
    rand_bytes(&jitter, sizeof jitter);
    discovery->pause_ms = MIN(MAX(2 * discovery->pause_ms, (unsigned)PAUSE_MIN_MS), pause_max_ms);
    discovery->due_ms = clock_mono_ms() + discovery->pause_ms - jitter % (discovery->pause_ms / 4);
    discovery->pending = false;
    discovery->done(discovery->arg, result);
}

static void discovery_on_closed(uv_handle_t *handle)
{
    discovery_unref(handle->data);
}

static void discovery_close_handles(struct discovery *discovery)
{
    pthread_mutex_lock(&discovery->lock);
    discovery->abandoned = true;
    pthread_mutex_unlock(&discovery->lock);
    uv_close((uv_handle_t *)&discovery->finished, discovery_on_closed);
    uv_close((uv_handle_t *)&discovery->timer, discovery_on_closed);
}

static void discovery_on_finished(uv_async_t *handle)
{
    struct discovery *discovery = handle->data;
    pthread_mutex_lock(&discovery->lock);
    const struct discovery_result result = discovery->lookup.result;
    pthread_mutex_unlock(&discovery->lock);
    discovery->running = false;
    (void)uv_timer_stop(&discovery->timer); /* cannot fail */
    if (discovery->closing) {
        discovery_close_handles(discovery);
    } else if (discovery->pending) {
        discovery_deliver(discovery, &result);
    }
}

/* The thread is blocked in the resolver or in the kernel. Its result will be dropped. */
static void discovery_on_timeout(uv_timer_t *timer)
{
    struct discovery *discovery = timer->data;
    if (discovery->closing) {
        discovery_close_handles(discovery);
        return;
    }
    struct discovery_result result = {.count = 0};
    result.status = err_set(&result.why, E_TIMEOUT, "the lookup did not finish within %d s",
                            LOOKUP_TIMEOUT_MS / 1000);
    discovery_deliver(discovery, &result);
}

struct discovery *discovery_new(uv_loop_t *loop,
                                const char *text,
                                int family,
                                discovery_fn *done,
                                void *arg)
{
    struct discovery *discovery = calloc(1, sizeof *discovery);
    if (discovery == NULL || discovery_entry_parse(&discovery->lookup.entry, text, NULL) != 0 ||
        uv_async_init(loop, &discovery->finished, discovery_on_finished) != 0) {
        free(discovery);
        return NULL;
    }
    (void)uv_timer_init(loop, &discovery->timer);     /* cannot fail */
    (void)pthread_mutex_init(&discovery->lock, NULL); /* likewise */
    discovery->finished.data = discovery;
    discovery->timer.data = discovery;
    discovery->done = done;
    discovery->arg = arg;
    discovery->lookup.family = family;
    discovery->lookup.timeout_ms = LOOKUP_TIMEOUT_MS;
    atomic_init(&discovery->references, 2);
    return discovery;
}

void discovery_start(struct discovery *discovery)
{
    const uint64_t now_ms = clock_mono_ms();
    if (discovery->running || now_ms < discovery->due_ms) {
        return;
    }
    if (now_ms > discovery->due_ms + PAUSE_RESET_MS) {
        discovery->pause_ms = 0;
    }
    struct discovery_result *result = &discovery->lookup.result;
    *result = (struct discovery_result){.status = 0};
    discovery->running = true;
    discovery->pending = true;
    atomic_fetch_add(&discovery->references, 1);
    pthread_t thread;
    if (!thread_start(&thread, "discovery", discovery_run, discovery)) {
        atomic_fetch_sub(&discovery->references, 1);
        result->status = err_set(&result->why, E_NOMEM, "cannot start a thread");
        (void)uv_async_send(&discovery->finished); /* cannot fail */
        return;
    }
    (void)pthread_detach(thread); /* it is joinable */
    (void)uv_timer_start(&discovery->timer, discovery_on_timeout, LOOKUP_TIMEOUT_MS + KILL_WAIT_MS,
                         0); /* it has a callback */
}

bool discovery_is_pending(const struct discovery *discovery)
{
    return discovery != NULL && discovery->pending;
}

const char *discovery_label(const struct discovery *discovery)
{
    return discovery->lookup.entry.label;
}

void discovery_close(struct discovery *discovery)
{
    if (discovery == NULL) {
        return;
    }
    discovery->closing = true;
    atomic_store(&discovery->lookup.canceled, true);
    if (discovery->running && discovery->lookup.entry.kind == DISCOVERY_COMMAND) {
        /* The process must not exit before the thread has killed the command. */
        (void)uv_timer_start(&discovery->timer, discovery_on_timeout, KILL_WAIT_MS, 0);
    } else {
        discovery_close_handles(discovery);
    }
}
