/* registry/: what goes with a session besides its locks: prepared queries that are bound to it, and
 * checks that mirror it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/convert/old_files.h"
#include "registry/prepared/prepared.h"
#include "registry/storage/tables.h"
#include "tests/support/store.h"

#define ID_A "0a1b2c3d-0000-4000-8000-00000000000a"
#define ID_B "0a1b2c3d-0000-4000-8000-00000000000b"
#define QUERY_1 "11111111-1111-4111-8111-111111111111"
#define QUERY_2 "22222222-2222-4222-8222-222222222222"
#define QUERY_3 "33333333-3333-4333-8333-333333333333"

static struct test_store S;

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    (void)test_node(&S, "n1", "10.0.0.1");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

/* A session on n1; with @check (may be NULL) of a service linked to it. */
static void create(const char *id, const char *name, const char *check)
{
    struct buf cmd = BUF_INIT;
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    if (check != NULL) {
        reg_list_add(&lb, slice_str(check));
        reg_list_add(&lb, slice_str(""));
    }
    reg_command_session(&cmd, &(struct reg_session_op){.verb = REG_SESSION_CREATE,
                                                       .session = {
                                                           .id = slice_str(id),
                                                           .name = slice_str(name),
                                                           .node = SLICE_LIT("n1"),
                                                           .service_checks = reg_list_end(&lb),
                                                       }});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&list);
    buf_fini(&cmd);
}

static void destroy(const char *id)
{
    struct buf cmd = BUF_INIT;
    reg_command_session(
        &cmd, &(struct reg_session_op){.verb = REG_SESSION_DESTROY, .session.id = slice_str(id)});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static bool session_there(const char *id)
{
    struct reg_session s;
    reg_read_begin(S.rd);
    bool found = reg_session_find(S.rd, slice_str(id), &s);
    reg_read_end(S.rd);
    return found;
}

/* ---- prepared queries ---- */

static struct reg_result query(const char *id, const char *name, const char *session)
{
    struct buf cmd = BUF_INIT;
    reg_command_prepared(&cmd, &(struct reg_prepared_op){.verb = REG_PREPARED_CREATE,
                                                         .q = {.id = slice_str(id),
                                                               .name = slice_str(name),
                                                               .session = slice_str(session),
                                                               .service = SLICE_LIT("web")}});
    struct reg_result r = test_store_apply(&S, &cmd, 0);
    buf_fini(&cmd);
    return r;
}

static bool query_there(const char *id)
{
    struct reg_prepared q;
    reg_read_begin(S.rd);
    bool found = reg_prepared_find(S.rd, slice_str(id), &q);
    reg_read_end(S.rd);
    return found;
}

static uint64_t queries_index(void)
{
    reg_read_begin(S.rd);
    uint64_t index = reg_index(S.rd, REG_W_QUERIES, slice_str(""));
    reg_read_end(S.rd);
    return index;
}

static void queries_go_with_the_session_that_they_are_bound_to(void **state)
{
    (void)state;
    create(ID_A, "a", NULL);
    create(ID_B, "b", NULL);
    assert_int_equal(query(QUERY_1, "one", ID_A).status, 0);
    assert_int_equal(query(QUERY_2, "", "0A1B2C3D-0000-4000-8000-00000000000A").status, 0);
    assert_int_equal(query(QUERY_3, "three", ID_B).status, 0);
    uint64_t before = queries_index();
    destroy(ID_A);
    assert_false(query_there(QUERY_1));
    assert_false(query_there(QUERY_2));
    assert_true(query_there(QUERY_3));
    assert_true(queries_index() > before);
    assert_int_equal(query(QUERY_1, "one", ID_B).status, 0); /* the name is free again */
    (void)test_deregister(&S, "n1", NULL, NULL);
    assert_false(query_there(QUERY_1));
    assert_false(query_there(QUERY_3));
}

static void a_session_without_queries_leaves_their_index_alone(void **state)
{
    (void)state;
    create(ID_A, "a", NULL);
    assert_int_equal(query(QUERY_1, "one", "").status, 0);
    uint64_t before = queries_index();
    destroy(ID_A);
    assert_true(query_there(QUERY_1));
    assert_int_equal(queries_index(), before);
}

static void a_query_needs_a_session_that_lives(void **state)
{
    (void)state;
    struct reg_result r = query(QUERY_1, "one", ID_A);
    assert_int_not_equal(r.status, 0);
    assert_string_equal(r.text, "raft apply failed: invalid session \"" ID_A "\"");
    assert_false(query_there(QUERY_1));
}

/* ---- checks ---- */

/* A check of the type "session" on n1 that follows the session called @session. */
static void mirror(const char *id, const char *session)
{
    const struct reg_check c = {
        .check_id = slice_str(id),
        .status = SLICE_LIT("passing"),
        .type = SLICE_LIT("session"),
        .probe.target = slice_str(session),
    };
    struct buf cmd = BUF_INIT;
    reg_command_register(
        &cmd, &(struct reg_register){.node.name = SLICE_LIT("n1"), .checks = &c, .n_checks = 1});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void assert_check(const char *id, const char *status, const char *output)
{
    struct reg_check c;
    reg_read_begin(S.rd);
    assert_true(reg_check_find(S.rd, SLICE_LIT("n1"), slice_str(id), &c));
    assert_true(slice_is(c.status, status));
    assert_true(slice_is(c.output, output));
    reg_read_end(S.rd);
}

static void a_check_mirrors_the_session_that_it_names(void **state)
{
    (void)state;
    mirror("m", "lock");
    mirror("other", "another");
    create(ID_A, "lock", NULL);
    assert_check("m", "passing", "Session '" ID_A "' in force");
    assert_check("other", "passing", "");
    destroy(ID_A);
    assert_check("m", "critical", "Session '" ID_A "' is invalid");
    assert_check("other", "passing", "");
    create(ID_B, "lock", NULL);
    assert_check("m", "passing", "Session '" ID_B "' in force");
}

static void a_check_without_the_type_mirrors_nothing(void **state)
{
    (void)state;
    (void)test_service(&S, "n1", "web-1", "web", "", 80, NULL, "passing");
    create(ID_A, "", NULL);
    mirror("m", "");
    destroy(ID_A);
    assert_check("m", "passing", "");
}

/* An older version deletes checks and knows nothing of the index that leads to them. */
static void checks_that_an_older_version_deleted_mirror_nothing(void **state)
{
    (void)state;
    char path[128];
    struct tables *t;
    mirror("m", "lock");
    test_store_make_old(&S);
    (void)snprintf(path, sizeof path, "%s/live/data.mdb", S.dir);
    assert_int_equal(tables_open(&t, path, (uint64_t)1 << 30, 8, false, NULL), 0);
    struct tx *tx = tx_write_begin(t);
    tx_clear(tx, T_CHECKS);
    tx_write_commit(tx);
    tables_unref(t);
    assert_int_equal(old_files_adopt(S.dir, NULL), 0);
    test_store_reopened(&S);
    create(ID_A, "lock", NULL);
    assert_true(session_there(ID_A));
}

/* Each session is linked to the check that mirrors the one before. */
static void the_end_of_one_session_ends_a_chain_of_others(void **state)
{
    (void)state;
    enum { LINKS = 300 };
    char id[40];
    char name[16];
    char check[16];
    char before[16] = "";
    for (int i = 0; i < LINKS; i++) {
        (void)snprintf(id, sizeof id, "0a1b2c3d-0000-4000-8000-%012d", i);
        (void)snprintf(name, sizeof name, "s%d", i);
        (void)snprintf(check, sizeof check, "c%d", i);
        mirror(check, name);
        create(id, name, i == 0 ? NULL : before);
        (void)snprintf(before, sizeof before, "%s", check);
    }
    assert_true(session_there(id));
    destroy("0a1b2c3d-0000-4000-8000-000000000000");
    for (int i = 0; i < LINKS; i++) {
        (void)snprintf(id, sizeof id, "0a1b2c3d-0000-4000-8000-%012d", i);
        assert_false(session_there(id));
    }
}

static void a_session_that_is_linked_to_its_own_mirror_ends_once(void **state)
{
    (void)state;
    mirror("m", "self");
    create(ID_A, "self", "m");
    destroy(ID_A);
    assert_false(session_there(ID_A));
    assert_check("m", "critical", "Session '" ID_A "' is invalid");
}

/* Their checks are looked for once, else many of both would take for ever. */
static void sessions_that_end_together_are_told_together(void **state)
{
    (void)state;
    (void)test_service(&S, "n1", "web-1", "web", "", 80, NULL, "passing");
    mirror("m", "lock");
    create(ID_A, "lock", "service:web-1");
    create(ID_B, "lock", "service:web-1");
    assert_int_equal(query(QUERY_1, "one", ID_A).status, 0);
    assert_int_equal(query(QUERY_2, "two", ID_B).status, 0);
    (void)test_service(&S, "n1", "web-1", "web", "", 80, NULL, "critical");
    assert_false(session_there(ID_A));
    assert_false(session_there(ID_B));
    assert_check("m", "critical", "Session '" ID_A "' is invalid");
    assert_false(query_there(QUERY_1));
    assert_false(query_there(QUERY_2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
        TEST(queries_go_with_the_session_that_they_are_bound_to),
        TEST(a_session_without_queries_leaves_their_index_alone),
        TEST(a_query_needs_a_session_that_lives),
        TEST(a_check_mirrors_the_session_that_it_names),
        TEST(a_check_without_the_type_mirrors_nothing),
        TEST(checks_that_an_older_version_deleted_mirror_nothing),
        TEST(the_end_of_one_session_ends_a_chain_of_others),
        TEST(a_session_that_is_linked_to_its_own_mirror_ends_once),
        TEST(sessions_that_end_together_are_told_together),
#undef TEST
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
