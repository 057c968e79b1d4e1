/* api/http/request/change_log.c: what the log says of changes that requests caused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/log/log.h"
#include "tests/support/api.h"

static struct world {
    struct test_api api;
    struct test_client client;
    struct reg_prober prober;
    char lines[4096]; /* what was logged since the last ask(), each line with a newline */
} w;

static void on_line(enum log_level level, const char *area, struct slice text)
{
    size_t n = strlen(w.lines);
    (void)level;
    (void)area;
    (void)snprintf(w.lines + n, sizeof w.lines - n, "%.*s\n", (int)text.len, text.p);
}

static int probe(struct reg_prober *self, struct reg_probe_req *q)
{
    (void)self;
    q->code = 0;
    assert_true(queue_push_reply(q->reply.to, &q->reply.link));
    return 0;
}

static int open_world(void **state)
{
    (void)state;
    memset(&w, 0, sizeof w);
    w.prober.submit = probe;
    test_api_init(&w.api);
    w.api.server.prober = &w.prober;
    w.api.open[0] = true;
    test_api_start(&w.api);
    test_client_open(&w.api, &w.client);
    log_set_level(LOG_LEVEL_ERROR);
    log_set_tap(on_line, LOG_LEVEL_INFO);
    return 0;
}

static int close_world(void **state)
{
    (void)state;
    log_set_tap(NULL, LOG_LEVEL_INFO);
    test_client_close(&w.client, false);
    test_api_stop(&w.api);
    return 0;
}

/* The lines that answering @line with 200 left in the log. */
static const char *ask(const char *headers, const char *line)
{
    w.lines[0] = '\0';
    w.client.headers = headers;
    (void)test_client_ask(&w.api, &w.client, line);
    assert_int_equal(w.client.status, 200);
    return w.lines;
}

#define PARENT "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

static void a_change_carries_the_ids_of_its_request(void **state)
{
    (void)state;
    static const struct {
        const char *headers, *line, *logged;
    } rows[] = {
        {"X-Request-Id: r-1\r\n", "PUT /v1/kv/a%20b?flags=1",
         "Applied a write request: method=PUT path=/v1/kv/a?b index=2 request_id=r-1\n"},
        {"x-correlation-id: c-1\r\ntraceparent: " PARENT "\r\n", "DELETE /v1/kv/a%20b",
         "Applied a write request: method=DELETE path=/v1/kv/a?b index=3 correlation_id=c-1 "
         "traceparent=" PARENT "\n"},
        {"Traceparent: " PARENT "\r\n", "PUT /v1/agent/maintenance?enable=true",
         "Entered maintenance mode: check=_node_maintenance index=4 traceparent=" PARENT "\n"},
        {NULL, "PUT /v1/agent/maintenance?enable=false",
         "Left maintenance mode: check=_node_maintenance index=5\n"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_string_equal(ask(rows[i].headers, rows[i].line), rows[i].logged);
    }
}

static void what_changes_nothing_or_has_no_id_leaves_no_line(void **state)
{
    (void)state;
    assert_string_equal(ask(NULL, "PUT /v1/kv/a"), "");
    assert_string_equal(ask("X-Request-Id:\r\n", "PUT /v1/kv/b"), "");
    assert_string_equal(ask("X-Request-Id: r\r\n", "GET /v1/kv/a"), "");
    assert_string_equal(ask("X-Request-Id: r\r\n", "DELETE /v1/kv/nothing"), "");
}

static void a_report_is_a_change_when_the_status_is_another_one(void **state)
{
    (void)state;
    const struct reg_check check = {.check_id = SLICE_LIT("alive"),
                                    .status = SLICE_LIT("passing"),
                                    .origin = REG_ORIGIN_AGENT,
                                    .probe.kind = REG_PROBE_TTL};
    const struct reg_register c = {.flags = REG_REG_NODE,
                                   .node = {.name = SLICE_LIT("one"), .address = SLICE_LIT("::1")},
                                   .checks = &check,
                                   .n_checks = 1};
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
    assert_string_equal(ask("X-Request-Id: r\r\n", "PUT /v1/agent/check/pass/alive"), "");
    assert_string_equal(ask(NULL, "PUT /v1/agent/check/fail/alive"), "");
    assert_string_equal(
        ask("X-Request-Id: r\r\n", "PUT /v1/agent/check/fail/alive?note=x"),
        "Applied a write request: method=PUT path=/v1/agent/check/fail/alive request_id=r\n");
}

static void an_id_cannot_pass_for_another_pair(void **state)
{
    (void)state;
    char headers[400];
    assert_non_null(strstr(ask("X-Request-Id: a level=\"b\" \xff\r\n", "PUT /v1/kv/a"),
                           " request_id=a?level=\"b\"??\n"));
    (void)snprintf(headers, sizeof headers, "X-Request-Id: %0300d\r\n", 7);
    const char *line = ask(headers, "PUT /v1/kv/b");
    assert_int_equal(strlen(strstr(line, "request_id=")), strlen("request_id=\n") + 256);
}

#define T(name) cmocka_unit_test_setup_teardown(name, open_world, close_world)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_change_carries_the_ids_of_its_request),
        T(what_changes_nothing_or_has_no_id_leaves_no_line),
        T(a_report_is_a_change_when_the_status_is_another_one),
        T(an_id_cannot_pass_for_another_pair),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
