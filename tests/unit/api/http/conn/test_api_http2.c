/* HTTP/2: streams side by side, clients that owe, floods, the end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "api/http/conn/conn_h2.h"
#include "api/http/read/blocking.h"
#include "tests/support/h2_client.h"

static struct test_api t;
static struct test_h2 c;

static int begin(void **state)
{
    (void)state;
    test_api_init(&t);
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    test_h2_open(&t, &c);
    return 0;
}

/* Whatever a client did, nothing is left of it. */
static int end(void **state)
{
    unsigned turns = 0;
    (void)state;
    if (c.t != NULL) {
        test_h2_close(&c);
    }
    while (!t.stopped && t.loop->stats.connections > 0) {
        test_api_turn(&t, &turns);
    }
    if (!t.stopped) {
        assert_int_equal(t.loop->n_streams, 0);
        assert_int_equal(t.loop->client_memory.bytes, 0);
    }
    test_api_stop(&t);
    return 0;
}

static struct test_h2_answer *ask(const char *method, const char *path, const char *body)
{
    return test_h2_wait(&c, test_h2_send(&c, method, path, body, false));
}

static void assert_body(const struct test_h2_answer *a, const char *text)
{
    assert_int_equal(a->body.len, strlen(text));
    assert_memory_equal(a->body.p == NULL ? "" : a->body.p, text, strlen(text));
}

/* A key with @n bytes. */
static void store_long(const char *path, size_t n)
{
    char *text = malloc(n + 1);
    assert_non_null(text);
    memset(text, 'x', n);
    text[n] = '\0';
    assert_body(ask("PUT", path, text), "true");
    free(text);
}

/* ---- requests ---- */

static void each_stream_is_a_request_like_any_other(void **state)
{
    (void)state;
    static const struct {
        const char *method, *path, *body;
        int status;
        const char *type, *answer;
    } rows[] = {
        {"PUT", "/v1/kv/a?flags=7", "hello", 200, "application/json", "true"},
        {"GET", "/v1/kv/a?raw", NULL, 200, "text/plain", "hello"},
        {"GET", "/v1/kv/a?raw", NULL, 200, "text/plain", "hello"}, /* from the kept answers */
        {"GET", "/v1/kv/none", NULL, 404, "", ""},
        {"HEAD", "/v1/status/leader", NULL, 405, "text/plain; charset=utf-8", ""},
        {"BREW", "/v1/kv/a", NULL, 405, "text/plain; charset=utf-8", "method BREW not allowed"},
        {"GET", "/v1/kv/%zz", NULL, 400, "text/plain; charset=utf-8", "400 Bad Request"},
        {"DELETE", "/v1/kv/a", NULL, 200, "application/json", "true"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct test_h2_answer *a = ask(rows[i].method, rows[i].path, rows[i].body);
        print_message("%s %s\n", rows[i].method, rows[i].path);
        assert_int_equal(a->status, rows[i].status);
        assert_string_equal(a->type, rows[i].type);
        assert_body(a, rows[i].answer);
    }
}

/* The path of a query that waits until the key changes. */
static const char *waiting_for(const char *key)
{
    static char path[128];
    (void)snprintf(path, sizeof path, "/v1/kv/%s", key);
    unsigned long index = ask("GET", path, NULL)->index;
    (void)snprintf(path, sizeof path, "/v1/kv/%s?raw&index=%lu", key, index);
    return path;
}

static void fields_of_a_connection_are_left_out(void **state)
{
    static struct api_access access;
    (void)state;
    access.headers = SLICE_LIT("Keep-Alive: 5\r\nX-Empty:\r\nUpgrade: h2c\r\n");
    t.server.access = &access;
    assert_int_equal(ask("GET", "/v1/status/leader", NULL)->status, 200); /* the client is strict */
}

static void a_thousand_wait_on_one_connection(void **state)
{
    enum { WAITING = 1000 };
    (void)state;
    int32_t ids[WAITING];
    unsigned turns = 0;
    (void)ask("PUT", "/v1/kv/a", "1");
    const char *path = waiting_for("a");
    for (int i = 0; i < WAITING; i++) {
        ids[i] = test_h2_send(&c, "GET", path, NULL, false);
    }
    while (blocking_count(t.loop->blocking) < WAITING) {
        test_h2_turn(&c, &turns);
    }
    assert_int_equal(t.loop->stats.connections, 1);
    assert_body(ask("GET", "/v1/kv/a?raw", NULL), "1"); /* nobody stands in the way */
    (void)ask("PUT", "/v1/kv/a", "2");
    for (int i = 0; i < WAITING; i++) {
        assert_body(test_h2_wait(&c, ids[i]), "2");
    }
}

static void a_client_that_takes_its_request_back_gives_the_place_back(void **state)
{
    unsigned turns = 0;
    (void)state;
    (void)ask("PUT", "/v1/kv/a", "1");
    int32_t id = test_h2_send(&c, "GET", waiting_for("a"), NULL, false);
    while (blocking_count(t.loop->blocking) == 0) {
        test_h2_turn(&c, &turns);
    }
    assert_int_equal(nghttp2_submit_rst_stream(c.session, 0, id, NGHTTP2_CANCEL), 0);
    while (blocking_count(t.loop->blocking) > 0) {
        test_h2_turn(&c, &turns);
    }
    assert_int_equal(t.loop->n_streams, 0);
}

static void the_loop_sleeps_when_all_has_left(void **state)
{
    struct buf ping = BUF_INIT;
    unsigned turns = 0;
    (void)state;
    (void)ask("GET", "/v1/kv/a", NULL);
    test_h2_frame(&ping, NGHTTP2_PING, 0, 0, SLICE_LIT("12345678"));
    h2_touch(c.conn->h2);
    assert_false(list_empty(&t.loop->unsent));
    h2_receive(c.conn->h2, buf_slice(&ping)); /* sends it all before the turn ends */
    test_h2_turn(&c, &turns);
    assert_false(uv_is_active((uv_handle_t *)&t.loop->idle));
    buf_fini(&ping);
}

/* ---- clients that owe ---- */

static void who_does_not_fetch_one_answer_gets_the_others(void **state)
{
    enum { LONG = 400 * 1024, ANSWERS = 6 };
    (void)state;
    test_h2_close(&c);
    c.stingy = true;
    test_h2_open(&t, &c);
    assert_int_equal(nghttp2_session_set_local_window_size(c.session, 0, 0, 1 << 30), 0);
    store_long("/v1/kv/long", LONG);
    uint64_t before = t.loop->client_memory.bytes;
    int32_t ids[ANSWERS];
    for (int i = 0; i < ANSWERS; i++) {
        ids[i] = test_h2_send(&c, "GET", "/v1/kv/long?raw", NULL, false);
    }
    for (int i = 0; i < 50; i++) {
        assert_body(ask("PUT", "/v1/kv/short", "1"), "true");
        assert_body(ask("GET", "/v1/kv/short?raw", NULL), "1");
    }
    const struct test_h2_answer *a = test_h2_answer(&c, ids[0]);
    assert_true(a->status == 200 && !a->whole && a->body.len < 70000); /* its first window */
    /* They hold one body together: that of the kept answer. */
    assert_in_range(t.loop->client_memory.bytes - before, LONG, 2 * LONG);
    conn_tick(t.loop, t.loop->tick_s + 30);
    assert_int_equal(t.loop->n_streams, ANSWERS);
    (void)nghttp2_submit_window_update(c.session, 0, ids[0], LONG);
    assert_int_equal(test_h2_wait(&c, ids[0])->body.len, LONG);
    conn_tick(t.loop, t.loop->tick_s + 40);
    for (int i = 1; i < ANSWERS; i++) {
        assert_int_equal(test_h2_wait(&c, ids[i])->why, NGHTTP2_ENHANCE_YOUR_CALM);
    }
    assert_body(ask("GET", "/v1/kv/short?raw", NULL), "1");
}

static void a_body_that_stops_is_given_up(void **state)
{
    unsigned turns = 0;
    (void)state;
    int32_t half = test_h2_send(&c, "PUT", "/v1/kv/a", "half", true);
    while (t.loop->n_streams == 0) {
        test_h2_turn(&c, &turns);
    }
    conn_tick(t.loop, t.loop->tick_s + 30);
    assert_body(ask("PUT", "/v1/kv/b", "1"), "true");
    assert_int_equal(test_h2_answer(&c, half)->status, 0);
    conn_tick(t.loop, t.loop->tick_s + 40);
    assert_int_equal(test_h2_wait(&c, half)->status, 408);
    conn_tick(t.loop, t.loop->tick_s + 10);
    while (!test_h2_answer(&c, half)->closed) { /* it never ends its side */
        test_h2_turn(&c, &turns);
    }
    assert_false(c.over);
}

static void a_body_that_is_too_long_is_refused(void **state)
{
    enum { TOO_LONG = 600 * 1024 };
    static char text[TOO_LONG + 1];
    (void)state;
    memset(text, 'x', TOO_LONG);
    assert_int_equal(ask("PUT", "/v1/kv/a", text)->status, 413);
    assert_body(ask("PUT", "/v1/kv/a", "1"), "true");
}

static void when_memory_is_short_the_oldest_debt_goes(void **state)
{
    enum { PART = 300 * 1024 };
    static char text[PART + 1];
    unsigned turns = 0;
    (void)state;
    memset(text, 'x', PART);
    int32_t ids[3];
    t.loop->client_memory.max = 1024 * 1024;
    for (int i = 0; i < 3; i++) {
        ids[i] = test_h2_send(&c, "PUT", "/v1/kv/a", text, true);
        for (int n = 0; n < 200 && t.loop->n_streams > 0; n++) {
            test_h2_turn(&c, &turns);
        }
    }
    assert_int_equal(test_h2_wait(&c, ids[0])->status, 408);
    assert_true(t.loop->client_memory.bytes <= t.loop->client_memory.max);
    assert_int_equal(test_h2_answer(&c, ids[2])->status, 0);
}

/* ---- floods ---- */

/* A head as fields without any compression: each shorter than 127 bytes. */
static void add_literal(struct buf *out, const char *name, const char *value)
{
    buf_add_char(out, 0);
    buf_add_char(out, (char)strlen(name));
    buf_add_str(out, name);
    buf_add_char(out, (char)strlen(value));
    buf_add_str(out, value);
}

static void add_request(struct buf *out)
{
    add_literal(out, ":method", "GET");
    add_literal(out, ":scheme", "https");
    add_literal(out, ":path", "/v1/status/leader");
    add_literal(out, ":authority", "x");
}

enum { FLOOD = 20000 };

static void add_pings(struct buf *out)
{
    for (int i = 0; i < FLOOD; i++) {
        test_h2_frame(out, NGHTTP2_PING, 0, 0, SLICE_LIT("12345678"));
    }
}

static void add_settings(struct buf *out)
{
    for (int i = 0; i < FLOOD; i++) {
        test_h2_frame(out, NGHTTP2_SETTINGS, 0, 0, SLICE_LIT("\0\4\0\0\0\1"));
    }
}

static void add_resets(struct buf *out)
{
    struct buf head = BUF_INIT;
    add_request(&head);
    for (int32_t i = 0; i < FLOOD; i++) {
        test_h2_frame(out, NGHTTP2_HEADERS, 5, 2 * i + 1, buf_slice(&head));
        test_h2_frame(out, NGHTTP2_RST_STREAM, 0, 2 * i + 1, SLICE_LIT("\0\0\0\10"));
    }
    buf_fini(&head);
}

/* Heads that never end: of nothing, of fields, of one field that the table holds. */
static void add_empty_head(struct buf *out)
{
    test_h2_frame(out, NGHTTP2_HEADERS, 0, 1, SLICE_LIT(""));
    for (int i = 0; i < FLOOD; i++) {
        test_h2_frame(out, NGHTTP2_CONTINUATION, 0, 1, SLICE_LIT(""));
    }
}

static void add_endless_head(struct buf *out)
{
    struct buf fields = BUF_INIT;
    while (fields.len < 16000) {
        add_literal(&fields, "a", "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb");
    }
    test_h2_frame(out, NGHTTP2_HEADERS, 0, 1, SLICE_LIT(""));
    for (int i = 0; i < 200; i++) {
        test_h2_frame(out, NGHTTP2_CONTINUATION, 0, 1, buf_slice(&fields));
    }
    buf_fini(&fields);
}

static void a_flood_ends_its_connection(void **state)
{
    static const struct {
        const char *name;
        void (*add)(struct buf *out);
    } rows[] = {{"PING, whose answers nobody reads", add_pings},
                {"SETTINGS, the same", add_settings},
                {"requests that are taken back", add_resets},
                {"an empty head without an end", add_empty_head},
                {"a long head without an end", add_endless_head}};
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf all = BUF_INIT;
        unsigned turns = 0;
        print_message("%s\n", rows[i].name);
        buf_add_str(&all, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        test_h2_frame(&all, NGHTTP2_SETTINGS, 0, 0, SLICE_LIT(""));
        rows[i].add(&all);
        assert_true(buf_ok(&all));
        test_h2_raw(&c, buf_slice(&all));
        while (t.loop->n_streams > 0 ||
               (c.conn != NULL && !list_empty(&t.loop->conns) && c.conn->state == CONN_STREAMS)) {
            test_api_turn(&t, &turns);
        }
        assert_in_range(t.loop->client_memory.bytes, 0, 1024 * 1024);
        buf_fini(&all);
        test_h2_close(&c);
        test_h2_open(&t, &c);
    }
}

static void a_head_that_is_too_large_is_refused(void **state)
{
    char path[4096];
    (void)state;
    t.loop->opts.settings.header_max = 2048;
    memset(path, 'x', sizeof path - 1);
    memcpy(path, "/v1/kv/", 7);
    path[sizeof path - 1] = '\0';
    assert_int_equal(ask("GET", path, NULL)->status, 431);
    assert_int_equal(ask("GET", "/v1/kv/a", NULL)->status, 404);
}

/* ---- the end ---- */

static void when_the_server_stops_what_is_on_its_way_is_answered(void **state)
{
    unsigned turns = 0;
    (void)state;
    (void)ask("PUT", "/v1/kv/a", "1");
    int32_t waits = test_h2_send(&c, "GET", waiting_for("a"), NULL, false);
    int32_t half = test_h2_send(&c, "PUT", "/v1/kv/b", "half", true);
    while (t.loop->n_streams < 2 || blocking_count(t.loop->blocking) == 0) {
        test_h2_turn(&c, &turns);
    }
    test_api_begin_stop(&t);
    int32_t late = test_h2_send(&c, "GET", "/v1/kv/a?raw", NULL, false); /* it does not know yet */
    assert_body(test_h2_wait(&c, late), "1");
    assert_body(test_h2_wait(&c, waits), "1");
    while (!c.told) {
        test_h2_turn(&c, &turns);
    }
    assert_int_equal(c.why, NGHTTP2_NO_ERROR);
    while (!c.over) { /* the half one goes when there was time for the rest */
        if (!t.stopped) {
            conn_tick(t.loop, t.loop->tick_s + 1);
        }
        test_h2_turn(&c, &turns);
    }
    assert_int_equal(test_h2_answer(&c, half)->status, 408);
}

static void who_asks_nothing_is_told_to_go(void **state)
{
    unsigned turns = 0;
    (void)state;
    (void)ask("PUT", "/v1/kv/a", "1");
    conn_tick(t.loop, t.loop->tick_s + 100);
    assert_body(ask("GET", "/v1/kv/a?raw", NULL), "1");
    conn_tick(t.loop, t.loop->tick_s + 100);
    assert_body(ask("GET", "/v1/kv/a?raw", NULL), "1");
    conn_tick(t.loop, t.loop->tick_s + 130);
    while (!c.over) {
        test_h2_turn(&c, &turns);
    }
    assert_true(c.told && c.why == NGHTTP2_NO_ERROR);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_stream_is_a_request_like_any_other, begin, end),
        cmocka_unit_test_setup_teardown(fields_of_a_connection_are_left_out, begin, end),
        cmocka_unit_test_setup_teardown(a_thousand_wait_on_one_connection, begin, end),
        cmocka_unit_test_setup_teardown(a_client_that_takes_its_request_back_gives_the_place_back,
                                        begin, end),
        cmocka_unit_test_setup_teardown(the_loop_sleeps_when_all_has_left, begin, end),
        cmocka_unit_test_setup_teardown(who_does_not_fetch_one_answer_gets_the_others, begin, end),
        cmocka_unit_test_setup_teardown(a_body_that_stops_is_given_up, begin, end),
        cmocka_unit_test_setup_teardown(a_body_that_is_too_long_is_refused, begin, end),
        cmocka_unit_test_setup_teardown(when_memory_is_short_the_oldest_debt_goes, begin, end),
        cmocka_unit_test_setup_teardown(a_flood_ends_its_connection, begin, end),
        cmocka_unit_test_setup_teardown(a_head_that_is_too_large_is_refused, begin, end),
        cmocka_unit_test_setup_teardown(when_the_server_stops_what_is_on_its_way_is_answered, begin,
                                        end),
        cmocka_unit_test_setup_teardown(who_asks_nothing_is_told_to_go, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
