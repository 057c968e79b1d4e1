/* Watched connections: which probes leave one, and what ends it. */
#include "tests/unit/healthcheck/hc_targets.h"

#define RESPONSE "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

static unsigned n_ended;

static void on_ended(void *unused)
{
    (void)unused;
    n_ended++;
    hc_watch_close(probe.watch);
    probe.watch = NULL;
}

static void keep_peer(uv_handle_t *handle, void *out)
{
    if (handle->type == UV_TCP && handle != (uv_handle_t *)&servers[0].tcp &&
        !uv_is_closing(handle)) {
        *(struct peer **)out = container_of(handle, struct peer, tcp);
    }
}

/* Returns the server's side of the open connection, or NULL. */
static struct peer *open_peer(void)
{
    struct peer *peer = NULL;
    uv_walk(&loop.uv, keep_peer, (void *)&peer);
    return peer;
}

/* Runs a probe that must leave a watched connection, and returns the server's side of it. */
static struct peer *watch(const struct reg_probe *definition)
{
    n_ended = 0;
    probe.keeps_connection = true;
    run(definition);
    assert_int_equal(probe.status, REG_PASSING);
    assert_non_null(probe.watch);
    hc_watch_start(probe.watch, on_ended, NULL);
    return open_peer();
}

static void await_end(void)
{
    while (n_ended == 0 || open_peer() != NULL) {
        (void)uv_run(&loop.uv, UV_RUN_ONCE);
    }
    assert_int_equal(n_ended, 1);
    assert_int_equal(loop.n_watches, 0);
}

static void http1_ends_with_a_close_a_reset_or_any_byte(void **unused)
{
    (void)unused;
    struct server *server = serve(ANSWER_KEEP, RESPONSE);
    for (int use_tls = 0; use_tls <= 1; use_tls++) {
        server->tls = use_tls ? server_tls(false) : NULL;
        const struct reg_probe definition = {
            .kind = REG_PROBE_HTTP,
            .tls_skip_verify = true,
            .target = target(use_tls ? "https://%s/" : "http://%s/", server)};
        peer_close(watch(&definition));
        await_end();
        assert_int_equal(uv_tcp_close_reset(&watch(&definition)->tcp, on_peer_closed), 0);
        await_end();
        peer_send(watch(&definition), "HTTP/1.1 408", 12);
        await_end();
    }
}

static void some_connections_are_not_kept(void **unused)
{
    (void)unused;
    const struct {
        const char *why;
        bool keeps_connection;
        bool has_close_header;
        const char *response;
    } rows[] = {
        {"the watch is off", false, false, RESPONSE},
        {"the definition closes it", true, true, RESPONSE},
        {"the target closes it", true, false,
         "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"},
        {"HTTP/1.0", true, false, "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n"},
        {"two responses", true, false, RESPONSE RESPONSE},
        {"a failure", true, false, "HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n"},
    };
    struct server *server = serve(ANSWER_KEEP, RESPONSE);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf header = BUF_INIT;
        struct reg_list_builder builder;
        reg_list_begin(&builder, &header);
        if (rows[i].has_close_header) {
            reg_list_add(&builder, SLICE_LIT("Connection"));
            reg_list_add(&builder, SLICE_LIT("close"));
        }
        const struct reg_probe definition = {.kind = REG_PROBE_HTTP,
                                             .header = reg_list_end(&builder),
                                             .target = target("http://%s/", server)};
        server->reply = rows[i].response;
        probe.keeps_connection = rows[i].keeps_connection;
        run(&definition);
        buf_fini(&header);
        if (probe.watch != NULL) {
            fail_msg("the connection was kept: %s", rows[i].why);
        }
    }
}

static void no_connection_is_kept_above_the_limit(void **unused)
{
    (void)unused;
    const struct reg_probe definition = {
        .kind = REG_PROBE_HTTP, .target = target("http://%s/", serve(ANSWER_KEEP, RESPONSE))};
    loop.watches_max = 0;
    probe.keeps_connection = true;
    run(&definition);
    assert_int_equal(probe.status, REG_PASSING);
    assert_null(probe.watch);
}

/* Sends new settings, and returns when the watch has acknowledged them. */
static void exchange_settings(struct peer *peer)
{
    const nghttp2_settings_id id = NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS;
    const nghttp2_settings_entry entry = {id, 7};
    assert_int_equal(nghttp2_submit_ping(peer->h2, NGHTTP2_FLAG_NONE, NULL), 0);
    assert_int_equal(nghttp2_submit_settings(peer->h2, NGHTTP2_FLAG_NONE, &entry, 1), 0);
    h2_pump(peer);
    while (n_ended == 0 && nghttp2_session_get_local_settings(peer->h2, id) != entry.value) {
        (void)uv_run(&loop.uv, UV_RUN_ONCE);
    }
    assert_int_equal(n_ended, 0);
}

/* A gRPC server that stops gracefully sends GOAWAY, and then waits for its clients to close. */
static void http2_responds_to_frames_and_ends_with_goaway(void **unused)
{
    (void)unused;
    struct server *server = serve(H2, "200");
    server->grpc_message = "\0\0\0\0\2\x08\1";
    server->grpc_len = 7;
    const struct {
        uint8_t kind;
        bool use_tls;
    } rows[] = {{REG_PROBE_GRPC, false},
                {REG_PROBE_H2PING, false},
                {REG_PROBE_GRPC, true},
                {REG_PROBE_H2PING, true},
                {REG_PROBE_HTTP, true}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const bool is_http = rows[i].kind == REG_PROBE_HTTP;
        server->mode = is_http ? WEB : H2;
        server->tls = rows[i].use_tls && server->tls == NULL ? server_tls(true) : server->tls;
        const struct reg_probe definition = {
            .kind = rows[i].kind,
            .use_tls = rows[i].use_tls,
            .tls_skip_verify = true,
            .target = target(is_http ? "https://%s/" : "%s", server)};
        struct peer *peer = watch(&definition);
        exchange_settings(peer);
        assert_int_equal(nghttp2_submit_shutdown_notice(peer->h2), 0);
        h2_pump(peer);
        await_end();
    }
}

static void endless_frames_end_the_watch(void **unused)
{
    (void)unused;
    static const char unknown_frame[9 + 4096] = {0, 0x10, 0, 0x7f};
    const struct reg_probe definition = {.kind = REG_PROBE_H2PING,
                                         .target = target("%s", serve(H2, ""))};
    struct peer *peer = watch(&definition);
    peer_send(peer, unknown_frame, sizeof unknown_frame);
    exchange_settings(peer);
    for (size_t sent = 0; sent < HC_WATCH_INPUT_MAX; sent += sizeof unknown_frame) {
        peer_send(peer, unknown_frame, sizeof unknown_frame);
    }
    await_end();
}

static void on_ready(void *user, int events)
{
    *(int *)user |= events;
}

/* libuv identifies a socket by its descriptor, which the next socket receives at once. */
static void a_closed_watch_does_not_affect_the_next_socket(void **unused)
{
    (void)unused;
    const struct reg_probe definition = {
        .kind = REG_PROBE_HTTP, .target = target("http://%s/", serve(ANSWER_KEEP, RESPONSE))};
    union hc_addr address;
    int size = sizeof address;
    struct hc_socket *other;
    int events = 0;
    assert_int_equal(uv_tcp_getsockname(&watch(&definition)->tcp, &address.any, &size), 0);
    on_ended(NULL);
    assert_int_equal(hc_socket_open(&other, &loop, &address), 0);
    other->ready = on_ready;
    other->user = &events;
    hc_socket_watch(other, UV_READABLE);
    assert_true(send(other->fd, "GET / HTTP/1.1\r\n\r\n", 18, MSG_NOSIGNAL) == 18);
    while (events == 0) {
        (void)uv_run(&loop.uv, UV_RUN_ONCE);
    }
    hc_socket_close(other);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(http1_ends_with_a_close_a_reset_or_any_byte),
        T(some_connections_are_not_kept),
        T(no_connection_is_kept_above_the_limit),
        T(http2_responds_to_frames_and_ends_with_goaway),
        T(endless_frames_end_the_watch),
        T(a_closed_watch_does_not_affect_the_next_socket),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
