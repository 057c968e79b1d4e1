/* What the routes say of three servers: one leads, one has failed, one has no vote yet; a fourth
 * has left. And what an operator asks of the cluster, with each answer it may get. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <jansson.h>

#include "tests/support/api.h"

#define ID(d) #d #d #d #d #d #d #d #d "-0000-0000-0000-000000000000"

static struct test_api t;
static struct test_client c;

static struct reg_server *add(const char *name, const char *id, const char *host)
{
    struct reg_server *s = &t.view.servers[t.view.n++];
    *s = (struct reg_server){
        .raft_id = t.view.n, .port = 8300, .serf_port = 8301, .expect = 3, .last_term = 2};
    (void)snprintf(s->name, sizeof s->name, "%s", name);
    (void)snprintf(s->node_id, sizeof s->node_id, "%s", id);
    (void)snprintf(s->host, sizeof s->host, "%s", host);
    (void)snprintf(s->address, sizeof s->address, "%s:8300", host);
    (void)snprintf(s->datacenter, sizeof s->datacenter, "dc1");
    (void)snprintf(s->version, sizeof s->version, "1.21.4");
    s->status = REG_SERVER_ALIVE;
    s->stable_since_ns = 1700000000 * INT64_C(1000000000);
    return s;
}

static int start(void **state)
{
    (void)state;
    test_api_init(&t);
    struct reg_server *s = add("four", ID(4), "10.0.0.4");
    s->status = REG_SERVER_LEFT;
    s = add("one", ID(1), "10.0.0.1");
    s->self = s->leader = s->configured = s->voter = s->healthy = true;
    s->last_index = 9;
    s = add("three", ID(3), "10.0.0.10");
    s->configured = s->healthy = true;
    s->last_index = 8;
    s->last_contact_ms = 12;
    s->expect = 0;
    s = add("two", ID(2), "10.0.0.2");
    s->configured = s->voter = true;
    s->status = REG_SERVER_FAILED;
    s->last_contact_ms = 61500;
    t.view.leader_id = 2;
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    test_client_open(&t, &c);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    test_client_close(&c, false);
    test_api_stop(&t);
    return 0;
}

static void ask_cluster(const char *line)
{
    unsigned turns = 0;
    test_client_send(&c, line);
    while (t.request == NULL) {
        test_api_turn(&t, &turns);
    }
}

#define HEALTH(id, name, ip, serf, contact, index, healthy)                                       \
    "{\"ID\":\"" id "\",\"Name\":\"" name "\",\"Address\":\"" ip ":8300\"," serf                  \
    ",\"Version\":\"1.21.4\",\"LastContact\":\"" contact "\",\"LastTerm\":2,\"LastIndex\":" index \
    ",\"Healthy\":" healthy ",\"StableSince\":\"2023-11-14T22:13:20Z\""
#define PEER(id, name, ip, leader, voter, index)                                              \
    "{\"ID\":\"" id "\",\"Node\":\"" name "\",\"Address\":\"" ip ":8300\",\"Leader\":" leader \
    ",\"ProtocolVersion\":\"3\",\"Voter\":" voter ",\"LastIndex\":" index "}"
#define STATE(status) \
    ",\"ReadReplica\":false,\"Status\":\"" status "\",\"Meta\":{},\"NodeType\":\"voter\"}"

static void routes_speak_of_all_servers(void **state)
{
    static const struct {
        const char *line;
        int status;
        const char *body;
    } rows[] = {
        {"GET /v1/status/leader", 200, "\"10.0.0.1:8300\""},
        {"GET /v1/status/peers", 200, "[\"10.0.0.10:8300\",\"10.0.0.1:8300\",\"10.0.0.2:8300\"]"},
        {"GET /v1/operator/raft/configuration", 200,
         "{\"Servers\":[" PEER(ID(1), "one", "10.0.0.1", "true", "true", "9") "," PEER(
             ID(3), "three", "10.0.0.10", "false", "false",
             "8") "," PEER(ID(2), "two", "10.0.0.2", "false", "true", "0") "],\"Index\":0}"},
        {"GET /v1/operator/autopilot/health", 429,
         "{\"Healthy\":false,\"FailureTolerance\":0,\"Servers\":[" HEALTH(
             ID(1), "one", "10.0.0.1", "\"SerfStatus\":\"alive\"", "0s", "9",
             "true") ",\"Leader\":true,\"Voter\":true}," HEALTH(ID(3), "three", "10.0.0.10",
                                                                "\"SerfStatus\":\"alive\"", "12ms",
                                                                "8",
                                                                "true") ",\"Leader\":false,"
                                                                        "\"Voter\":false}," HEALTH(
                                                                            ID(2), "two",
                                                                            "10.0.0.2",
                                                                            "\"SerfStatus\":"
                                                                            "\"failed\"",
                                                                            "1m1.5s", "0",
                                                                            "false") ",\"Leader\":"
                                                                                     "false,"
                                                                                     "\"Voter\":"
                                                                                     "true}]}"},
        {"GET /v1/operator/autopilot/state", 200,
         "{\"Healthy\":false,\"FailureTolerance\":0,\"OptimisticFailureTolerance\":0,"
         "\"Servers\":{\"" ID(1) "\":" HEALTH(ID(1), "one", "10.0.0.1", "\"NodeStatus\":\"alive\"",
                                              "0s", "9", "true")
             STATE("leader") ",\"" ID(3) "\":" HEALTH(
                 ID(3), "three", "10.0.0.10", "\"NodeStatus\":\"alive\"", "12ms", "8", "true")
                 STATE("non-voter") ",\"" ID(2) "\":" HEALTH(
                     ID(2), "two", "10.0.0.2", "\"NodeStatus\":\"failed\"", "1m1.5s", "0", "false")
                     STATE("voter") "},\"Leader\":\"" ID(1) "\",\"Voters\":[\"" ID(1) "\",\"" ID(
                         2) "\"]}"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        print_message("%s\n", rows[i].line);
        const char *body = test_client_ask(&t, &c, rows[i].line);
        assert_int_equal(c.status, rows[i].status);
        assert_string_equal(body, rows[i].body);
    }
}

static void health_is_200_when_all_are_well(void **state)
{
    (void)state;
    t.view.healthy = true;
    t.view.failure_tolerance = 1;
    const char *body = test_client_ask(&t, &c, "GET /v1/operator/autopilot/health");
    assert_int_equal(c.status, 200);
    assert_non_null(strstr(body, "{\"Healthy\":true,\"FailureTolerance\":1,"));
    body = test_client_ask(&t, &c, "GET /v1/operator/autopilot/state");
    assert_non_null(strstr(body, "\"OptimisticFailureTolerance\":1,"));
}

static void members_are_all_servers_with_their_status(void **state)
{
    static const struct {
        const char *name, *address, *expect;
        int status;
    } want[] = {
        {"four", "10.0.0.4", "3", 3},
        {"one", "10.0.0.1", "3", 1},
        {"three", "10.0.0.10", NULL, 1},
        {"two", "10.0.0.2", "3", 4},
    };
    (void)state;
    json_t *root = json_loads(test_client_ask(&t, &c, "GET /v1/agent/members"), 0, NULL);
    assert_int_equal(json_array_size(root), 4);
    for (size_t i = 0; i < 4; i++) {
        const json_t *m = json_array_get(root, i);
        const json_t *tags = json_object_get(m, "Tags");
        const char *expect = json_string_value(json_object_get(tags, "expect"));
        assert_string_equal(json_string_value(json_object_get(m, "Name")), want[i].name);
        assert_string_equal(json_string_value(json_object_get(m, "Addr")), want[i].address);
        assert_int_equal(json_integer_value(json_object_get(m, "Port")), 8301);
        assert_int_equal(json_integer_value(json_object_get(m, "Status")), want[i].status);
        assert_string_equal(json_string_value(json_object_get(tags, "port")), "8300");
        assert_string_equal(json_string_value(json_object_get(tags, "build")), "1.21.4:01234567");
        assert_string_equal(expect == NULL ? "" : expect,
                            want[i].expect == NULL ? "" : want[i].expect);
        assert_null(json_object_get(tags, "bootstrap"));
    }
    json_decref(root);
    root = json_loads(test_client_ask(&t, &c, "GET /v1/agent/members?wan=1"), 0, NULL);
    assert_int_equal(json_array_size(root), 3); /* without the server that has left */
    const json_t *m = json_array_get(root, 0);
    assert_string_equal(json_string_value(json_object_get(m, "Name")), "one.dc1");
    assert_int_equal(json_integer_value(json_object_get(m, "Port")), 8302);
    json_decref(root);
}

static void each_pool(void *arg,
                      void (*each)(void *to, const char *section, const char *key, const char *v),
                      void *to)
{
    (void)arg;
    each(to, "raft", "state", "Leader");
    each(to, "serf_lan", "encrypted", "false");
    each(to, "serf_lan", "failed", "-");
    each(to, "serf_lan", "left", "-");
    each(to, "serf_lan", "members", "-");
    each(to, "serf_wan", "members", "-");
}

static void self_counts_the_members(void **state)
{
    (void)state;
    t.server.stats = each_pool;
    const char *body = test_client_ask(&t, &c, "GET /v1/agent/self");
    assert_int_equal(c.status, 200);
    assert_non_null(strstr(body,
                           "\"raft\":{\"state\":\"Leader\"},"
                           "\"serf_lan\":{\"encrypted\":\"false\",\"failed\":\"1\",\"left\":\"1\","
                           "\"members\":\"4\"},\"serf_wan\":{\"members\":\"3\"}}"));
    assert_non_null(strstr(body, "\"Member\":{\"Name\":\"one\",\"Addr\":\"10.0.0.1\""));
    assert_non_null(strstr(body, "\"Bootstrap\":false"));
}

static void what_is_asked_of_the_cluster_is_answered_when_it_has_answered(void **state)
{
    static const struct {
        const char *line;
        enum reg_cluster_op op;
        const char *target;
        int code;
        const char *why;
        int status;
        const char *body;
    } rows[] = {
        {"PUT /v1/agent/join/10.0.0.5:8301", REG_CLUSTER_JOIN, "10.0.0.5:8301", 0, "", 200, ""},
        {"PUT /v1/agent/join/10.0.0.5", REG_CLUSTER_JOIN, "10.0.0.5", E_CONN,
         "10.0.0.5:8300: connection refused", 500,
         "1 error occurred:\n\t* Failed to join 10.0.0.5: 10.0.0.5:8300: connection refused. If "
         "that host has a client agent, run \"rollcall join 10.0.0.1\" there instead\n\n"},
        {"PUT /v1/agent/force-leave/two", REG_CLUSTER_FORCE_LEAVE, "two", 0, "", 200, ""},
        {"PUT /v1/agent/force-leave/none", REG_CLUSTER_FORCE_LEAVE, "none", E_NOTFOUND, "none", 500,
         "agent: No node found with name 'none'"},
        {"PUT /v1/agent/force-leave/two", REG_CLUSTER_FORCE_LEAVE, "two", E_NOTLEADER, "x", 500,
         "No cluster leader"},
        {"DELETE /v1/operator/raft/peer?id=" ID(2), REG_CLUSTER_REMOVE_ID, ID(2), 0, "", 200, ""},
        {"DELETE /v1/operator/raft/peer?id=x", REG_CLUSTER_REMOVE_ID, "x", E_NOTFOUND, "-", 500,
         "id \"x\" was not found in the Raft configuration"},
        {"DELETE /v1/operator/raft/peer?address=10.0.0.2:8300", REG_CLUSTER_REMOVE_ADDRESS,
         "10.0.0.2:8300", E_BUSY, "another change is under way", 500,
         "another change is under way"},
        {"DELETE /v1/operator/raft/peer?address=y", REG_CLUSTER_REMOVE_ADDRESS, "y", E_NOTFOUND,
         "-", 500, "address \"y\" was not found in the Raft configuration"},
        {"POST /v1/operator/raft/transfer-leader", REG_CLUSTER_TRANSFER, "", 0, "", 200,
         "{\"Success\":true}"},
        {"POST /v1/operator/raft/transfer-leader?id=" ID(2), REG_CLUSTER_TRANSFER, ID(2), 0, "",
         200, "{\"Success\":true}"},
        {"POST /v1/operator/raft/transfer-leader?id=z", REG_CLUSTER_TRANSFER, "z", E_NOTFOUND, "-",
         500, "Could not find address for server id z"},
        {"POST /v1/operator/raft/transfer-leader", REG_CLUSTER_TRANSFER, "", E_NOTFOUND, "-", 500,
         "cannot find peer"},
        {"POST /v1/operator/raft/transfer-leader", REG_CLUSTER_TRANSFER, "", E_TIMEOUT, "", 500,
         "timed out"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        print_message("%s: %d\n", rows[i].line, rows[i].code);
        ask_cluster(rows[i].line);
        assert_int_equal(t.request->op, rows[i].op);
        assert_true(slice_is(t.request->target, rows[i].target));
        assert_false(t.request->prune);
        test_api_cluster_answer(&t, rows[i].code, rows[i].why);
        test_client_wait(&t, &c);
        assert_int_equal(c.status, rows[i].status);
        assert_string_equal(c.body.p, rows[i].body);
    }
}

static void force_leave_prunes_when_told(void **state)
{
    (void)state;
    ask_cluster("PUT /v1/agent/force-leave/two?prune");
    assert_true(t.request->prune);
    test_api_cluster_answer(&t, 0, "");
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 200);
}

static void some_things_the_cluster_is_not_asked(void **state)
{
    static const struct {
        const char *line;
        int status;
        const char *body;
    } rows[] = {
        {"PUT /v1/agent/join/10.0.0.1", 200, ""},
        {"PUT /v1/agent/join/10.0.0.1:8301", 200, ""},
        {"PUT /v1/agent/join/", 500,
         "1 error occurred:\n\t* Failed to resolve : lookup : no such host\n\n"},
        {"PUT /v1/agent/force-leave/One", 200, ""},
        {"DELETE /v1/operator/raft/peer", 400,
         "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove"},
        {"DELETE /v1/operator/raft/peer?id=a&address=b", 400,
         "Must specify only one of ?id or ?address"},
        {"DELETE /v1/operator/raft/peer?id=" ID(1), 500,
         "need at least one voter in configuration"},
        {"GET /v1/operator/raft/transfer-leader", 405, "method GET not allowed"},
    };
    (void)state;
    t.view.servers[3].voter = false; /* "one" is the last */
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        print_message("%s\n", rows[i].line);
        const char *body = test_client_ask(&t, &c, rows[i].line);
        assert_int_equal(c.status, rows[i].status);
        assert_string_equal(body, rows[i].body);
    }
}

static void a_cluster_that_takes_no_more_is_busy(void **state)
{
    (void)state;
    t.refuse_cluster = E_FULL;
    (void)test_client_ask(&t, &c, "POST /v1/operator/raft/transfer-leader");
    assert_int_equal(c.status, 503);
}

static void an_answer_for_a_client_that_is_gone_goes_nowhere(void **state)
{
    (void)state;
    ask_cluster("PUT /v1/agent/force-leave/two");
    unsigned turns = 0;
    test_client_close(&c, true);
    struct api_stats s = {.connections = 1};
    while (s.connections > 0) {
        test_api_turn(&t, &turns);
        api_loop_stats(t.loop, &s);
    }
    test_api_cluster_answer(&t, 0, "");
    assert_true(list_empty(&t.loop->requests));
    test_client_open(&t, &c);
}

static void usage_counts_what_there_is(void **state)
{
    (void)state;
    test_node(&t.store, "n1", "10.1.0.1");
    test_node(&t.store, "n2", "10.1.0.2");
    test_service(&t.store, "n1", "consul", "consul", "", 8300, NULL, NULL);
    test_service(&t.store, "n1", "web1", "web", "", 80, NULL, NULL);
    test_service(&t.store, "n2", "web1", "web", "", 80, NULL, NULL);
    t.last_contact_ms = 5;
    t.loop->moment.at_ms = UINT64_MAX;
    const char *body = test_client_ask(&t, &c, "GET /v1/operator/usage?stale&index=4");
    assert_int_equal(c.status, 200);
    assert_string_equal(
        body,
        "{\"Usage\":{\"dc1\":{\"Nodes\":2,\"Services\":2,\"ServiceInstances\":3,"
        "\"ConnectServiceInstances\":{\"api-gateway\":0,\"connect-native\":0,\"connect-proxy\":0,"
        "\"ingress-gateway\":0,\"mesh-gateway\":0,\"terminating-gateway\":0},"
        "\"BillableServiceInstances\":2}},\"Index\":6,\"LastContact\":5000000,\"KnownLeader\":true,"
        "\"ConsistencyLevel\":\"stale\",\"NotModified\":false,\"Backend\":0,"
        "\"ResultsFilteredByACLs\":false}");
}

static void usage_waits_for_another_count(void **state)
{
    (void)state;
    struct api_stats s = {.parked = 0};
    unsigned turns = 0;
    test_node(&t.store, "n1", "10.1.0.1");
    test_client_send(&c, "GET /v1/operator/usage?index=2&wait=10m");
    while (s.parked == 0) {
        test_api_turn(&t, &turns);
        api_loop_stats(t.loop, &s);
    }
    test_put(&t.store, "k", "v"); /* nothing that is counted */
    test_service(&t.store, "n1", "web1", "web", "", 80, NULL, NULL);
    test_client_wait(&t, &c);
    assert_non_null(strstr(c.body.p, "\"ServiceInstances\":1,"));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(routes_speak_of_all_servers),
        TEST(health_is_200_when_all_are_well),
        TEST(members_are_all_servers_with_their_status),
        TEST(self_counts_the_members),
        TEST(what_is_asked_of_the_cluster_is_answered_when_it_has_answered),
        TEST(force_leave_prunes_when_told),
        TEST(some_things_the_cluster_is_not_asked),
        TEST(a_cluster_that_takes_no_more_is_busy),
        TEST(usage_counts_what_there_is),
        TEST(usage_waits_for_another_count),
        TEST(an_answer_for_a_client_that_is_gone_goes_nowhere),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
