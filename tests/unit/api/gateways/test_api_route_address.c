/* api/: what a registration calls its address is left out where gateways would refuse it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/gateways/route_address.h"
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
        if (route_address_is_valid(slice_str(rows[i].text)) != rows[i].valid) {
            fail_msg("%s: not %s", rows[i].text, rows[i].valid ? "valid" : "refused");
        }
    }
    assert_false(route_address_is_valid(slice_of("::1\0x", 5)));
    assert_true(ip_version(SLICE_LIT("10.0.0.1")) != 0 &&
                ip_version(SLICE_LIT("::1")) != 0);
    assert_false(ip_version(SLICE_LIT("10.0.0")) != 0 || ip_version(SLICE_LIT("web")) != 0);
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
        cmocka_unit_test(dns_has_names_that_are_labels),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
