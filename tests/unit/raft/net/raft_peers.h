/* For test_raft_peers*.c only: several servers on loopback in one loop, and raw sockets that play
 * a server. Nothing depends on how long something takes: each wait ends when its condition holds,
 * and fails only when that never happens. */
#ifndef TESTS_RAFT_PEERS_H_
#define TESTS_RAFT_PEERS_H_

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/list.h"
#include "raft/net/peers_parts.h"
#include "raft/net/peers_uv.h"
#include "raft/net/wire.h"
#include "tests/support/ports.h"
#include "transport/frame.h"

enum { SERVERS = 4, FOREVER_MS = 20000, STATUS_MS = 20, FAIL_MS = 400, STALL_MS = 600 };

static uv_loop_t loop;

/* ---- a server of the test ---- */

struct node {
    struct peers *p;
    uint64_t id;
    unsigned messages;
    unsigned last_type;
    struct raft_message last;
    char last_address[WIRE_ADDRESS];
    size_t last_bytes; /* of the entries */
    unsigned calls;
    struct peer_call *held[PEERS_CALLS_MAX + 8]; /* not answered yet */
    unsigned n_held;
    bool hold;
    bool close_at_call;
    unsigned changes;
    uint64_t died;
    int stream_fd;
    struct wire_hello stream_from;
    bool closed;
};

static struct node nodes[SERVERS + 1];

static inline void node_close(struct node *n);

static inline void on_message(void *arg, struct raft_message *m)
{
    struct node *n = arg;
    n->messages++;
    n->last_type = m->type;
    n->last = *m;
    n->last_bytes = 0;
    if (m->type == RAFT_IO_APPEND_ENTRIES) {
        for (unsigned i = 0; i < m->append_entries.n_entries; i++) {
            n->last_bytes += m->append_entries.entries[i].buf.len;
        }
    }
    (void)snprintf(n->last_address, sizeof n->last_address, "%s", m->server_address);
    wire_message_free(m);
}

static inline void on_call(void *arg,
                           struct peer_call *call,
                           uint64_t from,
                           uint8_t kind,
                           struct slice b)
{
    struct node *n = arg;
    n->calls++;
    if (n->close_at_call) {
        node_close(n);
    }
    if (n->hold) {
        n->held[n->n_held++] = call;
        return;
    }
    char text[256];
    int len = snprintf(text, sizeof text, "%llu/%u/%.*s", (unsigned long long)from, kind,
                       (int)(b.len < 100 ? b.len : 100), b.p == NULL ? "" : b.p);
    peers_answer(call, -(int)kind, slice_of(text, (size_t)len));
}

static inline void on_changed(void *arg)
{
    ((struct node *)arg)->changes++;
}

static inline void on_died(void *arg, uint64_t id)
{
    ((struct node *)arg)->died = id;
}

static inline void on_stream(void *arg, int fd, struct tls *tls, const struct wire_hello *from)
{
    (void)tls; /* there is none in these tests */
    struct node *n = arg;
    n->stream_fd = fd;
    n->stream_from = *from;
}

static inline void on_node_closed(void *arg)
{
    struct node *n = arg;
    n->closed = true;
    n->p = NULL;
}

static inline void node_close(struct node *n)
{
    if (n->p != NULL && !n->closed) {
        struct peers *p = n->p;
        n->p = NULL;
        peers_close(p, on_node_closed, n);
    }
}

static inline struct wire_hello hello_of(uint64_t id)
{
    struct wire_hello h = {.raft_id = id, .serf_port = 8301, .http_port = 8500, .expect = 3};
    (void)snprintf(h.node_id, sizeof h.node_id, "00000000-0000-0000-0000-%012llu",
                   (unsigned long long)id);
    (void)snprintf(h.name, sizeof h.name, "node-%llu", (unsigned long long)id);
    (void)snprintf(h.datacenter, sizeof h.datacenter, "dc1");
    (void)snprintf(h.host, sizeof h.host, "127.0.0.1");
    (void)snprintf(h.version, sizeof h.version, "1.15.4");
    return h;
}

static inline struct peers_options options_of(uint64_t id)
{
    return (struct peers_options){
        .loop = &loop,
        .bind = "127.0.0.1",
        .self = hello_of(id),
        .status_ms = STATUS_MS,
        .fail_ms = FAIL_MS,
        .stall_ms = STALL_MS,
        .seed = id,
        .on = {.message = on_message,
               .call = on_call,
               .changed = on_changed,
               .died = on_died,
               .stream = on_stream},
        .arg = &nodes[id],
    };
}

static inline void node_start(const struct peers_options *o)
{
    struct node *n = o->arg;
    struct errmsg e = {""};
    *n = (struct node){.id = o->self.raft_id, .stream_fd = -1};
    int rc = peers_start(&n->p, o, &e);
    if (rc != 0) {
        fail_msg("%s: %s", err_name(rc), e.text);
    }
}

static inline const char *address_of(uint64_t id)
{
    static char text[4][WIRE_ADDRESS];
    static unsigned next;
    char *t = text[next++ % 4];
    (void)snprintf(t, WIRE_ADDRESS, "127.0.0.1:%u", peers_port(nodes[id].p));
    return t;
}

/* Server @id, which joins @other if that is not 0. */
static inline void start(uint64_t id, uint64_t other)
{
    struct peers_options o = options_of(id);
    const char *join[1] = {NULL};
    if (other != 0) {
        join[0] = address_of(other);
        o.join = join;
        o.n_join = 1;
    }
    node_start(&o);
}

/* ---- waiting ---- */

static inline void on_tick(uv_timer_t *t)
{
    (void)t; /* makes the loop turn */
}

static inline bool run_until(bool (*holds)(void), unsigned ms)
{
    uv_timer_t tick;
    (void)uv_timer_init(&loop, &tick);
    (void)uv_timer_start(&tick, on_tick, 1, 5);
    uint64_t end = clock_mono_ms() + ms;
    bool held;
    while (!(held = holds()) && clock_mono_ms() < end) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    uv_close((uv_handle_t *)&tick, NULL);
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    return held;
}

#define WAIT_FOR(what) assert_true(run_until(what, FOREVER_MS))

static inline const struct peer *seen(uint64_t by, uint64_t whom)
{
    return nodes[by].p != NULL ? peers_find(nodes[by].p, whom) : NULL;
}

static inline bool sees(uint64_t by, uint64_t whom, enum peer_state state)
{
    const struct peer *p = seen(by, whom);
    return p != NULL && p->state == state;
}

static inline bool connected(uint64_t a, uint64_t b)
{
    const struct peer *p = seen(a, b);
    const struct peer *q = seen(b, a);
    return p != NULL && q != NULL && p->connected && q->connected && p->has_status && q->has_status;
}

static inline bool first_two_met(void)
{
    return connected(1, 2);
}

static inline int setup(void **state)
{
    (void)state;
    memset(nodes, 0, sizeof nodes);
    (void)signal(SIGPIPE, SIG_IGN); /* as the program does */
    return uv_loop_init(&loop);
}

static inline bool all_closed(void)
{
    for (unsigned i = 1; i <= SERVERS; i++) {
        if (nodes[i].id != 0 && !nodes[i].closed) {
            return false;
        }
    }
    return true;
}

static inline int teardown(void **state)
{
    (void)state;
    for (unsigned i = 1; i <= SERVERS; i++) {
        node_close(&nodes[i]);
    }
    WAIT_FOR(all_closed);
    for (unsigned i = 1; i <= SERVERS; i++) {
        for (unsigned k = 0; k < nodes[i].n_held; k++) {
            peers_answer(nodes[i].held[k], 0, slice_of(NULL, 0)); /* still allowed, does nothing */
        }
        if (nodes[i].id != 0 && nodes[i].stream_fd >= 0) {
            close(nodes[i].stream_fd);
        }
    }
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&loop), 0);
    return 0;
}

/* ---- joining ---- */

static struct {
    int status;
    unsigned times;
    char text[256];
} joined;

static inline void on_joined(void *arg, int status, const char *text)
{
    (void)arg;
    joined.status = status;
    joined.times++;
    (void)snprintf(joined.text, sizeof joined.text, "%s", text);
}

static inline bool join_told(void)
{
    return joined.times > 0;
}

static inline void join(uint64_t by, const char *address)
{
    memset(&joined, 0, sizeof joined);
    peers_join(nodes[by].p, address, on_joined, NULL);
    assert_int_equal(joined.times, 0); /* never inside the call */
    WAIT_FOR(join_told);
    assert_int_equal(joined.times, 1);
}

/* ---- a raw socket that plays a server ---- */

struct raw {
    int fd;
    struct buf in;
    uint8_t type; /* of the last frame received */
    struct buf payload;
};

static struct raw raws[2]; /* conditions to wait for look at them */

static inline void raw_begin(struct raw *r, int fd)
{
    memset(r, 0, sizeof *r);
    r->fd = fd;
}

static inline void raw_end(struct raw *r)
{
    buf_fini(&r->in);
    buf_fini(&r->payload);
    if (r->fd >= 0) {
        close(r->fd);
    }
    r->fd = -1;
}

static inline int raw_dial(uint64_t id)
{
    struct sockaddr_in a = {.sin_family = AF_INET,
                            .sin_port = htons(peers_port(nodes[id].p)),
                            .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_true(fd >= 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&a, sizeof a), 0);
    return fd;
}

static inline void raw_bytes(const struct raw *r, struct slice s)
{
    assert_int_equal(send(r->fd, s.p, s.len, MSG_NOSIGNAL), s.len);
}

static inline void raw_frame(const struct raw *r, enum frame_type type, struct slice payload)
{
    struct buf b = BUF_INIT;
    size_t at = frame_begin(&b, type);
    buf_add_slice(&b, payload);
    frame_end(&b, at);
    raw_bytes(r, buf_slice(&b));
    buf_fini(&b);
}

static inline void raw_hello(const struct raw *r, enum frame_type type, const struct wire_hello *h)
{
    struct buf b = BUF_INIT;
    wire_hello_encode(&b, h);
    raw_frame(r, type, buf_slice(&b));
    buf_fini(&b);
}

static inline void raw_status(const struct raw *r, const struct wire_status *s)
{
    struct buf b = BUF_INIT;
    wire_status_encode(&b, s);
    raw_frame(r, FRAME_STATUS, buf_slice(&b));
    buf_fini(&b);
}

/* Take in what has come. 0; E_AGAIN: no whole frame yet; E_EOF: closed. */
static inline int raw_receive(struct raw *r)
{
    char *to = buf_reserve(&r->in, 65536);
    ssize_t n = recv(r->fd, to, 65536, MSG_DONTWAIT);
    r->in.len += n > 0 ? (size_t)n : 0;
    struct slice payload;
    size_t used;
    int rc = frame_decode(buf_slice(&r->in), FRAME_MAX, &r->type, &payload, &used);
    if (rc != 0) {
        return n == 0 || (n < 0 && errno != EAGAIN) ? E_EOF : rc;
    }
    buf_reset(&r->payload);
    buf_add_slice(&r->payload, payload);
    memmove(r->in.p, r->in.p + used, r->in.len - used);
    r->in.len -= used;
    return 0;
}

static inline bool raw_got_frame(void)
{
    return raw_receive(&raws[0]) == 0;
}

static inline bool raw_got_eof(void)
{
    int rc;
    while ((rc = raw_receive(&raws[0])) == 0) {
    }
    return rc == E_EOF;
}

/* A server @id that dials node 1 and is welcomed; nobody listens at its address. */
static inline void raw_enter(struct raw *r, uint64_t id)
{
    raw_begin(r, raw_dial(1));
    struct wire_hello h = hello_of(id);
    h.purpose = WIRE_PEER;
    h.port = test_port();
    raw_hello(r, FRAME_HELLO, &h);
    WAIT_FOR(raw_got_frame);
    assert_int_equal(r->type, FRAME_WELCOME);
}

#endif
