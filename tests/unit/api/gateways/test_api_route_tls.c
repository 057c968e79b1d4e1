/* Whom a gateway expects behind https: the route says it, else the address, else the service. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "api/gateways/route_tls.h"

static void assert_name(const struct planned_upstream *u, const char *address, const char *name)
{
    const struct route_backend i = {.address = slice_str(address)};
    const struct slice found = route_tls_name(u, &i);
    if (!slice_is(found, name)) {
        fail_msg("%s: %.*s, not %s", address, (int)found.len, found.p, name);
    }
}

static void an_instance_is_known_by_its_name_if_it_has_one(void **state)
{
    const struct planned_upstream u = {.tls_name = SLICE_LIT("web.service.consul"),
                                     .tls_by_address = true};
    (void)state;
    assert_name(&u, "web-1.example.org", "web-1.example.org");
    assert_name(&u, "web-1.example.org.", "web-1.example.org");
    assert_name(&u, "10.0.0.1", "web.service.consul");
    assert_name(&u, "fe80::a", "web.service.consul");
}

static void what_the_route_says_goes_first(void **state)
{
    const struct planned_upstream u = {.tls_name = SLICE_LIT("pay.test")};
    (void)state;
    assert_name(&u, "web-1.example.org", "pay.test");
    assert_name(&u, "10.0.0.1", "pay.test");
}

static void one_name_for_all_is_that_of_the_service_where_they_differ(void **state)
{
    const struct route_backend all[] = {{.address = SLICE_LIT("a.test")},
                                        {.address = SLICE_LIT("A.test")},
                                        {.address = SLICE_LIT("b.test")}};
    struct planned_upstream u = {.tls_name = SLICE_LIT("web.service.consul"),
                               .tls_by_address = true,
                               .backends = all,
                               .n_backends = 2};
    struct gateway_plan g = {.n_routes = 0};
    (void)state;
    assert_true(slice_is(route_tls_common_name(&g, &u), "a.test"));
    assert_int_equal(g.lossy.text.len, 0);
    u.n_backends = 3;
    assert_true(slice_is(route_tls_common_name(&g, &u), "web.service.consul"));
    assert_true(slice_is(buf_slice(&g.lossy.text), "tls_name"));
    u.n_backends = 0; /* the gateway finds them */
    assert_true(slice_is(route_tls_common_name(&g, &u), "web.service.consul"));
    buf_fini(&g.lossy.text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_instance_is_known_by_its_name_if_it_has_one),
        cmocka_unit_test(what_the_route_says_goes_first),
        cmocka_unit_test(one_name_for_all_is_that_of_the_service_where_they_differ),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
