#include "tests/support/h2_client.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "api/http/conn/conn_uv.h"

/* A request's body on its way. */
struct sending {
    const char *at;
    bool more;
};

static void must_be(bool ok, const char *what)
{
    if (!ok) {
        fprintf(stderr, "test h2: %s\n", what);
        abort();
    }
}

struct test_h2_answer *test_h2_answer(struct test_h2 *c, int32_t id)
{
    must_be(id > 0 && id / 2 < TEST_H2_MAX, "too many requests");
    return &c->answers[id / 2];
}

/* ---- what the server says ---- */

static int on_field(nghttp2_session *session,
                    const nghttp2_frame *frame,
                    const uint8_t *name,
                    size_t name_len,
                    const uint8_t *value,
                    size_t value_len,
                    uint8_t flags,
                    void *arg)
{
    struct test_h2_answer *a = test_h2_answer(arg, frame->hd.stream_id);
    const struct slice n = slice_of((const char *)name, name_len);
    (void)session, (void)flags;
    if (slice_is(n, ":status")) {
        a->status = atoi((const char *)value);
    } else if (slice_is(n, "content-type")) {
        (void)snprintf(a->type, sizeof a->type, "%.*s", (int)value_len, (const char *)value);
    } else if (slice_is(n, "x-consul-index")) {
        a->index = strtoul((const char *)value, NULL, 10);
    }
    return 0;
}

static int on_body(nghttp2_session *session,
                   uint8_t flags,
                   int32_t id,
                   const uint8_t *bytes,
                   size_t n,
                   void *arg)
{
    (void)session, (void)flags;
    buf_add(&test_h2_answer(arg, id)->body, bytes, n);
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct test_h2 *c = arg;
    (void)session;
    if (frame->hd.type == NGHTTP2_GOAWAY) {
        c->told = true;
        c->why = frame->goaway.error_code;
    } else if ((frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
               (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
        test_h2_answer(c, frame->hd.stream_id)->whole = true;
    }
    return 0;
}

static int on_stream_closed(nghttp2_session *session, int32_t id, uint32_t why, void *arg)
{
    struct test_h2_answer *a = test_h2_answer(arg, id);
    a->closed = true;
    a->why = why;
    free(nghttp2_session_get_stream_user_data(session, id));
    return 0;
}

/* ---- the connection ---- */

void test_h2_open(struct test_api *t, struct test_h2 *c)
{
    struct test_client plain;
    unsigned turns = 0;
    nghttp2_session_callbacks *cb = NULL;
    nghttp2_option *o = NULL;
    test_client_open(t, &plain);
    must_be(setsockopt(plain.fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) == 0,
            "no socket");
    c->t = t;
    c->fd = plain.fd;
    while (c->conn == NULL || c->conn->state != CONN_HEAD) { /* others are closing */
        test_api_turn(t, &turns);
        c->conn = list_empty(&t->loop->conns)
                      ? NULL
                      : container_of(t->loop->conns.prev, struct conn, link);
    }
    conn_speak_h2(c->conn);
    must_be(nghttp2_session_callbacks_new(&cb) == 0 && nghttp2_option_new(&o) == 0, "no memory");
    nghttp2_session_callbacks_set_on_header_callback(cb, on_field);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(cb, on_body);
    nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(cb, on_stream_closed);
    nghttp2_option_set_no_auto_window_update(o, c->stingy);
    nghttp2_option_set_peer_max_concurrent_streams(o, TEST_H2_MAX);
    must_be(nghttp2_session_client_new2(&c->session, cb, c, o) == 0 &&
                nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, NULL, 0) == 0,
            "no session");
    nghttp2_option_del(o);
    nghttp2_session_callbacks_del(cb);
}

void test_h2_close(struct test_h2 *c)
{
    (void)shutdown(c->fd, SHUT_RDWR); /* it may be closed already */
    struct test_client plain = {.fd = c->fd};
    test_client_close(&plain, false);
    for (int32_t i = 0; i < TEST_H2_MAX; i++) {
        free(c->answers[i].closed ? NULL
                                  : nghttp2_session_get_stream_user_data(c->session, 2 * i + 1));
        buf_fini(&c->answers[i].body);
    }
    nghttp2_session_del(c->session);
    memset(c, 0, sizeof *c);
}

static ssize_t read_body(nghttp2_session *session,
                         int32_t id,
                         uint8_t *to,
                         size_t max,
                         uint32_t *flags,
                         nghttp2_data_source *from,
                         void *arg)
{
    struct sending *s = from->ptr;
    size_t n = strlen(s->at) < max ? strlen(s->at) : max;
    (void)session, (void)id, (void)arg;
    memcpy(to, s->at, n);
    s->at += n;
    if (*s->at == '\0' && !s->more) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return n == 0 && s->more ? NGHTTP2_ERR_DEFERRED : (ssize_t)n;
}

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

int32_t test_h2_send(struct test_h2 *c,
                     const char *method,
                     const char *path,
                     const char *body,
                     bool more)
{
    const nghttp2_nv all[] = {field(":method", method), field(":scheme", "https"),
                              field(":authority", "x"), field(":path", path)};
    struct sending *s = calloc(1, sizeof *s);
    must_be(s != NULL, "no memory");
    *s = (struct sending){.at = body, .more = more};
    const nghttp2_data_provider from = {.source.ptr = s, .read_callback = read_body};
    int32_t id = nghttp2_submit_request(c->session, NULL, all, 4, body == NULL ? NULL : &from, s);
    must_be(id > 0, "no request");
    return id;
}

void test_h2_frame(struct buf *out, uint8_t type, uint8_t flags, int32_t id, struct slice payload)
{
    const uint8_t head[9] = {(uint8_t)(payload.len >> 16),
                             (uint8_t)(payload.len >> 8),
                             (uint8_t)payload.len,
                             type,
                             flags,
                             (uint8_t)(id >> 24),
                             (uint8_t)(id >> 16),
                             (uint8_t)(id >> 8),
                             (uint8_t)id};
    buf_add(out, head, sizeof head);
    buf_add_slice(out, payload);
}

void test_h2_raw(struct test_h2 *c, struct slice bytes)
{
    unsigned turns = 0;
    while (bytes.len > 0 && !c->over) {
        ssize_t n = send(c->fd, bytes.p, bytes.len, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n > 0) {
            bytes = slice_of(bytes.p + n, bytes.len - (size_t)n);
        } else if (errno == EAGAIN) {
            test_api_turn(c->t, &turns);
        } else {
            c->over = true;
        }
    }
}

void test_h2_turn(struct test_h2 *c, unsigned *turns)
{
    const uint8_t *out;
    char in[16 * 1024];
    ssize_t n = 0;
    while (!c->over && (n = nghttp2_session_mem_send(c->session, &out)) > 0) {
        test_h2_raw(c, slice_of((const char *)out, (size_t)n));
    }
    test_api_turn(c->t, turns);
    while (!c->over && (n = recv(c->fd, in, sizeof in, MSG_DONTWAIT)) >= 0) {
        c->over = n == 0;
        must_be(nghttp2_session_mem_recv(c->session, (const uint8_t *)in, (size_t)n) == n,
                "the server breaks the protocol");
    }
    c->over = c->over || (n < 0 && errno != EAGAIN);
}

struct test_h2_answer *test_h2_wait(struct test_h2 *c, int32_t id)
{
    unsigned turns = 0;
    struct test_h2_answer *a = test_h2_answer(c, id);
    while (!a->whole && !a->closed && !c->over) {
        test_h2_turn(c, &turns);
    }
    return a;
}
