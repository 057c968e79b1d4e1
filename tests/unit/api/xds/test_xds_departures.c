/* The addresses that have left a gRPC target (api/xds/departures.c). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/xds/departures.h"

/* Returns an address for each letter, whose code is the port. */
static struct xds_addresses addresses_of(const char *letters)
{
    const struct ip ip = {{10, 0, 0, 1}, IPV4_LEN};
    struct xds_addresses addresses = {0};
    for (; *letters != '\0'; letters++) {
        const struct xds_address address = xds_address_of(ip, (uint16_t)*letters);
        assert_true(vector_push(&addresses.list, &address));
    }
    return addresses;
}

static void an_address_is_listed_until_it_returns_or_expires(void **state)
{
    enum { RETENTION = XDS_DEPARTURE_RETENTION_S };
    static const struct {
        uint64_t now_s;
        const char *passing, *unhealthy, *expected;
    } steps[] = {{0, "aabc", "", ""},
                 {1, "bc", "", "a"},
                 {2, "c", "bb", "ba"},
                 {3, "c", "cd", "bad"}, /* another instance passes at the address c */
                 {4, "bc", "d", "ad"},
                 {RETENTION, "bc", "d", "ad"},
                 {RETENTION + 1, "bc", "d", "d"},
                 {RETENTION + 3, "bc", "d", "d"},
                 {2 * RETENTION + 3, "b", "", "c"}};
    struct xds_departures departures = {0};
    (void)state;
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        struct xds_addresses passing = addresses_of(steps[i].passing);
        struct xds_addresses unhealthy = addresses_of(steps[i].unhealthy);
        char listed[XDS_DEPARTURES_MAX + 1] = "";
        assert_true(xds_departures_update(&departures, &passing, &unhealthy, steps[i].now_s));
        vector_fini(&unhealthy.list);
        for (size_t j = 0; j < departures.recent.len; j++) {
            listed[j] = (char)departures.recent.items[j].address.port;
        }
        assert_string_equal(listed, steps[i].expected);
    }
    xds_departures_fini(&departures);
    assert_int_equal(xds_departures_size(&departures), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_address_is_listed_until_it_returns_or_expires)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
