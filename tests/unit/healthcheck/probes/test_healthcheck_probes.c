/* healthcheck/: what all kinds of probes share, TCP, UDP, gRPC and HTTP/2, against servers on
 * loopback (hc_targets.h). */
#include "tests/unit/healthcheck/hc_targets.h"

static void a_closed_port_is_refused_in_gos_words(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "");
    struct reg_probe def = {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)};
    char want[256];
    uv_close((uv_handle_t *)&s->tcp, NULL);
    (void)uv_run(&loop.uv, UV_RUN_NOWAIT);
    (void)snprintf(want, sizeof want,
                   "Get \"http://%s/\": dial tcp %s: connect: connection refused", s->address,
                   s->address);
    expect(&def, REG_CRITICAL, want);
    def = (struct reg_probe){.kind = REG_PROBE_TCP, .target = target("%s", s)};
    expect(&def, REG_CRITICAL,
           format(text_b, "dial tcp %s: connect: connection refused", s->address));
    def.kind = REG_PROBE_H2PING;
    (void)snprintf(want, sizeof want,
                   "Failed to dial to %s: dial tcp %s: connect: connection refused", s->address,
                   s->address);
    expect(&def, REG_CRITICAL, want);
    def.kind = REG_PROBE_GRPC;
    expect(
        &def, REG_CRITICAL,
        format(text_b,
               "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error "
               "while dialing: dial tcp %s: connect: connection refused\"",
               s->address));
    def.kind = REG_PROBE_UDP;
    expect(&def, REG_CRITICAL, format(text_b, "read udp %s: read: connection refused", s->address));
}

static void a_bad_definition_is_critical_and_says_why(void **state)
{
    (void)state;
    static const struct {
        enum reg_probe_kind kind;
        const char *target;
        const char *output;
    } rows[] = {
        {REG_PROBE_HTTP, "", "Get \"\": unsupported protocol scheme \"\""},
        {REG_PROBE_HTTP, "http:///x", "Get \"http:///x\": http: no Host in request URL"},
        {REG_PROBE_TCP, "127.0.0.1", "dial tcp: address 127.0.0.1: missing port in address"},
        {REG_PROBE_UDP, "127.0.0.1", "dial udp: address 127.0.0.1: missing port in address"},
        {REG_PROBE_H2PING, "x",
         "Failed to dial to x: dial tcp: address x: missing port in address"},
        {REG_PROBE_GRPC, "x",
         "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error while "
         "dialing: dial tcp: address x: missing port in address\""},
        {REG_PROBE_SCRIPT, "", "need an executable to run"},
        {REG_PROBE_DOCKER, "", "Checks of type \"docker\" are not supported by this agent"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct reg_probe def = {.kind = (uint8_t)rows[i].kind,
                                      .target = slice_str(rows[i].target)};
        expect(&def, REG_CRITICAL, rows[i].output);
    }
}

static void expect_cause(enum reg_probe_kind kind, const struct server *s, enum hc_cause cause)
{
    const struct reg_probe def = {.kind = (uint8_t)kind,
                                  .target = target(kind == REG_PROBE_HTTP ? "http://%s/" : "%s", s),
                                  .timeout_ns = cause == HC_CAUSE_UNREACHED ? 50000000 : 0};
    run(&def);
    assert_int_equal(probe.status, REG_CRITICAL);
    assert_int_equal(probe.cause, cause);
}

static void failures_are_classified_by_their_cause(void **state)
{
    (void)state;
    static const enum reg_probe_kind kinds[] = {REG_PROBE_HTTP, REG_PROBE_GRPC, REG_PROBE_H2PING,
                                                REG_PROBE_TCP, REG_PROBE_UDP};
    enum { KINDS = sizeof kinds / sizeof kinds[0], KINDS_WITH_RESPONSE = 3 };
    const struct server *failing = serve(ANSWER, "HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n");
    const struct server *silent = serve(HANG, "");
    struct server *closed = serve(ANSWER, "");
    uv_close((uv_handle_t *)&closed->tcp, NULL);
    (void)uv_run(&loop.uv, UV_RUN_NOWAIT);
    for (size_t i = 0; i < KINDS; i++) {
        expect_cause(kinds[i], closed, HC_CAUSE_REJECTED);
        if (i < KINDS_WITH_RESPONSE) {
            expect_cause(kinds[i], silent, HC_CAUSE_UNREACHED);
        }
    }
    expect_cause(REG_PROBE_HTTP, failing, HC_CAUSE_TARGET);
}

static void names_come_from_the_hosts_file(void **state)
{
    (void)state;
    struct server *s = serve(ANSWER, "");
    const char *port = strchr(s->address, ':') + 1;
    struct reg_probe def = {.kind = REG_PROBE_TCP};
    def.target = slice_str(format(text_a, "localhost:%s", port));
    expect(&def, REG_PASSING, format(text_b, "TCP connect localhost:%s: Success", port));
}

static void on_nothing(uv_udp_t *h,
                       ssize_t n,
                       const uv_buf_t *b,
                       const struct sockaddr *from,
                       unsigned flags)
{
    (void)h;
    (void)n;
    (void)b;
    (void)from;
    (void)flags;
}

/* A UDP server that never answers, at @address. */
static void quiet_open(uv_udp_t *quiet, char address[SOCKADDR_TEXT_SIZE])
{
    union hc_addr a = {.v4 = {.sin_family = AF_INET}};
    a.v4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int n = sizeof a;
    assert_int_equal(uv_udp_init(&loop.uv, quiet), 0);
    assert_int_equal(uv_udp_bind(quiet, &a.any, 0), 0);
    assert_int_equal(uv_udp_getsockname(quiet, &a.any, &n), 0);
    assert_int_equal(uv_udp_recv_start(quiet, hc_loop_alloc, on_nothing), 0);
    sockaddr_format(&a, address);
}

static void a_probe_can_be_canceled_at_any_point(void **state)
{
    (void)state;
    static uv_udp_t quiet; /* closed by the tear-down */
    char address[SOCKADDR_TEXT_SIZE];
    quiet_open(&quiet, address);
    struct server *s = serve(HANG, "");
    const char *port = strchr(s->address, ':') + 1;
    const struct reg_probe defs[] = {
        {.kind = REG_PROBE_HTTP, .target = target("http://%s/", s)},
        {.kind = REG_PROBE_HTTP, .target = slice_str(format(text_b, "http://localhost:%s/", port))},
        {.kind = REG_PROBE_UDP, .target = slice_str(address)},
        {.kind = REG_PROBE_GRPC, .target = SLICE_LIT("nonsense")},
    };
    for (size_t i = 0; i < sizeof defs / sizeof defs[0]; i++) {
        for (unsigned turns = 0; turns < 4; turns++) {
            finished = false;
            hc_probe_start(&probe, &defs[i], 64);
            for (unsigned k = 0; k < turns && !finished; k++) {
                (void)uv_run(&loop.uv, UV_RUN_NOWAIT);
            }
            hc_probe_cancel(&probe);
            while (!finished) {
                (void)uv_run(&loop.uv, UV_RUN_DEFAULT);
            }
        }
    }
    uv_close((uv_handle_t *)&quiet, NULL);
}

/* ---- TCP, UDP ---- */

static void tcp_passes_when_the_port_is_open(void **state)
{
    (void)state;
    struct server *s = serve(HANG, "");
    const struct reg_probe def = {.kind = REG_PROBE_TCP, .target = target("%s", s)};
    expect(&def, REG_PASSING, format(text_b, "TCP connect %s: Success", s->address));
}

static void tcp_with_tls_needs_a_handshake(void **state)
{
    (void)state;
    struct server *s = serve(HANG, "");
    s->tls = server_tls(false);
    struct reg_probe def = {.kind = REG_PROBE_TCP, .use_tls = true, .target = target("%s", s)};
    expect(&def, REG_CRITICAL,
           "tls: failed to verify certificate: x509: certificate signed by unknown authority");
    def.tls_skip_verify = true;
    expect(&def, REG_PASSING, format(text_b, "TCP connect %s: Success", s->address));
    struct server *plain = serve(ANSWER, "");
    def.target = target("%s", plain);
    def.timeout_ns = SHORT_NS; /* it waits for an empty line that never comes */
    expect(&def, REG_CRITICAL, "context deadline exceeded");
    struct server *slam = serve(SLAM, "");
    def.target = target("%s", slam);
    run(&def);
    assert_int_equal(probe.status, REG_CRITICAL);
}

static void udp_passes_on_silence(void **state)
{
    (void)state;
    static uv_udp_t quiet; /* closed by the tear-down */
    char address[SOCKADDR_TEXT_SIZE];
    quiet_open(&quiet, address);
    const struct reg_probe def = {
        .kind = REG_PROBE_UDP, .timeout_ns = SHORT_NS, .target = slice_str(address)};
    expect(&def, REG_PASSING, format(text_b, "UDP connect %s: Success", address));
    uv_close((uv_handle_t *)&quiet, NULL);
}

/* ---- gRPC and HTTP/2 ---- */

static void grpc_asks_the_health_service(void **state)
{
    (void)state;
    struct server *s = serve(H2, "");
    struct reg_probe def = {.kind = REG_PROBE_GRPC, .target = target("%s/web", s)};
    s->grpc_message = "\0\0\0\0\2\x08\1";
    s->grpc_len = 7;
    expect(&def, REG_PASSING, format(text_b, "gRPC check %s/web: success", s->address));
    assert_int_equal(s->request.len, 10);
    assert_memory_equal(s->request.p, "\0\0\0\0\5\x0a\3web", 10);
    s->grpc_message = "\0\0\0\0\2\x08\2";
    expect(&def, REG_CRITICAL,
           format(text_b, "gRPC %s/web serving status: NOT_SERVING", s->address));
    s->grpc_message = "\0\0\0\0\0";
    s->grpc_len = 5;
    expect(&def, REG_CRITICAL, format(text_b, "gRPC %s/web serving status: UNKNOWN", s->address));
    s->grpc_message = "\0\0\0\0\7x";
    expect(&def, REG_CRITICAL, "rpc error: code = Internal desc = malformed health response");
    s->grpc_message = NULL;
    s->grpc_status = "5";
    expect(&def, REG_CRITICAL, "rpc error: code = NotFound desc = unknown service");
}

static void grpc_over_tls_negotiates_http2(void **state)
{
    (void)state;
    struct server *s = serve(H2, "");
    s->tls = server_tls(true);
    s->grpc_message = "\0\0\0\0\2\x08\1";
    s->grpc_len = 7;
    struct reg_probe def = {.kind = REG_PROBE_GRPC,
                            .use_tls = true,
                            .tls_skip_verify = true,
                            .target = target("%s", s)};
    expect(&def, REG_PASSING, format(text_b, "gRPC check %s: success", s->address));
    def.tls_skip_verify = false;
    expect(&def, REG_CRITICAL,
           "rpc error: code = Unavailable desc = connection error: desc = \"transport: "
           "authentication handshake failed: tls: failed to verify certificate: x509: certificate "
           "signed by unknown authority\"");
}

static void grpc_reports_silence_and_other_protocols(void **state)
{
    (void)state;
    struct server *s = serve(HANG, "");
    struct reg_probe def = {
        .kind = REG_PROBE_GRPC, .timeout_ns = SHORT_NS, .target = target("%s", s)};
    expect(&def, REG_CRITICAL,
           "rpc error: code = DeadlineExceeded desc = context deadline exceeded");
    struct server *http = serve(ANSWER, "HTTP/1.1 400 Bad Request\r\n\r\n");
    def.target = target("%s", http);
    expect(&def, REG_CRITICAL, "rpc error: code = Unavailable desc = error reading from server: *");
}

static void grpc_survives_goaway_and_reset_streams(void **state)
{
    (void)state;
    struct server *s = serve(GOAWAY, "");
    struct reg_probe def = {.kind = REG_PROBE_GRPC, .target = target("%s", s)};
    expect(&def, REG_CRITICAL, "rpc error: code = Unavailable desc = *");
    struct server *refuse = serve(REFUSE, "");
    def.target = target("%s", refuse);
    expect(&def, REG_CRITICAL,
           "rpc error: code = Unavailable desc = stream terminated by RST_STREAM with error code: "
           "REFUSED_STREAM");
}

static void h2ping_passes_on_the_answer_to_a_ping(void **state)
{
    (void)state;
    struct server *s = serve(H2, "");
    struct reg_probe def = {.kind = REG_PROBE_H2PING, .target = target("%s", s)};
    expect(&def, REG_PASSING, "HTTP2 ping was successful");
    struct server *quiet = serve(HANG, "");
    def.target = target("%s", quiet);
    def.timeout_ns = SHORT_NS;
    expect(&def, REG_CRITICAL, "HTTP2 ping failed: context deadline exceeded");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_closed_port_is_refused_in_gos_words),
        T(a_bad_definition_is_critical_and_says_why),
        T(failures_are_classified_by_their_cause),
        T(names_come_from_the_hosts_file),
        T(a_probe_can_be_canceled_at_any_point),
        T(tcp_passes_when_the_port_is_open),
        T(tcp_with_tls_needs_a_handshake),
        T(udp_passes_on_silence),
        T(grpc_asks_the_health_service),
        T(grpc_over_tls_negotiates_http2),
        T(grpc_reports_silence_and_other_protocols),
        T(grpc_survives_goaway_and_reset_streams),
        T(h2ping_passes_on_the_answer_to_a_ping),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
