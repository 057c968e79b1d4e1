/* One timer serves all: whoever has a deadline asks for it with peers_due(), and each round asks
 * again for what is still to come. What is put off runs from an idle handle, which only exists to
 * make the loop turn once more.
 *
 * Closing: every handle and look-up is counted; when the last one is gone, what was put off is told
 * to the user, and the memory goes. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "raft/net/peers_parts.h"
#include "registry/feature.h"
#include "transport/discovery/entry.h"

enum { STATUS_MS = 250, FAIL_MS = 2000, STALL_MS = 5000, ACCEPTS_MAX = 64 };

void *peers_must(void *memory)
{
    if (memory == NULL) {
        log_fatal("raft", "Out of memory for a message to another server");
    }
    return memory;
}

/* ---- later ---- */

static void run_later(struct peers *p)
{
    struct list now; /* what is put off meanwhile waits for the turn after this one */
    list_init(&now);
    list_splice(&now, &p->later);
    struct list *l;
    while ((l = list_pop(&now)) != NULL) {
        struct later *item = container_of(l, struct later, node);
        item->run(item);
    }
}

static void on_idle(uv_idle_t *idle)
{
    struct peers *p = container_of(idle, struct peers, idle);
    run_later(p);
    if (list_empty(&p->later) && !p->closing) {
        (void)uv_idle_stop(idle); /* always succeeds */
    }
}

void peers_later(struct peers *p, struct later *l, void (*run)(struct later *))
{
    l->run = run;
    list_push(&p->later, &l->node);
    if (!p->closing) {
        (void)uv_idle_start(&p->idle, on_idle); /* always succeeds */
    }
}

static void tell_changed(struct later *l)
{
    struct peers *p = container_of(l, struct peers, changed);
    p->changed_waits = false;
    if (!p->closing) {
        p->on.changed(p->arg);
    }
}

void peers_changed(struct peers *p)
{
    if (!p->changed_waits) {
        p->changed_waits = true;
        peers_later(p, &p->changed, tell_changed);
    }
}

bool peers_may_log(struct peers *p, unsigned kind, const char *address, uint64_t now_ms)
{
    uint64_t key = hash64(HASH64_INIT + kind, slice_str(address));
    for (unsigned i = 0; i < PEERS_LOGGED; i++) {
        const struct logged *l = &p->logged[i];
        if (l->at_ms != 0 && l->key == key && now_ms < l->at_ms + PEERS_LOGGED_MS) {
            return false;
        }
    }
    p->logged[p->next_logged++ % PEERS_LOGGED] = (struct logged){.key = key, .at_ms = now_ms};
    return true;
}

bool peers_may_log_divergence(struct peers *p, const struct peer *peer)
{
    return peers_may_log(p, PEERS_LOG_DIVERGED, peer->address, clock_mono_ms());
}

/* ---- status ---- */

bool peers_send_report(struct conn *c)
{
    const struct peers *p = c->p;
    if (c->has_reported || !c->outgoing || p->on.put_report == NULL) {
        return true;
    }
    size_t at;
    p->on.put_report(p->arg, link_frame_begin(&c->link, FRAME_REPORT, &at));
    c->has_reported = link_frame_end(&c->link, at) == 0;
    return c->has_reported;
}

void peers_resend_report(struct peers *p)
{
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        c->has_reported = false;
        if (c->state == CONN_OPEN) {
            (void)peers_send_report(c); /* the next status tries again */
        }
    }
}

/* What goes out now, as a frame; empty when there is no memory for it. */
static struct slice status_frame(struct peers *p)
{
    table_tell(p, &p->status);
    buf_reset(&p->frame);
    size_t at = frame_begin(&p->frame, FRAME_STATUS);
    wire_status_encode(&p->frame, &p->status);
    frame_end(&p->frame, at);
    return buf_ok(&p->frame) ? buf_slice(&p->frame) : slice_of(NULL, 0);
}

void peers_send_status(struct peers *p, struct conn *c)
{
    (void)peers_send_report(c);
    (void)link_send(&c->link, status_frame(p)); /* the next one will say the same */
}

static void send_status_to_all(struct peers *p)
{
    struct slice frame = status_frame(p);
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        if (c->state == CONN_OPEN) {
            (void)peers_send_report(c);
            (void)link_send(&c->link, frame); /* a full queue is reported by link_check() */
        }
    }
}

void peers_set_status(struct peers *p, const struct wire_status *s)
{
    assert(owner_is_here(&p->owner));
    const struct wire_status *old = &p->status;
    bool now = old->leader != s->leader || old->forming != s->forming ||
               old->pristine != s->pristine || old->leaving != s->leaving ||
               old->stopping != s->stopping || old->idle != s->idle ||
               old->erasure.erased_index != s->erasure.erased_index;
    p->status = *s;
    if (now && !p->closing) {
        send_status_to_all(p);
    }
}

/* Closes the connections of servers that are no longer accepted, and greets the others again. */
static void peers_review(struct peers *p)
{
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        if (c->state != CONN_OPEN) {
            continue;
        }
        struct errmsg text;
        if (greet_foreign(p, &c->row->pub.hello, &text) != 0) {
            log_warn("raft", "Peer connection rejected: address=%s error=\"%s\"",
                     c->row->pub.address, text.text);
            peers_conn_close(c);
        } else if (c->outgoing) {
            greet_again(c);
        }
    }
}

void peers_set_cluster(struct peers *p, const uint8_t cluster[WIRE_CLUSTER_ID])
{
    if (memcmp(p->self.cluster, cluster, WIRE_CLUSTER_ID) != 0 && !p->closing) {
        memcpy(p->self.cluster, cluster, WIRE_CLUSTER_ID);
        peers_review(p);
    }
}

void peers_require_version(struct peers *p, uint8_t version)
{
    if (version != p->required_version && !p->closing) {
        p->required_version = version;
        peers_review(p);
    }
}

bool peers_has_server_key(const struct peers *p, uint64_t raft_id)
{
    const struct row *r = row_find(p, raft_id);
    return r != NULL && r->out != NULL && r->out->state == CONN_OPEN && r->out->talk.server_key;
}

void peers_enforce_server_key(struct peers *p)
{
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        if (c->state == CONN_OPEN && !trust_is_sufficient(&p->trust, &c->talk)) {
            peers_conn_close(c);
        }
    }
}

/* ---- the timer ---- */

static void on_timer(uv_timer_t *timer)
{
    struct peers *p = container_of(timer, struct peers, timer);
    uint64_t now_ms = clock_mono_ms();
    /* If this loop stood still, what the others sent meanwhile is still unread. */
    if (now_ms > p->due_ms + p->fail_ms / 2) {
        p->judge_ms = now_ms + p->fail_ms / 2;
    }
    p->due_ms = UINT64_MAX;
    p->accepted = 0;
    for (unsigned i = 0; i < p->n_doors && !p->closing; i++) {
        if (p->accept_waits[i]) {
            p->accept_waits[i] = false;
            peers_conn_accept(p, (uv_stream_t *)&p->doors[i]);
        }
    }
    if (now_ms >= p->status_at) {
        p->status_at = now_ms + p->status_ms;
        send_status_to_all(p);
    }
    peers_due(p, p->status_at);
    /* A conn that is closed stays in the list until the loop has turned. */
    for (struct list *l = p->conns.next; l != &p->conns && !p->closing; l = l->next) {
        peers_conn_check(container_of(l, struct conn, node), now_ms);
    }
    if (!p->closing) {
        table_judge(p, now_ms);
        sources_step(p);
        dial_step(p, now_ms);
    }
}

void peers_due(struct peers *p, uint64_t at_ms)
{
    if (at_ms >= p->due_ms || p->closing) {
        return;
    }
    uint64_t now_ms = clock_mono_ms();
    p->due_ms = at_ms > now_ms ? at_ms : now_ms + 1;
    (void)uv_timer_start(&p->timer, on_timer, p->due_ms - now_ms, 0); /* it has a callback */
}

/* ---- start ---- */

static void on_connection(uv_stream_t *server, int status)
{
    struct peers *p = server->data;
    if (p->closing) {
        return;
    }
    if (status != 0) {
        if (peers_may_log(p, PEERS_LOG_BUSY, "", clock_mono_ms())) {
            log_warn("raft", "Cannot accept a connection: error=\"%s\"", uv_strerror(status));
        }
        return;
    }
    /* libuv accepts until nobody waits, which in a flood is never. It stops when one is left. */
    if (++p->accepted > ACCEPTS_MAX) {
        p->accept_waits[(uv_tcp_t *)server - p->doors] = true;
        peers_due(p, clock_mono_ms() + 1);
        return;
    }
    peers_conn_accept(p, server);
}

static unsigned or_default(unsigned v, unsigned otherwise)
{
    return v != 0 ? v : otherwise;
}

/* The addresses to join become rows. */
static int add_joins(struct peers *p, const struct peers_options *o, struct errmsg *e)
{
    for (unsigned i = 0; i < o->n_join; i++) {
        struct address a;
        char text[WIRE_ADDRESS];
        if (discovery_kind_of(o->join[i]) != DISCOVERY_NONE) {
            const int rc = sources_add(p, o->join[i], e);
            if (rc != 0) {
                return rc;
            }
            continue;
        }
        if (address_parse(p, o->join[i], &a) != 0 || !address_text(a.host, a.port, text)) {
            return err_set(e, E_INVAL, "%s: invalid address", o->join[i]);
        }
        if (row_find_address(p, text) != NULL) {
            continue;
        }
        census_add(p, text);
        struct row *r = row_add(p, 0, text);
        if (r == NULL) {
            return err_set(e, E_NOMEM, "more than %d join addresses", PEERS_MAX);
        }
        r->wanted = true;
    }
    return 0;
}

static struct peers *peers_new(const struct peers_options *o)
{
    struct peers *p = calloc(1, sizeof *p);
    if (p == NULL) {
        return NULL;
    }
    p->loop = o->loop;
    p->self = o->self;
    p->status_ms = or_default(o->status_ms, STATUS_MS);
    p->fail_ms = or_default(o->fail_ms, FAIL_MS);
    p->stall_ms = or_default(o->stall_ms, STALL_MS);
    p->serf_port = o->serf_port;
    p->on = o->on;
    p->trust = o->trust;
    p->arg = o->arg;
    p->due_ms = UINT64_MAX;
    list_init(&p->conns);
    list_init(&p->later);
    rng_seed(&p->rng, o->seed);
    calls_transport_init(&p->transport);
    return p;
}

/* Accept on @fd, which is ours from now on. */
static int open_door(struct peers *p, int fd)
{
    uv_tcp_t *door = &p->doors[p->n_doors++];
    (void)uv_tcp_init(p->loop, door); /* always succeeds */
    door->data = p;
    p->pending++;
    int rc = uv_tcp_open(door, fd);
    if (rc != 0) {
        close(fd);
        return rc;
    }
    return uv_listen((uv_stream_t *)door, SOMAXCONN, on_connection);
}

/* Whoever has it already may be another server of this machine, which was no harm so far. */
static void open_side_door(struct peers *p, const char *bind, uint16_t port, const char *setting)
{
    int fd;
    struct errmsg e = {""};
    int rc = port == 0 || port == p->port ? E_NOTFOUND : link_listen(&fd, bind, port, &e);
    if (rc == 0 && (rc = open_door(p, fd)) != 0) {
        (void)err_set(&e, E_IO, "listen tcp %s:%u: %s", bind, port, uv_strerror(rc));
    }
    if (e.text[0] != '\0') {
        log_warn("raft",
                 "Other servers can join at ports.server only, not at %s: error=\"%s\"", setting,
                 e.text);
    }
}

/* Ports that were left open, and the handles. From here on only closing frees. */
static int begin(struct peers *p, const struct peers_options *o, int fd)
{
    (void)uv_timer_init(p->loop, &p->timer); /* these two always succeed */
    (void)uv_idle_init(p->loop, &p->idle);
    p->pending = 2;
    int rc = open_door(p, fd);
    if (rc != 0) {
        return rc;
    }
    struct sockaddr_storage a;
    int n = (int)sizeof a;
    rc = uv_tcp_getsockname(&p->doors[0], (struct sockaddr *)&a, &n);
    if (rc != 0) {
        return rc;
    }
    char text[WIRE_ADDRESS];
    link_sockaddr_text((struct sockaddr *)&a, text, sizeof text);
    p->port = (uint16_t)strtoul(strrchr(text, ':') + 1, NULL, 10);
    p->self.port = p->self.port != 0 ? p->self.port : p->port;
    p->default_port = o->default_port != 0 ? o->default_port : p->port;
    open_side_door(p, o->bind, o->side_port, "ports.serf_lan");
    open_side_door(p, o->bind, o->wan_port, "ports.serf_wan");
    return 0;
}

int peers_start(struct peers **out, const struct peers_options *o, struct errmsg *e)
{
    assert(o->self.raft_id != 0);
    int fd;
    int rc = link_listen(&fd, o->bind, o->port, e);
    if (rc != 0) {
        return rc;
    }
    struct peers *p = peers_new(o);
    if (p == NULL) {
        close(fd);
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    rc = begin(p, o, fd);
    if (rc != 0) {
        rc = err_set(e, E_IO, "listen tcp %s:%u: %s", o->bind, o->port, uv_strerror(rc));
    } else {
        rc = add_joins(p, o, e);
    }
    if (rc != 0) {
        peers_close(p, NULL, NULL); /* the loop frees it */
        return rc;
    }
    peers_due(p, 0);
    *out = p;
    return 0;
}

uint16_t peers_port(const struct peers *p)
{
    return p->port;
}

struct repl_transport *peers_transport(struct peers *p)
{
    return &p->transport;
}

/* ---- close ---- */

static void finish(struct peers *p)
{
    while (!list_empty(&p->later)) {
        run_later(p);
    }
    for (unsigned i = 0; i < p->n_rows; i++) {
        uv_freeaddrinfo(p->rows[i]->found);
        free(p->rows[i]);
    }
    buf_fini(&p->frame);
    void (*closed)(void *arg) = p->closed;
    void *arg = p->closed_arg;
    free(p);
    if (closed != NULL) {
        closed(arg);
    }
}

void peers_released(struct peers *p)
{
    assert(p->pending > 0);
    p->pending--;
    if (p->pending == 0) {
        assert(p->closing);
        finish(p); /* our last touch */
    }
}

static void on_timer_closed(uv_handle_t *h)
{
    peers_released(container_of(h, struct peers, timer));
}

static void on_idle_closed(uv_handle_t *h)
{
    peers_released(container_of(h, struct peers, idle));
}

static void on_door_closed(uv_handle_t *h)
{
    peers_released(h->data);
}

struct owner *peers_owner(struct peers *p)
{
    return &p->owner;
}

void peers_close(struct peers *p, void (*closed)(void *arg), void *arg)
{
    assert(owner_is_here(&p->owner));
    assert(!p->closing);
    p->closing = true;
    p->closed = closed;
    p->closed_arg = arg;
    for (struct list *l = p->conns.next; l != &p->conns; l = l->next) {
        struct conn *c = container_of(l, struct conn, node);
        if (c->state != CONN_CLOSED) {
            peers_conn_close(c);
        }
    }
    for (unsigned i = 0; i < p->n_rows; i++) {
        struct row *r = p->rows[i];
        dial_joins_end(p, r, E_CANCELED, "this server is shutting down");
        if (r->lookup != NULL) {
            r->lookup->row = NULL;
            (void)uv_cancel((uv_req_t *)&r->lookup->req); /* one under way just ends */
            r->lookup = NULL;
        }
    }
    sources_close(p);
    uv_close((uv_handle_t *)&p->timer, on_timer_closed);
    uv_close((uv_handle_t *)&p->idle, on_idle_closed);
    for (unsigned i = 0; i < p->n_doors; i++) {
        uv_close((uv_handle_t *)&p->doors[i], on_door_closed);
    }
}
