/* How: gzip at the fastest level with one deflate state per loop that is reset, not remade. */
#include "api/http/answer.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <zlib.h>

enum { SAMPLE_SIZE = 64 * 1024 };

struct gzipper {
    z_stream z;
};

struct answer *answer_new(void)
{
    struct answer *a = calloc(1, sizeof *a);
    if (a != NULL) {
        a->refs = 1;
        a->status = 200;
    }
    return a;
}

void answer_unref(struct answer *a)
{
    if (a == NULL || --a->refs > 0) {
        return;
    }
    buf_fini(&a->head);
    buf_fini(&a->body);
    buf_fini(&a->gzip);
    free(a);
}

static size_t size_of(const struct buf *b)
{
    return b->home != NULL ? b->cap / 16 : b->cap;
}

size_t answer_size(const struct answer *a)
{
    return sizeof *a + a->head.cap + size_of(&a->body) + size_of(&a->gzip);
}

struct answer *answer_hold(struct answer *a, uint64_t *held)
{
    if (a->n_senders++ == 0) {
        a->held = answer_size(a);
        a->held_total = held;
        *held += a->held;
    }
    return answer_ref(a);
}

void answer_release(struct answer *a, uint64_t *held)
{
    if (--a->n_senders == 0) {
        *held -= a->held;
    }
    answer_unref(a);
}

struct gzipper *gzipper_new(void)
{
    struct gzipper *g = calloc(1, sizeof *g);
    /* 15 + 16: the largest window, with a gzip header instead of zlib's. */
    if (g != NULL &&
        deflateInit2(&g->z, Z_BEST_SPEED, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY) != Z_OK) {
        free(g);
        g = NULL;
    }
    return g;
}

void gzipper_free(struct gzipper *z)
{
    if (z != NULL) {
        (void)deflateEnd(&z->z); /* fails only for a state in use */
        free(z);
    }
}

/* Hand the next @n bytes of the input to @z. */
static int feed(z_stream *z, size_t n, int flush)
{
    z->avail_in = (uInt)n;
    return deflate(z, flush);
}

/* Bodies are rendered under a limit below zlib's 32-bit counts; a longer one goes plain. Where the
 * beginning hardly shrinks (the base64 of what is packed already), looking for repeats costs five
 * times as much as it is worth: the rest is only coded. */
static void compress_body(struct gzipper *g, struct slice in, struct buf *out)
{
    z_stream *z = &g->z;
    if (in.len > INT32_MAX || deflateReset(z) != Z_OK ||
        deflateParams(z, Z_BEST_SPEED, Z_DEFAULT_STRATEGY) != Z_OK) {
        return;
    }
    size_t bound = deflateBound(z, in.len) + SAMPLE_SIZE / 8; /* and one more block */
    char *p = buf_reserve(out, bound);
    if (p == NULL) {
        return;
    }
    z->next_in = (z_const Bytef *)(uintptr_t)in.p;
    z->next_out = (Bytef *)p;
    z->avail_out = (uInt)bound;
    size_t sample = in.len > 2 * SAMPLE_SIZE ? SAMPLE_SIZE : 0;
    bool good = sample == 0 || feed(z, sample, Z_NO_FLUSH) == Z_OK;
    if (good && z->total_out > sample / 3) {
        good = deflateParams(z, Z_BEST_SPEED, Z_HUFFMAN_ONLY) == Z_OK;
    }
    if (good && feed(z, in.len - sample, Z_FINISH) == Z_STREAM_END) {
        out->len += bound - z->avail_out;
    }
}

void answer_pack(struct answer *a, struct gzipper *z)
{
    a->gzip_tried = true;
    compress_body(z, buf_slice(&a->body), &a->gzip);
    if (a->gzip.len == 0 || a->gzip.len >= a->body.len) {
        buf_fini(&a->gzip);
        return;
    }
    char *trimmed = a->gzip.home == NULL ? realloc(a->gzip.p, a->gzip.len) : NULL;
    if (trimmed != NULL) {
        a->gzip.p = trimmed;
        a->gzip.cap = a->gzip.len;
    }
    const size_t added = size_of(&a->gzip);
    if (a->n_senders > 0) {
        a->held += added;
        *a->held_total += added;
    }
    if (a->cached_total != NULL) {
        *a->cached_total += added;
    }
}

struct slice answer_body(struct answer *a, struct gzipper *z, bool accepts_gzip, bool *packed)
{
    *packed = false;
    if (!accepts_gzip || a->body.len <= ANSWER_GZIP_MIN) {
        return buf_slice(&a->body);
    }
    if (!a->gzip_tried && z != NULL && a->body.len <= ANSWER_LOOP_MAX) {
        answer_pack(a, z);
    }
    *packed = a->gzip.len > 0;
    return *packed ? buf_slice(&a->gzip) : buf_slice(&a->body);
}

const char *http_reason(int status)
{
    static const struct {
        int status;
        const char *reason;
    } rows[] = {{100, "Continue"},
                {200, "OK"},
                {301, "Moved Permanently"},
                {304, "Not Modified"},
                {307, "Temporary Redirect"},
                {400, "Bad Request"},
                {401, "Unauthorized"},
                {403, "Forbidden"},
                {404, "Not Found"},
                {405, "Method Not Allowed"},
                {408, "Request Timeout"},
                {409, "Conflict"},
                {410, "Gone"},
                {413, "Request Entity Too Large"},
                {414, "Request URI Too Long"},
                {415, "Unsupported Media Type"},
                {417, "Expectation Failed"},
                {429, "Too Many Requests"},
                {431, "Request Header Fields Too Large"},
                {500, "Internal Server Error"},
                {501, "Not Implemented"},
                {503, "Service Unavailable"},
                {505, "HTTP Version Not Supported"},
                {507, "Insufficient Storage"}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (rows[i].status == status) {
            return rows[i].reason;
        }
    }
    return "status code";
}

void answer_status_line(struct buf *out, unsigned minor, int status)
{
    assert(status >= 100 && status <= 999);
    char line[64];
    int n = snprintf(line, sizeof line, "HTTP/1.%u %d %s\r\n", minor, status, http_reason(status));
    buf_add(out, line, (size_t)n);
}

void answer_header(struct buf *out, const char *name, struct slice value)
{
    buf_add_str(out, name);
    buf_add_str(out, ": ");
    buf_add_slice(out, value);
    buf_add_str(out, "\r\n");
}
