#include "api/http/conn/message.h"

#include "api/http/request/request.h"
#include "base/clock.h"

enum { BODY_RATE_MIN = 1024 /* bytes a second, beyond the first minute */ };

void exchange_init(struct exchange *x,
                   const struct exchange_ops *ops,
                   struct api_loop *a,
                   const unsigned char *client)
{
    x->ops = ops;
    x->loop = a;
    x->client = client;
    list_init(&x->waiter.link);
    list_init(&x->client_held.link);
}

/* ---- the request ---- */

/* Returns true if the codings in @value include "gzip" without q=0. */
static bool accepts_gzip(struct slice value)
{
    const char *at = value.len < 4 ? NULL : memmem(value.p, value.len, "gzip", 4);
    if (at == NULL) {
        return false;
    }
    const char *rest = at + 4;
    size_t n = value.len - (size_t)(rest - value.p);
    const char *comma = n == 0 ? NULL : memchr(rest, ',', n);
    struct slice params = slice_of(rest, comma == NULL ? n : (size_t)(comma - rest));
    const char *q = params.len < 3 ? NULL : memmem(params.p, params.len, "q=", 2);
    if (q == NULL) {
        return true;
    }
    for (q += 2; q < params.p + params.len; q++) {
        if (*q >= '1' && *q <= '9') {
            return true;
        }
    }
    return false;
}

/* Stores the options of the response. Returns true if a cached response is sufficient. */
static bool note_head(struct exchange *x, const struct http_head *head)
{
    bool plain = slice_is(head->method, "GET") && !head->chunked && head->length == 0;
    x->no_body = slice_is(head->method, "HEAD");
    x->accepts_gzip = false;
    for (unsigned i = 0; i < head->n_fields; i++) {
        struct slice name = head->fields[i].name;
        if (name.len == 15 && slice_ieq(name, SLICE_LIT("accept-encoding"))) {
            x->accepts_gzip = accepts_gzip(head->fields[i].value);
        } else if (name.len >= 13 && name.len <= 18 &&
                   (slice_ieq(name, SLICE_LIT("cache-control")) ||
                    slice_ieq(name, SLICE_LIT("if-none-match")) ||
                    slice_ieq(name, SLICE_LIT("x-consul-namespace")) ||
                    slice_ieq(name, SLICE_LIT("x-consul-partition")))) {
            plain = false;
        }
    }
    return plain;
}

int exchange_open(struct exchange *x, const struct http_head *head)
{
    x->began_ns = clock_mono_ns();
    x->metric = 0;
    return x->loop->handler->open(x, head, note_head(x, head));
}

uint64_t exchange_patience_s(const struct exchange *x)
{
    const struct request *r = x->request;
    uint64_t most = loop_seconds(x->loop->opts.settings.body_ns);
    uint64_t all = most + (r->pub.body_len + r->body.len) / BODY_RATE_MIN;
    const uint64_t began_ms = x->began_ns / 1000000;
    const uint64_t now_ms = uv_now(x->loop->uv); /* the iteration may have begun before the head */
    uint64_t took = now_ms > began_ms ? (now_ms - began_ms) / 1000 : 0;
    uint64_t left = took < all ? all - took : 0;
    return left < most ? left : most;
}

/* ---- the response ---- */

void exchange_add_policy(struct api_loop *a, struct buf *out, const struct answer *answer)
{
    const struct api_access *access = loop_access(a);
    if (answer->routed) {
        buf_add_slice(out, loop_policy_line(a));
    }
    if (access != NULL && !answer->bare) {
        buf_add_slice(out, access->headers);
        buf_add_slice(out, answer->routed ? access->route_headers : slice_of(NULL, 0));
    }
}

void exchange_add_head(struct api_loop *a, struct buf *out, const struct answer *answer)
{
    const struct loop_moment *now = loop_moment(a);
    buf_add_slice(out, buf_slice(&answer->head));
    if (answer->meta) {
        buf_add_slice(out, loop_leader_lines(a, answer->stale));
    }
    if (answer->meta && answer->stale && loop_is_disconnected(a)) {
        buf_add_str(out, answer->tells_cache ? "X-Cache: HIT\r\nAge: " : "Age: ");
        buf_add_u64(out, now->last_contact_ms / 1000);
        buf_add_str(out, "\r\n");
    } else if (answer->tells_cache) {
        /* A change invalidates a cached response, so its age is always 0. */
        buf_add_str(out, answer->sent ? "X-Cache: HIT\r\nAge: 0\r\n" : "X-Cache: MISS\r\n");
    }
    exchange_add_policy(a, out, answer);
    buf_add(out, now->date, now->date_len);
}

struct slice exchange_body(const struct exchange *x, struct answer *answer, bool *packed)
{
    struct api_loop *a = x->loop;
    const bool may_compress = x->accepts_gzip && answer->body.len > ANSWER_GZIP_MIN &&
                              loop_turn_ms(a) < LOOP_LATE_MS; /* it would delay other clients */
    if (may_compress && a->gzip == NULL) {
        a->gzip = gzipper_new();
    }
    return answer_body(answer, may_compress ? a->gzip : NULL, x->accepts_gzip, packed);
}
