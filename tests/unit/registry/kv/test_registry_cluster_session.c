/* Tests how cluster-owned sessions are stored and how they move between servers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/catalog/owned.h"
#include "registry/cluster_session.h"
#include "tests/support/store.h"

enum { MANY = 1200, COMMANDS_MAX = 20 };

static struct test_store store;
static unsigned session_count;

static struct reg_result apply(struct buf *command)
{
    const struct reg_result result = test_store_apply(&store, command, 0);
    buf_fini(command);
    return result;
}

/* Registers the server whose node ID ends with @digit under @name. */
static struct reg_result register_server(const char *name, char digit, const char *health)
{
    char id[] = "00000000-0000-0000-0000-000000000000";
    id[sizeof id - 2] = digit;
    const struct reg_check check = {.check_id = SLICE_LIT("serfHealth"),
                                    .status = slice_str(health),
                                    .origin = REG_ORIGIN_SYSTEM};
    const struct reg_register registration = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.id = slice_str(id), .name = slice_str(name)},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
        .checks = &check,
        .n_checks = 1,
    };
    struct buf command = BUF_INIT;
    reg_command_register(&command, &registration);
    return apply(&command);
}

static struct reg_list list_of(struct buf *storage, const char *first, const char *second)
{
    struct reg_list_builder list;
    reg_list_begin(&list, storage);
    reg_list_add(&list, slice_str(first));
    if (second != NULL) {
        reg_list_add(&list, slice_str(second));
    }
    return reg_list_end(&list);
}

/* Creates @count sessions with the default check on @node. */
static void create_sessions(const char *node, unsigned count, bool cluster_owned)
{
    for (unsigned i = 0; i < count; i++) {
        char id[40];
        struct buf checks = BUF_INIT;
        struct buf storage = BUF_INIT;
        struct buf command = BUF_INIT;
        (void)snprintf(id, sizeof id, "00000000-0000-0000-0000-%012u", session_count++);
        struct reg_session_op op = {
            .verb = REG_SESSION_CREATE,
            .session = {.id = slice_str(id),
                        .node = slice_str(node),
                        .ttl_ns = 1,
                        .node_checks = list_of(&checks, "serfHealth", NULL)}};
        if (cluster_owned) {
            assert_int_equal(reg_session_make_cluster_owned(&op.session, &storage), 0);
        }
        reg_command_session(&command, &op);
        assert_int_equal(apply(&command).status, 0);
        buf_fini(&storage);
        buf_fini(&checks);
    }
}

static unsigned sessions_on(const char *node)
{
    struct reg_iter it;
    struct reg_session session;
    unsigned count = 0;
    reg_read_begin(store.rd);
    reg_node_sessions(store.rd, &it, slice_str(node));
    while (reg_sessions_next(&it, &session)) {
        assert_true(slice_is(session.node, node));
        count++;
    }
    reg_iter_end(&it);
    reg_read_end(store.rd);
    return count;
}

/* Applies one command that moves from "a" to "b" and "c". Returns true if more follow. */
static bool rehome(void)
{
    struct buf nodes = BUF_INIT;
    struct buf command = BUF_INIT;
    reg_command_rehome(
        &command, &(struct reg_rehome){.node = SLICE_LIT("a"), .to = list_of(&nodes, "b", "c")});
    buf_fini(&nodes);
    return apply(&command).ok;
}

static int setup(void **state)
{
    (void)state;
    store = (struct test_store){0};
    test_store_open(&store);
    return register_server("a", '1', "passing").status |
           register_server("b", '2', "passing").status |
           register_server("c", '3', "passing").status;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&store);
    return 0;
}

static void record_has_the_version_that_older_servers_read(void **state)
{
    (void)state;
    struct buf storage = BUF_INIT;
    struct buf record = BUF_INIT;
    struct reg_session session = {.node = SLICE_LIT("a")};
    assert_false(reg_session_is_cluster_owned(&session));
    assert_int_equal(reg_session_make_cluster_owned(&session, &storage), 0);
    reg_session_encode(&record, &session);
    assert_int_equal(record.p[0], 1);
    assert_int_equal(reg_session_decode(buf_slice(&record), &session), 0);
    assert_true(reg_session_is_movable(&session));
    assert_false(reg_session_shows_default_check(&session));
    buf_fini(&record);
    buf_fini(&storage);
}

static void critical_server_invalidates_only_other_sessions(void **state)
{
    (void)state;
    create_sessions("a", 2, true);
    create_sessions("a", MANY, false); /* enough to be deleted lazily */
    (void)register_server("a", '1', "critical");
    create_sessions("a", 1, true);
    assert_int_equal(sessions_on("a"), 3);
}

static void rehoming_moves_sessions_in_batches(void **state)
{
    (void)state;
    create_sessions("a", 2 * MANY, false); /* more than one batch examines */
    create_sessions("a", MANY, true);
    unsigned commands = 1;
    while (rehome()) {
        assert_true(commands++ < COMMANDS_MAX);
    }
    assert_true(commands > 2);
    assert_int_equal(sessions_on("a"), 2 * MANY);
    assert_int_equal(sessions_on("b") + sessions_on("c"), MANY);
    assert_in_range(sessions_on("b"), MANY / 3, 2 * MANY / 3);
}

static void deleting_the_node_moves_sessions_to_a_live_server(void **state)
{
    (void)state;
    create_sessions("a", MANY, true);
    create_sessions("a", 1, false);
    (void)register_server("b", '2', "critical");
    assert_int_equal(test_deregister(&store, "a", "", "").status, 0);
    assert_int_equal(sessions_on("c"), MANY);

    create_sessions("a", 1, true); /* the server still accepts requests */
    assert_int_equal(sessions_on("c"), MANY + 1);

    assert_int_equal(test_deregister(&store, "c", "", "").status, 0);
    assert_int_equal(sessions_on("b"), MANY + 1); /* a failed server is the last resort */
}

static void renaming_moves_sessions_in_batches(void **state)
{
    (void)state;
    create_sessions("a", MANY, true);
    create_sessions("a", 1, false);
    assert_false(register_server("abandoned", '1', "passing").ok);
    unsigned commands = 1;
    while (!register_server("new", '1', "passing").ok) {
        assert_true(commands++ < COMMANDS_MAX);
    }
    assert_int_equal(sessions_on("new"), MANY);
    assert_int_equal(sessions_on("a") + sessions_on("abandoned"), 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(record_has_the_version_that_older_servers_read),
        TEST(critical_server_invalidates_only_other_sessions),
        TEST(rehoming_moves_sessions_in_batches),
        TEST(deleting_the_node_moves_sessions_to_a_live_server),
        TEST(renaming_moves_sessions_in_batches),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
