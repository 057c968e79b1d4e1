/* HTTP checks: send one request, follow redirects, keep the tail of the body. After Consul's
 * CheckHTTP over Go's net/http, whose error texts appear in the output of checks.
 *
 *     http_start ─► http_send_request ─► on_open ─► on_data ... ─► http_decide ─► http_finish
 *                          ▲                                            │
 *                          └─ on_conn_closed ◄─ http_follow_redirect ◄──┘
 *
 * Every probe opens a new connection. Only that shows that the target still accepts connections,
 * that its name resolves and that its certificate is valid.
 *
 * http_head.c parses the headers, and http_response.h only finds the end of the body.
 * The reader's callback only notes what it sees. Connections are closed and opened after
 * http_response_feed() has returned, never inside it. Once the headers are complete, the status
 * code decides, however the body ends. Before that, every end of the connection is an error.
 *
 * Behind TLS the target chooses the protocol; http2.c speaks the other one. */
#include <stdio.h>

#include "base/list.h"
#include "healthcheck/probes/h2_session.h"
#include "healthcheck/probes/http2.h"
#include "healthcheck/probes/http_body.h"
#include "healthcheck/probes/http_head.h"
#include "healthcheck/probes/http_request.h"
#include "healthcheck/probes/probe_conn.h"

static void http_send_request(struct hc_probe *probe);

/* `Get "url": cause` as the output, critical. */
static void http_fail(struct hc_probe *probe, const char *cause)
{
    hc_probe_note(probe, "%s", cause);
    buf_reset(&probe->output);
    hc_http_error(&probe->output, probe->http.method, buf_slice(&probe->text_url), cause);
    hc_probe_finish(probe, REG_CRITICAL);
}

/* The response is complete: its status code is the result. */
static void http_finish(struct hc_probe *probe)
{
    const struct hc_http *http = &probe->http;
    const unsigned code = http->status;
    hc_probe_note(probe, "HTTP status %u", code);
    buf_add_str(&probe->output, "HTTP ");
    buf_add_slice(&probe->output,
                  probe->def->method.len > 0 ? probe->def->method : SLICE_LIT("GET"));
    buf_add_char(&probe->output, ' ');
    url_show(&probe->output, probe->def->target);
    buf_printf(&probe->output, ": %u ", code);
    buf_add_slice(&probe->output, buf_slice(&probe->reason));
    buf_add_str(&probe->output, " Output: ");
    hc_tail_write(&probe->tail, &probe->output);
    const enum reg_status status = code >= 200 && code <= 299 ? REG_PASSING
                                   : code == 429              ? REG_WARNING
                                                              : REG_CRITICAL;
    if (status != REG_CRITICAL &&
        (probe->h2.session == NULL ? http->kept : http->keep && probe->h2.closed)) {
        hc_probe_keep_connection(probe);
    }
    hc_probe_finish(probe, status);
}

/* ---- the response ---- */

static int http_on_body(struct http_response *reader, struct slice piece)
{
    struct hc_probe *probe = container_of(reader, struct hc_probe, http.reader);
    return hc_http_body_add(probe, piece) ? 0 : E_TOOBIG;
}

/* Prepares the reader for the body. It would reject some heads that a probe accepts, so it receives
 * a minimal one with the same framing. */
static void http_begin_body(struct hc_http *http, const struct hc_http_head *head)
{
    static const struct http_response_type type = {.body = http_on_body};
    const bool empty = head->status < 200 || head->status == 204 || head->status == 304 ||
                       slice_is(http->method, "HEAD"); /* RFC 9110 6.4.1 */
    char text[80];
    int n;
    if (empty || head->framing == HC_HTTP_LENGTH) {
        n = snprintf(text, sizeof text, "HTTP/1.1 200 OK\r\nContent-Length: %llu\r\n\r\n",
                     empty ? 0 : (unsigned long long)head->length);
    } else {
        n = snprintf(text, sizeof text, "HTTP/1.1 200 OK\r\n%s\r\n",
                     head->framing == HC_HTTP_CHUNKED ? "Transfer-Encoding: chunked\r\n" : "");
    }
    http->reusable = http->keep && head->keep_alive && head->status >= 200;
    struct slice bytes = slice_of(text, (size_t)n);
    http_response_init(&http->reader, &type);
    (void)http_response_feed(&http->reader, &bytes); /* it is valid */
}

/* Consumes *@data up to the body of the final response, skipping informational responses.
 * Returns 0, E_AGAIN, E_PROTO, E_TOOBIG or E_NOMEM. */
static int http_read_head(struct hc_probe *probe, struct slice *data)
{
    struct hc_http *http = &probe->http;
    struct hc_http_head head;
    for (;;) { /* each iteration consumes one response, within HC_HTTP_HEAD_MAX */
        const size_t before = data->len;
        int rc = hc_http_head_collect(&probe->scratch, data);
        http->head_bytes += before - data->len;
        if (http->head_bytes > HC_HTTP_HEAD_MAX) {
            return E_TOOBIG;
        }
        rc = rc == 0 ? hc_http_head_parse(&probe->scratch, &head) : rc;
        if (rc != 0) {
            return rc;
        }
        if (head.status / 100 != 1 || head.status == 101) {
            break;
        }
        buf_reset(&probe->scratch);
    }
    buf_add(&probe->reason, head.reason.p,
            head.reason.len < HC_HTTP_REASON_MAX ? head.reason.len : HC_HTTP_REASON_MAX);
    buf_add_slice(&probe->text, head.location);
    http->status = head.status;
    http->gzip = head.gzip;
    http->headers_done = true;
    http_begin_body(http, &head);
    /* Only a close ends this body, but the target may be waiting for another request. */
    if (http->reusable && head.framing == HC_HTTP_UNTIL_CLOSE && !http->reader.complete) {
        hc_conn_end_output(&probe->conn);
    }
    return 0;
}

/* ---- redirects ---- */

static bool http_wants_redirect(const struct hc_probe *probe)
{
    const struct hc_http *http = &probe->http;
    return http->headers_done && !probe->def->disable_redirects && probe->text.len > 0 &&
           hc_http_is_redirect(http->status);
}

static void on_conn_closed(struct hc_conn *c)
{
    http_send_request(container_of(c, struct hc_probe, conn));
}

/* Close the connection, then send the next request to where Location points. */
static void http_follow_redirect(struct hc_probe *probe)
{
    struct hc_http *http = &probe->http;
    struct slice location = buf_slice(&probe->text);
    /* Go keeps the Host header of the definition unless Location has a scheme. */
    bool absolute = url_has_host(location) && !slice_starts(location, SLICE_LIT("//"));
    buf_reset(&probe->scratch);
    url_resolve(&probe->scratch, &http->url, location);
    struct url to;
    struct errmsg e;
    if (!buf_ok(&probe->scratch)) {
        http_fail(probe, err_text(E_NOMEM));
        return;
    }
    int rc = url_parse(buf_slice(&probe->scratch), &to, &e);
    struct url first;
    if (rc == 0 && url_parse(probe->def->target, &first, NULL) == 0) {
        http->same_site = http->same_site && hc_http_same_site(first.host, to.host);
    }
    http->own_host = http->own_host && !absolute;
    http->method = hc_http_redirect((int)http->status, http->method, &http->with_body);
    struct buf t = probe->text_url;
    probe->text_url = probe->scratch;
    probe->scratch = t;
    if (rc != 0) {
        hc_probe_note(probe, "redirected to an invalid URL");
        http_fail(probe, e.text);
    } else if (http->redirects == HC_HTTP_REDIRECTS_MAX) {
        http_fail(probe, "stopped after 10 redirects");
    } else {
        http->redirects++;
        hc_conn_close(&probe->conn, on_conn_closed);
    }
}

/* ---- the connection ---- */

static void on_open(struct hc_conn *c)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    probe->http.at_proxy = false;
    if (!hc_conn_is_h2(c)) {
        hc_conn_write(c, buf_slice(&probe->scratch));
        buf_reset(&probe->scratch);
    } else if (hc_http2_ask(probe) != 0) {
        http_fail(probe, err_text(E_NOMEM));
    }
}

/* The headers, or all of the response, have come: follow a redirect, report, or wait for more. */
static void http_decide(struct hc_probe *probe)
{
    if (http_wants_redirect(probe)) {
        http_follow_redirect(probe);
    } else if (probe->http.complete) {
        http_finish(probe);
    }
}

/* Why what has come of the response is not good. */
static const char *http_fault(const struct hc_http *http, struct slice data)
{
    if (!http->url.tls && data.len > 2 && data.p[0] == 0x15 && data.p[1] == 3) {
        return "net/http: HTTP/1.x transport connection broken: malformed HTTP response: "
               "the server speaks TLS";
    }
    return "net/http: HTTP/1.x transport connection broken: malformed HTTP response";
}

static void on_data_h2(struct hc_probe *probe, struct slice data)
{
    struct errmsg e;
    if (hc_http2_take(probe, data, &e) == 0) {
        http_decide(probe);
    } else if (probe->http.headers_done) { /* the body is as long as it got */
        probe->http.complete = true;
        http_decide(probe);
    } else if (!hc_h2_was_refused(probe) || !hc_probe_retry(probe, on_conn_closed)) {
        http_fail(probe, e.text);
    }
}

static void on_data(struct hc_conn *c, struct slice data)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    struct hc_http *http = &probe->http;
    if (probe->h2.session != NULL) {
        on_data_h2(probe, data);
        return;
    }
    const int rc = http->headers_done ? 0 : http_read_head(probe, &data);
    if (rc == E_TOOBIG) {
        http_fail(probe, "net/http: server response headers exceeded 262144 bytes; aborted");
    } else if (rc == E_PROTO) {
        http_fail(probe, http_fault(http, buf_slice(&probe->scratch)));
    } else if (rc == E_NOMEM) {
        http_fail(probe, err_text(E_NOMEM));
    }
    if (rc != 0) {
        return;
    }
    /* The output of a malformed or oversized body is its valid part. */
    const bool failed =
        !http->reader.complete && data.len > 0 && http_response_feed(&http->reader, &data) != 0;
    http->complete = failed || http->reader.complete;
    /* Bytes behind the response would pass for the next one. */
    http->kept = http->reusable && http->reader.complete && data.len == 0;
    http_decide(probe);
}

static void on_end(struct hc_conn *c, int status)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    struct hc_http *http = &probe->http;
    if (http->headers_done) { /* the body is as long as it got */
        http->complete = true;
        probe->cause = HC_CAUSE_TARGET;
        probe->refused = false;
        http_decide(probe);
    } else if (status == E_TIMEOUT) {
        probe->cause = HC_CAUSE_UNREACHED;
        http_fail(probe,
                  "context deadline exceeded (Client.Timeout exceeded while awaiting headers)");
    } else {
        if (http->at_proxy && status == E_CONN) {
            probe->cause = HC_CAUSE_UNREACHED;
            err_prefix(&c->error, "proxyconnect tcp");
        }
        http_fail(probe, c->error.text);
    }
}

static void http_release(struct hc_probe *probe)
{
    hc_h2_end(probe);
    hc_http_body_reset(probe);
}

/* Everything that belongs to one response, for the next. */
static void http_reset_response(struct hc_probe *probe)
{
    struct hc_http *http = &probe->http;
    http_release(probe);
    http->status = 0;
    http->headers_done = false;
    http->complete = false;
    http->has_location = false;
    http->head_bytes = 0;
    http->kept = false;
    buf_reset(&probe->reason);
    buf_reset(&probe->text);
    hc_tail_reset(&probe->tail, probe->output_max);
}

/* Connect to where probe->text_url says, or to the proxy for it, and send the request. */
static void http_send_request(struct hc_probe *probe)
{
    struct hc_http *http = &probe->http;
    struct errmsg e;
    int rc = url_parse(buf_slice(&probe->text_url), &http->url, &e);
    if (rc != 0) {
        hc_probe_note(probe, "not a valid URL");
        http_fail(probe, e.text);
        return;
    }
    const struct proxy *proxy = proxy_of(&probe->loop->proxies, &http->url);
    if (proxy != NULL && proxy->error.text[0] != '\0') {
        probe->cause = HC_CAUSE_UNREACHED;
        hc_probe_note(probe, "invalid proxy address");
        http_fail(probe, proxy->error.text);
        return;
    }
    /* The connection to a proxy stays open when the target stops. */
    http->keep = probe->keeps_connection && proxy == NULL && !hc_http_wants_close(probe->def);
    const struct url *via = proxy == NULL ? &http->url : &proxy->url;
    const struct hc_http_request request = {
        .method = http->method,
        .url = &http->url,
        .def = probe->def,
        .with_body = http->with_body,
        .own_host = http->own_host,
        .same_site = http->same_site,
        .keep = http->keep,
        .proxy = proxy == NULL || http->url.tls ? NULL : via,
    };
    buf_reset(&probe->scratch);
    rc = hc_http_request(&probe->scratch, &request, &e);
    if (rc != 0) {
        hc_probe_note(probe, "the check definition does not produce a valid request");
        http_fail(probe, e.text);
        return;
    }
    http_reset_response(probe);
    http->at_proxy = proxy != NULL;
    struct buf tunnel = BUF_INIT;
    if (proxy != NULL && http->url.tls) {
        hc_http_connect(&tunnel, &http->url, via);
    }
    if (!buf_ok(&tunnel)) {
        buf_fini(&tunnel);
        http_fail(probe, err_text(E_NOMEM));
        return;
    }
    const struct slice name = http->url.host.len > 0 ? http->url.host : SLICE_LIT("localhost");
    const struct hc_conn_options options = {
        .host = via->host,
        .zone = via->zone,
        .port = via->port,
        .use_tls = http->url.tls,
        .tls = {.name = probe->def->tls_server_name.len > 0 ? probe->def->tls_server_name : name,
                .skip_verify = probe->def->tls_skip_verify,
                .alpn = "http/1.1,h2"},
        .deadline_ns = probe->deadline_ns,
        .tunnel = buf_slice(&tunnel),
    };
    static const struct hc_protocol protocol = {
        .on_open = on_open, .on_data = on_data, .on_end = on_end, .sends_request = true};
    hc_probe_connect(probe, &protocol, &options);
    buf_fini(&tunnel);
}

static void http_start(struct hc_probe *probe)
{
    probe->http = (struct hc_http){
        .method = probe->def->method.len > 0 ? probe->def->method : SLICE_LIT("GET"),
        .with_body = true,
        .own_host = true,
        .same_site = true,
    };
    buf_add_slice(&probe->text_url, probe->def->target);
    http_send_request(probe);
}

const struct hc_probe_kind hc_probe_http = {.start = http_start, .release = http_release};
