/* cluster/client/local_node.h and local_state.h: replies, rejections, limits and the stored file.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "cluster/client/local_state.h"
#include "registry/cache/rejected.h"
#include "registry/catalog/agent_marks.h"
#include "registry/machine/commands.h"
#include "tests/unit/cluster/local_host.h"

static struct catalog catalog;
static struct host host;
static struct reg_proposal proposal;
static bool answered;

static int setup(void **state)
{
    (void)state;
    catalog = (struct catalog){.decoded = reg_decoded_new(), .now_ms = 1};
    test_store_open(&catalog.store);
    host = (struct host){.catalog = &catalog,
                         .name = "one",
                         .id = "11111111-1111-1111-1111-111111111111",
                         .address = "192.0.2.1"};
    host_open(&host);
    assert_int_equal(host_start(&host), 0);
    catalog_add_node(&host);
    host_connect(&host);
    host_run(&host);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    host_close(&host);
    reg_decoded_free(catalog.decoded);
    test_store_close(&catalog.store);
    return 0;
}

static void on_reply(struct reg_reply *reply)
{
    (void)reply;
    buf_fini(&proposal.cmd);
    answered = true;
}

/* Proposes the command in `proposal.cmd`. */
static void propose(const char *token)
{
    answered = false;
    proposal.token = slice_str(token);
    proposal.reply = (struct reg_reply){.to = &host.replies, .done = on_reply};
    local_node_propose(host.node, &proposal, catalog.now_ms);
    host_step(&host);
}

static void begin_registration(const char *id, int port, const char *token)
{
    host_encode_service(&host, &proposal.cmd, id, port, NULL);
    propose(token);
}

/* Returns the status of the result. */
static int finish(void)
{
    host_run(&host);
    assert_true(answered);
    assert_int_equal(proposal.status, 0);
    return proposal.result.status;
}

static void register_service(const char *id, int port)
{
    begin_registration(id, port, "good");
    assert_int_equal(finish(), 0);
}

static void pass_time(uint64_t ms)
{
    catalog.now_ms += ms;
    host_step(&host);
}

static void the_sync_overlaps_the_call_and_the_reply_waits_for_both(void **state)
{
    (void)state;
    begin_registration("a", 1, "good");
    assert_true(host.done == NULL);
    host_advance_disk(&host);
    assert_int_equal(host.disk, DISK_SYNCING);
    host_respond(&host);
    assert_int_equal(host_port(&host, &catalog.store, "a"), 1);
    pass_time(10 * (uint64_t)LOCAL_RESPONSE_MS);
    assert_false(answered);
    assert_int_equal(finish(), 0);
}

static void a_crash_after_the_reply_does_not_repeat_the_change(void **state)
{
    (void)state;
    begin_registration("a", 1, "good");
    host_flush(&host);
    host_respond(&host);
    for (int calls = 0; !answered; calls++) {
        assert_true(calls < 10);
        host_advance_disk(&host);
    }
    host_crash(&host);
    catalog_deregister(&host, "a", true);
    assert_int_equal(host_start(&host), 0);
    host_connect(&host);
    host_run(&host);
    assert_int_equal(host_port(&host, &catalog.store, "a"), 0);
}

static void a_reply_waits_for_the_servers_for_one_second(void **state)
{
    (void)state;
    begin_registration("a", 1, "good");
    host_flush(&host);
    pass_time(LOCAL_RESPONSE_MS - 1);
    assert_false(answered);
    pass_time(1);
    assert_true(answered);
    assert_int_equal(local_node_unsynced(host.node), 2);

    local_node_set_leader(host.node, false);
    begin_registration("b", 1, "good");
    host_flush(&host);
    assert_true(answered);
}

static void deregister_automatically(const char *id, uint64_t decided_index)
{
    reg_command_deregister(&proposal.cmd, &(struct reg_deregister){.node = slice_str(host.name),
                                                                   .service_id = slice_str(id),
                                                                   .check_id = slice_str(id),
                                                                   .decided_index = decided_index});
    propose("");
    assert_int_equal(finish(), 0);
}

static void an_automatic_deregistration_spares_a_later_registration(void **state)
{
    (void)state;
    register_service("a", 1);
    const uint64_t decided_index = reg_published_index(host.cache.reg);
    register_service("a", 1);
    deregister_automatically("a", decided_index);
    assert_int_equal(host_port(&host, &catalog.store, "a"), 1);
    deregister_automatically("a", reg_published_index(host.cache.reg));
    assert_int_equal(host_port(&host, &catalog.store, "a"), 0);
}

static void a_rejection_restores_the_previous_definition(void **state)
{
    (void)state;
    register_service("a", 1);
    begin_registration("a", 2, "bad");
    assert_int_equal(finish(), E_DENIED);
    assert_string_equal(proposal.result.text, "Permission denied");
    host_crash(&host);
    assert_int_equal(host_start(&host), 0);
    assert_int_equal(host_port(&host, &host.cache, "a"), 1);
}

static void a_later_rejection_is_retried_with_backoff_and_for_new_tokens(void **state)
{
    (void)state;
    host_disconnect(&host);
    begin_registration("a", 1, "bad");
    assert_int_equal(finish(), 0);
    host_connect(&host);
    for (int second = 0; second < 100; second++) {
        host_run(&host);
        pass_time(1000);
    }
    host_run(&host);
    assert_in_range(catalog.commands, 5, 12);
    assert_true(local_node_ready(host.node));
    assert_int_equal(host_port(&host, &host.cache, "a"), 1);
    assert_int_equal(local_node_unsynced(host.node), 2);

    catalog.accepts_all_tokens = true;
    local_node_tokens_changed(host.node);
    host_run(&host);
    assert_int_equal(host_port(&host, &catalog.store, "a"), 1);
    assert_int_equal(local_node_unsynced(host.node), 0);
}

static void a_status_does_not_wait_for_a_disk_that_hangs(void **state)
{
    (void)state;
    register_service("a", 1);
    reg_command_check_status(
        &proposal.cmd,
        &(struct reg_check_status){
            .node = SLICE_LIT("one"), .check_id = SLICE_LIT("a"), .status = SLICE_LIT("passing")});
    propose(NULL);
    assert_false(host.write.sync);
    pass_time(1000);
    host_respond(&host);
    assert_true(answered);
    assert_int_equal(host_status(&host, &catalog.store, "a"), REG_PASSING);
}

static void commands_for_other_nodes_and_tables_are_refused(void **state)
{
    (void)state;
    register_service("a", 1);
    reg_command_deregister(&proposal.cmd, &(struct reg_deregister){.node = SLICE_LIT("one")});
    propose(NULL);
    assert_int_equal(finish(), E_INVAL);
    reg_command_deregister(&proposal.cmd, &(struct reg_deregister){.node = SLICE_LIT("two"),
                                                                   .service_id = SLICE_LIT("a")});
    propose(NULL);
    assert_int_equal(finish(), E_INVAL);
    reg_command_kv(&proposal.cmd, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("k")});
    propose(NULL);
    assert_int_equal(finish(), E_INVAL);
    assert_int_equal(host_port(&host, &catalog.store, "a"), 1);
}

static int register_large_check(int number, struct slice body)
{
    char id[16];
    (void)snprintf(id, sizeof id, "large-%d", number); /* it fits */
    struct reg_check check = host_ttl_check(id, NULL);
    check.probe.body = body;
    reg_command_register(
        &proposal.cmd,
        &(struct reg_register){.node.name = SLICE_LIT("one"), .checks = &check, .n_checks = 1});
    propose(NULL);
    return finish();
}

static void the_local_state_has_a_limit(void **state)
{
    (void)state;
    static const char body[LOCAL_STATE_MAX / 16];
    for (int i = 0; i < 15; i++) {
        assert_int_equal(register_large_check(i, slice_of(body, sizeof body)), 0);
    }
    assert_int_equal(register_large_check(15, slice_of(body, sizeof body)), E_NOSPACE);
    assert_int_equal(host_status(&host, &host.cache, "large-15"), REG_STATUS_OTHER);
    assert_int_equal(register_large_check(0, slice_of(body, sizeof body)), 0);
}

static void a_change_costs_the_same_with_many_entries(void **state)
{
    (void)state;
    char id[16];
    for (int i = 0; i < 300; i++) {
        (void)snprintf(id, sizeof id, "web-%d", i); /* it fits */
        register_service(id, 1);
    }
    host_stop(&host);
    assert_int_equal(host_start(&host), 0);
    const size_t commands = catalog.commands;
    host_connect(&host);
    host_run(&host);
    assert_int_equal(catalog.commands, commands);

    const size_t size = host.file.len;
    register_service("web-7", 2);
    assert_int_equal(catalog.commands, commands + 1);
    assert_in_range(host.file.len - size, 1, 2000);
}

static void an_instance_returns_after_the_catalog_api_has_deleted_it(void **state)
{
    (void)state;
    register_service("a", 1);
    for (int is_connected = 0; is_connected <= 1; is_connected++) {
        if (!is_connected) {
            host_disconnect(&host);
        }
        catalog_deregister(&host, "a", false);
        assert_int_equal(host_port(&host, &catalog.store, "a"), 0);
        host_connect(&host);
        host_run(&host);
        assert_int_equal(host_port(&host, &catalog.store, "a"), 1);
        assert_int_equal(host_status(&host, &catalog.store, "a"), REG_CRITICAL);
    }
    catalog_deregister(&host, "a", true);
    host_run(&host);
    assert_int_equal(host_port(&host, &catalog.store, "a"), 0);
    assert_int_equal(host_port(&host, &host.cache, "a"), 0);
}

#define MAINTENANCE "_service_maintenance:a"

static void register_drained_service(void)
{
    struct buf command = BUF_INIT;
    const struct reg_check check = {.check_id = SLICE_LIT(MAINTENANCE),
                                    .service_id = SLICE_LIT("a"),
                                    .status = SLICE_LIT("critical"),
                                    .origin = REG_ORIGIN_CATALOG};
    register_service("a", 1);
    reg_command_register(
        &command,
        &(struct reg_register){.node.name = slice_str(host.name), .checks = &check, .n_checks = 1});
    assert_int_equal(catalog_apply(&catalog, &command).status, 0);
    host_update(&host);
    assert_int_equal(host_status(&host, &host.cache, MAINTENANCE), REG_CRITICAL);
}

static void an_instance_keeps_its_maintenance_if_its_deregistration_is_not_applied(void **state)
{
    (void)state;
    const struct reg_deregister removal = {.node = SLICE_LIT("one"), .service_id = SLICE_LIT("a")};
    const struct agent_result rejection = {.rejection = E_NOSPACE};
    register_drained_service();
    reg_command_deregister(&proposal.cmd, &removal);
    propose("");
    host_flush(&host);
    agent_result_encode(&host.response, &rejection);
    host_end_call(&host, 0);
    assert_int_equal(finish(), E_NOSPACE);
    assert_int_equal(host_status(&host, &host.cache, MAINTENANCE), REG_CRITICAL);

    local_node_set_leader(host.node, false);
    reg_command_deregister(&proposal.cmd, &removal);
    propose("");
    assert_int_equal(finish(), 0);
    register_service("a", 1);
    local_node_set_leader(host.node, true);
    host_run(&host);
    assert_int_equal(host_status(&host, &catalog.store, MAINTENANCE), REG_CRITICAL);
    assert_int_equal(host_status(&host, &host.cache, MAINTENANCE), REG_CRITICAL);
}

static void retained_maintenance_cannot_be_removed(void **state)
{
    (void)state;
    register_drained_service();
    catalog_deregister(&host, "a", false);
    host_update(&host);
    reg_command_deregister(
        &proposal.cmd,
        &(struct reg_deregister){.node = SLICE_LIT("one"), .check_id = SLICE_LIT(MAINTENANCE)});
    propose("");
    assert_int_equal(finish(), E_CONN);
}

static void a_full_disk_separates_a_deregistration_from_a_registration(void **state)
{
    (void)state;
    struct reg_proposal removal = {.reply = {.to = &host.replies, .done = on_reply}};
    register_service("a", 1);
    reg_command_deregister(&removal.cmd, &(struct reg_deregister){.node = SLICE_LIT("one"),
                                                                  .service_id = SLICE_LIT("a")});
    host_disconnect(&host);
    local_node_propose(host.node, &removal, catalog.now_ms);
    begin_registration("b", 1, "good");
    host_flush_full_disk(&host);
    assert_int_equal(removal.result.status, 0);
    assert_int_equal(proposal.result.status, E_NOSPACE);
    host_crash(&host);
    buf_fini(&removal.cmd);
    assert_int_equal(host_start(&host), 0);
    assert_int_equal(host_port(&host, &host.cache, "a"), 0);
    assert_int_equal(host_port(&host, &host.cache, "b"), 0);
}

static void a_deregistered_definition_is_kept_for_a_day(void **state)
{
    (void)state;
    register_service("a", 1);
    for (unsigned expired = 0; expired < 2; expired++) {
        struct buf undo = BUF_INIT;
        catalog_encode_undo(&host, "a", &undo);
        catalog_deregister(&host, "a", true);
        host_run(&host);
        pass_time(REG_AGENT_UNDO_MS - 1 + expired);
        assert_true(catalog_apply(&catalog, &undo).ok);
        host_run(&host);
        assert_int_equal(host_port(&host, &catalog.store, "a"), !expired);
    }
    host_stop(&host);
    assert_null(memmem(host.file.p, host.file.len, "secret", strlen("secret")));
}

static void an_outage_does_not_shorten_the_undo_period(void **state)
{
    (void)state;
    register_service("a", 1);
    for (unsigned expired = 0; expired < 2; expired++) {
        struct buf undo = BUF_INIT;
        catalog_encode_undo(&host, "a", &undo);
        catalog_deregister(&host, "a", true);
        host_run(&host);
        local_node_set_leader(host.node, false);
        host_run(&host);
        pass_time(2 * REG_AGENT_UNDO_MS);
        local_node_set_leader(host.node, true);
        host_run(&host);
        pass_time(REG_AGENT_UNDO_MS - 1 + expired);
        assert_true(catalog_apply(&catalog, &undo).ok);
        host_run(&host);
        assert_int_equal(host_port(&host, &catalog.store, "a"), !expired);
    }
}

static void retained_definitions_have_a_limit(void **state)
{
    (void)state;
    static const char body[1024 * 1024];
    for (int i = 0; i < 6; i++) {
        char id[32];
        (void)snprintf(id, sizeof id, "large-%d", i); /* it fits */
        assert_int_equal(register_large_check(i, slice_of(body, sizeof body)), 0);
        reg_command_deregister(&proposal.cmd, &(struct reg_deregister){.node = SLICE_LIT("one"),
                                                                       .check_id = slice_str(id)});
        propose(NULL);
        assert_int_equal(finish(), 0);
    }
    host_stop(&host);
    assert_in_range(host.file.len, 3 * sizeof body, 4 * sizeof body);
}

static int decode(struct slice file, const char *boot_id, size_t *entries)
{
    struct local_table table;
    struct local_state_header header;
    size_t ignored;
    local_table_init(&table);
    const int rc = local_state_decode(file, slice_of(boot_id, 1), &header, &table, &ignored);
    *entries = table.count;
    local_table_fini(&table);
    return rc;
}

static void damage_is_detected_and_an_interrupted_write_is_ignored(void **state)
{
    (void)state;
    size_t entries;
    register_service("a", 1);
    host_stop(&host);
    assert_int_equal(host_start(&host), 0);
    host_flush(&host);
    const size_t snapshot = host.file.len;
    register_service("b", 1);
    for (size_t at = 0; at < host.file.len; at++) {
        const int cut = decode(slice_of(host.file.p, at), &host.boot, &entries);
        assert_true(at < snapshot ? cut == E_CORRUPT : cut == 0 && entries == 2);
        host.file.p[at] ^= 0x40; /* a low bit could turn the version into another valid one */
        assert_int_not_equal(decode(buf_slice(&host.file), &host.boot, &entries), 0);
        const int rebooted = decode(buf_slice(&host.file), "another", &entries);
        assert_true(at < snapshot ? rebooted != 0 : rebooted == 0 && entries == 2);
        host.file.p[at] ^= 0x40;
    }
    assert_int_equal(decode(buf_slice(&host.file), &host.boot, &entries), 0);
    assert_int_equal(entries, 4);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_sync_overlaps_the_call_and_the_reply_waits_for_both),
        TEST(a_crash_after_the_reply_does_not_repeat_the_change),
        TEST(a_reply_waits_for_the_servers_for_one_second),
        TEST(an_automatic_deregistration_spares_a_later_registration),
        TEST(a_rejection_restores_the_previous_definition),
        TEST(a_later_rejection_is_retried_with_backoff_and_for_new_tokens),
        TEST(a_status_does_not_wait_for_a_disk_that_hangs),
        TEST(commands_for_other_nodes_and_tables_are_refused),
        TEST(the_local_state_has_a_limit),
        TEST(an_instance_returns_after_the_catalog_api_has_deleted_it),
        TEST(an_instance_keeps_its_maintenance_if_its_deregistration_is_not_applied),
        TEST(retained_maintenance_cannot_be_removed),
        TEST(a_full_disk_separates_a_deregistration_from_a_registration),
        TEST(a_deregistered_definition_is_kept_for_a_day),
        TEST(an_outage_does_not_shorten_the_undo_period),
        TEST(retained_definitions_have_a_limit),
        TEST(a_change_costs_the_same_with_many_entries),
        TEST(damage_is_detected_and_an_interrupted_write_is_ignored)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
