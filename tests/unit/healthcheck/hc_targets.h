/* For test_healthcheck_*.c that run probes: servers on loopback, in the same thread and loop as the
 * probe. A server follows a script; a probe that is to time out gets a short time-out, nothing else
 * depends on time. */
#ifndef TESTS_HC_TARGETS_H_
#define TESTS_HC_TARGETS_H_

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include "base/list.h"
#include "healthcheck/probes/probe.h"

#define SHORT_NS ((int64_t)150000000)

/* ---- the servers ---- */

enum mode {
    ANSWER,      /* `reply` once a request is there, then close */
    ANSWER_KEEP, /* the same, but stay open for more */
    ANSWER_ONCE, /* the same, but meet more with a reset */
    HANG,        /* never say anything */
    SLAM,        /* close on accept */
    FLOOD,       /* `reply`, then bytes without end */
    RESET,       /* the first request is met with a reset */
    TRICKLE,     /* `reply`, then a byte now and then without end */
    GOAWAY,      /* HTTP/2 that ends the connection instead of answering */
    REFUSE,      /* HTTP/2 that resets the stream instead of answering */
    H2,          /* a gRPC health server */
    WEB          /* HTTP/2 that notes the request's fields; `reply` is "STATUS LOCATION" */
};

struct server {
    uv_tcp_t tcp;
    enum mode mode;
    const char *reply;  /* NUL-terminated; %d is not special */
    struct buf request; /* what the last client sent */
    SSL_CTX *tls;       /* NULL: in the clear */
    unsigned accepted;
    bool tunnel;              /* a proxy: a CONNECT comes before TLS */
    const char *grpc_message; /* framed response, NULL for none */
    size_t grpc_len;
    const char *grpc_status;
    char address[SOCKADDR_TEXT_SIZE];
};

struct peer {
    uv_tcp_t tcp;
    struct server *server;
    SSL *ssl;
    nghttp2_session *h2;
    size_t sent;
    bool answered;
    uv_timer_t tick;
    bool ticks;
    char in[65536];
};

struct write {
    uv_write_t req;
    char bytes[];
};

static struct hc_loop loop;
static struct server servers[4];
static unsigned n_servers;

static void on_written(uv_write_t *req, int status)
{
    (void)status;
    free(container_of(req, struct write, req));
}

static void raw_send(struct peer *p, const void *bytes, size_t n)
{
    struct write *w = malloc(sizeof *w + n);
    assert_non_null(w);
    memcpy(w->bytes, bytes, n);
    uv_buf_t b = uv_buf_init(w->bytes, (unsigned)n);
    if (uv_write(&w->req, (uv_stream_t *)&p->tcp, &b, 1, on_written) != 0) {
        free(w);
    }
}

static void tls_flush(struct peer *p)
{
    char bytes[16384];
    int n;
    while ((n = BIO_read(SSL_get_wbio(p->ssl), bytes, sizeof bytes)) > 0) {
        raw_send(p, bytes, (size_t)n);
    }
}

static void peer_send(struct peer *p, const void *bytes, size_t n)
{
    if (p->ssl == NULL) {
        raw_send(p, bytes, n);
    } else {
        (void)SSL_write(p->ssl, bytes, (int)n);
        tls_flush(p);
    }
}

static void on_tick_closed(uv_handle_t *h)
{
    free(container_of(h, struct peer, tick));
}

static void on_peer_closed(uv_handle_t *h)
{
    struct peer *p = container_of(h, struct peer, tcp);
    nghttp2_session_del(p->h2);
    SSL_free(p->ssl);
    if (p->ticks) {
        uv_close((uv_handle_t *)&p->tick, on_tick_closed);
    } else {
        free(p);
    }
}

static void peer_close(struct peer *p)
{
    if (!uv_is_closing((uv_handle_t *)&p->tcp)) {
        uv_close((uv_handle_t *)&p->tcp, on_peer_closed);
    }
}

static void on_flooded(uv_write_t *req, int status)
{
    static char junk[65536];
    struct peer *p = req->data;
    if (status != 0) {
        free(req);
        peer_close(p);
        return;
    }
    memset(junk, 'x', sizeof junk);
    uv_buf_t b = uv_buf_init(junk, sizeof junk);
    if (uv_write(req, (uv_stream_t *)&p->tcp, &b, 1, on_flooded) != 0) {
        free(req);
    }
}

static void flood(struct peer *p)
{
    uv_write_t *req = calloc(1, sizeof *req);
    assert_non_null(req);
    req->data = p;
    on_flooded(req, 0);
}

static void on_tick(uv_timer_t *t)
{
    raw_send(container_of(t, struct peer, tick), "x", 1);
}

static void trickle(struct peer *p)
{
    p->ticks = true;
    assert_int_equal(uv_timer_init(&loop.uv, &p->tick), 0);
    assert_int_equal(uv_timer_start(&p->tick, on_tick, 5, 5), 0);
}

/* HTTP, or anything that waits for an empty line. */
static void on_request(struct peer *p)
{
    struct server *s = p->server;
    if (s->mode == RESET || (p->answered && s->mode == ANSWER_ONCE)) {
        (void)uv_tcp_close_reset(&p->tcp, on_peer_closed);
        return;
    }
    if (p->answered || memmem(s->request.p, s->request.len, "\r\n\r\n", 4) == NULL ||
        s->mode == HANG) {
        return;
    }
    p->answered = s->mode != ANSWER_KEEP;
    peer_send(p, s->reply, strlen(s->reply));
    if (s->mode == FLOOD) {
        flood(p);
    } else if (s->mode == TRICKLE) {
        trickle(p);
    } else if (s->mode == ANSWER) {
        if (p->ssl != NULL) {
            (void)SSL_shutdown(p->ssl);
            tls_flush(p);
        }
        peer_close(p);
    }
}

static ssize_t grpc_body(nghttp2_session *h2,
                         int32_t stream,
                         uint8_t *to,
                         size_t size,
                         uint32_t *flags,
                         nghttp2_data_source *source,
                         void *arg)
{
    (void)source;
    struct peer *p = arg;
    const struct server *s = p->server;
    assert_true(s->grpc_len <= size);
    memcpy(to, s->grpc_message, s->grpc_len);
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    uint8_t name[] = "grpc-status";
    uint8_t value[16];
    size_t n = strlen(s->grpc_status);
    memcpy(value, s->grpc_status, n);
    const nghttp2_nv nv[] = {{name, value, sizeof name - 1, n, NGHTTP2_NV_FLAG_NONE}};
    assert_int_equal(nghttp2_submit_trailer(h2, stream, nv, 1), 0);
    return (ssize_t)s->grpc_len;
}

static nghttp2_nv text_nv(char *name, char *value)
{
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value),
                        NGHTTP2_NV_FLAG_NONE};
}

/* "name: value", each on a line of its own. */
static int on_h2_field(nghttp2_session *h2,
                       const nghttp2_frame *f,
                       const uint8_t *name,
                       size_t name_len,
                       const uint8_t *value,
                       size_t value_len,
                       uint8_t flags,
                       void *arg)
{
    (void)h2;
    (void)f;
    (void)flags;
    struct server *s = ((struct peer *)arg)->server;
    if (s->mode == WEB) {
        buf_printf(&s->request, "%.*s: %.*s\n", (int)name_len, (const char *)name, (int)value_len,
                   (const char *)value);
    }
    return 0;
}

static int answer_web(nghttp2_session *h2, int32_t stream, const struct server *s)
{
    char status[] = ":status", location[] = "location", code[4], to[64] = "";
    char early[] = "103";
    assert_true(sscanf(s->reply, "%3s %63s", code, to) >= 1);
    nghttp2_nv nv[2] = {text_nv(status, early), text_nv(location, to)};
    assert_int_equal(nghttp2_submit_headers(h2, NGHTTP2_FLAG_NONE, stream, NULL, nv, 1, NULL), 0);
    nv[0] = text_nv(status, code);
    const nghttp2_data_provider body = {.read_callback = grpc_body};
    return nghttp2_submit_response(h2, stream, nv, to[0] == '\0' ? 1 : 2, &body);
}

static int on_h2_frame(nghttp2_session *h2, const nghttp2_frame *f, void *arg)
{
    struct peer *p = arg;
    struct server *s = p->server;
    if ((f->hd.type != NGHTTP2_DATA && f->hd.type != NGHTTP2_HEADERS) ||
        !(f->hd.flags & NGHTTP2_FLAG_END_STREAM)) {
        return 0;
    }
    if (s->mode == GOAWAY) {
        return nghttp2_session_terminate_session(h2, NGHTTP2_ENHANCE_YOUR_CALM);
    }
    if (s->mode == REFUSE) {
        return nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, f->hd.stream_id,
                                         NGHTTP2_REFUSED_STREAM);
    }
    if (s->mode == WEB) {
        return answer_web(h2, f->hd.stream_id, s);
    }
    char status[] = ":status", ok[] = "200", type[] = "content-type", grpc[] = "application/grpc";
    char code[] = "grpc-status", message[] = "grpc-message", text[] = "unknown%20service";
    char number[16];
    (void)snprintf(number, sizeof number, "%s", s->grpc_status);
    nghttp2_nv nv[4] = {text_nv(status, ok), text_nv(type, grpc)};
    if (s->grpc_message != NULL) {
        const nghttp2_data_provider body = {.read_callback = grpc_body};
        return nghttp2_submit_response(h2, f->hd.stream_id, nv, 2, &body);
    }
    nv[2] = text_nv(code, number);
    nv[3] = text_nv(message, text);
    return nghttp2_submit_response(h2, f->hd.stream_id, nv, 4, NULL);
}

static int on_h2_chunk(nghttp2_session *h2,
                       uint8_t flags,
                       int32_t stream,
                       const uint8_t *data,
                       size_t n,
                       void *arg)
{
    (void)h2;
    (void)flags;
    (void)stream;
    struct peer *p = arg;
    buf_add(&p->server->request, data, n);
    return 0;
}

static void h2_pump(struct peer *p)
{
    const uint8_t *bytes;
    ssize_t n;
    while ((n = nghttp2_session_mem_send(p->h2, &bytes)) > 0) {
        peer_send(p, bytes, (size_t)n);
    }
    if (!nghttp2_session_want_read(p->h2) && !nghttp2_session_want_write(p->h2)) {
        peer_close(p);
    }
}

static void h2_begin(struct peer *p)
{
    nghttp2_session_callbacks *cb;
    assert_int_equal(nghttp2_session_callbacks_new(&cb), 0);
    nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_h2_frame);
    nghttp2_session_callbacks_set_on_header_callback(cb, on_h2_field);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(cb, on_h2_chunk);
    assert_int_equal(nghttp2_session_server_new(&p->h2, cb, p), 0);
    nghttp2_session_callbacks_del(cb);
    assert_int_equal(nghttp2_submit_settings(p->h2, NGHTTP2_FLAG_NONE, NULL, 0), 0);
    h2_pump(p);
}

/* A proxy lets the client through to the target, which it plays, too. */
static void open_tunnel(struct peer *p)
{
    static const char ok[] = "HTTP/1.1 200 Connection established\r\n\r\n";
    raw_send(p, ok, sizeof ok - 1);
    p->ssl = SSL_new(p->server->tls);
    SSL_set_bio(p->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_accept_state(p->ssl);
}

static void on_bytes(struct peer *p, const char *bytes, size_t n)
{
    if (p->server->tunnel && p->ssl == NULL) {
        buf_add(&p->server->request, bytes, n);
        open_tunnel(p);
        return;
    }
    if (p->h2 == NULL && p->server->mode >= GOAWAY) {
        h2_begin(p);
    }
    if (p->h2 != NULL) {
        (void)nghttp2_session_mem_recv(p->h2, (const uint8_t *)bytes, n);
        h2_pump(p);
    } else {
        if (p->server->mode == ANSWER_KEEP && !p->server->tunnel) {
            buf_reset(&p->server->request); /* requests come whole, but for one with a body */
        }
        buf_add(&p->server->request, bytes, n);
        on_request(p);
    }
}

static void on_peer_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *b)
{
    struct peer *p = container_of(stream, struct peer, tcp);
    if (n < 0) {
        peer_close(p);
        return;
    }
    if (p->ssl == NULL) {
        on_bytes(p, b->base, (size_t)n);
        return;
    }
    (void)BIO_write(SSL_get_rbio(p->ssl), b->base, (int)n);
    char plain[16384];
    int got;
    while ((got = SSL_read(p->ssl, plain, sizeof plain)) > 0) {
        on_bytes(p, plain, (size_t)got);
    }
    tls_flush(p);
}

static void on_peer_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *b)
{
    (void)suggested;
    struct peer *p = container_of(h, struct peer, tcp);
    *b = uv_buf_init(p->in, sizeof p->in);
}

static void on_accept(uv_stream_t *stream, int status)
{
    assert_int_equal(status, 0);
    struct server *s = container_of(stream, struct server, tcp);
    struct peer *p = calloc(1, sizeof *p);
    assert_non_null(p);
    p->server = s;
    assert_int_equal(uv_tcp_init(&loop.uv, &p->tcp), 0);
    assert_int_equal(uv_accept(stream, (uv_stream_t *)&p->tcp), 0);
    s->accepted++;
    buf_reset(&s->request);
    if (s->mode == SLAM) {
        peer_close(p);
        return;
    }
    if (s->tls != NULL && !s->tunnel) {
        p->ssl = SSL_new(s->tls);
        SSL_set_bio(p->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
        SSL_set_accept_state(p->ssl);
    }
    assert_int_equal(uv_read_start((uv_stream_t *)&p->tcp, on_peer_alloc, on_peer_read), 0);
}

static inline struct server *serve(enum mode mode, const char *reply)
{
    struct server *s = &servers[n_servers++];
    *s = (struct server){.mode = mode, .reply = reply, .grpc_status = "0"};
    union hc_addr a = {.v4 = {.sin_family = AF_INET}};
    a.v4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int n = sizeof a;
    assert_int_equal(uv_tcp_init(&loop.uv, &s->tcp), 0);
    assert_int_equal(uv_tcp_bind(&s->tcp, &a.any, 0), 0);
    assert_int_equal(uv_listen((uv_stream_t *)&s->tcp, 16, on_accept), 0);
    assert_int_equal(uv_tcp_getsockname(&s->tcp, &a.any, &n), 0);
    sockaddr_format(&a, s->address);
    return s;
}

static int choose_h2(SSL *ssl,
                     const unsigned char **out,
                     unsigned char *len,
                     const unsigned char *in,
                     unsigned n,
                     void *arg)
{
    (void)ssl;
    (void)arg;
    static const unsigned char want[] = {2, 'h', '2'};
    unsigned char *chosen;
    int rc = SSL_select_next_proto(&chosen, len, want, sizeof want, in, n);
    *out = chosen;
    return rc == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

/* A certificate for "localhost", signed by itself. */
static inline SSL_CTX *server_tls(bool h2)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *x = X509_new();
    assert_non_null(ctx);
    assert_non_null(key);
    assert_non_null(x);
    (void)ASN1_INTEGER_set(X509_get_serialNumber(x), 1);
    (void)X509_gmtime_adj(X509_getm_notBefore(x), -3600);
    (void)X509_gmtime_adj(X509_getm_notAfter(x), 3600);
    (void)X509_set_pubkey(x, key);
    X509_NAME *name = X509_get_subject_name(x);
    (void)X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const unsigned char *)"localhost",
                                     -1, -1, 0);
    (void)X509_set_issuer_name(x, name);
    X509_EXTENSION *san = X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, "DNS:localhost");
    (void)X509_add_ext(x, san, -1);
    X509_EXTENSION_free(san);
    assert_true(X509_sign(x, key, EVP_sha256()) > 0);
    assert_int_equal(SSL_CTX_use_certificate(ctx, x), 1);
    assert_int_equal(SSL_CTX_use_PrivateKey(ctx, key), 1);
    X509_free(x);
    EVP_PKEY_free(key);
    if (h2) {
        SSL_CTX_set_alpn_select_cb(ctx, choose_h2, NULL);
    }
    return ctx;
}

/* Let the probes of this test trust the server's certificate. */
static inline void trust(const struct server *s)
{
    char path[] = "/tmp/rollcall-test-XXXXXX";
    const struct tls_settings settings = {.ca_file = path, .verify_outgoing = true};
    FILE *f = fdopen(mkstemp(path), "w");
    assert_non_null(f);
    assert_int_equal(PEM_write_X509(f, SSL_CTX_get0_certificate(s->tls)), 1);
    assert_int_equal(fclose(f), 0);
    assert_int_equal(tls_identity_set(hc_loop_tls(&loop), &settings, NULL), 0);
    assert_int_equal(unlink(path), 0);
}

/* ---- running a probe ---- */

static struct hc_probe probe;
static bool finished;

static void on_done(struct hc_probe *p)
{
    (void)p;
    finished = true;
    uv_stop(&loop.uv);
}

static int set_up(void **state)
{
    (void)state;
    struct errmsg e;
    (void)signal(SIGPIPE, SIG_IGN);
    /* With a CA directory that is not empty, errors are the same on a host without system CAs. */
    assert_int_equal(setenv("SSL_CERT_DIR", "/", 1), 0);
    n_servers = 0;
    assert_int_equal(hc_loop_init(&loop, 1, &e), 0);
    hc_probe_init(&probe, &loop, on_done);
    return 0;
}

static void close_any(uv_handle_t *h, void *arg)
{
    (void)arg;
    if (h->type == UV_TCP && !uv_is_closing(h)) {
        for (unsigned i = 0; i < n_servers; i++) {
            if (h == (uv_handle_t *)&servers[i].tcp) {
                uv_close(h, NULL);
                return;
            }
        }
        peer_close(container_of(h, struct peer, tcp));
    }
}

static int tear_down(void **state)
{
    (void)state;
    hc_watch_close(probe.watch);
    hc_probe_fini(&probe);
    uv_walk(&loop.uv, close_any, NULL);
    hc_loop_fini(&loop);
    for (unsigned i = 0; i < n_servers; i++) {
        buf_fini(&servers[i].request);
        SSL_CTX_free(servers[i].tls);
    }
    return 0;
}

static void run(const struct reg_probe *def)
{
    finished = false;
    hc_probe_start(&probe, def, 64);
    while (!finished) {
        (void)uv_run(&loop.uv, UV_RUN_DEFAULT);
    }
}

/* Run @def; `*` at the end of @want stands for anything. */
static inline void expect(const struct reg_probe *def, enum reg_status status, const char *want)
{
    run(def);
    size_t n = strlen(want);
    struct slice got = buf_slice(&probe.output);
    bool same = n > 0 && want[n - 1] == '*' ? slice_starts(got, slice_of(want, n - 1))
                                            : slice_is(got, want);
    if (probe.status != status || !same) {
        fail_msg("status %d, output \"%.*s\"\nwant %d, \"%s\"", (int)probe.status, (int)got.len,
                 got.p, (int)status, want);
    }
}

static char text_a[512];
static char text_b[512] __attribute__((unused));

/* @fmt with each "%s" replaced by @address. */
static const char *format(char *to, const char *fmt, const char *address)
{
    struct buf b = BUF_INIT;
    const char *at;
    while ((at = strstr(fmt, "%s")) != NULL) {
        buf_add(&b, fmt, (size_t)(at - fmt));
        buf_add_str(&b, address);
        fmt = at + 2;
    }
    buf_add_str(&b, fmt);
    buf_add_char(&b, '\0');
    assert_true(b.len <= sizeof text_a);
    memcpy(to, b.p, b.len);
    buf_fini(&b);
    return to;
}

static inline struct slice target(const char *fmt, const struct server *s)
{
    return slice_str(format(text_a, fmt, s->address));
}

#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

#endif
