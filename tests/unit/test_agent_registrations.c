/* agent/registrations.h: a server registers its entries again after its node was removed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/registrations.h"
#include "tests/support/store.h"

#define NODE_ID "9f6c4ad2-7c3e-4f08-9d8a-6e1f5b3c2a10"

static struct test_store store;
static unsigned accepted; /* commands until the server stops */

static int propose(struct reg_proposer *self, struct reg_proposal *p)
{
    (void)self;
    if (accepted == 0) {
        return E_CANCELED;
    }
    accepted--;
    p->result = test_store_apply(&store, &p->cmd, 0);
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
    assert_int_equal(registrations_note(&noted, store.reg, NODE_ID), 0);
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_service_is_restored_without_the_maintenance_of_its_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
