/* api/: what clients may ask in a while, what they may make the server hold, and what the cluster
 * still has room for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <sys/socket.h>

#include "api/http/conn/conn_uv.h"
#include "api/http/conn/message.h"
#include "api/http/request_limits.h"
#include "tests/support/api.h"

#define SECOND UINT64_C(1000000000)
#define START (1000 * SECOND)

static const unsigned char here[ACCESS_ADDRESS] = {[15] = 1};
static const unsigned char there[ACCESS_ADDRESS] = {[15] = 2};
static const struct request_rates any = {-1, -1};

/* How many requests in a row pass at START, at most 1000. */
static int passing(struct request_limits *l,
                   enum api_method method,
                   const char *path,
                   const char *token,
                   const unsigned char *address)
{
    static struct api_req r;
    r = (struct api_req){.method = method, .path = slice_str(path), .token = slice_str(token)};
    int n = 0;
    while (n < 1000 && request_limits_take(l, &r, address, START) == 0) {
        n++;
    }
    return n;
}

static struct request_limits *limits_of(struct request_rates all,
                                        struct request_rates address,
                                        struct request_rates token,
                                        bool enforcing)
{
    const struct request_limits_options o = {enforcing, all, address, token};
    struct request_limits *l = request_limits_new(&o);
    assert_non_null(l);
    return l;
}

static void each_address_and_each_token_has_rates_of_its_own(void **state)
{
    (void)state;
    struct request_limits *l =
        limits_of(any, (struct request_rates){5, 2}, (struct request_rates){3, -1}, true);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "", here), 50); /* ten seconds' worth */
    assert_int_equal(passing(l, API_PUT, "/v1/kv/a", "", here), 20);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "t", here), 0);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "t", there), 30);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "u", there),
                     20); /* what the address has left */
    assert_int_equal(passing(l, API_PUT, "/v1/kv/a", "t", there), 20);
    request_limits_free(l);
}

static void a_sign_of_life_passes_when_others_have_asked_too_much(void **state)
{
    (void)state;
    struct request_limits *l =
        limits_of((struct request_rates){1, 1}, (struct request_rates){4, 1}, any, true);
    assert_int_equal(passing(l, API_PUT, "/v1/kv/a", "", there), 10);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "", there), 10);
    assert_int_equal(passing(l, API_PUT, "/v1/agent/service/register", "", here), 0);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "", here), 0);
    assert_int_equal(passing(l, API_GET, "/v1/agent/metrics", "", here), 40); /* its own rate */
    assert_int_equal(passing(l, API_PUT, "/v1/agent/check/pass/a", "", there), 40);
    assert_int_equal(passing(l, API_PUT, "/v1/session/renew/a", "", there), 0);
    assert_int_equal(passing(l, API_GET, "/v1/status/ready", "", there), 1000); /* no limit */
    request_limits_free(l);
}

static void without_enforcing_nobody_is_refused(void **state)
{
    (void)state;
    struct request_limits *l = limits_of((struct request_rates){1, 1}, any, any, false);
    assert_int_equal(passing(l, API_GET, "/v1/kv/a", "", here), 1000);
    request_limits_free(l);
}

static void who_asks_too_much_is_told_when_to_come_back(void **state)
{
    (void)state;
    static struct test_api t;
    struct test_client c;
    char value[128];
    test_api_init(&t);
    t.server.limits = limits_of(any, (struct request_rates){0.1, 0.1}, any, true);
    test_api_start(&t);
    test_client_open(&t, &c);
    assert_string_equal(test_client_ask(&t, &c, "GET /v1/agent/services"), "{}");
    assert_string_equal(test_client_ask(&t, &c, "GET /v1/agent/services"),
                        "rate limit exceeded, try again later or against a different server");
    assert_int_equal(c.status, 429);
    assert_in_range(atoi(test_client_header(&c, "Retry-After", value)), 1, 10);
    (void)test_client_ask(&t, &c, "GET /v1/nothing"); /* on the same connection */
    assert_int_equal(c.status, 429);
    test_client_close(&c, false);
    test_api_stop(&t);
    request_limits_free(t.server.limits);
}

/* ---- what is held ---- */

static void the_oldest_debts_go_first(void **state)
{
    (void)state;
    struct client_memory all;
    struct client_held d[3] = {{.bytes = 0}};
    client_memory_init(&all, 100);
    for (int i = 0; i < 3; i++) {
        list_init(&d[i].link);
    }
    client_memory_hold(&all, &d[0], 50, false); /* the server's turn: it cannot go */
    client_memory_hold(&all, &d[1], 40, true);
    assert_null(client_memory_evict(&all));
    client_memory_hold(&all, &d[2], 40, true);
    client_memory_hold(&all, &d[1], 41, true); /* more of the same client: no younger by that */
    assert_ptr_equal(client_memory_evict(&all), &d[1]);
    client_memory_hold(&all, &d[1], 0, false);
    assert_null(client_memory_evict(&all));
    client_memory_hold(&all, &d[0], 101, false);
    assert_ptr_equal(client_memory_evict(&all), &d[2]);
    client_memory_hold(&all, &d[2], 0, false);
    assert_null(client_memory_evict(&all)); /* nobody is left who could be blamed */
    assert_int_equal(all.bytes, 101);
    assert_false(client_memory_takes(&all, CLIENT_MEMORY_FREE + 1));
    assert_true(
        client_memory_takes(&all, CLIENT_MEMORY_FREE)); /* no small write waits for a crowd */
    client_memory_write(&all, 101);
    assert_false(client_memory_takes(&all, 1));
    client_memory_written(&all, 101);
    assert_true(client_memory_takes(&all, 1));
}

/* Send all of @text, as the server takes it. */
static void push(struct test_api *t, const struct test_client *c, struct slice text)
{
    unsigned turns = 0;
    while (text.len > 0) {
        ssize_t n = send(c->fd, text.p, text.len, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (n > 0) {
            text = slice_of(text.p + n, text.len - (size_t)n);
        }
        test_api_turn(t, &turns);
    }
    test_api_turn(t, &turns);
}

static void heads_without_an_end_make_room_for_others(void **state)
{
    (void)state;
    enum { CLIENTS = 4, LONG = 100 * 1024 };
    static struct test_api t;
    struct test_client c[CLIENTS];
    struct buf head = BUF_INIT;
    buf_add_str(&head, "GET /v1/agent/services HTTP/1.1\r\nHost: a\r\nX-Long: ");
    for (int i = 0; i < LONG; i++) {
        buf_add_char(&head, 'x');
    }
    test_api_init(&t);
    test_api_start(&t);
    for (int i = 0; i < CLIENTS; i++) {
        if (i == CLIENTS - 1) {
            t.loop->client_memory.max =
                t.loop->client_memory.bytes; /* that was all there is room for */
        }
        test_client_open(&t, &c[i]);
        push(&t, &c[i], buf_slice(&head));
    }
    test_client_wait(&t, &c[0]);
    assert_int_equal(c[0].status, 408);
    push(&t, &c[CLIENTS - 1], SLICE_LIT("\r\n\r\n"));
    test_client_wait(&t, &c[CLIENTS - 1]);
    assert_int_equal(c[CLIENTS - 1].status, 200);
    for (int i = 0; i < CLIENTS; i++) {
        test_client_close(&c[i], true);
    }
    unsigned turns = 0;
    while (!list_empty(&t.loop->conns)) {
        test_api_turn(&t, &turns);
    }
    assert_int_equal(t.loop->client_memory.bytes, 0);
    test_api_stop(&t);
    buf_fini(&head);
}

static void a_body_that_trickles_is_cut_off(void **state)
{
    (void)state;
    static struct test_api t;
    struct test_client c;
    unsigned turns = 0;
    test_api_init(&t);
    test_api_start(&t);
    test_client_open(&t, &c);
    push(&t, &c, SLICE_LIT("PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nab"));
    struct conn *conn = container_of(t.loop->conns.next, struct conn, link);
    while (conn->state != CONN_BODY) {
        test_api_turn(&t, &turns);
    }
    push(&t, &c, SLICE_LIT("c"));
    conn_tick(t.loop, t.loop->tick_s + 10);
    assert_int_equal(conn->state, CONN_BODY); /* there is time */
    conn->x.began_ns -= 100 * SECOND;
    push(&t, &c, SLICE_LIT("d"));
    conn_tick(t.loop, t.loop->tick_s + 2);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 408);
    test_client_close(&c, true);
    test_api_stop(&t);
}

/* The head can be read in a later second than the one in which the loop's iteration began. */
static void a_long_loop_iteration_does_not_expire_a_body(void **state)
{
    (void)state;
    static struct test_api t;
    struct test_client c;
    unsigned turns = 0;
    test_api_init(&t);
    test_api_start(&t);
    test_client_open(&t, &c);
    push(&t, &c, SLICE_LIT("PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nab"));
    struct conn *conn = container_of(t.loop->conns.next, struct conn, link);
    while (conn->state != CONN_BODY) {
        test_api_turn(&t, &turns);
    }
    conn->x.began_ns = uv_now(&t.uv) * 1000000 + SECOND;
    assert_int_equal(exchange_patience_s(&conn->x), loop_seconds(t.loop->opts.settings.body_ns));
    test_client_close(&c, true);
    test_api_stop(&t);
}

/* ---- what is kept ---- */

static void a_state_that_is_full_takes_no_more(void **state)
{
    (void)state;
    static struct test_api t;
    struct test_client c;
    test_api_init(&t);
    t.server.state_max = 1;
    test_api_start(&t);
    test_put(&t.store, "a", "1");
    capacity_look(t.loop);
    test_client_open(&t, &c);
    assert_string_equal(
        test_client_ask(&t, &c, "PUT /v1/kv/b"),
        "The state has reached limits.state_max_size: delete data or raise the limit");
    assert_int_equal(c.status, 507);
    t.loop->capacity = (struct capacity){.n_full = 0};
    test_client_close(&c, false);
    test_api_stop(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_address_and_each_token_has_rates_of_its_own),
        cmocka_unit_test(a_sign_of_life_passes_when_others_have_asked_too_much),
        cmocka_unit_test(without_enforcing_nobody_is_refused),
        cmocka_unit_test(who_asks_too_much_is_told_when_to_come_back),
        cmocka_unit_test(the_oldest_debts_go_first),
        cmocka_unit_test(heads_without_an_end_make_room_for_others),
        cmocka_unit_test(a_body_that_trickles_is_cut_off),
        cmocka_unit_test(a_long_loop_iteration_does_not_expire_a_body),
        cmocka_unit_test(a_state_that_is_full_takes_no_more),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
