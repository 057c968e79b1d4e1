/* dns/: recursors. Their addresses and order; what is heard of hosts; and the relay, with recursors
 * on the same loop that the test plays. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <arpa/inet.h>

#include "base/log/log.h"
#include "base/net/ip.h"
#include "dns/bind_uv.h"
#include "dns/hosts.h"
#include "dns/relay.h"
#include "tests/support/dnsmsg.h"

enum { A = 1, CNAME = 5, AAAA = 28 };

/* ---- addresses ---- */

static void addresses_have_a_port_or_get_one(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *host; /* NULL: refused */
        unsigned port;
    } rows[] = {
        {"10.0.0.1", "10.0.0.1", 53},
        {"10.0.0.1:5353", "10.0.0.1", 5353},
        {"2001:db8::1", "2001:db8::1", 53},
        {"[2001:db8::1]", "2001:db8::1", 53},
        {"[2001:db8::1]:99", "2001:db8::1", 99},
        {"", NULL, 0},
        {"dns.example", NULL, 0},
        {"10.0.0.1:", NULL, 0},
        {"10.0.0.1:0", NULL, 0},
        {"10.0.0.1:65536", NULL, 0},
        {"10.0.0.1:5x", NULL, 0},
        {"[2001:db8::1", NULL, 0},
        {"[2001:db8::1]99", NULL, 0},
        {"[]:53", NULL, 0},
        {"0.0.0.0", NULL, 0},
        {"[::]:53", NULL, 0},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct dns_recursors rs;
        struct errmsg e;
        const char *text = rows[i].text;
        const struct dns_options o = {.settings.recursors = {&text, 1}};
        int rc = dns_recursors_init(&rs, &o, &e);
        if (rows[i].host == NULL) {
            assert_int_equal(rc, E_INVAL);
            continue;
        }
        char host[INET6_ADDRSTRLEN];
        const struct sockaddr_storage *a = &rs.addr[0];
        assert_int_equal(rc, 0);
        const void *ip = a->ss_family == AF_INET
                             ? (const void *)&((const struct sockaddr_in *)a)->sin_addr
                             : (const void *)&((const struct sockaddr_in6 *)a)->sin6_addr;
        assert_non_null(inet_ntop(a->ss_family, ip, host, sizeof(host)));
        assert_string_equal(host, rows[i].host);
        assert_int_equal(sockaddr_port(a), rows[i].port);
    }
}

static void too_many_are_refused(void **state)
{
    (void)state;
    const char *many[DNS_RECURSORS_MAX + 1];
    struct dns_recursors rs;
    struct errmsg e;
    for (size_t i = 0; i < sizeof(many) / sizeof(many[0]); i++) {
        many[i] = "10.0.0.1";
    }
    struct dns_options o = {.settings.recursors.items = many,
                            .settings.recursors.n = DNS_RECURSORS_MAX};
    assert_int_equal(dns_recursors_init(&rs, &o, &e), 0);
    o.settings.recursors.n++;
    assert_int_equal(dns_recursors_init(&rs, &o, &e), E_INVAL);
}

static void the_order_is_as_given_or_random(void **state)
{
    (void)state;
    struct dns_recursors rs = {.n = 4};
    struct rng rng;
    rng_seed(&rng, 5);
    uint8_t order[DNS_RECURSORS_MAX];
    dns_recursors_order(&rs, &rng, order);
    for (unsigned i = 0; i < rs.n; i++) {
        assert_int_equal(order[i], i);
    }
    rs.random = true;
    unsigned first[4] = {0};
    for (unsigned i = 0; i < 400; i++) {
        dns_recursors_order(&rs, &rng, order);
        assert_int_equal(1u << order[0] | 1u << order[1] | 1u << order[2] | 1u << order[3], 15);
        first[order[0]]++;
    }
    for (unsigned i = 0; i < rs.n; i++) {
        assert_in_range(first[i], 60, 140);
    }
}

/* ---- hosts ---- */

/* "www.example" in wire form; its length. */
static size_t name_of(const char *text, uint8_t out[DNS_NAME_MAX])
{
    size_t n = labels_encode(slice_str(text), out, DNS_NAME_MAX - 1);
    assert_int_not_equal(n, 0);
    out[n] = 0;
    return n + 1;
}

struct reply {
    struct dns_out out;
    uint8_t bytes[1024];
};

static void reply_begin(struct reply *r, const char *asked)
{
    uint8_t name[DNS_NAME_MAX];
    static const uint8_t head[DNS_HEADER_SIZE] = {[2] = 0x80, [5] = 1};
    r->out = (struct dns_out){.p = r->bytes, .max = sizeof(r->bytes)};
    dns_out_bytes(&r->out, head, sizeof(head));
    dns_out_bytes(&r->out, name, name_of(asked, name));
    dns_out_u32(&r->out, A << 16 | DNS_CLASS_IN);
}

/* @owner NULL: a pointer to the question. */
static void reply_record(struct reply *r,
                         const char *owner,
                         unsigned type,
                         uint32_t ttl,
                         const void *data,
                         size_t len)
{
    uint8_t name[DNS_NAME_MAX];
    r->bytes[7]++;
    if (owner == NULL) {
        dns_out_u16(&r->out, 0xc00c);
    } else {
        dns_out_bytes(&r->out, name, name_of(owner, name));
    }
    dns_out_u16(&r->out, (uint16_t)type);
    dns_out_u16(&r->out, DNS_CLASS_IN);
    dns_out_u32(&r->out, ttl);
    dns_out_u16(&r->out, (uint16_t)len);
    dns_out_bytes(&r->out, data, len);
}

static const struct dns_host *heard(struct dns_hosts *h, const char *name, uint32_t now)
{
    uint8_t wire[DNS_NAME_MAX];
    size_t n = name_of(name, wire);
    return dns_hosts_find(h, wire, n, A, now);
}

static void hear(struct dns_hosts *h, const char *name, const struct reply *r, uint32_t now)
{
    uint8_t wire[DNS_NAME_MAX];
    size_t n = name_of(name, wire);
    dns_hosts_put(h, wire, n, A, r == NULL ? NULL : r->bytes, r == NULL ? 0 : r->out.len, now);
}

static void what_hangs_together_with_the_name_is_kept(void **state)
{
    (void)state;
    struct dns_hosts *h = dns_hosts_new();
    struct reply r;
    uint8_t real[DNS_NAME_MAX];
    size_t n_real = name_of("real.example", real);
    assert_non_null(h);
    assert_null(heard(h, "www.example", 100));
    reply_begin(&r, "www.example");
    reply_record(&r, "evil.example", A, 300, "\1\2\3\4", 4); /* nobody asked for it */
    reply_record(&r, NULL, CNAME, 300, real, n_real);
    reply_record(&r, "REAL.example", A, 30, "\12\0\0\1", 4);
    reply_record(&r, "real.example", A, 30, "\12\0\0", 3); /* too short */
    reply_record(&r, "real.example", AAAA, 30, "0123456789abcdef", 16);
    hear(h, "WWW.example", &r, 100);
    const struct dns_host *host = heard(h, "www.EXAMPLE", 129);
    assert_non_null(host);
    assert_int_equal(host->n, 2);
    assert_int_equal(host->rr[0].type, CNAME);
    assert_int_equal(host->rr[1].type, A);
    assert_memory_equal(host->rr[1].data, "\12\0\0\1", 4);
    assert_null(heard(h, "evil.example", 101));
    assert_null(heard(h, "www.example", 130)); /* the shortest TTL is over */
    assert_null(heard(h, "www.example", 99));  /* before it was heard: the clock went back */
    dns_hosts_free(h);
}

static void what_nobody_knows_is_remembered_for_a_second(void **state)
{
    (void)state;
    struct dns_hosts *h = dns_hosts_new();
    assert_non_null(h);
    hear(h, "none.example", NULL, 100);
    assert_int_equal(heard(h, "none.example", 100)->n, 0);
    assert_null(heard(h, "none.example", 101));
    dns_hosts_free(h);
}

static void broken_answers_are_nothing(void **state)
{
    (void)state;
    struct dns_hosts *h = dns_hosts_new();
    struct reply r;
    reply_begin(&r, "www.example");
    reply_record(&r, NULL, CNAME, 9, "\xc0\x0c", 2); /* an alias of itself: kept, leads nowhere */
    for (size_t n = r.out.len; n-- > 0;) {
        struct reply cut = r;
        cut.out.len = n;
        hear(h, "www.example", &cut, 100);
        assert_int_equal(heard(h, "www.example", 100)->n, 0);
    }
    reply_begin(&r, "www.example");
    reply_record(&r, NULL, CNAME, 9, "\xc0\xff", 2); /* forward */
    hear(h, "www.example", &r, 100);
    assert_int_equal(heard(h, "www.example", 100)->n, 0);
    dns_hosts_free(h);
}

/* ---- the relay ---- */

enum conduct {
    ANSWERS,
    FAILS, /* SERVFAIL */
    SILENT,
    FORGES, /* answers with another id and another question, then well */
    CLOSES  /* TCP: ends the connection */
};

struct recursor {
    uv_udp_t udp;
    uv_tcp_t tcp;
    uv_tcp_t peer;
    bool peer_open;
    enum conduct conduct;
    unsigned asked;
    unsigned ip;
    size_t fill;
    uint8_t in[2048];
    uint8_t out[2 + 512];
};

struct asker {
    struct dns_relay_req req;
    struct world *w;
    unsigned replies;
    size_t n;
    uint8_t reply[512];
};

struct world {
    uv_loop_t loop;
    struct recursor r[3];
    struct dns_recursors list;
    struct dns_relay *relay;
    struct asker asker[DNS_RELAY_JOIN_MAX + 1];
    unsigned waiting;
    bool closed;
};

static struct sockaddr_in loopback(unsigned port)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return a;
}

/* The query with a bare answer: 10.0.0.<ip>. */
static size_t answer_make(const struct recursor *r, const uint8_t *q, size_t n, uint8_t *out)
{
    memcpy(out, q, n);
    out[2] |= 0x80;
    if (r->conduct == FAILS) {
        out[3] = DNS_RCODE_SERVFAIL;
        return n;
    }
    const uint8_t rr[] = {0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 10, 0, 0, (uint8_t)r->ip};
    out[7] = 1;
    memcpy(out + n, rr, sizeof(rr));
    return n + sizeof(rr);
}

static void send_udp(struct recursor *r, const struct sockaddr *to, uint8_t *p, size_t n)
{
    uv_buf_t buf = uv_buf_init((char *)p, (unsigned)n);
    assert_int_equal(uv_udp_try_send(&r->udp, &buf, 1, to), (int)n);
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
    struct recursor *r = handle->data;
    (void)suggested;
    *buf = uv_buf_init((char *)r->in + r->fill, (unsigned)(sizeof(r->in) - r->fill));
}

static void on_udp(uv_udp_t *udp,
                   ssize_t n,
                   const uv_buf_t *buf,
                   const struct sockaddr *from,
                   unsigned flags)
{
    struct recursor *r = udp->data;
    (void)flags;
    if (n <= 0 || from == NULL) {
        return;
    }
    const uint8_t *q = (const uint8_t *)buf->base;
    r->asked++;
    if (r->conduct == SILENT) {
        return;
    }
    size_t len = answer_make(r, q, (size_t)n, r->out);
    if (r->conduct == FORGES) {
        r->out[0] ^= 1;
        send_udp(r, from, r->out, len);
        r->out[0] ^= 1;
        r->out[DNS_HEADER_SIZE + 1] ^= 1;
        send_udp(r, from, r->out, len);
        r->out[DNS_HEADER_SIZE + 1] ^= 1;
        send_udp(r, from, r->out, 5);
    }
    send_udp(r, from, r->out, len);
}

static void on_tcp(uv_stream_t *stream, ssize_t n, const uv_buf_t *buf)
{
    struct recursor *r = stream->data;
    (void)buf;
    r->fill += n > 0 ? (size_t)n : 0;
    size_t len = r->fill < 2 ? sizeof(r->in) : (size_t)r->in[0] << 8 | r->in[1];
    if (n < 0 || (r->fill >= 2 + len && r->conduct == CLOSES)) {
        r->peer_open = false;
        uv_close((uv_handle_t *)stream, NULL);
        return;
    }
    if (r->fill < 2 + len) {
        return;
    }
    r->fill = 0;
    r->asked++;
    size_t out = answer_make(r, r->in + 2, len, r->out + 2);
    dns_poke_u16(r->out, (uint16_t)out);
    /* One byte first: the reader must put frames together. */
    uv_buf_t first = uv_buf_init((char *)r->out, 1);
    uv_buf_t rest = uv_buf_init((char *)r->out + 1, (unsigned)(1 + out));
    assert_int_equal(uv_try_write(stream, &first, 1), 1);
    assert_int_equal(uv_try_write(stream, &rest, 1), (int)(1 + out));
}

static void on_peer(uv_stream_t *listener, int status)
{
    struct recursor *r = listener->data;
    assert_int_equal(status, 0);
    assert_false(r->peer_open);
    assert_int_equal(uv_tcp_init(listener->loop, &r->peer), 0);
    r->peer.data = r;
    r->peer_open = true;
    r->fill = 0;
    assert_int_equal(uv_accept(listener, (uv_stream_t *)&r->peer), 0);
    assert_int_equal(uv_read_start((uv_stream_t *)&r->peer, on_alloc, on_tcp), 0);
}

static void recursor_open(struct world *w, unsigned i)
{
    struct recursor *r = &w->r[i];
    struct dns_sockets s;
    struct errmsg e;
    assert_int_equal(dns_sockets_open(&s, "127.0.0.1", 0, 0, &e), 0);
    r->ip = i + 1;
    assert_int_equal(uv_udp_init(&w->loop, &r->udp), 0);
    assert_int_equal(uv_tcp_init(&w->loop, &r->tcp), 0);
    r->udp.data = r->tcp.data = r;
    assert_int_equal(uv_udp_open(&r->udp, s.udp), 0);
    assert_int_equal(uv_udp_recv_start(&r->udp, on_alloc, on_udp), 0);
    assert_int_equal(uv_tcp_open(&r->tcp, s.tcp), 0);
    assert_int_equal(uv_listen((uv_stream_t *)&r->tcp, 8, on_peer), 0);
    struct sockaddr_in a = loopback(s.port);
    memcpy(&w->list.addr[i], &a, sizeof(a));
}

static struct world *world_new(void)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    w->list.n = 3;
    w->list.timeout_ms = 1000; /* a busy machine must not make a responding recursor time out */
    for (unsigned i = 0; i < 3; i++) {
        recursor_open(w, i);
    }
    w->relay = dns_relay_new(&w->loop, &w->list, 1);
    assert_non_null(w->relay);
    return w;
}

static void on_closed(void *arg)
{
    ((struct world *)arg)->closed = true;
}

static void world_free(struct world *w)
{
    dns_relay_close(w->relay, on_closed, w);
    for (unsigned i = 0; i < 3; i++) {
        uv_close((uv_handle_t *)&w->r[i].udp, NULL);
        uv_close((uv_handle_t *)&w->r[i].tcp, NULL);
        if (w->r[i].peer_open) {
            uv_close((uv_handle_t *)&w->r[i].peer, NULL);
        }
    }
    (void)uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_true(w->closed);
    assert_int_equal(uv_loop_close(&w->loop), 0);
    free(w);
}

static void on_reply(struct dns_relay_req *req, const uint8_t *reply, size_t n)
{
    struct asker *a = container_of(req, struct asker, req);
    a->replies++;
    a->n = n;
    memcpy(a->reply, n == 0 ? (const uint8_t *)"" : reply, n);
    a->w->waiting--;
}

static int ask(struct world *w,
               unsigned i,
               enum dns_transport t,
               const char *name,
               const char *from)
{
    uint8_t packet[512];
    struct dnsmsg_query q = {.name = name, .type = A};
    size_t n = dnsmsg_query_encode(&q, packet);
    struct sockaddr_storage at = {.ss_family = AF_INET};
    assert_int_equal(inet_pton(AF_INET, from, &((struct sockaddr_in *)&at)->sin_addr), 1);
    w->asker[i].w = w;
    w->asker[i].req.cb = on_reply;
    int rc = dns_relay_ask(w->relay, &w->asker[i].req, t, &at, packet, n);
    w->waiting += rc == 0;
    return rc;
}

static void wait_for_all(struct world *w)
{
    while (w->waiting > 0) {
        (void)uv_run(&w->loop, UV_RUN_ONCE);
    }
}

/* Who answered: the last byte of the address; 0: nobody. */
static unsigned answered_by(const struct asker *a)
{
    assert_int_equal(a->replies, 1);
    return a->n == 0 ? 0 : a->reply[a->n - 1];
}

static void recursors_that_do_not_answer_well_are_skipped(void **state)
{
    (void)state;
    static const struct {
        enum dns_transport transport;
        enum conduct conduct[3];
        unsigned by;
        unsigned asked[3];
    } rows[] = {
        {DNS_UDP, {ANSWERS, ANSWERS, ANSWERS}, 1, {1, 0, 0}},
        {DNS_UDP, {FAILS, SILENT, ANSWERS}, 3, {1, 1, 1}},
        {DNS_UDP, {FORGES, ANSWERS, ANSWERS}, 1, {1, 0, 0}},
        {DNS_UDP, {FAILS, SILENT, FAILS}, 0, {1, 1, 1}},
        {DNS_TCP, {ANSWERS, ANSWERS, ANSWERS}, 1, {1, 0, 0}},
        {DNS_TCP, {CLOSES, FAILS, ANSWERS}, 3, {0, 1, 1}},
        {DNS_TCP, {FAILS, CLOSES, CLOSES}, 0, {1, 0, 0}},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct world *w = world_new();
        for (unsigned k = 0; k < 3; k++) {
            w->r[k].conduct = rows[i].conduct[k];
        }
        assert_int_equal(ask(w, 0, rows[i].transport, "www.example", "127.0.0.1"), 0);
        wait_for_all(w);
        assert_int_equal(answered_by(&w->asker[0]), rows[i].by);
        for (unsigned k = 0; k < 3; k++) {
            assert_int_equal(w->r[k].asked, rows[i].asked[k]);
        }
        world_free(w);
    }
}

static char logged[2048];

static void on_line(enum log_level level, const char *area, struct slice text)
{
    (void)level;
    (void)area;
    size_t n = strlen(logged);
    (void)snprintf(logged + n, sizeof logged - n, "%.*s\n", (int)text.len, text.p);
}

/* Does the log go on with @what about recursor @i? Moves *@at behind that line. */
static bool is_next(const struct world *w, const char **at, const char *what, unsigned i)
{
    char want[128];
    unsigned port = sockaddr_port(&w->list.addr[i]);
    int n = snprintf(want, sizeof want, "%s: recursor=127.0.0.1:%u name=www.example. type=A", what,
                     port);
    bool is = strncmp(*at, want, (size_t)n) == 0;
    *at = strchr(*at, '\n') + 1;
    return is;
}

static void debug_lines_tell_which_recursor_was_asked_and_answered(void **state)
{
    (void)state;
    struct world *w = world_new();
    w->r[0].conduct = SILENT;
    logged[0] = '\0';
    log_set_tap(on_line, LOG_LEVEL_DEBUG);
    assert_int_equal(ask(w, 0, DNS_UDP, "www.example", "127.0.0.1"), 0);
    wait_for_all(w);
    log_set_tap(NULL, LOG_LEVEL_ERROR);
    const char *at = logged;
    assert_true(is_next(w, &at, "Query forwarded to recursor", 0));
    assert_true(is_next(w, &at, "Recursor did not respond", 0));
    assert_true(is_next(w, &at, "Query forwarded to recursor", 1));
    assert_true(is_next(w, &at, "Recursor responded", 1));
    assert_string_equal(at, "");
    world_free(w);
}

static void a_recursor_that_is_gone_is_skipped(void **state)
{
    (void)state;
    struct world *w = world_new();
    /* A port where nobody listens: one that was free a moment ago. */
    struct sockaddr_in a = loopback(0);
    socklen_t len = sizeof(a);
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&a, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &len), 0);
    (void)close(fd);
    memcpy(&w->list.addr[0], &a, sizeof(a));
    dns_relay_close(w->relay, on_closed, w);
    w->relay = dns_relay_new(&w->loop, &w->list, 1);
    assert_int_equal(ask(w, 0, DNS_UDP, "www.example", "127.0.0.1"), 0);
    assert_int_equal(ask(w, 1, DNS_TCP, "www.example", "127.0.0.1"), 0);
    wait_for_all(w);
    assert_int_equal(answered_by(&w->asker[0]), 2);
    assert_int_equal(answered_by(&w->asker[1]), 2);
    world_free(w);
}

static void equal_questions_are_asked_once(void **state)
{
    (void)state;
    struct world *w = world_new();
    for (unsigned i = 0; i < DNS_RELAY_JOIN_MAX; i++) {
        assert_int_equal(ask(w, i, DNS_UDP, "www.example", "10.0.0.9"), 0);
    }
    assert_int_equal(ask(w, DNS_RELAY_JOIN_MAX, DNS_UDP, "www.example", "10.0.0.9"), E_BUSY);
    assert_int_equal(ask(w, DNS_RELAY_JOIN_MAX, DNS_UDP, "WWW.example", "10.0.0.9"), 0);
    wait_for_all(w);
    assert_int_equal(w->r[0].asked, 2);
    for (unsigned i = 0; i <= DNS_RELAY_JOIN_MAX; i++) {
        assert_int_equal(answered_by(&w->asker[i]), 1);
    }
    world_free(w);
}

/* The recursor that we ask asks us the same: it would wait for itself. */
static void a_question_that_comes_back_is_a_loop(void **state)
{
    (void)state;
    struct world *w = world_new();
    struct sockaddr_in *first = (struct sockaddr_in *)&w->list.addr[0];
    assert_int_equal(inet_pton(AF_INET, "127.0.0.1", &first->sin_addr), 1);
    w->r[0].conduct = SILENT;
    assert_int_equal(ask(w, 0, DNS_UDP, "www.example", "127.0.0.1"), 0);
    assert_int_equal(ask(w, 1, DNS_UDP, "www.example", "127.0.0.1"), 0); /* proves nothing */
    wait_for_all(w);
    assert_int_equal(w->r[0].asked, 1); /* but it is not asked again */
    world_free(w);

    /* The same recursor by an address that does not count as the loopback's: 0.0.0.0 leads to this
     * machine, too. */
    w = world_new();
    first = (struct sockaddr_in *)&w->list.addr[0];
    first->sin_addr.s_addr = htonl(INADDR_ANY);
    dns_relay_close(w->relay, on_closed, w);
    w->relay = dns_relay_new(&w->loop, &w->list, 1);
    assert_int_equal(ask(w, 0, DNS_TCP, "www.example", "10.0.0.9"), 0);
    assert_int_equal(ask(w, 1, DNS_TCP, "www.example", "0.0.0.0"), E_DENIED);
    assert_int_equal(ask(w, 1, DNS_TCP, "www.example", "10.0.0.8"), 0);
    wait_for_all(w);
    assert_int_equal(answered_by(&w->asker[0]), 1);
    world_free(w);
}

static void requests_can_be_given_up_at_any_time(void **state)
{
    (void)state;
    struct world *w = world_new();
    w->r[0].conduct = SILENT;
    assert_int_equal(ask(w, 0, DNS_UDP, "www.example", "127.0.0.1"), 0);
    assert_int_equal(ask(w, 1, DNS_UDP, "www.example", "127.0.0.1"), 0);
    assert_int_equal(ask(w, 2, DNS_TCP, "www.example", "127.0.0.1"), 0);
    dns_relay_cancel(w->relay, &w->asker[0].req);
    dns_relay_cancel(w->relay, &w->asker[2].req);
    w->waiting -= 2;
    wait_for_all(w);
    assert_int_equal(w->asker[0].replies + w->asker[2].replies, 0);
    assert_int_equal(answered_by(&w->asker[1]), 2);
    assert_int_equal(ask(w, 3, DNS_UDP, "left.example", "127.0.0.1"), 0);
    world_free(w); /* under way when the relay closes */
}

static void as_many_questions_as_may_be_are_under_way(void **state)
{
    (void)state;
    struct world *w = world_new();
    struct dns_relay_req *reqs = calloc(DNS_RELAY_MAX, sizeof(*reqs));
    struct sockaddr_storage at = {.ss_family = AF_INET};
    uint8_t packet[512];
    char name[32];
    for (unsigned i = 0; i <= DNS_RELAY_MAX; i++) {
        (void)snprintf(name, sizeof(name), "n%u.example", i);
        struct dnsmsg_query q = {.name = name, .type = A};
        size_t n = dnsmsg_query_encode(&q, packet);
        struct dns_relay_req *req = i < DNS_RELAY_MAX ? &reqs[i] : &w->asker[0].req;
        int rc = dns_relay_ask(w->relay, req, DNS_UDP, &at, packet, n);
        if (i == DNS_RELAY_MAX || rc != 0) {
            /* E_CONN: the process may open no more sockets; then that is the bound. */
            assert_true(rc == E_BUSY || rc == E_CONN);
            break;
        }
    }
    world_free(w); /* closing cancels them all, without a callback */
    free(reqs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(addresses_have_a_port_or_get_one),
        cmocka_unit_test(too_many_are_refused),
        cmocka_unit_test(the_order_is_as_given_or_random),
        cmocka_unit_test(what_hangs_together_with_the_name_is_kept),
        cmocka_unit_test(what_nobody_knows_is_remembered_for_a_second),
        cmocka_unit_test(broken_answers_are_nothing),
        cmocka_unit_test(recursors_that_do_not_answer_well_are_skipped),
        cmocka_unit_test(debug_lines_tell_which_recursor_was_asked_and_answered),
        cmocka_unit_test(a_recursor_that_is_gone_is_skipped),
        cmocka_unit_test(equal_questions_are_asked_once),
        cmocka_unit_test(a_question_that_comes_back_is_a_loop),
        cmocka_unit_test(requests_can_be_given_up_at_any_time),
        cmocka_unit_test(as_many_questions_as_may_be_are_under_way),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
