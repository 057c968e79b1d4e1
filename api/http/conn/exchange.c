/* What both versions of HTTP have in common, from a head that was read to the fields of an answer.
 */
#include "api/http/request/exchange.h"

#include <assert.h>
#include <stdio.h>

#include "api/http/read/channel.h"
#include "api/http/read/read.h"
#include "api/http/read/read_client.h"
#include "api/http/rebinding.h"
#include "api/http/request/request.h"
#include "api/http/request/tunnel_origin.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/log/metrics.h"

enum { BODY_RATE_MIN = 1024 /* bytes a second, beyond the first minute */ };

void exchange_init(struct exchange *x,
                   const struct exchange_ways *ways,
                   struct api_loop *a,
                   const unsigned char *client)
{
    x->ways = ways;
    x->loop = a;
    x->client = client;
    list_init(&x->waiter.link);
    list_init(&x->client_held.link);
}

/* ---- the request ---- */

/* "gzip" among the codings, not refused by q=0. */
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

/* Note how to answer. Returns true if a kept answer will do: no header that changes what is said.
 */
static bool note_head(struct exchange *x, const struct http_head *head)
{
    bool plain = slice_is(head->method, "GET") && !head->chunked && head->length == 0 &&
                 x->loop->server->limits == NULL; /* with limits each request is counted first */
    x->no_body = slice_is(head->method, "HEAD");
    x->accepts_gzip = false;
    for (unsigned i = 0; i < head->n_fields; i++) {
        struct slice name = head->fields[i].name;
        if (name.len == 15 && slice_ieq(name, SLICE_LIT("accept-encoding"))) {
            x->accepts_gzip = accepts_gzip(head->fields[i].value);
            x->loop->packs = x->loop->packs || x->accepts_gzip;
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

/* Returns true if the request must be rejected as DNS rebinding, and then sets *@host. With a
 * default policy of "deny" the web page gains nothing, because it has no token. */
static bool is_rebinding(struct exchange *x, const struct http_head *head, struct slice *host)
{
    struct api_loop *a = x->loop;
    if (a->opts.tunnels || !rebinding_suspected(a->server->access, x->client, head, host)) {
        return false;
    }
    loop_sync(a);
    return !loop_has_acls(a) || a->acl_mode.allow;
}

static void reject_host(struct request *r, struct slice host)
{
    enum { SHOWN_MAX = 253 }; /* the longest DNS name */
    char text[SHOWN_MAX + 160];
    (void)snprintf(text, sizeof text,
                   "Host \"%.*s\" is not allowed for browser requests over loopback. Use localhost "
                   "or an IP address, or add the name to http_config.allowed_hosts.",
                   host.len < SHOWN_MAX ? (int)host.len : SHOWN_MAX, host.p);
    r->loop->stats.requests++;
    request_abort(r, 403, text);
}

int exchange_open(struct exchange *x, const struct http_head *head)
{
    struct api_loop *a = x->loop;
    x->began_ns = clock_mono_ns();
    x->metric = 0;
    struct slice host;
    const bool rebinding = is_rebinding(x, head, &host); /* before the response cache is used */
    /* A client agent must first look at its cache of records: read_client.h. */
    if (note_head(x, head) && a->server->audit == NULL && !rebinding && a->server->client == NULL) {
        struct answer *kept = read_cached(a, head, x->client);
        if (kept != NULL) {
            a->stats.requests++;
            x->metric = kept->metric;
            exchange_answer(x, kept, false);
            return 0;
        }
    }
    struct request *r = request_new(a, x);
    if (r == NULL) {
        return E_NOMEM;
    }
    if (request_open(r, head) != 0) {
        request_detach(r);
        return E_PROTO;
    }
    x->request = r;
    if (x->agent_node != NULL) {
        tunnel_origin_read(r, x->agent_node);
    }
    if (rebinding) {
        reject_host(r, host);
    }
    return 0;
}

void exchange_pause_body(struct exchange *x, bool pause)
{
    if (x->body_paused != pause) {
        x->body_paused = pause;
        x->ways->pause_body(x, pause);
    }
}

void exchange_run(struct exchange *x)
{
    x->request->spooling = false;
    request_run(x->request);
}

uint64_t exchange_patience_s(const struct exchange *x)
{
    const struct request *r = x->request;
    uint64_t most = loop_seconds(x->loop->opts.body_ms);
    uint64_t all = most + (r->pub.body_len + r->body.len) / BODY_RATE_MIN;
    uint64_t took = uv_now(x->loop->uv) / 1000 - x->began_ns / 1000000000;
    uint64_t left = took < all ? all - took : 0;
    return left < most ? left : most;
}

/* ---- its answer ---- */

void exchange_answer(struct exchange *x, struct answer *answer, bool linger)
{
    x->request = NULL;
    exchange_pause_body(x, false);
    if (x->metric != 0) {
        metrics_observe_ns(x->metric, clock_mono_ns() - x->began_ns);
        x->metric = 0;
    }
    x->ways->answer(x, answer, linger);
}

int exchange_park(struct exchange *x, struct group *g, uint64_t index, uint64_t deadline_ms)
{
    int rv = waiter_park(g, &x->waiter, index, deadline_ms);
    if (rv == 0) {
        x->request = NULL;
        x->ways->waits(x, true);
    }
    return rv;
}

void exchange_set_waiting(struct exchange *x, bool waiting)
{
    x->ways->waits(x, waiting);
}

void exchange_cancel_wait(struct exchange *x)
{
    waiter_unpark(&x->waiter);
    follower_leave(x);
    if (x->holder != NULL) {
        x->holder->on_closed(x->holder);
    }
}

void exchange_resume(struct exchange *x, struct request *r)
{
    x->request = r;
    r->exchange = x;
    x->ways->waits(x, false);
}

void exchange_stream(struct exchange *x, struct slice head, bool ends)
{
    x->metric = 0; /* how long somebody listens says nothing */
    x->ways->stream(x, head, ends);
}

void exchange_stream_send(struct exchange *x, struct slice bytes)
{
    if (bytes.len > 0) { /* an empty chunk would end the body */
        x->ways->stream_send(x, bytes);
    }
}

void exchange_stream_share(struct exchange *x, struct answer *answer, struct slice part)
{
    x->ways->stream_share(x, answer, part);
}

void exchange_stream_sent(struct exchange *x)
{
    if (x->request != NULL) {
        x->request->stream_sent(&x->request->pub);
    } else {
        follower_sent(x);
    }
}

bool exchange_stream_ready(const struct exchange *x)
{
    return x->ways->stream_ready(x);
}

void exchange_stream_end(struct exchange *x)
{
    x->request = NULL;
    x->ways->stream_end(x);
}

void exchange_abort(struct exchange *x)
{
    x->ways->abort(x);
}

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
    if (answer->meta && answer->stale) {
        buf_add(out, now->meta_stale, now->meta_stale_len);
    } else if (answer->meta) {
        buf_add(out, now->meta, now->meta_len);
    }
    if (answer->meta && answer->stale && read_client_is_disconnected(a)) {
        buf_add_str(out, answer->tells_cache ? "X-Cache: HIT\r\nAge: " : "Age: ");
        buf_add_u64(out, now->last_contact_ms / 1000);
        buf_add_str(out, "\r\n");
    } else if (answer->tells_cache) {
        /* What is kept is dropped when it changes, so it is never older than now. */
        buf_add_str(out, answer->sent ? "X-Cache: HIT\r\nAge: 0\r\n" : "X-Cache: MISS\r\n");
    }
    exchange_add_policy(a, out, answer);
    buf_add(out, now->date, now->date_len);
}

struct slice exchange_body(const struct exchange *x, struct answer *answer, bool *packed)
{
    struct api_loop *a = x->loop;
    const bool packs = x->accepts_gzip && answer->body.len > ANSWER_GZIP_MIN &&
                       loop_turn_ms(a) < LOOP_LATE_MS; /* else others wait: it goes as it is */
    if (packs && a->gzip == NULL) {
        a->gzip = gzipper_new();
    }
    return answer_body(answer, packs ? a->gzip : NULL, x->accepts_gzip, packed);
}
