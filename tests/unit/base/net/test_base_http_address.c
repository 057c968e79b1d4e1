/* Addresses of agents as users write them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/net/http_address.h"

#define EXPECTED ": expected host:port, with a port from 1 to 65535"

static void addresses_are_read_as_by_consuls_client(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *parts; /* scheme, user, host, port, path */
    } rows[] = {
        {"10.0.0.1", "http  10.0.0.1 8500 "},
        {"10.0.0.1:80", "http  10.0.0.1 80 "},
        {"HTTPS://a.example/", "https  a.example 8501 "},
        {"[::1]:8500", "http  ::1 8500 "},
        {"http://[::1]", "http  ::1 8500 "},
        {"http://gate/team-b/consul", "http  gate 80 /team-b/consul"},
        {"https://gate/consul//?x#y", "https  gate 443 /consul"},
        {"gate:8080/consul", "http  gate 8080 /consul"},
        {"http://me:s%3Ae%40c@gate:8500", "http me:s:e@c gate 8500 "},
        {"http://me@[::1]:1/x", "http me ::1 1 /x"},
        {"unix:///run/consul.sock", "http  /run/consul.sock  "},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct http_address a;
        struct errmsg e;
        char parts[1024];
        assert_int_equal(http_address_parse(&a, slice_str(rows[i].text), false, &e), 0);
        (void)snprintf(parts, sizeof parts, "%s %s %s %s %s", a.https ? "https" : "http", a.user,
                       a.host, a.port, a.path);
        assert_string_equal(parts, rows[i].parts);
    }
}

static void what_is_no_address_is_refused_without_its_password(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *why;
    } rows[] = {
        {"", "address " EXPECTED},
        {":8500", "address :8500" EXPECTED},
        {"a:b", "address a:b" EXPECTED},
        {"a:0", "address a:0" EXPECTED},
        {"a:74036", "address a:74036" EXPECTED},
        {"a:", "address a:" EXPECTED},
        {"[::1", "address [::1" EXPECTED},
        {"[::1]8500", "address [::1]8500" EXPECTED},
        {"http://me:secret@a:b", "address a:b" EXPECTED},
        {"http://a/b\r\nX: y", "address a" EXPECTED},
        {"unix://run/x",
         "address unix://run/x: expected unix:///path, with a path of at most 107 bytes"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct http_address a;
        struct errmsg e;
        assert_int_not_equal(http_address_parse(&a, slice_str(rows[i].text), false, &e), 0);
        assert_string_equal(e.text, rows[i].why);
    }
}

static void a_url_has_the_default_port_of_its_scheme(void **state)
{
    (void)state;
    static const char *const rows[][2] = {{"http://a", "80"},
                                          {"https://u:p@[::1]/", "443"},
                                          {"https://a:", "443"},
                                          {"http://a:7/b", "7"}};
    struct http_address a;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(http_address_parse_url(&a, slice_str(rows[i][0]), NULL), 0);
        assert_string_equal(a.port, rows[i][1]);
    }
    assert_int_equal(http_address_parse_url(&a, slice_str("http://[::1%25lo]:7"), NULL), 0);
    assert_string_equal(a.host, "::1");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(addresses_are_read_as_by_consuls_client),
        cmocka_unit_test(what_is_no_address_is_refused_without_its_password),
        cmocka_unit_test(a_url_has_the_default_port_of_its_scheme),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
