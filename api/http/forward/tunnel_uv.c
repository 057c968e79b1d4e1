/* A shared tunnel collects the frames of one loop iteration, and sends them in one write. Any event
 * may close the tunnel, whose memory stays valid until the loop iteration ends.
 *
 * A tunnel that waits for its server has a progress deadline. A tunnel for reads sends a PING,
 * which also passes through a TCP proxy:
 *
 *     quiet ──► PING ── no response ──► not ready, so the pool opens another tunnel
 *                                           └── the new tunnel responds first ──► stalled
 *
 * An overloaded server delays both tunnels, so its agents do not all repeat their blocking queries.
 * The other tunnels use tcp_progress.h, because a PING would hide the age of a write
 * (TUNNEL_SILENCE_MS), or wait behind an upload. */
#include "api/http/forward/tunnel_uv.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "api/http/conn/conn_uv.h"
#include "api/http/forward/tunnel_h2.h"

enum { TUNNEL_BACKLOG_MAX = 64 * 1024 * 1024 }; /* bytes; a shared tunnel with more has failed */
/* In ticks, so that a stall of this thread does not count. */
enum {
    TUNNEL_PING_IDLE_TICKS = 5, /* without bytes, while only earlier calls wait */
    TUNNEL_PING_BUSY_TICKS = 2, /* the same after a new call */
    TUNNEL_PING_LATE_TICKS = 2,
    TUNNEL_PROXY_RATE = 1000, /* bytes per tick that a proxy is expected to pass on */
    TUNNEL_PROXY_TICKS_MAX = 120,
    TUNNEL_WRITE_TICKS = 60 /* plus the hold timeout; it is Consul's rpc_client_timeout */
};

/* Returns NULL if the tunnel has no call. */
static struct tunnel_call *tunnel_first_call(const struct tunnel *t)
{
    return list_empty(&t->calls) ? NULL : container_of(t->calls.next, struct tunnel_call, link);
}

static void tunnel_notify_pool(struct tunnel *t)
{
    if (t->stream.state != STREAM_CLOSING) {
        t->changed(t);
    }
}

static void tunnel_fail(struct tunnel *t, int status)
{
    t->is_spent = true;
    for (struct tunnel_call *call; (call = tunnel_first_call(t)) != NULL;) {
        call->events->failed(call, status);
    }
    tunnel_notify_pool(t);
}

/* Moves @bytes to the output of the stream. */
static void tunnel_queue(struct tunnel *t, struct buf *bytes)
{
    buf_add_slice(&t->stream.out, buf_slice(bytes));
    t->stream.out.failed |= !buf_ok(bytes);
    buf_fini(bytes);
}

/* ---- HTTP/2 ---- */

static void tunnel_run_events(struct tunnel *t)
{
    for (struct list *link; (link = list_pop(&t->h2->ready)) != NULL;) {
        struct tunnel_call *call = container_of(link, struct tunnel_call, ready_link);
        if (call->failure != 0) {
            call->events->failed(call, call->failure);
        } else {
            call->events->received(call);
        }
    }
    if (t->h2->is_broken || stream_backlog(&t->stream) > TUNNEL_BACKLOG_MAX) {
        tunnel_fail(t, E_CONN);
    }
}

static void on_tunnel_flush(uv_idle_t *flush)
{
    struct tunnel *t = container_of(flush, struct tunnel, flush);
    (void)uv_idle_stop(flush); /* it cannot fail */
    tunnel_queue(t, &t->h2->out);
    stream_flush(&t->stream, STREAM_NOTIFY_IF_DELAYED);
    tunnel_run_events(t);
}

static void tunnel_schedule_flush(struct tunnel *t)
{
    (void)uv_idle_start(&t->flush, on_tunnel_flush); /* it cannot fail */
}

/* ---- the stream ---- */

static void on_tunnel_data(struct stream *stream)
{
    struct tunnel *t = container_of(stream, struct tunnel, stream);
    struct tunnel_call *call = tunnel_first_call(t);
    const struct slice bytes = stream_input(stream);
    t->quiet_ticks = t->ping_ticks = 0; /* a part of a TLS record is progress too */
    t->ping_ms = 0;
    if (bytes.len == 0) {
        return;
    }
    stream_consume(stream, bytes.len);
    t->active_ms = uv_now(t->loop->uv);
    t->has_received = true;
    t->has_new_call = false;
    if (t->h2 != NULL) {
        tunnel_h2_receive(t->h2, bytes, t->active_ms);
        tunnel_schedule_flush(t);
        tunnel_run_events(t);
        tunnel_notify_pool(t);
    } else if (call != NULL && forward_response_feed(&call->response, bytes) == 0) {
        call->events->received(call);
    } else {
        tunnel_fail(t, E_PROTO);
    }
}

static void on_tunnel_written(struct stream *stream, int status)
{
    const struct tunnel *t = container_of(stream, struct tunnel, stream);
    struct tunnel_call *call = tunnel_first_call(t);
    if (status == 0 && call != NULL && call->kind == TUNNEL_TRANSFER && tunnel_is_drained(t)) {
        call->events->drained(call);
    }
}

static void on_tunnel_ended(struct stream *stream, int status)
{
    struct tunnel *t = container_of(stream, struct tunnel, stream);
    t->is_stalled = status == E_CONN && stream->sys == ETIMEDOUT && !list_empty(&t->calls);
    tunnel_fail(t, E_CONN);
}

static void on_tunnel_flush_closed(uv_handle_t *handle)
{
    struct tunnel *t = container_of((uv_idle_t *)handle, struct tunnel, flush);
    struct api_loop *a = t->loop;
    tunnel_h2_free(t->h2);
    free(t);
    loop_release(a);
}

static void on_tunnel_closed(struct stream *stream)
{
    struct tunnel *t = container_of(stream, struct tunnel, stream);
    uv_close((uv_handle_t *)&t->flush, on_tunnel_flush_closed);
}

void tunnel_close(struct tunnel *t)
{
    assert(list_empty(&t->calls));
    (void)uv_idle_stop(&t->flush); /* it cannot fail */
    stream_close(&t->stream);
}

struct tunnel *tunnel_new(struct api_loop *a, int fd, struct tls *tls, enum tunnel_role role)
{
    static const struct stream_type type = {.read_size = 32 * 1024,
                                            .data = on_tunnel_data,
                                            .written = on_tunnel_written,
                                            .ended = on_tunnel_ended,
                                            .closed = on_tunnel_closed};
    struct tunnel *t = calloc(1, sizeof *t);
    if (t == NULL) {
        tls_conn_free(tls);
        (void)close(fd);
        return NULL;
    }
    t->loop = a;
    t->role = role;
    t->opened_ms = t->active_ms = uv_now(a->uv);
    list_init(&t->link);
    list_init(&t->all_link);
    list_init(&t->calls);
    loop_retain(a);
    conn_tune_tunnel(fd);
    (void)uv_idle_init(a->uv, &t->flush); /* it cannot fail */
    t->h2 = role == TUNNEL_EXCLUSIVE ? NULL : tunnel_h2_new();
    stream_init(&t->stream, a->uv, tls, &type);
    if (stream_open(&t->stream, fd) != 0 || (role != TUNNEL_EXCLUSIVE && t->h2 == NULL)) {
        tunnel_close(t);
        return NULL;
    }
    stream_format_peer(&t->stream, t->peer);
    if (t->h2 != NULL) {
        tunnel_schedule_flush(t);
    }
    return t;
}

/* ---- the progress deadline ---- */

static bool tunnel_ping_is_late(const struct tunnel *t)
{
    return t->ping_ticks >= TUNNEL_PING_LATE_TICKS;
}

/* Sends a PING when it is due. Returns true if its response is so late that it cannot be waiting
 * behind the requests on a slow link. */
static bool tunnel_ping_tick(struct tunnel *t)
{
    const unsigned due_ticks = t->has_new_call ? TUNNEL_PING_BUSY_TICKS : TUNNEL_PING_IDLE_TICKS;
    if (t->ping_ms == 0 && t->quiet_ticks < due_ticks) {
        return false;
    }
    struct tcp_activity activity = {0};
    (void)tcp_activity_read(stream_fd(&t->stream), &activity); /* else it counts as a proxy */
    if (t->ping_ms == 0) {
        t->ping_ms = uv_now(t->loop->uv);
        t->ping_backlog = t->h2->encoded - t->h2->confirmed;
        tunnel_h2_ping(t->h2);
        tunnel_schedule_flush(t);
    } else if (activity.unacknowledged && activity.delivered != t->delivered) {
        t->ping_ticks = 0;
    } else {
        t->ping_ticks++;
    }
    t->delivered = activity.delivered;
    const bool is_in_proxy = !activity.unacknowledged || activity.is_window_closed;
    const uint64_t proxy_ticks = MIN(t->ping_backlog / TUNNEL_PROXY_RATE, TUNNEL_PROXY_TICKS_MAX);
    return t->ping_ticks >= TUNNEL_PING_LATE_TICKS + (is_in_proxy ? proxy_ticks : 0);
}

/* Behind a TCP proxy, only this limit ends a write whose tunnel was dropped. */
static bool tunnel_write_is_lost(const struct tunnel *t)
{
    const uint64_t hold_ticks = reg_hold_limit_ms(t->loop->server->hold_ms) / 1000;
    return t->role == TUNNEL_FOR_WRITES && t->quiet_ticks > TUNNEL_WRITE_TICKS + hold_ticks;
}

static bool tunnel_has_stalled(struct tunnel *t, uint64_t newest_ms)
{
    const int fd = stream_fd(&t->stream);
    const bool waits = t->has_new_call || !list_empty(&t->calls); /* a caller may have given up */
    t->quiet_ticks = waits ? t->quiet_ticks + 1 : 0;
    const bool is_overdue = t->role == TUNNEL_FOR_READS && tunnel_ping_tick(t);
    if (!waits || (t->role == TUNNEL_FOR_READS && !tunnel_ping_is_late(t))) {
        tcp_progress_stop(&t->progress, fd);
        return false;
    }
    return (is_overdue && newest_ms > t->ping_ms) || tunnel_write_is_lost(t) ||
           tcp_progress_has_stalled(&t->progress, fd, uv_now(t->loop->uv));
}

void tunnel_tick(struct tunnel *t, uint64_t newest_ms)
{
    if (tunnel_has_stalled(t, newest_ms)) {
        t->is_stalled = true;
        tcp_reset_on_close(stream_fd(&t->stream));
        tunnel_fail(t, E_CONN);
    }
}

/* ---- calls ---- */

bool tunnel_is_usable(const struct tunnel *t)
{
    return !t->is_spent && (t->h2 == NULL || tunnel_h2_accepts(t->h2));
}

/* A write cannot be repeated, so it must not start on an idle tunnel that the server has closed. */
bool tunnel_is_ready(const struct tunnel *t)
{
    if (t->role == TUNNEL_FOR_READS) {
        return !tunnel_ping_is_late(t);
    }
    if (t->h2 != NULL && t->h2->n_streams > 0) {
        return uv_now(t->loop->uv) - t->active_ms < TUNNEL_SILENCE_MS;
    }
    return stream_is_quiet(&t->stream);
}

void tunnel_attach(struct tunnel *t, struct tunnel_call *call)
{
    if (t->h2 != NULL && t->h2->n_streams == 0) {
        t->active_ms = uv_now(t->loop->uv);
    }
    t->has_new_call = true;
    call->tunnel = t;
    list_push(&t->calls, &call->link);
    call->events->granted(call);
}

void tunnel_detach(struct tunnel_call *call)
{
    struct tunnel *t = call->tunnel;
    call->tunnel = NULL;
    list_remove(&call->link);
    if (t->h2 != NULL) {
        tunnel_h2_remove(t->h2, call);
        tunnel_schedule_flush(t);
    } else if (call->response.http.complete && call->response.http.keep_alive && !t->is_uploading &&
               tunnel_is_drained(t)) {
        stream_pause(&t->stream, false);
    } else {
        t->is_spent = true;
    }
}

static void tunnel_encode_body(struct buf *out, struct tunnel_body body)
{
    if (!body.is_chunked) {
        buf_add_slice(out, body.bytes);
        return;
    }
    if (body.bytes.len > 0) {
        buf_printf(out, "%zx\r\n", body.bytes.len);
        buf_add_slice(out, body.bytes);
        buf_add_str(out, "\r\n");
    }
    if (!body.has_more) {
        buf_add_str(out, "0\r\n\r\n");
    }
}

void tunnel_send(struct tunnel_call *call, struct buf *head, struct tunnel_body body)
{
    struct tunnel *t = call->tunnel;
    if (t->h2 != NULL) {
        assert(!body.has_more);
        tunnel_h2_submit(t->h2, call, head, body.bytes);
        tunnel_schedule_flush(t);
        buf_fini(head);
    } else {
        t->is_uploading = body.has_more;
        tunnel_queue(t, head);
        tunnel_encode_body(&t->stream.out, body);
        stream_flush(&t->stream, STREAM_NOTIFY_ALWAYS);
    }
}

bool tunnel_is_drained(const struct tunnel *t)
{
    return stream_backlog(&t->stream) == 0;
}

void tunnel_pause(struct tunnel_call *call, bool pause)
{
    struct tunnel *t = call->tunnel;
    if (t->h2 != NULL) {
        tunnel_h2_pause(t->h2, call, pause);
        tunnel_schedule_flush(t);
    } else {
        stream_pause(&t->stream, pause);
    }
}
