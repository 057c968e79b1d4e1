/* The rules by which an ID selects an instance or a check. The caller's agent is the server "a". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "api/agent/resolver/resolver.h"
#include "base/log/log.h"
#include "registry/acl.h"
#include "tests/support/store.h"

#define COUNT(array) (sizeof(array) / sizeof(array)[0])

static struct test_store store;

/* Registers an instance with one check. Without an address, it is node-bound. */
static void add_instance(const char *node,
                         const char *id,
                         const char *name,
                         const char *address,
                         const char *check_id)
{
    const struct reg_check check = {.check_id = slice_str(check_id),
                                    .service_id = slice_str(id),
                                    .status = SLICE_LIT("passing"),
                                    .origin = REG_ORIGIN_AGENT,
                                    .probe.kind = REG_PROBE_TTL};
    const bool has_address = address[0] != '\0';
    const struct reg_register command = {
        .flags = REG_REG_SERVICE | (has_address ? REG_REG_BY_HOST : 0),
        .node.name = slice_str(node),
        .service = {.id = slice_str(id),
                    .name = slice_str(name),
                    .address = slice_str(address),
                    .origin = has_address ? REG_ORIGIN_CLUSTER : REG_ORIGIN_AGENT},
        .checks = &check,
        .n_checks = 1};
    struct buf encoded = BUF_INIT;
    reg_command_register(&encoded, &command);
    assert_int_equal(test_store_apply(&store, &encoded, 0).status, 0);
    buf_fini(&encoded);
}

static void add_server(const char *node)
{
    const struct reg_register command = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(node), .address = SLICE_LIT("192.0.2.1")},
        .service = {
            .id = SLICE_LIT("consul"), .name = SLICE_LIT("consul"), .origin = REG_ORIGIN_SYSTEM}};
    struct buf encoded = BUF_INIT;
    reg_command_register(&encoded, &command);
    assert_int_equal(test_store_apply(&store, &encoded, 0).status, 0);
    buf_fini(&encoded);
}

static int open_store(void **state)
{
    (void)state;
    log_set_level(LOG_LEVEL_ERROR);
    test_store_open(&store);
    add_server("a");
    add_server("b");
    /* Three hosts share "web", and a fourth has deregistered it. */
    add_instance("b", "web", "web", "10.0.0.1", "ttl");
    add_instance("a", "web@10.0.0.2", "web", "10.0.0.2", "ttl@10.0.0.2");
    add_instance("b", "web@10.0.0.3", "secret", "10.0.0.3", "ttl@10.0.0.3");
    add_instance("b", "web@10.0.0.4", "web", "10.0.0.4", "ttl@10.0.0.4");
    assert_int_equal(test_deregister(&store, "b", "web@10.0.0.4", "").status, 0);
    /* Only an ID with a suffix remains of "db". */
    add_instance("b", "db", "db", "10.0.0.1", "db-ttl");
    add_instance("b", "db@10.0.0.2", "db", "10.0.0.2", "db-ttl@10.0.0.2");
    assert_int_equal(test_deregister(&store, "b", "db", "").status, 0);
    /* A node-bound and a cluster-owned instance of different services have one ID. */
    add_instance("a", "both", "secret", "", "both-ttl");
    add_instance("b", "both", "web", "10.0.0.1", "both-ttl");
    add_instance("b", "job", "job", "10.0.0.1", "first-ttl");
    add_instance("b", "job@10.0.0.2", "job", "10.0.0.2", "second-ttl@10.0.0.2");
    add_instance("b", "bound", "web", "", "bound-ttl");
    assert_int_equal(test_service(&store, "a", "external", "web", "", 80, NULL, NULL).status, 0);
    reg_reader_sync(store.rd);
    reg_read_begin(store.rd);
    return 0;
}

static int close_store(void **state)
{
    (void)state;
    reg_read_end(store.rd);
    test_store_close(&store);
    return 0;
}

enum caller_flags {
    ONLY_WEB = 1,  /* the token may write the service "web", and nothing else */
    READS = 2,     /* the request changes nothing */
    REMOVES = 4,   /* the request deregisters a check */
    SCOPE_NODE = 8 /* registration_scope is "node" */
};

struct row {
    const char *address;
    const char *id;
    unsigned flags;
    enum target_match match;
    const char *found; /* the node and the stored ID */
};

static struct acl *only_web;

static struct resolver_caller caller_of(const char *address, unsigned flags)
{
    return (struct resolver_caller){.node = SLICE_LIT("a"),
                                    .address = slice_str(address),
                                    .acl = (flags & ONLY_WEB) != 0 ? only_web : NULL,
                                    .is_write = (flags & READS) == 0,
                                    .removes_check = (flags & REMOVES) != 0,
                                    .cluster_owned = (flags & SCOPE_NODE) == 0};
}

static void expect_row(const struct row *row,
                       enum target_match match,
                       struct slice node,
                       struct slice id)
{
    char found[64] = "";
    if (match != TARGET_MISSING) {
        (void)snprintf(found, sizeof found, "%.*s %.*s", (int)node.len, node.p, (int)id.len, id.p);
    }
    if (match != row->match || strcmp(found, row->found) != 0) {
        fail_msg("%s from %s with flags %u: match %d, \"%s\"", row->id, row->address, row->flags,
                 (int)match, found);
    }
}

static void a_service_id_selects_one_instance(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {"10.0.0.1", "web", 0, TARGET_OWN, "b web"},
        {"10.0.0.2", "web", 0, TARGET_OWN, "a web@10.0.0.2"},
        {"10.0.0.9", "web", 0, TARGET_OTHER_HOST, "b web"},
        {"", "web", 0, TARGET_OTHER_HOST, "b web"},
        {"10.0.0.9", "unknown", 0, TARGET_MISSING, ""},
        {"10.0.0.9", "", 0, TARGET_MISSING, ""},
        /* Full IDs. */
        {"10.0.0.9", "web@10.0.0.2", 0, TARGET_OTHER_HOST, "a web@10.0.0.2"},
        {"10.0.0.9", "web@10.0.0.1", 0, TARGET_OTHER_HOST, "b web"},
        {"10.0.0.9", "web@", 0, TARGET_MISSING, ""},
        {"10.0.0.9", "db", 0, TARGET_OTHER_HOST, "b db@10.0.0.2"},
        /* Deregistered IDs. */
        {"10.0.0.4", "web", 0, TARGET_MISSING, ""},
        {"10.0.0.1", "db", 0, TARGET_MISSING, ""},
        {"10.0.0.4", "web@10.0.0.2", 0, TARGET_OTHER_HOST, "a web@10.0.0.2"},
        /* Node-bound instances. */
        {"10.0.0.9", "both", 0, TARGET_OTHER_HOST, "a both"},
        {"10.0.0.1", "both", 0, TARGET_OWN, "b both"},
        {"10.0.0.9", "bound", 0, TARGET_MISSING, ""},
        {"10.0.0.9", "external", 0, TARGET_MISSING, ""},
        /* A writable instance has priority. Without one, the caller is denied later. */
        {"10.0.0.9", "both", ONLY_WEB, TARGET_OTHER_HOST, "b both"},
        {"10.0.0.3", "web", ONLY_WEB, TARGET_OTHER_HOST, "b web"},
        {"10.0.0.3", "web", ONLY_WEB | READS, TARGET_OWN, "b web@10.0.0.3"},
        {"10.0.0.9", "db", ONLY_WEB, TARGET_OTHER_HOST, "b db@10.0.0.2"},
        /* Without cluster ownership. */
        {"10.0.0.1", "web", SCOPE_NODE, TARGET_MISSING, ""},
        {"10.0.0.1", "both", SCOPE_NODE | ONLY_WEB, TARGET_OTHER_HOST, "a both"},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        const struct resolver_caller caller = caller_of(rows[i].address, rows[i].flags);
        struct reg_service service = {.port = 0};
        const enum target_match match =
            resolver_find_service(store.rd, &caller, slice_str(rows[i].id), &service, NULL);
        expect_row(&rows[i], match, service.node, service.id);
    }
}

static void a_check_id_selects_one_check(void **state)
{
    (void)state;
    static const struct row rows[] = {
        {"10.0.0.1", "ttl", 0, TARGET_OWN, "b ttl"},
        {"10.0.0.2", "ttl", 0, TARGET_OWN, "a ttl@10.0.0.2"},
        {"10.0.0.9", "ttl", 0, TARGET_OTHER_HOST, "b ttl"},
        {"10.0.0.9", "unknown", 0, TARGET_MISSING, ""},
        {"10.0.0.9", "ttl@10.0.0.2", 0, TARGET_OTHER_HOST, "a ttl@10.0.0.2"},
        {"10.0.0.9", "db-ttl", 0, TARGET_OTHER_HOST, "b db-ttl@10.0.0.2"},
        {"10.0.0.4", "ttl", 0, TARGET_MISSING, ""},
        {"10.0.0.4", "ttl@10.0.0.1", 0, TARGET_OTHER_HOST, "b ttl"},
        {"10.0.0.4", "ttl@10.0.0.4", 0, TARGET_MISSING, ""},
        {"10.0.0.4", "ttl@10.0.0.1", SCOPE_NODE, TARGET_MISSING, ""},
        {"10.0.0.1", "db-ttl", 0, TARGET_MISSING, ""},
        {"10.0.0.9", "both-ttl", 0, TARGET_OTHER_HOST, "a both-ttl"},
        {"10.0.0.9", "bound-ttl", 0, TARGET_MISSING, ""},
        {"10.0.0.9", "both-ttl", ONLY_WEB, TARGET_OTHER_HOST, "b both-ttl"},
        {"10.0.0.3", "ttl", ONLY_WEB, TARGET_OTHER_HOST, "b ttl"},
        {"10.0.0.2", "first-ttl", REMOVES, TARGET_OTHER_HOST, "b first-ttl"},
        {"10.0.0.1", "second-ttl", REMOVES, TARGET_MISSING, ""},
        {"10.0.0.1", "second-ttl@10.0.0.2", REMOVES, TARGET_OTHER_HOST, "b second-ttl@10.0.0.2"},
        {"10.0.0.9", "second-ttl", REMOVES, TARGET_OTHER_HOST, "b second-ttl@10.0.0.2"},
        {"10.0.0.1", "second-ttl", 0, TARGET_OTHER_HOST, "b second-ttl@10.0.0.2"},
        {"10.0.0.1", "ttl", SCOPE_NODE, TARGET_MISSING, ""},
        {"10.0.0.1", "both-ttl", SCOPE_NODE | ONLY_WEB, TARGET_OTHER_HOST, "a both-ttl"},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        const struct resolver_caller caller = caller_of(rows[i].address, rows[i].flags);
        struct reg_check check = {.origin = 0};
        const enum target_match match =
            resolver_find_check(store.rd, &caller, slice_str(rows[i].id), &check);
        expect_row(&rows[i], match, check.node, check.check_id);
    }
}

static void expect_candidates(const char *address, const char *id, unsigned flags, const char *list)
{
    const struct resolver_caller caller = caller_of(address, flags);
    struct reg_service service;
    struct buf candidates = BUF_INIT;
    const enum target_match match =
        resolver_find_service(store.rd, &caller, slice_str(id), &service, &candidates);
    buf_add_char(&candidates, '\0');
    assert_string_equal(candidates.p, list);
    assert_int_equal(match == TARGET_AMBIGUOUS, list[0] != '\0');
    buf_fini(&candidates);
}

static void an_ambiguous_id_lists_the_readable_candidates(void **state)
{
    (void)state;
    expect_candidates("10.0.0.9", "web", 0, "web@10.0.0.1, web@10.0.0.2, web@10.0.0.3");
    expect_candidates("10.0.0.9", "web", ONLY_WEB, "web@10.0.0.1, web@10.0.0.2");
    expect_candidates("10.0.0.1", "web", 0, "");
    expect_candidates("10.0.0.9", "web@10.0.0.1", 0, "");
    expect_candidates("10.0.0.9", "db", 0, "");
    expect_candidates("10.0.0.9", "both", 0, "");
}

static void the_list_of_candidates_is_limited(void **state)
{
    (void)state;
    reg_read_end(store.rd);
    add_instance("a", "x", "x", "::a", "x-ttl");
    for (int host = 1; host <= 9; host++) {
        char id[16];
        (void)snprintf(id, sizeof id, "x@::%d", host);
        add_instance("a", id, "x", id + 2, id);
    }
    reg_reader_sync(store.rd);
    reg_read_begin(store.rd);
    expect_candidates("10.0.0.9", "x", 0,
                      "x@::a, x@::1, x@::2, x@::3, x@::4, x@::5, x@::6, x@::7, x@::8 ...");
}

static void a_missing_check_keeps_an_id_that_selects_no_other_host(void **state)
{
    (void)state;
    static const char *const rows[][3] = {
        {"10.0.0.2", "ttl", "ttl@10.0.0.2"},
        {"10.0.0.9", "ttl", "ttl"},
        {"10.0.0.4", "ttl", "ttl@10.0.0.4"},
        {"10.0.0.4", "unknown", "unknown"},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        const struct resolver_caller caller = caller_of(rows[i][0], 0);
        struct shared_id_text storage;
        const struct slice id =
            resolver_check_id(store.rd, &caller, slice_str(rows[i][1]), &storage);
        if (!slice_is(id, rows[i][2])) {
            fail_msg("%s from %s: %.*s", rows[i][1], rows[i][0], (int)id.len, id.p);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_service_id_selects_one_instance),
        cmocka_unit_test(a_check_id_selects_one_check),
        cmocka_unit_test(an_ambiguous_id_lists_the_readable_candidates),
        cmocka_unit_test(the_list_of_candidates_is_limited),
        cmocka_unit_test(a_missing_check_keeps_an_id_that_selects_no_other_host),
    };
    struct acl_rules rules = ACL_RULES_INIT;
    acl_rules_add(&rules, ACL_SERVICE, false, SLICE_LIT("web"), ACL_WRITE);
    only_web = acl_new(&rules, false);
    acl_rules_fini(&rules);
    const int failed =
        only_web == NULL ? 1 : cmocka_run_group_tests(tests, open_store, close_store);
    acl_free(only_web);
    return failed;
}
