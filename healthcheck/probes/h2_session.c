/* nghttp2 leaves bytes to us. Its callbacks have many arguments; the kinds get what they need.
 * Their probe is NULL when the session belongs to a watched connection (watch.h). */
#include "healthcheck/probes/h2_session.h"

#include <string.h>

static int on_header(nghttp2_session *s,
                     const nghttp2_frame *frame,
                     const uint8_t *name,
                     size_t name_len,
                     const uint8_t *value,
                     size_t value_len,
                     uint8_t flags,
                     void *arg)
{
    (void)s;
    (void)flags;
    struct hc_probe *probe = arg;
    if (probe != NULL && frame->hd.stream_id == probe->h2.stream &&
        probe->h2.events->field != NULL) {
        probe->h2.events->field(probe, slice_of((const char *)name, name_len),
                                slice_of((const char *)value, value_len));
    }
    return 0;
}

static int on_chunk(nghttp2_session *s,
                    uint8_t flags,
                    int32_t stream,
                    const uint8_t *data,
                    size_t n,
                    void *arg)
{
    (void)s;
    (void)flags;
    struct hc_probe *probe = arg;
    const bool good = probe == NULL || stream != probe->h2.stream ||
                      probe->h2.events->part == NULL ||
                      probe->h2.events->part(probe, slice_of((const char *)data, n));
    return good ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static int on_frame(nghttp2_session *s, const nghttp2_frame *frame, void *arg)
{
    (void)s;
    struct hc_probe *probe = arg;
    if (probe == NULL) {
        return 0;
    }
    if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK)) {
        probe->h2.pong = true;
    } else if (frame->hd.type == NGHTTP2_HEADERS && frame->hd.stream_id == probe->h2.stream &&
               probe->h2.events->fields_end != NULL) {
        probe->h2.events->fields_end(probe);
    }
    return 0;
}

static int on_stream_close(nghttp2_session *s, int32_t stream, uint32_t error, void *arg)
{
    (void)s;
    struct hc_probe *probe = arg;
    if (probe != NULL && stream == probe->h2.stream) {
        probe->h2.closed = true;
        probe->h2.reset_code = error;
    }
    return 0;
}

static ssize_t on_send_body(nghttp2_session *s,
                            int32_t stream,
                            uint8_t *to,
                            size_t size,
                            uint32_t *flags,
                            nghttp2_data_source *source,
                            void *arg)
{
    (void)s;
    (void)stream;
    (void)source;
    struct hc_probe *probe = arg;
    if (probe == NULL) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    size_t n = probe->scratch.len - probe->h2.sent;
    n = n < size ? n : size;
    memcpy(to, probe->scratch.p + probe->h2.sent, n);
    probe->h2.sent += n;
    if (probe->h2.sent == probe->scratch.len) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return (ssize_t)n;
}

int hc_h2_begin(struct hc_probe *probe, const struct hc_h2_events *events)
{
    nghttp2_session_callbacks *cb;
    if (nghttp2_session_callbacks_new(&cb) != 0) {
        return E_NOMEM;
    }
    nghttp2_session_callbacks_set_on_header_callback(cb, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(cb, on_chunk);
    nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(cb, on_stream_close);
    probe->h2.events = events;
    nghttp2_option *option;
    int rc = nghttp2_option_new(&option);
    if (rc == 0) {
        /* nghttp2 would reset a response that Go accepts, such as one with a Connection header or
         * a repeated Content-Length. The probes validate the fields that they use. */
        nghttp2_option_set_no_http_messaging(option, 1);
        rc = nghttp2_session_client_new2(&probe->h2.session, cb, probe, option);
        nghttp2_option_del(option);
    }
    nghttp2_session_callbacks_del(cb);
    if (rc != 0) {
        probe->h2.session = NULL;
        return E_NOMEM;
    }
    const nghttp2_settings_entry s[] = {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0}};
    return nghttp2_submit_settings(probe->h2.session, NGHTTP2_FLAG_NONE, s, 1) == 0 ? 0 : E_NOMEM;
}

int hc_h2_ask(struct hc_probe *probe, const nghttp2_nv *fields, size_t n)
{
    const nghttp2_data_provider body = {.read_callback = on_send_body};
    const bool has_body = probe->scratch.len > probe->h2.sent;
    probe->h2.stream =
        nghttp2_submit_request(probe->h2.session, NULL, fields, n, has_body ? &body : NULL, NULL);
    return probe->h2.stream < 0 ? E_NOMEM : 0;
}

/* nghttp2 bounds it: one request and answers to control frames. */
int hc_h2_send(struct hc_probe *probe)
{
    for (;;) {
        const uint8_t *data;
        ssize_t n = nghttp2_session_mem_send(probe->h2.session, &data);
        if (n < 0) {
            return E_NOMEM;
        }
        if (n == 0) {
            return 0;
        }
        hc_conn_write(&probe->conn, slice_of((const char *)data, (size_t)n));
    }
}

bool hc_h2_was_refused(const struct hc_probe *probe)
{
    return probe->h2.closed && probe->h2.reset_code == NGHTTP2_REFUSED_STREAM;
}

void hc_h2_end(struct hc_probe *probe)
{
    nghttp2_session_del(probe->h2.session);
    probe->h2.session = NULL;
}

/* nghttp2 copies names and values; its struct only lacks the const. */
nghttp2_nv hc_h2_field(struct slice name, struct slice value)
{
    union {
        const char *in;
        uint8_t *out;
    } n = {.in = name.p}, v = {.in = value.p};
    return (nghttp2_nv){n.out, v.out, name.len, value.len, NGHTTP2_NV_FLAG_NONE};
}
