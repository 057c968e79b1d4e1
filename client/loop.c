/* Each turn: let go of what closes, begin what is due, poll, go on with what has moved.
 *
 *              due                  answered: the hook says when next
 *     resting ─────► busy ──────────────────────────────────────────► resting
 *        ▲             │ failed: the next server at once; after a round of all of them, a rest
 *        └─────────────┘                                       that doubles, with jitter
 */
#include "client/loop.h"

#include <assert.h>
#include <errno.h>
#include <openssl/crypto.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/clock_boot.h"
#include "base/thread.h"
#include "client/exit.h"
#include "client/fail.h"
#include "client/fork_guard.h"
#include "client/loop_private.h"

enum { REST_FIRST_MS = 50, REST_MAX_MS = 10000, LEASE_TICK_MS = 200 };
enum { UNPROBED_MAX_MS = 8000 };

static void resume_work(struct loop *l)
{
    fork_guard_enter();
    (void)pthread_mutex_lock(&l->lock);
}

static void pause_work(struct loop *l)
{
    (void)pthread_mutex_unlock(&l->lock);
    fork_guard_leave();
}

/* ---- callbacks and the log ---- */

void loop_callback_begin(struct loop *l)
{
    pause_work(l);
}

void loop_callback_end(struct loop *l)
{
    resume_work(l);
}

void loop_log(struct loop *l, const char *format, ...)
{
    if (l->log != NULL) {
        struct rollcall_error line;
        va_list ap;
        va_start(ap, format);
        fail_text(&line, format, ap);
        va_end(ap);
        loop_callback_begin(l);
        l->log(l->log_arg, line.text);
        loop_callback_end(l);
    }
}

/* ---- connections ---- */

static void forget_kept(struct loop *l, unsigned i)
{
    l->n_kept--;
    memmove(&l->kept[i], &l->kept[i + 1], (l->n_kept - i) * sizeof l->kept[0]);
}

struct connection loop_take_connection(struct loop *l, uint64_t server)
{
    for (unsigned i = 0; i < l->n_kept; i++) {
        if (l->kept[i].server == server) {
            struct connection c = l->kept[i].connection;
            forget_kept(l, i);
            return c;
        }
    }
    return NO_CONNECTION;
}

void loop_keep_connection(struct loop *l, struct connection c, uint64_t server)
{
    if (l->n_kept == KEPT_MAX) {
        connection_close(&l->kept[0].connection);
        forget_kept(l, 0);
    }
    assert(c.fd >= 0 && l->n_kept < KEPT_MAX);
    l->kept[l->n_kept].connection = c;
    l->kept[l->n_kept++].server = server;
}

/* Reads the changed credential files. Only a new HTTPS connection needs the certificates. */
static void refresh_credentials(struct loop *l, bool needs_certificates)
{
    struct errmsg why;
    int rc = 0;
    if (!needs_certificates) {
        rc = credentials_refresh_token(l->credentials, &why);
    } else if (openssl_hold()) {
        rc = credentials_refresh(l->credentials, &why);
        openssl_release();
    }
    if (rc != 0) {
        loop_log(l, "%s", why.text);
    }
}

/* A session for a new connection to @to. NULL: memory has run out, or the program ends. */
static struct tls *new_session(struct loop *l, const struct server *to)
{
    struct tls *t = NULL;
    if (!openssl_hold()) {
        return NULL;
    }
    const char *name = l->server_name != NULL ? l->server_name : to->name->host;
    t = tls_new(&t, l->tls, TLS_CLIENT, name) == 0 ? t : NULL;
    openssl_release();
    return t;
}

const char *loop_send_request(struct loop *l,
                              struct exchange *x,
                              const struct request *r,
                              const struct server *to,
                              struct connection c,
                              uint64_t now_ms)
{
    const char *datacenter = x == &l->probe ? NULL : l->datacenter;
    const bool needs_session = c.fd < 0 && to->name->https;
    refresh_credentials(l, needs_session);
    const bool written = request_write(r, to->host, to->name, l->credentials, datacenter, &x->out);
    if (needs_session) {
        c.tls = new_session(l, to);
    }
    x->extra_ms = r->extra_ms;
    const bool begun = exchange_begin(x, to, c, now_ms, r->limit_ms);
    return !written ? "out of memory" : begun ? NULL : x->why;
}

/* ---- the way of a task ---- */

/* None until each server had its turn; then 50 ms, doubling up to 10 s, of which half is random. */
static uint64_t rest_ms(struct loop *l, unsigned failures)
{
    unsigned servers = servers_count(&l->servers);
    if (failures % servers != 0) {
        return 0;
    }
    unsigned round = failures / servers;
    uint64_t rest = round > 8 ? REST_MAX_MS : (uint64_t)REST_FIRST_MS << (round - 1);
    rest = rest > REST_MAX_MS ? REST_MAX_MS : rest;
    return rest / 2 + rng_below(&l->random, rest / 2 + 1);
}

void task_finish_request(struct task *t)
{
    assert(t->busy);
    exchange_end(&t->x);
    t->busy = false;
    if (t->poked) {
        t->poked = false;
        t->due_ms = 0;
    }
}

/* What is parked at a server that hangs would only notice at its own deadline. */
static void leave_server(struct loop *l, uint64_t server)
{
    for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
        struct task *t = task_of(i);
        if (t->busy && t->parked && t->x.server == server) {
            t->due_ms = 0;
            task_finish_request(t);
        }
    }
}

static void server_failed(struct loop *l, uint64_t server, const char *why)
{
    servers_failed(&l->servers, server);
    if (server != 0 && l->answering == server) {
        l->answering = 0;
        loop_log(l, "lost a registry server, trying another: %s", why);
    }
}

/* A certificate that does not hold needs a person, so it is told also when the next server only was
 * down: "localhost" is two addresses. */
static void task_failed(struct loop *l, struct task *t, int code, const char *why, uint64_t now_ms)
{
    char both[2 * EXCHANGE_WHY_SIZE + 16];
    if (t->x.distrusted) {
        l->told = l->told && l->distrust[0] != '\0';                /* this is news */
        (void)snprintf(l->distrust, sizeof l->distrust, "%s", why); /* of the same size */
    } else if (l->distrust[0] != '\0') {
        (void)snprintf(both, sizeof both, "%s (previous error: %s)", why, l->distrust); /* fits */
        why = both;
    }
    t->failures++;
    t->due_ms = now_ms + rest_ms(l, t->failures);
    if (l->answering == 0 && !l->told && t->failures >= servers_count(&l->servers)) {
        l->told = true;
        loop_log(l, "no registry server responds, retrying: %s", why);
    }
    t->kind->failed(t, code, why, now_ms);
}

static void begin(struct loop *l, struct task *t, uint64_t now_ms)
{
    assert(!t->busy && !t->closing);
    struct server to;
    if (!servers_find(&l->servers, t->next_server, &to) && !servers_current(&l->servers, &to)) {
        servers_failed(&l->servers, 0);
        task_failed(l, t, ROLLCALL_ETIMEOUT, "cannot resolve the server's host name", now_ms);
        return;
    }
    struct request r = {.method = NULL};
    t->due_ms = TASK_RESTS;
    t->next_server = 0;
    if (t->kind->ask(t, &to, &r, now_ms)) {
        struct connection c = t->fresh || r.once ? NO_CONNECTION : loop_take_connection(l, to.id);
        t->fresh = false;
        t->once = r.once;
        t->parked = r.limit_ms > REQUEST_TRY_MS && !r.once;
        t->busy = true;
        t->probed = t->parked && r.limit_ms > UNPROBED_MAX_MS;
        const char *why = loop_send_request(l, &t->x, &r, &to, c, now_ms);
        if (why != NULL) {
            server_failed(l, to.id, why);
            task_failed(l, t, ROLLCALL_ETIMEOUT, why, now_ms);
            task_finish_request(t);
        }
    }
    request_fini(&r);
}

static void answered(struct loop *l, struct task *t, uint64_t now_ms)
{
    uint64_t server = t->x.server;
    struct connection c = exchange_take_connection(&t->x);
    if (c.fd >= 0) {
        loop_keep_connection(l, c, server);
    }
    t->due_ms = TASK_RESTS;
    t->is_preparing = false;
    if (t->kind->answered(t, &t->x.answer, now_ms)) {
        if (t->is_preparing) {
            return;
        }
        l->answering = server;
        l->distrust[0] = '\0';
        t->failures = 0;
        if (l->told) {
            l->told = false;
            loop_log(l, "a registry server is responding again");
        }
        return;
    }
    char why[EXCHANGE_WHY_SIZE];
    const struct buf *body = &t->x.answer.http.body;
    (void)snprintf(why, sizeof why, "status %d: %.*s", t->x.answer.http.status, /* it may be cut */
                   (int)(body->len < sizeof why ? body->len : sizeof why),
                   body->len > 0 ? body->p : "");
    server_failed(l, server, why);
    task_failed(l, t, ROLLCALL_ETIMEOUT, why, now_ms);
}

static void step(struct loop *l, struct task *t, short found, uint64_t now_ms)
{
    enum exchange_state state = exchange_step(&t->x, found, now_ms);
    bool late = now_ms >= exchange_deadline(&t->x);
    uint64_t server = t->x.server;
    switch (state) {
        case EXCHANGE_GOING:
            return;
        case EXCHANGE_DONE:
            answered(l, t, now_ms);
            break;
        case EXCHANGE_TOO_BIG:
            task_failed(l, t, ROLLCALL_ELIMIT, t->x.why, now_ms);
            break;
        case EXCHANGE_FAILED:
            if (t->x.reused &&
                !late) { /* closed while it was idle: says nothing about the server */
                t->fresh = true;
                t->due_ms = 0;
                break;
            }
            server_failed(l, server, t->x.why);
            task_failed(l, t, t->once && t->x.sent_any ? ROLLCALL_EUNKNOWN : ROLLCALL_ETIMEOUT,
                        t->x.why, now_ms);
            task_finish_request(t);
            if (late) {
                leave_server(l, server);
            }
            return;
    }
    task_finish_request(t);
}

/* ---- the thread ---- */

void loop_free_task(struct loop *l, struct task *t)
{
    bool *gone = t->gone;
    list_remove(&t->link);
    l->n_tasks--;
    exchange_end(&t->x);
    loop_callback_begin(l);
    t->kind->free(t);
    loop_callback_end(l);
    if (gone != NULL) {
        *gone = true;
    }
    (void)pthread_cond_broadcast(&l->changed);
}

/* Delivers the completions, and frees the tasks that close. */
static void let_go(struct loop *l)
{
    for (struct list *i = l->tasks.next; i != &l->tasks;) {
        struct task *t = task_of(i);
        i = i->next;
        if (l->is_canceling && t->completion.is_pending && !completion_is_due(t)) {
            completion_cancel(t);
        }
        if (completion_is_due(t)) {
            completion_deliver(l, t);
        } else if (t->closing) {
            loop_free_task(l, t);
        }
    }
}

/* Makes @t due if its lease has expired. The timeout of poll() does not include the time for which
 * the machine is suspended, so *@next_ms is kept near. */
static void watch_lease(struct task *t, uint64_t now_ms, uint64_t *next_ms)
{
    if (t->lease_end_ms == 0) {
        return;
    }
    if (clock_boot_ms() >= t->lease_end_ms) {
        if (t->busy) {
            task_finish_request(t);
        }
        t->due_ms = 0;
    }
    *next_ms = now_ms + LEASE_TICK_MS < *next_ms ? now_ms + LEASE_TICK_MS : *next_ms;
}

/* Closes @t if its time is up, or lowers *@next_ms to that time. */
static void watch_close_time(struct task *t, uint64_t now_ms, uint64_t *next_ms)
{
    if (t->close_by_ms == 0 || t->closing) {
        return;
    }
    if (now_ms >= t->close_by_ms) {
        t->kind->failed(t, ROLLCALL_ETIMEOUT, "no server responded in time", now_ms);
        t->closing = true;
    }
    *next_ms = t->close_by_ms < *next_ms ? t->close_by_ms : *next_ms;
}

static void apply_interruption(struct task *t)
{
    if (t->interrupted) {
        t->interrupted = false;
        if (t->busy) {
            task_finish_request(t);
        }
        t->due_ms = 0;
    }
}

static unsigned count_throttled_requests(struct loop *l)
{
    unsigned n = 0;
    for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
        n += task_of(i)->is_throttled && task_of(i)->busy ? 1 : 0;
    }
    return n;
}

/* Fill l->polls; returns how many there are. @next_ms becomes the time of what comes next. */
static unsigned begin_and_collect(struct loop *l, uint64_t now_ms, uint64_t *next_ms)
{
    unsigned n = 0;
    unsigned n_throttled = count_throttled_requests(l);
    l->polls[n++] = (struct pollfd){.fd = l->wake, .events = POLLIN};
    l->polls[n++] = (struct pollfd){.fd = -1}; /* for the probe */
    for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
        struct task *t = task_of(i);
        apply_interruption(t);
        watch_lease(t, now_ms, next_ms);
        watch_close_time(t, now_ms, next_ms);
        t->slot = -1;
        if (!t->busy && !t->closing && t->due_ms <= now_ms) {
            if (t->is_throttled && n_throttled >= THROTTLED_MAX) {
                continue; /* the end of another request wakes the loop */
            }
            begin(l, t, now_ms);
            n_throttled += t->is_throttled && t->busy ? 1 : 0;
        }
        if (t->closing || completion_is_due(t)) {
            *next_ms = 0;
        } else if (t->busy) {
            t->slot = (int)n;
            l->polls[n++] =
                (struct pollfd){.fd = exchange_fd(&t->x), .events = exchange_events(&t->x)};
        }
        uint64_t at = t->busy ? exchange_wake_ms(&t->x) : t->due_ms;
        *next_ms = at < *next_ms ? at : *next_ms;
    }
    if (l->probe.server == 0) {
        loop_probe_begin(l, now_ms, next_ms);
    }
    if (l->probe.server != 0) {
        const uint64_t at = exchange_deadline(&l->probe);
        *next_ms = at < *next_ms ? at : *next_ms;
        l->polls[1] =
            (struct pollfd){.fd = exchange_fd(&l->probe), .events = exchange_events(&l->probe)};
    }
    for (unsigned i = 0; i < l->n_kept; i++) {
        l->polls[n++] = (struct pollfd){.fd = l->kept[i].connection.fd, .events = POLLIN};
    }
    assert(n <= sizeof l->polls / sizeof l->polls[0]);
    return n;
}

static void wake_followers(struct loop *l)
{
    for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
        struct task *t = task_of(i);
        if (t->follows_server && !t->busy && t->due_ms != TASK_RESTS) {
            t->due_ms = 0;
        }
    }
}

/* An idle connection on which something comes has been closed, or speaks out of turn. */
static void check_kept(struct loop *l, const struct pollfd *polls)
{
    for (unsigned i = l->n_kept; i-- > 0;) {
        if (polls[i].revents != 0) {
            connection_close(&l->kept[i].connection);
            forget_kept(l, i);
            wake_followers(l);
        }
    }
}

static void wait_for_something(struct loop *l, unsigned n, uint64_t now_ms, uint64_t next_ms)
{
    uint64_t wait = next_ms > now_ms ? next_ms - now_ms : 0;
    pause_work(l);
    if (poll(l->polls, n, wait > INT32_MAX ? -1 : (int)wait) < 0) {
        for (unsigned i = 0; i < n; i++) { /* no memory, or a signal: look again */
            l->polls[i].revents = 0;
        }
    }
    uint64_t count;
    if (l->polls[0].revents != 0 && read(l->wake, &count, sizeof count) < 0) {
        assert(errno == EAGAIN || errno == EINTR);
    }
    resume_work(l);
}

static void *run(void *arg)
{
    struct loop *l = arg;
    resume_work(l);
    for (;;) {
        let_go(l);
        if (l->stopping && l->n_tasks == 0) {
            break;
        }
        uint64_t now_ms = clock_mono_ms();
        uint64_t next_ms = TASK_RESTS;
        unsigned n = begin_and_collect(l, now_ms, &next_ms);
        unsigned n_kept = l->n_kept;
        wait_for_something(l, n, now_ms, next_ms);
        check_kept(l, &l->polls[n - n_kept]);
        now_ms = clock_mono_ms();
        for (struct list *i = l->tasks.next; i != &l->tasks; i = i->next) {
            struct task *t = task_of(i);
            if (t->busy && !t->closing && !t->interrupted && t->slot >= 0) {
                step(l, t, l->polls[t->slot].revents, now_ms);
            }
        }
        if (l->probe.server != 0) {
            loop_probe_step(l, l->polls[1].revents, now_ms);
        }
    }
    if (l->tls != NULL && openssl_hold()) {
        OPENSSL_thread_stop(); /* it takes a lock, so it must not run outside the fork guard */
        openssl_release();
    }
    pause_work(l);
    return NULL;
}

void loop_wake(struct loop *l)
{
    const uint64_t one = 1;
    ssize_t n = write(l->wake, &one, sizeof one);
    assert(n == (ssize_t)sizeof one || errno == EAGAIN); /* full: it is awake */
}

/* ---- the interface ---- */

int loop_start(struct loop *l, const char *addresses, bool https, struct rollcall_error *e)
{
    uint64_t seed;
    rand_bytes(&seed, sizeof seed);
    rng_seed(&l->random, seed);
    list_init(&l->tasks);
    l->probe = EXCHANGE_IDLE;
    l->pid = getpid();
    int rc = servers_init(&l->servers, addresses, https, seed, e);
    if (rc != 0) {
        return rc;
    }
    rc = fail(e, ROLLCALL_ENOMEM, "cannot start a thread");
    (void)pthread_mutex_init(&l->lock, NULL); /* cannot fail with default attributes */
    if (!thread_cond_init(&l->changed)) {
        goto err_after_servers;
    }
    l->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (l->wake < 0) {
        goto err_after_cond;
    }
    (void)pthread_mutex_lock(&l->lock); /* the thread shall see its own id */
    bool started = thread_start(&l->thread, "rollcall", run, l);
    (void)pthread_mutex_unlock(&l->lock);
    if (started) {
        return 0;
    }
    (void)close(l->wake); /* never used */
err_after_cond:
    (void)pthread_cond_destroy(&l->changed);
err_after_servers:
    servers_fini(&l->servers, 0);
    (void)pthread_mutex_destroy(&l->lock);
    return rc;
}

void loop_stop(struct loop *l, uint64_t deadline_ms)
{
    (void)pthread_mutex_lock(&l->lock);
    l->stopping = true;
    loop_wake(l);
    (void)pthread_mutex_unlock(&l->lock);
    (void)pthread_join(l->thread, NULL);
    exchange_end(&l->probe);
    while (l->n_kept > 0) {
        connection_close(&l->kept[--l->n_kept].connection);
    }
    (void)close(l->wake);
    servers_fini(&l->servers, deadline_ms);
    (void)pthread_cond_destroy(&l->changed);
    (void)pthread_mutex_destroy(&l->lock);
}

int loop_usable(struct loop *l, bool waits, struct rollcall_error *e)
{
    if (l->pid != getpid()) {
        return fail(e, ROLLCALL_EPLACE, "this client belongs to the parent process");
    }
    if (waits && pthread_equal(l->thread, pthread_self())) {
        return fail(e, ROLLCALL_EPLACE, "a blocking function cannot be called from a callback");
    }
    return 0;
}

int loop_add_task(struct loop *l, struct task *t, struct rollcall_error *e)
{
    assert(t->kind->ask != NULL && t->kind->answered != NULL && t->kind->failed != NULL);
    assert(!t->closing && !t->busy);
    if (l->n_tasks >= TASKS_MAX) {
        return fail(e, ROLLCALL_ELIMIT, "more than %d concurrent handles and calls", TASKS_MAX);
    }
    t->loop = l;
    t->x = EXCHANGE_IDLE;
    t->slot = -1;
    list_push(&l->tasks, &t->link);
    l->n_tasks++;
    loop_wake(l);
    return 0;
}

int task_start(struct loop *l, struct task *t, struct rollcall_error *e)
{
    (void)pthread_mutex_lock(&l->lock);
    const int rc = loop_add_task(l, t, e);
    (void)pthread_mutex_unlock(&l->lock);
    return rc;
}

void task_interrupt(struct task *t)
{
    t->interrupted = true;
    loop_wake(t->loop);
}

void task_poke(struct task *t)
{
    t->due_ms = t->busy ? t->due_ms : 0;
    t->poked = t->busy;
    loop_wake(t->loop);
}

void task_close(struct task *t)
{
    struct loop *l = t->loop;
    bool inside = pthread_equal(l->thread, pthread_self()) != 0;
    bool gone = false;
    (void)pthread_mutex_lock(&l->lock);
    t->gone = inside ? NULL : &gone;
    t->closing = true;
    loop_wake(l);
    while (!inside && !gone) {
        (void)pthread_cond_wait(&l->changed, &l->lock);
    }
    (void)pthread_mutex_unlock(&l->lock);
}

struct task *loop_first_to_end(struct loop *l)
{
    struct task *found = NULL;
    (void)pthread_mutex_lock(&l->lock);
    for (struct list *i = l->tasks.next; i != &l->tasks && found == NULL; i = i->next) {
        struct task *t = task_of(i);
        found = t->kind->end != NULL && !t->closing && t->close_by_ms == 0 ? t : NULL;
    }
    (void)pthread_mutex_unlock(&l->lock);
    return found;
}
