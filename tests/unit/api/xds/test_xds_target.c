/* The parts of the name of a gRPC target (api/xds/target.c). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/xds/target.h"

static void a_name_has_a_tag_a_service_and_a_port(void **state)
{
    static const struct {
        const char *name, *tag, *service, *port;
    } cases[] = {{"orders", "", "orders", ""},
                 {"V2.Orders:Admin", "V2", "Orders", "Admin"},
                 {"v1.2.3.orders", "v1.2.3", "orders", ""},
                 {"env:prod.orders:grpc", "env:prod", "orders", "grpc"},
                 /* A leading dot or "_." means that there is no tag. */
                 {".orders", "", "orders", ""},
                 {".helloworld.Greeter:grpc", "", "helloworld.Greeter", "grpc"},
                 {"v2.orders+admin", "v2", "orders", "admin"},
                 {"c++:80", "", "c++", ""},
                 {"_.a.b:admin", "", "a.b", "admin"},
                 {"_a.b", "_a", "b", ""},
                 {"..orders", "", ".orders", ""},
                 /* The suffix of a DNS name is ignored, except after these prefixes. */
                 {"orders.service.consul:9001", "", "orders", ""},
                 {"v1.2.orders.Service.CONSUL.:admin", "v1.2", "orders", "admin"},
                 {"v1.orders.service.DC1.consul", "v1", "orders", ""},
                 {"orders.service.dc2.consul", "orders.service.dc2", "consul", ""},
                 {"_.orders.service.consul", "", "orders.service.consul", ""},
                 {".service.consul", "", "service.consul", ""},
                 {"service.consul", "service", "consul", ""},
                 /* A port number is ignored. */
                 {"orders:8080", "", "orders", ""},
                 {"orders:99999999999999999999999", "", "orders", ""},
                 {"orders:", "", "orders", ""},
                 {"orders:80a", "", "orders", "80a"},
                 {"orders:v1.admin", "", "orders", "v1.admin"},
                 {"team:orders:0", "", "team:orders", ""},
                 /* A query is ignored. */
                 {"orders?tag=v1.2:x?y", "", "orders", ""},
                 {"v2.orders:admin?", "v2", "orders", "admin"},
                 /* These name no service. */
                 {"", "", "", ""},
                 {".", "", "", ""},
                 {"?orders", "", "", ""},
                 {"v2.", "v2", "", ""},
                 {":admin", "", "", "admin"}};
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const struct xds_target target =
            xds_target_parse(slice_str(cases[i].name), SLICE_LIT("dc1"));
        if (!slice_is(target.tag, cases[i].tag) || !slice_is(target.service, cases[i].service) ||
            !slice_is(target.port, cases[i].port)) {
            fail_msg("\"%s\" has the tag \"%.*s\", the service \"%.*s\" and the port \"%.*s\"",
                     cases[i].name, SLICE_ARGS(target.tag), SLICE_ARGS(target.service),
                     SLICE_ARGS(target.port));
        }
    }
}

static void a_name_without_memory_has_empty_parts(void **state)
{
    const struct xds_target target = xds_target_parse(slice_of(NULL, 0), SLICE_LIT("dc1"));
    (void)state;
    assert_int_equal(target.tag.len + target.service.len + target.port.len, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_name_has_a_tag_a_service_and_a_port),
                                       cmocka_unit_test(a_name_without_memory_has_empty_parts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
