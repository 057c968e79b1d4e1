/* The tail is a ring buffer. It doubles until it has `max` bytes, and only then wraps: so a short
 * body never costs `max` bytes. */
#include "healthcheck/probes/result.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/encoding.h"
#include "base/net/url.h"

enum { TAIL_FIRST = 512 };

void hc_tail_reset(struct hc_tail *tail, size_t max)
{
    assert(max > 0);
    if (tail->cap > max) { /* an earlier user was allowed more */
        free(tail->p);
        tail->p = NULL;
        tail->cap = 0;
    }
    tail->max = max;
    tail->len = 0;
    tail->at = 0;
    tail->failed = false;
}

void hc_tail_fini(struct hc_tail *tail)
{
    free(tail->p);
    *tail = (struct hc_tail){0};
}

/* Room for @want bytes in all, as far as `max` and memory allow. */
static void tail_grow(struct hc_tail *tail, size_t want)
{
    if (tail->failed || tail->cap >= want || tail->cap >= tail->max) {
        return;
    }
    size_t cap = tail->cap == 0 ? TAIL_FIRST : tail->cap;
    while (cap < want && cap < tail->max) {
        cap *= 2;
    }
    cap = cap > tail->max ? tail->max : cap;
    char *p = realloc(tail->p, cap);
    if (p == NULL) {
        tail->failed = true;
        return;
    }
    tail->p = p;
    tail->cap = cap;
}

void hc_tail_add(struct hc_tail *tail, struct slice s)
{
    if (s.len > tail->max) {
        s = slice_of(s.p + (s.len - tail->max), tail->max);
    }
    if (tail->at == tail->len) {
        tail_grow(tail, tail->len + s.len);
    }
    if (s.len > tail->cap) { /* out of memory while growing */
        s = slice_of(s.p + (s.len - tail->cap), tail->cap);
    }
    while (s.len > 0) {
        if (tail->at == tail->cap) {
            tail->at = 0;
        }
        size_t n = tail->cap - tail->at < s.len ? tail->cap - tail->at : s.len;
        memcpy(tail->p + tail->at, s.p, n);
        tail->at += n;
        tail->len = tail->len < tail->at ? tail->at : tail->len;
        s = slice_of(s.p + n, s.len - n);
    }
}

void hc_tail_write(const struct hc_tail *tail, struct buf *out)
{
    if (tail->len > tail->at) { /* wrapped: the oldest byte is at the write position */
        buf_add(out, tail->p + tail->at, tail->len - tail->at);
    }
    buf_add(out, tail->p, tail->at);
}

void hc_text_quote(struct buf *b, struct slice s)
{
    buf_add_char(b, '"');
    for (size_t i = 0; i < s.len; i++) {
        unsigned char c = (unsigned char)s.p[i];
        if (c == '"' || c == '\\') {
            buf_add_char(b, '\\');
            buf_add_char(b, (char)c);
        } else if (c == '\n') {
            buf_add_str(b, "\\n");
        } else if (c == '\r') {
            buf_add_str(b, "\\r");
        } else if (c == '\t') {
            buf_add_str(b, "\\t");
        } else if (c < 0x20 || c == 0x7f) {
            buf_add_str(b, "\\x");
            buf_add_char(b, hex_digit(c >> 4));
            buf_add_char(b, hex_digit(c));
        } else {
            buf_add_char(b, (char)c);
        }
    }
    buf_add_char(b, '"');
}

/* Append host:port, and what of a URL somebody may have written in its place is no secret. */
static void text_add_hostport(struct buf *b, struct slice target)
{
    size_t from = 0;
    size_t to = target.len;
    for (size_t i = 0; i < to; i++) {
        from = target.p[i] == '@' ? i + 1 : from;
        to = target.p[i] == '?' ? i : to;
    }
    if (to > from) {
        buf_add_slice(b, slice_of(target.p + from, to - from));
    }
}

void hc_text_target(struct buf *b, const struct reg_probe *def)
{
    struct url url;
    struct slice program;
    struct rd args = reg_list_iter(def->args);
    switch ((enum reg_probe_kind)def->kind) { /* no `default`: a new kind may have secrets, too */
        case REG_PROBE_HTTP:
            if (url_parse(def->target, &url, NULL) == 0) {
                buf_add_str(b, url.tls ? "https://" : "http://");
                buf_add_slice(b, url.hostport);
            }
            break;
        case REG_PROBE_TCP:
        case REG_PROBE_UDP:
        case REG_PROBE_GRPC:
        case REG_PROBE_H2PING:
            text_add_hostport(b, def->target);
            break;
        case REG_PROBE_SCRIPT:
        case REG_PROBE_DOCKER:
            if (reg_list_next(&args, &program)) {
                buf_add_slice(b, program);
            }
            break;
        case REG_PROBE_OS_SERVICE:
        case REG_PROBE_ALIAS:
            buf_add_slice(b, def->target);
            break;
        case REG_PROBE_NONE:
        case REG_PROBE_TTL:
            break;
    }
}
