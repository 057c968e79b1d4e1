/* Forwarding on a client agent. The test plays the server at the other end of each tunnel. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "api/endpoint_table.h"
#include "api/http/forward/forward_response.h"
#include "registry/client_agent.h"
#include "tests/support/api.h"

enum { TUNNELS_MAX = 8, REQUEST_MAX = 4096 };

#define RESPONSE "HTTP/1.1 200 OK\r\nX-Consul-Index: 7\r\nContent-Length: 4\r\n\r\ntrue"

struct agent {
    struct test_api api;
    struct reg_client client;
    struct reg_client_status status;
    struct reg_reply *notice;
    int tunnels[TUNNELS_MAX]; /* the server's ends; -1: closed */
    unsigned n_tunnels;
    bool shares; /* the server accepts HTTP/2 */
    struct test_client caller;
    char request[REQUEST_MAX]; /* the last one that the server received */
};

static struct agent *agent_of(struct reg_client *client)
{
    return container_of(client, struct agent, client);
}

static int open_tunnel(struct reg_client *client, struct reg_tunnel_req *req)
{
    struct agent *agent = agent_of(client);
    int ends[2];
    assert_true(agent->n_tunnels < TUNNELS_MAX);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    agent->tunnels[agent->n_tunnels++] = ends[0];
    req->fd = ends[1];
    req->is_shared = agent->shares;
    req->generation = agent->status.generation;
    assert_true(queue_push_reply(req->reply.to, &req->reply.link));
    return 0;
}

static struct reg_client_status get_status(struct reg_client *client)
{
    return agent_of(client)->status;
}

static void explain(struct reg_client *client, struct errmsg *out)
{
    (void)client;
    (void)err_set(out, E_CONN, "connection refused");
}

static bool notify(struct reg_client *client, struct reg_reply *notice, bool enable)
{
    const bool was_waiting = agent_of(client)->notice != NULL;
    agent_of(client)->notice = enable ? notice : NULL;
    return was_waiting;
}

static void set_generation(struct agent *agent, uint64_t generation)
{
    struct reg_reply *notice = agent->notice;
    agent->status = (struct reg_client_status){generation != 0, generation, 0};
    agent->notice = NULL;
    assert_true(queue_push_reply(notice->to, &notice->link));
    (void)reg_replies_run(&agent->api.replies);
}

static int start_agent(void **state)
{
    struct agent *agent = calloc(1, sizeof *agent);
    assert_non_null(agent);
    test_api_init(&agent->api);
    agent->client = (struct reg_client){
        .open_tunnel = open_tunnel, .status = get_status, .explain = explain, .notify = notify};
    agent->status = (struct reg_client_status){.connected = true, .generation = 1};
    agent->api.server.client = &agent->client;
    agent->api.server.hold_ms = 600000;
    agent->api.server.zones.agent_zone = SLICE_LIT("a");
    test_api_start(&agent->api);
    test_client_open(&agent->api, &agent->caller);
    *state = agent;
    return 0;
}

static int stop_agent(void **state)
{
    struct agent *agent = *state;
    test_client_close(&agent->caller, true);
    test_api_stop(&agent->api);
    for (unsigned i = 0; i < agent->n_tunnels; i++) {
        (void)close(agent->tunnels[i]);
    }
    free(agent);
    return 0;
}

/* Returns what arrives next on a tunnel, or "" when the agent has closed it. */
static const char *receive(struct agent *agent, unsigned tunnel)
{
    unsigned turns = 0;
    ssize_t n = -1;
    while (n < 0) {
        test_api_turn(&agent->api, &turns);
        if (tunnel < agent->n_tunnels) {
            n = recv(agent->tunnels[tunnel], agent->request, REQUEST_MAX - 1, 0);
        }
    }
    agent->request[n] = '\0';
    return agent->request;
}

static void respond(struct agent *agent, unsigned tunnel, const char *text)
{
    assert_int_equal(send(agent->tunnels[tunnel], text, strlen(text), MSG_NOSIGNAL), strlen(text));
}

static void close_tunnel(struct agent *agent, unsigned tunnel)
{
    assert_int_equal(close(agent->tunnels[tunnel]), 0);
    agent->tunnels[tunnel] = -1;
}

static void expect_response(struct agent *agent, int status, const char *text)
{
    test_client_wait(&agent->api, &agent->caller);
    assert_int_equal(agent->caller.status, status);
    assert_non_null(strstr(agent->caller.body.p, text));
}

static void complete_request(struct agent *agent, unsigned tunnel)
{
    assert_non_null(strstr(receive(agent, tunnel), " /v1/kv/a"));
    respond(agent, tunnel, RESPONSE);
    expect_response(agent, 200, "true");
}

static void every_endpoint_has_a_path_on_client_agents(void **state)
{
    (void)state;
    for (unsigned i = 0; i < api_endpoints_count; i++) {
        const struct api_endpoint *endpoint = &api_endpoints[i];
        if (endpoint->on_client == ON_CLIENT_UNSET) {
            fail_msg("%s needs .on_client", endpoint->pattern);
        }
        if (endpoint->on_client == ON_CLIENT_CACHED) {
            assert_int_equal(endpoint->demand, DEMAND_SERVICE);
        }
        if ((endpoint->flags & API_SPOOL) != 0) {
            assert_int_equal(endpoint->on_client, ON_CLIENT_FORWARDED);
        }
    }
}

static void only_end_to_end_headers_are_forwarded(void **state)
{
    struct agent *agent = *state;
    char value[128];
    agent->caller.headers =
        "Connection: keep-alive, X-Private\r\nX-Private: 1\r\nTE: trailers\r\n"
        "x-rollcall-agent-caller: 10.0.0.9\r\nIf-None-Match: \"1\"\r\n";
    test_client_send(&agent->caller, "GET /v1/kv/a%20b?raw");
    assert_string_equal(receive(agent, 0),
                        "GET /v1/kv/a%20b?raw HTTP/1.1\r\nHost: localhost\r\n"
                        "If-None-Match: \"1\"\r\nX-Rollcall-Agent-Zone: %61\r\n\r\n");
    respond(agent, 0, RESPONSE);
    expect_response(agent, 200, "true");
    assert_string_equal(test_client_header(&agent->caller, "X-Consul-Index", value), "7");
}

static void a_tunnel_is_reused(void **state)
{
    struct agent *agent = *state;
    for (int i = 0; i < 3; i++) {
        test_client_send(&agent->caller, "PUT /v1/kv/a");
        complete_request(agent, 0);
    }
    assert_int_equal(agent->n_tunnels, 1);
}

static void a_write_avoids_a_tunnel_that_the_server_has_closed(void **state)
{
    struct agent *agent = *state;
    test_client_send(&agent->caller, "PUT /v1/kv/a");
    complete_request(agent, 0);
    test_client_send(&agent->caller, "PUT /v1/kv/a");
    close_tunnel(agent, 0);
    complete_request(agent, 1);
}

static void a_write_is_never_sent_twice(void **state)
{
    struct agent *agent = *state;
    test_client_send(&agent->caller, "PUT /v1/kv/a");
    (void)receive(agent, 0);
    close_tunnel(agent, 0);
    expect_response(agent, 500, "may have been applied");
    assert_int_equal(agent->n_tunnels, 1);
}

static void a_read_is_repeated_after_half_a_response(void **state)
{
    struct agent *agent = *state;
    test_client_send(&agent->caller, "GET /v1/kv/a");
    (void)receive(agent, 0);
    respond(agent, 0, "HTTP/1.1 404 Not Found\r\nContent-Length: 9\r\n\r\nhalf");
    close_tunnel(agent, 0);
    complete_request(agent, 1);
}

static void a_blocking_query_leaves_a_silent_server(void **state)
{
    struct agent *agent = *state;
    test_client_send(&agent->caller, "GET /v1/kv/a?index=5");
    (void)receive(agent, 0);
    set_generation(agent, 0);
    assert_string_equal(receive(agent, 0), "");
    set_generation(agent, 2);
    complete_request(agent, 1);
    assert_non_null(strstr(agent->request, "index=5"));
}

static void a_write_waits_for_a_server(void **state)
{
    struct agent *agent = *state;
    unsigned turns = 0;
    set_generation(agent, 0);
    test_client_send(&agent->caller, "PUT /v1/kv/a");
    while (agent->api.loop->stats.requests == 0) {
        test_api_turn(&agent->api, &turns);
    }
    set_generation(agent, 2);
    complete_request(agent, 0);
}

static void a_disconnect_of_the_caller_closes_the_tunnel(void **state)
{
    struct agent *agent = *state;
    test_client_send(&agent->caller, "GET /v1/kv/a?index=5");
    (void)receive(agent, 0);
    assert_int_equal(shutdown(agent->caller.fd, SHUT_WR), 0);
    assert_string_equal(receive(agent, 0), "");
}

static void a_stopping_agent_responds_to_blocking_queries(void **state)
{
    struct agent *agent = *state;
    test_client_send(&agent->caller, "GET /v1/kv/a?index=5");
    (void)receive(agent, 0);
    test_api_begin_stop(&agent->api);
    expect_response(agent, 500, "shutting down");
}

static void a_malformed_response_is_an_error(void **state)
{
    static const char *const responses[] = {
        "SSH-2.0\r\n",
        "HTTP/1.1 100 Continue\r\n\r\n",
        "HTTP/1.1 200 OK\r\nA: b\001c\r\nContent-Length: 0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n",
        (RESPONSE RESPONSE),
    };
    struct agent *agent = *state;
    for (unsigned i = 0; i < sizeof responses / sizeof responses[0]; i++) {
        test_client_send(&agent->caller, "GET /v1/kv/a");
        (void)receive(agent, i);
        respond(agent, i, responses[i]);
        expect_response(agent, 500, "malformed");
    }
}

static void a_response_may_arrive_byte_by_byte(void **state)
{
    static const char text[] =
        "HTTP/1.1 200 OK\r\nDate: now\r\nEmpty:\r\nETag: \"1\"\r\nConnection: close\r\n"
        "X-Consul-Default-Acl-Policy: deny\r\nTransfer-Encoding: chunked\r\n\r\n"
        "1\r\n[\r\n1\r\n]\r\n0\r\n\r\n";
    struct forward_response response;
    (void)state;
    forward_response_init(&response);
    for (size_t i = 0; i < strlen(text); i++) {
        assert_false(response.http.complete);
        assert_int_equal(forward_response_feed(&response, slice_of(text + i, 1)), 0);
    }
    assert_true(response.http.complete && response.routed && !response.http.keep_alive);
    assert_true(slice_is(buf_slice(&response.headers), "Empty: \r\nETag: \"1\"\r\n"));
    assert_true(slice_is(buf_slice(&response.http.body), "[]"));
    forward_response_fini(&response);
}

/* Frames of HTTP/2. The arguments are strings of one byte. */
#define H2_SETTINGS "\0\0\0\4\0\0\0\0\0"
#define H2_OK(id) "\0\0\1\1\4\0\0\0" id "\x88\0\0\4\0\1\0\0\0" id "true"
#define H2_RESET(id, code) "\0\0\4\3\0\0\0\0" id "\0\0\0" code
#define H2_REFUSED "\7"

/* Waits for the next frames on the first tunnel, and responds with @frames. */
static void exchange_frames(struct agent *agent, struct slice frames)
{
    (void)receive(agent, 0);
    assert_int_equal(send(agent->tunnels[0], frames.p, frames.len, MSG_NOSIGNAL), frames.len);
}

static void a_shared_write_is_repeated_only_if_it_was_refused(void **state)
{
    struct agent *agent = *state;
    agent->shares = true;
    test_client_send(&agent->caller, "PUT /v1/kv/a");
    exchange_frames(agent, SLICE_LIT(H2_SETTINGS H2_RESET("\1", H2_REFUSED)));
    exchange_frames(agent, SLICE_LIT(H2_OK("\3")));
    expect_response(agent, 200, "true");
    test_client_send(&agent->caller, "PUT /v1/kv/a");
    exchange_frames(agent, SLICE_LIT(H2_RESET("\5", "\2")));
    expect_response(agent, 500, "may have been applied");
}

static void a_full_server_causes_429(void **state)
{
    struct agent *agent = *state;
    agent->shares = true;
    test_client_send(&agent->caller, "GET /v1/kv/a?index=5");
    exchange_frames(agent, SLICE_LIT(H2_SETTINGS H2_RESET("\1", H2_REFUSED)));
    exchange_frames(agent, SLICE_LIT(H2_RESET("\3", H2_REFUSED)));
    exchange_frames(agent, SLICE_LIT(H2_RESET("\5", H2_REFUSED)));
    exchange_frames(agent, SLICE_LIT(H2_RESET("\7", H2_REFUSED)));
    expect_response(agent, 429, "limit");
}

static void a_blocking_query_waits_without_its_request(void **state)
{
    struct agent *agent = *state;
    agent->shares = true;
    test_client_send(&agent->caller, "GET /v1/kv/a?index=5");
    exchange_frames(agent, SLICE_LIT(H2_SETTINGS));
    assert_true(list_empty(&agent->api.loop->requests));
    exchange_frames(agent, SLICE_LIT(H2_OK("\1")));
    expect_response(agent, 200, "true");
}

static void on_tunnel_loop_stopped(void *arg)
{
    *(bool *)arg = true;
}

static void a_server_rejects_local_endpoints_on_a_tunnel(void **state)
{
    struct test_api server;
    struct api_loop *loop;
    struct reg_tunnel *tunnel = calloc(1, sizeof *tunnel);
    int ends[2];
    (void)state;
    test_api_init(&server);
    test_api_start(&server);
    const struct api_listen listen = {.settings = server.loop->opts.settings, .tunnels = true};
    assert_int_equal(api_loop_start(&loop, &server.uv, &server.server, server.reader,
                                    &server.replies, &listen, NULL),
                     0);
    assert_non_null(tunnel);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    *tunnel = (struct reg_tunnel){.kind = REG_TUNNEL_HTTP, .fd = ends[0], .node = "client"};
    api_loop_adopt(loop, tunnel);

    struct test_client agent = {.fd = ends[1]};
    assert_string_equal(test_client_ask(&server, &agent, "GET /v1/catalog/datacenters"),
                        "[\"dc1\"]");
    assert_non_null(strstr(test_client_ask(&server, &agent, "PUT /v1/agent/leave"), "forwarded"));
    assert_int_equal(agent.status, 403);

    bool stopped = false;
    unsigned turns = 0;
    test_client_close(&agent, false);
    api_loop_stop(loop, on_tunnel_loop_stopped, &stopped);
    while (!stopped) {
        test_api_turn(&server, &turns);
    }
    test_api_stop(&server);
}

#define AGENT_TEST(name) cmocka_unit_test_setup_teardown(name, start_agent, stop_agent)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_endpoint_has_a_path_on_client_agents),
        cmocka_unit_test(a_response_may_arrive_byte_by_byte),
        cmocka_unit_test(a_server_rejects_local_endpoints_on_a_tunnel),
        AGENT_TEST(only_end_to_end_headers_are_forwarded),
        AGENT_TEST(a_tunnel_is_reused),
        AGENT_TEST(a_write_avoids_a_tunnel_that_the_server_has_closed),
        AGENT_TEST(a_write_is_never_sent_twice),
        AGENT_TEST(a_read_is_repeated_after_half_a_response),
        AGENT_TEST(a_blocking_query_leaves_a_silent_server),
        AGENT_TEST(a_write_waits_for_a_server),
        AGENT_TEST(a_disconnect_of_the_caller_closes_the_tunnel),
        AGENT_TEST(a_stopping_agent_responds_to_blocking_queries),
        AGENT_TEST(a_malformed_response_is_an_error),
        AGENT_TEST(a_shared_write_is_repeated_only_if_it_was_refused),
        AGENT_TEST(a_full_server_causes_429),
        AGENT_TEST(a_blocking_query_waits_without_its_request),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
