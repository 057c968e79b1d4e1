/* healthcheck/: HTTP checks against servers on loopback (hc_targets.h). */
#include "tests/unit/healthcheck/hc_targets.h"

static void an_http_answer_decides_by_its_code(void **state)
{
    (void)state;
    static const struct {
        const char *reply;
        enum reg_status status;
        const char *output;
    } rows[] = {
        {"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi", REG_PASSING, "200 OK Output: hi"},
        {"HTTP/1.0 200 OK\r\n\r\nto the end", REG_PASSING, "200 OK Output: to the end"},
        {"HTTP/1.1 204 No Content\r\n\r\n", REG_PASSING, "204 No Content Output: "},
        /* such an answer has no body, whatever is announced */
        {"HTTP/1.1 204 No Content\r\nContent-Length: 3\r\n\r\nabc", REG_PASSING,
         "204 No Content Output: "},
        {"HTTP/1.1 299 \r\nContent-Length: 0\r\n\r\n", REG_PASSING, "299  Output: "},
        {"HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\n\r\n", REG_WARNING,
         "429 Too Many Requests Output: "},
        {"HTTP/1.1 302 Found\r\nContent-Length: 1\r\n\r\nx", REG_CRITICAL, "302 Found Output: x"},
        {"HTTP/1.1 503 Service Unavailable\r\n\r\nno", REG_CRITICAL,
         "503 Service Unavailable Output: no"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
         REG_PASSING, "200 OK Output: abc"},
        {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: "
         "chunked\r\n\r\n1\r\nz\r\n0\r\n\r\n",
         REG_PASSING, "200 OK Output: z"},
        {"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nz", REG_PASSING,
         "200 OK Output: z"},
        /* shorter than announced: what came counts */
        {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", REG_PASSING, "200 OK Output: half"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nabXX", REG_PASSING,
         "200 OK Output: ab"},
        {"HTTP/1.1 200 OK\r\n\r\n0123456789012345678901234567890123456789"
         "0123456789012345678901234567890123456789",
         REG_PASSING,
         "200 OK Output: 6789012345678901234567890123456789012345678901234567890123456789"},
    };
    struct server *s = serve(ANSWER, "");
    struct reg_probe def = {.kind = REG_PROBE_HTTP};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        s->reply = rows[i].reply;
        def.target = target("http://%s/x", s);
        (void)snprintf(text_b, sizeof text_b, "HTTP GET http://%s/x: %s", s->address,
                       rows[i].output);
        expect(&def, rows[i].status, text_b);
    }
    assert_int_equal(s->accepted, sizeof rows / sizeof rows[0]);
}

static void an_http_probe_sends_method_body_and_headers(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    struct buf b = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &b);
    reg_list_add(&lb, SLICE_LIT("Host"));
    reg_list_add(&lb, SLICE_LIT("web"));
    const struct reg_probe def = {.kind = REG_PROBE_HTTP,
                                  .method = SLICE_LIT("PUT"),
                                  .body = SLICE_LIT("{}"),
                                  .header = reg_list_end(&lb),
                                  .target = target("http://%s/p", s)};
    expect(&def, REG_PASSING, format(text_b, "HTTP PUT http://%s/p: 200 OK Output: ", s->address));
    buf_add_char(&s->request, '\0');
    assert_string_equal(s->request.p,
                        "PUT /p HTTP/1.1\r\nHost: web\r\nUser-Agent: Consul Health Check\r\n"
                        "Content-Length: 2\r\nAccept: text/plain, text/*, */*\r\n"
                        "Connection: close\r\n\r\n{}");
    buf_fini(&b);
}

static void redirects_are_followed_unless_disabled(void **state)
{
    (void)state;
    struct server *end = serve(ANSWER, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nend");
    char reply[256];
    (void)snprintf(reply, sizeof reply,
                   "HTTP/1.1 302 Found\r\nX-Empty:\r\nlocation: http://%s/end\r\n\r\nmoved",
                   end->address);
    struct server *s = serve(ANSWER, reply);
    struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    expect(&def, REG_PASSING,
           format(text_b, "HTTP GET http://%s/: 200 OK Output: end", s->address));
    def.disable_redirects = true;
    expect(&def, REG_CRITICAL,
           format(text_b, "HTTP GET http://%s/: 302 Found Output: moved", s->address));
    assert_int_equal(end->accepted, 1);
}

static void ten_redirects_are_enough(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "HTTP/1.1 307 Temporary Redirect\r\nLocation: /again\r\n\r\n");
    const struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    expect(&def, REG_CRITICAL,
           format(text_b, "Get \"http://%s/again\": stopped after 10 redirects", s->address));
    assert_int_equal(s->accepted, 11);
}

static void a_redirect_to_nowhere_is_critical(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "HTTP/1.1 302 Found\r\nLocation: ftp://x/\r\n\r\n");
    const struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    expect(&def, REG_CRITICAL, "Get \"ftp://x/\": unsupported protocol scheme \"ftp\"");
}

static void a_silent_server_times_out(void **state)
{
    (void)state;
    struct server *s = serve(HANG, "");
    const struct reg_probe def = {
        .kind = REG_PROBE_HTTP, .timeout_ns = SHORT_NS, .target = target("http://%s/", s)};
    expect(&def, REG_CRITICAL,
           format(text_b,
                  "Get \"http://%s/\": context deadline exceeded (Client.Timeout exceeded while "
                  "awaiting headers)",
                  s->address));
}

static void a_body_that_never_ends_is_cut_and_the_code_decides(void **state)
{
    (void)state;
    struct server *s = serve(FLOOD, "HTTP/1.1 200 OK\r\n\r\n");
    const struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    expect(&def, REG_PASSING,
           format(text_b,
                  "HTTP GET http://%s/: 200 OK Output: "
                  "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
                  s->address));
    assert_true(probe.tail.cap <= 64);
}

static void a_target_that_trickles_gets_no_more_than_its_time(void **state)
{
    (void)state;
    struct server *s = serve(TRICKLE, "HTTP/1.1 200 OK\r\n\r\n");
    struct reg_probe def = {
        .kind = REG_PROBE_HTTP, .timeout_ns = SHORT_NS, .target = target("http://%s/", s)};
    expect(&def, REG_PASSING, format(text_b, "HTTP GET http://%s/: 200 OK Output: x*", s->address));
    s->reply = "HTTP/1.1 200 OK\r\nX: ";
    expect(&def, REG_CRITICAL,
           format(text_b, "Get \"http://%s/\": context deadline exceeded *", s->address));
}

static void headers_that_never_end_are_refused(void **state)
{
    (void)state;
    struct server *s = serve(FLOOD, "HTTP/1.1 200 OK\r\nX: ");
    const struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    expect(&def, REG_CRITICAL,
           format(text_b,
                  "Get \"http://%s/\": net/http: server response headers exceeded 262144 bytes; "
                  "aborted",
                  s->address));
}

/* The parser's own limit is one for all, and the API's server lifts it. */
static void headers_are_bounded_whatever_the_parser_takes(void **state)
{
    (void)state;
    struct server *s = serve(FLOOD, "HTTP/1.1 302 Found\r\nLocation: /");
    const struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    http_parser_set_max_header_size(INT32_MAX);
    expect(&def, REG_CRITICAL,
           format(text_b,
                  "Get \"http://%s/\": net/http: server response headers exceeded 262144 bytes; "
                  "aborted",
                  s->address));
    http_parser_set_max_header_size(HTTP_MAX_HEADER_SIZE);
}

static void a_server_that_hangs_up_or_talks_nonsense_is_critical(void **state)
{
    (void)state;
    struct server *slam = serve(SLAM, "");
    struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", slam)};
    run(&def); /* "EOF" or "connection reset by peer": the kernel's choice */
    assert_int_equal(probe.status, REG_CRITICAL);
    struct server *reset = serve(RESET, "");
    def.target = target("http://%s/", reset);
    expect(&def, REG_CRITICAL, format(text_b, "Get \"http://%s/\": read tcp *", reset->address));
    struct server *odd = serve(ANSWER, "SSH-2.0-OpenSSH\r\n");
    def.target = target("http://%s/", odd);
    expect(&def, REG_CRITICAL,
           format(text_b,
                  "Get \"http://%s/\": net/http: HTTP/1.x transport connection broken: malformed "
                  "HTTP response",
                  odd->address));
}

/* ---- proxies ---- */

static void use_proxy(const struct server *s)
{
    char url[128];
    (void)snprintf(url, sizeof url, "http://me:secret@%s", s->address);
    proxies_fini(&loop.proxies);
    assert_int_equal(proxies_init(&loop.proxies, url, s->address, "here.test"), 0);
}

static void a_proxy_is_asked_for_the_whole_url(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "HTTP/1.1 200 OK\r\n\r\nfrom afar");
    const struct reg_probe def = {.kind = REG_PROBE_HTTP,
                                  .target = SLICE_LIT("http://web.test:81/x")};
    use_proxy(s);
    expect(&def, REG_PASSING, "HTTP GET http://web.test:81/x: 200 OK Output: from afar");
    buf_add_char(&s->request, '\0');
    assert_string_equal(s->request.p,
                        "GET http://web.test:81/x HTTP/1.1\r\nHost: web.test:81\r\n"
                        "User-Agent: Consul Health Check\r\nAccept: text/plain, text/*, */*\r\n"
                        "Proxy-Authorization: Basic bWU6c2VjcmV0\r\nConnection: close\r\n\r\n");
}

static void a_proxy_opens_a_tunnel_for_tls(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER_KEEP, "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret");
    const struct reg_probe def = {
        .kind = REG_PROBE_HTTP, .tls_skip_verify = true, .target = SLICE_LIT("https://web.test/")};
    s->tls = server_tls(false);
    s->tunnel = true;
    use_proxy(s);
    expect(&def, REG_PASSING, "HTTP GET https://web.test/: 200 OK Output: secret");
    buf_add_char(&s->request, '\0');
    assert_string_equal(s->request.p,
                        "CONNECT web.test:443 HTTP/1.1\r\nHost: web.test:443\r\n"
                        "User-Agent: Consul Health Check\r\n\r\n"
                        "GET / HTTP/1.1\r\nHost: web.test\r\nUser-Agent: Consul Health Check\r\n"
                        "Accept: text/plain, text/*, */*\r\nConnection: close\r\n\r\n");
}

static void a_proxy_that_refuses_or_is_gone_says_so(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "HTTP/1.1 403 Not for you\r\n\r\n");
    struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = SLICE_LIT("https://web.test/")};
    use_proxy(s);
    expect(&def, REG_CRITICAL, "Get \"https://web.test/\": Not for you");
    s->reply = "SSH-2.0-OpenSSH\r\n\r\n";
    expect(&def, REG_CRITICAL, "Get \"https://web.test/\": malformed HTTP response");
    uv_close((uv_handle_t *)&s->tcp, NULL);
    (void)uv_run(&loop.uv, UV_RUN_NOWAIT);
    expect(&def, REG_CRITICAL,
           format(text_b,
                  "Get \"https://web.test/\": proxyconnect tcp: dial tcp %s: connect: connection "
                  "refused",
                  s->address));
}

/* ---- HTTPS ---- */

static void https_verifies_the_certificate_unless_told_not_to(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "HTTP/1.1 200 OK\r\n\r\nsecret");
    s->tls = server_tls(false);
    struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("https://%s/", s)};
    const char *ok = format(text_b, "HTTP GET https://%s/: 200 OK Output: secret", s->address);
    char want[256];
    (void)snprintf(
        want, sizeof want,
        "Get \"https://%s/\": tls: failed to verify certificate: x509: certificate signed "
        "by unknown authority",
        s->address);
    expect(&def, REG_CRITICAL, want);
    trust(s);
    (void)snprintf(
        want, sizeof want,
        "Get \"https://%s/\": tls: failed to verify certificate: x509: certificate is not "
        "valid for 127.0.0.1",
        s->address);
    expect(&def, REG_CRITICAL, want);
    def.tls_server_name = SLICE_LIT("localhost");
    expect(&def, REG_PASSING, ok);
    def.tls_server_name = SLICE_LIT("elsewhere");
    def.tls_skip_verify = true;
    expect(&def, REG_PASSING, ok);
}

static void https_speaks_http2_where_the_target_wants_to(void **state)
{
    (void)state;
    struct server *s = serve(WEB, "200");
    struct buf b = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &b);
    reg_list_add(&lb, SLICE_LIT("X-Check"));
    reg_list_add(&lb, SLICE_LIT("A b"));
    s->tls = server_tls(true);
    s->grpc_message = "hi";
    s->grpc_len = 2;
    struct reg_probe def = {.kind = REG_PROBE_HTTP,
                            .method = SLICE_LIT("PUT"),
                            .body = SLICE_LIT("{}"),
                            .header = reg_list_end(&lb),
                            .tls_skip_verify = true,
                            .target = target("https://%s/p?q", s)};
    expect(&def, REG_PASSING,
           format(text_b, "HTTP PUT https://%s/p?***: 200 OK Output: hi", s->address));
    buf_add_char(&s->request, '\0');
    assert_string_equal(s->request.p,
                        format(text_b,
                               ":method: PUT\n:scheme: https\n:authority: %s\n:path: /p?q\n"
                               "user-agent: Consul Health Check\ncontent-length: 2\n"
                               "x-check: A b\naccept: text/plain, text/*, */*\n{}",
                               s->address));
    s->reply = "503";
    expect(&def, REG_CRITICAL,
           format(text_b, "HTTP PUT https://%s/p?***: 503 Service Unavailable Output: hi",
                  s->address));
    s->mode = REFUSE;
    expect(&def, REG_CRITICAL,
           format(text_b, "Put \"https://%s/p?***\": stream error: stream ID 1; REFUSED_STREAM",
                  s->address));
    s->mode = GOAWAY;
    run(&def);
    assert_int_equal(probe.status, REG_CRITICAL);
    buf_fini(&b);
}

static void a_redirect_leads_from_http2_to_http1(void **state)
{
    (void)state;
    struct server *to = serve(ANSWER, "HTTP/1.1 200 OK\r\n\r\nplain");
    struct server *s = serve(WEB, "");
    char reply[64];
    (void)snprintf(reply, sizeof reply, "302 http://%s/", to->address);
    s->reply = reply;
    s->tls = server_tls(true);
    s->grpc_message = "";
    const struct reg_probe def = {
        .kind = REG_PROBE_HTTP, .tls_skip_verify = true, .target = target("https://%s/", s)};
    expect(&def, REG_PASSING,
           format(text_b, "HTTP GET https://%s/: 200 OK Output: plain", s->address));
}

static void https_to_a_plain_server_says_so(void **state)
{
    (void)state;
    struct server *s = serve(FLOOD, "HTTP/1.0 400 Bad Request\r\n\r\n");
    s->mode = SLAM;
    struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("https://%s/", s)};
    run(&def);
    assert_int_equal(probe.status, REG_CRITICAL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(an_http_answer_decides_by_its_code),
        T(an_http_probe_sends_method_body_and_headers),
        T(redirects_are_followed_unless_disabled),
        T(ten_redirects_are_enough),
        T(a_redirect_to_nowhere_is_critical),
        T(a_silent_server_times_out),
        T(a_body_that_never_ends_is_cut_and_the_code_decides),
        T(a_target_that_trickles_gets_no_more_than_its_time),
        T(headers_that_never_end_are_refused),
        T(headers_are_bounded_whatever_the_parser_takes),
        T(a_server_that_hangs_up_or_talks_nonsense_is_critical),
        T(a_proxy_is_asked_for_the_whole_url),
        T(a_proxy_opens_a_tunnel_for_tls),
        T(a_proxy_that_refuses_or_is_gone_says_so),
        T(https_verifies_the_certificate_unless_told_not_to),
        T(https_speaks_http2_where_the_target_wants_to),
        T(a_redirect_leads_from_http2_to_http1),
        T(https_to_a_plain_server_says_so),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
