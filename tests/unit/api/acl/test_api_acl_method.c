/* Auth methods: their Config is taken in any spelling, and refused when it would not be heeded. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "api/acl/acl_claims.h"
#include "api/acl/acl_method.h"
#include "api/acl/acl_spelling.h"
#include "registry/command.h"
#include "tests/unit/api/api_memory.h"

static int take(struct test_memory *t, const char *config, struct reg_acl *a, struct errmsg *e)
{
    struct decode_memory m = test_memory(t);
    *a = (struct reg_acl){
        .kind = REG_ACL_METHOD, .type = SLICE_LIT("kubernetes"), .config = slice_str(config)};
    int rc = acl_method_take_config(&m, a, e);
    return rc != 0 ? rc : acl_method_check(&m, a, e);
}

/* Like take(), for a Config that is incomplete. */
static int convert(struct test_memory *t, const char *config, struct reg_acl *a, struct errmsg *e)
{
    struct decode_memory m = test_memory(t);
    *a = (struct reg_acl){.kind = REG_ACL_METHOD, .config = slice_str(config)};
    return acl_method_take_config(&m, a, e);
}

/* Ansible writes JwtValidationPubkeys, and compares with what it reads. */
static void names_count_in_any_case_and_are_shown_as_they_came(void **state)
{
    (void)state;
    static const char *const configs[] = {
        "{\"BoundIssuer\":\"a\",\"JWTValidationPubKeys\":[]}",
        "{\"boundissuer\":\"a\",\"JwtValidationPubkeys\":[]}",
        "{\"BoundIssuer\":\"a\",\"boundissuer\":\"a\"}",
    };
    for (size_t i = 0; i < sizeof configs / sizeof configs[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e;
        struct reg_acl a;
        struct buf b = BUF_INIT;
        struct json j = json_to(&b);
        assert_int_equal(convert(&t, configs[i], &a, &e), 0);
        json_t *config = acl_method_config(&a);
        assert_string_equal(json_string_value(json_object_get(config, "BoundIssuer")), "a");
        json_decref(config);
        acl_method_show_config(&j, &a);
        assert_true(slice_is(buf_slice(&b), i < 2 ? configs[i] : "{\"boundissuer\":\"a\"}"));
        buf_fini(&b);
        test_memory_fini(&t);
    }
}

static void values_are_converted_as_in_consul(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"{\"BoundAudiences\":\"a\"}", "{\"BoundAudiences\":[\"a\"]}"},
        {"{\"BoundAudiences\":[12,true]}", "{\"BoundAudiences\":[\"12\",\"1\"]}"},
        {"{\"ClaimMappings\":[{\"a\":\"b\"}]}", "{\"ClaimMappings\":{\"a\":\"b\"}}"},
        {"{\"ClockSkewLeeway\":\"30\"}", "{\"ClockSkewLeeway\":30}"},
        {"{\"ClockSkewLeeway\":1e9}", "{\"ClockSkewLeeway\":1000000000}"},
        {"{\"host\":1}", "{\"host\":\"1\",\"Host\":\"1\"}"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e;
        struct reg_acl a;
        assert_int_equal(convert(&t, rows[i][0], &a, &e), 0);
        assert_string_equal(a.config.p, rows[i][1]);
        test_memory_fini(&t);
    }
}

static void no_config_is_an_empty_one(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct errmsg e;
    struct reg_acl a;
    assert_int_equal(convert(&t, "", &a, &e), 0);
    assert_true(slice_is(a.config, "{}"));
    test_memory_fini(&t);
}

static void what_would_not_be_heeded_is_refused(void **state)
{
    (void)state;
    static const struct {
        const char *config;
        const char *text;
    } rows[] = {
        {"{\"Issuer\":\"a\"}", "Invalid Auth Method: Config has an unknown field \"Issuer\""},
        {"{\"boundaudiences\":[{}]}",
         "Invalid Auth Method: Config: BoundAudiences must be a list of strings"},
        {"{\"ClaimMappings\":{\"a\":[]}}",
         "Invalid Auth Method: Config: ClaimMappings must be an object of strings"},
        {"{\"BoundIssuer\":\"a\",\"boundissuer\":\"b\"}",
         "Invalid Auth Method: Config sets BoundIssuer twice"},
        {"{\"oidcdiscoveryurl\":\"ftp://a\"}",
         "Invalid Auth Method: Config: OIDCDiscoveryURL must begin with https:// or http://"},
        {"{\"oidcdiscoveryurl\":\"https://a\",\"JWKSURL\":\"https://a\"}",
         "Invalid Auth Method: at most one of 'JWTValidationPubKeys', 'JWKSURL', or "
         "'OIDCDiscoveryURL' must be set for type \"kubernetes\""},
        {"[]", "Invalid Auth Method: Config must be an object"},
        {"{\"Host\":[]}", "Invalid Auth Method: Config: Host must be a string"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e;
        struct reg_acl a;
        assert_int_equal(take(&t, rows[i].config, &a, &e), E_INVAL);
        assert_string_equal(e.text, rows[i].text);
        test_memory_fini(&t);
    }
}

/* What the format makes of a login; NULL: the method is refused. */
static void names_of_tokens_are_made_of_claims(void **state)
{
    (void)state;
    static char too_long[REG_NAME_MAX + 2];
    memset(too_long, 'x', sizeof too_long - 1);
    static const struct {
        const char *type, *format, *name;
    } rows[] = {
        {"jwt", "", "jwt-CI"},
        {"jwt", "${value.who}@${auth_method_name}", "Ann@CI"},
        {"jwt", "${value.none}.", "."},
        {"jwt", "plain", "plain"},
        {"jwt", "${serviceaccount.name}", NULL},
        {"jwt", "${value.who", NULL},
        {"jwt", too_long, NULL},
        {"kubernetes", "${serviceaccount.namespace}/${serviceaccount.name}", "Shop/web"},
        {"kubernetes", "${value.who}", NULL},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct decode_memory m = test_memory(&t);
        struct errmsg e;
        struct acl_claims c;
        struct buf b = BUF_INIT;
        struct reg_acl a = {
            .kind = REG_ACL_METHOD,
            .id = SLICE_LIT("CI"),
            .type = slice_str(rows[i].type),
            .bind_name = slice_str(rows[i].format),
            .config = i < 7 ? SLICE_LIT("{\"ClaimMappings\":{\"sub\":\"who\"},\"JWKSURL\":"
                                        "\"file:///none\"}")
                            : SLICE_LIT("{\"JWKSURL\":\"file:///none\"}")};
        json_t *config = acl_method_config(&a);
        json_t *claims =
            json_pack("{s:s,s:{s:s,s:{s:s,s:s}}}", "sub", "Ann", "kubernetes.io", "namespace",
                      "Shop", "serviceaccount", "name", "web", "uid", "1");
        assert_int_equal(acl_method_check(&m, &a, &e), rows[i].name == NULL ? E_INVAL : 0);
        if (rows[i].name != NULL) {
            assert_int_equal(acl_claims_take(&m, &a, config, claims, &c, &e), 0);
            assert_int_equal(acl_claims_name(&c, &a, false, &b), 0);
            assert_true(slice_is(buf_slice(&b), rows[i].name));
        } else {
            assert_non_null(strstr(e.text, "TokenNameFormat"));
        }
        json_decref(claims);
        json_decref(config);
        buf_fini(&b);
        test_memory_fini(&t);
    }
}

/* Names are no words of the language, however they are spelt. */
static void rules_are_stored_in_lower_case(void **state)
{
    (void)state;
    static const struct {
        const char *given, *stored;
    } rows[] = {
        {"key \"READ\" { Policy = \"READ\" }", "key \"READ\" { policy = \"read\" }"},
        {"service \"Policy\" {\n POLICY=\"Write\"\tIntentions = \"Deny\"\n}",
         "service \"Policy\" {\n policy=\"write\"\tintentions = \"deny\"\n}"},
        {"operator = \"Read\" # Policy", "operator = \"read\" # Policy"},
        {"{\"key\":{\"Policy\":{\"Policy\":\"LIST\"},\"READ\":{\"policy\":\"read\"}}}",
         "{\"key\":{\"Policy\":{\"policy\":\"list\"},\"READ\":{\"policy\":\"read\"}}}"},
        {"key \"a b/READ\\\"\" { policy = \"READ-ONLY\" }",
         "key \"a b/READ\\\"\" { policy = \"READ-ONLY\" }"},
        {"key \"", "key \""},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = BUF_INIT;
        acl_spell_rules(&b, slice_str(rows[i].given));
        buf_add_char(&b, '\0');
        assert_string_equal(b.p, rows[i].stored);
        buf_fini(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules_are_stored_in_lower_case),
        cmocka_unit_test(names_count_in_any_case_and_are_shown_as_they_came),
        cmocka_unit_test(values_are_converted_as_in_consul),
        cmocka_unit_test(no_config_is_an_empty_one),
        cmocka_unit_test(what_would_not_be_heeded_is_refused),
        cmocka_unit_test(names_of_tokens_are_made_of_claims),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
