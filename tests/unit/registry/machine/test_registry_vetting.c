/* registry/: what another server may want to have in the log. Nothing that passes ends who applies
 * it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/batch.h"
#include "registry/catalog/superseded.h"
#include "registry/machine/command_table.h"
#include "tests/support/store.h"

#define UUID "11111111-2222-3333-4444-555555555555"

static struct reg_decoded *room;
static char long_name[REG_NAME_MAX + 2];

static int vet(const struct buf *cmd, struct errmsg *e)
{
    assert_true(buf_ok(cmd));
    return reg_command_validate(room, buf_slice(cmd), e);
}

/* ---- commands, each as api/ may send it unless a row below says otherwise ---- */

static void put_key(struct buf *b, const char *key)
{
    reg_command_kv(b, &(struct reg_kv_op){.verb = REG_KV_SET, .key = slice_str(key)});
}

static void put_service(struct buf *b, const char *node, const char *id, const char *name)
{
    const struct reg_check check = {.check_id = SLICE_LIT("c"), .service_id = slice_str(id)};
    reg_command_register(b, &(struct reg_register){.flags = REG_REG_NODE | REG_REG_SERVICE,
                                                   .node.name = slice_str(node),
                                                   .service.id = slice_str(id),
                                                   .service.name = slice_str(name),
                                                   .checks = &check,
                                                   .n_checks = 1});
}

static void put_check(struct buf *b, const char *id)
{
    const struct reg_check check = {.check_id = slice_str(id)};
    reg_command_register(
        b, &(struct reg_register){.node.name = SLICE_LIT("n1"), .checks = &check, .n_checks = 1});
}

static void put_txn(struct buf *b, const struct reg_txn_op *op)
{
    reg_command_txn(b, &(struct reg_txn){.ops = op, .n = 1});
}

static void put_session(struct buf *b, int64_t ttl_ns)
{
    reg_command_session(
        b, &(struct reg_session_op){
               .verb = REG_SESSION_CREATE,
               .session = {.id = SLICE_LIT(UUID), .node = SLICE_LIT("n1"), .ttl_ns = ttl_ns}});
}

static void put_query(struct buf *b, const char *id, const char *name)
{
    reg_command_prepared(
        b, &(struct reg_prepared_op){
               .verb = REG_PREPARED_CREATE,
               .q = {.id = slice_str(id), .name = slice_str(name), .service = SLICE_LIT("web")}});
}

static void put_system(struct buf *b, enum reg_acl_verb verb, const char *id, const char *salt)
{
    reg_command_acl(
        b, &(struct reg_acl_op){
               .verb = (uint8_t)verb,
               .object = {.kind = REG_ACL_SYSTEM, .id = slice_str(id), .secret = slice_str(salt)}});
}

static void put_event(struct buf *b, const char *payload)
{
    reg_command_event(
        b, &(struct reg_event){
               .id = SLICE_LIT(UUID), .name = SLICE_LIT("deploy"), .payload = slice_str(payload)});
}

static void put_coord(struct buf *b, double error)
{
    reg_command_coord(b, &(struct reg_coord){.node = SLICE_LIT("n1"), .error = error});
}

static void put_hash(struct buf *b)
{
    size_t at = reg_command_begin(b, REG_CMD_STATE_HASH);
    buf_put_u8(b, REG_HASH_VERSION);
    buf_put_u64(b, REG_HASH_EVERY);
    buf_put_u64(b, 1);
    reg_command_end(b, at);
}

static void put_unknown(struct buf *b)
{
    reg_command_end(b, reg_command_begin(b, (enum reg_command_type)200));
}

static void expect(const char *name, struct buf *cmd, int wanted)
{
    struct errmsg e = {""};
    int rc = vet(cmd, &e);
    if (rc != wanted || (rc != 0) != (e.text[0] != '\0')) {
        fail_msg("%s: %s (%s), not %s", name, err_name(rc), e.text, err_name(wanted));
    }
    buf_reset(cmd);
}

static void clients_writes_pass(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    put_key(&b, "k");
    expect("a key", &b, 0);
    reg_command_kv(&b, &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE});
    expect("all keys are deleted", &b, 0);
    put_service(&b, "n1", "web-1", "web");
    expect("a service", &b, 0);
    put_check(&b, "disk");
    expect("a check", &b, 0);
    put_session(&b, 10000000000);
    expect("a session", &b, 0);
    put_query(&b, UUID, "");
    expect("a prepared query", &b, 0);
    put_event(&b, "v2");
    expect("a user event", &b, 0);
    put_coord(&b, 1.5);
    expect("a coordinate", &b, 0);
    put_system(&b, REG_ACL_INIT, "system", "0123456789abcdef");
    expect("the first salt", &b, 0);
    reg_command_autopilot(&b, &(struct reg_autopilot){.min_quorum = 3}, false, 0);
    expect("autopilot", &b, 0);
    reg_command_deregister(&b, &(struct reg_deregister){.node = SLICE_LIT("n1")});
    expect("a node goes", &b, 0);
    put_txn(&b, &(struct reg_txn_op){.kv = {.verb = REG_KV_GET, .key = SLICE_LIT("k")}});
    expect("a transaction", &b, 0);
    buf_fini(&b);
}

static void what_would_end_all_servers_is_refused(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    put_unknown(&b);
    expect("a type that nobody knows", &b, E_CORRUPT);
    put_key(&b, "k");
    b.len--;
    expect("a command that is cut", &b, E_CORRUPT);
    put_key(&b, "k");
    buf_put_u8(&b, 0);
    expect("a byte too many", &b, E_CORRUPT);
    put_key(&b, "k");
    b.p[5 + 1] = 9; /* the length of the key */
    expect("a length that is a lie", &b, E_CORRUPT);
    expect("nothing", &b, E_CORRUPT);
    put_hash(&b);
    expect("the hash of a state", &b, E_DENIED);
    put_key(&b, "");
    expect("a key without a name", &b, E_INVAL);
    put_service(&b, "", "web-1", "web");
    expect("a node without a name", &b, E_INVAL);
    put_service(&b, "n1", "web-1", "");
    expect("a service without a name", &b, E_INVAL);
    put_query(&b, "", "");
    expect("a query without an id", &b, E_INVAL);
    put_txn(&b, &(struct reg_txn_op){.kv = {.verb = REG_KV_SET}});
    expect("a key without a name in a transaction", &b, E_INVAL);
    put_txn(&b, &(struct reg_txn_op){.kind = REG_TXN_NODE, .verb = REG_TXN_SET});
    expect("a node without a name in a transaction", &b, E_INVAL);
    buf_fini(&b);
}

static void what_only_leaders_write_or_clients_may_not_is_refused(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    char payload[REG_EVENT_SIZE_MAX + 1];
    memset(payload, 'x', sizeof payload - 1);
    payload[sizeof payload - 1] = '\0';
    reg_command_rehome(&b, &(struct reg_rehome){.node = SLICE_LIT("n1")});
    expect("instances move", &b, E_DENIED);
    reg_command_supersede(&b, &(struct reg_supersede){.node = SLICE_LIT("n1")});
    expect("a superseded instance is removed", &b, E_DENIED);
    put_system(&b, REG_ACL_UPDATE, "system", "short");
    expect("another salt", &b, E_DENIED);
    put_service(&b, long_name, "web-1", "web");
    expect("a long name of a node", &b, E_INVAL);
    put_service(&b, "n1", long_name, "web");
    expect("a long id", &b, E_INVAL);
    put_service(&b, "n1", "", "web");
    expect("a service without an id", &b, E_INVAL);
    put_check(&b, "");
    expect("a check without an id", &b, E_INVAL);
    put_session(&b, INT64_MAX);
    expect("a session for ever", &b, E_INVAL);
    put_query(&b, UUID, long_name);
    expect("a long name of a query", &b, E_INVAL);
    put_event(&b, payload);
    expect("a large event", &b, E_INVAL);
    put_coord(&b, 1.0 / 0.0);
    expect("a coordinate beyond all", &b, E_INVAL);
    buf_fini(&b);
}

/* ---- whatever passes can be applied ---- */

/* A few bits of a command are turned over, or bytes of another one copied into it. */
static void spoil(struct rng *rng, char *p, size_t len, struct slice other)
{
    for (uint64_t n = 1 + rng_below(rng, 3); n > 0; n--) {
        size_t at = rng_below(rng, len);
        if (rng_below(rng, 4) > 0) {
            p[at] = (char)(p[at] ^ (1 << rng_below(rng, 8)));
        } else {
            p[at] = other.p[rng_below(rng, other.len)];
        }
    }
}

static void whatever_passes_can_be_applied(void **state)
{
    (void)state;
    enum { KINDS = 12, ROUNDS = 20000 };
    struct test_store s = {.reg = NULL};
    struct buf kinds[KINDS] = {BUF_INIT};
    struct buf cmd = BUF_INIT;
    struct rng rng;
    struct errmsg e;
    unsigned passed = 0;
    rng_seed(&rng, 7);
    put_key(&kinds[0], "k");
    put_service(&kinds[1], "n1", "web-1", "web");
    put_check(&kinds[2], "disk");
    put_session(&kinds[3], 10000000000);
    put_query(&kinds[4], UUID, "q");
    put_event(&kinds[5], "v2");
    put_coord(&kinds[6], 1.5);
    put_system(&kinds[7], REG_ACL_INIT, "system", "0123456789abcdef");
    reg_command_autopilot(&kinds[8], &(struct reg_autopilot){.min_quorum = 3}, false, 0);
    reg_command_deregister(&kinds[9], &(struct reg_deregister){.node = SLICE_LIT("n1")});
    put_txn(&kinds[10], &(struct reg_txn_op){.kind = REG_TXN_SERVICE,
                                             .verb = REG_TXN_SET,
                                             .service = {.node = SLICE_LIT("n1"),
                                                         .id = SLICE_LIT("web-2"),
                                                         .name = SLICE_LIT("web")}});
    put_txn(&kinds[11],
            &(struct reg_txn_op){
                .kv = {.verb = REG_KV_LOCK, .key = SLICE_LIT("k"), .session = SLICE_LIT(UUID)}});
    test_store_open(&s);
    for (unsigned i = 0; i < ROUNDS; i++) {
        const struct buf *from = &kinds[rng_below(&rng, KINDS)];
        buf_add_slice(&cmd, buf_slice(from));
        if (i % 4 != 0) {
            spoil(&rng, cmd.p + 4, cmd.len - 4, buf_slice(&kinds[rng_below(&rng, KINDS)]));
        }
        if (vet(&cmd, &e) == 0) {
            free(test_store_apply(&s, &cmd, (int64_t)i * 1000000000).payload);
            passed++;
        }
        buf_reset(&cmd);
    }
    assert_in_range(passed, ROUNDS / 4, ROUNDS - ROUNDS / 4);
    test_store_close(&s);
    buf_fini(&cmd);
    for (unsigned i = 0; i < KINDS; i++) {
        buf_fini(&kinds[i]);
    }
}

/* From a leader that did not look. */
static void the_state_machine_refuses_what_has_no_name(void **state)
{
    (void)state;
    struct test_store s = {.reg = NULL};
    struct buf b = BUF_INIT;
    test_store_open(&s);
    put_key(&b, "");
    assert_int_equal(test_store_apply(&s, &b, 0).status, E_INVAL);
    put_service(&b, "", "web-1", "web");
    assert_int_equal(test_store_apply(&s, &b, 0).status, E_INVAL);
    put_service(&b, "n1", "web-1", "");
    assert_int_equal(test_store_apply(&s, &b, 0).status, E_INVAL);
    put_query(&b, "", "");
    assert_int_equal(test_store_apply(&s, &b, 0).status, E_INVAL);
    put_txn(&b, &(struct reg_txn_op){.kv = {.verb = REG_KV_SET}});
    assert_int_equal(test_store_apply(&s, &b, 0).status, E_INVAL);
    assert_int_equal(test_put(&s, "k", "v").status, 0);
    test_store_close(&s);
    buf_fini(&b);
}

static void an_entry_is_read_to_its_end(void **state)
{
    (void)state;
    struct buf entry = BUF_INIT;
    reg_batch_begin(&entry, 0);
    put_key(&entry, "k");
    put_service(&entry, "n1", "web-1", "web");
    reg_batch_end(&entry, 2);
    assert_true(reg_entry_decodes(room, buf_slice(&entry)));
    for (size_t cut = 0; cut < entry.len - 8; cut++) {
        char *exact = malloc(cut + 1);
        assert_non_null(exact);
        memcpy(exact, entry.p, cut);
        assert_false(reg_entry_decodes(room, slice_of(exact, cut)));
        free(exact);
    }
    buf_fini(&entry);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clients_writes_pass),
        cmocka_unit_test(what_would_end_all_servers_is_refused),
        cmocka_unit_test(what_only_leaders_write_or_clients_may_not_is_refused),
        cmocka_unit_test(whatever_passes_can_be_applied),
        cmocka_unit_test(the_state_machine_refuses_what_has_no_name),
        cmocka_unit_test(an_entry_is_read_to_its_end),
    };
    memset(long_name, 'x', sizeof long_name - 1);
    room = reg_decoded_new();
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    reg_decoded_free(room);
    return failed;
}
