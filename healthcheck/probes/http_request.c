/* Header order: Host, User-Agent, Content-Length, the definition's, Accept, Connection. Framing
 * headers of the definition are ignored, as net/http does: they are ours to write. */
#include "healthcheck/probes/http_request.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/encoding.h"
#include "healthcheck/probes/probe.h"
#include "healthcheck/probes/result.h"

static bool http_is_token(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        unsigned char c = (unsigned char)s.p[i];
        if (c <= ' ' || c >= 0x7f || strchr("()<>@,;:\\\"/[]?={}", (char)c) != NULL) {
            return false;
        }
    }
    return s.len > 0;
}

static bool is_field_value(struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        unsigned char c = (unsigned char)s.p[i];
        if ((c < ' ' && c != '\t') || c == 0x7f) {
            return false;
        }
    }
    return true;
}

static bool in_list(struct slice name, const char *const *list)
{
    for (; *list != NULL; list++) {
        if (slice_ieq(name, slice_str(*list))) {
            return true;
        }
    }
    return false;
}

/* Written by us, or not at all. */
static bool header_is_ours(struct slice name)
{
    static const char *const ours[] = {
        "host", "user-agent", "content-length", "transfer-encoding", "connection", "trailer", NULL};
    return in_list(name, ours);
}

static bool is_credential(struct slice name)
{
    static const char *const secrets[] = {"authorization", "www-authenticate", "cookie", "cookie2",
                                          NULL};
    return in_list(name, secrets);
}

/* The first value of @name in the definition that is not empty; empty when there is none. */
static struct slice header_of(const struct reg_probe *def, const char *name)
{
    struct rd it = reg_list_iter(def->header);
    struct slice key;
    struct slice value;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        if (value.len > 0 && slice_ieq(key, slice_str(name))) {
            return value;
        }
    }
    return slice_of(NULL, 0);
}

static void add_header(struct buf *out, const char *name, struct slice value)
{
    buf_add_str(out, name);
    buf_add_str(out, ": ");
    buf_add_slice(out, value);
    buf_add_str(out, "\r\n");
}

/* Appends the host and port as written, without the IPv6 zone, which is local to this machine. */
static void add_authority(struct buf *out, const struct url *url)
{
    struct slice rest = url->hostport;
    if (url->zone.p != NULL) {
        buf_add(out, rest.p, 1 + url->host.len);
        rest = slice_from(rest, (size_t)(url->zone.p - rest.p) + url->zone.len);
    }
    buf_add_slice(out, rest);
}

static void add_basic_auth(struct buf *out, const char *name, struct slice userinfo)
{
    struct buf plain = BUF_INIT;
    percent_decode(&plain, userinfo);
    if (memchr(userinfo.p, ':', userinfo.len) == NULL) {
        buf_add_char(&plain, ':');
    }
    buf_add_str(out, name);
    buf_add_str(out, ": Basic ");
    base64_add(out, buf_slice(&plain));
    out->failed = out->failed || plain.failed;
    buf_add_str(out, "\r\n");
    buf_fini(&plain);
}

static int add_own_headers(struct buf *out, const struct hc_http_request *request, struct errmsg *e)
{
    struct rd it = reg_list_iter(request->def->header);
    struct slice key;
    struct slice value;
    while (reg_list_next(&it, &key) && reg_list_next(&it, &value)) {
        int shown = (int)(key.len < 100 ? key.len : 100);
        if (!http_is_token(key)) {
            return err_set(e, E_INVAL, "net/http: invalid header field name \"%.*s\"", shown,
                           key.p);
        }
        if (!is_field_value(value)) {
            return err_set(e, E_INVAL, "net/http: invalid header field value for \"%.*s\"", shown,
                           key.p);
        }
        bool empty_accept = value.len == 0 && slice_ieq(key, SLICE_LIT("accept"));
        if (header_is_ours(key) || empty_accept || (!request->same_site && is_credential(key))) {
            continue;
        }
        buf_add_slice(out, key);
        add_header(out, "", value);
    }
    return 0;
}

int hc_http_request(struct buf *out, const struct hc_http_request *request, struct errmsg *e)
{
    if (!http_is_token(request->method)) {
        return err_set(e, E_INVAL, "net/http: invalid method \"%.*s\"",
                       (int)(request->method.len < 100 ? request->method.len : 100),
                       request->method.p);
    }
    buf_add_slice(out, request->method);
    buf_add_char(out, ' ');
    if (request->proxy != NULL) { /* RFC 9112 3.2.2 */
        buf_add_str(out, "http://");
        add_authority(out, request->url);
    }
    url_target(out, request->url);
    buf_add_str(out, " HTTP/1.1\r\n");

    struct slice host = request->own_host ? header_of(request->def, "host") : slice_of(NULL, 0);
    struct slice agent = header_of(request->def, "user-agent");
    if (!is_field_value(host)) {
        return err_set(e, E_INVAL, "http: invalid Host header");
    }
    if (!is_field_value(agent)) {
        return err_set(e, E_INVAL, "net/http: invalid header field value for \"User-Agent\"");
    }
    buf_add_str(out, "Host: ");
    if (host.len > 0) {
        buf_add_slice(out, host);
    } else {
        add_authority(out, request->url);
    }
    buf_add_str(out, "\r\n");
    add_header(out, "User-Agent", agent.len > 0 ? agent : SLICE_LIT(HC_USER_AGENT));
    struct slice body = request->with_body ? request->def->body : slice_of(NULL, 0);
    if (body.len > 0 || slice_is(request->method, "POST") || slice_is(request->method, "PUT") ||
        slice_is(request->method, "PATCH")) {
        buf_printf(out, "Content-Length: %zu\r\n", body.len);
    }
    int rc = add_own_headers(out, request, e);
    if (rc != 0) {
        return rc;
    }
    if (header_of(request->def, "accept").len == 0) {
        buf_add_str(out, "Accept: text/plain, text/*, */*\r\n");
    }
    if (request->url->userinfo.len > 0 &&
        (!request->same_site || header_of(request->def, "authorization").len == 0)) {
        add_basic_auth(out, "Authorization", request->url->userinfo);
    }
    if (request->proxy != NULL && request->proxy->userinfo.len > 0) {
        add_basic_auth(out, "Proxy-Authorization", request->proxy->userinfo);
    }
    buf_add_str(out, request->keep ? "\r\n" : "Connection: close\r\n\r\n");
    buf_add_slice(out, body);
    return buf_ok(out) ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

bool hc_http_wants_close(const struct reg_probe *def)
{
    return slice_ieq(header_of(def, "connection"), SLICE_LIT("close"));
}

void hc_http_connect(struct buf *out, const struct url *url, const struct url *proxy)
{
    struct buf to = BUF_INIT;
    buf_printf(&to, url->ipv6 ? "[%.*s]:%u" : "%.*s:%u", (int)url->host.len, url->host.p,
               (unsigned)url->port);
    buf_add_str(out, "CONNECT ");
    buf_add_slice(out, buf_slice(&to));
    buf_add_str(out, " HTTP/1.1\r\n");
    add_header(out, "Host", buf_slice(&to));
    add_header(out, "User-Agent", SLICE_LIT(HC_USER_AGENT));
    if (proxy->userinfo.len > 0) {
        add_basic_auth(out, "Proxy-Authorization", proxy->userinfo);
    }
    buf_add_str(out, "\r\n");
    out->failed = out->failed || to.failed;
    buf_fini(&to);
}

int hc_http_connected(struct slice head, struct errmsg *e)
{
    char line[160];
    char code[4] = "";
    char reason[128] = "";
    const char *end = head.len == 0 ? NULL : memmem(head.p, head.len, "\r\n\r\n", 4);
    (void)snprintf(line, sizeof line, "%.*s", end == NULL ? 0 : (int)(end - head.p), head.p);
    int n = sscanf(line, "HTTP/1.%*1[01] %3[0-9] %127[^\r\n]", code, reason);
    if (code[0] == '2') { /* RFC 9110 9.3.6 */
        return 0;
    }
    (void)err_set(e, E_PROTO, "%s", n == 2 ? reason : "malformed HTTP response");
    return end == NULL ? E_AGAIN : E_PROTO;
}

bool hc_http_is_redirect(unsigned status)
{
    return (status >= 301 && status <= 303) || status == 307 || status == 308;
}

struct slice hc_http_redirect(int status, struct slice method, bool *with_body)
{
    if (status == 307 || status == 308) {
        return method;
    }
    *with_body = false;
    return slice_is(method, "HEAD") ? method : SLICE_LIT("GET");
}

bool hc_http_same_site(struct slice a, struct slice b)
{
    if (b.len > a.len) {
        struct slice end = slice_of(b.p + (b.len - a.len), a.len);
        return a.len > 0 && b.p[b.len - a.len - 1] == '.' && slice_ieq(a, end);
    }
    return slice_ieq(a, b);
}

void hc_http_error(struct buf *out, struct slice method, struct slice url, const char *cause)
{
    for (size_t i = 0; i < method.len; i++) { /* "Get", "Post" */
        buf_add_char(out, i == 0 ? method.p[i] : slice_lower(method.p[i]));
    }
    struct buf shown = BUF_INIT;
    url_show(&shown, url);
    buf_add_char(out, ' ');
    hc_text_quote(out, buf_slice(&shown));
    out->failed = out->failed || shown.failed;
    buf_fini(&shown);
    buf_add_str(out, ": ");
    buf_add_str(out, cause);
}
