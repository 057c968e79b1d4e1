/* base/net/ip.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/net/ip.h"

static struct ip parsed(const char *text)
{
    struct ip ip;
    assert_true(ip_parse(slice_str(text), &ip));
    return ip;
}

static void only_a_bare_address_is_parsed(void **state)
{
    static const char *const invalid[] = {
        "",     "web",   "10.0.0",     "010.0.0.1",   "10.0.0.256",
        " ::1", "[::1]", "fe80::1%lo", "10.0.0.1:80",
    };
    (void)state;
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        assert_int_equal(ip_version(slice_str(invalid[i])), 0);
    }
    assert_int_equal(ip_version(SLICE_LIT("10.0.0.1\0")), 0);
    assert_int_equal(ip_version(slice_of("10.0.0.1x", 8)), 4);
    assert_int_equal(ip_version(SLICE_LIT("0000:0000:0000:0000:0000:ffff:255.255.255.255")), 6);
}

static void a_mapped_address_is_ipv6_until_it_is_converted(void **state)
{
    char text[IP_TEXT_SIZE];
    const struct ip mapped = ip_map(parsed("127.0.0.2"));
    (void)state;
    assert_string_equal(ip_format(mapped, text), "::ffff:127.0.0.2");
    assert_false(ip_is_loopback(mapped) || ip_equal(mapped, parsed("127.0.0.2")));
    assert_true(ip_equal(ip_unmap(mapped), parsed("127.0.0.2")));
    assert_string_equal(ip_format(ip_unmap(ip_map(parsed("FD00:0::1"))), text), "fd00::1");
    assert_string_equal(ip_format((struct ip){.len = 0}, text), "");
}

static void addresses_are_classified(void **state)
{
    const struct ip none = {.len = 0};
    (void)state;
    assert_true(ip_is_loopback(parsed("127.1.2.3")) && ip_is_loopback(parsed("::1")));
    assert_true(ip_is_unspecified(parsed("0.0.0.0")) && ip_is_unspecified(parsed("::")));
    assert_false(ip_is_unspecified(parsed("::1")) || ip_is_unspecified(none));
    assert_false(ip_is_loopback(parsed("7f00::")) || ip_is_loopback(none));
    assert_true(ip_is_link_local(parsed("febf::1")));
    assert_false(ip_is_link_local(parsed("fec0::1")) || ip_is_link_local(parsed("254.128.0.0")));
    assert_true(ip_prefix_equal(parsed("10.0.0.0").bytes, parsed("10.127.0.0").bytes, 9));
    assert_false(ip_prefix_equal(parsed("10.0.0.0").bytes, parsed("10.127.0.0").bytes, 10));
}

static void a_host_is_split_from_its_port(void **state)
{
    static const char *const rows[][3] = {
        {"", "", ""},         {"web:80", "web", ":80"}, {"::1", "::1", ""},
        {"[::1", "[::1", ""}, {"[::1]x", "::1", "x"},   {"[::1]:80", "::1", ":80"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct slice rest;
        assert_true(slice_is(host_port_split(slice_str(rows[i][0]), &rest), rows[i][1]));
        assert_true(slice_is(rest, rows[i][2]));
    }
}

static void a_socket_address_keeps_its_address_and_port(void **state)
{
    struct sockaddr_in6 address = {0};
    char text[SOCKADDR_TEXT_SIZE];
    (void)state;
    assert_false(sockaddr_parse(SLICE_LIT("web"), 80, &address));
    assert_int_equal(sockaddr_ip(&address).len, 0);
    assert_true(sockaddr_parse(SLICE_LIT("::1"), 80, &address));
    assert_int_equal(sockaddr_size(&address), sizeof(struct sockaddr_in6));
    sockaddr_format(&address, text);
    assert_string_equal(text, "[::1]:80");
    assert_true(sockaddr_parse(SLICE_LIT("10.0.0.1"), 80, &address));
    assert_int_equal(sockaddr_size(&address), sizeof(struct sockaddr_in));
    sockaddr_set_port(&address, 8600);
    sockaddr_format(&address, text);
    assert_string_equal(text, "10.0.0.1:8600");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_bare_address_is_parsed),
        cmocka_unit_test(a_mapped_address_is_ipv6_until_it_is_converted),
        cmocka_unit_test(addresses_are_classified),
        cmocka_unit_test(a_host_is_split_from_its_port),
        cmocka_unit_test(a_socket_address_keeps_its_address_and_port),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
