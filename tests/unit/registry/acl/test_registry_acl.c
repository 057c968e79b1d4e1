/* Rules of access: what policies in HCL and JSON allow, after Consul's documentation of its rules.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_rules.h"

static struct acl *compile(const char *const *policies, bool allow)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct errmsg e = {""};
    for (; *policies != NULL; policies++) {
        if (acl_rules_parse(slice_str(*policies), &rules, &e) != 0) {
            fail_msg("%s: %s", *policies, e.text);
        }
    }
    struct acl *a = acl_new(&rules, allow);
    acl_rules_fini(&rules);
    assert_non_null(a);
    return a;
}

struct row {
    const char *policies[3];
    bool allow; /* by default */
    enum acl_resource resource;
    const char *name;
    enum acl_access most; /* ACL_DENY: nothing is allowed */
};

static void the_rule_that_fits_best_counts(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {{""}, false, ACL_KEY, "a", ACL_DENY},
        {{""}, true, ACL_KEY, "a", ACL_WRITE},
        {{""}, true, ACL_OPERATOR, "", ACL_WRITE},
        {{""}, true, ACL_ACL, "", ACL_DENY}, /* never by default */
        {{"acl = \"read\""}, true, ACL_ACL, "", ACL_READ},
        {{"acl = \"write\""}, false, ACL_ACL, "", ACL_WRITE},
        {{"operator = \"deny\""}, true, ACL_OPERATOR, "", ACL_DENY},
        {{"operator = \"read\""}, false, ACL_MESH, "", ACL_READ},
        {{"operator = \"read\"\nmesh = \"write\""}, false, ACL_MESH, "", ACL_WRITE},
        {{"operator = \"write\"\npeering = \"deny\""}, false, ACL_PEERING, "", ACL_DENY},
        /* exactly, or by its beginning */
        {{"key \"a\" { policy = \"write\" }"}, false, ACL_KEY, "a", ACL_WRITE},
        {{"key \"a\" { policy = \"write\" }"}, false, ACL_KEY, "ab", ACL_DENY},
        {{"key_prefix \"a\" { policy = \"list\" }"}, false, ACL_KEY, "ab", ACL_LIST},
        {{"key_prefix \"a\" { policy = \"read\" }"}, false, ACL_KEY, "b", ACL_DENY},
        {{"key_prefix \"\" { policy = \"read\" }"}, false, ACL_KEY, "", ACL_READ},
        /* the longer beginning before the shorter, the exact name before both */
        {{"key_prefix \"a/\" { policy = \"read\" } key_prefix \"a/b/\" { policy = \"deny\" }"},
         true,
         ACL_KEY,
         "a/b/c",
         ACL_DENY},
        {{"key_prefix \"a/\" { policy = \"read\" } key_prefix \"a/b/\" { policy = \"deny\" }"},
         true,
         ACL_KEY,
         "a/c",
         ACL_READ},
        {{"key_prefix \"a\" { policy = \"deny\" } key \"a\" { policy = \"write\" }"},
         false,
         ACL_KEY,
         "a",
         ACL_WRITE},
        {{"key_prefix \"a/\" { policy = \"read\" } key \"a/b\" { policy = \"deny\" } "
          "key \"a/d\" { policy = \"deny\" }"},
         false,
         ACL_KEY,
         "a/c",
         ACL_READ},
        /* of several policies the strongest, and deny before all */
        {{"key \"a\" { policy = \"read\" }", "key \"a\" { policy = \"write\" }"},
         false,
         ACL_KEY,
         "a",
         ACL_WRITE},
        {{"key \"a\" { policy = \"deny\" }", "key \"a\" { policy = \"write\" }"},
         true,
         ACL_KEY,
         "a",
         ACL_DENY},
        {{"operator = \"write\"", "operator = \"deny\""}, true, ACL_OPERATOR, "", ACL_DENY},
        /* resources do not mix */
        {{"service_prefix \"\" { policy = \"write\" }"}, false, ACL_NODE, "web", ACL_DENY},
        {{"node \"n\" { policy = \"read\" }"}, false, ACL_NODE, "n", ACL_READ},
        {{"agent \"n\" { policy = \"write\" }"}, false, ACL_AGENT, "n", ACL_WRITE},
        {{"event_prefix \"d\" { policy = \"write\" }"}, false, ACL_EVENT, "deploy", ACL_WRITE},
        {{"query_prefix \"d\" { policy = \"read\" }"}, false, ACL_QUERY, "db", ACL_READ},
        {{"session \"n\" { policy = \"write\" }"}, false, ACL_SESSION, "n", ACL_WRITE},
        {{"keyring = \"read\""}, false, ACL_KEYRING, "", ACL_READ},
        /* the store finds these names in any case of letters, so a rule does as well */
        {{"service_prefix \"\" { policy = \"write\" } service \"Pay\" { policy = \"deny\" }"},
         true,
         ACL_SERVICE,
         "pAY",
         ACL_DENY},
        {{"node_prefix \"Db-\" { policy = \"read\" }"}, false, ACL_NODE, "dB-1", ACL_READ},
        {{"key \"A\" { policy = \"read\" }"}, false, ACL_KEY, "a", ACL_DENY},
        {{"KEY_prefix \"\" { policy = \"deny\" }"}, true, ACL_KEY, "a", ACL_DENY},
        /* who sees a service sees its intentions, but for a word about them */
        {{"service \"w\" { policy = \"write\" }"}, false, ACL_INTENTION, "w", ACL_READ},
        {{"service \"w\" { policy = \"read\" intentions = \"write\" }"},
         false,
         ACL_INTENTION,
         "w",
         ACL_WRITE},
        {{"service \"w\" { policy = \"deny\" }"}, true, ACL_INTENTION, "w", ACL_DENY},
        /* JSON says the same */
        {{"{\"key\": {\"a\": {\"policy\": \"write\"}}, \"operator\": \"read\"}"},
         false,
         ACL_KEY,
         "a",
         ACL_WRITE},
        {{"{\"key_prefix\": [{\"a\": {\"policy\": \"read\"}}, {\"b\": {\"policy\": \"write\"}}]}"},
         false,
         ACL_KEY,
         "b1",
         ACL_WRITE},
        /* what is not known means nothing */
        {{"sentinel \"x\" { } nonsense = 1 key \"a\" { policy = \"read\" }"},
         false,
         ACL_KEY,
         "a",
         ACL_READ},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct row *r = &rows[i];
        struct acl *a = compile(r->policies, r->allow);
        for (int need = ACL_READ; need <= ACL_WRITE; need++) {
            bool may = acl_check(a, r->resource, slice_str(r->name), (enum acl_access)need);
            if (may != (r->most >= (enum acl_access)need && r->most != ACL_DENY)) {
                fail_msg("row %zu: %s, %s of %s \"%s\": %d", i, r->policies[0],
                         acl_access_name((enum acl_access)need), acl_resource_name(r->resource),
                         r->name, may);
            }
        }
        acl_free(a);
    }
}

static void a_tree_of_keys_is_written_only_if_all_of_it_may_be(void **state)
{
    (void)state;
    static const struct {
        const char *policy;
        bool allow;
        const char *prefix;
        bool may;
    } rows[] = {
        {"", true, "a", true},
        {"", false, "a", false},
        {"key_prefix \"a\" { policy = \"write\" }", false, "a", true},
        {"key_prefix \"a\" { policy = \"write\" }", false, "ab", true},
        {"key_prefix \"a\" { policy = \"write\" }", false, "", false},
        {"key \"a\" { policy = \"write\" }", false, "a", false},
        {"key_prefix \"\" { policy = \"write\" } key \"a/b\" { policy = \"read\" }", false, "a",
         false},
        {"key_prefix \"\" { policy = \"write\" } key \"a/b\" { policy = \"read\" }", false, "b",
         true},
        {"key_prefix \"a/b\" { policy = \"deny\" }", true, "a", false},
        {"key_prefix \"a/b\" { policy = \"deny\" }", true, "c", true},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const char *policies[] = {rows[i].policy, NULL};
        struct acl *a = compile(policies, rows[i].allow);
        if (acl_check_tree(a, slice_str(rows[i].prefix)) != rows[i].may) {
            fail_msg("row %zu: %s, below \"%s\"", i, rows[i].policy, rows[i].prefix);
        }
        acl_free(a);
    }
}

static void whether_there_is_anything_to_read(void **state)
{
    (void)state;
    static const struct {
        const char *policies[2];
        bool allow;
        bool any;
    } rows[] = {
        {{""}, false, false},
        {{""}, true, true},
        {{"service_prefix \"\" { policy = \"read\" }"}, false, true},
        {{"service_prefix \"\" { policy = \"deny\" }"}, true, false},
        {{"service \"web\" { policy = \"write\" }"}, false, true},
        {{"service \"web\" { policy = \"deny\" }"}, false, false},
        {{"service \"web\" { policy = \"deny\" }"}, true, true},
        {{"service_prefix \"\" { policy = \"deny\" } service \"web\" { policy = \"read\" }"},
         true,
         true},
        {{"node_prefix \"\" { policy = \"write\" }"}, false, false},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct acl *a = compile(rows[i].policies, rows[i].allow);
        if (acl_check_any(a, ACL_SERVICE, ACL_READ) != rows[i].any) {
            fail_msg("%s, allow=%d", rows[i].policies[0], rows[i].allow);
        }
        acl_free(a);
    }
}

static void what_is_wrong_is_said(void **state)
{
    (void)state;
    static const struct {
        const char *policy;
        const char *part;
    } rows[] = {
        {"key \"\" {", "Failed to parse ACL rules: "},
        {"{\"key\":", "Failed to parse ACL rules: "},
        {"key \"a\" { policy = \"maybe\" }", "Invalid key policy: key \"a\": \"maybe\""},
        {"service \"a\" { policy = \"list\" }", "Invalid service policy"},
        {"service \"a\" { policy = \"read\" intentions = \"x\" }", "intentions"},
        {"node \"a\" { }", "Invalid node policy"},
        {"operator = \"list\"", "Invalid operator policy"},
        {"operator = [\"deny\"]", "Invalid operator policy"},
        {"{\"key\": {\"a\": {\"policy\": \"deny\"}}, \"key\": {}}", "duplicate"},
        {"key = \"read\"", "must be a block"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct acl_rules rules = ACL_RULES_INIT;
        struct errmsg e = {""};
        int rc = acl_rules_parse(slice_str(rows[i].policy), &rules, &e);
        acl_rules_fini(&rules);
        if (rc != E_INVAL || strstr(e.text, rows[i].part) == NULL) {
            fail_msg("%s: %d \"%s\"", rows[i].policy, rc, e.text);
        }
    }
}

/* Older versions took such policies: they are still in force, with what they said last. */
static void an_attribute_is_set_once_in_what_is_written(void **state)
{
    (void)state;
    static const struct {
        const char *policy;
        const char *where; /* NULL: it is good */
    } rows[] = {
        {"operator = \"read\"\noperator = \"write\"", "\"operator\" at 2:1"},
        {"key \"\xc3\xbc\" { policy = \"read\" policy = \"write\" }", "\"policy\" at 1:27"},
        {"key = { a = { policy = \"read\" } }\n key = { }", "\"key\" at 2:2"},
        {"key \"a\" { policy = \"read\" } key \"a\" { policy = \"write\" }", NULL},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct acl_rules rules = ACL_RULES_INIT;
        struct errmsg e = {""};
        char text[160];
        assert_int_equal(acl_rules_parse(slice_str(rows[i].policy), &rules, &e), 0);
        acl_rules_fini(&rules);
        assert_int_equal(acl_rules_check(slice_str(rows[i].policy), &e),
                         rows[i].where == NULL ? 0 : E_INVAL);
        (void)snprintf(text, sizeof text,
                       "Failed to parse ACL rules: The argument %s was already set. Each argument "
                       "can only be defined once",
                       rows[i].where == NULL ? "" : rows[i].where);
        assert_string_equal(e.text, rows[i].where == NULL ? "" : text);
    }
}

static void equal_rules_are_the_same_however_they_are_written(void **state)
{
    (void)state;
    const char *one[] = {"key \"a\" { policy = \"read\" } key \"b\" { policy = \"read\" }", NULL};
    const char *other[] = {"{\"key\": {\"b\": {\"policy\": \"read\"}}}",
                           "key \"a\" { policy = \"read\" }", NULL};
    const char *less[] = {"key \"a\" { policy = \"read\" }", NULL};
    struct acl *a = compile(one, false);
    struct acl *b = compile(other, false);
    struct acl *c = compile(less, false);
    struct acl *d = compile(one, true);
    assert_true(acl_same(a, b) && acl_hash(a) == acl_hash(b));
    assert_false(acl_same(a, c));
    assert_false(acl_same(a, d));
    acl_free(a);
    acl_free(b);
    acl_free(c);
    acl_free(d);
}

static void all_that_is_built_in_can_be_understood(void **state)
{
    (void)state;
    for (int i = 0; i < ACL_BUILTIN_POLICIES; i++) {
        const char *policies[] = {acl_builtin_policies[i].rules, NULL};
        struct acl *a = compile(policies, false);
        bool manages = strcmp(acl_builtin_policies[i].id, ACL_MANAGEMENT_ID) == 0;
        assert_true(acl_check(a, ACL_SERVICE, slice_str("x"), manages ? ACL_WRITE : ACL_READ));
        assert_int_equal(acl_check(a, ACL_ACL, slice_str(""), ACL_WRITE), manages);
        acl_free(a);
    }
    for (int i = 0; i < ACL_TEMPLATES; i++) {
        struct buf text = BUF_INIT;
        acl_template_render(&acl_templates[i], slice_str("web"), &text);
        buf_add_char(&text, '\0');
        assert_true(buf_ok(&text));
        assert_null(strstr(text.p, "{{"));
        const char *policies[] = {text.p, NULL};
        struct acl *a = compile(policies, false);
        assert_true(acl_check(a, ACL_SERVICE, slice_str("other"), ACL_READ));
        acl_free(a);
        buf_fini(&text);
    }
}

/* A rule for some name of a small alphabet, so that many speak of the same. */
static void add_random_rule(struct acl_rules *rules, struct rng *rng)
{
    char name[4] = "";
    const size_t n = rng_below(rng, sizeof name);
    for (size_t i = 0; i < n; i++) {
        name[i] = "aAb"[rng_below(rng, 3)];
    }
    acl_rules_add(rules, rng_below(rng, 2) == 0 ? ACL_KEY : ACL_SERVICE, rng_below(rng, 2) == 0,
                  slice_of(name, n), (enum acl_access)(ACL_DENY + rng_below(rng, 4)));
}

/* What is named as the rule that decides must be what the compiled rules go by. */
static void the_rule_that_decides_is_found(void **state)
{
    (void)state;
    static const char *const names[] = {"", "a", "A", "ab", "aab", "bba", "bAb", "c"};
    struct rng rng;
    rng_seed(&rng, 7);
    for (int round = 0; round < 3000; round++) {
        struct acl_rules rules = ACL_RULES_INIT;
        for (uint64_t n = rng_below(&rng, 9); n > 0; n--) {
            add_random_rule(&rules, &rng);
        }
        struct acl *a = acl_new(&rules, false);
        for (size_t i = 0; i < 2 * sizeof names / sizeof names[0]; i++) {
            const enum acl_resource resource = i % 2 == 0 ? ACL_KEY : ACL_SERVICE;
            const struct slice name = slice_str(names[i / 2]);
            struct acl_rule rule = {.access = ACL_DENY};
            (void)acl_rules_decide(&rules, resource, name, &rule);
            for (int need = ACL_READ; need <= ACL_WRITE; need++) {
                const bool said = rule.access != ACL_DENY && rule.access >= (enum acl_access)need;
                assert_int_equal(acl_check(a, resource, name, (enum acl_access)need), said);
            }
        }
        acl_free(a);
        acl_rules_fini(&rules);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rule_that_fits_best_counts),
        cmocka_unit_test(a_tree_of_keys_is_written_only_if_all_of_it_may_be),
        cmocka_unit_test(whether_there_is_anything_to_read),
        cmocka_unit_test(what_is_wrong_is_said),
        cmocka_unit_test(an_attribute_is_set_once_in_what_is_written),
        cmocka_unit_test(equal_rules_are_the_same_however_they_are_written),
        cmocka_unit_test(all_that_is_built_in_can_be_understood),
        cmocka_unit_test(the_rule_that_decides_is_found),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
