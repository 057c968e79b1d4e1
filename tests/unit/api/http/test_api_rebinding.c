/* DNS rebinding: the rules of api/http/rebinding.h, and their effect on a running server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include <cmocka.h>

#include "agent/config/http_access.h"
#include "agent/config/loader.h"
#include "api/http/rebinding.h"
#include "tests/support/api.h"
#include "tests/support/h2_client.h"

#define BROWSER "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Firefox/128.0\r\n"
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static const char *const proxy_names[] = {"registry.example.com", "dotted.example."};
static const struct api_access with_proxy = {.hosts = proxy_names, .n_hosts = COUNT(proxy_names)};

static struct test_api t;
static struct acl_config acl;
static struct http_head head;

/* Fills `head` from header lines that each end with CR LF. */
static void set_head(const char *target, const char *host, const char *lines)
{
    head.target = slice_str(target);
    head.fields[0] = (struct http_field){SLICE_LIT("Host"), slice_str(host)};
    head.n_fields = 1;
    for (const char *end; (end = strstr(lines, "\r\n")) != NULL; lines = end + 2) {
        const size_t name_len = strcspn(lines, ":");
        const char *value = lines + name_len + 2;
        head.fields[head.n_fields++] =
            (struct http_field){slice_of(lines, name_len), slice_of(value, (size_t)(end - value))};
    }
}

static bool suspected(const struct api_access *access, const char *client)
{
    unsigned char address[ACCESS_ADDRESS];
    struct slice host;
    assert_true(access_address_parse(slice_str(client), address));
    return rebinding_suspected(access, address, &head, &host);
}

static void only_addresses_localhost_and_configured_names_are_allowed(void **state)
{
    static const char *const allowed[] = {
        "127.0.0.1",      "127.0.0.1:8500", "10.0.0.7:80",    "[::1]",
        "[fd00::7]:8500", "localhost",      "LocalHost.:850", "REGISTRY.example.com.:443",
        "dotted.example",
    };
    static const char *const rejected[] = {
        "pages.example",
        "pages.example:8500",
        "127.pages.example",
        "127.0.0.1.pages.example",
        "localhost.pages.example",
        "localhost:1@pages.example",
        "sub.registry.example.com",
        "registry.example.com.pages.example",
        "[pages.example]",
        "a-name-that-is-longer-than-any-address-in-text-form.example",
        ".",
    };
    (void)state;
    for (size_t i = 0; i < COUNT(allowed); i++) {
        set_head("/", allowed[i], BROWSER);
        if (suspected(&with_proxy, "127.0.0.1")) {
            fail_msg("%s was rejected", allowed[i]);
        }
    }
    for (size_t i = 0; i < COUNT(rejected); i++) {
        set_head("/", rejected[i], BROWSER);
        if (!suspected(&with_proxy, "127.0.0.1")) {
            fail_msg("%s was allowed", rejected[i]);
        }
    }
}

static void browsers_are_distinguished_from_other_clients(void **state)
{
    static const struct {
        const char *lines;
        bool browser;
    } rows[] = {
        {"Origin: http://pages.example\r\n", true},
        {"sec-fetch-site: same-origin\r\n", true},
        {BROWSER, true},
        {"User-Agent: curl/8\r\nAccept-Language: \r\nConnection: keep-alive\r\n", true},
        {"", false},
        {"User-Agent: curl/8\r\nAccept: */*\r\n", false},
        {"User-Agent: Go-http-client/1.1\r\nReferer: http://pages.example/v1/kv\r\n", false},
        {"User-Agent: python-requests/2.28\r\nConnection: keep-alive\r\n", false},
        {"User-Agent: Mozilla/5.0 (Linux) PowerShell/7.4.0\r\n", false},
        {"user-agent: Deno/2.0\r\naccept-language: *\r\n", false},
        {"connection: keep-alive\r\naccept-language: *\r\nsec-fetch-mode: cors\r\n", false},
    };
    (void)state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        set_head("/", "pages.example", rows[i].lines);
        if (suspected(NULL, "127.0.0.1") != rows[i].browser) {
            fail_msg("wrong result for: %s", rows[i].lines);
        }
    }
}

static void only_loopback_clients_are_checked(void **state)
{
    struct slice host;
    (void)state;
    set_head("/", "pages.example", BROWSER);
    assert_true(suspected(NULL, "127.8.9.10"));
    assert_true(suspected(NULL, "::1"));
    assert_true(rebinding_suspected(NULL, NULL, &head, &host));
    assert_false(suspected(NULL, "10.0.0.127"));
    assert_false(suspected(NULL, "fd00::7f00:1"));
}

static void every_host_in_a_request_is_checked(void **state)
{
    (void)state;
    set_head("HTTP://pages.example:8500/v1/kv/a", "localhost", BROWSER);
    assert_true(suspected(NULL, "::1"));
    set_head("http://localhost:8500/v1/kv/a", "pages.example", BROWSER);
    assert_true(suspected(NULL, "::1"));
    set_head("/", "localhost", BROWSER "host: pages.example\r\n");
    assert_true(suspected(NULL, "::1"));
    set_head("http://localhost:8500?a", "localhost", BROWSER);
    assert_false(suspected(NULL, "::1"));
    set_head("/v1/kv/a?url=http://pages.example/", "localhost", BROWSER);
    assert_false(suspected(NULL, "::1"));
}

static void the_setting_accepts_only_host_names_and_a_star(void **state)
{
    static const char *invalid[] = {"", "a.example:443", "https://a.example", "*.example", ".a"};
    static const char *valid[] = {"my_proxy-1.example", "*"};
    struct config c;
    struct errmsg e;
    (void)state;
    config_init(&c, false);
    for (size_t i = 0; i < COUNT(invalid); i++) {
        c.http_allowed_hosts = (struct config_list){.items = &invalid[i], .n = 1};
        assert_int_equal(http_access_finish(&c, &e), E_INVAL);
        assert_non_null(strstr(e.text, "http_config.allowed_hosts"));
    }
    c.http_allowed_hosts = (struct config_list){.items = valid, .n = COUNT(valid)};
    assert_int_equal(http_access_finish(&c, &e), 0);
    set_head("/", "pages.example", BROWSER);
    assert_false(suspected(&c.http_access, "::1"));
    config_fini(&c);
}

/* ---- with a server ---- */

static void start(struct acl_config *config)
{
    test_api_init(&t);
    t.server.acl = config;
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    test_put(&t.store, "a", "secret");
}

static int stop(void **state)
{
    (void)state;
    test_api_stop(&t);
    return 0;
}

/* Sends @line with the host "x" on a new connection, and checks the response. */
static void expect(const char *line, const char *headers, int status, const char *text)
{
    struct test_client c;
    test_client_open(&t, &c);
    c.headers = headers;
    const char *body = test_client_ask(&t, &c, line);
    if (c.status != status || strstr(body, text) == NULL) {
        fail_msg("%s: %d %s", line, c.status, body);
    }
    test_client_close(&c, false);
}

static void cached_responses_and_the_console_are_protected(void **state)
{
    static const char *const names[] = {"x"};
    static const struct api_access access = {.hosts = names, .n_hosts = 1};
    (void)state;
    start(NULL);
    expect("GET /v1/kv/a?raw", NULL, 200, "secret");
    expect("GET /v1/kv/a?raw", NULL, 200, "secret");
    expect("GET /v1/kv/a?raw", BROWSER, 403, "Host \"x\"");
    expect("GET /ui/", BROWSER, 403, "http_config.allowed_hosts");
    expect("GET /v1/snapshot", BROWSER, 403, "http_config.allowed_hosts");
    t.server.access = &access;
    expect("GET /v1/kv/a?raw", BROWSER, 200, "secret");
}

static void the_body_of_a_rejected_request_is_not_run_as_a_request(void **state)
{
    static const char body[] = "DELETE /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n";
    char text[512];
    struct test_client c;
    (void)state;
    start(NULL);
    const int n =
        snprintf(text, sizeof text,
                 "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\n" BROWSER "Content-Length: %zu\r\n\r\n%s",
                 strlen(body), body);
    test_client_open(&t, &c);
    assert_int_equal(send(c.fd, text, (size_t)n, MSG_NOSIGNAL), n);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 403);
    assert_non_null(strstr(c.head.p, "Connection: close"));
    expect("GET /v1/kv/a?raw", NULL, 200, "secret");
    test_client_close(&c, false);
}

static nghttp2_nv h2_field(const char *name, const char *value)
{
    const union {
        const char *text;
        uint8_t *bytes; /* nghttp2 only copies them */
    } n = {name}, v = {value};
    return (nghttp2_nv){n.bytes, v.bytes, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NONE};
}

static int h2_status(struct test_h2 *c, const char *method, const char *authority, uint8_t flags)
{
    const nghttp2_nv fields[] = {h2_field(":method", method), h2_field(":scheme", "https"),
                                 h2_field(":authority", authority), h2_field(":path", "/v1/kv/a"),
                                 h2_field("sec-fetch-site", "same-origin")};
    const int32_t id =
        nghttp2_submit_headers(c->session, flags, -1, NULL, fields, COUNT(fields), NULL);
    assert_true(id > 0);
    return test_h2_wait(c, id)->status;
}

static void http2_requests_are_checked_by_their_authority(void **state)
{
    static struct test_h2 c;
    (void)state;
    start(NULL);
    test_h2_open(&t, &c);
    assert_int_equal(h2_status(&c, "GET", "pages.example:8501", NGHTTP2_FLAG_END_STREAM), 403);
    assert_int_equal(h2_status(&c, "PUT", "pages.example:8501", NGHTTP2_FLAG_NONE), 403);
    assert_int_equal(h2_status(&c, "GET", "localhost:8501", NGHTTP2_FLAG_END_STREAM), 200);
    test_h2_close(&c);
}

static void start_with_acls(bool default_allow)
{
    acl = (struct acl_config){.datacenter = "dc1", .node = "one", .default_allow = default_allow};
    acl_config_init(&acl);
    start(&acl);
}

static int stop_with_acls(void **state)
{
    (void)stop(state);
    acl_config_fini(&acl);
    return 0;
}

static void default_allow_is_protected(void **state)
{
    (void)state;
    start_with_acls(true);
    expect("GET /v1/status/leader", BROWSER, 403, "http_config.allowed_hosts");
}

static void default_deny_accepts_any_host(void **state)
{
    (void)state;
    start_with_acls(false);
    expect("GET /v1/status/leader", BROWSER, 200, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_addresses_localhost_and_configured_names_are_allowed),
        cmocka_unit_test(browsers_are_distinguished_from_other_clients),
        cmocka_unit_test(only_loopback_clients_are_checked),
        cmocka_unit_test(every_host_in_a_request_is_checked),
        cmocka_unit_test(the_setting_accepts_only_host_names_and_a_star),
        cmocka_unit_test_teardown(cached_responses_and_the_console_are_protected, stop),
        cmocka_unit_test_teardown(the_body_of_a_rejected_request_is_not_run_as_a_request, stop),
        cmocka_unit_test_teardown(http2_requests_are_checked_by_their_authority, stop),
        cmocka_unit_test_teardown(default_allow_is_protected, stop_with_acls),
        cmocka_unit_test_teardown(default_deny_accepts_any_host, stop_with_acls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
