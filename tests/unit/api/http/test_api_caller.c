/* The address of a request's client. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "api/http/caller.h"

#define XFF "X-Forwarded-For"
#define FOUR_PROXIES ",10.0.0.2,10.0.0.2,10.0.0.2,10.0.0.2"

struct row {
    const char *peer;
    const char *headers[4]; /* pairs of name and value */
    const char *address;
    enum caller_source source;
};

static void check_rows(const struct row *rows, size_t n, enum caller_policy policy)
{
    struct access_network proxies[2];
    assert_true(access_network_parse("10.0.0.0/24", &proxies[0]));
    assert_true(access_network_parse("fd00::/64", &proxies[1]));
    const struct api_access access = {.proxies = proxies, .n_proxies = 2};
    for (size_t i = 0; i < n; i++) {
        struct http_field fields[2];
        unsigned count = 0;
        unsigned char peer[ACCESS_ADDRESS];
        char text[ACCESS_TEXT];
        for (const char *const *h = rows[i].headers; count < 2 && h[0] != NULL; h += 2) {
            fields[count++] = (struct http_field){slice_str(h[0]), slice_str(h[1])};
        }
        assert_true(access_address_parse(slice_str(rows[i].peer), peer));
        const struct caller caller = caller_resolve(&access, peer, fields, count, policy);
        access_text(caller.address, text);
        if (strcmp(text, rows[i].address) != 0 || caller.source != rows[i].source) {
            fail_msg("row %zu: address %s, source %d", i, text, caller.source);
        }
    }
}

static void only_trusted_proxies_name_a_verified_client(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {"10.0.0.1", {"Host", "x"}, "10.0.0.1", CALLER_DIRECT},
        {"10.0.0.1", {XFF, ""}, "10.0.0.1", CALLER_DIRECT},
        {"10.0.0.1", {"x-forwarded-for", "10.1.0.7"}, "10.1.0.7", CALLER_FORWARDED},
        {"10.0.0.1", {XFF, "10.1.0.7:4711 ,\t10.0.0.2:80"}, "10.1.0.7", CALLER_FORWARDED},
        {"10.0.0.1", {XFF, "10.1.0.7", XFF, "10.0.0.2"}, "10.1.0.7", CALLER_FORWARDED},
        {"10.0.0.1", {XFF, "10.0.0.3, 10.0.0.2"}, "10.0.0.3", CALLER_FORWARDED},
        {"fd00::1", {XFF, "[fd01::7]:4711, fd00::2"}, "fd01::7", CALLER_FORWARDED},
        {"::ffff:10.0.0.1", {XFF, "::ffff:10.1.0.7"}, "10.1.0.7", CALLER_FORWARDED},
        {"10.0.0.1", {XFF, "127.0.0.1"}, "10.0.0.1", CALLER_FORWARDED},
        {"10.0.0.1", {XFF, "::1, 10.0.0.2"}, "10.0.0.2", CALLER_FORWARDED},
        /* An untrusted sender, at the connection or in the list. */
        {"10.1.0.9", {XFF, "10.1.0.7"}, "10.1.0.9", CALLER_UNKNOWN},
        {"10.1.0.9", {XFF, "10.1.0.7, 10.0.0.2"}, "10.1.0.9", CALLER_UNKNOWN},
        {"10.0.0.1", {XFF, "10.1.0.7, 10.1.0.9"}, "10.1.0.9", CALLER_UNKNOWN},
        {"10.0.0.1", {XFF, "10.1.0.7", XFF, "10.1.0.9"}, "10.1.0.9", CALLER_UNKNOWN},
        /* A proxy that names no client. */
        {"10.0.0.1", {XFF, "unknown"}, "10.0.0.1", CALLER_UNKNOWN},
        {"10.0.0.1", {XFF, "0.0.0.0"}, "10.0.0.1", CALLER_UNKNOWN},
        {"10.0.0.1", {XFF, "10.1.0.7,"}, "10.0.0.1", CALLER_UNKNOWN},
        {"10.0.0.1", {XFF, "10.1.0.7, [, 10.0.0.2"}, "10.0.0.2", CALLER_UNKNOWN},
        {"10.0.0.1", {"Forwarded", "for=10.1.0.7"}, "10.0.0.1", CALLER_UNKNOWN},
        {"10.1.0.9", {"X-Real-IP", "10.1.0.7"}, "10.1.0.9", CALLER_UNKNOWN},
        {"10.0.0.1",
         {XFF, "10.1.0.7" FOUR_PROXIES FOUR_PROXIES FOUR_PROXIES FOUR_PROXIES},
         "10.0.0.2",
         CALLER_UNKNOWN},
    };
    check_rows(rows, sizeof rows / sizeof rows[0], CALLER_VERIFIED);
}

static void any_sender_can_claim_the_first_address(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {"10.1.0.9", {XFF, "10.1.0.7, 10.1.0.8"}, "10.1.0.7", CALLER_FORWARDED},
        {"10.0.0.1", {XFF, "10.1.0.7", XFF, "10.1.0.8"}, "10.1.0.7", CALLER_FORWARDED},
        {"10.1.0.9", {XFF, "unknown, 10.1.0.7"}, "10.1.0.9", CALLER_UNKNOWN},
    };
    check_rows(rows, sizeof rows / sizeof rows[0], CALLER_CLAIMED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_trusted_proxies_name_a_verified_client),
        cmocka_unit_test(any_sender_can_claim_the_first_address),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
