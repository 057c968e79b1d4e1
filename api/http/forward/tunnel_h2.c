/* The callbacks of nghttp2 only record what arrives, so the session is never entered twice. Frames
 * are encoded at once, because nghttp2 needs linear time to cancel a request in its queue.
 *
 * A caller that stops reading occupies only the window of its stream, and delays no other call. */
#include "api/http/forward/tunnel_h2.h"

#include <stdlib.h>

#include "api/http/conn/conn_h2.h"
#include "api/http/conn/head_h2.h"
#include "api/http/conn/options_h2.h"
#include "base/err.h"

static void tunnel_h2_encode(struct tunnel_h2 *h2)
{
    const uint8_t *bytes;
    ssize_t size = 0;
    while (!h2->is_broken && (size = nghttp2_session_mem_send(h2->session, &bytes)) > 0) {
        buf_add(&h2->out, bytes, (size_t)size);
        h2->encoded += (size_t)size;
    }
    h2->is_broken = h2->is_broken || size < 0 || nghttp2_session_want_read(h2->session) == 0;
}

/* Queues an event for @call. Its first failure stays. */
static void tunnel_h2_report(struct tunnel_h2 *h2, struct tunnel_call *call, int failure)
{
    call->failure = call->failure != 0 ? call->failure : failure;
    if (list_empty(&call->ready_link)) {
        list_push(&h2->ready, &call->ready_link);
    }
}

/* ---- callbacks ---- */

static int tunnel_h2_on_header(nghttp2_session *session,
                               const nghttp2_frame *frame,
                               const uint8_t *name_bytes,
                               size_t name_size,
                               const uint8_t *value,
                               size_t value_size,
                               uint8_t flags,
                               void *h2)
{
    struct tunnel_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    const struct slice name = slice_of((const char *)name_bytes, name_size);
    (void)flags;
    if (call == NULL) {
        return 0;
    }
    struct forward_response *response = &call->response;
    if (slice_is(name, ":status")) { /* nghttp2 has verified its three digits */
        response->http.status = (value[0] - '0') * 100 + (value[1] - '0') * 10 + (value[2] - '0');
        response->http.keep_alive = true;
    } else if (slice_is(name, H2_TUNNEL_ENDLESS)) {
        response->http.keep_alive = false;
    } else if (forward_response_add_h2_header(response, name,
                                              slice_of((const char *)value, value_size)) != 0) {
        tunnel_h2_report(h2, call, E_PROTO);
    }
    return 0;
}

static int tunnel_h2_on_data(nghttp2_session *session,
                             uint8_t flags,
                             int32_t id,
                             const uint8_t *bytes,
                             size_t size,
                             void *h2)
{
    struct tunnel_call *call = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    if (call != NULL) {
        buf_add(&call->response.http.body, bytes, size);
        tunnel_h2_report(h2, call, buf_ok(&call->response.http.body) ? 0 : E_PROTO);
    }
    if (call == NULL || !call->paused) {
        return nghttp2_session_consume(session, id, size);
    }
    call->unacknowledged += size;
    return nghttp2_session_consume_connection(session, size);
}

static int tunnel_h2_on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct tunnel_h2 *h2 = arg;
    struct tunnel_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    uint64_t position = call != NULL ? call->position : 0;
    if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0) {
        memcpy(&position, frame->ping.opaque_data, sizeof position);
    }
    if (position > h2->confirmed && position <= h2->encoded) {
        h2->confirmed = position;
    }
    if (call != NULL && (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA)) {
        call->response.http.has_head = true;
        call->response.http.complete = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
        tunnel_h2_report(h2, call, call->response.http.status < 200 ? E_PROTO : 0);
    }
    return 0;
}

/* nghttp2 also reports REFUSED_STREAM for the streams that a GOAWAY excludes. */
static int tunnel_h2_on_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct tunnel_h2 *h2 = arg;
    struct tunnel_call *call = nghttp2_session_get_stream_user_data(session, id);
    h2->n_streams -= (unsigned)id % 2; /* the server starts the even streams */
    if (call == NULL) {
        return 0;
    }
    call->stream_id = 0;
    if (!call->response.http.complete) {
        const bool is_refused = code == NGHTTP2_REFUSED_STREAM && !call->response.http.has_head;
        tunnel_h2_report(h2, call, is_refused ? E_BUSY : E_CONN);
    }
    return 0;
}

static ssize_t tunnel_h2_read_body(nghttp2_session *session,
                                   int32_t id,
                                   uint8_t *out,
                                   size_t size_max,
                                   uint32_t *flags,
                                   nghttp2_data_source *source,
                                   void *h2)
{
    struct tunnel_call *call = nghttp2_session_get_stream_user_data(session, id);
    (void)source, (void)h2;
    if (call == NULL) {
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; /* resets the stream */
    }
    const size_t size = call->unsent.len < size_max ? call->unsent.len : size_max;
    memcpy(out, call->unsent.p, size);
    call->unsent = slice_from(call->unsent, size);
    *flags = call->unsent.len == 0 ? NGHTTP2_DATA_FLAG_EOF : NGHTTP2_DATA_FLAG_NONE;
    return (ssize_t)size;
}

/* ---- the session ---- */

static int tunnel_h2_create_session(struct tunnel_h2 *h2)
{
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *options = NULL;
    int rc = NGHTTP2_ERR_NOMEM;
    if (nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0) {
        nghttp2_session_callbacks_set_on_header_callback(callbacks, tunnel_h2_on_header);
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, tunnel_h2_on_data);
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, tunnel_h2_on_frame);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, tunnel_h2_on_close);
        nghttp2_option_set_no_auto_window_update(options, 1);
        nghttp2_option_set_peer_max_concurrent_streams(options, H2_TUNNEL_STREAMS_MAX);
        h2_set_tunnel_options(options);
        nghttp2_option_set_max_send_header_block_length(options, H2_WINDOW);
        rc = nghttp2_session_client_new2(&h2->session, callbacks, h2, options);
    }
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    return rc;
}

struct tunnel_h2 *tunnel_h2_new(void)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, H2_WINDOW},
        {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
    };
    struct tunnel_h2 *h2 = calloc(1, sizeof *h2);
    if (h2 == NULL || tunnel_h2_create_session(h2) != 0 ||
        nghttp2_submit_settings(h2->session, NGHTTP2_FLAG_NONE, settings,
                                sizeof settings / sizeof settings[0]) != 0 ||
        nghttp2_session_set_local_window_size(h2->session, NGHTTP2_FLAG_NONE, 0,
                                              H2_TUNNEL_WINDOW_MIN) != 0) {
        tunnel_h2_free(h2);
        return NULL;
    }
    list_init(&h2->ready);
    tunnel_h2_encode(h2);
    return h2;
}

void tunnel_h2_free(struct tunnel_h2 *h2)
{
    if (h2 != NULL) {
        nghttp2_session_del(h2->session);
        buf_fini(&h2->out);
        buf_fini(&h2->fields);
        free(h2);
    }
}

bool tunnel_h2_accepts(const struct tunnel_h2 *h2)
{
    return !h2->is_broken && nghttp2_session_check_request_allowed(h2->session) != 0 &&
           h2->n_streams < nghttp2_session_get_remote_settings(
                               h2->session, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

void tunnel_h2_ping(struct tunnel_h2 *h2)
{
    const uint8_t *position = (const uint8_t *)&h2->encoded; /* the server returns it */
    h2->is_broken =
        h2->is_broken || nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, position) != 0;
    tunnel_h2_encode(h2);
}

void tunnel_h2_receive(struct tunnel_h2 *h2, struct slice bytes, uint64_t now_ms)
{
    h2_window_adapt(&h2->window, h2->session, bytes.len, now_ms);
    h2->is_broken = h2->is_broken ||
                    nghttp2_session_mem_recv(h2->session, (const uint8_t *)bytes.p, bytes.len) < 0;
    tunnel_h2_encode(h2);
}

/* ---- calls ---- */

void tunnel_h2_submit(struct tunnel_h2 *h2,
                      struct tunnel_call *call,
                      struct buf *head,
                      struct slice body)
{
    static const nghttp2_data_provider provider = {.read_callback = tunnel_h2_read_body};
    list_init(&call->ready_link);
    call->unsent = body;
    call->position = h2->encoded;
    call->unacknowledged = 0;
    call->failure = 0;
    call->paused = false;
    const int32_t id = head_h2_submit_request(h2->session, head, &h2->fields,
                                              body.len > 0 ? &provider : NULL, call);
    if (id < 0) {
        tunnel_h2_report(h2, call, E_BUSY);
        return;
    }
    call->stream_id = id;
    h2->n_streams++;
    tunnel_h2_encode(h2);
}

void tunnel_h2_pause(struct tunnel_h2 *h2, struct tunnel_call *call, bool pause)
{
    call->paused = pause;
    if (!pause && call->unacknowledged > 0 && call->stream_id != 0) {
        h2->is_broken =
            h2->is_broken ||
            nghttp2_session_consume_stream(h2->session, call->stream_id, call->unacknowledged) != 0;
        call->unacknowledged = 0;
        tunnel_h2_encode(h2);
    }
}

/* A write is not reset, for the reason at TUNNEL_SILENCE_MS (tunnel_uv.h). */
void tunnel_h2_remove(struct tunnel_h2 *h2, struct tunnel_call *call)
{
    const int32_t id = call->stream_id;
    const bool resets =
        call->kind == TUNNEL_READ || call->kind == TUNNEL_WATCH || call->response.http.has_head;
    list_remove(&call->ready_link);
    call->stream_id = 0;
    if (id == 0) {
        return;
    }
    if (nghttp2_session_set_stream_user_data(h2->session, id, NULL) != 0 ||
        (resets &&
         nghttp2_submit_rst_stream(h2->session, NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL) != 0)) {
        h2->is_broken = true;
    }
    tunnel_h2_encode(h2);
}
