/* client/service, client/route: what a definition becomes, and which are refused with which words.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/route.h"
#include "client/service.h"

#define LIST(...)         \
    (const char *const[]) \
    {                     \
        __VA_ARGS__, NULL \
    }

static void expect_body(const struct rollcall_service *s, const char *own, const char *body)
{
    struct service copy;
    struct rollcall_error e;
    struct buf out = BUF_INIT;
    if (service_init(&copy, s, &e) != 0) {
        fail_msg("%s", e.text);
    }
    service_write(&copy, own, "", "passing", &out);
    buf_add_char(&out, '\0');
    assert_true(buf_ok(&out));
    assert_string_equal(out.p, body);
    buf_fini(&out);
    service_fini(&copy);
}

static void a_service_with_a_name_alone_beats_a_ttl(void **state)
{
    (void)state;
    const struct rollcall_service s = {.size = sizeof s, .name = "a", .id = "a1", .port = 80};
    expect_body(&s, "10.0.0.9",
                "{\"ID\":\"a1\",\"Name\":\"a\",\"Port\":80,\"Tags\":[],\"Meta\":{},"
                "\"Weights\":{\"Passing\":1,\"Warning\":1},\"Address\":\"10.0.0.9\",\"Checks\":["
                "{\"CheckID\":\"a1-ttl\",\"Name\":\"Service ttl check\","
                "\"DeregisterCriticalServiceAfter\":\"600000ms\",\"TTL\":\"15000ms\","
                "\"Status\":\"passing\"}]}");
}

static void checks_go_to_the_address_of_the_service(void **state)
{
    (void)state;
    const struct rollcall_service s = {.size = sizeof s,
                                       .name = "b",
                                       .id = "b1",
                                       .address = "fd00::1",
                                       .port = 81,
                                       .weight = 3,
                                       .tags = LIST("v1"),
                                       .meta = LIST("version=1=2"),
                                       .routes = LIST("all GET /b/{x} auth=none; PUT /b prio=-3"),
                                       .http = "/health",
                                       .grpc = "/",
                                       .interval_ms = 2000,
                                       .forget_ms = 60000};
    expect_body(
        &s, "10.0.0.9",
        "{\"ID\":\"b1\",\"Name\":\"b\",\"Port\":81,\"Tags\":[\"v1\"],"
        "\"Meta\":{\"version\":\"1=2\",\"route-all\":\"GET /b/{x} auth=none; PUT /b prio=-3\"},"
        "\"Weights\":{\"Passing\":3,\"Warning\":1},\"Address\":\"fd00::1\",\"Checks\":["
        "{\"CheckID\":\"b1-http\",\"Name\":\"Service http check\","
        "\"DeregisterCriticalServiceAfter\":\"60000ms\",\"HTTP\":\"http://[fd00::1]:81/health\","
        "\"Interval\":\"2000ms\",\"Timeout\":\"2000ms\"},"
        "{\"CheckID\":\"b1-grpc\",\"Name\":\"Service grpc check\","
        "\"DeregisterCriticalServiceAfter\":\"60000ms\",\"GRPC\":\"[fd00::1]:81\","
        "\"Interval\":\"2000ms\",\"Timeout\":\"2000ms\"}]}");
}

static void probes_have_thresholds_and_tls_options(void **state)
{
    (void)state;
    const struct rollcall_service s = {.size = sizeof s,
                                       .name = "b",
                                       .id = "b1",
                                       .port = 81,
                                       .http = "/health",
                                       .grpc = "/",
                                       .tcp = "",
                                       .warmup_ms = 60000,
                                       .check_timeout_ms = 700,
                                       .success_before_passing = 2,
                                       .failures_before_warning = 3,
                                       .failures_before_critical = 4,
                                       .check_tls = true,
                                       .check_tls_skip_verify = true,
                                       .check_tls_server_name = "b.example"};
#define CHECK(kind, target)                                                         \
    "{\"CheckID\":\"b1-" kind "\",\"Name\":\"Service " kind                         \
    " check\","                                                                     \
    "\"DeregisterCriticalServiceAfter\":\"600000ms\"," target                       \
    ",\"Interval\":\"10000ms\","                                                    \
    "\"Timeout\":\"700ms\",\"SuccessBeforePassing\":2,\"FailuresBeforeWarning\":3," \
    "\"FailuresBeforeCritical\":4,\"TLSSkipVerify\":true,\"TLSServerName\":\"b.example\""
    /* clang-format off */
    expect_body(&s, "fd00::1",
        "{\"ID\":\"b1\",\"Name\":\"b\",\"Port\":81,\"Tags\":[],\"Meta\":{\"warmup\":\"60000ms\"},"
        "\"Weights\":{\"Passing\":1,\"Warning\":1},\"Address\":\"fd00::1\",\"Checks\":["
        CHECK("http", "\"HTTP\":\"https://[fd00::1]:81/health\"") "},"
        CHECK("grpc", "\"GRPC\":\"[fd00::1]:81\"") ",\"GRPCUseTLS\":true},"
        CHECK("tcp", "\"TCP\":\"[fd00::1]:81\"") ",\"TCPUseTLS\":true}]}");
    /* clang-format on */
}

static void invalid_check_options_are_named(void **state)
{
    (void)state;
    static const struct {
        struct rollcall_service service;
        const char *field;
    } rows[] = {
        {{.tcp = ""}, "tcp"},
        {{.check_tls = true}, "check_tls"},
        {{.warmup_ms = 999}, "warmup_ms"},
        {{.warmup_ms = 3600001}, "warmup_ms"},
        {{.failures_before_warning = 2, .failures_before_critical = 1}, "failures_before_warning"},
        {{.check_tls_server_name = "\xff"}, "check_tls_server_name"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct rollcall_service s = rows[i].service;
        struct service copy;
        struct rollcall_error e;
        s.size = sizeof s;
        s.name = "a";
        assert_int_equal(service_init(&copy, &s, &e), ROLLCALL_EINVAL);
        assert_non_null(strstr(e.text, rows[i].field));
        s.size = offsetof(struct rollcall_service, tcp); /* as in version 0.3.0 */
        assert_int_equal(service_init(&copy, &s, &e), 0);
        service_fini(&copy);
    }
}

static void a_route_needs_no_id(void **state)
{
    (void)state;
    const struct rollcall_service s = {
        .size = sizeof s,
        .name = "a",
        .routes = LIST("GET /a", "get GET /b", "GET,put /c", "/d auth=none", "post /e")};
    struct service copy;
    struct buf out = BUF_INIT;
    assert_int_equal(service_init(&copy, &s, NULL), 0);
    service_write(&copy, "", "", "passing", &out);
    buf_add_char(&out, '\0');
    assert_non_null(strstr(out.p,
                           "{\"route-\":\"GET /a\",\"route-get\":\"GET /b\","
                           "\"route--2\":\";GET,put /c\",\"route--3\":\";/d auth=none\","
                           "\"route-post\":\"/e\"}"));
    buf_fini(&out);
    service_fini(&copy);
}

static void ambiguous_routes_get_a_warning(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"WS /a", NULL},
        {"ANY /a", NULL},
        {"chat ws /a", NULL},
        {"API * /a", NULL},
        {"trace GET /a", NULL},
        {"y-2 /a", NULL},
        {"x-2b /a", NULL},
        {"get /a", "as an ID"},
        {"DELTE /a", "as an ID"},
        {"x-2 /a", "continuation"},
        {"v-3 /a", "continuation"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct rollcall_service s = {
            .size = sizeof s, .name = "a", .routes = LIST(cases[i][0], "x /x", "v-2 /v")};
        struct service copy;
        assert_int_equal(service_init(&copy, &s, NULL), 0);
        assert_int_equal(copy.warnings.len > 0, cases[i][1] != NULL);
        assert_true(cases[i][1] == NULL || strstr(copy.warnings.p, cases[i][1]) != NULL);
        service_fini(&copy);
    }
}

static void several_ports_have_names(void **state)
{
    (void)state;
    struct rollcall_service s = {.size = sizeof s, .name = "a", .id = "a1", .port = 80};
    s.ports = LIST("http=80", "admin=81");
    struct service copy;
    char *text;
    assert_int_equal(service_init(&copy, &s, NULL), 0);
    text = json_dumps(json_object_get(copy.body, "Ports"), JSON_COMPACT);
    assert_string_equal(text,
                        "[{\"Name\":\"http\",\"Port\":80,\"Default\":true},"
                        "{\"Name\":\"admin\",\"Port\":81,\"Default\":false}]");
    assert_null(json_object_get(copy.body, "Port"));
    free(text);
    service_fini(&copy);
    s.ports = LIST("admin=81");
    assert_int_equal(service_init(&copy, &s, NULL), 0);
    text = json_dumps(json_object_get(copy.body, "Ports"), JSON_COMPACT);
    assert_string_equal(text,
                        "[{\"Name\":\"admin\",\"Port\":81,\"Default\":false},"
                        "{\"Name\":\"default\",\"Port\":80,\"Default\":true}]");
    free(text);
    service_fini(&copy);
}

static void without_an_address_the_registry_uses_its_own(void **state)
{
    (void)state;
    const struct rollcall_service s = {.size = sizeof s,
                                       .name = "c",
                                       .id = "c1",
                                       .port = 82,
                                       .http = "http://10.1.1.1/x",
                                       .grpc = "/pkg.Name"};
    expect_body(
        &s, "",
        "{\"ID\":\"c1\",\"Name\":\"c\",\"Port\":82,\"Tags\":[],\"Meta\":{},"
        "\"Weights\":{\"Passing\":1,\"Warning\":1},\"Checks\":["
        "{\"CheckID\":\"c1-http\",\"Name\":\"Service http check\","
        "\"DeregisterCriticalServiceAfter\":\"600000ms\",\"HTTP\":\"http://10.1.1.1/x\","
        "\"Interval\":\"10000ms\",\"Timeout\":\"5000ms\"},"
        "{\"CheckID\":\"c1-grpc\",\"Name\":\"Service grpc check\","
        "\"DeregisterCriticalServiceAfter\":\"600000ms\",\"GRPC\":\"127.0.0.1:82/pkg.Name\","
        "\"Interval\":\"10000ms\",\"Timeout\":\"5000ms\"}]}");
}

static void a_struct_of_an_older_version_is_read_as_far_as_it_goes(void **state)
{
    (void)state;
    const struct rollcall_service s = {.size = offsetof(struct rollcall_service, tags),
                                       .name = "d",
                                       .id = "d1",
                                       .tags = LIST("unseen")};
    struct service copy;
    assert_int_equal(service_init(&copy, &s, NULL), 0);
    assert_int_equal(json_array_size(json_object_get(copy.body, "Tags")), 0);
    service_fini(&copy);
}

static void an_id_is_made_of_name_host_and_port(void **state)
{
    (void)state;
    const struct rollcall_service s = {.size = sizeof s, .name = "e", .port = 90};
    struct service copy;
    assert_int_equal(service_init(&copy, &s, NULL), 0);
    assert_memory_equal(copy.id, "e-", 2);
    assert_string_equal(copy.id + strlen(copy.id) - 3, "-90");
    service_fini(&copy);
}

static void bad_definitions_are_refused_by_name(void **state)
{
    (void)state;
    static char long_value[600] = "k=";
    memset(long_value + 2, 'x', sizeof long_value - 3);
    const struct {
        struct rollcall_service s;
        const char *text; /* a part of the error's */
    } bad[] = {
        {{.name = "a"}, "size"},
        {{.size = sizeof(struct rollcall_service)}, "no name"},
        {{.size = sizeof(struct rollcall_service), .name = "\xff"}, "UTF-8"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .id = ""}, "id"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .address = "\xff"}, "address"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .ttl_ms = 5}, "ttl_ms"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .forget_ms = 5}, "forget_ms"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .tags = LIST("\xff")}, "tags"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .meta = LIST("a.b=c")}, "a.b=c"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .meta = LIST("=c")}, "=c"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .meta = LIST("consul-x=c")},
         "consul-"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .meta = LIST("a=b", "a=c")},
         "twice"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .meta = LIST(long_value)}, "512"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .routes = LIST("GET")}, "GET"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .ports = LIST("x=1")}, "set port"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .port = 1, .ports = LIST("x")},
         "name=port"},
        {{.size = sizeof(struct rollcall_service),
          .name = "a",
          .port = 1,
          .ports = LIST("x=70000")},
         "x=70000"},
        {{.size = sizeof(struct rollcall_service),
          .name = "a",
          .port = 1,
          .ports = LIST("x=1", "x=2")},
         "duplicate name"},
        {{.size = sizeof(struct rollcall_service), .name = "a", .routes = LIST("r GET")},
         "followed by a path"},
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct service s;
        struct rollcall_error e = {""};
        int rc = service_init(&s, &bad[i].s, &e);
        if (rc != ROLLCALL_EINVAL || strstr(e.text, bad[i].text) == NULL) {
            fail_msg("row %zu: %d, \"%s\"", i, rc, e.text);
        }
    }
}

static void too_many_meta_entries_and_routes_name_their_shared_limit(void **state)
{
    (void)state;
    char pairs[SERVICE_META_MAX][8];
    const char *meta[SERVICE_META_MAX + 1] = {NULL};
    for (unsigned i = 0; i < SERVICE_META_MAX; i++) {
        (void)snprintf(pairs[i], sizeof pairs[i], "k%u=v", i);
        meta[i] = pairs[i];
    }
    const struct rollcall_service from = {
        .size = sizeof from, .name = "a", .meta = meta, .routes = LIST("GET /a")};
    struct service s;
    struct rollcall_error e = {""};
    assert_int_equal(service_init(&s, &from, &e), ROLLCALL_EINVAL);
    assert_non_null(strstr(e.text, "more than 64 meta entries, where each route"));
    assert_null(strstr(e.text, "twice"));
}

static void routes_are_checked_word_by_word(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        const char *wrong; /* the part that the error names; NULL: it is good */
    } routes[] = {
        {"/", NULL},
        {"GET,POST /v1/orders/{id} auth=required prio=10 scopes=orders.read", NULL},
        {" get  /a ; * /b/* websocket;", NULL},
        {"/files/:path/raw later=1", NULL},
        {"~/a/(b|c)+", NULL},
        {"/a/\\d match=regex", NULL},
        {"", "no path"},
        {" ; ", "no path"},
        {"GET", "\"GET\""},
        {"FETCH /a", "\"FETCH\""},
        {",GET /a", "\",GET\""},
        {"GET PUT /a", "\"PUT\""},
        {"~a", "\"~a\""},
        {"/a{", "\"/a{\""},
        {"/a{b}", "\"/a{b}\""},
        {"/{}", "\"/{}\""},
        {"/{a{b}}", "\"/{a{b}}\""},
        {"/a*/b", "\"/a*/b\""},
        {"/a?b=c", "\"/a?b=c\""},
        {"/a =x", "\"=x\""},
        {"/a auth", "\"auth\""},
        {"/a auth=maybe", "\"auth=maybe\""},
        {"/a prio=high", "\"prio=high\""},
        {"/a prio=-", "\"prio=-\""},
        {"/a prio=1000001", "\"prio=1000001\""},
        {"/a; PUT", "\"PUT\""},
    };
    for (size_t i = 0; i < sizeof routes / sizeof routes[0]; i++) {
        struct rollcall_error e = {""};
        int rc = route_check(routes[i].line, &e);
        bool as_expected = routes[i].wrong == NULL
                               ? rc == 0
                               : rc == ROLLCALL_EINVAL && strstr(e.text, routes[i].wrong) != NULL;
        if (!as_expected) {
            fail_msg("%s: %d, \"%s\"", routes[i].line, rc, e.text);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_service_with_a_name_alone_beats_a_ttl),
        cmocka_unit_test(checks_go_to_the_address_of_the_service),
        cmocka_unit_test(probes_have_thresholds_and_tls_options),
        cmocka_unit_test(invalid_check_options_are_named),
        cmocka_unit_test(several_ports_have_names),
        cmocka_unit_test(without_an_address_the_registry_uses_its_own),
        cmocka_unit_test(a_struct_of_an_older_version_is_read_as_far_as_it_goes),
        cmocka_unit_test(an_id_is_made_of_name_host_and_port),
        cmocka_unit_test(bad_definitions_are_refused_by_name),
        cmocka_unit_test(a_route_needs_no_id),
        cmocka_unit_test(ambiguous_routes_get_a_warning),
        cmocka_unit_test(too_many_meta_entries_and_routes_name_their_shared_limit),
        cmocka_unit_test(routes_are_checked_word_by_word),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
