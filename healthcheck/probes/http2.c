/* The lines of the HTTP/1.1 request become header fields: names in lower case, without what is
 * about the connection (RFC 9113 8.2.2). */
#include "healthcheck/probes/http2.h"

#include <string.h>

#include "healthcheck/probes/h2_session.h"
#include "healthcheck/probes/http_body.h"
#include "healthcheck/probes/http_head.h"

/* ---- the request ---- */

static bool is_about_connection(struct slice name)
{
    static const char *const names[] = {"connection", "proxy-connection",  "keep-alive",
                                        "te",         "transfer-encoding", "upgrade"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (slice_is(name, names[i])) {
            return true;
        }
    }
    return false;
}

/* Cut what stands before @end from *@rest, and @end with it. */
static struct slice http2_cut(struct slice *rest, const char *end)
{
    const char *at = memmem(rest->p, rest->len, end, strlen(end));
    const size_t n = at == NULL ? rest->len : (size_t)(at - rest->p);
    const size_t used = at == NULL ? n : n + strlen(end);
    const struct slice part = slice_of(rest->p, n);
    *rest = slice_of(rest->p + used, rest->len - used);
    return part;
}

static void http2_add_field(struct buf *fields, const char *name, struct slice value)
{
    const nghttp2_nv field = hc_h2_field(slice_str(name), value);
    buf_add(fields, &field, sizeof field);
}

/* The fields of the request in @head, whose names are changed to lower case where they stand. */
static void http2_add_fields(struct buf *fields, struct slice head)
{
    const struct slice method = http2_cut(&head, " ");
    const struct slice path = http2_cut(&head, " ");
    (void)http2_cut(&head, "\r\n");
    (void)http2_cut(&head, ": ");
    const struct slice host = http2_cut(&head, "\r\n"); /* it stands first */
    http2_add_field(fields, ":method", method);
    http2_add_field(fields, ":scheme", SLICE_LIT("https"));
    http2_add_field(fields, ":authority", host);
    http2_add_field(fields, ":path", path);
    while (head.len > 0) {
        const struct slice name = http2_cut(&head, ": ");
        const struct slice value = http2_cut(&head, "\r\n");
        if (!is_about_connection(name)) {
            const nghttp2_nv field = hc_h2_field(name, value);
            buf_add(fields, &field, sizeof field);
        }
    }
}

/* Change the names in the @n bytes of the head at @p, which ends with a line, to lower case. */
static void http2_lower_names(char *p, size_t n)
{
    bool name = false; /* the first line has none */
    for (size_t i = 0; i < n; i++) {
        name = p[i] == '\n' || (name && p[i] != ':');
        p[i] = name ? slice_lower(p[i]) : p[i];
    }
}

/* ---- the response ---- */

static void http2_begin_response(struct hc_probe *probe, struct slice status)
{
    struct hc_http *http = &probe->http;
    http->status = status.len == 3 ? (unsigned)slice_to_u64_or(status, 999, 0) : 0;
    const char *reason = http_status_str((enum http_status)http->status);
    buf_reset(&probe->reason);
    buf_add_str(&probe->reason, reason[0] == '<' ? "" : reason); /* "<unknown>" */
    buf_reset(&probe->text);
    http->has_location = false;
    http->gzip = false;
}

static void http2_take_field(struct hc_probe *probe, struct slice name, struct slice value)
{
    if (probe->http.headers_done) {
        return; /* it stands behind the body */
    }
    if (slice_is(name, ":status")) {
        http2_begin_response(probe, value);
    } else if (slice_is(name, "location") && !probe->http.has_location) {
        probe->http.has_location = true;
        buf_add_slice(&probe->text, value);
    } else if (slice_is(name, "content-encoding")) {
        probe->http.gzip = hc_http_is_gzip(value);
    }
}

static void http2_end_fields(struct hc_probe *probe)
{
    probe->http.headers_done = probe->http.headers_done || probe->http.status >= 200;
}

static bool http2_take_part(struct hc_probe *probe, struct slice bytes)
{
    if (probe->http.headers_done && !probe->http.complete) {
        probe->http.complete = !hc_http_body_add(probe, bytes);
    }
    return true;
}

static const struct hc_h2_events http2_events = {.field = http2_take_field,
                                                 .fields_end = http2_end_fields,
                                                 .part = http2_take_part};

/* ---- both ---- */

int hc_http2_ask(struct hc_probe *probe)
{
    struct buf *request = &probe->scratch;
    const char *end = memmem(request->p, request->len, "\r\n\r\n", 4);
    const size_t head = (size_t)(end - request->p) + 2;
    struct buf fields = BUF_INIT;
    http2_lower_names(request->p, head);
    http2_add_fields(&fields, slice_of(request->p, head));
    probe->h2 = (struct hc_h2){.sent = head + 2};
    int rc = buf_ok(&fields) ? hc_h2_begin(probe, &http2_events) : E_NOMEM;
    if (rc == 0) {
        rc = hc_h2_ask(probe, (const nghttp2_nv *)(const void *)fields.p,
                       fields.len / sizeof(nghttp2_nv));
    }
    buf_fini(&fields);
    return rc == 0 ? hc_h2_send(probe) : rc;
}

int hc_http2_take(struct hc_probe *probe, struct slice data, struct errmsg *e)
{
    const struct hc_h2 *h2 = &probe->h2;
    const ssize_t n = nghttp2_session_mem_recv(h2->session, (const uint8_t *)data.p, data.len);
    if (h2->closed && probe->http.headers_done) {
        probe->http.complete = true; /* the body is as long as it got */
    }
    if (probe->http.complete) {
        return 0;
    }
    if (h2->closed && h2->reset_code == NGHTTP2_NO_ERROR) {
        return err_set(e, E_PROTO, "http2: malformed response from server: no valid status");
    }
    if (h2->closed) {
        return err_set(e, E_PROTO, "stream error: stream ID %d; %s", (int)h2->stream,
                       nghttp2_http2_strerror(h2->reset_code));
    }
    if (n < 0) {
        return err_set(e, E_PROTO, "http2: %s", nghttp2_strerror((int)n));
    }
    if (hc_h2_send(probe) != 0) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    return nghttp2_session_want_read(h2->session) != 0
               ? 0
               : err_set(e, E_PROTO, "http2: server sent GOAWAY and closed the connection");
}
