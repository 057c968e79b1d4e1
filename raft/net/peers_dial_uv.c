/* Each row without an outgoing connection is dialed again and again:
 *
 *   wait (back-off) ──► look the name up ──► connect ──► HELLO, WELCOME
 *     ▲                        │                │             │
 *     └────────────────────────┴── no ──────────┴─────────────┘
 *
 * The waits double from 50 ms to a second, each shortened by up to a half at random, so that
 * servers that lost each other at once do not meet in step. A server whose connection breaks is
 * tried without a wait: a refusal by its kernel then says that its process is gone.
 *
 * A name with several addresses may stand for several servers (a headless service of Kubernetes).
 * They are tried in turn, and it counts as reached when one answered; but the others get rows of
 * their own for a few tries: else two groups that met by the same name might never hear of each
 * other. */
#include <assert.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/net/ip.h"
#include "base/net/localhost.h"
#include "raft/net/peers_parts.h"

static void wait_again(struct peers *p, struct row *r, uint64_t now_ms)
{
    unsigned ms = r->backoff_ms == 0 ? PEERS_BACKOFF_MIN_MS : 2 * r->backoff_ms;
    r->backoff_ms = ms < PEERS_BACKOFF_MAX_MS ? ms : PEERS_BACKOFF_MAX_MS;
    r->next_ms = now_ms + r->backoff_ms - rng_below(&p->rng, r->backoff_ms / 2);
    peers_due(p, r->next_ms);
}

void dial_now(struct peers *p, struct row *r)
{
    r->next_ms = 0;
    peers_due(p, 0);
}

/* ---- how a try ends ---- */

static void dial_next(struct peers *p, struct row *r);

static void forget_found(struct row *r)
{
    uv_freeaddrinfo(r->found);
    r->found = NULL;
    r->next_found = NULL;
}

static void join_tell(struct later *l)
{
    struct join *j = container_of(l, struct join, later);
    j->done(j->arg, j->status, j->text.text);
    free(j);
}

static void join_end(struct peers *p, struct join *j, int status, const char *text)
{
    j->status = status;
    (void)snprintf(j->text.text, sizeof j->text.text, "%s", text);
    peers_later(p, &j->later, join_tell);
}

void dial_joins_end(struct peers *p, struct row *r, int status, const char *text)
{
    struct list *l;
    while ((l = list_pop(&r->joins)) != NULL) {
        join_end(p, container_of(l, struct join, node), status, text);
    }
}

void dial_failed(struct peers *p, struct row *r, int status, int sys, const char *text)
{
    uint64_t now_ms = clock_mono_ms();
    uint64_t id = r->pub.raft_id;
    if (r->next_found != NULL && r->found_left > 0 && !r->suspect) {
        dial_next(p, r);
        return;
    }
    forget_found(r);
    bool died = r->suspect && sys == ECONNREFUSED && r->pub.state == PEER_ALIVE;
    r->pub.refuses = r->pub.refuses || sys == ECONNREFUSED;
    r->suspect = false;
    r->tries++;
    wait_again(p, r, now_ms);
    dial_joins_end(p, r, status, text);
    (void)snprintf(r->pub.why, sizeof r->pub.why, "%s", text); /* may be cut: it is for the eye */
    if ((r->wanted || id != 0) && peers_may_log(p, PEERS_LOG_DIAL, r->pub.address, now_ms)) {
        log_info("raft", "Cannot connect to a server, will retry: address=%s error=\"%s\"",
                 r->pub.address, text);
    }
    if (id == 0 && !r->wanted && (!r->derived || r->tries >= PEERS_DERIVED_TRIES)) {
        row_remove(p, r);
    }
    if (died) {
        log_info("raft", "A server's process has exited: raft_id=%llu", (unsigned long long)id);
        p->on.died(p->arg, id);
    }
}

void dial_done(struct peers *p, struct row *r)
{
    r->tries = 0;
    r->pub.why[0] = '\0';
    r->suspect = false;
    r->wanted = false;
    r->derived = false;
    dial_spread(p, r);
    dial_joins_end(p, r, 0, "");
}

void dial_ourselves(struct peers *p, struct row *r, const char *at)
{
    struct row *here = strcmp(r->pub.address, at) == 0 ? r : row_find_address(p, at);
    if (here == NULL) {
        here = row_add(p, 0, at); /* without room for it, it will be tried once more */
    }
    if (here != NULL && here->pub.raft_id == 0) {
        here->ourselves = true; /* it is not dialed again, so nothing else would end its joins */
        dial_joins_end(p, here, 0, "the address is this server's own");
    }
    r->suspect = false;
    r->pub.why[0] = '\0';
    if (here != r && r->next_found != NULL) {
        dial_next(p, r);
        return;
    }
    r->next_ms = clock_mono_ms() + PEERS_OURSELVES_MS;
    dial_joins_end(p, r, 0, "the address is this server's own");
    if (here != r && r->pub.raft_id == 0 && !r->wanted) {
        row_remove(p, r);
    }
    peers_changed(p);
}

void dial_broke(struct peers *p, struct row *r, uint64_t stood_ms, uint64_t now_ms)
{
    if (r->pub.state == PEER_LEAVING) {
        row_set_state(p, r, PEER_LEFT, now_ms);
        return;
    }
    if (r->out != NULL) {
        return; /* only its connection to us: ours tells soon if it is gone */
    }
    r->suspect = r->pub.state == PEER_ALIVE;
    r->backoff_ms = stood_ms >= PEERS_STOOD_MS ? 0 : r->backoff_ms;
    /* Without this limit, a server that welcomes and hangs up at once would keep us spinning. */
    if (r->suspect && (r->broke_ms == 0 || now_ms >= r->broke_ms + PEERS_STOOD_MS)) {
        r->broke_ms = now_ms;
        dial_now(p, r);
    } else {
        wait_again(p, r, now_ms);
    }
}

/* ---- names ---- */

/* The address of @r leads to @to. */
static void connect_to(struct peers *p, struct row *r, const struct sockaddr *to)
{
    struct errmsg e = {""};
    int sys = 0;
    int rc = peers_conn_dial(p, r, to, &sys, &e);
    if (rc != 0) {
        r->pub.dial_failed = true;
        dial_failed(p, r, rc, sys, e.text);
    }
}

/* The next address of a name that may be somebody new; NULL: none is left. @reached: somebody whom
 * we have met lives at one that was passed over. */
static const struct sockaddr *next_address(struct peers *p, struct row *r, bool *reached)
{
    while (r->next_found != NULL && r->found_left > 0) {
        const struct sockaddr *a = r->next_found->ai_addr;
        r->next_found = r->next_found->ai_next;
        r->found_left--;
        char at[WIRE_ADDRESS];
        link_sockaddr_text(a, at, sizeof at);
        const struct row *there = r->pub.raft_id == 0 ? row_find_address(p, at) : NULL;
        if (there == NULL) {
            return a;
        }
        *reached = *reached || there->pub.state == PEER_ALIVE;
    }
    return NULL;
}

/* Try the next address of the name of @r. */
static void dial_next(struct peers *p, struct row *r)
{
    bool reached = false;
    const struct sockaddr *to = next_address(p, r, &reached);
    if (to != NULL) {
        connect_to(p, r, to);
        return;
    }
    forget_found(r);
    if (reached) {
        dial_done(p, r);
        row_remove(p, r);
    } else { /* ourselves, or servers that are being dialed as it is */
        dial_joins_end(p, r, 0, "");
        r->next_ms = clock_mono_ms() + PEERS_OURSELVES_MS;
        peers_due(p, r->next_ms);
    }
}

void dial_spread(struct peers *p, struct row *r)
{
    bool reached = false;
    const struct sockaddr *a;
    while ((a = next_address(p, r, &reached)) != NULL && p->n_rows < PEERS_MAX) {
        char at[WIRE_ADDRESS];
        link_sockaddr_text(a, at, sizeof at);
        struct row *other = row_find_address(p, at) == NULL ? row_add(p, 0, at) : NULL;
        if (other != NULL) {
            other->derived = true;
            dial_now(p, other);
        }
    }
    forget_found(r);
}

void dial_found(struct peers *p, struct row *r, struct addrinfo *all, uint16_t port)
{
    forget_found(r);
    r->found = all;
    r->next_found = all;
    r->found_left = PEERS_NAME_ADDRESSES;
    for (struct addrinfo *a = all; a != NULL; a = a->ai_next) {
        sockaddr_set_port(a->ai_addr, port);
    }
    dial_next(p, r);
}

static void on_resolved(uv_getaddrinfo_t *req, int status, struct addrinfo *all)
{
    struct lookup *l = container_of(req, struct lookup, req);
    struct peers *p = l->p;
    struct row *r = l->row;
    free(l);
    if (r != NULL) {
        r->lookup = NULL;
        struct address a;
        int rc = address_parse(p, r->pub.address, &a); /* has not changed but for the better */
        if (status == 0 && rc == 0) {
            dial_found(p, r, all, a.port);
            all = NULL;
        } else {
            struct errmsg e;
            const char *why = status == UV_EAI_NONAME ? "no such host" : uv_strerror(status);
            (void)err_set(&e, E_NOTFOUND, "lookup %s: %s", rc == 0 ? a.host : "", why);
            dial_failed(p, r, E_NOTFOUND, 0, e.text);
        }
    }
    uv_freeaddrinfo(all);
    peers_released(p);
}

static void resolve(struct peers *p, struct row *r, const char *host)
{
    struct lookup *l = calloc(1, sizeof *l);
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    const char *name = localhost_fallback(host);
    int rc =
        l == NULL ? UV_ENOMEM : uv_getaddrinfo(p->loop, &l->req, on_resolved, name, NULL, &hints);
    if (rc != 0) {
        free(l);
        struct errmsg e;
        (void)err_set(&e, E_NOTFOUND, "lookup %s: %s", host, uv_strerror(rc));
        dial_failed(p, r, E_NOTFOUND, 0, e.text);
        return;
    }
    l->p = p;
    l->row = r;
    r->lookup = l;
    p->pending++;
}

/* ---- whose turn it is ---- */

static void dial(struct peers *p, struct row *r)
{
    struct row *there = row_find_address(p, r->pub.address);
    if (there != r && there != NULL && there->pub.state == PEER_ALIVE) {
        if (r->pub.raft_id == 0) {
            dial_done(p, r);
            row_remove(p, r);
        } else { /* somebody else lives there now */
            wait_again(p, r, clock_mono_ms());
        }
        return;
    }
    struct address a;
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } to;
    if (address_parse(p, r->pub.address, &a) != 0) {
        dial_failed(p, r, E_INVAL, 0, "invalid address");
    } else if (uv_ip4_addr(a.host, a.port, &to.v4) == 0 ||
               uv_ip6_addr(a.host, a.port, &to.v6) == 0) {
        connect_to(p, r, &to.any);
    } else {
        resolve(p, r, a.host);
    }
}

void dial_step(struct peers *p, uint64_t now_ms)
{
    for (unsigned i = p->n_rows; i-- > 0 && !p->closing;) {
        if (i >= p->n_rows) {
            continue; /* more than one went */
        }
        struct row *r = p->rows[i];
        bool busy = r->out != NULL || r->lookup != NULL || r->ourselves;
        bool gone = (r->pub.state == PEER_LEFT || r->hidden) && list_empty(&r->joins);
        if (busy || gone) {
            continue;
        }
        if (now_ms < r->next_ms) {
            peers_due(p, r->next_ms);
        } else {
            dial(p, r); /* may remove it */
        }
    }
}

/* ---- joins ---- */

void peers_join(struct peers *p,
                const char *address,
                void (*done)(void *arg, int status, const char *text),
                void *arg)
{
    assert(owner_is_here(&p->owner));
    struct join *j = peers_must(calloc(1, sizeof *j));
    j->done = done;
    j->arg = arg;
    struct address a;
    char text[WIRE_ADDRESS];
    if (p->closing || address_parse(p, address, &a) != 0 || !address_text(a.host, a.port, text)) {
        join_end(p, j, p->closing ? E_CANCELED : E_INVAL, "invalid address");
        return;
    }
    struct row *r = row_find_address(p, text);
    r = r != NULL ? r : row_add(p, 0, text);
    if (r == NULL) {
        join_end(p, j, E_FULL, "the limit of known servers is reached");
    } else if (r->ourselves) {
        join_end(p, j, 0, "the address is this server's own");
    } else if (r->pub.connected) {
        join_end(p, j, 0, "");
    } else {
        list_push(&r->joins, &j->node);
        dial_now(p, r);
    }
}
