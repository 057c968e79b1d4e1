/* gRPC's health protocol, and HTTP/2 PING, both over nghttp2: prior knowledge in the clear, ALPN
 * "h2" with TLS. After Consul's CheckGRPC and CheckH2PING; the error texts are grpc-go's.
 *
 * nghttp2's callbacks only note what they see. What to do about it is decided behind
 * nghttp2_session_mem_recv(), since a session must not be deleted inside its own call. */
#include <stdio.h>
#include <string.h>

#include "base/encoding.h"
#include "base/list.h"
#include "healthcheck/probes/grpc.h"
#include "healthcheck/probes/h2_session.h"
#include "healthcheck/probes/probe_conn.h"

/* ---- how it ends ---- */

/* "rpc error: code = Unavailable desc = ..." as the output, critical. */
static void grpc_fail(struct hc_probe *probe, int code, struct slice desc)
{
    const char *name = hc_grpc_code_text(code);
    hc_probe_note(probe, "%.*s", (int)desc.len, desc.len == 0 ? "" : desc.p);
    buf_reset(&probe->output);
    if (name != NULL) {
        buf_printf(&probe->output, "rpc error: code = %s desc = ", name);
    } else {
        buf_printf(&probe->output, "rpc error: code = Code(%d) desc = ", code);
    }
    buf_add_slice(&probe->output, desc);
    hc_probe_finish(probe, REG_CRITICAL);
}

enum { GRPC_UNKNOWN = 2, GRPC_DEADLINE = 4, GRPC_INTERNAL = 13, GRPC_UNAVAILABLE = 14 };

/* grpc-go's http2client: which code an HTTP status stands for. */
static int grpc_code_of_http(int status)
{
    switch (status) {
        case 400:
            return GRPC_INTERNAL;
        case 401:
            return 16;
        case 403:
            return 7;
        case 404:
            return 12;
        case 429:
        case 502:
        case 503:
        case 504:
            return GRPC_UNAVAILABLE;
        default:
            return GRPC_UNKNOWN;
    }
}

static void h2_resend(struct hc_conn *c)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    hc_h2_end(probe);
    buf_reset(&probe->text_url);
    buf_reset(&probe->text);
    buf_reset(&probe->reason);
    buf_reset(&probe->scratch);
    probe->kind->start(probe);
}

static void grpc_result(struct hc_probe *probe)
{
    const struct hc_h2 *h2 = &probe->h2;
    char text[160];
    int status;
    if (h2->http_status == 0 && hc_h2_was_refused(probe) && hc_probe_retry(probe, h2_resend)) {
        return;
    }
    if (h2->http_status != 200 && h2->http_status != 0) {
        int n = snprintf(text, sizeof text, "unexpected HTTP status code received from server: %d",
                         h2->http_status);
        grpc_fail(probe, grpc_code_of_http(h2->http_status), slice_of(text, (size_t)n));
    } else if (h2->http_status == 0 && h2->grpc_status >= 0) {
        grpc_fail(probe, GRPC_INTERNAL, SLICE_LIT("malformed header: missing HTTP status"));
    } else if (h2->grpc_status > 0) {
        hc_probe_note(probe, "gRPC status %d", h2->grpc_status); /* the rest is the server's text */
        grpc_fail(probe, h2->grpc_status, buf_slice(&probe->text));
    } else if (h2->grpc_status < 0) {
        int n = snprintf(text, sizeof text, "stream terminated by RST_STREAM with error code: %s",
                         nghttp2_http2_strerror(h2->reset_code));
        grpc_fail(
            probe, h2->reset_code == NGHTTP2_REFUSED_STREAM ? GRPC_UNAVAILABLE : GRPC_INTERNAL,
            h2->reset_code != 0 ? slice_of(text, (size_t)n)
                                : SLICE_LIT("server closed the stream without sending trailers"));
    } else if (hc_grpc_response(buf_slice(&probe->reason), &status) != 0) {
        grpc_fail(probe, GRPC_INTERNAL, SLICE_LIT("malformed health response"));
    } else if (status == HC_SERVING) {
        hc_probe_note(probe, "serving");
        buf_add_str(&probe->output, "gRPC check ");
        url_show(&probe->output, probe->def->target);
        buf_add_str(&probe->output, ": success");
        hc_probe_keep_connection(probe);
        hc_probe_finish(probe, REG_PASSING);
    } else {
        const char *name = hc_grpc_serving_text(status);
        hc_probe_note(probe, "serving status %d", status);
        buf_add_str(&probe->output, "gRPC ");
        url_show(&probe->output, probe->def->target);
        buf_add_str(&probe->output, " serving status: ");
        if (name != NULL) {
            buf_add_str(&probe->output, name);
        } else {
            buf_add_i64(&probe->output, status);
        }
        hc_probe_finish(probe, REG_CRITICAL);
    }
}

static void h2_ping_failed(struct hc_probe *probe, const char *why)
{
    buf_reset(&probe->output);
    hc_probe_note(probe, "%s", why);
    buf_printf(&probe->output, "HTTP2 ping failed: %s", why);
    hc_probe_finish(probe, REG_CRITICAL);
}

static void h2_session_failed(struct hc_probe *probe, const char *why)
{
    if (probe->h2.ping_only) {
        h2_ping_failed(probe, why);
    } else {
        char text[ERRMSG_SIZE + 64];
        int n = snprintf(text, sizeof text, "error reading from server: %s", why);
        grpc_fail(probe, GRPC_UNAVAILABLE, slice_of(text, (size_t)n < sizeof text ? (size_t)n : 0));
    }
}

/* ---- what comes ---- */

static int small_number(struct slice s)
{
    return s.len > 5 ? GRPC_UNKNOWN : (int)slice_to_u64_or(s, INT32_MAX, GRPC_UNKNOWN);
}

static void grpc_take_field(struct hc_probe *probe, struct slice name, struct slice value)
{
    if (slice_is(name, ":status")) {
        probe->h2.http_status = small_number(value);
    } else if (slice_is(name, "grpc-status")) {
        probe->h2.grpc_status = small_number(value);
    } else if (slice_is(name, "grpc-message") &&
               probe->text.len == 0) { /* one byte can repeat it */
        size_t shown = value.len < HC_GRPC_RESPONSE_MAX ? value.len : HC_GRPC_RESPONSE_MAX;
        percent_decode(&probe->text, slice_of(value.p, shown));
    }
}

static bool grpc_take_part(struct hc_probe *probe, struct slice bytes)
{
    if (bytes.len > HC_GRPC_RESPONSE_MAX - probe->reason.len) {
        return false;
    }
    buf_add_slice(&probe->reason, bytes);
    return true;
}

static const struct hc_h2_events grpc_events = {.field = grpc_take_field, .part = grpc_take_part};

/* ---- the request ---- */

static nghttp2_nv h2_header(const char *name, struct slice value)
{
    return hc_h2_field(slice_str(name), value);
}

static int grpc_submit_check(struct hc_probe *probe)
{
    char left[32];
    uint64_t now = hc_loop_now();
    uint64_t ms = probe->deadline_ns > now ? (probe->deadline_ns - now) / 1000000 + 1 : 1;
    /* At most eight digits are allowed (gRPC over HTTP/2, "Timeout"). */
    int n =
        snprintf(left, sizeof left, "%llum", (unsigned long long)(ms < 99999999 ? ms : 99999999));
    const nghttp2_nv nv[] = {
        h2_header(":method", SLICE_LIT("POST")),
        h2_header(":scheme", probe->def->use_tls ? SLICE_LIT("https") : SLICE_LIT("http")),
        h2_header(":path", SLICE_LIT("/grpc.health.v1.Health/Check")),
        h2_header(":authority", buf_slice(&probe->text_url)),
        h2_header("content-type", SLICE_LIT("application/grpc")),
        h2_header("user-agent", SLICE_LIT(HC_USER_AGENT)),
        h2_header("te", SLICE_LIT("trailers")),
        h2_header("grpc-timeout", slice_of(left, (size_t)n)),
    };
    hc_grpc_request(&probe->scratch, probe->h2.service);
    if (!buf_ok(&probe->scratch) || !buf_ok(&probe->text_url)) {
        return E_NOMEM;
    }
    return hc_h2_ask(probe, nv, sizeof nv / sizeof nv[0]);
}

static void on_open(struct hc_conn *c)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    /* ALPN is offered but not required: a proxy that only terminates TLS often selects nothing. */
    int rc = hc_h2_begin(probe, &grpc_events);
    if (rc == 0 && probe->h2.ping_only) {
        rc = nghttp2_submit_ping(probe->h2.session, NGHTTP2_FLAG_NONE, NULL) == 0 ? 0 : E_NOMEM;
    } else if (rc == 0) {
        rc = grpc_submit_check(probe);
    }
    if (rc == 0) {
        rc = hc_h2_send(probe);
    }
    if (rc != 0) {
        h2_session_failed(probe, err_text(rc));
    }
}

static void on_data(struct hc_conn *c, struct slice data)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    struct hc_h2 *h2 = &probe->h2;
    ssize_t n = nghttp2_session_mem_recv(h2->session, (const uint8_t *)data.p, data.len);
    if (h2->ping_only && h2->pong) {
        hc_probe_note(probe, "ping acknowledged");
        buf_add_str(&probe->output, "HTTP2 ping was successful");
        hc_probe_keep_connection(probe);
        hc_probe_finish(probe, REG_PASSING);
    } else if (!h2->ping_only && h2->closed) {
        grpc_result(probe);
    } else if (n < 0) {
        h2_session_failed(probe, nghttp2_strerror((int)n));
    } else if (hc_h2_send(probe) != 0) {
        h2_session_failed(probe, err_text(E_NOMEM));
    } else if (h2->closed) {
        grpc_result(probe);
    } else if (!nghttp2_session_want_read(h2->session) &&
               !(h2->ping_only && hc_probe_retry(probe, h2_resend))) {
        h2_session_failed(probe, "http2: the connection was closed by GOAWAY");
    }
}

static void h2_dial_failed(struct hc_probe *probe, int status)
{
    const char *why = probe->conn.error.text;
    hc_probe_note(probe, "%s", why);
    if (probe->h2.ping_only) {
        buf_add_str(&probe->output, "Failed to dial to ");
        url_show(&probe->output, probe->def->target);
        buf_printf(&probe->output, ": %s", why);
        hc_probe_finish(probe, REG_CRITICAL);
        return;
    }
    bool tls = status == E_PROTO || status == E_DENIED;
    struct buf desc = BUF_INIT;
    buf_printf(&desc, "connection error: desc = \"transport: %s: %s\"",
               tls ? "authentication handshake failed" : "Error while dialing", why);
    grpc_fail(probe, GRPC_UNAVAILABLE, buf_slice(&desc));
    buf_fini(&desc);
}

static void on_end(struct hc_conn *c, int status)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    if (status == E_TIMEOUT && probe->h2.ping_only) {
        h2_ping_failed(probe, "context deadline exceeded");
    } else if (status == E_TIMEOUT) {
        grpc_fail(probe, GRPC_DEADLINE, SLICE_LIT("context deadline exceeded"));
    } else if (probe->h2.session == NULL) {
        h2_dial_failed(probe, status);
    } else {
        h2_session_failed(probe, c->error.text);
    }
}

/* Writes the :authority to probe->text_url, by the rules of initAuthority() in grpc-go. Proxies
 * route by this value. */
static void grpc_set_authority(struct hc_probe *probe, struct slice target)
{
    struct buf *authority = &probe->text_url;
    if (probe->def->use_tls && probe->def->tls_server_name.len > 0) {
        buf_add_slice(authority, probe->def->tls_server_name);
        return;
    }
    if (target.p[0] == ':') {
        buf_add_str(authority, "localhost");
    }
    for (size_t i = 0; i < target.len; i++) {
        if (target.p[i] == '%') { /* begins an IPv6 zone */
            buf_add_str(authority, "%25");
        } else {
            buf_add_char(authority, target.p[i]);
        }
    }
}

/* Connect to host:port in @target; errors become the output. */
static void h2_connect(struct hc_probe *probe, struct slice target)
{
    struct hc_conn_options options = {
        .use_tls = probe->def->use_tls,
        .tls = {.skip_verify = probe->def->tls_skip_verify,
                .name = probe->def->tls_server_name,
                .alpn = "h2"},
        .deadline_ns = probe->deadline_ns,
    };
    if (url_hostport_split(target, &options.host, &options.port, &probe->conn.error) != 0) {
        err_prefix(&probe->conn.error, "dial tcp");
        hc_probe_note(probe, "not a valid host:port");
        h2_dial_failed(probe, E_INVAL);
        return;
    }
    options.zone = url_zone_split(&options.host);
    if (options.tls.name.len == 0) { /* an empty name would match every certificate */
        options.tls.name = options.host.len > 0 ? options.host : SLICE_LIT("localhost");
    }
    grpc_set_authority(probe, target);
    static const struct hc_protocol protocol = {
        .on_open = on_open, .on_data = on_data, .on_end = on_end, .sends_request = true};
    hc_probe_connect(probe, &protocol, &options);
}

static void grpc_start(struct hc_probe *probe)
{
    probe->h2 = (struct hc_h2){.grpc_status = -1};
    struct slice target = probe->def->target;
    const char *slash = target.len == 0 ? NULL : memchr(target.p, '/', target.len);
    if (slash != NULL) {
        size_t n = (size_t)(slash - target.p);
        probe->h2.service = slice_of(slash + 1, target.len - n - 1);
        target.len = n;
    }
    h2_connect(probe, target);
}

static void ping_start(struct hc_probe *probe)
{
    probe->h2 = (struct hc_h2){.grpc_status = -1, .ping_only = true};
    h2_connect(probe, probe->def->target);
}

const struct hc_probe_kind hc_probe_grpc = {.start = grpc_start, .release = hc_h2_end};
const struct hc_probe_kind hc_probe_h2ping = {.start = ping_start, .release = hc_h2_end};
