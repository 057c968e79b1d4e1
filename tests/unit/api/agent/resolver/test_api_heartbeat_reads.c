/* The number of database reads that finding a heartbeat's check needs, when many hosts share an ID.
 * The Makefile wraps LMDB's two read functions for this test. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <lmdb.h>
#include <stdio.h>

#include "api/agent/resolver/resolver.h"
#include "base/log/log.h"
#include "tests/support/store.h"

enum { FEW_HOSTS = 12, MANY_HOSTS = 1000, SERVERS = 3, TEXT_SIZE = 48 };

static const char *const servers[SERVERS] = {"a", "b", "c"};
static struct test_store store;
static unsigned reads;

/* NOLINTBEGIN(clang-diagnostic-reserved-identifier) */
int __real_mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *data);
int __wrap_mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *data);
int __real_mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *data, MDB_cursor_op op);
int __wrap_mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *data, MDB_cursor_op op);

int __wrap_mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *data)
{
    reads++;
    return __real_mdb_get(txn, dbi, key, data);
}

int __wrap_mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *data, MDB_cursor_op op)
{
    reads++;
    return __real_mdb_cursor_get(cursor, key, data, op);
}
/* NOLINTEND(clang-diagnostic-reserved-identifier) */

static void apply_registration(const struct reg_register *command)
{
    struct buf encoded = BUF_INIT;
    reg_command_register(&encoded, command);
    assert_int_equal(test_store_apply(&store, &encoded, 0).status, 0);
    buf_fini(&encoded);
}

static void add_server(const char *node)
{
    apply_registration(&(struct reg_register){
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(node), .address = SLICE_LIT("192.0.2.1")},
        .service = {
            .id = SLICE_LIT("consul"), .name = SLICE_LIT("consul"), .origin = REG_ORIGIN_SYSTEM}});
}

/* Registers "web" for the hosts from @first to @last. Only host 1 has IDs without a suffix. */
static void add_hosts(unsigned first, unsigned last)
{
    for (unsigned host = first; host <= last; host++) {
        char suffix[TEXT_SIZE / 2];
        char check_id[TEXT_SIZE];
        (void)snprintf(suffix, sizeof suffix, "@10.0.%u.%u", host / 256, host % 256);
        (void)snprintf(check_id, sizeof check_id, "service:web%s", host == 1 ? "" : suffix);
        const struct slice id = slice_from(slice_str(check_id), sizeof "service:" - 1);
        const struct reg_check check = {.check_id = slice_str(check_id),
                                        .service_id = id,
                                        .origin = REG_ORIGIN_AGENT,
                                        .probe.kind = REG_PROBE_TTL};
        apply_registration(&(struct reg_register){.flags = REG_REG_SERVICE | REG_REG_BY_HOST,
                                                  .node.name = slice_str(servers[host % SERVERS]),
                                                  .service = {.id = id,
                                                              .name = SLICE_LIT("web"),
                                                              .address = slice_str(suffix + 1),
                                                              .origin = REG_ORIGIN_CLUSTER},
                                                  .checks = &check,
                                                  .n_checks = 1});
    }
}

struct heartbeat {
    const char *address;
    const char *check_id;
    enum target_match match;
    unsigned reads_max;
};

static unsigned count_reads(const struct heartbeat *heartbeat)
{
    const struct resolver_caller caller = {.node = SLICE_LIT("a"),
                                           .address = slice_str(heartbeat->address),
                                           .is_write = true,
                                           .cluster_owned = true};
    struct reg_check check;
    reg_reader_sync(store.rd);
    reg_read_begin(store.rd);
    reads = 0;
    const enum target_match match =
        resolver_find_check(store.rd, &caller, slice_str(heartbeat->check_id), &check);
    const unsigned count = reads;
    reg_read_end(store.rd);
    assert_int_equal(match, heartbeat->match);
    return count;
}

static void expect_reads(const struct heartbeat *heartbeats, size_t count)
{
    unsigned failures = 0;
    for (const struct heartbeat *each = heartbeats; each < heartbeats + count; each++) {
        const unsigned counted = count_reads(each);
        if (counted == 0 || counted > each->reads_max) {
            print_error("%s from %s: %u reads\n", each->check_id, each->address, counted);
            failures++;
        }
    }
    assert_int_equal(failures, 0);
}

static void a_heartbeat_does_not_read_the_other_hosts(void **state)
{
    (void)state;
    static const struct heartbeat heartbeats[] = {
        {"10.0.0.1", "service:web", TARGET_OWN, 9},
        {"10.0.0.9", "service:web", TARGET_OWN, 4},
        {"10.0.0.11", "service:web", TARGET_OWN, 13},
        {"10.0.0.11", "service:web@10.0.0.11", TARGET_OWN, 13},
        {"10.9.9.9", "service:web", TARGET_OTHER_HOST, 24},
        {"10.9.9.9", "service:web@10.0.0.11", TARGET_OTHER_HOST, 27},
    };
    /* Without the plain ID, the search for the only ID with a suffix stops at the second one. */
    static const struct heartbeat ambiguous = {"10.9.9.9", "service:web", TARGET_MISSING, 30};
    log_set_level(LOG_LEVEL_ERROR);
    test_store_open(&store);
    for (unsigned i = 0; i < SERVERS; i++) {
        add_server(servers[i]);
    }
    add_hosts(1, FEW_HOSTS);
    expect_reads(heartbeats, sizeof heartbeats / sizeof *heartbeats);
    add_hosts(FEW_HOSTS + 1, MANY_HOSTS);
    expect_reads(heartbeats, sizeof heartbeats / sizeof *heartbeats);
    assert_int_equal(test_deregister(&store, servers[1], "web", "").status, 0);
    expect_reads(&ambiguous, 1);
    test_store_close(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_heartbeat_does_not_read_the_other_hosts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
