/* api/: what Consul answers to requests that are a little off, and to those that only look so. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <sys/socket.h>

#include "tests/support/api.h"

static struct test_api t;

static int start(void **state)
{
    (void)state;
    test_api_init(&t);
    t.known_leader = true;
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    test_api_stop(&t);
    return 0;
}

struct row {
    const char *line; /* "METHOD target" */
    const char *body;
    int status;
    const char *says; /* is in the answer's body */
};

static void assert_answers(const struct row *rows, size_t n)
{
    struct test_client c;
    test_client_open(&t, &c);
    for (size_t i = 0; i < n; i++) {
        char text[1024];
        const char *body = rows[i].body == NULL ? "" : rows[i].body;
        int len =
            snprintf(text, sizeof text, "%s HTTP/1.1\r\nHost: a\r\nContent-Length: %zu\r\n\r\n%s",
                     rows[i].line, strlen(body), body);
        assert_true(len > 0 && (size_t)len < sizeof text);
        assert_int_equal(send(c.fd, text, (size_t)len, 0), len);
        test_client_wait(&t, &c);
        if (c.status != rows[i].status || strstr(c.body.p, rows[i].says) == NULL) {
            fail_msg("%s %s: %d %s", rows[i].line, body, c.status, c.body.p);
        }
    }
    test_client_close(&c, false);
}
#define ASSERT_ANSWERS(rows) assert_answers(rows, sizeof(rows) / sizeof(rows)[0])

/* Clients that are set to a namespace send it along with every request. */
static void a_namespace_is_refused_only_where_there_could_be_one(void **state)
{
    static const struct row rows[] = {
        {"GET /v1/kv/a?ns=x", NULL, 400, "Invalid query parameter: \"ns\""},
        {"GET /v1/catalog/services?partition=x", NULL, 400, "\"partition\""},
        {"GET /v1/status/leader?ns=x&partition=x", NULL, 200, "8300"},
        {"GET /v1/catalog/datacenters?ns=x", NULL, 200, "[\"dc1\"]"},
        {"GET /v1/catalog/nodes?ns=x", NULL, 200, "[]"},
        {"GET /v1/catalog/nodes?partition=x", NULL, 400, "\"partition\""},
        {"PUT /v1/txn?ns=x", "[{\"KV\":{\"Verb\":\"set\",\"Key\":\"a\",\"Namespace\":\"x\"}}]", 200,
         "\"Key\":\"a\""},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

static void a_parameter_that_cannot_be_read_is_told(void **state)
{
    static const struct row rows[] = {
        {"PUT /v1/txn?index=x", "[{\"KV\":{\"Verb\":\"get-tree\",\"Key\":\"a\"}}]", 400,
         "Invalid index"},
        {"PUT /v1/txn?wait=x", "[{\"KV\":{\"Verb\":\"get-tree\",\"Key\":\"a\"}}]", 400,
         "Invalid wait time"},
        {"GET /v1/health/service/web?passing=x", NULL, 400, "Invalid value for ?passing"},
        {"GET /v1/health/connect/web?passing=x", NULL, 400, "Invalid value for ?passing"},
        {"GET /v1/query/q/execute?limit=x", NULL, 500, "Bad limit: strconv.Atoi"},
        {"GET /v1/query/q/execute?connect=x", NULL, 500, "'connect' value: strconv.ParseBool"},
        {"GET /v1/agent/members?segment=x", NULL, 500, "Network segments are not supported"},
        {"GET /v1/operator/keyring?local-only=x", NULL, 400, "Error parsing local-only"},
        {"PUT /v1/operator/autopilot/configuration", "{\"Typo\":1}", 400, "unknown field \"Typo\""},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

static void prepared_queries_are_checked_when_they_are_stored(void **state)
{
#define QUERY(more) "{\"Name\":\"q\",\"Service\":{\"Service\":\"web\"," more "}}"
    static const struct row rows[] = {
        {"POST /v1/query", QUERY("\"Failover\":{\"NearestN\":1,\"Targets\":[{\"Peer\":\"x\"}]}"),
         500, "Targets cannot be populated with NearestN or Datacenters"},
        {"POST /v1/query", QUERY("\"NodeMeta\":{\"bad key\":\"x\"}"), 500,
         "Couldn't load metadata pair ('bad key', 'x'): Key contains invalid characters"},
        {"POST /v1/query", QUERY("\"Failover\":{\"NearestN\":-1}"), 500, "Bad NearestN '-1'"},
        {"POST /v1/query", QUERY("\"Failover\":{\"NearestN\":1,\"Targets\":[]}"), 200, "\"ID\""},
        {"POST /v1/query",
         "{\"Name\":\"aims\",\"Service\":{\"Service\":\"web\",\"Failover\":{\"Targets\":["
         "{\"Peer\":\"p\"},{\"Datacenter\":\"dc2\",\"Partition\":\"\"}]}}}",
         200, "\"ID\""},
        {"GET /v1/query", NULL, 200,
         "{\"NearestN\":0,\"Datacenters\":null,\"Targets\":[{\"Peer\":\"p\",\"Datacenter\":\"\"},"
         "{\"Peer\":\"\",\"Datacenter\":\"dc2\"}]}"},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

static void what_another_cluster_has_is_not_shown_for_ours(void **state)
{
    static const struct row rows[] = {
        {"PUT /v1/catalog/register",
         "{\"Node\":\"n1\",\"Address\":\"10.0.0.1\",\"Service\":{\"Service\":\"web\"}}", 200,
         "true"},
        {"GET /v1/health/service/web", NULL, 200, "\"n1\""},
        {"GET /v1/health/service/web?peer=x", NULL, 200, "[]"},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

static void a_node_is_found_by_its_id_too(void **state)
{
#define NODE_ID "abcdef12-0000-4000-8000-000000000001"
    static const struct row rows[] = {
        {"GET /v1/catalog/node/" NODE_ID, NULL, 200, "null"},
        {"PUT /v1/catalog/register",
         "{\"Node\":\"by-id\",\"ID\":\"" NODE_ID "\",\"Address\":\"10.0.0.9\"}", 200, "true"},
        {"GET /v1/catalog/node/" NODE_ID, NULL, 200, "\"Node\":\"by-id\""},
        {"GET /v1/catalog/node-services/" NODE_ID, NULL, 200, "\"Node\":\"by-id\""},
        {"GET /v1/catalog/node/abcdef12", NULL, 200, "null"},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

static void what_an_autopilot_configuration_leaves_out_has_its_default(void **state)
{
    static const struct row rows[] = {
        {"PUT /v1/operator/autopilot/configuration", "{\"CleanupDeadServers\":false}", 200, "true"},
        {"GET /v1/operator/autopilot/configuration", NULL, 200,
         "\"CleanupDeadServers\":false,\"LastContactThreshold\":\"200ms\",\"MaxTrailingLogs\":250"},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

/* Go's net/http does so before Consul sees the request. */
static void paths_that_are_not_clean_lead_elsewhere(void **state)
{
    static const struct row rows[] = {
        {"GET /v1/kv", NULL, 307, "<a href=\"/v1/kv/\">Temporary Redirect</a>"},
        {"GET /v1/kv/x/..", NULL, 307, "<a href=\"/v1/kv/\">"},
        {"GET //v1/./kv/x/../a?raw", NULL, 307, "<a href=\"/v1/kv/a?raw\">"},
        {"PUT /v1//kv/a", "x", 307, ""},
        {"GET /v1/nothing", NULL, 404, "Invalid URL path"},
    };
    (void)state;
    ASSERT_ANSWERS(rows);
}

static void a_cache_is_told_of_where_consul_has_one(void **state)
{
    static const char *const targets[] = {"/v1/query/cached/execute", "/v1/catalog/datacenters",
                                          "/v1/health/service/none"};
    static const struct row query = {
        "POST /v1/query", "{\"Name\":\"cached\",\"Service\":{\"Service\":\"none\"}}", 200, "ID"};
    struct test_client c;
    (void)state;
    assert_answers(&query, 1);
    test_client_open(&t, &c);
    for (size_t i = 0; i < sizeof targets / sizeof targets[0]; i++) {
        char line[128];
        char value[128];
        (void)snprintf(line, sizeof line, "GET %s", targets[i]);
        (void)test_client_ask(&t, &c, line);
        assert_string_equal(test_client_header(&c, "X-Cache", value), "");
        (void)snprintf(line, sizeof line, "GET %s?cached", targets[i]);
        (void)test_client_ask(&t, &c, line);
        assert_string_equal(test_client_header(&c, "X-Cache", value), "MISS");
    }
    test_client_close(&c, false);
}

static void who_waits_for_what_is_missing_hears_when_it_is_there(void **state)
{
    static const struct {
        const char *target;
        struct row other, it;
    } rows[] = {
        {"/v1/kv/missing",
         {"PUT /v1/kv/near", "x", 200, "true"},
         {"PUT /v1/kv/missing", "x", 200, "true"}},
        {"/v1/catalog/node/missing",
         {"PUT /v1/catalog/register", "{\"Node\":\"n2\",\"Address\":\"10.0.0.2\"}", 200, "true"},
         {"PUT /v1/catalog/register", "{\"Node\":\"missing\",\"Address\":\"10.0.0.3\"}", 200,
          "true"}},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_client c;
        char line[128];
        char index[128];
        char any;
        test_client_open(&t, &c);
        (void)snprintf(line, sizeof line, "GET %s", rows[i].target);
        (void)test_client_ask(&t, &c, line);
        (void)snprintf(line, sizeof line, "GET %s?wait=60s&index=%s", rows[i].target,
                       test_client_header(&c, "X-Consul-Index", index));
        test_client_send(&c, line);
        for (int k = 0; k < 3; k++) {
            assert_answers(&rows[i].other, 1);
        }
        assert_int_equal(recv(c.fd, &any, 1, MSG_DONTWAIT | MSG_PEEK), -1);
        assert_answers(&rows[i].it, 1);
        test_client_wait(&t, &c);
        assert_int_equal(c.status, 200);
        assert_non_null(strstr(c.body.p, "\"missing\""));
        test_client_close(&c, false);
    }
}

static void who_waits_for_a_session_hears_of_no_other(void **state)
{
    const struct row node = {"PUT /v1/catalog/register",
                             "{\"Node\":\"n1\",\"Address\":\"10.0.0.1\"}", 200, "true"};
    const struct row other = {"PUT /v1/session/create", "{\"Node\":\"n1\",\"NodeChecks\":[]}", 200,
                              "ID"};
    struct test_client c;
    char id[64];
    char line[160];
    char index[128];
    char any;
    (void)state;
    assert_answers(&node, 1);
    test_client_open(&t, &c);
    assert_answers(&other, 1);
    assert_int_equal(sscanf(test_client_ask(&t, &c, "GET /v1/session/list"), "[{\"ID\":\"%36s", id),
                     1);
    (void)snprintf(line, sizeof line, "GET /v1/session/info/%s", id);
    (void)test_client_ask(&t, &c, line);
    (void)snprintf(line, sizeof line, "GET /v1/session/info/%s?wait=60s&index=%s", id,
                   test_client_header(&c, "X-Consul-Index", index));
    test_client_send(&c, line);
    for (int i = 0; i < 3; i++) {
        assert_answers(&other, 1);
    }
    assert_int_equal(recv(c.fd, &any, 1, MSG_DONTWAIT | MSG_PEEK), -1);
    (void)snprintf(line, sizeof line, "PUT /v1/session/destroy/%s", id);
    assert_answers(&(struct row){line, NULL, 200, "true"}, 1);
    test_client_wait(&t, &c);
    assert_string_equal(c.body.p, "[]");
    test_client_close(&c, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_namespace_is_refused_only_where_there_could_be_one),
        cmocka_unit_test(a_parameter_that_cannot_be_read_is_told),
        cmocka_unit_test(prepared_queries_are_checked_when_they_are_stored),
        cmocka_unit_test(what_another_cluster_has_is_not_shown_for_ours),
        cmocka_unit_test(a_node_is_found_by_its_id_too),
        cmocka_unit_test(what_an_autopilot_configuration_leaves_out_has_its_default),
        cmocka_unit_test(paths_that_are_not_clean_lead_elsewhere),
        cmocka_unit_test(a_cache_is_told_of_where_consul_has_one),
        cmocka_unit_test(who_waits_for_what_is_missing_hears_when_it_is_there),
        cmocka_unit_test(who_waits_for_a_session_hears_of_no_other),
    };
    return cmocka_run_group_tests(tests, start, stop);
}
