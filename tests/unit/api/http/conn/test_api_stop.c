/* A request that arrives during the stop of a loop cannot keep the loop running. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "api/http/conn/conn_uv.h"
#include "tests/support/h2_client.h"

enum { STOP_TICKS = 5 };

static struct test_api api;

static int start_api(void **state)
{
    (void)state;
    test_api_init(&api);
    api.open[0] = api.open[1] = true;
    test_api_start(&api);
    return 0;
}

static int stop_api(void **state)
{
    (void)state;
    test_api_stop(&api);
    return 0;
}

static void await_request(void)
{
    for (unsigned turns = 0; list_empty(&api.loop->requests);) {
        test_api_turn(&api, &turns);
    }
}

/* Sends @text as the first request of a connection that was accepted before the stop. */
static void expect_stop_despite(const char *text)
{
    struct test_client client = {.fd = -1};
    test_client_open(&api, &client);
    test_api_begin_stop(&api);
    assert_int_equal(write(client.fd, text, strlen(text)), strlen(text));
    await_request();
    const struct conn *conn = container_of(api.loop->conns.next, struct conn, link);
    conn_tick(api.loop, api.loop->tick_s + STOP_TICKS);
    const bool is_closed = conn->state == CONN_CLOSED;
    test_client_close(&client, true);
    assert_true(is_closed);
}

static void an_endless_response_is_closed(void **state)
{
    (void)state;
    expect_stop_despite("GET /v1/agent/monitor HTTP/1.1\r\nHost: a\r\n\r\n");
}

static void an_incomplete_body_is_abandoned(void **state)
{
    (void)state;
    expect_stop_despite("PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nhalf");
}

static void an_endless_http2_response_is_ended(void **state)
{
    struct test_h2 client = {.t = NULL};
    unsigned turns = 0;
    (void)state;
    test_h2_open(&api, &client);
    assert_int_equal(
        test_h2_wait(&client, test_h2_send(&client, "GET", "/v1/kv/a", NULL, false))->status, 404);
    test_api_begin_stop(&api);
    const int32_t stream = test_h2_send(&client, "GET", "/v1/agent/monitor", NULL, false);
    while (list_empty(&api.loop->requests)) {
        test_h2_turn(&client, &turns);
    }
    conn_tick(api.loop, api.loop->tick_s + STOP_TICKS);
    assert_int_equal(test_h2_wait(&client, stream)->status, 200);
    test_h2_close(&client);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_endless_response_is_closed, start_api, stop_api),
        cmocka_unit_test_setup_teardown(an_incomplete_body_is_abandoned, start_api, stop_api),
        cmocka_unit_test_setup_teardown(an_endless_http2_response_is_ended, start_api, stop_api),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
