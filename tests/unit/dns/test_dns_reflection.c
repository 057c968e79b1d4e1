/* dns/: how many full answers over UDP a network gets, and what it is sent beyond them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <arpa/inet.h>

#include "base/rates.h"
#include "dns/answer.h"
#include "dns/reflection.h"
#include "tests/support/dnsmsg.h"

#define START UINT64_C(1000000000000)

static struct sockaddr_storage address(const char *text)
{
    struct sockaddr_storage a = {0};
    if (strchr(text, ':') != NULL) {
        a.ss_family = AF_INET6;
        (void)inet_pton(AF_INET6, text, &((struct sockaddr_in6 *)(void *)&a)->sin6_addr);
    } else {
        a.ss_family = AF_INET;
        (void)inet_pton(AF_INET, text, &((struct sockaddr_in *)(void *)&a)->sin_addr);
    }
    return a;
}

static void a_network_shares_its_answers(void **state)
{
    (void)state;
    static const struct {
        const char *from;
        bool allowed;
    } rows[] = {
        {"10.0.0.1", true},          {"10.0.0.1", true},
        {"10.0.0.200", false}, /* the same /24 */
        {"10.0.1.1", true},          {"2001:db8:0:100::1", true},
        {"2001:db8:0:101::2", true}, {"2001:db8:0:1ff::3", false}, /* the same /56 */
        {"2001:db8:0:200::1", true}, {"::ffff:10.0.0.9", false},   /* as 10.0.0.9 */
    };
    struct dns_options o = {.rates = rates_new(100), .settings.response_rate = 2};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct sockaddr_storage from = address(rows[i].from);
        if (dns_reflection_allows(&o, &from, START) != rows[i].allowed) {
            fail_msg("%s, row %zu", rows[i].from, i);
        }
    }
    const struct sockaddr_storage again = address("10.0.0.200");
    assert_true(dns_reflection_allows(&o, &again, START + 500 * 1000 * 1000));
    o.settings.response_rate = 0;
    for (int i = 0; i < 100; i++) {
        assert_true(dns_reflection_allows(&o, &again, START));
    }
    rates_free(o.rates);
}

static void the_word_to_come_by_tcp_is_no_longer_than_the_question(void **state)
{
    (void)state;
    static const int sizes[] = {0, 512, 4096};
    const struct dns_options o = {.node = "a-server-with-a-long-name"};
    static struct dns_zone zone;
    struct errmsg e;
    assert_int_equal(dns_zone_init(&zone, &o, &e), 0);
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        uint8_t packet[512];
        uint8_t out[DNS_MESSAGE_MAX];
        struct dns_query q;
        const struct dnsmsg_query asked = {
            .name = "web.service.consul", .type = 33, .edns = sizes[i]};
        size_t n = dnsmsg_query_encode(&asked, packet);
        assert_int_equal(dns_query_parse(packet, n, &q), DNS_VERDICT_ANSWER);
        q.nsid = q.edns; /* it asks for the server's name */
        size_t len = dns_answer_by_tcp(&zone, &q, out);
        struct dnsmsg_counts c;
        assert_true(dnsmsg_show(out, len, NULL, &c));
        assert_in_range(len, 12, n);
        assert_int_equal(out[2] & 0x82, 0x82); /* QR, TC */
        assert_int_equal(out[3] & 0x0f, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_network_shares_its_answers),
        cmocka_unit_test(the_word_to_come_by_tcp_is_no_longer_than_the_question),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
