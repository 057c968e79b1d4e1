/* api/: what HAProxy and Caddy are told of protected routes, weights and odd names. The gateways
 * themselves are played by tests/interop/gateways. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/command.h"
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

static void add_instance(const char *id, const char *address, int weight)
{
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd, &(struct reg_register){.flags = REG_REG_SERVICE,
                                                      .node = {.name = SLICE_LIT("n1")},
                                                      .service = {.id = slice_str(id),
                                                                  .name = SLICE_LIT("pay"),
                                                                  .address = slice_str(address),
                                                                  .port = 80,
                                                                  .weight_passing = weight,
                                                                  .weight_warning = 1}});
    (void)test_store_apply(&T.store, &cmd, 0);
    buf_fini(&cmd);
}

static unsigned count(const char *text, const char *what)
{
    unsigned n = 0;
    for (const char *p = text; (p = strstr(p, what)) != NULL; p++) {
        n++;
    }
    return n;
}

/* Does the rendering of @query have @text, and does X-Route-Lossy say @lossy? */
static void rendering_says(const char *query, const char *text, const char *lossy)
{
    char line[256];
    char value[128];
    (void)snprintf(line, sizeof line, "GET /v1/routes/render/%s", query);
    const char *body = test_client_ask(&T, &C, line);
    assert_int_equal(C.status, 200);
    if (strstr(body, text) == NULL) {
        fail_msg("%s lacks %s: %s", query, text, body);
    }
    assert_string_equal(test_client_header(&C, "X-Route-Lossy", value), lossy);
}

static void what_wants_authentication_is_never_open(void **state)
{
    static const struct {
        const char *query, *text, *lossy;
    } rows[] = {
        {"haproxy", "use_backend rollcall-denied if { var(txn.rollcall_path) -m beg '/pay/'",
         "auth"},
        {"nginx?listen=:80", "    listen *:80;\n    if ($rollcall_auth = required) { return 403; }",
         "auth"},
        {"nginx?listen=80,81&auth_by=/users", "listen 81;\n    auth_basic $rollcall_realm;", ""},
        {"nginx?listen=80&auth_by=10.0.0.9:91", "proxy_pass \"http://10.0.0.9:91/\";", ""},
        {"haproxy?auth_by=staff", "backend rollcall:pay:x from staff\n", ""},
        {"haproxy?unprotected=serve", "use_backend rollcall:pay if", "auth"},
        {"caddy", "\"handle\":[{\"handler\":\"static_response\",\"status_code\":403}]", "auth"},
        {"caddy?auth_by=10.0.0.9:91/may?x", "\"upstreams\":[{\"dial\":\"10.0.0.9:91\"}]", ""},
        {"caddy?auth_by=10.0.0.9:91/may", "\"rewrite\":{\"method\":\"GET\",\"uri\":\"/may\"}", ""},
        {"caddy?auth_by=10.0.0.9:91", "\"rewrite\":{\"method\":\"GET\",\"uri\":\"/\"}", ""},
        {"caddy?unprotected=serve", "\"upstreams\":[{\"dial\":\"10.0.0.5:80\"}]", "auth"},
    };
    (void)state;
    add_instance("p", "10.0.0.5", 1);
    test_put(&T.store, "routes/pay/x", "/pay/* auth=required");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        rendering_says(rows[i].query, rows[i].text, rows[i].lossy);
    }
    assert_null(strstr(test_client_ask(&T, &C, "GET /v1/routes/render/caddy"), "reverse_proxy"));
}

static void weights_keep_their_shares(void **state)
{
    static const struct {
        int a, b;
        const char *haproxy[2]; /* what it is told, and what is lost */
        unsigned caddy[2];      /* how often each stands there */
        const char *caddy_lossy;
    } rows[] = {
        {0, 3, {" weight 1 ", ""}, {1, 3}, ""},
        {100, 300, {" weight 256 ", "weight"}, {1, 3}, ""},
        {500, 1000, {" weight 128 ", ""}, {1, 2}, ""},
        {1, 900, {" weight 256 ", "weight"}, {1, 255}, "weight"},
        {1, INT32_MAX, {" weight 1 ", "weight"}, {1, 255}, "weight"},
        {INT32_MAX, INT32_MAX, {" weight 256 ", ""}, {1, 1}, ""},
    };
    (void)state;
    test_put(&T.store, "routes/pay/x", "/pay/*");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        add_instance("a", "10.0.0.5", rows[i].a);
        add_instance("b", "10.0.0.6", rows[i].b);
        rendering_says("haproxy", rows[i].haproxy[0], rows[i].haproxy[1]);
        rendering_says("caddy", "10.0.0.5:80", rows[i].caddy_lossy);
        const unsigned for_retries = rows[i].a != rows[i].b ? 1 : 0; /* in a second proxy */
        assert_int_equal(count(C.body.p, "10.0.0.5:80"), rows[i].caddy[0] + for_retries);
        assert_int_equal(count(C.body.p, "10.0.0.6:80"), rows[i].caddy[1] + for_retries);
    }
}

static void two_slashes_in_a_path_protect_what_one_does(void **state)
{
    (void)state;
    test_put(&T.store, "routes/pay/x", "/pay//x auth=required");
    test_put(&T.store, "routes/pay/y", "/pay/*");
    rendering_says("caddy", "(?s)^/pay/x$", "auth");
    rendering_says("haproxy", "-m str '/pay/x' }", "auth");
}

static void scopes_are_delivered_or_reported(void **state)
{
    static const struct {
        const char *query, *text, *lossy;
    } rows[] = {
        {"nginx", "\"~^pay/x/[a-z]+$\" \"a.read b:write\";", "auth, scopes"},
        {"nginx?listen=80&auth_by=/users", "($rollcall_scopes != \"\") { return 403; }", "scopes"},
        {"nginx?listen=80&auth_by=10.0.0.9:91", "X-Rollcall-Scopes $rollcall_scopes;", ""},
        {"haproxy?auth_by=staff", "(txn.rollcall_scopes) 'str(\"a.read b:write\")'", "scopes"},
        {"haproxy?unprotected=serve", "use_backend rollcall:pay if", "auth, scopes"},
        {"haproxy", "use_backend rollcall-denied if", "auth"},
        {"caddy?auth_by=10.0.0.9:91", "\"X-Rollcall-Scopes\":[\"a.read b:write\"]", ""},
        {"caddy?unprotected=serve", "10.0.0.5:80", "auth, scopes"},
        {"caddy", "\"status_code\":403", "auth"},
    };
    (void)state;
    add_instance("p", "10.0.0.5", 1);
    test_put(&T.store, "routes/pay/x", "/pay/* auth=required scopes=a.read,b:write");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        rendering_says(rows[i].query, rows[i].text, rows[i].lossy);
    }
}

static void nginx_closes_a_route_whose_scopes_exceed_a_token(void **state)
{
    struct buf line = BUF_INIT;
    (void)state;
    buf_add_str(&line, "/pay/* auth=required");
    for (int i = 0; i < 32; i++) {
        buf_printf(&line, "%s%0128d", i == 0 ? " scopes=" : ",", i);
    }
    buf_add_char(&line, '\0');
    test_put(&T.store, "routes/pay/x", line.p);
    buf_fini(&line);
    rendering_says("nginx", "/pay/(?s:.*)\\\\z\" \"\";", "auth, scopes");
    assert_null(strstr(C.body.p, "pay/x/"));
}

static void proxy_parameters_are_validated(void **state)
{
    static const struct {
        const char *query;
        int status;
    } rows[] = {
        {"trusted_proxies=none", 200},
        {"trusted_proxies=10.0.0.1,10.1.0.0/16,fd00::/8,0.0.0.0/0", 200},
        {"trusted_proxies=", 400},
        {"trusted_proxies=10.0.0.1,", 400},
        {"trusted_proxies=,10.0.0.1", 400},
        {"trusted_proxies=10.0.0.1,none", 400},
        {"trusted_proxies=10.0.0.0/33", 400},
        {"trusted_proxies=10.0.0.0/08", 400},
        {"trusted_proxies=10.0.0.0/", 400},
        {"trusted_proxies=balancer.test", 400},
        {"listen=80%3Breturn", 400},
        {"auth_by=$host", 400},
        {"stream_close_delay=90m", 200},
        {"stream_close_delay=-1s", 400},
        {"stream_close_delay=auto", 400},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char line[256];
        (void)snprintf(line, sizeof line, "GET /v1/routes/render/nginx?allow_empty&%s",
                       rows[i].query);
        (void)test_client_ask(&T, &C, line);
        if (C.status != rows[i].status) {
            fail_msg("%s returned %d", rows[i].query, C.status);
        }
    }
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(what_wants_authentication_is_never_open),
        TEST(weights_keep_their_shares),
        TEST(two_slashes_in_a_path_protect_what_one_does),
        TEST(scopes_are_delivered_or_reported),
        TEST(nginx_closes_a_route_whose_scopes_exceed_a_token),
        TEST(proxy_parameters_are_validated),
    };
#undef TEST
    return cmocka_run_group_tests(tests, NULL, NULL);
}
