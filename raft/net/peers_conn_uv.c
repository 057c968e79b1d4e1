/*   outgoing  DIALING ──► GREETING ──────────────────► OPEN
 *                         (HELLO sent)     WELCOME
 *   incoming              GREETING ──► PROVING ──────► OPEN
 *                         (HELLO awaited)         ├──► HANDING ──► CLOSED   WIRE_STREAM
 *                                                 └──► REFUSING ─► CLOSED
 *
 * In the clear both sides go from PROVING back to GREETING when they know each other's proofs, and
 * HELLO comes once more, encrypted.
 *
 * From every state to CLOSED: by the other side, by a deadline, by our will. An outgoing connection
 * belongs to the row that is dialed; when somebody else answers, it goes over to that server's row.
 * A newer connection takes the place of an older one of the same server, on both sides alike. */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/net/tcp_activity.h"
#include "raft/net/peers_parts.h"

static const struct link_events link_events;

static struct conn *of(struct link *l)
{
    return container_of(l, struct conn, link);
}

/* ---- beginning and end ---- */

static void on_closed(struct link *l)
{
    struct conn *c = of(l);
    struct peers *p = c->p;
    list_remove(&c->node);
    free(c);
    peers_released(p);
}

void peers_conn_detach(struct conn *c)
{
    struct row *r = c->row;
    c->row = NULL;
    if (r != NULL && r->out == c) {
        r->out = NULL;
        r->pub.connected = false;
        peers_changed(c->p);
    } else if (r != NULL && r->in == c) {
        r->in = NULL;
    }
}

void peers_conn_close(struct conn *c)
{
    assert(c->state != CONN_CLOSED);
    peers_conn_detach(c);
    c->state = CONN_CLOSED;
    c->p->n_incoming -= c->outgoing ? 0 : 1;
    list_remove(&c->resume.node);
    calls_end(c);
    link_close(&c->link, on_closed);
}

void peers_conn_failed(struct conn *c, int status, const char *text)
{
    struct peers *p = c->p;
    struct row *r = c->row;
    bool was_open = c->state == CONN_OPEN;
    int sys = c->state == CONN_DIALING ? c->link.stream.sys : 0;
    uint64_t now_ms = clock_mono_ms();
    uint64_t opened_ms = c->opened_ms;
    bool outgoing = c->outgoing;
    if (r != NULL && outgoing) {
        r->pub.dial_failed = c->state == CONN_DIALING;
    }
    const bool is_tls_error = status == E_PROTO && c->link.why.text[0] != '\0';
    const bool is_rejected = sys == 0 && (status == E_DENIED || status == E_EXISTS || is_tls_error);
    if (c->probed_id != 0) {
        probe_finish(c, text, is_rejected);
    } else if (r != NULL && outgoing && !was_open) {
        r->pub.is_rejected = is_rejected;
        if (is_rejected) {
            rejection_add(p, false, r->pub.address, r->pub.hello.name, text);
        }
    }
    if (r != NULL && outgoing && c->is_unrelated) {
        refusal_remove(&p->census, c->target);
    } else if (r != NULL && outgoing && !was_open && sys == 0 &&
               (status == E_DENIED || is_tls_error)) {
        refusal_add(&p->census, c->target, text);
    }
    peers_conn_close(c);
    if (r != NULL && was_open) {
        log_info("raft", "Connection to a server closed: name=%s address=%s error=\"%s\"",
                 r->pub.hello.name, r->pub.address, text);
        dial_broke(p, r, now_ms - opened_ms, now_ms);
    } else if (r != NULL && outgoing) {
        dial_failed(p, r, status, sys, text);
    }
}

static void failed_by_link(struct conn *c, int status)
{
    char why[128];
    struct errmsg e;
    link_end_text(&c->link, status, why, sizeof why);
    bool dialing = c->state == CONN_DIALING && c->row != NULL;
    if (dialing) {
        (void)err_set(&e, status, "dial tcp %s: %s%s", c->row->pub.address,
                      status == E_TIMEOUT || c->link.stream.tls != NULL ? "" : "connect: ", why);
    } else {
        (void)err_set(&e, status, "%s", why);
    }
    peers_conn_failed(c, status == E_EOF ? E_CONN : status, e.text);
}

static struct conn *peers_conn_new(struct peers *p, bool outgoing, uint64_t deadline_ms)
{
    struct conn *c = calloc(1, sizeof *c);
    if (c == NULL) {
        return NULL;
    }
    c->p = p;
    c->outgoing = outgoing;
    c->dialed_ms = clock_mono_ms();
    c->state = outgoing ? CONN_DIALING : CONN_GREETING;
    c->deadline_ms = deadline_ms;
    c->calls_due_ms = UINT64_MAX;
    list_init(&c->calls);
    list_init(&c->sends);
    list_init(&c->resume.node);
    list_push(&p->conns, &c->node);
    p->pending++;
    p->n_incoming += outgoing ? 0 : 1;
    peers_due(p, deadline_ms);
    return c;
}

static struct link_options options(const struct peers *p)
{
    return (struct link_options){.loop = p->loop,
                                 .on = &link_events,
                                 .queue_max = PEERS_QUEUE_MAX,
                                 .stall_ms = p->stall_ms,
                                 .tls = p->trust.tls};
}

int peers_conn_dial(struct peers *p,
                    struct row *r,
                    const struct sockaddr *to,
                    int *sys,
                    struct errmsg *e)
{
    assert(r->out == NULL);
    struct conn *c = peers_conn_new(p, true, clock_mono_ms() + PEERS_DIAL_MS);
    if (c == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const struct link_options o = options(p);
    int rc = link_connect(&c->link, &o, to);
    if (rc != 0) {
        char why[128];
        link_end_text(&c->link, rc, why, sizeof why);
        *sys = c->link.stream.sys;
        peers_conn_close(c);
        return err_set(e, rc, "dial tcp %s: %s", r->pub.address, why);
    }
    link_sockaddr_text(to, c->target, sizeof c->target);
    c->row = r;
    r->out = c;
    return 0;
}

void peers_conn_dial_probe(struct peers *p, uint64_t raft_id, const struct sockaddr *to)
{
    struct conn *c = peers_conn_new(p, true, clock_mono_ms() + PEERS_DIAL_MS);
    if (c == NULL) {
        return; /* the probe is still due */
    }
    c->probed_id = raft_id;
    const struct link_options o = options(p);
    const int rc = link_connect(&c->link, &o, to);
    if (rc != 0) {
        failed_by_link(c, rc);
    }
}

void peers_conn_open_as(struct conn *c, struct row *r)
{
    struct conn **place = c->outgoing ? &r->out : &r->in;
    if (*place != NULL && *place != c) {
        peers_conn_close(*place);
    }
    *place = c;
    r->pub.connected = r->out != NULL && (r->out == c || r->out->state == CONN_OPEN);
    c->row = r;
    c->state = CONN_OPEN;
    c->opened_ms = clock_mono_ms();
    if (c->outgoing) {
        r->pub.probe = (struct peer_probe){.began_ms = c->dialed_ms};
        r->pub.is_rejected = false;
    }
    link_limit(&c->link, FRAME_MAX);
}

/* ---- frames ---- */

static int on_status(struct conn *c, struct slice payload)
{
    struct wire_status s;
    int rc = wire_status_decode(payload, &s);
    if (rc == 0) {
        row_status(c->p, c->row, &s, clock_mono_ms());
        table_learn(c->p, &s);
    }
    return rc;
}

static int on_open_frame(struct conn *c, enum frame_type type, struct slice payload)
{
    if (c->row == NULL) {
        return E_PROTO;
    }
    c->silent_ms = 0;
    row_heard(c->p, c->row, clock_mono_ms());
    if (c->outgoing) {
        c->row->pub.answered_ms = c->row->pub.heard_ms;
    }
    switch (type) {
        case FRAME_STATUS:
            return on_status(c, payload);
        case FRAME_HELLO:
            return c->outgoing ? E_PROTO : greet_on_hello_again(c, payload);
        case FRAME_RAFT:
            return c->outgoing ? E_PROTO : calls_on_raft(c, payload);
        case FRAME_CALL:
            return c->outgoing ? E_PROTO : calls_on_call(c, payload);
        case FRAME_REPORT:
            return c->outgoing               ? E_PROTO
                   : c->p->on.report == NULL ? 0
                                             : c->p->on.report(c->p->arg, c->row->pub.raft_id, payload);
        case FRAME_ANSWER:
            return c->outgoing ? calls_on_answer(c, payload) : E_PROTO;
        case FRAME_REFUSED:
            return c->outgoing ? greet_on_refused(c, payload) : E_PROTO;
        case FRAME_WELCOME:
        case FRAME_DATA:
        case FRAME_END:
        case FRAME_COPY:
        case FRAME_CHALLENGE:
        case FRAME_PROOF:
            break;
    }
    return E_PROTO;
}

static int on_greeting_frame(struct conn *c, enum frame_type type, struct slice payload)
{
    if (!c->outgoing) {
        return type == FRAME_HELLO ? greet_on_hello(c, payload) : E_PROTO;
    }
    return type == FRAME_WELCOME     ? greet_on_welcome(c, payload)
           : type == FRAME_CHALLENGE ? greet_on_challenge(c, payload)
           : type == FRAME_REFUSED   ? greet_on_refused(c, payload)
                                     : E_PROTO;
}

static void on_frame(struct link *l, uint8_t type, struct slice payload)
{
    struct conn *c = of(l);
    int rc = 0;
    switch (c->state) {
        case CONN_GREETING:
            rc = on_greeting_frame(c, (enum frame_type)type, payload);
            break;
        case CONN_PROVING:
            rc = !c->outgoing && type == FRAME_PROOF    ? greet_on_proof(c, payload)
                 : c->outgoing && type == FRAME_REFUSED ? greet_on_refused(c, payload)
                                                        : E_PROTO;
            break;
        case CONN_OPEN:
            rc = on_open_frame(c, (enum frame_type)type, payload);
            break;
        case CONN_REFUSING: /* it has not read yet that it is refused */
            break;
        case CONN_HANDING: /* paused */
        case CONN_DIALING:
        case CONN_CLOSED:
            assert(false);
    }
    if (rc != 0 && c->state != CONN_CLOSED) {
        failed_by_link(c, rc);
    }
}

static void on_open(struct link *l)
{
    struct conn *c = of(l);
    c->state = CONN_GREETING;
    c->deadline_ms = clock_mono_ms() + c->p->stall_ms;
    peers_due(c->p, c->deadline_ms);
    int rc = greet_send(c, FRAME_HELLO);
    if (rc != 0) {
        failed_by_link(c, rc);
    }
}

/* WELCOME is out: the socket goes over to somebody with a thread for it. */
static void hand_over(struct conn *c)
{
    struct peers *p = c->p;
    const struct wire_hello h = c->hello;
    int fd;
    struct tls *tls;
    int rc = link_take(&c->link, &fd, &tls);
    if (rc == E_BUSY && c->link.queued != c->link.stream.written) {
        return; /* not yet */
    }
    peers_conn_close(c);
    if (rc == 0) {
        p->on.stream(p->arg, fd, tls, &h);
    }
}

static void on_written(struct link *l)
{
    struct conn *c = of(l);
    if (c->state == CONN_HANDING) {
        hand_over(c);
    } else {
        calls_written(c);
    }
}

static void on_end(struct link *l, int status)
{
    struct conn *c = of(l);
    if (status == E_UNSUPPORTED && c->state == CONN_GREETING && !c->outgoing) {
        greet_refuse(c, WIRE_WRONG_VERSION, "this server supports only protocol version 1");
    } else if (!c->outgoing && c->row == NULL && l->why.text[0] != '\0') {
        greet_stranger(c, status);
    } else {
        failed_by_link(c, status);
    }
}

static void peers_conn_peeked(struct link *l, struct slice first)
{
    struct conn *c = of(l);
    struct peers *p = c->p;
    int fd;
    struct tls *none;
    if (!slice_is(first, FRAME_AGENT_MAGIC)) {
        return;
    }
    const bool passes = p->on.agent != NULL && link_take(l, &fd, &none) == 0;
    peers_conn_close(c);
    if (passes) {
        p->on.agent(p->arg, fd);
    }
}

static const struct link_events link_events = {.open = on_open,
                                               .peeked = peers_conn_peeked,
                                               .frame = on_frame,
                                               .written = on_written,
                                               .end = on_end};

/* Of those that came to us and are no server yet, or were refused, the oldest. */
static struct conn *oldest_stranger(const struct peers *p)
{
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        if (!c->outgoing && !c->proven &&
            (c->state == CONN_GREETING || c->state == CONN_PROVING || c->state == CONN_REFUSING)) {
            return c;
        }
    }
    return NULL;
}

/* Returns the connection to close when there are too many. Silent connections go first, so that a
 * crowd of client agents cannot push out a server in mid-handshake. The newest SILENT_SPARED of
 * them are exempt, because their first bytes may not have been looked at yet. */
static struct conn *peers_conn_to_evict(const struct peers *p)
{
    enum { SILENT_SPARED = 64 };
    struct conn *oldest = NULL;
    unsigned silent = 0;
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        if (c->state == CONN_GREETING && c->link.stream.peeking && silent++ == 0) {
            oldest = c;
        }
    }
    return silent > SILENT_SPARED ? oldest : oldest_stranger(p);
}

void peers_conn_accept(struct peers *p, uv_stream_t *listener)
{
    struct conn *c = peers_conn_new(p, false, clock_mono_ms() + p->stall_ms);
    if (c == NULL) {
        return; /* without memory it waits until the next one comes */
    }
    const struct link_options o = options(p);
    if (link_accept(&c->link, &o, listener) != 0) {
        peers_conn_close(c);
    } else if (p->n_incoming > PEERS_INCOMING_MAX) {
        struct conn *first = peers_conn_to_evict(p); /* there is one: at least @c */
        if (first->state != CONN_REFUSING) {
            greet_refuse(first, WIRE_BUSY, "too many connections");
        }
        peers_conn_close(first); /* no time is left to those who may be a flood */
    }
}

/* Both ends of each connection send their status. TCP_USER_TIMEOUT therefore ends a connection
 * that the network drops, but not one that a TCP proxy still acknowledges. Returns true if @c has
 * received nothing for stall_ms, while the other connection with that server has gone on. */
static bool peers_conn_is_silent_alone(struct conn *c)
{
    const struct peers *p = c->p;
    struct tcp_activity activity;
    if (c->row == NULL || c->link.stream.paused) {
        return false;
    }
    c->silent_ms += MIN(c->row->pub.heard_ms - c->row_heard_ms, 2ULL * p->status_ms);
    c->row_heard_ms = c->row->pub.heard_ms;
    /* Parts of a large frame may still arrive. */
    return c->silent_ms >= p->stall_ms && tcp_activity_read(stream_fd(&c->link.stream), &activity) &&
           activity.data_silent_ms >= p->stall_ms && stream_is_quiet(&c->link.stream);
}

void peers_conn_check(struct conn *c, uint64_t now_ms)
{
    int rc = 0;
    switch (c->state) {
        case CONN_CLOSED:
            return;
        case CONN_OPEN:
            rc = peers_conn_is_silent_alone(c) ? E_TIMEOUT : link_check(&c->link, now_ms);
            break;
        case CONN_DIALING:
        case CONN_GREETING:
        case CONN_PROVING:
        case CONN_HANDING:
        case CONN_REFUSING:
            rc = now_ms >= c->deadline_ms ? E_TIMEOUT : 0;
            peers_due(c->p, c->deadline_ms);
            break;
    }
    if (rc != 0) {
        failed_by_link(c, rc);
    } else {
        calls_check(c, now_ms);
    }
}
