/* The keys of each kind of change, in their order. The state hash covers that order, so the keys of
 * a released feature version must never change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/catalog/write/keys.h"

/* The marks are: + raise, - drop, ~ raise or drop, ? raise if it exists, * the services of a node,
 * and . touch. A | follows the early keys. */
static void expect_keys(struct watch_keys *keys, const char *expected)
{
    static const char *const kinds[] = {[REG_W_NODES] = "nodes",
                                        [REG_W_SERVICES] = "services",
                                        [REG_W_CHECKS] = "checks",
                                        [REG_W_NODE] = "node",
                                        [REG_W_NODE_CHECKS] = "node_checks",
                                        [REG_W_SERVICE] = "service",
                                        [REG_W_SERVICE_CHECKS] = "service_checks",
                                        [REG_W_STATE_CHECKS] = "state",
                                        [REG_W_AGENT] = "agent",
                                        [REG_W_INSTANCES] = "instances"};
    static const char marks[] = {
        [WATCH_RAISE] = '+',           [WATCH_DROP] = '-',  [WATCH_RAISE_OR_DROP] = '~',
        [WATCH_RAISE_IF_EXISTS] = '?', [WATCH_TOUCH] = '.', [WATCH_SERVICES_OF_NODE] = '*'};
    struct buf text = BUF_INIT;
    for (unsigned i = 0; i < keys->n; i++) {
        const struct watch_key *key = &keys->key[i];
        if (key->effect == WATCH_NOTIFY) {
            continue; /* the state hash omits it */
        }
        const char *separator = i == keys->n_early ? " | " : " ";
        buf_printf(&text, "%s%c%s", text.len > 0 ? separator : "", marks[key->effect],
                   kinds[key->kind]);
        if (key->name.len > 0) {
            buf_printf(&text, ":%.*s", SLICE_ARGS(key->name));
        }
    }
    buf_add_char(&text, '\0');
    assert_true(buf_ok(&text));
    assert_string_equal(text.p, expected);
    buf_fini(&text);
}

/* ---- checks ---- */

static struct reg_check check_of(const char *node, const char *service, const char *status)
{
    return (struct reg_check){.node = slice_str(node),
                              .service_id = slice_str(service[0] != '\0' ? "i1" : ""),
                              .service_name = slice_str(service),
                              .status = slice_str(status)};
}

/* The instance of both rows belongs to the service "web". */
static void expect_check_keys(struct check_change change, const char *expected)
{
    struct watch_keys keys;
    change.instance_before = change.instance_after = SLICE_LIT("web");
    check_change_keys(&change, &keys);
    expect_keys(&keys, expected);
}

static void test_checks(void **state)
{
    (void)state;
    const struct reg_check up = check_of("a", "web", "passing");
    const struct reg_check down = check_of("a", "web", "critical");
    const struct reg_check moved = check_of("b", "web", "passing");
    const struct reg_check of_node = check_of("a", "", "passing");
    const struct {
        struct check_change change;
        const char *keys;
    } rows[] = {
        {{.after = &up},
         "+checks +node_checks:a +state:passing +service_checks:web +service:web .agent:a"},
        {{.before = &up},
         "+checks +node_checks:a ~state:passing ~service_checks:web +service:web .agent:a"},
        {{.after = &of_node}, "+checks +node_checks:a +state:passing *service:a .agent:a"},
        {{.before = &up, .after = &down, .cause = CHANGE_RESULT},
         "+checks +node_checks:a +state:critical +service_checks:web +service:web ~state:passing"},
        {{.before = &up, .after = &down, .cause = CHANGE_OVERWRITE},
         ".agent:a +checks +node_checks:a +state:critical +service_checks:web +service:web "
         "~state:passing"},
        {{.before = &up, .after = &of_node},
         "+checks +node_checks:a +state:passing *service:a "
         "+checks +node_checks:a ~state:passing ~service_checks:web +service:web .agent:a"},
        {{.before = &up, .after = &moved, .cause = CHANGE_MOVE},
         "+checks +node_checks:a +node_checks:b +state:passing +service_checks:web"},
        {{.before = &up, .cause = CHANGE_MOVE},
         "+checks +node_checks:a +node_checks:a +state:passing +service_checks:web"},
        {{.after = &moved, .cause = CHANGE_HANDOVER},
         "+checks +node_checks:b +state:passing +service_checks:web"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        expect_check_keys(rows[i].change, rows[i].keys);
    }
}

static void test_a_check_of_a_renamed_instance(void **state)
{
    (void)state;
    const struct reg_check before = check_of("a", "old", "passing");
    const struct reg_check after = check_of("a", "web", "passing");
    struct check_change change = {.before = &before, .after = &after};
    expect_check_keys(change,
                      "+checks +node_checks:a +state:passing +service_checks:web +service:web "
                      "+checks +node_checks:a ~state:passing ~service_checks:old ?service:old "
                      "+service:web .agent:a");
    change.cause = CHANGE_REFRESH;
    expect_check_keys(change,
                      "+checks +node_checks:a +state:passing +service_checks:web +service:web "
                      "+checks +node_checks:a ~state:passing ~service_checks:old ?service:old "
                      "+service:web");
}

/* ---- instances and nodes ---- */

static void expect_instance_keys(struct instance_change change, const char *expected)
{
    struct watch_keys keys;
    instance_change_keys(&change, &keys);
    expect_keys(&keys, expected);
}

static void test_instances(void **state)
{
    (void)state;
    const struct reg_service web = {.node = SLICE_LIT("a"), .name = SLICE_LIT("web")};
    const struct reg_service db = {.node = SLICE_LIT("a"), .name = SLICE_LIT("db")};
    const struct reg_service moved = {.node = SLICE_LIT("b"), .name = SLICE_LIT("web")};
    const struct {
        struct instance_change change;
        const char *keys;
    } rows[] = {
        {{.after = &web}, "+instances +service:web +node:a .agent:a"},
        {{.after = &web, .is_only_instance = true},
         "+instances +service:web +services +node:a .agent:a"},
        {{.before = &web}, "+instances +service:web +node:a .agent:a"},
        {{.before = &web, .is_only_instance = true},
         "+instances -service:web +services +node:a .agent:a"},
        {{.before = &web, .after = &db, .is_only_instance = true},
         "+instances -service:web +services | +instances +service:db +services +node:a .agent:a"},
        {{.after = &moved, .cause = CHANGE_HANDOVER}, "+node:b .agent:b"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        expect_instance_keys(rows[i].change, rows[i].keys);
    }
    const struct instance_change move = {.before = &web, .after = &moved, .cause = CHANGE_MOVE};
    expect_instance_keys(move, "+instances +service:web +node:a +node:b .agent:a .agent:b");
}

static void test_nodes(void **state)
{
    (void)state;
    const struct reg_node node = {.name = SLICE_LIT("a")};
    const struct {
        struct node_change change;
        const char *keys;
    } rows[] = {
        {{.after = &node}, "+nodes +node:a *service:a"},
        {{.after = &node, .cause = CHANGE_MOVE}, "+nodes +node:a"},
        {{.before = &node}, "+nodes -node:a -node_checks:a .agent:a"},
        {{.before = &node, .cause = CHANGE_REPLICA}, "+nodes -node:a *service:a"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct watch_keys keys;
        node_change_keys(&rows[i].change, &keys);
        expect_keys(&keys, rows[i].keys);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_checks), cmocka_unit_test(test_a_check_of_a_renamed_instance),
        cmocka_unit_test(test_instances), cmocka_unit_test(test_nodes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
