/* /v3/discovery: what Envoy asks for, by REST, is what it gets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "registry/routes/route.h"
#include "tests/support/api.h"

static struct test_api T;
static struct test_client C;

static int begin(void **state)
{
    (void)state;
    test_api_init(&T);
    T.known_leader = T.open[0] = true;
    test_api_start(&T);
    test_node(&T.store, "n1", "10.0.0.1");
    test_client_open(&T, &C);
    return 0;
}

static int end(void **state)
{
    (void)state;
    test_client_close(&C, false);
    test_api_stop(&T);
    return 0;
}

/* Post @body to the discovery of @kind. Returns the answer. */
static const char *discover(const char *kind, const char *body)
{
    char text[1024];
    const int n = snprintf(text, sizeof text,
                           "POST /v3/discovery:%s HTTP/1.1\r\nHost: x\r\nContent-Length: %zu\r\n"
                           "\r\n%s",
                           kind, strlen(body), body);
    assert_true(n > 0 && (size_t)n < sizeof text);
    assert_int_equal(write(C.fd, text, (size_t)n), n);
    test_client_wait(&T, &C);
    return C.body.p;
}

/* The request for @names with the version of the last answer. */
static const char *again(const char *kind, const char *names)
{
    char version[64];
    char body[256];
    const char *at = strstr(C.body.p, "\"version_info\":\"");
    assert_non_null(at);
    assert_int_equal(sscanf(at, "\"version_info\":\"%63[^\"]", version), 1);
    (void)snprintf(body, sizeof body, "{\"version_info\":\"%s\",\"resource_names\":[%s]}", version,
                   names);
    return discover(kind, body);
}

static void web_and_pay(void)
{
    test_service(&T.store, "n1", "w", "web", "10.0.0.5", 80, "route:GET /w", "passing");
    test_service(&T.store, "n1", "p", "pay.eu", "10.0.0.6", 81, "route:GET /p", "passing");
}

static void endpoints_are_those_of_the_named_clusters(void **state)
{
    (void)state;
    web_and_pay();
    const char *body = discover("endpoints", "{\"resource_names\":[\"pay.2eeu@rollcall\"]}");
    assert_int_equal(C.status, 200);
    assert_non_null(strstr(body, "\"cluster_name\":\"pay.2eeu@rollcall\""));
    assert_non_null(strstr(body, "10.0.0.6"));
    assert_null(strstr(body, "10.0.0.5"));
    (void)again("endpoints", "\"pay.2eeu@rollcall\"");
    assert_int_equal(C.status, 304);
}

static void a_change_of_others_is_no_news_of_endpoints(void **state)
{
    (void)state;
    web_and_pay();
    (void)discover("endpoints", "{\"resource_names\":[\"web@rollcall\"]}");
    test_service(&T.store, "n1", "p", "pay.eu", "10.0.0.6", 81, "route:GET /p", "critical");
    (void)again("endpoints", "\"web@rollcall\"");
    assert_int_equal(C.status, 304);
    (void)discover("endpoints", "{\"resource_names\":[\"web@rollcall\"]}");
    test_service(&T.store, "n1", "w", "web", "10.0.0.7", 80, "route:GET /w", "passing");
    assert_non_null(strstr(again("endpoints", "\"web@rollcall\""), "10.0.0.7"));
}

static void a_cluster_of_a_users_own_file_has_endpoints_by_its_own_name(void **state)
{
    (void)state;
    web_and_pay();
    const char *body = discover("endpoints", "{\"resource_names\":[\"web\"]}");
    assert_non_null(strstr(body, "\"cluster_name\":\"web\""));
    assert_non_null(strstr(body, "10.0.0.5"));
}

static void routes_have_the_name_that_is_asked_for(void **state)
{
    (void)state;
    web_and_pay();
    const char *body = discover("routes", "{\"resource_names\":[\"public\"]}");
    assert_non_null(strstr(body, "\"name\":\"public\",\"ignore_port"));
}

static void no_service_has_the_name_of_the_way_to_the_registry(void **state)
{
    (void)state;
    test_service(&T.store, "n1", "r", "rollcall", "10.0.0.5", 80, "route:GET /r", "passing");
    assert_null(strstr(discover("routes", "{}"), "\"cluster\":\"rollcall\""));
    assert_null(strstr(discover("clusters", "{}"), "\"name\":\"rollcall\""));
}

static void an_instance_at_a_name_is_looked_up_by_envoy(void **state)
{
    (void)state;
    test_service(&T.store, "n1", "w", "web", "web.example.org", 80, "route:GET /w", "passing");
    assert_non_null(strstr(discover("clusters", "{}"), "\"type\":\"STRICT_DNS\""));
    /* The other discovery takes numbers only, and would refuse all endpoints for one name. */
    assert_null(strstr(discover("endpoints", "{\"resource_names\":[\"web@rollcall\"]}"),
                       "web.example.org"));
}

static void a_protected_route_is_closed_until_something_authenticates(void **state)
{
    (void)state;
    test_service(&T.store, "n1", "w", "web", "", 80, "route:GET /w auth=required", "passing");
    assert_non_null(strstr(discover("routes", "{}"), "{\"status\":403}"));
    const char *body =
        discover("routes", "{\"node\":{\"metadata\":{\"rollcall\":{\"auth_by\":\"sso\"}}}}");
    assert_null(strstr(body, "{\"status\":403}"));
    assert_non_null(strstr(body, "\"cluster\":\"web@rollcall."));
    assert_non_null(strstr(
        discover("listeners", "{\"node\":{\"metadata\":{\"rollcall\":{\"auth_by\":\"sso\"}}}}"),
        "\"cluster\":\"sso\""));
}

static void parameters_that_are_wrong_are_told(void **state)
{
    (void)state;
    const char *body =
        discover("routes", "{\"node\":{\"metadata\":{\"rollcall\":{\"endpoints\":\"all\"}}}}");
    assert_int_equal(C.status, 400);
    assert_non_null(strstr(body, "node.metadata.rollcall: Invalid value for ?endpoints"));
}

static void long_expressions_say_how_many_steps_they_have(void **state)
{
    (void)state;
    char tag[256] = "route:GET /{a}/{b}/{c}/{d}/{e}/{f}/{g}/{h}/{i}/{j}/{k}/{l}";
    test_service(&T.store, "n1", "w", "web", "", 80, "route:GET /short/{a}", "passing");
    assert_null(strstr(discover("routes", "{}"), "max_program_size"));
    test_service(&T.store, "n1", "w", "web", "", 80, tag, "passing");
    assert_non_null(strstr(discover("routes", "{}"), "max_program_size"));
}

static unsigned count(const char *text, const char *what)
{
    unsigned n = 0;
    for (const char *at = strstr(text, what); at != NULL; at = strstr(at + 1, what)) {
        n++;
    }
    return n;
}

static void a_long_list_is_cut_up_by_the_fronts_of_paths(void **state)
{
    enum { MANY = 40 };
    (void)state;
    test_put(&T.store, "routes/web/all", "/*");
    test_put(&T.store, "routes/web/p1", "GET /p1/{id}");
    assert_int_equal(count(discover("routes", "{}"), "prefix_match_map"), 0);
    for (int i = 2; i <= MANY; i++) {
        char key[32];
        char line[32];
        (void)snprintf(key, sizeof key, "routes/web/p%d", i);
        (void)snprintf(line, sizeof line, "GET /p%d/{id}", i);
        test_put(&T.store, key, line);
    }
    const char *body = discover("routes", "{}");
    assert_int_equal(count(body, "prefix_match_map"), 1);
    assert_int_equal(count(body, "\"/p7/\":{\"action\""), 1);
    assert_int_equal(count(body, "\"name\":\"web.p7\""), 1);
    /* What takes every path is in each of the lists. */
    assert_int_equal(count(body, "\"name\":\"web.all\""), MANY + 1);
}

static void many_hosts_with_many_routes_share_one_table(void **state)
{
    enum { SERVICES = 60, HOSTS = 16, ROUTES = 60 };
    (void)state;
    for (int i = 0; i < SERVICES; i++) {
        char key[32];
        char line[ROUTE_HOSTS_MAX * 32 + 32] = "/* host=";
        for (int k = 0; k < HOSTS; k++) {
            (void)snprintf(line + strlen(line), 32, "%sh%d-%d.test", k > 0 ? "," : "", i, k);
        }
        (void)snprintf(key, sizeof key, "routes/s%d/x", i);
        test_put(&T.store, key, line);
    }
    const char *body = discover("routes", "{}");
    assert_int_equal(count(body, "\"domains\""), SERVICES * HOSTS + 1);
    for (int i = 0; i < 4 * ROUTES; i++) {
        char key[32];
        char line[32];
        (void)snprintf(key, sizeof key, "routes/web/p%d", i);
        (void)snprintf(line, sizeof line, "/p%d", i);
        test_put(&T.store, key, line);
    }
    body = discover("routes", "{}");
    assert_int_equal(count(body, "\"domains\""), 1);
    assert_int_equal(count(body, "\"name\":\":authority\""), SERVICES);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(endpoints_are_those_of_the_named_clusters),
        TEST(a_change_of_others_is_no_news_of_endpoints),
        TEST(a_cluster_of_a_users_own_file_has_endpoints_by_its_own_name),
        TEST(routes_have_the_name_that_is_asked_for),
        TEST(no_service_has_the_name_of_the_way_to_the_registry),
        TEST(an_instance_at_a_name_is_looked_up_by_envoy),
        TEST(a_protected_route_is_closed_until_something_authenticates),
        TEST(parameters_that_are_wrong_are_told),
        TEST(long_expressions_say_how_many_steps_they_have),
        TEST(a_long_list_is_cut_up_by_the_fronts_of_paths),
        TEST(many_hosts_with_many_routes_share_one_table),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
