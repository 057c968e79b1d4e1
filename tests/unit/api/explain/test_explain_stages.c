/* The stages of `explain`: the first stage that an instance fails for each kind of query. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/explain/explain.h"
#include "registry/acl/acl_rules.h"
#include "registry/dns_settings.h"
#include "tests/support/store.h"

static void test_an_instance_is_omitted_at_its_first_failing_stage(void **state)
{
    (void)state;
    static const struct {
        const char *id, *tag, *rules;
        enum explain_interface interface;
        enum explain_stage stage;
    } cases[] = {
        {"healthy", "", NULL, EXPLAIN_HTTP, STAGE_RETURNED},
        {"healthy", "v2", NULL, EXPLAIN_HTTP, STAGE_TAG},
        {"healthy", "", "service \"web\" { policy = \"read\" }", EXPLAIN_DNS, STAGE_ACL},
        {"healthy", "", NULL, EXPLAIN_GATEWAY, STAGE_ROUTE},
        {"warning", "", NULL, EXPLAIN_HTTP, STAGE_CHECKS},
        {"warning", "", NULL, EXPLAIN_DNS, STAGE_RETURNED},
        {"critical", "v2", "", EXPLAIN_DNS, STAGE_CHECKS},
        {"bad-address", "", NULL, EXPLAIN_HTTP, STAGE_RETURNED},
        {"bad-address", "", NULL, EXPLAIN_DNS, STAGE_ADDRESS},
    };
    struct test_store store = {0};
    test_store_open(&store);
    (void)test_node(&store, "n1", "10.0.0.1");
    (void)test_service(&store, "n1", "healthy", "web", "", 80, NULL, "passing");
    (void)test_service(&store, "n1", "warning", "web", "", 80, NULL, "warning");
    (void)test_service(&store, "n1", "critical", "web", "", 80, NULL, "critical");
    (void)test_service(&store, "n1", "bad-address", "web", "a..b", 80, NULL, NULL);
    const struct dns_settings dns = {.only_passing = false};
    const struct api_server server = {.store = store.reg, .dns_settings = &dns};
    struct api_req request = {.server = &server, .reader = store.rd};
    const struct selection all =
        selection_without_split(slice_of(NULL, 0), (struct zone_share){.preferred = false});

    reg_read_begin(store.rd);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct acl_rules rules = ACL_RULES_INIT;
        struct acl *acl = NULL;
        if (cases[i].rules != NULL) {
            assert_int_equal(acl_rules_parse(slice_str(cases[i].rules), &rules, NULL), 0);
            acl = acl_new(&rules, false);
        }
        const struct explain query = {.r = &request,
                                      .interface = cases[i].interface,
                                      .service = SLICE_LIT("web"),
                                      .tag = slice_str(cases[i].tag),
                                      .acl = acl,
                                      .selection = all};
        const struct slice id = slice_str(cases[i].id);
        struct reg_service s;
        assert_true(reg_service_find(store.rd, SLICE_LIT("n1"), id, &s));
        const enum explain_stage stage = explain_evaluate(&query, &s).stage;
        if (stage != cases[i].stage) {
            fail_msg("case %zu (%s): stage %d instead of %d", i, cases[i].id, stage,
                     cases[i].stage);
        }
        acl_free(acl);
        acl_rules_fini(&rules);
    }
    reg_read_end(store.rd);
    test_store_close(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_instance_is_omitted_at_its_first_failing_stage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
