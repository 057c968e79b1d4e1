/* What waits on a connection: calls of ours for their answer, calls of theirs for ours, Raft
 * messages to be written. When the connection ends, each is told so in the next turn, since that
 * may happen inside any call of the user. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "raft/net/peers_parts.h"

/* ---- Raft messages ---- */

struct send {
    struct later later; /* its node: in conn.sends first */
    uint64_t end;       /* written when stream.written reaches this */
    void (*done)(void *arg, int status);
    void *arg;
};

static void send_fail(struct later *l)
{
    struct send *s = container_of(l, struct send, later);
    s->done(s->arg, RAFT_NOCONNECTION);
    free(s);
}

static int send_message(struct conn *c, const struct raft_message *m)
{
    size_t at;
    wire_message_encode(link_frame_begin(&c->link, FRAME_RAFT, &at), m);
    return link_frame_end(&c->link, at);
}

static void transport_send(struct repl_transport *t,
                           const struct raft_message *m,
                           void (*done)(void *arg, int status),
                           void *arg)
{
    struct peers *p = container_of(t, struct peers, transport);
    assert(owner_is_here(&p->owner));
    struct send *s = peers_must(calloc(1, sizeof *s));
    s->done = done;
    s->arg = arg;
    struct row *r = row_find(p, m->server_id);
    if (r != NULL && r->pub.connected && peers_send_report(r->out) &&
        send_message(r->out, m) == 0) {
        s->end = r->out->link.queued;
        list_push(&r->out->sends, &s->later.node);
    } else {
        peers_later(p, &s->later, send_fail);
    }
}

void calls_transport_init(struct repl_transport *t)
{
    t->send = transport_send;
}

void calls_written(struct conn *c)
{
    while (!list_empty(&c->sends)) {
        struct send *s = container_of(c->sends.next, struct send, later.node);
        if (s->end > c->link.stream.written) {
            return;
        }
        list_remove(&s->later.node);
        s->done(s->arg, 0); /* may close the connection, which empties the list */
        free(s);
    }
}

int calls_on_raft(struct conn *c, struct slice payload)
{
    struct raft_message m;
    memset(&m, 0, sizeof m);
    int rc = wire_message_decode(payload, &m);
    if (rc == 0) {
        m.server_id = c->row->pub.raft_id;
        m.server_address = c->row->pub.address;
        c->p->on.message(c->p->arg, &m);
    }
    return rc;
}

/* ---- calls of ours ---- */

struct call {
    struct later later; /* its node: in conn.calls first */
    uint64_t id;
    uint64_t begin; /* where its frame began: not delivered if stream.submitted is no further */
    uint64_t deadline_ms;
    void (*done)(void *arg, int status, struct slice body);
    void *arg;
    int status;
};

static void call_tell(struct later *l)
{
    struct call *call = container_of(l, struct call, later);
    call->done(call->arg, call->status, slice_of(NULL, 0));
    free(call);
}

/* @status from now on; the user learns of it in the next turn. */
static void call_end(struct peers *p, struct call *call, int status)
{
    call->status = status;
    peers_later(p, &call->later, call_tell);
}

static int send_call_frame(struct conn *c, uint64_t id, uint8_t kind, struct slice body)
{
    size_t at;
    struct buf *b = link_frame_begin(&c->link, FRAME_CALL, &at);
    buf_put_u64(b, id);
    buf_put_u8(b, kind);
    buf_add_slice(b, body);
    return link_frame_end(&c->link, at);
}

void peers_call(struct peers *p,
                uint64_t raft_id,
                uint8_t kind,
                struct slice body,
                unsigned timeout_ms,
                void (*done)(void *arg, int status, struct slice body),
                void *arg)
{
    assert(owner_is_here(&p->owner));
    struct call *call = peers_must(calloc(1, sizeof *call));
    *call = (struct call){.id = ++p->next_call,
                          .deadline_ms = clock_mono_ms() + timeout_ms,
                          .done = done,
                          .arg = arg};
    struct row *r = row_find(p, raft_id);
    struct conn *c = r != NULL && r->pub.connected && peers_send_report(r->out) ? r->out : NULL;
    call->begin = c != NULL ? c->link.queued : 0;
    if (p->closing) {
        call_end(p, call, E_CANCELED);
    } else if (c == NULL || c->n_calls >= PEERS_CALLS_MAX ||
               send_call_frame(c, call->id, kind, body) != 0) {
        call_end(p, call, E_CONN);
    } else {
        list_push(&c->calls, &call->later.node);
        c->n_calls++;
        if (call->deadline_ms < c->calls_due_ms) {
            c->calls_due_ms = call->deadline_ms;
            peers_due(p, call->deadline_ms);
        }
    }
}

/* Whether it was delivered is in doubt as soon as a byte of it may be on its way. */
static int lost(const struct conn *c, const struct call *call)
{
    return c->link.stream.submitted > call->begin ? E_UNKNOWN : E_CONN;
}

void calls_check(struct conn *c, uint64_t now_ms)
{
    if (!c->outgoing || c->calls_due_ms == UINT64_MAX) {
        return;
    }
    if (now_ms >= c->calls_due_ms) {
        c->calls_due_ms = UINT64_MAX;
        struct list *next;
        for (struct list *l = c->calls.next; l != &c->calls; l = next) {
            next = l->next;
            struct call *call = container_of(l, struct call, later.node);
            if (now_ms >= call->deadline_ms) {
                list_remove(l);
                c->n_calls--;
                call_end(c->p, call, E_UNKNOWN); /* it is queued, so it goes out some time */
            } else if (call->deadline_ms < c->calls_due_ms) {
                c->calls_due_ms = call->deadline_ms;
            }
        }
    }
    peers_due(c->p, c->calls_due_ms);
}

int calls_on_answer(struct conn *c, struct slice payload)
{
    struct rd rd = rd_of(payload);
    uint64_t id = rd_u64(&rd);
    int32_t status = (int32_t)rd_u32(&rd);
    if (!rd_ok(&rd)) {
        return E_PROTO;
    }
    /* Answers come mostly in the order of the calls. */
    for (struct list *l = c->calls.next; l != &c->calls; l = l->next) {
        struct call *call = container_of(l, struct call, later.node);
        if (call->id == id) {
            list_remove(l);
            c->n_calls--;
            call->done(call->arg, status, rd_raw(&rd, rd_left(&rd)));
            free(call);
            return 0;
        }
    }
    return 0; /* it came too late */
}

/* ---- calls of theirs ---- */

struct peer_call {
    struct list node;  /* in conn.calls */
    struct conn *conn; /* NULL: it ended, nobody waits */
    uint64_t id;
};

int calls_on_call(struct conn *c, struct slice payload)
{
    struct peers *p = c->p;
    struct rd rd = rd_of(payload);
    uint64_t id = rd_u64(&rd);
    uint8_t kind = rd_u8(&rd);
    if (!rd_ok(&rd)) {
        return E_PROTO;
    }
    struct peer_call *call = calloc(1, sizeof *call);
    if (call == NULL) {
        return E_NOMEM;
    }
    call->conn = c;
    call->id = id;
    list_push(&c->calls, &call->node);
    if (++c->n_calls == PEERS_CALLS_MAX) {
        stream_pause(&c->link.stream, true);
    }
    p->on.call(p->arg, call, c->row->pub.raft_id, kind, rd_raw(&rd, rd_left(&rd)));
    return 0;
}

static void resume(struct later *l)
{
    struct conn *c = container_of(l, struct conn, resume);
    c->reopen = false;
    link_resume(&c->link);
}

static int answer_send(struct peer_call *call, int status, struct slice body)
{
    size_t at;
    struct buf *b = link_frame_begin(&call->conn->link, FRAME_ANSWER, &at);
    buf_put_u64(b, call->id);
    buf_put_u32(b, (uint32_t)(int32_t)status);
    buf_add_slice(b, body);
    return link_frame_end(&call->conn->link, at);
}

void peers_answer(struct peer_call *call, int status, struct slice body)
{
    struct conn *c = call->conn;
    list_remove(&call->node);
    if (c != NULL) {
        int rc = answer_send(call, status, body);
        if (rc == E_TOOBIG || rc == E_FULL) { /* then at least that it cannot be told */
            rc = answer_send(call, rc == E_FULL ? E_UNKNOWN : rc, slice_of(NULL, 0));
        }
        /* Read again when some room is made, so as not to stop at every call. */
        if (c->n_calls-- <= PEERS_CALLS_MAX * 3 / 4 + 1 && c->link.stream.paused && !c->reopen) {
            c->reopen = true;
            peers_later(c->p, &c->resume, resume);
        }
        if (rc != 0) {
            peers_conn_close(c); /* it takes no answers: the caller must not wait for this one */
        }
    }
    free(call);
}

/* ---- the end ---- */

void calls_end(struct conn *c)
{
    struct list *l;
    while ((l = list_pop(&c->sends)) != NULL) {
        struct send *s = container_of(l, struct send, later.node);
        peers_later(c->p, &s->later, send_fail);
    }
    while ((l = list_pop(&c->calls)) != NULL) {
        if (c->outgoing) {
            struct call *call = container_of(l, struct call, later.node);
            call_end(c->p, call, c->p->closing ? E_CANCELED : lost(c, call));
        } else {
            container_of(l, struct peer_call, node)->conn = NULL;
        }
    }
    c->n_calls = 0;
}
