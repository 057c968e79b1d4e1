/* registry/catalog/owner.h: what is left of a write by somebody who does not look after the entry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/catalog/owned.h"
#include "registry/machine/commands.h"
#include "registry/query/query.h"
#include "tests/support/store.h"

static struct test_store S;

static struct reg_result apply(struct buf *cmd)
{
    struct reg_result r = test_store_apply(&S, cmd, 0);
    free(r.payload);
    buf_fini(cmd);
    return r;
}

static void put_server(const char *name, const char *id)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .status = SLICE_LIT("passing"),
                                     .origin = REG_ORIGIN_SYSTEM};
    reg_command_register(&cmd, &(struct reg_register){
                                   .flags = REG_REG_NODE | REG_REG_SERVICE | REG_REG_KEEP_STATUS,
                                   .node = {.name = slice_str(name),
                                            .id = slice_str(id),
                                            .address = SLICE_LIT("10.0.0.1")},
                                   .service = {.id = SLICE_LIT("consul"),
                                               .name = SLICE_LIT("consul"),
                                               .origin = REG_ORIGIN_SYSTEM},
                                   .checks = &health,
                                   .n_checks = 1,
                               });
    assert_int_equal(apply(&cmd).status, 0);
}

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    put_server("a", "id-a");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

/* What is written to the instance "w" of node "a". */
struct entry {
    uint8_t origin;
    const char *tag;
    int port;
    bool override;
    const char *check; /* its id; NULL: none */
    uint8_t kind;      /* enum reg_probe_kind */
    const char *type;
    const char *status;
    uint32_t flags;
};

static struct reg_result put(const struct entry *e)
{
    struct buf cmd = BUF_INIT;
    struct buf tags = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &tags);
    reg_list_add(&lb, slice_str(e->tag));
    const struct reg_check check = {.check_id = slice_str(e->check == NULL ? "" : e->check),
                                    .service_id = SLICE_LIT("w"),
                                    .status = slice_str(e->status == NULL ? "" : e->status),
                                    .type = slice_str(e->type == NULL ? "" : e->type),
                                    .probe.kind = e->kind,
                                    .origin = e->origin};
    reg_command_register(&cmd, &(struct reg_register){
                                   .flags = REG_REG_SERVICE | e->flags,
                                   .node.name = SLICE_LIT("a"),
                                   .service = {.id = SLICE_LIT("w"),
                                               .name = SLICE_LIT("web"),
                                               .tags = reg_list_end(&lb),
                                               .port = e->port,
                                               .enable_tag_override = e->override,
                                               .origin = e->origin},
                                   .checks = &check,
                                   .n_checks = e->check == NULL ? 0 : 1,
                               });
    buf_fini(&tags);
    return apply(&cmd);
}

/* The instance as "origin port tag", "" for none. */
static const char *instance(void)
{
    static char text[64];
    struct reg_service s;
    struct slice tag = {NULL, 0};
    text[0] = '\0';
    reg_read_begin(S.rd);
    if (reg_service_find(S.rd, SLICE_LIT("a"), SLICE_LIT("w"), &s)) {
        struct rd it = reg_list_iter(s.tags);
        (void)reg_list_next(&it, &tag);
        (void)snprintf(text, sizeof text, "%u %d %.*s", s.origin, s.port, (int)tag.len, tag.p);
    }
    reg_read_end(S.rd);
    return text;
}

/* The check as "origin kind status", "" for none. */
static const char *check(const char *id)
{
    static char text[64];
    struct reg_check c;
    text[0] = '\0';
    reg_read_begin(S.rd);
    if (reg_check_find(S.rd, SLICE_LIT("a"), slice_str(id), &c)) {
        (void)snprintf(text, sizeof text, "%u %u %.*s", c.origin, c.probe.kind, (int)c.status.len,
                       c.status.p);
    }
    reg_read_end(S.rd);
    return text;
}

/* As catalog/deregister does. */
static void delete_by_catalog(enum reg_txn_kind kind, const char *id)
{
    struct buf cmd = BUF_INIT;
    struct reg_txn_op op = {.kind = (uint8_t)kind, .verb = REG_TXN_DELETE};
    if (kind == REG_TXN_NODE) {
        op.node.name = SLICE_LIT("a");
    } else if (kind == REG_TXN_SERVICE) {
        op.service.node = SLICE_LIT("a");
        op.service.id = slice_str(id);
    } else {
        op.check.node = SLICE_LIT("a");
        op.check.check_id = slice_str(id);
    }
    reg_command_txn(&cmd, &(struct reg_txn){.ops = &op, .n = 1});
    assert_true(reg_command_growth(buf_slice(&cmd)) == REG_GROWS_NOT); /* also on a full disk */
    assert_true(apply(&cmd).ok);
}

static const struct entry web = {.origin = REG_ORIGIN_AGENT,
                                 .tag = "v1",
                                 .port = 80,
                                 .override = true,
                                 .check = "up",
                                 .kind = REG_PROBE_HTTP,
                                 .status = "passing"};
static const struct entry script = {.origin = REG_ORIGIN_CATALOG,
                                    .tag = "primary",
                                    .check = "up",
                                    .status = "critical"};

static void test_the_catalog_writes_status_and_tags_and_no_more(void **state)
{
    (void)state;
    (void)put(&web);
    (void)put(&script);
    assert_string_equal(instance(), "1 80 primary");
    assert_string_equal(check("up"), "1 2 critical");
    struct entry e = web; /* without the override, no tags */
    e.override = false;
    (void)put(&e);
    (void)put(&script);
    assert_string_equal(instance(), "1 80 v1");
    e = script; /* what no prober could report changes no status */
    e.status = "odd";
    (void)put(&e);
    assert_string_equal(check("up"), "1 2 critical");
}

static void test_an_owner_takes_tags_back_only_by_other_ones(void **state)
{
    (void)state;
    (void)put(&web);
    (void)put(&script);
    (void)put(&web);
    assert_string_equal(instance(), "1 80 primary");
    test_store_reopen(&S, true);
    (void)put(&web);
    assert_string_equal(instance(), "1 80 primary");
    struct entry e = web;
    e.tag = "v2";
    (void)put(&e);
    assert_string_equal(instance(), "1 80 v2");
    (void)put(&web); /* nobody has changed these since */
    assert_string_equal(instance(), "1 80 v1");
}

static void test_the_catalog_deletes_what_nobody_looks_after(void **state)
{
    (void)state;
    (void)put(&web);
    delete_by_catalog(REG_TXN_CHECK, "up");
    delete_by_catalog(REG_TXN_SERVICE, "w");
    (void)test_service(&S, "a", "stray", "stray", "", 1, NULL, "passing");
    delete_by_catalog(REG_TXN_NODE, NULL);
    assert_string_equal(instance(), "1 80 v1");
    assert_string_equal(check("up"), "1 2 passing");
    assert_string_equal(check("serfHealth"), "2 0 passing");
    assert_string_equal(check("service:stray"), "");

    (void)test_deregister(&S, "a", "", "up"); /* its owner may */
    assert_string_equal(check("up"), "");
    (void)test_deregister(&S, "a", "w", "");
    assert_string_equal(instance(), "");
}

static unsigned count_on_a(void)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    reg_node_services(S.rd, &it, SLICE_LIT("a"));
    while (reg_node_services_next(&it, &s)) {
        n++;
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    return n;
}

/* Others wait for the command: so it deletes some, and comes again while it changes something. */
static void test_the_catalog_deletes_very_much_in_parts(void **state)
{
    (void)state;
    const struct reg_txn_op op = {.kind = REG_TXN_NODE,
                                  .verb = REG_TXN_DELETE,
                                  .free_ids = true,
                                  .node.name = SLICE_LIT("a")};
    char id[16];
    unsigned commands = 0;
    bool changed;
    (void)put(&web);
    const unsigned own = count_on_a();
    for (unsigned i = 0; i < 300; i++) {
        (void)snprintf(id, sizeof id, "stray%u", i);
        (void)test_service(&S, "a", id, "stray", "", 1, NULL, "passing");
    }
    do {
        struct buf cmd = BUF_INIT;
        const unsigned before = count_on_a();
        reg_command_txn(&cmd, &(struct reg_txn){.ops = &op, .n = 1});
        changed = apply(&cmd).changed;
        assert_true(before - count_on_a() <= 128);
        assert_true(++commands < 100);
    } while (changed);
    assert_true(commands > 2);
    assert_int_equal(count_on_a(), own);
    assert_string_equal(instance(), "1 80 v1");
    assert_string_equal(check("serfHealth"), "2 0 passing");
    assert_string_equal(check("service:stray1"), "");
}

static void test_maintenance_stays_when_checks_are_replaced(void **state)
{
    (void)state;
    struct entry e = web;
    (void)put(&web);
    e.check = "drain";
    e.kind = REG_PROBE_NONE;
    e.type = "maintenance";
    e.status = "critical";
    (void)put(&e);
    e = script;
    e.check = "seen-from-outside";
    (void)put(&e);
    e.check = "drain"; /* nobody ends it by a status */
    e.status = "passing";
    (void)put(&e);
    e = web;
    e.check = "new";
    e.flags = REG_REG_REPLACE_CHECKS;
    (void)put(&e);
    assert_string_equal(check("up"), "");
    assert_string_equal(check("new"), "1 2 passing");
    assert_string_equal(check("drain"), "1 0 critical");
    assert_string_equal(check("seen-from-outside"), "0 0 critical");
}

static unsigned count_checks(void)
{
    struct reg_iter it;
    struct reg_check c;
    unsigned n = 0;
    reg_read_begin(S.rd);
    reg_node_checks(S.rd, &it, SLICE_LIT("a"));
    while (reg_checks_next(&it, &c)) {
        n++;
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    return n;
}

/* Other writes wait for each command, so none deletes very many. */
static void test_many_checks_are_replaced_in_parts(void **state)
{
    (void)state;
    enum { CHECKS = 2000, PART_MAX = 750 };
    struct entry e = web;
    struct reg_result r;
    char id[16];
    unsigned commands = 0;
    for (unsigned i = 0; i < CHECKS; i++) {
        (void)snprintf(id, sizeof id, "up%u", i);
        e.check = id;
        (void)put(&e);
    }
    e = script;
    e.check = "seen-from-outside";
    (void)put(&e);
    e = web;
    e.check = "new";
    e.flags = REG_REG_REPLACE_CHECKS;
    do {
        const unsigned before = count_checks();
        r = put(&e);
        assert_int_equal(r.status, 0);
        assert_true(before <= count_checks() + PART_MAX);
        assert_string_equal(check("new"), "1 2 passing"); /* from the first on */
        assert_true(++commands < 10);
    } while (!r.ok);
    assert_true(commands > 1);
    assert_string_equal(check("up0"), "");
    assert_string_equal(check("up1999"), "");
    assert_string_equal(check("seen-from-outside"), "0 0 critical");
    assert_false(put(&e).changed);
}

static void test_only_a_server_changes_its_node(void **state)
{
    (void)state;
    struct buf cmd = BUF_INIT;
    struct reg_node n;
    struct reg_service s;
    (void)put(&web);
    (void)test_node(&S, "a", "10.9.9.9");
    reg_command_register(&cmd, &(struct reg_register){.flags = REG_REG_NODE,
                                                      .node = {.name = SLICE_LIT("b"),
                                                               .id = SLICE_LIT("id-a"),
                                                               .address = SLICE_LIT("10.9.9.9")}});
    assert_int_equal(apply(&cmd).status, 0);
    reg_read_begin(S.rd);
    assert_true(reg_node_find(S.rd, SLICE_LIT("a"), &n) && slice_is(n.address, "10.0.0.1"));
    assert_true(reg_node_find(S.rd, SLICE_LIT("b"), &n) && n.id.len == 0);
    reg_read_end(S.rd);

    put_server("c", "id-a"); /* the server itself has a new name */
    reg_read_begin(S.rd);
    assert_false(reg_node_find(S.rd, SLICE_LIT("a"), &n));
    assert_true(reg_service_find(S.rd, SLICE_LIT("c"), SLICE_LIT("w"), &s));
    reg_read_end(S.rd);
}

static void register_with_check(const char *node, const struct reg_service *s, const char *check_id)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check k = {.check_id = slice_str(check_id),
                                .service_id = s->id,
                                .status = SLICE_LIT("critical"),
                                .origin = s->origin};
    reg_command_register(&cmd, &(struct reg_register){.flags = REG_REG_SERVICE,
                                                      .node.name = slice_str(node),
                                                      .service = *s,
                                                      .checks = &k,
                                                      .n_checks = 1});
    assert_int_equal(apply(&cmd).status, 0);
}

static void test_no_registration_replaces_the_entries_of_a_server(void **state)
{
    static const uint8_t origins[] = {REG_ORIGIN_CATALOG, REG_ORIGIN_AGENT, REG_ORIGIN_CLUSTER};
    (void)state;
    for (size_t i = 0; i < sizeof origins; i++) {
        struct reg_service s = {
            .id = SLICE_LIT("consul"), .name = SLICE_LIT("web"), .origin = origins[i]};
        struct reg_check k;
        register_with_check("a", &s, "serfHealth");
        reg_read_begin(S.rd);
        assert_true(reg_service_find(S.rd, SLICE_LIT("a"), SLICE_LIT("consul"), &s));
        assert_int_equal(s.origin, REG_ORIGIN_SYSTEM);
        assert_true(slice_is(s.name, "consul"));
        assert_true(reg_check_find(S.rd, SLICE_LIT("a"), SLICE_LIT("serfHealth"), &k));
        assert_int_equal(k.origin, REG_ORIGIN_SYSTEM);
        assert_true(slice_is(k.status, "passing"));
        reg_read_end(S.rd);
    }
}

static void test_a_service_named_consul_does_not_make_its_node_a_server(void **state)
{
    const struct reg_service named = {
        .id = SLICE_LIT("consul"), .name = SLICE_LIT("consul"), .origin = REG_ORIGIN_CATALOG};
    const struct reg_service owned = {.id = SLICE_LIT("w"),
                                      .name = SLICE_LIT("web"),
                                      .address = SLICE_LIT("10.1.0.1"),
                                      .origin = REG_ORIGIN_CLUSTER};
    struct reg_service found;
    (void)state;
    assert_int_equal(test_node(&S, "b", "10.0.0.2").status, 0);
    register_with_check("b", &named, "one");
    register_with_check("b", &owned, "two");
    reg_read_begin(S.rd);
    assert_false(reg_owned_find(S.rd, owned.id, NULL, &found));
    reg_read_end(S.rd);
    put_server("b", "id-b");
    reg_read_begin(S.rd);
    assert_true(reg_owned_find(S.rd, owned.id, NULL, &found));
    reg_read_end(S.rd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_the_catalog_writes_status_and_tags_and_no_more, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_an_owner_takes_tags_back_only_by_other_ones, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_the_catalog_deletes_what_nobody_looks_after, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_the_catalog_deletes_very_much_in_parts, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_maintenance_stays_when_checks_are_replaced, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_many_checks_are_replaced_in_parts, setup, teardown),
        cmocka_unit_test_setup_teardown(test_only_a_server_changes_its_node, setup, teardown),
        cmocka_unit_test_setup_teardown(test_no_registration_replaces_the_entries_of_a_server,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_service_named_consul_does_not_make_its_node_a_server,
                                        setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
