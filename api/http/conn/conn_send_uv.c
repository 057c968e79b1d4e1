/* How: answers are appended to one buffer of the loop and leave in one write at the end of the turn
 * (uv_try_write; what the socket does not take goes to a uv_write). Long bodies are sent from where
 * they were rendered, by reference, in the same write as their head. The longest go in pieces, each
 * when the one before has left, so that no client keeps the loop. */
#include "api/http/conn/conn_send_uv.h"

#include <stdlib.h>
#include <string.h>

#include "api/http/conn/conn_tls.h"

enum {
    COPY_MAX = 16 * 1024,    /* longer bodies are sent by reference */
    WHOLE_MAX = 1024 * 1024, /* longer bodies are sent in pieces */
    PIECE_SIZE = 256 * 1024
};

/* @a goes out later: it counts as held, however many wait for it. @a may be NULL, as below. */
static struct answer *take(struct conn *c, struct answer *a)
{
    return a == NULL ? NULL : answer_hold(a, &c->loop->client_memory.bytes);
}

static void leave(struct conn *c, struct answer *a)
{
    if (a != NULL) {
        answer_release(a, &c->loop->client_memory.bytes);
    }
}

/* A write that the socket did not take at once. */
struct conn_write {
    uv_write_t req;
    struct conn *conn;
    struct buf head;
    struct answer *answer; /* the rest of its body, or NULL */
};

static void on_written(uv_write_t *req, int status)
{
    struct conn_write *w = container_of(req, struct conn_write, req);
    struct conn *c = w->conn;
    c->loop->client_memory.bytes -= w->head.cap;
    buf_fini(&w->head);
    leave(c, w->answer);
    free(w);
    c->n_writes--;
    if (c->state == CONN_CLOSED) {
        return;
    }
    if (status < 0) {
        conn_close(c);
    } else if (c->n_writes == 0 && (c->state == CONN_SENDING || c->streaming || c->h2 != NULL)) {
        conn_sent(c);
    }
}

enum { PARTS = CONN_PARTS };

/* Cut the first @n bytes off the parts. */
static void skip(struct slice parts[PARTS], size_t n)
{
    for (int i = 0; i < PARTS; i++) {
        size_t cut = n < parts[i].len ? n : parts[i].len;
        if (cut > 0) {
            parts[i].p += cut;
            parts[i].len -= cut;
        }
        n -= cut;
    }
}

/* The parts that are not empty, for libuv, which does not write through the pointers. */
static unsigned to_bufs(const struct slice parts[PARTS], uv_buf_t bufs[PARTS])
{
    unsigned n = 0;
    for (int i = 0; i < PARTS; i++) {
        if (parts[i].len > 0) {
            bufs[n++] = (uv_buf_t){(char *)(uintptr_t)parts[i].p, parts[i].len};
        }
    }
    return n;
}

/* Hand the parts to uv_write(), which keeps the order: the first is copied, the second belongs to
 * @answer, the third is a literal. */
static void write_later(struct conn *c, struct answer *answer, const struct slice parts[PARTS])
{
    struct conn_write *w = calloc(1, sizeof *w);
    if (w != NULL) {
        buf_add_slice(&w->head, parts[0]);
    }
    if (w == NULL || !buf_ok(&w->head)) {
        free(w);
        conn_close(c);
        return;
    }
    w->conn = c;
    w->answer = take(c, answer);
    c->loop->client_memory.bytes += w->head.cap;
    const struct slice kept[PARTS] = {buf_slice(&w->head), parts[1], parts[2]};
    uv_buf_t bufs[PARTS];
    unsigned n = to_bufs(kept, bufs);
    c->n_writes++;
    if (uv_write(&w->req, (uv_stream_t *)&c->tcp, bufs, n, on_written) != 0) {
        c->n_writes--;
        c->loop->client_memory.bytes -= w->head.cap;
        buf_fini(&w->head);
        leave(c, w->answer);
        free(w);
        conn_close(c);
    }
}

/* Send the loop's buffer, then @body of @answer, then @tail, a literal (all may be empty): at once
 * what the socket takes, later the rest. The connection may be closed afterwards. */
static void send_out(struct conn *c, struct answer *answer, struct slice body, struct slice tail)
{
    struct buf *out = &c->loop->out;
    struct slice parts[PARTS] = {buf_slice(out), body, tail};
    uv_buf_t bufs[PARTS];
    if (!buf_ok(out) || (c->tls != NULL && !conn_seal(c, parts))) {
        conn_close(c);
    }
    unsigned n = to_bufs(parts, bufs);
    int rv = 0;
    if (n > 0 && c->n_writes == 0 && c->state != CONN_CLOSED) {
        rv = uv_try_write((uv_stream_t *)&c->tcp, bufs, n);
    }
    if (rv < 0 && rv != UV_EAGAIN) {
        conn_close(c);
    }
    skip(parts, rv > 0 ? (size_t)rv : 0);
    if (c->state != CONN_CLOSED && parts[0].len + parts[1].len + parts[2].len > 0) {
        write_later(c, answer, parts);
    }
    buf_reset(out);
    buf_reset(&c->loop->sealed);
}

void conn_farewell(struct conn *c)
{
    struct buf b = BUF_INIT;
    if (c->tls == NULL || c->n_writes > 0) {
        return;
    }
    tls_end(c->tls, &b);
    const uv_buf_t bufs = uv_buf_init(b.p, (unsigned)b.len);
    if (b.len > 0) {
        (void)uv_try_write((uv_stream_t *)&c->tcp, &bufs, 1); /* it is a courtesy */
    }
    buf_fini(&b);
}

/* How long the body is, and the end of the head. A chunked body is one chunk: its size is known. */
static void add_length(struct buf *out, size_t body_len, bool chunked)
{
    if (chunked) {
        buf_printf(out, "Transfer-Encoding: chunked\r\n\r\n%zx\r\n", body_len);
        return;
    }
    buf_add_str(out, "Content-Length: ");
    buf_add_u64(out, body_len);
    buf_add_str(out, "\r\n\r\n");
}

static void add_head(struct conn *c, const struct answer *answer, bool packed)
{
    struct buf *out = &c->loop->out;
    size_t start = out->len;
    exchange_add_head(c->loop, out, answer);
    if (c->minor == 0 && buf_ok(out)) {
        out->p[start + strlen("HTTP/1.")] = '0';
    }
    if (packed) {
        buf_add_str(out, "Content-Encoding: gzip\r\n");
    }
    if (!c->keep_alive) {
        buf_add_str(out, "Connection: close\r\n");
    } else if (c->minor == 0) {
        buf_add_str(out, "Connection: keep-alive\r\n");
    }
}

/* A long body on its way, one piece at a time. */
struct long_send {
    uv_write_t req;
    struct conn *conn;
    struct answer *answer;
    struct slice rest;
    struct slice tail; /* a literal: the end of the chunks, or nothing */
    struct buf sealed; /* HTTPS: the piece on its way */
};

static void long_send_free(struct long_send *l)
{
    leave(l->conn, l->answer);
    l->conn->loop->client_memory.bytes -= l->sealed.cap;
    buf_fini(&l->sealed);
    free(l);
}

/* Encrypt the piece, into memory that lives until it is written. */
static bool seal_piece(struct long_send *l, struct slice parts[PARTS])
{
    struct buf *sealed = &l->conn->loop->sealed;
    bool ok = conn_seal(l->conn, parts);
    struct buf was = l->sealed;
    l->sealed = *sealed;
    *sealed = was;
    l->conn->loop->client_memory.bytes += l->sealed.cap;
    l->conn->loop->client_memory.bytes -= was.cap;
    buf_reset(sealed);
    return ok;
}

static void on_piece_written(uv_write_t *req, int status);

/* Send the next piece. On failure the connection is closed and @l freed. */
static void send_piece(struct long_send *l)
{
    struct conn *c = l->conn;
    struct slice parts[PARTS] = {l->rest};
    parts[0].len = l->rest.len < PIECE_SIZE ? l->rest.len : PIECE_SIZE;
    l->rest = slice_of(l->rest.p + parts[0].len, l->rest.len - parts[0].len);
    if (l->rest.len == 0) {
        parts[1] = l->tail;
    }
    bool ok = c->tls == NULL || seal_piece(l, parts);
    uv_buf_t bufs[PARTS];
    unsigned n = to_bufs(parts, bufs);
    c->n_writes++;
    if (!ok || uv_write(&l->req, (uv_stream_t *)&c->tcp, bufs, n, on_piece_written) != 0) {
        c->n_writes--;
        long_send_free(l);
        conn_close(c);
    }
}

static void on_piece_written(uv_write_t *req, int status)
{
    struct long_send *l = container_of(req, struct long_send, req);
    struct conn *c = l->conn;
    c->n_writes--;
    if (c->state == CONN_CLOSED || status < 0) {
        long_send_free(l);
        conn_close(c);
        return;
    }
    if (l->rest.len > 0) {
        conn_progress(c);
        send_piece(l);
        return;
    }
    long_send_free(l);
    if (c->n_writes == 0 && c->state == CONN_SENDING) {
        conn_sent(c);
    }
}

/* Send the loop's buffer, then begin with @body of @answer. */
static void send_long(struct conn *c, struct answer *answer, struct slice body, struct slice tail)
{
    conn_send(c);
    struct long_send *l = c->state == CONN_CLOSED ? NULL : malloc(sizeof *l);
    if (l == NULL) {
        conn_close(c);
        return;
    }
    *l = (struct long_send){.conn = c, .answer = take(c, answer), .rest = body, .tail = tail};
    send_piece(l);
}

void conn_emit(struct conn *c, struct answer *answer)
{
    struct api_loop *a = c->loop;
    bool packed;
    struct slice body = exchange_body(&c->x, answer, &packed);
    /* As Consul does it: long answers are chunked, but HTTP/1.0 knows no chunks. */
    bool chunked = body.len > COPY_MAX && c->minor > 0 && !c->x.no_body;
    add_head(c, answer, packed);
    add_length(&a->out, body.len, chunked);
    answer->sent = true;
    if (c->x.no_body) {
        return;
    }
    struct slice tail = chunked ? SLICE_LIT("\r\n0\r\n\r\n") : slice_of(NULL, 0);
    if (body.len <= COPY_MAX) {
        buf_add_slice(&a->out, body);
    } else if (body.len <= WHOLE_MAX) {
        send_out(c, answer, body, tail);
    } else {
        send_long(c, answer, body, tail);
    }
}

void conn_send(struct conn *c)
{
    send_out(c, NULL, slice_of(NULL, 0), slice_of(NULL, 0));
}

void conn_share(struct conn *c, struct answer *answer, struct slice part)
{
    const bool chunked = c->minor > 0;
    if (chunked) {
        buf_printf(&c->loop->out, "%zx\r\n", part.len);
    }
    send_out(c, answer, part, chunked ? SLICE_LIT("\r\n") : slice_of(NULL, 0));
}
