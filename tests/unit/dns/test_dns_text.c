/* dns/: questions and addresses as log lines show them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <arpa/inet.h>

#include "dns/text.h"

static void names_are_dotted_and_printable(void **state)
{
    (void)state;
    static const struct {
        const char *wire;
        size_t len;
        const char *text;
    } rows[] = {
        {"\3web\7service\6consul", 20, "web.service.consul."},
        {"", 1, "."},
        {"\3a.b\2\\\n", 8, "a\\046b.\\092\\010."},
        {"\2\xc3\xa4", 4, "\\195\\164."},
        {NULL, 0, ""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct dns_text_question q =
            dns_text_question((const uint8_t *)rows[i].wire, rows[i].len, DNS_TYPE_SRV);
        assert_string_equal(q.name, rows[i].text);
        assert_string_equal(q.type, "SRV");
    }
}

static void the_longest_name_fits(void **state)
{
    (void)state;
    uint8_t wire[DNS_NAME_MAX] = {0};
    for (size_t at = 0; at + 1 < sizeof wire;) {
        size_t n = sizeof wire - 2 - at;
        n = n > DNS_LABEL_MAX ? DNS_LABEL_MAX : n;
        wire[at] = (uint8_t)n;
        memset(wire + at + 1, 0xff, n);
        at += 1 + n;
    }
    assert_int_equal(dns_name_len(wire, sizeof wire), sizeof wire);
    const struct dns_text_question q = dns_text_question(wire, sizeof wire, 65);
    assert_int_equal(strlen(q.name), (sizeof wire - 1 - 4) * 4 + 4);
    assert_string_equal(q.type, "TYPE65");
}

static void a_query_that_is_cut_has_no_name(void **state)
{
    (void)state;
    static const uint8_t query[] = {0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, 'a', 0, 0, 28, 0, 1};
    assert_string_equal(dns_text_of_query(query, sizeof query).name, "a.");
    assert_string_equal(dns_text_of_query(query, sizeof query).type, "AAAA");
    for (size_t n = 0; n < sizeof query - 2; n++) {
        assert_string_equal(dns_text_of_query(query, n).name, "");
    }
}

static void an_address_has_its_port(void **state)
{
    (void)state;
    struct sockaddr_storage a = {.ss_family = AF_INET};
    ((struct sockaddr_in *)&a)->sin_port = htons(53);
    assert_int_equal(inet_pton(AF_INET, "10.0.0.1", &((struct sockaddr_in *)&a)->sin_addr), 1);
    assert_string_equal(dns_text_address(&a).text, "10.0.0.1:53");
    a = (struct sockaddr_storage){.ss_family = AF_INET6};
    ((struct sockaddr_in6 *)&a)->sin6_port = htons(5353);
    assert_int_equal(inet_pton(AF_INET6, "2001:db8::1", &((struct sockaddr_in6 *)&a)->sin6_addr),
                     1);
    assert_string_equal(dns_text_address(&a).text, "[2001:db8::1]:5353");
    assert_string_equal(dns_text_address(NULL).text, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_are_dotted_and_printable),
        cmocka_unit_test(the_longest_name_fits),
        cmocka_unit_test(a_query_that_is_cut_has_no_name),
        cmocka_unit_test(an_address_has_its_port),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
