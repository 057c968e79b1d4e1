/* Tests which address and which check targets a remote registration gets. No check runs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include <cmocka.h>

#include "base/log/log.h"
#include "tests/support/api.h"

#define POD "X-Forwarded-For: 10.1.0.7\r\n"
#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))

static struct test_api api;
static struct test_client client;

static int start_server(void **state)
{
    (void)state;
    log_set_level(LOG_LEVEL_ERROR);
    test_api_init(&api);
    api.server.address = "10.0.0.1";
    api.server.cluster_owned = true;
    api.server.settings.use_client_address = true;
    api.open[0] = true;
    test_api_start(&api);
    test_client_open(&api, &client);
    return 0;
}

static int stop_server(void **state)
{
    (void)state;
    test_client_close(&client, false);
    test_api_stop(&api);
    return 0;
}

/* Sends @body, in which ' stands for ", to agent/@kind/register. Returns the status. */
static int put(const char *kind, const char *headers, const char *body)
{
    char request[1024];
    const int len = snprintf(request, sizeof request,
                             "PUT /v1/agent/%s/register?replace-existing-checks HTTP/1.1\r\n"
                             "Host: localhost\r\n%sContent-Length: %zu\r\n\r\n%s",
                             kind, headers, strlen(body), body);
    for (char *quote = request; (quote = strchr(quote, '\'')) != NULL;) {
        *quote = '"';
    }
    assert_int_equal(send(client.fd, request, (size_t)len, 0), len);
    test_client_wait(&api, &client);
    return client.status;
}

/* Returns the target of the check "c", followed by its TLS server name if it has one. */
static const char *stored_target(void)
{
    static char text[256];
    struct reg_check check;
    reg_reader_sync(api.store.rd);
    reg_read_begin(api.store.rd);
    assert_true(reg_check_find(api.store.rd, SLICE_LIT("one"), SLICE_LIT("c"), &check));
    const struct slice name = check.probe.tls_server_name;
    (void)snprintf(text, sizeof text, "%.*s%s%.*s", (int)check.probe.target.len,
                   check.probe.target.p, name.len > 0 ? " " : "", (int)name.len,
                   name.len > 0 ? name.p : "");
    reg_read_end(api.store.rd);
    return text;
}

/* Asserts that @check gets the target @expected, inside a registration and when added to one. */
static void assert_target(const char *headers,
                          const char *id,
                          const char *address,
                          const char *check,
                          const char *expected)
{
    char body[512];
    (void)snprintf(body, sizeof body,
                   "{'Name':'web','Port':80,'ID':'%s','Address':'%s',"
                   "'Check':{'CheckID':'c','Interval':'9s',%s}}",
                   id, address, check);
    assert_int_equal(put("service", headers, body), 200);
    assert_string_equal(stored_target(), expected);

    (void)snprintf(body, sizeof body, "{'Name':'web','Port':80,'ID':'%s','Address':'%s'}", id,
                   address);
    assert_int_equal(put("service", headers, body), 200);
    (void)snprintf(body, sizeof body, "{'Name':'c','ServiceID':'%s','Interval':'9s',%s}", id,
                   check);
    for (int repetition = 0; repetition < 2; repetition++) {
        assert_int_equal(put("check", headers, body), 200);
        assert_string_equal(stored_target(), expected);
    }
}

static void local_targets_are_rewritten(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"'HTTP':'http://localhost:81/a?b=localhost'", "http://10.1.0.7:81/a?b=localhost"},
        {"'HTTP':'http://u:p@LOCALHOST./'", "http://u:p@10.1.0.7/"},
        {"'HTTP':'http://127.0.1.1'", "http://10.1.0.7"},
        {"'HTTP':'http://[::1]:81/'", "http://10.1.0.7:81/"},
        {"'HTTP':'http://:81/'", "http://10.1.0.7:81/"},
        {"'HTTP':'https://localhost/'", "https://10.1.0.7/ localhost"},
        {"'HTTP':'https://localhost/','TLSServerName':'a.test'", "https://10.1.0.7/ a.test"},
        {"'TCP':':81'", "10.1.0.7:81"},
        {"'TCP':':81','TCPUseTLS':true", "10.1.0.7:81 localhost"},
        {"'TCP':'[::ffff:127.0.0.1]:81'", "10.1.0.7:81"},
        {"'UDP':'0.0.0.0:81'", "10.1.0.7:81"},
        {"'GRPC':'[::]:81/a.B'", "10.1.0.7:81/a.B"},
        {"'H2PING':'localhost.localdomain:81'", "10.1.0.7:81 localhost.localdomain"},
        {"'GRPC':'pod-0:81'", "10.1.0.7:81"},
        {"'GRPC':'pod-0:81','GRPCUseTLS':true", "10.1.0.7:81 pod-0"},
        {"'GRPC':'web-7d9f8b6c5-x2k4q:81'", "10.1.0.7:81"},
        {"'GRPC':'only-host:80'", "10.1.0.7:80"},
        {"'HTTP':'http://only-host/'", "http://10.1.0.7/"},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        assert_target(POD, "web-pod-0", "", rows[i][0], rows[i][1]);
    }
    assert_target(POD, "web:pod-0:80", "", "'TCP':'pod-0:81'", "10.1.0.7:81");
    assert_target(POD, "web", "10.1.0.7", "'TCP':':81'", "10.1.0.7:81");
}

static void other_targets_are_kept(void **state)
{
    (void)state;
    static const char *const targets[] = {
        "db:5432",     "od-0:81",      "web:81",    "pod-0.:80", "auth.test:80", "127.a.test:80",
        "10.1.0.8:80", "[fd00::8]:80", "localhost", "[::1:80",   "db-https:81",  "-x2k4q:81",
    };
    char check[64];
    for (size_t i = 0; i < COUNT(targets); i++) {
        (void)snprintf(check, sizeof check, "'TCP':'%s'", targets[i]);
        assert_target(POD, "web-pod-0", "", check, targets[i]);
    }
    assert_target(POD, "web-db", "", "'TCP':'db:81'", "db:81");
    assert_target(POD, "web", "", "'TCP':'web:81'", "web:81");
    assert_target(POD, "web", "", "'HTTP':'/health'", "/health");
    assert_target(POD, "far", "10.1.0.8", "'TCP':':80'", ":80");
    assert_target("", "local", "", "'TCP':':80'", ":80");
}

/* The name can select a virtual host. */
static void a_client_that_sets_its_address_keeps_host_names(void **state)
{
    (void)state;
    assert_target(POD, "web-pod-0", "10.1.0.7", "'HTTP':'http://pod-0:81/'", "http://pod-0:81/");
    assert_target(POD, "web-pod-0", "10.1.0.7", "'TCP':'only-host:80'", "only-host:80");
}

static void a_dependency_on_the_same_port_is_kept(void **state)
{
    (void)state;
    assert_int_equal(put("service", POD,
                         "{'Name':'web','Port':80,'Checks':[{'TCP':':80','Interval':'9s'},"
                         "{'CheckID':'c','TCP':'auth:80','Interval':'9s'}]}"),
                     200);
    assert_string_equal(stored_target(), "auth:80");
    assert_int_equal(
        put("check", POD, "{'Name':'c','ServiceID':'web','TCP':'cart:80','Interval':'9s'}"), 200);
    assert_string_equal(stored_target(), "cart:80");
}

static void ipv6_clients_get_brackets_unless_mapped(void **state)
{
    (void)state;
    assert_target("X-Forwarded-For: fd00::7\r\n", "web", "", "'HTTP':'http://localhost:81/'",
                  "http://[fd00::7]:81/");
    assert_non_null(strstr(test_client_ask(&api, &client, "GET /v1/agent/service/web"),
                           "\"Address\":\"fd00::7\""));
    (void)test_client_ask(&api, &client, "PUT /v1/agent/service/deregister/web");
    assert_target("X-Forwarded-For: [::ffff:10.1.0.7]:5, 10.9.9.9\r\n", "web", "", "'TCP':':81'",
                  "10.1.0.7:81");
}

static void unknown_client_addresses_are_refused(void **state)
{
    (void)state;
    static const char *const headers[] = {
        "X-Forwarded-For: unknown\r\n", "X-Forwarded-For: 0.0.0.0\r\n",
        "X-Forwarded-For: fe80::7\r\n", "Forwarded: for=10.1.0.7\r\n",
        "X-Real-IP: 10.1.0.7\r\n",      "X-Forwarded-Proto: http\r\n",
        "X-Forwarded-Host: a.test\r\n", "Via: 1.1 proxy\r\n",
    };
    for (size_t i = 0; i < COUNT(headers); i++) {
        assert_int_equal(put("service", headers[i], "{'Name':'web'}"), 400);
        assert_non_null(strstr(client.body.p, "Set Address"));
        assert_int_equal(put("check", headers[i], "{'Name':'disk','TTL':'1m'}"), 400);
        assert_int_equal(put("service", headers[i], "{'Name':'web','Address':'10.1.0.7'}"), 200);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start_server, stop_server)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(local_targets_are_rewritten),
        TEST(other_targets_are_kept),
        TEST(a_dependency_on_the_same_port_is_kept),
        TEST(ipv6_clients_get_brackets_unless_mapped),
        TEST(a_client_that_sets_its_address_keeps_host_names),
        TEST(unknown_client_addresses_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
