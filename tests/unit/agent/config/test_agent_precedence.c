/* The value that applies if a setting is given more than once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "agent/config/config_sources.h"
#include "agent/settings/setting.h"

static void load(struct config *c, const char *text)
{
    struct errmsg e = {""};
    if (config_load_hcl(c, slice_str(text), "f", &e) != 0) {
        fail_msg("%s: %s", text, e.text);
    }
}

/* Asserts that the files @first and @second give @key the same value as the file @expected. */
static void assert_result(const char *key,
                          const char *first,
                          const char *second,
                          const char *expected,
                          size_t warnings)
{
    struct config actual;
    struct config wanted;
    config_init(&actual, false);
    config_init(&wanted, false);
    load(&actual, first);
    load(&actual, second);
    load(&wanted, expected);
    const struct setting *s = setting_find(key).setting;
    if (!setting_equal(s, setting_value(s, &actual), setting_value(s, &wanted)) ||
        actual.warnings.n != warnings) {
        fail_msg("[%s] [%s]: expected [%s]; %zu warnings", first, second, expected,
                 actual.warnings.n);
    }
    config_fini(&actual);
    config_fini(&wanted);
}

static void assert_pair(const struct setting *current, const struct setting_key *old)
{
    const bool is_text = old->type == SETTING_STRING || old->type == SETTING_SECRET;
    const bool is_version = strstr(old->name, "version") != NULL;
    const char *strict = is_version ? "\"TLSv1_3\"" : is_text ? "\"deny\"" : "true";
    const char *values[] = {is_text ? "\"allow\"" : "false", strict};
    const bool restricts =
        is_version || strstr(old->name, "policy") != NULL || strstr(old->name, "verify") != NULL;
    const bool never_wins = strncmp(old->name, "ui", 2) == 0 || strstr(old->name, "ipv4") != NULL;
    for (size_t i = 0; i < 2; i++) {
        char a[128];
        char b[128];
        char both[256];
        (void)snprintf(a, sizeof a, "%s = %s", current->name, values[i]);
        (void)snprintf(b, sizeof b, "%s = %s", old->name, values[1 - i]);
        (void)snprintf(both, sizeof both, "%s %s", a, b);
        assert_result(old->name, both, "", a, 1);
        (void)snprintf(both, sizeof both, "%s %s", b, a);
        assert_result(old->name, both, "", a, 1);
        assert_result(old->name, b, a, a, 1);
        assert_result(old->name, a, b, never_wins || (restricts && i == 1) ? a : b, 1);
    }
}

static void every_pair_of_names_has_a_precedence(void **state)
{
    (void)state;
    unsigned pairs = 0;
    for (const struct setting *s = setting_table; s < setting_table + setting_table_count; s++) {
        for (size_t i = 0; i < SETTING_ALIASES_MAX; i++) {
            if (s->deprecated[i] != NULL && setting_is_scalar(s)) {
                const struct setting_key old = setting_find(s->deprecated[i]);
                assert_pair(s, &old);
                pairs++;
            }
        }
    }
    assert_int_equal(pairs, 27);
}

static void values_in_one_file(void **state)
{
    (void)state;
    static const struct {
        const char *key, *text, *value;
        size_t warnings;
    } rows[] = {
        {"acl_master_token", "acl tokens { master = \"a\" } acl_master_token = \"b\"", "\"a\"", 1},
        {"acl_default_policy", "acl { default_policy = \"\" } acl_default_policy = \"deny\"",
         "\"deny\"", 1},
        {"acl_default_policy", "acl_default_policy = \"deny\" acl { default_policy = \"\" }",
         "\"deny\"", 1},
        {"recursors", "recursors = [\"a\"] recursors = [] recursors = [\"b\"]", "[\"a\", \"b\"]",
         1},
        {"recursors", "recursors = [, \"a\",, \"b\"]", "[\"a\", \"b\"]", 0},
        {"domain", "domain = \"\\xc3\\251\"", "\"\\u00e9\"", 0},
        {"domain", "# a\rdomain = \"b\"", "\"b\"", 1},
        {"ports.dns", "ports { dns = 1 } ports = [{ http = 2 }]", "1", 0},
        {"domain", "domain = \"a\" domain = \"b\"", "\"b\"", 1},
        {"domain", "domain = <<EOT\n  a\n  EOT\n", "\"  a\\n  \"", 0},
        {"domain", "domain = <<-EOT\n   a\n  EOT\n", "\" a\\n\"", 0},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char expected[128];
        (void)snprintf(expected, sizeof expected, "%s = %s", rows[i].key, rows[i].value);
        assert_result(rows[i].key, rows[i].text, "", expected, rows[i].warnings);
    }
}

static const char *key_of_flag(const char *flag)
{
    return flag;
}

static void list_flags_come_first_and_the_node_name_is_trimmed(void **state)
{
    (void)state;
    struct flag_note flag = {.flag = "recursors", .value = "127.0.0.2"};
    const struct config_sources from = {
        .dev = true, .flags = {.items = &flag, .n = 1}, .key_of_flag = key_of_flag};
    const char *text = "{\"recursors\": [\"127.0.0.3\"], \"node_name\": \" a\\n\"}";
    struct config c;
    assert_int_equal(setenv("ROLLCALL_LOCAL_CONFIG", text, 1), 0);
    assert_int_equal(config_sources_load(&c, &from, NULL), 0);
    assert_int_equal(c.dns.recursors.n, 2);
    assert_string_equal(c.dns.recursors.items[0], "127.0.0.2");
    assert_string_equal(c.node_name, "a");
    config_fini(&c);
}

static void defaults_that_differ_from_consul(void **state)
{
    (void)state;
    struct config c;
    config_init(&c, true);
    load(&c, "check_deregister_interval_min = \"5ns\"");
    assert_int_equal(config_finish(&c, NULL), 0);
    assert_int_equal(c.raft_multiplier, 1);
    assert_int_equal(c.leave_drain_ns, 0);
    assert_int_equal(c.checks.deregister_min_ns, 5);
    config_fini(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_pair_of_names_has_a_precedence),
        cmocka_unit_test(defaults_that_differ_from_consul),
        cmocka_unit_test(values_in_one_file),
        cmocka_unit_test(list_flags_come_first_and_the_node_name_is_trimmed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
