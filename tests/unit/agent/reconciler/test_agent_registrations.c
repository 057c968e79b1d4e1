/* agent/reconciler/registrations.h: a server registers its entries again after its node was
 * removed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "agent/reconciler/registrations.h"
#include "tests/support/store.h"

#define NODE_ID "9f6c4ad2-7c3e-4f08-9d8a-6e1f5b3c2a10"

static struct test_store store;
static unsigned accepted;   /* commands until the server stops */
static unsigned rejections; /* commands that the catalog rejects next */

static int propose(struct reg_proposer *self, struct reg_proposal *p)
{
    (void)self;
    if (accepted == 0) {
        return E_CANCELED;
    }
    accepted--;
    if (rejections > 0) {
        rejections--;
        p->result = (struct reg_result){.status = E_INVAL};
    } else {
        p->result = test_store_apply(&store, &p->cmd, 0);
    }
    assert_true(queue_push_reply(p->reply.to, &p->reply.link));
    return 0;
}

static void register_on_node(struct reg_register c)
{
    struct buf cmd = BUF_INIT;
    c.flags |= REG_REG_NODE;
    c.node = (struct reg_node){.id = SLICE_LIT(NODE_ID), .name = SLICE_LIT("a")};
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void test_no_service_is_restored_without_the_maintenance_of_its_node(void **state)
{
    (void)state;
    const struct reg_check maintenance = {.check_id = SLICE_LIT("_node_maintenance"),
                                          .origin = REG_ORIGIN_AGENT};
    const struct reg_service web = {
        .id = SLICE_LIT("web"), .name = SLICE_LIT("web"), .origin = REG_ORIGIN_AGENT};
    struct reg_proposer proposer = {.propose = propose};
    struct registrations *noted;
    struct errmsg e;
    struct reg_check check;
    struct reg_service service;
    bool done;
    test_store_open(&store);
    register_on_node((struct reg_register){
        .flags = REG_REG_SERVICE, .service = web, .checks = &maintenance, .n_checks = 1});
    assert_int_equal(registrations_note(&noted, store.reg, NODE_ID, store.dir), 0);
    assert_int_equal(test_deregister(&store, "a", "", "").status, 0);
    register_on_node((struct reg_register){.flags = 0});

    accepted = 1;
    assert_int_equal(registrations_put_back(noted, "a", store.rd, &proposer, &done, &e),
                     E_CANCELED);
    reg_read_begin(store.rd);
    assert_true(reg_check_find(store.rd, SLICE_LIT("a"), maintenance.check_id, &check));
    assert_false(reg_service_find(store.rd, SLICE_LIT("a"), web.id, &service));
    reg_read_end(store.rd);

    accepted = 1;
    assert_int_equal(registrations_put_back(noted, "a", store.rd, &proposer, &done, &e), 0);
    assert_true(done);
    registrations_free(noted);
    test_store_close(&store);
}

static void register_service(const char *id)
{
    register_on_node((struct reg_register){
        .flags = REG_REG_SERVICE,
        .service = {.id = slice_str(id), .name = slice_str(id), .origin = REG_ORIGIN_AGENT}});
}

static bool has_service(const char *id)
{
    struct reg_service service;
    reg_read_begin(store.rd);
    const bool found = reg_service_find(store.rd, SLICE_LIT("a"), slice_str(id), &service);
    reg_read_end(store.rd);
    return found;
}

/* Does what a start of the server does. */
static struct registrations *note(void)
{
    struct registrations *noted;
    assert_int_equal(registrations_note(&noted, store.reg, NODE_ID, store.dir), 0);
    return noted;
}

static int put_back(struct registrations *noted, unsigned commands)
{
    struct reg_proposer proposer = {.propose = propose};
    struct errmsg e;
    bool done;
    assert_non_null(noted);
    accepted = commands;
    return registrations_put_back(noted, "a", store.rd, &proposer, &done, &e);
}

/* A server with two services starts, learns that its node was removed, and stops. */
static int lose_node(void **state)
{
    (void)state;
    store = (struct test_store){0};
    test_store_open(&store);
    register_service("api");
    register_service("web");
    registrations_free(note());
    return test_deregister(&store, "a", "", "").status;
}

static int close_store(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void test_registrations_survive_restarts_until_all_are_restored(void **state)
{
    (void)state;
    struct registrations *noted = note(); /* The node does not exist yet. */
    register_on_node((struct reg_register){.flags = 0});
    assert_int_equal(put_back(noted, 1), E_CANCELED);
    registrations_free(noted);
    assert_true(has_service("api") != has_service("web"));

    noted = note();
    assert_int_equal(put_back(noted, 1), 0);
    registrations_finish(noted);
    assert_true(has_service("api") && has_service("web"));

    assert_int_equal(test_deregister(&store, "a", "api", "").status, 0);
    assert_int_equal(test_deregister(&store, "a", "web", "").status, 0);
    assert_null(note());
}

static void test_the_file_does_not_restore_a_deregistered_service(void **state)
{
    (void)state;
    registrations_finish(note());
    register_service("db");
    registrations_free(note());
    assert_int_equal(test_deregister(&store, "a", "db", "").status, 0);
    assert_null(note());
    assert_int_equal(test_deregister(&store, "a", "", "").status, 0);
    assert_null(note());
}

static void test_a_rejected_registration_is_skipped_unless_the_node_is_missing(void **state)
{
    (void)state;
    struct registrations *noted = note();
    assert_int_not_equal(put_back(noted, 2), 0);
    register_on_node((struct reg_register){.flags = 0});
    rejections = 1;
    assert_int_equal(put_back(noted, 2), 0);
    assert_true(has_service("api") != has_service("web"));
    registrations_finish(noted);
}

static void test_a_truncated_file_is_ignored(void **state)
{
    (void)state;
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/registrations", store.dir);
    assert_int_equal(truncate(path, 80), 0);
    assert_null(note());
}

static void test_the_file_of_another_node_id_is_ignored(void **state)
{
    (void)state;
    struct registrations *noted;
    assert_int_equal(registrations_note(&noted, store.reg, "other", store.dir), 0);
    assert_null(noted);
}

#define LOST_NODE_TEST(name) cmocka_unit_test_setup_teardown(name, lose_node, close_store)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_service_is_restored_without_the_maintenance_of_its_node),
        LOST_NODE_TEST(test_registrations_survive_restarts_until_all_are_restored),
        LOST_NODE_TEST(test_the_file_does_not_restore_a_deregistered_service),
        LOST_NODE_TEST(test_a_rejected_registration_is_skipped_unless_the_node_is_missing),
        LOST_NODE_TEST(test_a_truncated_file_is_ignored),
        LOST_NODE_TEST(test_the_file_of_another_node_id_is_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
