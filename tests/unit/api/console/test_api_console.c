/* /v1/x: the console's responses, and their updates after a change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "api/console/health/health_cache.h"
#include "registry/catalog/service_names.h"
#include "tests/support/api.h"

static struct test_api t;

static int setup(void **state)
{
    (void)state;
    test_api_init(&t);
    t.known_leader = true;
    t.open[0] = t.open[1] = true;
    t.server.health_cache = health_cache_new();
    assert_non_null(t.server.health_cache);
    test_api_start(&t);
    (void)test_node(&t.store, "n1", "10.0.0.1");
    (void)test_node(&t.store, "n2", "10.0.0.2");
    (void)test_service(&t.store, "n1", "web-9", "web", "", 80, "a", "passing");
    (void)test_service(&t.store, "n2", "web-10", "web", "", 80, "b", "passing");
    (void)test_service(&t.store, "n1", "db", "db", "", 5432, NULL, "critical");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_api_stop(&t);
    health_cache_free(t.server.health_cache);
    return 0;
}

/* The answer to GET @target has @has in it. */
static void expect(const char *target, int status, const char *has)
{
    char line[256];
    struct test_client c = {.fd = -1};
    (void)snprintf(line, sizeof line, "GET %s", target);
    test_client_open(&t, &c);
    const char *body = test_client_ask(&t, &c, line);
    if (c.status != status || strstr(body, has) == NULL) {
        fail_msg("%s: %d %s", target, c.status, body);
    }
    test_client_close(&c, true);
}

static void test_answers(void **state)
{
    (void)state;
    static const struct {
        const char *target;
        int status;
        const char *has;
    } cases[] = {
        {"/v1/x/overview", 200, "\"Roll\":[[\"db\",2,0,1],[\"web\",0,2,2]]"},
        {"/v1/x/service/WEB", 200, "\"Service\":\"web\",\"State\":\"passing\",\"Healthy\":2"},
        {"/v1/x/service/none", 404, "none"},
        {"/v1/x/list/services?sort=-Total&limit=1", 200,
         "{\"Total\":2,\"Rows\":[{\"Service\":\"web\""},
        {"/v1/x/list/instances?service=web&sort=ID&limit=1", 200, "\"ID\":\"web-9\""},
        {"/v1/x/list/instances?sort=-ID&limit=1", 200, "\"ID\":\"web-10\""},
        {"/v1/x/list/instances?service=web&from=-1h", 200, "\"History\":[["},
        {"/v1/x/list/instances?q=:5432", 200, "\"Total\":1"},
        {"/v1/x/list/instances?offset=7", 200, "{\"Total\":3,\"Rows\":[],"},
        {"/v1/x/list/nodes?q=n1", 200, "\"Instances\":2,\"Failing\":1"},
        {"/v1/x/list/nodes?sort=Colour", 400, "Node, Address"},
        {"/v1/x/list/wishes", 404, "services, instances"},
        {"/v1/x/tape?n=2", 200, "\"Critical\":["},
        {"/v1/x/tape?n=0", 400, "from"},
        {"/v1/x/change?dir=-1", 200, "\"Time\":"},
        {"/v1/x/search?q=web", 200, "[{\"Kind\":\"service\",\"Name\":\"web\""},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        expect(cases[i].target, cases[i].status, cases[i].has);
    }
}

static void test_follows(void **state)
{
    (void)state;
    char past[64];
    expect("/v1/x/overview", 200, "[\"web\",0,2,2]");
    reg_read_begin(t.store.rd);
    (void)snprintf(past, sizeof past, "/v1/x/overview?at=%llu",
                   (unsigned long long)reg_read_index(t.store.rd));
    reg_read_end(t.store.rd);
    (void)test_service(&t.store, "n1", "web-9", "web", "", 80, "a", "warning");
    expect("/v1/x/overview", 200, "[\"web\",1,2,2]");
    (void)test_deregister(&t.store, "n2", "web-10", "");
    expect("/v1/x/overview", 200, "[\"web\",1,1,1]");
    expect(past, 410, "keeps no history");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_answers, setup, teardown),
        cmocka_unit_test_setup_teardown(test_follows, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
