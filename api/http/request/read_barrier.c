/* How a request passes: waiting ─ the question is asked ─► covered ─ its answer ─► released ─ turn
 * by turn ─► after(). Requests that came after the question was asked wait for the next one. */
#include "api/http/request/read_barrier.h"

#include <assert.h>

#include "api/http/read/read.h"
#include "api/http/read/read_client.h"
#include "api/http/request/authorize.h"
#include "api/http/server/heartbeat.h"
#include "base/err.h"

void read_barrier_init(struct read_barrier *g, struct api_loop *a)
{
    *g = (struct read_barrier){.n = 0};
    list_init(&g->released);
    for (int i = 0; i < 2; i++) {
        g->levels[i].loop = a;
        list_init(&g->levels[i].covered);
        list_init(&g->levels[i].waiting);
    }
}

bool read_barrier_open(struct api_loop *a, bool consistent)
{
    struct reg_read_barrier *read_barrier = a->server->read_barrier;
    return read_barrier == NULL ? loop_moment(a)->known_leader
                                : read_barrier->open(read_barrier, consistent);
}

bool read_barrier_filled(struct api_loop *a)
{
    struct reg_read_barrier *read_barrier = a->server->read_barrier;
    /* A client agent checks each name instead. */
    return read_barrier == NULL || a->server->client != NULL || read_barrier->filled(read_barrier);
}

static struct request *read_barrier_request(struct list *l)
{
    struct read_barrier_wait *w = container_of(l, struct read_barrier_wait, link);
    return container_of(w, struct request, wait);
}

/* A client agent's own endpoints work without the servers, with the tokens that it has cached. */
static bool read_barrier_is_optional(const struct request *r)
{
    return r->pub.server->client != NULL && r->pub.endpoint->on_client != ON_CLIENT_CACHED;
}

/* The question of the requests in @from is answered. */
static void read_barrier_release(struct read_barrier *g, struct list *from, int status)
{
    for (struct list *l = from->next; l != from; l = l->next) {
        struct request *r = read_barrier_request(l);
        r->wait.status = read_barrier_is_optional(r) ? 0 : status;
    }
    list_splice(&g->released, from);
}

static void on_answered(struct reg_reply *reply);

/* Ask for all waiting requests. On an error they go on waiting, and no question is under way. */
static int read_barrier_ask(struct read_barrier_level *lv, bool consistent)
{
    struct api_loop *a = lv->loop;
    struct reg_read_barrier *read_barrier = a->server->read_barrier;
    assert(!lv->asked && list_empty(&lv->covered));
    lv->question = (struct reg_read_barrier_req){
        .reply = {.to = a->replies, .done = on_answered},
        .consistent = consistent,
    };
    list_init(&lv->question.reply.link);
    int rv = read_barrier->submit(read_barrier, &lv->question);
    if (rv == 0) {
        lv->asked = true;
        list_splice(&lv->covered, &lv->waiting);
    }
    return rv;
}

static void on_answered(struct reg_reply *reply)
{
    struct reg_read_barrier_req *q = container_of(reply, struct reg_read_barrier_req, reply);
    struct read_barrier_level *lv = container_of(q, struct read_barrier_level, question);
    struct api_loop *a = lv->loop;
    assert(lv->asked);
    lv->asked = false;
    a->moment.at_ms = UINT64_MAX; /* whether there is a leader was found out a moment ago */
    read_barrier_release(&a->read_barrier, &lv->covered, q->status);
    if (!list_empty(&lv->waiting)) {
        int rv = read_barrier_ask(lv, q->consistent); /* also for who waits while we stop */
        read_barrier_release(&a->read_barrier, &lv->waiting, rv);
    }
    read_barrier_turn(a);
    loop_check_stopped(a); /* everybody who waited may have hung up */
}

int read_barrier_wait(struct request *r,
                      bool consistent,
                      void (*after)(struct request *r, int status))
{
    struct read_barrier *g = &r->loop->read_barrier;
    struct read_barrier_level *lv = &g->levels[consistent ? 1 : 0];
    assert(r->pending == 0 && r->wait.after == NULL && list_empty(&r->wait.link));
    if (r->loop->server->read_barrier == NULL) {
        return E_NOTLEADER;
    }
    if (g->n >= READ_BARRIER_WAITING_MAX) {
        return E_FULL;
    }
    list_push(&lv->waiting, &r->wait.link);
    int rv = E_NOTLEADER;
    if (!read_client_is_disconnected(r->loop)) {
        rv = lv->asked ? 0 : read_barrier_ask(lv, consistent);
    }
    if (rv != 0 && read_barrier_is_optional(r)) {
        r->wait.status = 0;
        read_barrier_resume(r);
    } else if (rv != 0) {
        list_remove(&r->wait.link);
        return rv;
    }
    r->wait.after = after;
    r->pending = 1;
    g->n++;
    return 0;
}

void read_barrier_leave(struct request *r)
{
    if (r->wait.after == NULL) {
        return;
    }
    assert(r->pending == 1 && r->loop->read_barrier.n > 0);
    list_remove(&r->wait.link);
    r->wait.after = NULL;
    r->pending = 0;
    r->loop->read_barrier.n--;
}

void read_barrier_turn(struct api_loop *a)
{
    struct read_barrier *g = &a->read_barrier;
    if (list_empty(&g->released)) {
        return;
    }
    const uint64_t held_max = a->client_memory.bytes + client_memory_burst(&a->client_memory);
    for (int i = 0;
         i < LOOP_WAKES_PER_TURN && !list_empty(&g->released) && a->client_memory.bytes <= held_max;
         i++) {
        struct request *r = read_barrier_request(g->released.next);
        void (*after)(struct request * r, int status) = r->wait.after;
        int status = r->wait.status;
        read_barrier_leave(r);
        after(r, status); /* the last touch */
    }
    loop_schedule(a);
}

bool read_barrier_has_work(const struct read_barrier *g)
{
    return !list_empty(&g->released);
}

bool read_barrier_asks(const struct read_barrier *g)
{
    return g->levels[0].asked || g->levels[1].asked;
}

void read_barrier_refuse(struct request *r, int status)
{
    assert(status != 0);
    if (status == E_FULL) {
        request_busy(&r->pub);
    } else if (r->pub.server->client != NULL) {
        request_finish(r, request_answer_failure(r, 500, read_client_explain(r)), false);
    } else if (!heartbeat_refuse(r)) {
        request_finish(r, request_answer_failure(r, 500, "No cluster leader"), false);
    }
}

/* ---- calls ---- */

static void read_barrier_go_on(struct request *r)
{
    if (r->wait.status != 0) {
        read_barrier_refuse(r, r->wait.status);
    } else if (authorize_again(r)) {
        r->passed(&r->pub);
    }
}

static void on_call(struct request *r, int status)
{
    assert(status == r->wait.status);
    r->pending = 1; /* as any reply that a call waited for */
    request_go_on(r, read_barrier_go_on);
}

int read_barrier_suspend(struct request *r, struct list *queue, void (*then)(struct api_req *r))
{
    struct read_barrier *g = &r->loop->read_barrier;
    assert(r->pending == 0 && r->in_call);
    if (g->n >= READ_BARRIER_WAITING_MAX) {
        return E_FULL;
    }
    list_push(queue, &r->wait.link);
    r->wait.after = on_call;
    r->wait.status = 0;
    r->passed = then;
    r->pending = 1;
    g->n++;
    return 0;
}

void read_barrier_resume(struct request *r)
{
    list_remove(&r->wait.link);
    list_push(&r->loop->read_barrier.released, &r->wait.link);
    loop_schedule(r->loop);
}

static void read_barrier_go_on_anyway(struct request *r)
{
    if (authorize_again(r)) {
        r->passed(&r->pub);
    }
}

static void on_try(struct request *r, int status)
{
    (void)status; /* the store is as fresh as it can be */
    r->pending = 1;
    request_go_on(r, read_barrier_go_on_anyway);
}

bool api_takes_stale(struct api_req *r)
{
    return api_flag(r, "stale") && read_barrier_filled(request_of(r)->loop);
}

void api_await_fresh(struct api_req *pub, bool consistent, api_call_fn then)
{
    struct request *r = request_of(pub);
    assert(r->pending == 0 && r->in_call);
    if (read_barrier_open(r->loop, consistent)) {
        then(pub);
        return;
    }
    r->passed = then;
    int rv = read_barrier_wait(r, consistent, on_call);
    if (rv != 0) {
        read_barrier_refuse(r, rv);
    }
}

bool api_is_fresh(const struct api_req *pub)
{
    return read_barrier_open(request_of(pub)->loop, false);
}

void api_try_fresh(struct api_req *pub, api_call_fn then)
{
    struct request *r = request_of(pub);
    assert(r->pending == 0 && r->in_call);
    r->passed = then;
    if (!loop_moment(r->loop)->known_leader || read_barrier_wait(r, false, on_try) != 0) {
        then(pub);
    }
}

/* Level and wait, of which only the first is kept. False: the request was answered. */
static bool take_level(struct request *r, struct read_options *level)
{
    struct read_options unused = {.index = 0}; /* it does not wait, but Consul reads them */
    *level = (struct read_options){.index = 0};
    const char *error = read_options_level(r, level);
    error = error != NULL ? error : read_options_wait(r, &unused);
    if (error != NULL) {
        request_finish(r, request_answer_text(400, error), false);
    }
    return error == NULL;
}

bool api_read_options_good(struct api_req *pub)
{
    struct read_options unused;
    return take_level(request_of(pub), &unused);
}

void api_await_read(struct api_req *pub, api_call_fn then)
{
    struct request *r = request_of(pub);
    if (!take_level(r, &r->read)) {
        return;
    }
    read_settle_level(r->loop, &r->read);
    if (r->read.stale) {
        then(pub);
    } else {
        api_await_fresh(pub, r->read.consistent, then);
    }
}
