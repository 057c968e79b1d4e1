/* registry/: what follows from rows that are left for later entries (gc_rows.h), and is not the
 * same at once: routes, and checks of type "session". test_registry_gc has all that is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "registry/core/state.h"
#include "registry/gc/gc_private.h"
#include "registry/kv/sessions.h"
#include "registry/machine/machine.h"
#include "registry/routes/route.h"
#include "tests/support/store.h"

static struct test_store S;

/* A store that leaves everything for later that it can. */
static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    S.reg->gc->inline_max_us = S.reg->gc->inline_rows_min = 0;
    S.reg->gc->step_us = 1;
    (void)test_node(&S, "n", "10.0.0.1");
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

static void apply(struct buf *cmd)
{
    assert_int_equal(test_store_apply(&S, cmd, 0).status, 0);
    buf_fini(cmd);
}

/* Entries as the leader makes them while nobody writes. */
static void sweep_out(void)
{
    struct buf cmd = BUF_INIT;
    for (unsigned i = 0; reg_gc_due(S.reg, &cmd); i++) {
        assert_true(i < 10000);
        (void)test_store_apply(&S, &cmd, 0);
    }
    buf_fini(&cmd);
}

/* ---- routes ---- */

/* The paths of all routes, as "/a /b ". */
static const char *paths(void)
{
    static char text[512];
    struct reg_iter it;
    struct reg_route r;
    size_t n = 0;
    text[0] = '\0';
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    reg_routes(S.rd, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &r)) {
        n += (size_t)snprintf(text + n, sizeof text - n, "%.*s ", (int)r.path.len, r.path.p);
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    return text;
}

static uint64_t routes_index(void)
{
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    const uint64_t index = reg_index(S.rd, REG_W_ROUTES, slice_of(NULL, 0));
    reg_read_end(S.rd);
    return index;
}

static void publish(const char *service, const char *path)
{
    struct buf cmd = BUF_INIT;
    struct buf list = BUF_INIT;
    struct reg_list_builder lb;
    reg_list_begin(&lb, &list);
    reg_list_add(&lb, SLICE_LIT("route-main"));
    reg_list_add(&lb, slice_str(path));
    reg_command_register(&cmd, &(struct reg_register){.flags = REG_REG_SERVICE,
                                                      .node = {.name = SLICE_LIT("n")},
                                                      .service = {.id = slice_str(service),
                                                                  .name = slice_str(service),
                                                                  .meta = reg_list_end(&lb)}});
    apply(&cmd);
    buf_fini(&list);
}

static void delete_tree(const char *prefix)
{
    struct buf cmd = BUF_INIT;
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE, .key = slice_str(prefix)});
    apply(&cmd);
}

static void a_route_goes_with_its_key_at_once(void **state)
{
    (void)state;
    (void)test_put(&S, "routes/api/main", "/api");
    (void)test_put(&S, "routes/web/main", "/web");
    (void)test_put(&S, "routes/web/other", "/other");
    assert_string_equal(paths(), "/api /web /other ");
    const uint64_t before = routes_index();
    delete_tree("routes/");
    assert_true(state_lags(&S.reg->state));
    assert_string_equal(paths(), "");
    assert_true(routes_index() > before);
    (void)test_put(&S, "routes/web/main", "/web");
    assert_string_equal(paths(), "/web ");
    sweep_out();
    assert_string_equal(paths(), "/web ");
}

/* What an instance publishes shows when the key that was above it is swept. */
static void a_service_has_its_own_route_again_when_the_key_is_swept(void **state)
{
    (void)state;
    publish("web", "/own");
    (void)test_put(&S, "routes/web/main", "/pinned");
    (void)test_put(&S, "routes/api/main", "/api");
    assert_string_equal(paths(), "/api /pinned ");
    delete_tree("routes/");
    sweep_out();
    assert_string_equal(paths(), "/own ");
    (void)test_deregister(&S, "n", "", "");
    assert_string_equal(paths(), "/own "); /* it outlives its last instance */
    sweep_out();
    assert_string_equal(paths(), "/own ");
}

/* ---- checks of type "session" ---- */

static void follow(const char *id, const char *session)
{
    struct buf cmd = BUF_INIT;
    const struct reg_check c = {.check_id = slice_str(id),
                                .name = slice_str(id),
                                .status = SLICE_LIT("passing"),
                                .type = SLICE_LIT("session"),
                                .probe = {.target = slice_str(session)}};
    reg_command_register(&cmd, &(struct reg_register){
                                   .node = {.name = SLICE_LIT("n")}, .checks = &c, .n_checks = 1});
    apply(&cmd);
}

static void begin(unsigned n, const char *name)
{
    struct buf cmd = BUF_INIT;
    char id[40];
    (void)snprintf(id, sizeof id, "%08u-0000-4000-8000-000000000000", n);
    reg_command_session(&cmd, &(struct reg_session_op){.verb = REG_SESSION_CREATE,
                                                       .session = {.id = slice_str(id),
                                                                   .name = slice_str(name),
                                                                   .node = SLICE_LIT("n")}});
    apply(&cmd);
}

static const char *status_of(const char *id)
{
    static char text[32];
    struct reg_check c;
    reg_reader_sync(S.rd);
    reg_read_begin(S.rd);
    assert_true(reg_check_find(S.rd, SLICE_LIT("n"), slice_str(id), &c));
    (void)snprintf(text, sizeof text, "%.*s", (int)c.status.len, c.status.p);
    reg_read_end(S.rd);
    return text;
}

/* All sessions of the node end, in one command, and lie in a grave. */
static void end_all(void)
{
    store_begin(S.reg);
    sessions_end_of_node(S.reg, SLICE_LIT("n"));
    sessions_settle(S.reg);
    reg_commit(S.reg);
    assert_true(state_lags(&S.reg->state));
}

static void a_check_turns_critical_with_the_session_that_it_follows(void **state)
{
    (void)state;
    follow("early", "leader");
    follow("again", "worker");
    begin(1, "leader");
    begin(2, "worker");
    begin(3, "other");
    follow("late", "other"); /* shows nothing of the session yet */
    assert_string_equal(status_of("early"), "passing");
    end_all();
    assert_string_equal(status_of("early"), "critical");
    assert_string_equal(status_of("again"), "critical");
    begin(4, "worker");
    assert_string_equal(status_of("again"), "passing");
    sweep_out();
    assert_string_equal(status_of("early"), "critical");
    assert_string_equal(status_of("late"), "critical");
    assert_string_equal(status_of("again"), "passing"); /* the new one lives */
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_route_goes_with_its_key_at_once),
        TEST(a_service_has_its_own_route_again_when_the_key_is_swept),
        TEST(a_check_turns_critical_with_the_session_that_it_follows),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
