/* api/agent/: what the cluster owns, asked of a server that does not host it.
 * Commands are applied at once; the test plays the prober, and what happens between a look and a
 * command. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "api/endpoints/ownership.h"
#include "base/log/log.h"
#include "registry/catalog/owned.h"
#include "tests/support/api.h"

static struct world {
    struct test_api api;
    struct test_client client;
    struct reg_proposer proposer;
    struct reg_prober prober;
    void (*before)(void); /* the next command, or question to the prober; once */
    unsigned proposals;
    char asked[64];   /* "node check status" of the last question to the prober */
    int code;         /* what the prober answers while it is not 0, once */
    const char *live; /* the newest status of "alive" here, if the store does not have it */

    unsigned deliveries; /* heartbeats that reached the prober */
    unsigned delays;     /* deliveries with reg_probe_req.delayed */
    unsigned rejections; /* by reject_each_heartbeat() */
    unsigned ignored;    /* the prober accepts this many further heartbeats without a write */
    bool caught_up;      /* the read barrier opens at the next heartbeat */
    bool hold;           /* the prober stores the next request in @held, and does not reply */
    struct reg_probe_req *held;
} w;

static void happen(void)
{
    void (*before)(void) = w.before;
    w.before = NULL;
    if (before != NULL) {
        before();
    }
}

static int propose(struct reg_proposer *self, struct reg_proposal *p)
{
    (void)self;
    happen();
    w.proposals++;
    return test_api_propose(&w.api.proposer, p);
}

static void write_status(struct slice node, struct slice id, struct slice status)
{
    struct buf cmd = BUF_INIT;
    reg_command_check_status(
        &cmd, &(struct reg_check_status){.node = node, .check_id = id, .status = status});
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void accept_heartbeat(const struct reg_probe_req *q)
{
    w.deliveries++;
    w.delays += q->delayed;
    w.api.open[0] = w.api.open[0] || w.caught_up;
    if (w.ignored > 0) {
        w.ignored--;
    } else {
        write_status(q->node.len > 0 ? q->node : SLICE_LIT("one"), q->check_id, q->status);
    }
}

static int probe(struct reg_prober *self, struct reg_probe_req *q)
{
    (void)self;
    happen();
    (void)snprintf(w.asked, sizeof w.asked, "%.*s %.*s %.*s", (int)q->node.len,
                   q->node.len == 0 ? "" : q->node.p, (int)q->check_id.len,
                   q->check_id.len == 0 ? "" : q->check_id.p, (int)q->status.len,
                   q->status.len == 0 ? "" : q->status.p);
    if (q->op == REG_PROBE_REQ_LIVE && w.live != NULL) {
        q->live = calloc(1, sizeof *q->live);
        assert_non_null(q->live);
        *q->live =
            (struct reg_live_check){.check_id = SLICE_LIT("alive"), .status = slice_str(w.live)};
        q->n_live = 1;
    }
    if (q->op == REG_PROBE_REQ_TTL && w.code == 0) {
        accept_heartbeat(q);
    }
    q->code = w.code;
    w.code = 0;
    if (w.hold) {
        w.hold = false;
        w.held = q;
    } else {
        assert_true(queue_push_reply(q->reply.to, &q->reply.link));
    }
    return 0;
}

static void server(const char *name)
{
    struct buf cmd = BUF_INIT;
    const struct reg_register c = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(name), .address = SLICE_LIT("10.0.0.9")},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
    };
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

/* Instance "w" with the check "alive" is, or moves, there. */
static void put(const char *node)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check check = {.check_id = SLICE_LIT("alive"),
                                    .service_id = SLICE_LIT("w"),
                                    .status = SLICE_LIT("passing"),
                                    .origin = REG_ORIGIN_AGENT,
                                    .probe.kind = REG_PROBE_TTL};
    const struct reg_register c = {
        .flags = REG_REG_SERVICE | REG_REG_MOVE,
        .node.name = slice_str(node),
        .service = {.id = SLICE_LIT("w"),
                    .name = SLICE_LIT("web"),
                    .address = SLICE_LIT("10.1.0.1"),
                    .port = 80,
                    .origin = REG_ORIGIN_CLUSTER},
        .checks = &check,
        .n_checks = 1,
    };
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void put_two(void)
{
    put("two");
}

static void put_three(void)
{
    put("three");
}

static int open_world(void **state)
{
    (void)state;
    log_set_level(LOG_LEVEL_ERROR);
    memset(&w, 0, sizeof w);
    w.proposer.propose = propose;
    w.prober.submit = probe;
    test_api_init(&w.api);
    w.api.server.proposer = &w.proposer;
    w.api.server.prober = &w.prober;
    w.api.server.cluster_owned = true;
    w.api.open[0] = true;
    test_api_start(&w.api);
    server("one"); /* ourselves */
    server("two");
    server("three");
    test_client_open(&w.api, &w.client);
    return 0;
}

static int close_world(void **state)
{
    (void)state;
    test_client_close(&w.client, false);
    test_api_stop(&w.api);
    return 0;
}

static int ask(const char *line)
{
    (void)test_client_ask(&w.api, &w.client, line);
    return w.client.status;
}

/* On which node is the check? "" for none. */
static const char *home(const char *check)
{
    static char text[16];
    struct reg_iter it;
    struct reg_check c;
    text[0] = '\0';
    reg_reader_sync(w.api.store.rd);
    reg_read_begin(w.api.store.rd);
    reg_all_checks(w.api.store.rd, &it);
    while (reg_checks_next(&it, &c)) {
        if (slice_is(c.check_id, check)) {
            (void)snprintf(text, sizeof text, "%.*s", (int)c.node.len, c.node.p);
        }
    }
    reg_iter_end(&it);
    reg_read_end(w.api.store.rd);
    return text;
}

static void an_address_of_its_own_makes_it_the_clusters(void **state)
{
    (void)state;
    static const struct {
        const char *own, *address;
        bool owned;
    } rows[] = {
        {"10.0.0.1", "10.1.0.1", true},     {"10.0.0.1", "", false},
        {"10.0.0.1", "10.0.0.1", false},    {"10.0.0.1", "ONE", false},
        {"10.0.0.1", "web.internal", true}, {"10.0.0.1", "localhost", false},
        {"10.0.0.1", "127.0.0.1", false},   {"10.0.0.1", "::1", false},
        {"127.0.0.1", "127.0.0.1", false},  {"127.0.0.1", "127.0.0.2", true},
        {"fd00::1", "fd00::2", true},       {"fd00::1", "FD00::1", false},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct api_server s = w.api.server;
        const struct api_req r = {.server = &s};
        s.address = rows[i].own;
        if (ownership_is_cluster_address(&r, slice_str(rows[i].address)) != rows[i].owned) {
            fail_msg("%s at %s", rows[i].address, rows[i].own);
        }
        s.cluster_owned = false;
        assert_false(ownership_is_cluster_address(&r, slice_str(rows[i].address)));
    }
}

static void it_is_kept_through_any_server(void **state)
{
    (void)state;
    put("two");
    assert_int_equal(ask("PUT /v1/agent/check/warn/alive"), 200);
    assert_string_equal(w.asked, "two alive warning");
    assert_int_equal(ask("PUT /v1/agent/service/maintenance/w?enable=true"), 200);
    assert_string_equal(home("_service_maintenance:w"), "two");
    assert_int_equal(ask("GET /v1/agent/health/service/id/w"), 503);
    assert_int_equal(ask("PUT /v1/agent/service/maintenance/w?enable=false"), 200);
    assert_string_equal(home("_service_maintenance:w"), "");
    assert_int_equal(ask("GET /v1/agent/service/w"), 200);
    assert_int_equal(ask("PUT /v1/agent/check/deregister/alive"), 200);
    assert_string_equal(home("alive"), "");
    assert_int_equal(ask("PUT /v1/agent/service/deregister/w"), 200);
    assert_int_equal(ask("GET /v1/agent/service/w"), 404);
    assert_int_equal(w.api.n_asked, 0);
}

static void lists_show_what_is_hosted_here(void **state)
{
    (void)state;
    put("two");
    assert_string_equal(test_client_ask(&w.api, &w.client, "GET /v1/agent/services"), "{}");
    put("one");
    assert_non_null(strstr(test_client_ask(&w.api, &w.client, "GET /v1/agent/services"), "\"w\""));
}

static void what_is_not_there_is_looked_for_again_when_the_store_has_caught_up(void **state)
{
    (void)state;
    static const char *const lines[] = {
        "PUT /v1/agent/check/pass/alive",     "PUT /v1/agent/service/maintenance/w?enable=true",
        "GET /v1/agent/health/service/id/w",  "PUT /v1/agent/check/deregister/alive",
        "PUT /v1/agent/service/deregister/w",
    };
    w.api.open[0] = false;
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        for (int there = 0; there < 2; there++) {
            unsigned turns = 0;
            test_client_send(&w.client, lines[i]);
            while (w.api.n_questions == 0) {
                test_api_turn(&w.api, &turns);
            }
            if (there == 1) {
                put("two");
            }
            test_api_answer(&w.api, 0);
            test_client_wait(&w.api, &w.client);
            bool unknown = w.client.status == 404;
            if (unknown != (there == 0)) {
                fail_msg("%s: %d", lines[i], w.client.status);
            }
        }
        (void)test_deregister(&w.api.store, "two", "w", "");
    }
}

static void what_moves_between_look_and_command_is_found_again(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        const char *check, *home; /* afterwards */
    } rows[] = {
        {"PUT /v1/agent/check/deregister/alive", "alive", ""},
        {"PUT /v1/agent/service/deregister/w", "alive", ""},
        {"PUT /v1/agent/service/maintenance/w?enable=true", "_service_maintenance:w", "three"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        put("two");
        w.before = put_three;
        w.proposals = 0;
        assert_int_equal(ask(rows[i].line), 200);
        assert_int_equal(w.proposals, 2);
        assert_string_equal(home(rows[i].check), rows[i].home);
    }
}

static void a_report_follows_its_check(void **state)
{
    (void)state;
    put("two");
    w.before = put_three;
    w.code = E_NOTFOUND;
    assert_int_equal(ask("PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, "three alive passing");
    put("two");
    w.before = put_three;
    w.code = E_TIMEOUT; /* two is gone, and the leader has moved it */
    assert_int_equal(ask("PUT /v1/agent/check/fail/alive"), 200);
    assert_string_equal(w.asked, "three alive critical");
    put("one"); /* ours: nobody else need be asked */
    assert_int_equal(ask("PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, " alive passing");
}

static void with_scope_node_each_server_has_its_own(void **state)
{
    (void)state;
    w.api.server.cluster_owned = false;
    put_two();
    assert_int_equal(ask("PUT /v1/agent/check/pass/alive"), 404);
    assert_int_equal(ask("PUT /v1/agent/service/deregister/w"), 404);
    assert_int_equal(ask("GET /v1/agent/service/w"), 404);
    assert_int_equal(w.proposals, 0);
    assert_string_equal(home("alive"), "two");
}

/* ---- hosts that share an id ---- */

/* The host at @ip asks. */
static int ask_from(const char *ip, const char *line)
{
    char headers[64];
    (void)snprintf(headers, sizeof headers, "X-Forwarded-For: %s\r\n", ip);
    w.client.headers = headers;
    int status = ask(line);
    w.client.headers = NULL;
    return status;
}

/* The end of line that ask() adds is of the body. */
static int register_line(const char *line, const char *ip, const char *body)
{
    char headers[512];
    (void)snprintf(headers, sizeof headers,
                   "X-Forwarded-For: %s, 10.9.9.9\r\nContent-Length: %zu\r\n\r\n%s", ip,
                   strlen(body) + 2, body);
    w.client.headers = headers;
    int status = ask(line);
    w.client.headers = NULL;
    return status;
}

static int register_body(const char *ip, const char *body)
{
    return register_line("PUT /v1/agent/service/register", ip, body);
}

/* The host at @ip registers its "w" with a TTL check "alive". */
static int register_by(const char *line, const char *ip)
{
    char body[256];
    (void)snprintf(body, sizeof body,
                   "{\"Name\":\"w\",\"Address\":\"%s\",\"Port\":80,"
                   "\"Check\":{\"CheckID\":\"alive\",\"TTL\":\"1h\"}}",
                   ip);
    return register_line(line, ip, body);
}

static int register_from(const char *ip)
{
    return register_by("PUT /v1/agent/service/register", ip);
}

static void hosts_that_share_an_id_have_an_instance_each(void **state)
{
    (void)state;
    char said[128];
    put("two"); /* w, at 10.1.0.1 */
    assert_int_equal(register_from("10.1.0.2"), 200);
    assert_string_equal(home("alive"), "two");
    assert_string_equal(home("alive@10.1.0.2"), "one");
    assert_string_equal(test_client_header(&w.client, "X-Definition-Warnings", said),
                        "the ID \"w\" is also in use at 10.1.0.1: this instance is listed as "
                        "\"w@10.1.0.2\"");
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, " alive@10.1.0.2 passing");
    assert_int_equal(ask_from("10.1.0.1", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, "two alive passing");
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/maintenance?enable=true"), 200);
    assert_string_equal(home("_node_maintenance"), "");
    assert_string_equal(home("_node_maintenance:w@10.1.0.2"), "one");
    assert_int_equal(ask_from("10.1.0.1", "GET /v1/agent/health/service/id/w"), 200);
    assert_int_equal(ask_from("10.1.0.2", "GET /v1/agent/health/service/id/w"), 503);
    assert_int_equal(ask("PUT /v1/agent/service/deregister/w"), 409);
    assert_int_equal(ask("PUT /v1/agent/service/maintenance/w?enable=true"), 409);
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/service/deregister/w"), 200);
    assert_string_equal(home("alive@10.1.0.2"), "");
    assert_string_equal(home("alive"), "two");
    assert_int_equal(ask("PUT /v1/agent/service/deregister/w"), 200); /* the only one */
}

/* The "w" of the host at 10.1.0.2 is registered through the server @node, and listed by these ids.
 */
static void put_second(const char *node, const char *id, const char *check_id)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(check_id),
                                    .service_id = slice_str(id),
                                    .status = SLICE_LIT("critical"),
                                    .origin = REG_ORIGIN_AGENT,
                                    .probe.kind = REG_PROBE_TTL};
    reg_command_register(&cmd, &(struct reg_register){
                                   .flags = REG_REG_SERVICE,
                                   .node.name = slice_str(node),
                                   .service = {.id = slice_str(id),
                                               .name = SLICE_LIT("w"),
                                               .address = SLICE_LIT("10.1.0.2"),
                                               .origin = REG_ORIGIN_CLUSTER},
                                   .checks = &check,
                                   .n_checks = 1,
                               });
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void put_apart(void)
{
    put_second("three", "w@10.1.0.2", "alive@10.1.0.2");
}

/* @line is asked by @ip of a store that is behind; @news come to it before the leader's answer. */
static int ask_before(const char *ip, const char *line, void (*news)(void))
{
    char headers[64];
    unsigned turns = 0;
    (void)snprintf(headers, sizeof headers, "X-Forwarded-For: %s\r\n", ip);
    w.client.headers = headers;
    w.api.open[0] = false;
    test_client_send(&w.client, line);
    while (w.api.n_questions == 0) {
        test_api_turn(&w.api, &turns);
    }
    w.client.headers = NULL;
    news();
    w.caught_up = true;
    test_api_answer(&w.api, 0);
    test_client_wait(&w.api, &w.client);
    w.caught_up = false;
    w.api.open[0] = true;
    return w.client.status;
}

/* What @ip asks is answered after its "w" has come to this store, which had only another host's. */
static int ask_behind(const char *ip, const char *line)
{
    put("two"); /* w, at 10.1.0.1 */
    return ask_before(ip, line, put_apart);
}

static void anothers_is_not_taken_for_what_has_not_come_here_yet(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        int status;
        const char *home, *other; /* of "alive@10.1.0.2" and "alive" afterwards */
    } rows[] = {
        {"PUT /v1/agent/check/pass/alive", 200, "three", "two"},
        {"PUT /v1/agent/check/fail/alive", 200, "three", "two"},
        {"GET /v1/agent/health/service/id/w", 503, "three", "two"},
        {"PUT /v1/agent/check/deregister/alive", 200, "", "two"},
        {"PUT /v1/agent/service/deregister/w", 200, "", "two"},
        {"PUT /v1/agent/service/maintenance/w?enable=true", 200, "three", "two"},
        {"PUT /v1/agent/maintenance?enable=true", 200, "three", "two"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        w.asked[0] = '\0';
        if (ask_behind("10.1.0.2", rows[i].line) != rows[i].status) {
            fail_msg("%s: %d", rows[i].line, w.client.status);
        }
        assert_string_equal(home("alive@10.1.0.2"), rows[i].home);
        assert_string_equal(home("alive"), rows[i].other);
        assert_string_equal(home("_service_maintenance:w"), "");
        assert_string_equal(home("_node_maintenance"), "");
        if (strstr(rows[i].line, "/check/pass") != NULL) {
            assert_string_equal(w.asked, "three alive@10.1.0.2 passing");
        } else if (strstr(rows[i].line, "/check/fail") != NULL) {
            assert_string_equal(w.asked, "three alive@10.1.0.2 critical");
        }
        (void)test_deregister(&w.api.store, "three", "w@10.1.0.2", "");
    }
}

/* A program and its script both deregister it, a heartbeat comes late: another host's has no part
 * in that. Nor has it once the host has the id again. */
static void what_a_host_says_of_what_it_had_is_not_for_anothers(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        int status;
    } rows[] = {
        {"PUT /v1/agent/service/deregister/w", 404},
        {"PUT /v1/agent/service/maintenance/w?enable=true", 404},
        {"PUT /v1/agent/check/fail/alive", 404},
        {"PUT /v1/agent/check/deregister/alive", 404},
        {"GET /v1/agent/service/w", 404},
        {"GET /v1/agent/health/service/id/w", 404},
    };
    assert_int_equal(register_from("10.1.0.1"), 200);
    assert_int_equal(register_from("10.1.0.2"), 200);
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/service/deregister/w"), 200);
    w.asked[0] = '\0';
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (ask_from("10.1.0.2", rows[i].line) != rows[i].status) {
            fail_msg("%s: %d", rows[i].line, w.client.status);
        }
        assert_string_equal(home("alive"), "one");
        assert_string_equal(home("_service_maintenance:w"), "");
        assert_null(strstr(w.asked, "alive"));
    }
    assert_int_equal(register_from("10.1.0.2"), 200);
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, " alive@10.1.0.2 passing");
    assert_int_equal(ask_from("10.1.0.9", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, " alive passing");
}

/* What a registrar or a program behind a balancer may not know. */
static void a_registration_that_goes_astray_is_told(void **state)
{
    (void)state;
    static const struct {
        const char *from, *body;
        const char *said; /* how X-Definition-Warnings begins; "": not at all */
    } rows[] = {
        {"10.0.0.1", "{\"Name\":\"bare\"}", ""},
        {"10.1.0.9", "{\"Name\":\"other\",\"Address\":\"10.1.0.2\"}", ""},
        {"10.1.0.2",
         "{\"Name\":\"far\",\"Address\":\"10.1.0.2\",\"Check\":{\"Interval\":\"9s\","
         "\"HTTP\":\"http://localhost:80/\"}}",
         "check \"service:far\" targets \"localhost\", which refers to the server \"one\""},
        {"10.1.0.2",
         "{\"Name\":\"far\",\"Address\":\"10.1.0.2\",\"Check\":{\"Interval\":\"9s\","
         "\"GRPC\":\"[::1]:80/x\"}}",
         "check \"service:far\" targets \"::1\""},
        {"10.1.0.2",
         "{\"Name\":\"far\",\"Address\":\"10.1.0.2\",\"Check\":{\"Interval\":\"9s\","
         "\"TCP\":\"10.1.0.2:80\"}}",
         ""},
        {"10.0.0.1", "{\"Name\":\"near\",\"Check\":{\"Interval\":\"9s\",\"TCP\":\"localhost:80\"}}",
         ""},
        {"10.1.0.9", "{\"Name\":\"w\",\"Address\":\"10.1.0.1\"}", ""}, /* it moves */
        {"10.1.0.9", "{\"Name\":\"v\",\"Address\":\"10.1.0.2\"}",
         "the ID \"v\" is also in use at 10.1.0.1, so it is ambiguous"},
    };
    struct buf cmd = BUF_INIT;
    char said[128];
    w.api.server.address = "10.0.0.1";
    put("two");
    reg_command_register(&cmd, &(struct reg_register){
                                   .flags = REG_REG_SERVICE,
                                   .node.name = SLICE_LIT("two"),
                                   .service = {.id = SLICE_LIT("v"),
                                               .name = SLICE_LIT("v"),
                                               .address = SLICE_LIT("10.1.0.1"),
                                               .origin = REG_ORIGIN_CLUSTER},
                               });
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(register_body(rows[i].from, rows[i].body), 200);
        (void)test_client_header(&w.client, "X-Definition-Warnings", said);
        if (strncmp(said, rows[i].said, strlen(rows[i].said)) != 0 ||
            (said[0] != '\0') != (rows[i].said[0] != '\0')) {
            fail_msg("row %zu: %s", i, said);
        }
    }
    assert_int_equal(ask_from("10.1.0.9", "PUT /v1/agent/service/deregister/v@10.1.0.1"), 200);
    assert_int_equal(register_body("10.1.0.9", rows[sizeof rows / sizeof rows[0] - 1].body), 200);
    assert_string_equal(test_client_header(&w.client, "X-Definition-Warnings", said), "");
}

/* What proxies write into X-Forwarded-For. */
static void a_host_is_known_however_a_proxy_writes_it(void **state)
{
    (void)state;
    static const struct {
        const char *forwarded;
        bool own; /* 10.1.0.2, which has a "w" beside that of 10.1.0.1 */
    } rows[] = {
        {"10.1.0.2", true},
        {"10.1.0.2, 10.9.9.9", true},
        {"10.1.0.2 , 10.9.9.9", true},
        {"10.1.0.2:51234", true},
        {"10.1.0.2:51234, 10.9.9.9:80", true},
        {"::ffff:10.1.0.2", true},
        {"[::ffff:10.1.0.2]:51234", true},
        {"[::ffff:10.1.0.2]", true},
        {"10.1.0.2\r\nX-Forwarded-For: 10.1.0.1", true}, /* another proxy adds a line */
        {"10.1.0.1:51234", false},
        {"::ffff:10.1.0.1", false},
        {"[::ffff:10.1.0.2", false},
        {"unknown", false},
        {":", false},
        {"[", false},
        {"[]:1", false},
        {"", false},
    };
    assert_int_equal(register_from("10.1.0.1"), 200);
    assert_int_equal(register_from("10.1.0.2"), 200);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(ask_from(rows[i].forwarded, "GET /v1/agent/service/w"), 200);
        if ((strstr(w.client.body.p, "\"Address\":\"10.1.0.2\"") != NULL) != rows[i].own) {
            fail_msg("%s: %s", rows[i].forwarded, w.client.body.p);
        }
    }
}

static void drop_two(void)
{
    (void)test_deregister(&w.api.store, "two", "w", "");
}

static void report_lost_contact(struct reg_proposer *self, struct reg_proposer_status *out)
{
    (void)self;
    out->contact.state = REG_CONTACT_LOST;
}

/* Another server took its registration, or its end, a moment ago. */
static void a_host_reads_what_it_wrote_elsewhere(void **state)
{
    (void)state;
    assert_int_equal(ask_before("10.1.0.1", "GET /v1/agent/service/w", put_two), 200);
    assert_int_equal(ask_before("10.1.0.1", "GET /v1/agent/service/w", drop_two), 404);
    assert_int_equal(ask_before("10.1.0.1", "GET /v1/agent/health/service/id/w", put_two), 200);
    assert_int_equal(ask_before("10.1.0.1", "GET /v1/agent/health/service/id/w", drop_two), 404);

    w.api.known_leader = false; /* during an election */
    w.api.server.lists_by_host = true;
    w.api.loop->moment.at_ms = UINT64_MAX;
    assert_int_equal(ask_before("10.1.0.1", "GET /v1/agent/checks", put_two), 200);
    assert_non_null(strstr(w.client.body.p, "alive"));
    assert_int_equal(ask_before("10.1.0.1", "GET /v1/agent/service/w", drop_two), 404);

    w.api.proposer.status = report_lost_contact;
    w.api.open[0] = false;
    put("two");
    assert_int_equal(ask_from("10.1.0.1", "GET /v1/agent/service/w"), 200);
}

/* A registrar's heartbeats count while nobody leads. */
static void a_report_that_changes_nothing_needs_no_leader(void **state)
{
    (void)state;
    put("two");
    w.api.open[0] = false;
    w.api.known_leader = false;
    w.api.refuse = E_NOTLEADER;
    assert_int_equal(ask_from("10.1.0.9", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, "two alive passing");
}

/* Before ids were told apart two hosts may have come through two servers. */
static void those_that_have_one_id_already_keep_it(void **state)
{
    (void)state;
    put("one");
    put_second("two", "w", "alive");
    assert_int_equal(register_from("10.1.0.2"), 200);
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, "two alive passing");
    assert_int_equal(ask_from("10.1.0.1", "PUT /v1/agent/check/pass/alive"), 200);
    assert_string_equal(w.asked, " alive passing");
    assert_int_equal(ask_from("10.1.0.2", "PUT /v1/agent/service/deregister/w"), 200);
    assert_string_equal(home("alive"), "one");
}

static void an_id_that_is_taken_meanwhile_is_told_apart(void **state)
{
    (void)state;
    w.before = put_two;
    assert_int_equal(register_from("10.1.0.2"), 200);
    assert_int_equal(w.proposals, 2);
    assert_string_equal(home("alive"), "two");
    assert_string_equal(home("alive@10.1.0.2"), "one");
}

/* An answer about "w" is another one for each host, also when it is kept or waited for. */
static void a_host_reads_its_own(void **state)
{
    (void)state;
    put("one");
    assert_int_equal(register_from("10.1.0.2"), 200);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(ask_from("10.1.0.1", "GET /v1/agent/service/w"), 200);
        assert_non_null(strstr(w.client.body.p, "\"Address\":\"10.1.0.1\""));
        assert_int_equal(ask_from("10.1.0.2", "GET /v1/agent/service/w"), 200);
        assert_non_null(strstr(w.client.body.p, "\"Address\":\"10.1.0.2\""));
    }
}

/* registration_scope "host": Nomad's clients deregister what they find and do not know. */
static void a_host_may_have_lists_of_its_own(void **state)
{
    (void)state;
    static const struct {
        const char *from, *path, *has, *lacks;
    } rows[] = {
        {"10.1.0.1", "GET /v1/agent/services", "\"Address\":\"10.1.0.1\"", "10.1.0.2"},
        {"10.1.0.2", "GET /v1/agent/services", "{\"w\":{\"ID\":\"w\"", "10.1.0.1"},
        {"10.1.0.3", "GET /v1/agent/services", "{}", "w"},
        {"10.0.0.1", "GET /v1/agent/services", "\"w\"", "10.1.0.2"}, /* what is hosted here */
        {"10.1.0.1", "GET /v1/agent/services?filter=ID==w", "\"w\"", "10.1.0.2"},
        {"10.1.0.2", "GET /v1/agent/services?filter=ID==v", "{}", "w"},
        {"10.1.0.1", "GET /v1/agent/checks", "\"CheckID\":\"alive\"", "@"},
        {"10.1.0.2", "GET /v1/agent/checks", "\"CheckID\":\"alive\"", "@"},
        {"10.1.0.3", "GET /v1/agent/checks", "{}", "alive"},
        {"10.1.0.2", "GET /v1/agent/health/service/name/w", "10.1.0.2", "10.1.0.1"},
    };
    w.api.server.lists_by_host = true;
    w.api.server.address = "10.0.0.1";
    put("one"); /* that of 10.1.0.1 */
    put_apart();
    for (size_t i = 0; i < 2 * sizeof rows / sizeof rows[0]; i++) { /* also when it is kept */
        const size_t n = i / 2;
        (void)ask_from(rows[n].from, rows[n].path);
        if (strstr(w.client.body.p, rows[n].has) == NULL ||
            strstr(w.client.body.p, rows[n].lacks) != NULL) {
            fail_msg("%s from %s: %s", rows[n].path, rows[n].from, w.client.body.p);
        }
    }
}

/* The prober's newest results are of this server's checks. Those of another may have the same ids.
 */
static void anothers_results_are_not_its_own(void **state)
{
    (void)state;
    put("two");
    w.live = "critical";
    assert_int_equal(ask_from("10.1.0.1", "GET /v1/agent/health/service/id/w"), 200);
    put("one");
    assert_int_equal(ask_from("10.1.0.1", "GET /v1/agent/health/service/id/w"), 503);
}

/* A script has seen it on "two", and this store still does. */
static void what_a_script_writes_waits_for_where_it_is(void **state)
{
    (void)state;
    static const char body[] =
        "{\"Node\":\"two\",\"Address\":\"10.0.0.9\",\"Check\":{\"CheckID\":\"alive\","
        "\"Name\":\"alive\",\"ServiceID\":\"w\",\"Status\":\"warning\"}}";
    char headers[512];
    unsigned turns = 0;
    put("two");
    (void)snprintf(headers, sizeof headers, "Content-Length: %zu\r\n\r\n%s", sizeof body + 1, body);
    w.client.headers = headers;
    w.api.open[0] = false;
    test_client_send(&w.client, "PUT /v1/catalog/register");
    while (w.api.n_questions == 0) {
        test_api_turn(&w.api, &turns);
    }
    put_three();
    test_api_answer(&w.api, 0);
    test_client_wait(&w.api, &w.client);
    assert_int_equal(w.client.status, 200);
    assert_string_equal(home("alive"), "three");
}

/* Another's answer is no longer its own once it has one, wherever that came from. */
static void a_host_that_got_its_own_reads_that(void **state)
{
    (void)state;
    put("two");
    for (int i = 0; i < 2; i++) {
        assert_int_equal(ask_from("10.1.0.2", "GET /v1/agent/service/w"), 200);
        assert_non_null(strstr(w.client.body.p, "\"Address\":\"10.1.0.1\""));
    }
    put_apart();
    assert_int_equal(ask_from("10.1.0.2", "GET /v1/agent/service/w"), 200);
    assert_non_null(strstr(w.client.body.p, "\"Address\":\"10.1.0.2\""));
}

/* One command replaces a part of them. */
static void very_many_checks_are_replaced_before_the_answer(void **state)
{
    (void)state;
    enum { CHECKS = 1000 };
    static char ids[CHECKS][16];
    static struct reg_check checks[CHECKS];
    struct buf cmd = BUF_INIT;
    put("one");
    for (unsigned i = 0; i < CHECKS; i++) {
        (void)snprintf(ids[i], sizeof ids[0], "more%u", i);
        checks[i] = (struct reg_check){.check_id = slice_str(ids[i]),
                                       .service_id = SLICE_LIT("w"),
                                       .status = SLICE_LIT("passing"),
                                       .origin = REG_ORIGIN_AGENT};
    }
    reg_command_register(&cmd,
                         &(struct reg_register){
                             .node.name = SLICE_LIT("one"), .checks = checks, .n_checks = CHECKS});
    assert_int_equal(test_store_apply(&w.api.store, &cmd, 0).status, 0);
    assert_string_equal(home("more999"), "one");
    assert_int_equal(
        register_by("PUT /v1/agent/service/register?replace-existing-checks", "10.1.0.1"), 200);
    assert_int_equal(w.proposals, 2);
    assert_string_equal(home("alive"), "one");
    for (unsigned i = 0; i < CHECKS; i += 37) {
        assert_string_equal(home(ids[i]), "");
    }
    buf_fini(&cmd);
}

/* ---- heartbeats that reach an outdated check ---- */

static const char PASS[] = "PUT /v1/agent/check/pass/alive";

static void fail_on_one(void)
{
    write_status(SLICE_LIT("one"), SLICE_LIT("alive"), SLICE_LIT("critical"));
}

static void fail_on_two(void)
{
    write_status(SLICE_LIT("two"), SLICE_LIT("alive"), SLICE_LIT("critical"));
}

static void remove_from_one(void)
{
    (void)test_deregister(&w.api.store, "one", "w", "");
}

static void replace_on_one(void)
{
    remove_from_one();
    put("one");
}

static void change_nothing(void)
{
}

static void a_follower_verifies_a_heartbeat_after_a_barrier(void **state)
{
    (void)state;
    static const struct {
        void (*missed)(void);
        int status;
        unsigned deliveries;
    } rows[] = {
        {change_nothing, 200, 1}, {fail_on_one, 200, 2},     {replace_on_one, 200, 2},
        {put_two, 200, 2},        {remove_from_one, 404, 1},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        put("one");
        w.deliveries = 0;
        if (ask_before("10.1.0.1", PASS, rows[i].missed) != rows[i].status ||
            w.deliveries != rows[i].deliveries) {
            fail_msg("row %zu: %d after %u deliveries", i, w.client.status, w.deliveries);
        }
    }
}

static void a_heartbeat_restarts_the_ttl_but_fails_if_the_barrier_fails(void **state)
{
    (void)state;
    put("one");
    w.api.open[0] = false;
    w.api.refuse = E_NOTLEADER;
    assert_int_equal(ask_from("10.1.0.1", PASS), 500);
    assert_int_equal(w.deliveries, 1);
}

static void a_heartbeat_is_repeated_while_the_owner_lags(void **state)
{
    (void)state;
    put("two");
    fail_on_two();
    w.ignored = 3;
    assert_int_equal(ask(PASS), 200);
    assert_int_equal(w.deliveries, 4);
    assert_int_equal(w.delays, 3);
    fail_on_two();
    w.ignored = 1000;
    assert_int_equal(ask(PASS), 503);
}

static void an_abandoned_heartbeat_is_not_repeated(void **state)
{
    (void)state;
    unsigned turns = 0;
    put("two");
    fail_on_two();
    w.hold = true;
    w.ignored = 1;
    test_client_send(&w.client, PASS);
    while (w.held == NULL) {
        test_api_turn(&w.api, &turns);
    }
    test_client_close(&w.client, true);
    test_client_open(&w.api, &w.client);
    assert_int_equal(ask("PUT /v1/agent/check/fail/alive"), 200);
    assert_true(queue_push_reply(w.held->reply.to, &w.held->reply.link));
    assert_int_equal(ask("GET /v1/agent/service/w"), 200);
    assert_int_equal(w.deliveries, 2);
}

static void overwrite_each_heartbeat(void)
{
    write_status(SLICE_LIT("two"), SLICE_LIT("alive"), SLICE_LIT("passing"));
    fail_on_two();
    w.ignored = 1;
    w.before = overwrite_each_heartbeat;
}

static void a_concurrent_write_does_not_fail_a_heartbeat(void **state)
{
    (void)state;
    put("two");
    overwrite_each_heartbeat();
    assert_int_equal(ask(PASS), 200);
    assert_in_range(w.deliveries, 1, 2);
}

static void lose_leader(void)
{
    w.api.open[0] = false;
    w.api.refuse = E_NOTLEADER;
}

static void lose_leader_at_next_delivery(void)
{
    w.before = lose_leader;
}

static void a_repeated_heartbeat_for_another_host_succeeds_without_a_leader(void **state)
{
    (void)state;
    put("two");
    fail_on_two();
    w.ignored = 1;
    w.before = lose_leader_at_next_delivery;
    assert_int_equal(ask_from("10.1.0.9", PASS), 200);
    assert_int_equal(w.deliveries, 2);
}

static void reject_each_heartbeat(void)
{
    w.rejections++;
    w.code = E_NOTFOUND;
    w.before = reject_each_heartbeat;
}

static void replace_and_reject(void)
{
    replace_on_one();
    w.api.open[0] = true;
    w.before = reject_each_heartbeat;
}

static void a_heartbeat_for_another_host_has_nine_attempts(void **state)
{
    (void)state;
    put("one");
    assert_int_equal(ask_before("10.1.0.9", PASS, replace_and_reject), 404);
    assert_int_equal(w.deliveries, 1);
    assert_int_equal(w.rejections, 8);
}

#define T(name) cmocka_unit_test_setup_teardown(name, open_world, close_world)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(an_address_of_its_own_makes_it_the_clusters),
        T(it_is_kept_through_any_server),
        T(lists_show_what_is_hosted_here),
        T(what_is_not_there_is_looked_for_again_when_the_store_has_caught_up),
        T(what_moves_between_look_and_command_is_found_again),
        T(a_report_follows_its_check),
        T(with_scope_node_each_server_has_its_own),
        T(hosts_that_share_an_id_have_an_instance_each),
        T(anothers_is_not_taken_for_what_has_not_come_here_yet),
        T(what_a_host_says_of_what_it_had_is_not_for_anothers),
        T(a_registration_that_goes_astray_is_told),
        T(a_host_is_known_however_a_proxy_writes_it),
        T(a_host_reads_what_it_wrote_elsewhere),
        T(a_report_that_changes_nothing_needs_no_leader),
        T(those_that_have_one_id_already_keep_it),
        T(an_id_that_is_taken_meanwhile_is_told_apart),
        T(a_host_reads_its_own),
        T(a_host_that_got_its_own_reads_that),
        T(what_a_script_writes_waits_for_where_it_is),
        T(a_host_may_have_lists_of_its_own),
        T(anothers_results_are_not_its_own),
        T(very_many_checks_are_replaced_before_the_answer),
        T(a_follower_verifies_a_heartbeat_after_a_barrier),
        T(a_heartbeat_restarts_the_ttl_but_fails_if_the_barrier_fails),
        T(a_heartbeat_is_repeated_while_the_owner_lags),
        T(an_abandoned_heartbeat_is_not_repeated),
        T(a_concurrent_write_does_not_fail_a_heartbeat),
        T(a_repeated_heartbeat_for_another_host_succeeds_without_a_leader),
        T(a_heartbeat_for_another_host_has_nine_attempts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
