/* registry/machine/write_scope.h: the encoding, and registrations that reach other servers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/author.h"
#include "registry/machine/commands.h"
#include "registry/machine/write_scope.h"
#include "tests/support/store.h"

static struct test_store store;

/* Returns true if a token for the service blog may send @command. */
static bool authorize(struct buf *command)
{
    struct acl_rules rules = ACL_RULES_INIT;
    acl_rules_add(&rules, ACL_SERVICE, false, SLICE_LIT("blog"), ACL_WRITE);
    struct acl *acl = acl_new(&rules, false);
    struct reg_decoded *room = reg_decoded_new();
    const bool is_allowed = write_scope_attach(store.rd, acl, room, command);
    reg_decoded_free(room);
    acl_free(acl);
    acl_rules_fini(&rules);
    return is_allowed;
}

static struct buf registration(const char *node, const char *name, const char *ip, uint32_t flags)
{
    struct buf command = BUF_INIT;
    const bool is_server = strcmp(name, "consul") == 0;
    const struct reg_register c = {
        .flags = REG_REG_SERVICE | flags,
        .node.name = slice_str(node),
        .service = {.id = slice_str(is_server ? name : "slot"),
                    .name = slice_str(name),
                    .address = slice_str(ip),
                    .origin = is_server ? REG_ORIGIN_SYSTEM : REG_ORIGIN_CLUSTER}};
    reg_command_register(&command, &c);
    return command;
}

static int apply(struct buf command)
{
    const int status = test_store_apply(&store, &command, 0).status;
    buf_fini(&command);
    return status;
}

static int set_up(void **state)
{
    (void)state;
    test_store_open(&store);
    assert_int_equal(apply(registration("one", "consul", "", REG_REG_NODE)), 0);
    assert_int_equal(apply(registration("two", "consul", "", REG_REG_NODE)), 0);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void check_replacement(const char *ip, uint32_t flags)
{
    assert_int_equal(apply(registration("two", "blog", "10.0.0.1", 0)), 0);
    struct buf early = registration("one", "blog", ip, flags);
    struct buf late = registration("one", "blog", ip, flags);
    assert_true(authorize(&early));
    assert_int_equal(apply(registration("two", "billing", "10.0.0.1", 0)), 0);
    assert_int_equal(apply(early), E_DENIED);
    assert_false(authorize(&late));
    buf_fini(&late);
}

static void the_next_holder_on_another_server_stays(void **state)
{
    (void)state;
    check_replacement("10.0.0.1", REG_REG_MOVE);
    check_replacement("10.0.0.2", REG_REG_UNIQUE_ID);
}

static void a_scope_that_is_larger_than_its_command_is_corrupt(void **state)
{
    (void)state;
    for (size_t size = 0; size <= 4; size++) {
        uint8_t type = REG_CMD_KV | WRITE_SCOPE_BIT;
        struct slice body = slice_of("\1\0\0\0", size);
        struct slice scope;
        assert_int_equal(write_scope_split(&type, &body, &scope), E_CORRUPT);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_next_holder_on_another_server_stays),
        cmocka_unit_test(a_scope_that_is_larger_than_its_command_is_corrupt),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
