/*     another thread ─ calls_submit() ─► queue ─ calls_step() ─► start ─► call_send() ─► done
 *     another server ─ calls_receive() ─► handler ─► call_respond()
 *
 * CALL_PROPOSE has only its stall rule here. propose.c sends and answers it, because a command must
 * never be repeated. */
#include "raft/calls.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "raft/core.h"

enum { RELAYS_MAX = PEERS_CALLS_MAX / 4 }; /* leaves room for writes and reads to the leader */

enum call_flags {
    /* The call must not take effect after its sender has given up. It is refused after a stall,
     * because its age is unknown. A sender that still waits tries again. */
    REFUSE_AFTER_STALL = 1,
    SECRET = 2 /* the response is erased from memory after it is sent */
};

static const struct call_type {
    int (*serve)(struct repl *repl, struct incoming_call *call);
    unsigned timeout_ms; /* 0: the sender sets it */
    unsigned relays_max; /* the call is relayed only while fewer calls of any kind are */
    unsigned flags;
} call_types[] = {
    [CALL_PROPOSE] = {NULL, 0, 0, REFUSE_AFTER_STALL},
    [CALL_READ] = {reads_serve, CORE_ASK_MS, 0, 0},
    [CALL_TERM] = {reads_serve_term, CORE_ASK_MS, 0, 0},
    [CALL_RENEW] = {renew_serve, CORE_ASK_MS, 0, 0},
    [CALL_FORM] = {begin_serve_form, CORE_ASK_MS, 0, 0},
    [CALL_ADMIN] = {admin_serve, CORE_CALL_MS, 0, REFUSE_AFTER_STALL},
    [CALL_FORGET] = {admin_serve_forget, CORE_ASK_MS, RELAYS_MAX, 0},
    [CALL_KEYS] = {keys_serve, CORE_ASK_MS, RELAYS_MAX, REFUSE_AFTER_STALL},
    [CALL_OWN_KEYS] = {own_keys_serve, CORE_ASK_MS, 0, SECRET},
    [CALL_REPORT] = {renew_serve, REPORT_TIMEOUT_MS, RELAYS_MAX, REFUSE_AFTER_STALL},
    /* Probes last long, and must leave room for heartbeats. */
    [CALL_PROBE] = {remote_probe_serve, 0, RELAYS_MAX / 2, 0},
    [CALL_RELAY] = {relay_serve, 0, 0, REFUSE_AFTER_STALL},
    [CALL_PEER] = {relay_serve_peer, RELAY_SILENT_MS, 0, 0},
    [CALL_LOOKUPS] = {lookup_merge_serve, LOOKUPS_TIMEOUT_MS, RELAYS_MAX, 0},
    [CALL_CLOCK] = {clock_offset_serve, CORE_ASK_MS, 0, 0},
    [CALL_PROBLEMS] = {problem_exchange_serve, CORE_ASK_MS, RELAYS_MAX, 0},
    [CALL_MEMBERSHIP] = {leader_calls_serve, 3000, 0, 0},
    [CALL_KEYRING] = {keyring_sync_serve, CORE_ASK_MS, RELAYS_MAX, 0},
    [CALL_VERIFY] = {link_checks_serve, LINK_CHECKS_TIMEOUT_MS + CORE_ASK_MS, 0, 0},
};

static const struct queue_type {
    /* Takes over a request. It must cancel the request if the server is stopping. */
    void (*start)(struct repl *repl, struct reg_reply *reply);
    size_t max;
} queue_types[N_CALL_QUEUES] = {
    [QUEUE_RENEWALS] = {renew_start, CORE_READ_BARRIERS_MAX},
    [QUEUE_PROBES] = {remote_probe_start, 16384},
    [QUEUE_LEADER_CALLS] = {leader_calls_start, 256},
    [QUEUE_ADMIN] = {admin_start, CORE_READ_BARRIERS_MAX},
};

/* ---- Requests of other threads ---- */

void calls_init(struct repl *repl)
{
    for (size_t i = 0; i < N_CALL_QUEUES; i++) {
        queue_init(&repl->calls.queues[i], queue_types[i].max, core_wake, repl);
    }
    list_init(&repl->renewals);
    remote_probe_init(repl);
    lookup_merge_init(repl);
    clock_offset_init(repl);
    leader_calls_init(repl);
    link_checks_init(repl);
}

int calls_submit(struct repl *repl, enum call_queue queue, struct reg_reply *reply)
{
    return queue_push(&repl->calls.queues[queue], &reply->link);
}

void calls_step(struct repl *repl)
{
    struct list requests;
    list_init(&requests);
    for (size_t i = 0; i < N_CALL_QUEUES; i++) {
        (void)queue_take(&repl->calls.queues[i], &requests); /* the count is not needed */
        for (struct list *link; (link = list_pop(&requests)) != NULL;) {
            queue_types[i].start(repl, container_of(link, struct reg_reply, link));
        }
    }
    renew_step(repl);
    remote_probe_step(repl);
    lookup_merge_step(repl);
    link_checks_step(repl);
}

void calls_reply(struct reg_reply *reply)
{
    reg_reply_send(reply);
}

void calls_close(struct repl *repl)
{
    for (size_t i = 0; i < N_CALL_QUEUES; i++) {
        queue_close(&repl->calls.queues[i]);
    }
    queue_close(&repl->lookups.in);
}

void calls_fini(struct repl *repl)
{
    atomic_store(&repl->stopping, true); /* it is not set after a failed start */
    calls_step(repl);
    for (size_t i = 0; i < N_CALL_QUEUES; i++) {
        queue_fini(&repl->calls.queues[i]);
    }
    queue_fini(&repl->lookups.in);
    (void)pthread_mutex_destroy(&repl->leader_calls.lock); /* no other thread is left */
}

/* ---- Calls to other servers ---- */

static void on_call_response(void *arg, int status, struct slice body)
{
    struct outgoing_call *call = arg;
    call->repl->calls.n_relayed -= call->is_relayed ? 1 : 0;
    list_remove(&call->link);
    if (call->done != NULL) {
        call->done(call, status, body);
    }
    free(call);
}

struct outgoing_call *call_send(struct repl *repl, struct outgoing_call call, struct slice body)
{
    const struct call_type *type = &call_types[call.kind];
    struct outgoing_call *sent = malloc(sizeof *sent);
    if (sent == NULL) { /* as in peers_call() */
        log_fatal("raft", "Out of memory for a message to another server");
    }
    *sent = call;
    sent->repl = repl;
    sent->timeout_ms = call.timeout_ms != 0 ? call.timeout_ms : type->timeout_ms;
    list_init(&sent->link);
    sent->is_relayed =
        repl->calls.n_relayed < type->relays_max && relay_send(sent, body, on_call_response);
    if (sent->is_relayed) {
        repl->calls.n_relayed++;
    } else {
        peers_call(repl->peers, call.to, (uint8_t)call.kind, body, sent->timeout_ms,
                   on_call_response, sent);
    }
    return sent;
}

/* ---- Calls from other servers ---- */

void calls_receive(void *arg,
                   struct peer_call *peer,
                   uint64_t from,
                   uint8_t kind,
                   struct slice body)
{
    struct repl *repl = arg;
    assert(owner_is_here(&repl->owner));
    const bool is_listed = kind < sizeof call_types / sizeof *call_types;
    const struct call_type *type = &call_types[is_listed ? kind : 0];
    if (repl->closed || atomic_load(&repl->stopping) || admission_excludes(repl, from) ||
        ((type->flags & REFUSE_AFTER_STALL) != 0 && status_is_draining(repl))) {
        peers_answer(peer, E_NOTLEADER, slice_of(NULL, 0));
    } else if (kind == CALL_PROPOSE) {
        propose_call(repl, peer, from, body);
    } else if (type->serve == NULL) {
        peers_answer(peer, E_UNSUPPORTED, slice_of(NULL, 0));
    } else {
        struct incoming_call *call = calloc(1, sizeof *call);
        if (call == NULL) {
            peers_answer(peer, E_FULL, slice_of(NULL, 0));
            return;
        }
        call->kind = kind;
        call->from = from;
        call->request = body;
        call->peer = peer;
        const int status = type->serve(repl, call);
        if (status != CALL_DEFERRED) {
            call_respond(call, status);
        }
    }
}

bool call_prepare_reply(struct repl *repl,
                        struct incoming_call *call,
                        void (*done)(struct reg_reply *reply))
{
    call->op.reply = (struct reg_reply){.to = &repl->propose.remote, .done = done};
    list_init(&call->op.reply.link);
    buf_add_slice(&call->request_copy, call->request);
    call->request = buf_slice(&call->request_copy);
    return buf_ok(&call->request_copy);
}

void call_respond(struct incoming_call *call, int status)
{
    struct buf *response = &call->response;
    peers_answer(call->peer, buf_ok(response) ? status : E_NOMEM, buf_slice(response));
    if ((call_types[call->kind].flags & SECRET) != 0 && response->p != NULL) {
        explicit_bzero(response->p, response->cap);
    }
    buf_fini(response);
    buf_fini(&call->request_copy);
    free(call);
}
