/* Sockets of the clients do not block; the loop is turned by whoever waits. */
#include "api/endpoint_table.h"
#include "registry/dns_settings.h"
#include "tests/support/api.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

enum { TURNS_MAX = 100000 };

static void need(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "test api: %s\n", what);
        abort();
    }
}

/* ---- the doors ---- */

static bool read_barrier_is_open(struct reg_read_barrier *self, bool consistent)
{
    return container_of(self, struct test_api, read_barrier)->open[consistent ? 1 : 0];
}

static bool read_barrier_is_filled(struct reg_read_barrier *self)
{
    return !container_of(self, struct test_api, read_barrier)->empty;
}

static int read_barrier_submit(struct reg_read_barrier *self, struct reg_read_barrier_req *q)
{
    struct test_api *t = container_of(self, struct test_api, read_barrier);
    if (t->refuse != 0) {
        return t->refuse;
    }
    need(t->n_questions < TEST_QUESTIONS_MAX, "too many questions");
    t->questions[t->n_questions++] = q;
    t->n_asked++;
    return 0;
}

void test_api_answer(struct test_api *t, int status)
{
    need(t->n_questions > 0, "nothing was asked");
    struct reg_read_barrier_req *q = t->questions[0];
    t->n_questions--;
    memmove(t->questions, t->questions + 1, t->n_questions * sizeof t->questions[0]);
    q->status = status;
    (void)queue_push_reply(q->reply.to, &q->reply.link); /* it is open */
    (void)reg_replies_run(&t->replies);
}

static void cluster_view(struct reg_cluster *self, struct reg_cluster_view *out)
{
    *out = container_of(self, struct test_api, cluster)->view;
}

static int cluster_submit(struct reg_cluster *self, struct reg_cluster_req *req)
{
    struct test_api *t = container_of(self, struct test_api, cluster);
    if (t->refuse_cluster != 0) {
        return t->refuse_cluster;
    }
    need(t->request == NULL, "two cluster requests");
    t->request = req;
    return 0;
}

void test_api_cluster_answer(struct test_api *t, int code, const char *why)
{
    struct reg_cluster_req *q = t->request;
    need(q != NULL, "no cluster request");
    t->request = NULL;
    q->code = err_set(&q->why, code, "%s", why);
    (void)queue_push_reply(q->reply.to, &q->reply.link); /* it is open */
    (void)reg_replies_run(&t->replies);
}

int test_api_propose(struct reg_proposer *proposer, struct reg_proposal *p)
{
    struct test_api *t = container_of(proposer, struct test_api, proposer);
    struct buf copy = BUF_INIT;
    buf_add_slice(&copy, buf_slice(&p->cmd));
    p->status = 0;
    p->result = test_store_apply(&t->store, &copy, 1);
    buf_fini(&copy);
    (void)queue_push_reply(p->reply.to, &p->reply.link); /* it is open */
    return 0;
}

static void leadership(void *arg, bool *known, char address[128], uint64_t *last_contact_ms)
{
    const struct test_api *t = arg;
    *known = t->known_leader;
    (void)snprintf(address, 128, "%s", t->known_leader ? "10.0.0.1:8300" : "");
    *last_contact_ms = t->last_contact_ms;
}

static void raft(void *arg, struct api_raft *out)
{
    *out = ((const struct test_api *)arg)->raft;
}

/* ---- the loop ---- */

void test_api_init(struct test_api *t)
{
    *t = (struct test_api){
        .known_leader = true,
        .raft = {.leader = true, .term = 2, .last_index = 9},
        .read_barrier = {.open = read_barrier_is_open,
                         .filled = read_barrier_is_filled,
                         .submit = read_barrier_submit},
        .cluster = {.view = cluster_view, .submit = cluster_submit},
        .proposer = {.propose = test_api_propose},
    };
    static const struct dns_settings dns_settings = {.only_passing = false};
    t->server = (struct api_server){
        .dns_settings = &dns_settings,
        .endpoints = api_endpoints,
        .n_endpoints = api_endpoints_count,
        .node = "one",
        .node_id = "11111111-0000-0000-0000-000000000000",
        .datacenter = "dc1",
        .address = "10.0.0.1",
        .server_port = 8300,
        .serf_lan_port = 8301,
        .serf_wan_port = 8302,
        .bind = "0.0.0.0",
        .version = "2.1.0",
        .revision = "0123456789",
        .release = "9.8.7",
        .build_date = "2025-01-01T00:00:00Z",
        .domain = "consul.",
        .settings.kv_value_max = 512 * 1024,
        .body_max = 1024 * 1024,
        .settings.snapshot_max = 1024 * 1024,
        .settings.txn_body_max = 512 * 1024,
        .settings.wait_default_ns = 300 * INT64_C(1000000000),
        .settings.wait_max_ns = 600 * INT64_C(1000000000),
        .leadership = leadership,
        .raft = raft,
        .proposer = &t->proposer,
        .read_barrier = &t->read_barrier,
        .cluster = &t->cluster,
        .arg = t,
    };
}

void test_api_start(struct test_api *t)
{
    const int64_t second_ns = 1000000000;
    const struct api_listen listen = {.address = "127.0.0.1",
                                      .settings = {.header_max = 1024 * 1024,
                                                   .held_max = 128 * 1024 * 1024,
                                                   .handshake_ns = 5 * second_ns,
                                                   .header_ns = 10 * second_ns,
                                                   .body_ns = 60 * second_ns,
                                                   .send_ns = 60 * second_ns,
                                                   .idle_ns = 120 * second_ns}};
    struct errmsg e;
    test_store_open(&t->store);
    need(reg_reader_open(t->store.reg, NULL, NULL, &t->reader) == 0, "no reader");
    need(uv_loop_init(&t->uv) == 0, "no loop");
    queue_init(&t->replies, 16, NULL, NULL);
    t->server.store = t->store.reg;
    int rv = api_loop_start(&t->loop, &t->uv, &t->server, t->reader, &t->replies, &listen, &e);
    need(rv == 0, "no listener");
}

static void on_stopped(void *arg)
{
    ((struct test_api *)arg)->stopped = true;
}

void test_api_begin_stop(struct test_api *t)
{
    t->stopping = true;
    api_loop_stop(t->loop, on_stopped, t);
}

void test_api_stop(struct test_api *t)
{
    unsigned turns = 0;
    if (!t->stopping) {
        test_api_begin_stop(t);
    }
    while (!t->stopped) {
        while (t->n_questions > 0) {
            test_api_answer(t, t->late ? 0 : E_CANCELED);
        }
        test_api_turn(t, &turns);
    }
    need(uv_loop_close(&t->uv) == 0, "handles are left");
    queue_fini(&t->replies);
    reg_reader_close(t->reader);
    test_store_close(&t->store);
}

static void on_bored(uv_timer_t *timer)
{
    (void)timer;
}

void test_api_turn(struct test_api *t, unsigned *turns)
{
    uv_timer_t bored;
    need((*turns)++ < TURNS_MAX, "what is waited for does not come");
    (void)uv_timer_init(&t->uv, &bored);
    (void)uv_timer_start(&bored, on_bored, 1, 1); /* again: the first may come before the wait */
    reg_reader_sync(t->reader);                   /* as when the store has woken the loop */
    (void)uv_run(&t->uv, UV_RUN_ONCE);
    uv_close((uv_handle_t *)&bored, NULL);
    (void)uv_run(&t->uv, UV_RUN_NOWAIT);
    (void)reg_replies_run(&t->replies);
}

void test_api_until_long_read(struct test_api *t)
{
    enum { LONG_READ_TURNS_MAX = 60000 };
    for (unsigned turns = 0; !t->loop->long_read_at_work; turns++) {
        need(turns < LONG_READ_TURNS_MAX, "no long read has started");
        uv_sleep(1);
        reg_reader_sync(t->reader);
        (void)uv_run(&t->uv, UV_RUN_NOWAIT);
    }
}

uint64_t test_api_put_many(struct test_api *t, const char *prefix)
{
    struct reg_txn_op ops[REG_TXN_OPS_MAX];
    char keys[REG_TXN_OPS_MAX][16];
    struct reg_result result = {.index = 0};
    for (unsigned n = 0; n <= LOOP_ROWS_PER_LOOK; n += REG_TXN_OPS_MAX) {
        struct buf cmd = BUF_INIT;
        for (unsigned i = 0; i < REG_TXN_OPS_MAX; i++) {
            (void)snprintf(keys[i], sizeof keys[i], "%s%u", prefix, n + i);
            ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV,
                                         .kv = {.verb = REG_KV_SET, .key = slice_str(keys[i])}};
        }
        reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = REG_TXN_OPS_MAX});
        result = test_store_apply(&t->store, &cmd, 0);
        need(result.ok, "the transaction has failed");
        free(result.payload);
        buf_fini(&cmd);
    }
    return result.index;
}

/* ---- clients ---- */

void test_client_open(struct test_api *t, struct test_client *c)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(api_loop_port(t->loop))};
    *c = (struct test_client){.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    (void)inet_pton(AF_INET, "127.0.0.1", &to.sin_addr);
    need(c->fd >= 0 && connect(c->fd, (struct sockaddr *)&to, sizeof to) == 0, "no connection");
}

void test_client_close(struct test_client *c, bool reset)
{
    const struct linger now = {.l_onoff = 1, .l_linger = 0};
    if (reset) {
        need(setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &now, sizeof now) == 0, "no linger");
    }
    (void)close(c->fd);
    buf_fini(&c->in);
    buf_fini(&c->head);
    buf_fini(&c->body);
}

void test_client_send(struct test_client *c, const char *line)
{
    char text[4096];
    int n = snprintf(text, sizeof text, "%s HTTP/1.1\r\nHost: x\r\n%s\r\n", line,
                     c->headers == NULL ? "" : c->headers);
    need(n > 0 && (size_t)n < sizeof text && send(c->fd, text, (size_t)n, MSG_NOSIGNAL) == n,
         "cannot send");
}

const char *test_client_header(const struct test_client *c, const char *name, char value[128])
{
    size_t n = strlen(name);
    value[0] = '\0';
    for (const char *at = c->head.p; (at = strstr(at, "\r\n")) != NULL;) {
        at += 2;
        if (strncasecmp(at, name, n) == 0 && at[n] == ':') {
            const char *from = at + n + 2;
            (void)snprintf(value, 128, "%.*s", (int)strcspn(from, "\r"), from);
        }
    }
    return value;
}

/* Take the chunks at @at into the body. Returns the length of their encoding; 0: not all there. */
static size_t take_chunks(struct test_client *c, size_t at)
{
    size_t start = at;
    for (;;) {
        const char *p = c->in.p + at;
        const char *eol = memmem(p, c->in.len - at, "\r\n", 2);
        if (eol == NULL) {
            return 0;
        }
        size_t n = strtoul(p, NULL, 16);
        at += (size_t)(eol - p) + 2;
        if (c->in.len < at + n + 2) {
            return 0;
        }
        buf_add(&c->body, c->in.p + at, n);
        at += n + 2;
        if (n == 0) {
            return at - start;
        }
    }
}

static size_t take_body(struct test_client *c, size_t at)
{
    char value[128];
    size_t n = (size_t)strtoul(test_client_header(c, "Content-Length", value), NULL, 10);
    if (c->in.len - at < n) {
        return 0;
    }
    buf_add(&c->body, c->in.p + at, n);
    return n;
}

/* Take one answer out of what has come. False: it is not all there. */
static bool take(struct test_client *c)
{
    char value[128];
    const char *end = c->in.len == 0 ? NULL : memmem(c->in.p, c->in.len, "\r\n\r\n", 4);
    if (end == NULL) {
        return false;
    }
    size_t head = (size_t)(end - c->in.p) + 4;
    buf_reset(&c->head);
    buf_reset(&c->body);
    buf_add(&c->head, c->in.p, head);
    buf_add_char(&c->head, '\0');
    bool chunked = strcmp(test_client_header(c, "Transfer-Encoding", value), "chunked") == 0;
    bool empty = strcmp(test_client_header(c, "Content-Length", value), "0") == 0;
    size_t length = chunked ? take_chunks(c, head) : take_body(c, head);
    if (length == 0 && !empty) {
        return false;
    }
    buf_add_char(&c->body, '\0');
    c->status = atoi(c->head.p + strlen("HTTP/1.1 "));
    memmove(c->in.p, c->in.p + head + length, c->in.len - head - length);
    c->in.len -= head + length;
    return true;
}

void test_client_wait(struct test_api *t, struct test_client *c)
{
    unsigned turns = 0;
    while (!take(c)) {
        char bytes[16 * 1024];
        test_api_turn(t, &turns);
        ssize_t n = recv(c->fd, bytes, sizeof bytes, MSG_DONTWAIT);
        need(n > 0 || (n < 0 && errno == EAGAIN), "the server hung up");
        buf_add(&c->in, bytes, n > 0 ? (size_t)n : 0);
        need(buf_ok(&c->in), "no memory");
    }
}

const char *test_client_ask(struct test_api *t, struct test_client *c, const char *line)
{
    test_client_send(c, line);
    test_client_wait(t, c);
    return c->body.p;
}
