/* api/: what a registration calls its address is left out where gateways would refuse it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/gateways/route_address.h"
#include "base/net/host.h"
#include "base/net/ip.h"

#define LABEL_63 "bcdefghijklmnopqrstuvwxyz-0123456789-abcdefghijklmnopqrstuvwxyz"

static void addresses_and_names_are_told_from_the_rest(void **state)
{
    static const struct {
        const char *text;
        bool valid;
    } rows[] = {
        {"10.0.0.1", true},
        {"::1", true},
        {"2001:db8::7", true},
        {"pay.example.org", true},
        {"pay.example.org.", true},
        {"Pay_1", true},
        {LABEL_63 ".org", true},
        {LABEL_63 "a.org", false},
        {LABEL_63 "." LABEL_63 "." LABEL_63 "." LABEL_63, false},
        {"1.example", true},
        {"0xygen", true},
        {"010.000.001.002", false},
        {"10.0.1", false},
        {"10.0.0.1.", false},
        {"0xa000001", false},
        {"", false},
        {".", false},
        {".org", false},
        {"no..name", false},
        {"a:b", false},
        {"1:2:3:4:5:6:7:8:9", false},
        {"1111:2222:3333:4444:5555:6666:7777:8888:9999:0000", false},
        {"fe80::1%eth0", false},
        {"10.0.0.1; deny all", false},
        {"a\nb", false},
        {"\xc3\xa9", false},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (host_is_valid(slice_str(rows[i].text)) != rows[i].valid) {
            fail_msg("%s: not %s", rows[i].text, rows[i].valid ? "valid" : "refused");
        }
    }
    assert_false(host_is_valid(slice_of("::1\0x", 5)));
    assert_true(ip_version(SLICE_LIT("10.0.0.1")) != 0 && ip_version(SLICE_LIT("::1")) != 0);
    assert_false(ip_version(SLICE_LIT("10.0.0")) != 0 || ip_version(SLICE_LIT("web")) != 0);
}

static void an_address_has_a_host(void **state)
{
    static const char *const rows[][2] = {
        {"http://10.1.0.50", "10.1.0.50"},
        {"https://db.example/a?b=c@d", "db.example"},
        {"grpc://user:secret@db:9000?isSecure=false", "db"},
        {"http://[2001:db8::7]:80/", "2001:db8::7"},
        {"10.1.0.50:8080", "10.1.0.50"},
        {"[2001:db8::7]", "2001:db8::7"},
        {"[10.1.0.50]", "10.1.0.50"},
        /* These stay unchanged. The previous release stores the first three as they are. */
        {"user@10.1.0.50:80", NULL},
        {"10.1.0.50/24", NULL},
        {"10.1.0.50:65536", NULL},
        {"2001:db8::7", NULL},
        {"unix:///run/web.sock", NULL},
        {"http://:80", NULL},
        {"http://", NULL},
        {"[", NULL},
        {"", NULL},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct slice host = host_of(slice_str(rows[i][0]));
        if (!slice_is(host, rows[i][rows[i][1] != NULL])) {
            fail_msg("%s: %.*s", rows[i][0], SLICE_ARGS(host));
        }
    }
}

static void dns_has_names_that_are_labels(void **state)
{
    static const struct {
        const char *service, *subset, *port;
        bool found;
    } rows[] = {
        {"pay", "", "", true},      {"Pay_1", "v-2", "admin", true}, {"a.b", "", "", false},
        {"pay", "v1.2", "", false}, {"pay", "", "a b", false},       {LABEL_63, "", "", false},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct planned_upstream u = {.service = slice_str(rows[i].service),
                                           .subset = slice_str(rows[i].subset),
                                           .port = slice_str(rows[i].port)};
        if (route_is_in_dns(&u) != rows[i].found) {
            fail_msg("%s %s %s", rows[i].service, rows[i].subset, rows[i].port);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(addresses_and_names_are_told_from_the_rest),
        cmocka_unit_test(an_address_has_a_host),
        cmocka_unit_test(dns_has_names_that_are_labels),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
