/* registry/: transactions on nodes, services and checks, beside keys. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/err.h"
#include "tests/support/store.h"

static struct test_store S;

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

static struct reg_txn_op node(uint8_t verb, const char *name, const char *address, uint64_t index)
{
    return (struct reg_txn_op){
        .kind = REG_TXN_NODE,
        .verb = verb,
        .node = {.name = slice_str(name), .address = slice_str(address), .modify_index = index}};
}

static struct reg_txn_op service(uint8_t verb, const char *id, int32_t port, uint64_t index)
{
    return (struct reg_txn_op){.kind = REG_TXN_SERVICE,
                               .verb = verb,
                               .service = {.node = SLICE_LIT("n1"),
                                           .id = slice_str(id),
                                           .name = slice_str(id),
                                           .port = port,
                                           .token = SLICE_LIT("secret"),
                                           .modify_index = index}};
}

static struct reg_txn_op check(uint8_t verb, const char *id, const char *status, uint64_t index)
{
    return (struct reg_txn_op){.kind = REG_TXN_CHECK,
                               .verb = verb,
                               .check = {.node = SLICE_LIT("n1"),
                                         .check_id = slice_str(id),
                                         .status = slice_str(status),
                                         .modify_index = index}};
}

static void print_result(struct buf *b, uint8_t kind, struct slice record)
{
    struct reg_node n;
    struct reg_service s;
    struct reg_check c;
    struct reg_kv e;
    if (kind == REG_TXN_NODE) {
        assert_int_equal(reg_node_decode(record, &n), 0);
        buf_printf(b, "node %.*s %.*s|", (int)n.name.len, n.name.p, (int)n.address.len,
                   n.address.p);
    } else if (kind == REG_TXN_SERVICE) {
        assert_int_equal(reg_service_decode(record, &s), 0);
        assert_int_equal(s.token.len, 0);
        buf_printf(b, "service %.*s %d|", (int)s.id.len, s.id.p, s.port);
    } else if (kind == REG_TXN_CHECK) {
        assert_int_equal(reg_check_decode(record, &c), 0);
        buf_printf(b, "check %.*s %.*s|", (int)c.check_id.len, c.check_id.p, (int)c.status.len,
                   c.status.p);
    } else {
        assert_int_equal(kind, REG_TXN_KV);
        assert_int_equal(reg_kv_decode(record, &e), 0);
        buf_printf(b, "kv %.*s|", (int)e.key.len, e.key.p);
    }
}

/* Apply @ops: results as print_result() has them, or errors as "op:text|", are @expected. */
static void expect(const struct reg_txn_op *ops, unsigned n, bool ok, const char *expected)
{
    struct buf cmd = BUF_INIT;
    struct buf b = BUF_INIT;
    reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = n});
    struct reg_result r = test_store_apply(&S, &cmd, 0);
    assert_int_equal(r.status, 0);
    struct rd it = rd_of(slice_of(r.payload, r.payload_len));
    while (rd_left(&it) > 0 && !r.ok) {
        buf_printf(&b, "%u:", rd_u32(&it));
        buf_add_slice(&b, rd_bytes(&it));
        buf_add_char(&b, '|');
    }
    while (rd_left(&it) > 0) {
        uint8_t kind = rd_u8(&it);
        print_result(&b, kind, rd_bytes(&it));
    }
    buf_add_char(&b, '\0');
    assert_string_equal(b.p, expected);
    assert_int_equal(r.ok, ok);
    free(r.payload);
    buf_fini(&cmd);
    buf_fini(&b);
}

#define COUNT(a) (unsigned)(sizeof(a) / sizeof(a)[0])
#define EXPECT(ok, expected, ...)                       \
    do {                                                \
        const struct reg_txn_op ops_[] = {__VA_ARGS__}; \
        expect(ops_, COUNT(ops_), ok, expected);        \
    } while (0)

static uint64_t node_index(const char *name)
{
    struct reg_node n;
    reg_read_begin(S.rd);
    bool found = reg_node_find(S.rd, slice_str(name), &n);
    uint64_t index = found ? n.modify_index : 0;
    reg_read_end(S.rd);
    return index;
}

static uint64_t index_of(enum reg_watch_kind kind, const char *name)
{
    reg_read_begin(S.rd);
    uint64_t index = reg_index(S.rd, kind, slice_str(name));
    reg_read_end(S.rd);
    return index;
}

static void a_node_its_service_and_its_check_come_at_once(void **state)
{
    (void)state;
    const struct reg_txn_op key = {.kv = {.verb = REG_KV_SET, .key = SLICE_LIT("k")}};
    EXPECT(true, "node n1 10.0.0.1|service web 80|check c critical|kv k|check c critical|",
           node(REG_TXN_SET, "n1", "10.0.0.1", 0), service(REG_TXN_SET, "web", 80, 0),
           check(REG_TXN_SET, "c", "", 0), key, check(REG_TXN_GET, "c", "", 0));
    uint64_t index = node_index("n1");
    assert_true(index > 0);
    assert_int_equal(index_of(REG_W_SERVICE, "web"), index);
    assert_int_equal(index_of(REG_W_CHECKS, ""), index);
    assert_int_equal(index_of(REG_W_KVS, ""), index);
}

static void cas_wants_the_index_that_is_there(void **state)
{
    (void)state;
    EXPECT(true, "node n1 a|", node(REG_TXN_CAS, "n1", "a", 0));
    uint64_t index = node_index("n1");
    EXPECT(false, "0:failed to set node \"n1\", index is stale|", node(REG_TXN_CAS, "n1", "b", 0));
    EXPECT(false, "0:failed to set node \"n1\", index is stale|",
           node(REG_TXN_CAS, "n1", "b", index + 1));
    EXPECT(false, "0:failed to set node \"n2\", index is stale|",
           node(REG_TXN_CAS, "n2", "b", index));
    EXPECT(true, "node n1 b|", node(REG_TXN_CAS, "n1", "b", index));
    EXPECT(true, "service web 80|check c passing|", service(REG_TXN_CAS, "web", 80, 0),
           check(REG_TXN_CAS, "c", "passing", 0));
    EXPECT(false,
           "0:failed to set service \"web\" on node \"n1\", index is stale|"
           "1:failed to set check \"c\" on node \"n1\", index is stale|",
           service(REG_TXN_CAS, "web", 81, 1), check(REG_TXN_CAS, "c", "critical", 1));
}

static void delete_cas_of_what_is_not_there_fails_and_delete_does_not(void **state)
{
    (void)state;
    EXPECT(false,
           "0:failed to delete node \"n1\", index is stale|"
           "1:failed to delete service \"web\" on node \"n1\", index is stale|"
           "2:failed to delete check \"c\" on node \"n1\", index is stale|",
           node(REG_TXN_DELETE_CAS, "n1", "", 0), service(REG_TXN_DELETE_CAS, "web", 0, 7),
           check(REG_TXN_DELETE_CAS, "c", "", 7));
    EXPECT(true, "", node(REG_TXN_DELETE, "n1", "", 0), service(REG_TXN_DELETE, "web", 0, 0),
           check(REG_TXN_DELETE, "c", "", 0));
    EXPECT(true, "node n1 a|", node(REG_TXN_SET, "n1", "a", 0));
    EXPECT(true, "", node(REG_TXN_DELETE_CAS, "n1", "", node_index("n1")));
    assert_int_equal(node_index("n1"), 0);
}

static void deleting_nothing_in_particular_spares_the_node(void **state)
{
    (void)state;
    EXPECT(true, "node n1 a|", node(REG_TXN_SET, "n1", "a", 0));
    EXPECT(true, "", service(REG_TXN_DELETE, "", 0, 0), check(REG_TXN_DELETE, "", "", 0));
    assert_true(node_index("n1") > 0);
}

static void a_failure_undoes_everything_and_tells_all_errors(void **state)
{
    (void)state;
    EXPECT(true, "node n1 a|service web 80|", node(REG_TXN_SET, "n1", "a", 0),
           service(REG_TXN_SET, "web", 80, 0));
    uint64_t index = node_index("n1");
    struct reg_txn_op unknown = node(0, "n1", "", 0);
    unknown.unknown = SLICE_LIT("fly");
    struct reg_txn_op bound = check(REG_TXN_SET, "b", "passing", 0);
    bound.check.service_id = SLICE_LIT("none");
    struct reg_txn_op lost = check(REG_TXN_SET, "b", "passing", 0);
    lost.check.node = SLICE_LIT("none");
    EXPECT(false,
           "2:node \"n2\" doesn't exist|"
           "3:service \"db\" on node \"n1\" doesn't exist|"
           "4:check \"c\" on node \"n1\" doesn't exist|"
           "5:unknown Node verb \"fly\"|"
           "6:Missing service registration|"
           "7:Missing node registration|",
           node(REG_TXN_SET, "n1", "b", 0), service(REG_TXN_DELETE, "web", 0, 0),
           node(REG_TXN_GET, "n2", "", 0), service(REG_TXN_GET, "db", 0, 0),
           check(REG_TXN_GET, "c", "", 0), unknown, bound, lost);
    assert_int_equal(node_index("n1"), index);
    assert_int_equal(index_of(REG_W_SERVICE, "web"), index);
}

static struct reg_txn_op named(const char *id, const char *name)
{
    struct reg_txn_op op = service(REG_TXN_SET, id, 80, 0);
    op.service.name = slice_str(name);
    op.free_ids = true;
    return op;
}

static void an_id_that_was_free_is_taken_from_nobody(void **state)
{
    (void)state;
    struct reg_txn_op c = check(REG_TXN_SET, "service:a", "passing", 0);
    c.free_ids = true;
    test_node(&S, "n1", "10.0.0.1");
    test_service(&S, "n1", "a", "theirs", "", 80, NULL, "passing");
    EXPECT(false, "0:Permission denied: another service has registered \"a\"|", named("a", "ours"));
    EXPECT(false, "0:Permission denied: another service has registered \"service:a\"|", c);
    EXPECT(true, "service a 80|", named("a", "theirs"));
    EXPECT(true, "service b 80|service b 80|", named("b", "x"), named("b", "y")); /* its own */
}

static void every_cut_of_the_command_is_refused(void **state)
{
    (void)state;
    const struct reg_txn_op ops[] = {
        node(REG_TXN_SET, "n1", "a", 3),
        service(REG_TXN_SET, "web", 80, 0),
        check(REG_TXN_CAS, "c", "passing", 9),
    };
    static struct reg_txn_op back[REG_TXN_OPS_MANY];
    struct reg_txn txn;
    struct buf cmd = BUF_INIT;
    reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = COUNT(ops)});
    const char *body = cmd.p + 5; /* behind length and type */
    size_t len = cmd.len - 5;
    assert_int_equal(reg_txn_decode(slice_of(body, len), &txn, back), 0);
    assert_int_equal(txn.n, COUNT(ops));
    assert_int_equal(back[0].node.modify_index, 3);
    assert_int_equal(back[1].service.port, 80);
    assert_int_equal(back[2].kind, REG_TXN_CHECK);
    assert_int_equal(back[2].verb, REG_TXN_CAS);
    for (size_t cut = 0; cut < len; cut++) {
        assert_int_equal(reg_txn_decode(slice_of(body, cut), &txn, back), E_CORRUPT);
    }
    buf_fini(&cmd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
        TEST(a_node_its_service_and_its_check_come_at_once),
        TEST(cas_wants_the_index_that_is_there),
        TEST(delete_cas_of_what_is_not_there_fails_and_delete_does_not),
        TEST(deleting_nothing_in_particular_spares_the_node),
        TEST(a_failure_undoes_everything_and_tells_all_errors),
        TEST(an_id_that_was_free_is_taken_from_nobody),
        TEST(every_cut_of_the_command_is_refused),
#undef TEST
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
