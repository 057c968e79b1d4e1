/* What another server may say on port 8300 once it speaks in frames (fuzz_wire has those): to a
 * server that it calls, introductions, calls and reports; to one that called it, answers. No order
 * and no content of them ends the server, and whoever asked for something gets one answer.
 *
 * An input: a byte for who called whom; then frames, each as u8 type, u16 length, payload. The link
 * below the connection (link_uv.h) is played here; the library for consensus is not there. The loop
 * does not run: no timer fires, or the server would dial whom it is told of. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "raft/core.h"
#include "raft/net/peers_parts.h"
#include "tests/fuzz/quiet.h"
#include "tests/support/store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ASKED = 5 /* requests, in four calls */ };

static uv_loop_t loop;
static struct repl r;
static struct reg_prober prober;
static struct test_store store; /* stays empty */

/* What this server asks the other one. */
static struct queue replies;
static unsigned n_replies;
static struct reg_proposal commands[2];
static struct reg_read_barrier_req barrier_req;
static struct reg_probe_req probe_req;
static struct reg_cluster_req cluster_req;

/* ---- the doors of the core ---- */

static void on_message(void *arg, struct raft_message *m)
{
    (void)arg;
    wire_message_free(m);
}

/* As the core, but that what is sealed was sealed with the right key. */
static void on_call(void *arg, struct peer_call *call, uint64_t from, uint8_t kind, struct slice in)
{
    struct buf sealed = BUF_INIT;
    if (kind == CALL_KEYS && in.len <= FRAME_FIRST_MAX) {
        keyring_seal(r.options.trust.keys, in, &sealed);
        in = buf_slice(&sealed);
    }
    calls_receive(arg, call, from, kind, in);
    buf_fini(&sealed);
}

static void on_changed(void *arg)
{
    (void)arg;
}

static void on_died(void *arg, uint64_t id)
{
    (void)arg;
    (void)id;
}

static void on_stream(void *arg, int fd, struct tls *tls, const struct wire_hello *from)
{
    (void)arg;
    (void)tls; /* there is none */
    assert(fd == -1 && from->purpose == WIRE_STREAM);
}

static void on_wake(uv_async_t *h)
{
    (void)h;
}

static void on_room(void *arg)
{
    (void)arg;
}

static int on_probe_req(struct reg_prober *self, struct reg_probe_req *q)
{
    (void)self;
    (void)queue_push_reply(q->reply.to, &q->reply.link); /* it is open */
    return 0;
}

/* ---- the server ---- */

static void new_keys(void)
{
    const struct keyring_options o = {.key = "YWFhYWFhYWFhYWFhYWFhYQ=="};
    keyring_free(r.options.trust.keys);
    assert(keyring_new(&r.options.trust.keys, &o, NULL) == 0);
    keyring_free(r.options.own_keys);
    assert(keyring_new(&r.options.own_keys, &(struct keyring_options){.key = NULL}, NULL) == 0);
    if (r.peers != NULL) {
        r.peers->trust.keys = r.options.trust.keys;
    }
}

static struct wire_hello hello_of(uint64_t id)
{
    struct wire_hello h = {.raft_id = id, .port = 1, .name = "n1", .datacenter = "dc1"};
    h.name[1] = (char)('0' + id);
    memcpy(h.host, "127.0.0.1", 10);
    return h;
}

static void remove_store(void)
{
    test_store_close(&store);
}

static void begin(void)
{
    struct errmsg e;
    quiet();
    test_store_open(&store);
    assert(atexit(remove_store) == 0);
    r.options.store = store.reg;
    assert(uv_loop_init(&r.loop) == 0); /* only for work on the thread pool */
    assert(uv_loop_init(&loop) == 0);
    mailbox_open(&r.wake, &loop, on_wake);
    new_keys();
    const struct peers_options o = {
        .loop = &loop,
        .bind = "127.0.0.1",
        .self = hello_of(1),
        .trust = r.options.trust,
        .on = {.message = on_message,
               .call = on_call,
               .changed = on_changed,
               .died = on_died,
               .stream = on_stream},
        .arg = &r,
    };
    assert(peers_start(&r.peers, &o, &e) == 0);
    prober.submit = on_probe_req;
    r.options.id = r.raft.id = 1;
    r.options.node_name = "n1";
    r.options.queue_max = 64;
    r.options.hold_ms = 1000000;
    r.local_prober = &prober;
    r.machine.fsm.progress = on_room;
    r.running = true;
    r.stepping = true; /* what a call makes possible is not tried */
    queue_init(&replies, ASKED, NULL, NULL);
    propose_init(&r);
    reads_init(&r);
    calls_init(&r);
    members_init(&r);
}

/* ---- the link: one, without a socket ---- */

static struct link *the_link;

int link_listen(int *fd, const char *ip, uint16_t port, struct errmsg *e)
{
    (void)ip;
    (void)port;
    (void)e;
    *fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    return 0;
}

int link_accept(struct link *l, const struct link_options *o, uv_stream_t *server)
{
    (void)server;
    *l = (struct link){.options = *o, .stream.state = STREAM_OPEN};
    the_link = l;
    return 0;
}

int link_connect(struct link *l, const struct link_options *o, const struct sockaddr *to)
{
    (void)l;
    (void)o;
    (void)to;
    abort(); /* nobody is dialed */
}

void link_close(struct link *l, void (*closed)(struct link *l))
{
    assert(l == the_link && l->stream.state != STREAM_CLOSING);
    l->stream.state = STREAM_CLOSING;
    l->closed = closed;
}

void link_limit(struct link *l, size_t max)
{
    l->frame_max = max;
}

void stream_pause(struct stream *stream, bool pause)
{
    stream->paused = pause;
}

int stream_fd(const struct stream *stream)
{
    (void)stream;
    return -1;
}

bool stream_is_quiet(const struct stream *stream)
{
    (void)stream;
    return true;
}

void link_resume(struct link *l)
{
    l->stream.paused = false;
}

struct buf *link_frame_begin(struct link *l, enum frame_type type, size_t *at)
{
    *at = frame_begin(&l->stream.out, type);
    return &l->stream.out;
}

int link_frame_end(struct link *l, size_t at)
{
    frame_end(&l->stream.out, at);
    const bool good = buf_ok(&l->stream.out) && l->stream.state == STREAM_OPEN;
    if (!good) {
        buf_reset(&l->stream.out);
    }
    return good ? 0 : E_CONN;
}

int link_send(struct link *l, struct slice frames)
{
    buf_add_slice(&l->stream.out, frames);
    return 0;
}

int link_check(struct link *l, uint64_t now_ms)
{
    (void)l;
    (void)now_ms;
    return 0;
}

/* Whoever gets here has proven that he knows the key. No input can: the numbers are random. */
int link_encrypt(struct link *l, const uint8_t secret[TLS_SECRET])
{
    (void)l;
    (void)secret;
    abort();
}

void link_expect(struct link *l, const uint8_t secret[TLS_SECRET])
{
    (void)l;
    (void)secret;
    abort();
}

int link_take(struct link *l, int *fd, struct tls **tls)
{
    assert(l->stream.out.len == 0);
    *fd = -1;
    *tls = NULL;
    return 0;
}

void link_end_text(const struct link *l, int status, char *out, size_t size)
{
    (void)l;
    (void)snprintf(out, size, "%s", err_text(status));
}

void link_remote_text(const struct link *l, char *out, size_t size)
{
    (void)l;
    (void)snprintf(out, size, "127.0.0.1:2");
}

void link_sockaddr_text(const struct sockaddr *a, char *out, size_t size)
{
    (void)a;
    (void)snprintf(out, size, "127.0.0.1:1");
}

/* What we said has gone out: it must be frames. */
static void written(struct link *l)
{
    for (size_t at = 0; at < l->stream.out.len;) {
        uint8_t type;
        struct slice payload;
        size_t used;
        int rc = frame_decode(slice_from(buf_slice(&l->stream.out), at), FRAME_MAX, &type, &payload,
                              &used);
        assert(rc == 0);
        at += used;
    }
    const bool any = l->stream.out.len > 0;
    buf_reset(&l->stream.out);
    if (any && l->stream.state == STREAM_OPEN) {
        l->options.on->written(l);
    }
}

/* What was put off happens, then what is closing is closed. */
static void turn(void)
{
    struct peers *p = r.peers;
    if (the_link != NULL) {
        written(the_link);
    }
    while (!list_empty(&p->later)) {
        p->idle.idle_cb(&p->idle);
    }
    struct link *l = the_link;
    if (l != NULL && l->stream.state == STREAM_CLOSING) {
        the_link = NULL;
        buf_fini(&l->stream.out);
        l->closed(l); /* frees it */
    }
}

/* Each payload in memory of its own, so that reading past it is seen. */
static void receive(struct slice in)
{
    struct rd rd = rd_of(in);
    while (rd_left(&rd) >= 3) {
        uint8_t type = rd_u8(&rd);
        size_t n = rd_u16(&rd);
        struct slice payload = rd_raw(&rd, n < rd_left(&rd) ? n : rd_left(&rd));
        if (the_link != NULL && the_link->stream.state == STREAM_OPEN && !the_link->stream.paused) {
            char *copy = malloc(payload.len + 1);
            assert(copy != NULL);
            memcpy(copy + 1, payload.p, payload.len);
            the_link->options.on->frame(the_link, type, slice_of(copy + 1, payload.len));
            free(copy);
        }
        if (type % 2 == 0) {
            turn(); /* they may come together or one by one */
        }
    }
}

/* We called: they have yet to introduce themselves, or have done so. */
static void turn_round(struct conn *c, bool open)
{
    struct row *row = row_add(r.peers, 2, "127.0.0.1:1");
    const struct wire_hello h = hello_of(2);
    assert(row != NULL);
    c->outgoing = true;
    r.peers->n_incoming--;
    c->row = row;
    row->out = c;
    if (open) {
        peers_conn_open_as(c, row);
        (void)row_introduced(r.peers, row, &h, 1);
    } else {
        (void)greet_send(c, FRAME_HELLO); /* into an empty queue */
    }
}

/* ---- what we ask them ---- */

static void on_reply(struct reg_reply *reply)
{
    (void)reply;
    n_replies++;
}

static struct reg_reply reply_to_us(void)
{
    return (struct reg_reply){.to = &replies, .done = on_reply};
}

/* Calls 1 to 4, in this order: two commands, a read, a report for a check of theirs, an operator's
 * wish. */
static void ask(void)
{
    r.peers->next_call = 0;
    n_replies = 0;
    for (int i = 0; i < 2; i++) {
        commands[i] = (struct reg_proposal){.reply = reply_to_us()};
        list_init(&commands[i].reply.link);
        reg_command_kv(&commands[i].cmd,
                       &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("k")});
        assert(propose_push(&r.proposer, &commands[i]) == 0);
    }
    propose_step(&r);
    barrier_req = (struct reg_read_barrier_req){.reply = reply_to_us()};
    list_init(&barrier_req.reply.link);
    assert(reads_submit(&r.read_barrier, &barrier_req) == 0);
    reads_step(&r);
    probe_req = (struct reg_probe_req){
        .reply = reply_to_us(), .op = REG_PROBE_REQ_TTL, .node = SLICE_LIT("n2")};
    list_init(&probe_req.reply.link);
    assert(renew_submit(&r.prober, &probe_req) == 0);
    calls_step(&r);
    cluster_req = (struct reg_cluster_req){.reply = reply_to_us(), .op = REG_CLUSTER_REMOVE_ID};
    list_init(&cluster_req.reply.link);
    assert(admin_submit(&r.cluster, &cluster_req) == 0);
    calls_step(&r);
    assert(r.peers->next_call == 4);
}

/* Nobody waits for anything any more. */
static void answer_all(void)
{
    struct members *m = &r.members;
    assert(uv_run(&r.loop, UV_RUN_DEFAULT) == 0);
    atomic_store(&r.stopping, true);
    r.machine.fsm.committed = UINT64_MAX;
    r.raft.state = RAFT_FOLLOWER;
    r.raft.follower_state.current_leader.id = 0;
    propose_step(&r); /* what their leader has applied is here */
    propose_refuse(&r, E_CANCELED);
    reads_refuse(&r, E_CANCELED);
    calls_step(&r);
    (void)reg_replies_run(&r.propose.remote); /* only the number */
    admin_reply(m->transfer_request, E_CANCELED, "");
    m->transfer_request = NULL;
    m->draining = false;
    r.machine.fsm.committed = 0;
    r.propose.retry_ms = r.reads.retry_ms = 0;
    atomic_store(&r.stopping, false);
}

static void disconnect(void)
{
    struct peers *p = r.peers;
    while (p->n_rows > 0) {
        row_remove(p, p->rows[0]);
    }
    if (the_link != NULL && the_link->stream.state != STREAM_CLOSING) {
        peers_conn_close(container_of(the_link, struct conn, link));
    }
    turn();
    turn(); /* what the first one led to */
    assert(list_empty(&p->conns) && p->n_incoming == 0);
    p->due_ms = UINT64_MAX;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char keys[KEYRING_MAX][KEYRING_TEXT];
    if (size < 2) {
        return 0;
    }
    if (r.peers == NULL) {
        begin();
    }
    const bool calls = data[0] % 4 == 0; /* ours, which they answer */
    const bool outgoing = data[0] % 4 < 2;
    r.raft.state = outgoing ? RAFT_FOLLOWER : RAFT_LEADER;
    r.raft.follower_state.current_leader.id = 2;
    r.guard.ready = !outgoing;
    peers_conn_accept(r.peers, (uv_stream_t *)&r.peers->doors[0]);
    if (outgoing) {
        turn_round(container_of(the_link, struct conn, link), calls);
    }
    if (calls) {
        ask();
    }
    receive(slice_of((const char *)data + 1, size - 1));
    turn();
    answer_all();
    disconnect();
    answer_all(); /* what came back undone */
    if (calls) {
        (void)reg_replies_run(&replies); /* only the number */
        assert(n_replies == ASKED);
        for (int i = 0; i < 2; i++) {
            buf_fini(&commands[i].cmd);
            free(commands[i].result.payload);
        }
    }
    if (keyring_list(r.options.trust.keys, keys) != 1) {
        new_keys();
    }
    return 0;
}
