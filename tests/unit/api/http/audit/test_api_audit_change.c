/* api/http/audit/audit_change.c: each command by the names of what it sets or deletes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "api/http/audit/audit_change.h"
#include "registry/command.h"
#include "registry/prepared/prepared.h"

#define S(text) SLICE_LIT(text)

static void assert_told(const struct buf *command, const char *want)
{
    struct buf json = BUF_INIT;
    struct audit_changes c = {.json = &json};
    assert_true(buf_ok(command));
    audit_changes_add(&c, buf_slice(command));
    buf_add_char(&json, '\0');
    assert_string_equal(json.p, want);
    assert_int_equal(c.unnamed, 0);
    buf_fini(&json);
}

static void a_registration_names_the_most_particular(void **state)
{
    (void)state;
    const struct reg_check checks[] = {{.check_id = S("c1"), .service_id = S("web-\"1\"")},
                                       {.check_id = S("c2")}};
    struct reg_register reg = {.flags = REG_REG_NODE, .node.name = S("n")};
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd, &reg);
    assert_told(&cmd, "{\"node\":\"n\"}");
    reg.checks = checks;
    reg.n_checks = 2;
    buf_reset(&cmd);
    reg_command_register(&cmd, &reg);
    assert_told(&cmd, "{\"node\":\"n\",\"check\":\"c1\"},{\"node\":\"n\",\"check\":\"c2\"}");
    reg.flags |= REG_REG_SERVICE;
    reg.service.id = S("web-\"1\"");
    buf_reset(&cmd);
    reg_command_register(&cmd, &reg);
    assert_told(&cmd,
                "{\"node\":\"n\",\"service\":\"web-\\\"1\\\"\"},{\"node\":\"n\",\"check\":\"c2\"}");
    buf_fini(&cmd);
}

static void a_deregistration_says_that_it_is_one(void **state)
{
    (void)state;
    const struct {
        struct reg_deregister c;
        const char *want;
    } all[] = {
        {{S("n"), S("w"), S(""), 0, false}, "{\"node\":\"n\",\"service\":\"w\",\"deleted\":true}"},
        {{S("n"), S(""), S("c"), 0, false}, "{\"node\":\"n\",\"check\":\"c\",\"deleted\":true}"},
        {{S("n"), S(""), S(""), 0, false}, "{\"node\":\"n\",\"deleted\":true}"},
    };
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
        struct buf cmd = BUF_INIT;
        reg_command_deregister(&cmd, &all[i].c);
        assert_told(&cmd, all[i].want);
        buf_fini(&cmd);
    }
}

static void a_transaction_names_what_it_writes_not_what_it_reads(void **state)
{
    (void)state;
    const struct reg_txn_op ops[] = {
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_GET, .key = S("read")}},
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_CAS, .key = S("a")}},
        {.kind = REG_TXN_KV, .kv = {.verb = REG_KV_DELETE_TREE, .key = S("b/")}},
        {.kind = REG_TXN_NODE, .verb = REG_TXN_SET, .node.name = S("n")},
        {.kind = REG_TXN_SERVICE, .verb = REG_TXN_GET, .service.id = S("read")},
        {.kind = REG_TXN_CHECK,
         .verb = REG_TXN_DELETE,
         .check = {.node = S("n"), .check_id = S("c")}},
    };
    struct buf cmd = BUF_INIT;
    reg_command_txn(&cmd, &(struct reg_txn){ops, sizeof ops / sizeof ops[0]});
    assert_told(&cmd,
                "{\"key\":\"a\"},{\"key_prefix\":\"b/\",\"deleted\":true},{\"node\":\"n\"},"
                "{\"node\":\"n\",\"check\":\"c\",\"deleted\":true}");
    buf_fini(&cmd);
}

static void sessions_and_queries_have_ids(void **state)
{
    (void)state;
    struct buf cmd = BUF_INIT;
    reg_command_session(&cmd, &(struct reg_session_op){.verb = REG_SESSION_CREATE,
                                                       .session = {.id = S("s"), .node = S("n")}});
    assert_told(&cmd, "{\"node\":\"n\",\"session\":\"s\"}");
    buf_reset(&cmd);
    reg_command_prepared(&cmd, &(struct reg_prepared_op){REG_PREPARED_DELETE, {.id = S("q")}});
    assert_told(&cmd, "{\"query\":\"q\",\"deleted\":true}");
    buf_fini(&cmd);
}

static void what_finds_no_room_is_counted(void **state)
{
    (void)state;
    enum { OPS = 100 };
    struct reg_txn_op ops[OPS];
    struct buf cmd = BUF_INIT;
    struct buf json = BUF_INIT;
    struct audit_changes c = {.json = &json};
    for (unsigned i = 0; i < OPS; i++) {
        ops[i] = (struct reg_txn_op){.kind = REG_TXN_KV,
                                     .kv = {.verb = REG_KV_SET, .key = S("0123456789")}};
    }
    reg_command_txn(&cmd, &(struct reg_txn){ops, OPS});
    audit_changes_add(&c, buf_slice(&cmd));
    const size_t each = sizeof "{\"key\":\"0123456789\"}"; /* with a comma */
    assert_int_equal(json.len + 1, (AUDIT_CHANGES_MAX + 1) / each * each);
    assert_int_equal(c.unnamed, OPS - (AUDIT_CHANGES_MAX + 1) / each);
    buf_fini(&json);
    buf_fini(&cmd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_registration_names_the_most_particular),
        cmocka_unit_test(a_deregistration_says_that_it_is_one),
        cmocka_unit_test(a_transaction_names_what_it_writes_not_what_it_reads),
        cmocka_unit_test(sessions_and_queries_have_ids),
        cmocka_unit_test(what_finds_no_room_is_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
