/* A notification is a call whose sender is this module, which discards the response. */
#include "raft/leader_calls.h"

#include <stdlib.h>

#include "raft/core.h"

enum { QUEUE_MAX = 256, TIMEOUT_MS = 3000 };

/* A call that this module allocated: a notification, or a call from another server. */
struct owned_call {
    struct reg_leader_call call;
    struct peer_call *peer_call; /* NULL for a notification */
};

static void on_owned_call_done(struct reg_reply *reply)
{
    struct owned_call *owned = container_of(reply, struct owned_call, call.reply);
    if (owned->peer_call != NULL) {
        /* For the caller, E_CANCELED would mean that it is stopping itself. */
        const int status = owned->call.status == E_CANCELED ? E_NOTLEADER : owned->call.status;
        peers_answer(owned->peer_call, status, buf_slice(&owned->call.response));
    }
    buf_fini(&owned->call.request);
    buf_fini(&owned->call.response);
    free(owned);
}

/* Returns NULL without memory. */
static struct owned_call *leader_calls_allocate(struct repl *repl, struct slice request)
{
    struct owned_call *owned = calloc(1, sizeof *owned);
    if (owned == NULL) {
        return NULL;
    }
    owned->call.reply = (struct reg_reply){.to = &repl->propose.remote, .done = on_owned_call_done};
    list_init(&owned->call.reply.link);
    buf_add_slice(&owned->call.request, request);
    if (!buf_ok(&owned->call.request)) {
        on_owned_call_done(&owned->call.reply);
        return NULL;
    }
    return owned;
}

/* Ends @call. An owned call ends at once, because a stopping core may run no further replies. */
static void leader_calls_finish(struct reg_leader_call *call, int status)
{
    if (call->reply.done == on_owned_call_done) {
        call->status = status;
        on_owned_call_done(&call->reply);
    } else {
        reg_leader_call_respond(call, status);
    }
}

static void leader_calls_deliver(struct leader_calls *calls, struct reg_leader_call *call)
{
    pthread_mutex_lock(&calls->lock);
    const int rc =
        calls->handler == NULL ? E_NOTLEADER : queue_push(calls->handler->calls, &call->reply.link);
    pthread_mutex_unlock(&calls->lock);
    if (rc != 0) {
        leader_calls_finish(call, rc);
    }
}

void leader_calls_receive(struct repl *repl,
                          struct peer_call *peer_call,
                          uint64_t from,
                          struct slice body)
{
    struct owned_call *owned = leader_calls_allocate(repl, body);
    if (owned == NULL) {
        peers_answer(peer_call, E_FULL, slice_of(NULL, 0));
        return;
    }
    owned->peer_call = peer_call;
    owned->call.from = from;
    leader_calls_deliver(&repl->leader_calls, &owned->call);
}

static void on_peer_response(void *arg, int status, struct slice body)
{
    struct reg_leader_call *call = arg;
    buf_add_slice(&call->response, body);
    leader_calls_finish(call, status);
}

static void leader_calls_send(struct repl *repl, struct reg_leader_call *call)
{
    call->from = repl->options.id;
    if (call->to == 0) {
        call->to = core_leads(repl) ? repl->options.id : core_leader(repl);
    }
    if (call->to == repl->options.id) {
        leader_calls_deliver(&repl->leader_calls, call);
    } else if (call->to == 0 || repl->peers == NULL) {
        leader_calls_finish(call, E_NOTLEADER);
    } else {
        peers_call(repl->peers, call->to, CALL_MEMBERSHIP, buf_slice(&call->request), TIMEOUT_MS,
                   on_peer_response, call);
    }
}

static void leader_calls_publish(struct repl *repl)
{
    struct leader_calls *calls = &repl->leader_calls;
    const struct reg_leadership current = {.term = status_term(repl),
                                           .leads = status_leads_with_store(repl)};
    if (current.term == calls->leadership.term && current.leads == calls->leadership.leads) {
        return;
    }
    pthread_mutex_lock(&calls->lock);
    calls->leadership = current;
    if (calls->handler != NULL) {
        calls->handler->leadership_changed(calls->handler->arg);
    }
    pthread_mutex_unlock(&calls->lock);
}

static void leader_calls_drain(struct repl *repl, bool cancel)
{
    struct list submitted;
    list_init(&submitted);
    (void)queue_take(&repl->leader_calls.in, &submitted); /* the count is not needed */
    for (struct list *link = submitted.next, *next; link != &submitted; link = next) {
        next = link->next;
        list_remove(link);
        struct reg_leader_call *call = container_of(link, struct reg_leader_call, reply.link);
        if (cancel) {
            leader_calls_finish(call, E_CANCELED);
        } else {
            leader_calls_send(repl, call);
        }
    }
}

void leader_calls_step(struct repl *repl)
{
    leader_calls_publish(repl);
    leader_calls_drain(repl, atomic_load(&repl->stopping));
}

/* ---- the port ---- */

static int leader_calls_submit(struct reg_leader_calls *self, struct reg_leader_call *call)
{
    call->to = 0;
    return queue_push(&container_of(self, struct leader_calls, port)->in, &call->reply.link);
}

static void leader_calls_notify(struct reg_leader_calls *self,
                                uint64_t server,
                                struct slice message)
{
    struct repl *repl = container_of(self, struct repl, leader_calls.port);
    struct owned_call *owned = leader_calls_allocate(repl, message);
    if (owned == NULL) {
        return;
    }
    owned->call.to = server;
    if (queue_push(&repl->leader_calls.in, &owned->call.reply.link) != 0) {
        on_owned_call_done(&owned->call.reply);
    }
}

static struct reg_leadership leader_calls_leadership(struct reg_leader_calls *self)
{
    struct leader_calls *calls = container_of(self, struct leader_calls, port);
    pthread_mutex_lock(&calls->lock);
    const struct reg_leadership leadership = calls->leadership;
    pthread_mutex_unlock(&calls->lock);
    return leadership;
}

static void leader_calls_serve(struct reg_leader_calls *self,
                               const struct reg_leader_handler *handler)
{
    struct leader_calls *calls = container_of(self, struct leader_calls, port);
    pthread_mutex_lock(&calls->lock);
    calls->handler = handler;
    pthread_mutex_unlock(&calls->lock);
}

void leader_calls_init(struct repl *repl)
{
    struct leader_calls *calls = &repl->leader_calls;
    calls->port = (struct reg_leader_calls){.submit = leader_calls_submit,
                                            .notify = leader_calls_notify,
                                            .leadership = leader_calls_leadership,
                                            .serve = leader_calls_serve};
    queue_init(&calls->in, QUEUE_MAX, core_wake, repl);
    (void)pthread_mutex_init(&calls->lock, NULL); /* fails only for bad attributes */
}

void leader_calls_fini(struct repl *repl)
{
    leader_calls_drain(repl, true);
    queue_fini(&repl->leader_calls.in);
    (void)pthread_mutex_destroy(&repl->leader_calls.lock); /* no other thread is left */
}

struct reg_leader_calls *repl_leader_calls(struct repl *repl)
{
    return &repl->leader_calls.port;
}
