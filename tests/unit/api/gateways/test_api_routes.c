/* /v1/routes: which route serves a request, what a list shows, and who is woken by what. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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
    T.store.history_bytes = 1 << 24; /* a delta needs the earlier claims */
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

static void define(const char *service, const char *id, const char *text)
{
    char key[128];
    (void)snprintf(key, sizeof key, "routes/%s/%s", service, id);
    test_put(&T.store, key, text);
}

/* "service/id" of the route that takes a request, "" for none. */
static const char *taker(const char *query)
{
    static char found[256];
    char line[512];
    char service[64] = "";
    char id[64] = "";
    (void)snprintf(line, sizeof line, "GET /v1/routes/match?%s", query);
    const char *body = test_client_ask(&T, &C, line);
    assert_int_equal(C.status, 200);
    const char *at = strstr(body, "\"Route\":{\"ID\":\"");
    if (at == NULL) {
        return "";
    }
    assert_int_equal(
        sscanf(at, "\"Route\":{\"ID\":\"%63[^\"]\",\"Service\":\"%63[^\"]", id, service), 2);
    (void)snprintf(found, sizeof found, "%s/%s", service, id);
    return found;
}

static void the_first_in_our_order_serves(void **state)
{
    static const struct {
        const char *query;
        const char *taker;
    } rows[] = {
        {"path=/v1/orders/latest", "b/exact"},
        {"path=/v1/orders/7", "a/template"},
        {"path=/v1/orders/7&method=DELETE", "c/delete"},
        {"path=/v1/orders/7/8", "a/prefix"},
        {"path=/v1/orders/", "a/prefix"},
        {"path=/v1/orders", "r/regex"},
        {"path=/v1/orders/7&host=Shop.Example.org:80", "shop/hosted"},
        {"path=/v1/x&host=a.b.example.net", "shop/wild"},
        {"path=/v1/x&host=example.net", "z/all"},
        {"path=/v1/urgent/1", "c/first"},
        {"path=/v12/users", "r/regex"},
        {"path=/v12/users/", "z/all"},
        {"path=/plain-expression", "z/all"}, /* expressions come last */
        {"path=/same", "m/same"},            /* by the name of the service */
        {"path=/off", "z/all"},
    };
    (void)state;
    assert_string_equal(taker("path=/"), "");
    define("z", "all", "/*");
    define("a", "template", "GET,POST /v1/orders/{id}");
    define("a", "prefix", "/v1/orders/*");
    define("b", "exact", "/v1/orders/latest");
    define("c", "delete", "DELETE /v1/orders/{other}");
    define("c", "first", "/v1/* prio=-1; ~/v1/urgent/[0-9]+ prio=7");
    define("shop", "hosted", "/v1/orders/{id} host=shop.example.org");
    define("shop", "wild", "/v1/* host=*.example.net");
    define("r", "regex", "~/v[0-9]+/(users|orders) prio=1");
    define("r", "late", "~/plain-[a-z]+");
    define("n", "same", "/same");
    define("m", "same", "/same");
    define("m", "off", "/off enabled=false");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const char *found = taker(rows[i].query);
        const char *wanted = strcmp(rows[i].taker, "c/first") == 0 ? "c/first.2" : rows[i].taker;
        if (strcmp(found, wanted) != 0) {
            fail_msg("%s is for %s, not %s", rows[i].query, found, wanted);
        }
    }
}

/* The index of fronts of paths against a look at every route: ?path= of the list has no index. */
static void the_index_finds_what_a_look_at_all_finds(void **state)
{
    static const char *const parts[] = {"a", "b", "{x}", "*", "c.d"};
    char text[256];
    char id[16];
    (void)state;
    srand(7); /* always the same ones */
    for (int i = 0; i < 200; i++) {
        size_t n = 0;
        int depth = 1 + rand() % 4;
        for (int k = 0; k < depth; k++) {
            const char *part = parts[rand() % (k + 1 == depth ? 5 : 3)];
            if (strcmp(part, "*") == 0 && memchr(text, '{', n) != NULL) {
                part = "a"; /* a template has no "*" */
            }
            n += (size_t)snprintf(text + n, sizeof text - n, "/%s", part);
        }
        (void)snprintf(text + n, sizeof text - n, " prio=%d", rand() % 3);
        (void)snprintf(id, sizeof id, "r%d", i);
        define("s", id, text);
    }
    for (int i = 0; i < 300; i++) {
        static const char *const words[] = {"a", "b", "c.d", "e"};
        char path[128] = "";
        char line[256];
        size_t n = 0;
        for (int k = rand() % 5; k >= 0; k--) {
            n += (size_t)snprintf(path + n, sizeof path - n, "/%s", words[rand() % 4]);
        }
        (void)snprintf(line, sizeof line, "GET /v1/routes?path=%s", path);
        const char *first = strstr(test_client_ask(&T, &C, line), "\"ID\":\"");
        char wanted[64] = "";
        if (first != NULL) {
            assert_int_equal(sscanf(first, "\"ID\":\"%15[^\"]", id), 1);
            (void)snprintf(wanted, sizeof wanted, "s/%s", id);
        }
        (void)snprintf(line, sizeof line, "path=%s", path);
        if (strcmp(taker(line), wanted) != 0) {
            fail_msg("%s is for %s, not %s", path, taker(line), wanted);
        }
    }
}

static void one_path_has_many_spellings(void **state)
{
    static const struct {
        const char *target; /* encoded once more, as a value of a query */
        const char *taker, *seen;
    } rows[] = {
        {"/admin/x", "site/admin", "/admin/x"},
        {"/admin/x%3Fpage=/..", "site/admin", "/admin/x"},
        {"//admin/x", "site/admin", "//admin/x"},
        {"/./admin/x", "site/admin", "/./admin/x"},
        {"/a/b/../../admin/x", "site/admin", "/a/b/../../admin/x"},
        {"/%2561dmin/x", "site/admin", "/%61dmin/x"},
        {"/admin%252fx", "site/admin", "/admin%2fx"},
        {"/a/..%252Fadmin/x", "site/admin", "/a/..%2Fadmin/x"},
        {"/a/%252e%252E/admin/x", "site/admin", "/a/%2e%2E/admin/x"},
        {"/admin/..", "site/all", "/admin/.."},
        {"/files/a%2520b%252Fc%253Fd", "site/files", "/v0/a%20b%2Fc%3Fd"},
        {"/files/", "site/files", "/v0/"},
        {"/files/%25zz", "site/files", "/v0/%zz"},
        {"/files/.hidden", "site/files", "/v0/.hidden"},
        {"/files/a/../b%2520c/.", "site/files", "/v0/b%20c/"}, /* must not lead out of /v0 */
        {"/files//x", "site/files", "/v0/x"},
        {"/x/../files/y", "site/files", "/v0/y"},
        {"/%2566iles/y%252Fz", "site/files", "/v0/y/z"},
        {"/one", "site/one", "/"},
    };
    char query[256];
    (void)state;
    define("site", "all", "/*");
    define("site", "admin", "/admin/* auth=required");
    define("site", "files", "/files/* strip=/files rewrite=/v0");
    define("site", "one", "/one strip=/one");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char seen[128];
        (void)snprintf(query, sizeof query, "path=%s", rows[i].target);
        (void)snprintf(seen, sizeof seen, "\"Path\":\"%s\"", rows[i].seen);
        assert_string_equal(taker(query), rows[i].taker);
        if (strstr(C.body.p, seen) == NULL) {
            fail_msg("%s is not seen as %s: %s", rows[i].target, rows[i].seen, C.body.p);
        }
    }
    assert_string_equal(taker("path=/one&host=any.example.org."), "site/one");
    (void)test_client_ask(&T, &C, "GET /v1/routes/match?path=/../admin/x");
    assert_int_equal(C.status, 400);
}

static uint64_t index_header(void)
{
    char value[128];
    return strtoull(test_client_header(&C, "X-Consul-Index", value), NULL, 10);
}

static void a_flap_moves_no_index_and_wakes_nobody(void **state)
{
    struct test_client waiting;
    char line[128];
    (void)state;
    test_service(&T.store, "n1", "w", "web", "", 80, "route:GET /x", "passing");
    (void)test_client_ask(&T, &C, "GET /v1/routes");
    uint64_t index = index_header();
    test_client_open(&T, &waiting);
    (void)snprintf(line, sizeof line, "GET /v1/routes?index=%llu&wait=60s",
                   (unsigned long long)index);
    test_client_send(&waiting, line);
    for (int i = 0; i < 5; i++) {
        test_service(&T.store, "n1", "w", "web", "", 80, "route:GET /x",
                     i % 2 == 0 ? "critical" : "passing");
        const char *body = test_client_ask(&T, &C, "GET /v1/routes/match?path=/x");
        assert_true((strstr(body, "\"Instances\":[]}") != NULL) == (i % 2 == 0));
        (void)test_client_ask(&T, &C, "GET /v1/routes");
        assert_int_equal(index_header(), index);
    }
    test_service(&T.store, "n1", "w2", "web", "", 80, "route:GET /x", "passing"); /* one more */
    test_client_wait(&T, &waiting); /* only now: the list says how many there are */
    assert_non_null(strstr(waiting.body.p, "\"Instances\":2"));
    assert_non_null(strstr(test_client_ask(&T, &C, "GET /v1/routes"), "\"Instances\":2"));
    assert_true(index_header() > index);
    test_client_close(&waiting, false);
}

static void a_rendering_with_instances_moves_with_them(void **state)
{
    (void)state;
    test_service(&T.store, "n1", "w", "web", "10.0.0.5", 80, "route:GET /x", "passing");
    assert_non_null(strstr(test_client_ask(&T, &C, "GET /v1/routes/render/nginx"), "10.0.0.5:80"));
    uint64_t index = index_header();
    test_service(&T.store, "n1", "o", "other", "10.0.0.6", 80, NULL, "passing");
    (void)test_client_ask(&T, &C, "GET /v1/routes/render/nginx");
    assert_int_equal(index_header(), index);
    test_service(&T.store, "n1", "w", "web", "10.0.0.5", 81, "route:GET /x", "passing");
    assert_non_null(strstr(test_client_ask(&T, &C, "GET /v1/routes/render/nginx"), "10.0.0.5:81"));
    assert_true(index_header() > index);
    test_service(&T.store, "n1", "w", "web", "10.0.0.5", 81, "route:GET /x", "critical");
    assert_null(strstr(test_client_ask(&T, &C, "GET /v1/routes/render/nginx"), "10.0.0.5"));
}

static void deltas_name_what_came_and_what_went(void **state)
{
    char line[128];
    (void)state;
    define("web", "a", "/a");
    define("web", "b", "/b");
    (void)test_client_ask(&T, &C, "GET /v1/routes");
    (void)snprintf(line, sizeof line, "GET /v1/routes?since=%llu",
                   (unsigned long long)index_header());
    assert_non_null(strstr(test_client_ask(&T, &C, line), "\"Upserted\":[],\"Deleted\":[]"));
    struct buf cmd = BUF_INIT;
    reg_command_kv(&cmd,
                   &(struct reg_kv_op){.verb = REG_KV_DELETE, .key = SLICE_LIT("routes/web/a")});
    test_store_apply(&T.store, &cmd, 0);
    buf_fini(&cmd);
    define("web", "c", "/c");
    const char *body = test_client_ask(&T, &C, line);
    assert_non_null(strstr(body, "\"Full\":false,\"Upserted\":[{\"ID\":\"c\""));
    assert_non_null(strstr(body, "\"Deleted\":[{\"Service\":\"web\",\"ID\":\"a\"}]"));
    assert_null(strstr(body, "\"ID\":\"b\""));
    (void)test_client_ask(&T, &C, "GET /v1/routes?since=x");
    assert_int_equal(C.status, 400);
}

static void who_has_it_already_is_told_so(void **state)
{
    char tag[128];
    char line[256];
    (void)state;
    define("web", "a", "/a");
    (void)test_client_ask(&T, &C, "GET /v1/routes");
    assert_string_not_equal(test_client_header(&C, "ETag", tag), "");
    for (int changed = 0; changed < 2; changed++) {
        (void)snprintf(line, sizeof line,
                       "GET /v1/routes HTTP/1.1\r\nHost: x\r\nIf-None-Match: %s\r\n\r\n", tag);
        assert_int_equal(write(C.fd, line, strlen(line)), (ssize_t)strlen(line));
        test_client_wait(&T, &C);
        assert_int_equal(C.status, changed == 0 ? 304 : 200);
        define("web", "a", "/b");
    }
}

static void conflicts_are_between_routes_that_only_names_order(void **state)
{
    (void)state;
    define("a", "x", "GET /v1/{id}");
    define("b", "y", "POST /v1/{name}");
    define("c", "z", "/v1/{id} host=example.org");
    define("d", "p", "/v1/{id} prio=1");
    assert_string_equal(test_client_ask(&T, &C, "GET /v1/routes/conflicts"), "[]");
    define("e", "w", "/v1/{any}");
    const char *body = test_client_ask(&T, &C, "GET /v1/routes/conflicts");
    assert_non_null(strstr(body, "[{\"Serves\":{\"ID\":\"x\""));
    assert_non_null(strstr(body, "\"Hidden\":[{\"ID\":\"w\""));
    assert_null(strstr(body, "\"ID\":\"z\""));
    assert_null(strstr(body, "\"ID\":\"p\""));
}

/* They go through a thread, whose table of routes the loop gets. */
static void more_routes_than_a_loop_may_read_are_served_all_the_same(void **state)
{
    struct buf text = BUF_INIT;
    char service[16];
    (void)state;
    for (int i = 0; i < 17; i++) {
        buf_reset(&text);
        for (int k = 0; k < 1000; k++) {
            buf_printf(&text, "/%d/%d;", i, k);
        }
        buf_add_char(&text, '\0');
        (void)snprintf(service, sizeof service, "s%d", i);
        define(service, "x", text.p);
    }
    buf_fini(&text);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(taker("path=/16/999"), "s16/x.1000");
        assert_string_equal(taker("path=/16/1000"), "");
        (void)test_client_ask(&T, &C, "GET /v1/routes/render/nginx");
        assert_int_equal(C.status, 200);
        assert_true(C.body.len > 17000 * strlen("~^/16/999$"));
    }
}

static void expressions_made_to_take_for_ever_hide_no_other(void **state)
{
    struct buf text = BUF_INIT;
    char query[512] = "path=/";
    (void)state;
    for (int i = 0; i < 1000; i++) {
        buf_add_str(&text, "~/");
        for (int k = 0; k < 100; k++) {
            buf_add_str(&text, "a?a*");
        }
        buf_add_str(&text, "b;");
    }
    buf_add_char(&text, '\0');
    define("evil", "x", text.p);
    define("good", "x", "~/a+");
    buf_fini(&text);
    memset(query + strlen(query), 'a', 400);
    assert_string_equal(taker(query), "good/x");
    assert_string_equal(taker("path=/ab"), "evil/x");
}

static void tags_of_other_gateways_count_where_that_is_wanted(void **state)
{
    (void)state;
    test_service(&T.store, "n1", "w", "web", "", 80, "urlprefix-/x", "passing");
    assert_string_equal(test_client_ask(&T, &C, "GET /v1/routes"), "[]");
    T.server.settings.route_imports = true;
    test_service(&T.store, "n1", "w", "web", "", 80, "urlprefix-/y", "passing"); /* look again */
    assert_non_null(strstr(test_client_ask(&T, &C, "GET /v1/routes"), "\"Source\":\"fabio\""));
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_first_in_our_order_serves),
        TEST(the_index_finds_what_a_look_at_all_finds),
        TEST(one_path_has_many_spellings),
        TEST(a_flap_moves_no_index_and_wakes_nobody),
        TEST(a_rendering_with_instances_moves_with_them),
        TEST(deltas_name_what_came_and_what_went),
        TEST(who_has_it_already_is_told_so),
        TEST(more_routes_than_a_loop_may_read_are_served_all_the_same),
        TEST(expressions_made_to_take_for_ever_hide_no_other),
        TEST(tags_of_other_gateways_count_where_that_is_wanted),
        TEST(conflicts_are_between_routes_that_only_names_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
