/* The table of routes: what is in it follows from the instances and keys that there are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "registry/batch.h"
#include "registry/convert/old_files.h"
#include "registry/core/state.h"
#include "registry/machine/machine.h"
#include "registry/routes/route.h"
#include "tests/support/store.h"

static struct test_store S;

static int open_it(void **state)
{
    (void)state;
    test_store_open(&S);
    test_node(&S, "n1", "10.0.0.1");
    test_node(&S, "n2", "10.0.0.2");
    return 0;
}

static int close_it(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

static struct reg_list pairs(struct buf *b, const char *const *items)
{
    struct reg_list_builder lb;
    reg_list_begin(&lb, b);
    for (; *items != NULL; items++) {
        reg_list_add(&lb, slice_str(*items));
    }
    return reg_list_end(&lb);
}

/* An instance of "web" with this Meta: key, value, ..., NULL; and a check of @status. */
static void web(const char *node, const char *id, const char *status, const char *const *meta)
{
    struct buf cmd = BUF_INIT;
    struct buf m = BUF_INIT;
    char check_id[64];
    (void)snprintf(check_id, sizeof check_id, "service:%s", id);
    struct reg_check check = {
        .check_id = slice_str(check_id), .status = slice_str(status), .service_id = slice_str(id)};
    struct reg_register c = {.flags = REG_REG_SERVICE, .checks = &check, .n_checks = 1};
    c.node.name = slice_str(node);
    c.service.id = slice_str(id);
    c.service.name = SLICE_LIT("Web");
    c.service.meta = pairs(&m, meta);
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
    buf_fini(&m);
}

#define META(...) ((const char *const[]){__VA_ARGS__, NULL})

static void drop_key(const char *key)
{
    struct buf cmd = BUF_INIT;
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_DELETE, .key = slice_str(key)});
    test_store_apply(&S, &cmd, 0);
    buf_fini(&cmd);
}

/* "id path xINSTANCES, ..." */
static void assert_routes(const char *expected)
{
    struct buf b = BUF_INIT;
    struct reg_iter it;
    struct reg_route r;
    reg_read_begin(S.rd);
    reg_routes(S.rd, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &r)) {
        buf_printf(&b, "%s%.*s %.*s x%u", b.len > 0 ? ", " : "", (int)r.id.len, r.id.p,
                   (int)r.path.len, r.path.p, r.instances);
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    buf_add_char(&b, '\0');
    assert_string_equal(b.p, expected);
    buf_fini(&b);
}

static uint64_t index_of(enum reg_watch_kind kind, const char *name)
{
    reg_read_begin(S.rd);
    uint64_t index = reg_index(S.rd, kind, slice_str(name));
    reg_read_end(S.rd);
    return index;
}

static struct reg_route find(const char *service, const char *id)
{
    struct reg_route r;
    reg_read_begin(S.rd);
    assert_true(reg_route_find(S.rd, slice_str(service), slice_str(id), &r));
    reg_read_end(S.rd); /* only numbers are looked at */
    return r;
}

/* ---- instances ---- */

static void pass_hours(unsigned hours)
{
    struct buf cmd = BUF_INIT;
    for (unsigned i = 0; i < 4 * hours; i++) {
        reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_DELETE, .key = SLICE_LIT("none")});
        (void)test_store_apply_after(&S, &cmd, 0, INT64_C(900) * 1000000000);
    }
    buf_fini(&cmd);
}

static void a_route_outlives_its_last_instance_for_72_hours(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/x"));
    web("n2", "b", "passing", META("route-x", "/x"));
    assert_routes("x /x x2");
    test_deregister(&S, "n1", "a", "");
    assert_routes("x /x x1");
    const uint64_t since = find("web", "x").claim.since[CLAIM_REQUESTS];
    test_deregister(&S, "n2", "", "");
    pass_hours(71);
    assert_routes("x /x x0");

    web("n1", "a", "passing", META("route-renamed", "/x"));
    assert_true(since > 0 && find("web", "renamed").claim.since[CLAIM_REQUESTS] == since);
    test_deregister(&S, "n1", "a", "");
    pass_hours(71);
    test_put(&S, "routes/web/pin", "/pin"); /* another merge does not extend the period */
    assert_routes("pin /pin x0, renamed /x x0");
    pass_hours(2);
    assert_routes("pin /pin x0");
}

static void only_what_gateways_must_know_moves_the_index(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/x"));
    uint64_t index = index_of(REG_W_ROUTES, "");
    uint64_t use = index_of(REG_W_ROUTE_USE, "");
    assert_int_equal(index_of(REG_W_SERVICE_ROUTES, "web"), index);

    web("n1", "a", "critical", META("route-x", "/x")); /* a flap */
    web("n1", "a", "passing", META("route-x", "/x"));
    web("n1", "a", "passing", META("route-x", "/x", "version", "2"));
    assert_int_equal(index_of(REG_W_ROUTE_USE, ""), use);

    web("n2", "b", "passing", META("route-x", "/x", "routes-rev", "0"));
    assert_int_equal(index_of(REG_W_ROUTES, ""), index);
    assert_true(index_of(REG_W_ROUTE_USE, "") > use);

    test_service(&S, "n1", "other", "other", "", 1, "v1", "passing");
    assert_int_equal(index_of(REG_W_ROUTES, ""), index);

    web("n1", "a", "passing", META("route-x", "/x auth=required", "routes-rev", "1"));
    assert_true(index_of(REG_W_ROUTES, "") > index);
    assert_int_equal(find("WEB", "x").modify_index, index_of(REG_W_ROUTES, ""));
    assert_int_equal(find("web", "x").create_index, index);
}

static void the_highest_revision_wins_in_a_rolling_deploy(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/old", "route-y", "/y", "routes-rev", "1"));
    web("n2", "b", "passing", META("route-x", "/new", "routes-rev", "2"));
    assert_routes("x /new x2, y /y x1");
    web("n1", "c", "passing", META("route-x", "/old", "routes-rev", "1")); /* late, and old */
    assert_routes("x /new x3, y /y x1");
    test_deregister(&S, "n2", "b", ""); /* rolled back */
    assert_routes("x /old x2, y /y x1");
}

static void without_a_revision_the_youngest_instance_is_believed(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/old"));
    web("n1", "b", "passing", META("route-x", "/new"));
    assert_routes("x /new x2");
    web("n1", "a", "passing", META("route-x", "/old", "touched", "1"));
    assert_routes("x /new x2");
}

static void routes_of_a_record_come_with_the_body_too(void **state)
{
    struct buf cmd = BUF_INIT;
    (void)state;
    struct reg_register c = {.flags = REG_REG_SERVICE, .node.name = SLICE_LIT("n1")};
    c.service.id = c.service.name = SLICE_LIT("web");
    c.service.routes = SLICE_LIT("[{\"ID\":\"b\",\"Path\":\"/b\"}]");
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    assert_routes("b /b x1");
    c.service.routes = slice_of(NULL, 0);
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    assert_routes("");
    buf_fini(&cmd);
}

static void commands_of_one_entry_are_merged_once_and_together(void **state)
{
    (void)state;
    struct buf entry = BUF_INIT;
    unsigned n;
    reg_batch_begin(&entry, 0);
    reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET,
                                               .key = SLICE_LIT("routes/web/a"),
                                               .value = SLICE_LIT("/a")});
    reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET,
                                               .key = SLICE_LIT("routes/web/b"),
                                               .value = SLICE_LIT("/b")});
    reg_command_kv(&entry,
                   &(struct reg_kv_op){.verb = REG_KV_DELETE, .key = SLICE_LIT("routes/web/a")});
    reg_batch_end(&entry, 3);
    reg_apply(S.reg, ++S.raft_index, 1, buf_slice(&entry), NULL, 0, &n);
    reg_commit(S.reg);
    assert_routes("b /b x0");
    buf_fini(&entry);
}

/* ---- operators ---- */

static void a_key_pins_a_route_and_has_the_last_word(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/x", "routes-rev", "9"));
    test_put(&S, "routes/web/x", "{\"path\":\"/mine\"}");
    assert_routes("x /mine x1");
    assert_int_equal(find("web", "x").modify_index, index_of(REG_W_KEY, "routes/web/x"));
    test_deregister(&S, "n1", "a", "");
    assert_routes("x /mine x0");
    drop_key("routes/web/x");
    assert_routes("");
}

static void assert_errors(const char *expected)
{
    struct buf b = BUF_INIT;
    struct reg_iter it;
    struct reg_route_error e;
    reg_read_begin(S.rd);
    reg_route_errors(S.rd, &it);
    while (reg_route_errors_next(&it, &e)) {
        buf_printf(&b, "%s%.*s: %.*s: %.*s", b.len > 0 ? " | " : "", (int)e.service.len,
                   e.service.p, (int)e.where.len, e.where.p, (int)e.text.len, e.text.p);
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    buf_add_char(&b, '\0');
    assert_string_equal(b.p, expected);
    buf_fini(&b);
}

static void a_bad_line_is_listed_while_it_is_there(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "GET x", "route-y", "/y"));
    assert_routes("y /y x1");
    assert_errors("web: instance a, Meta route-x: path must begin with '/'");
    test_put(&S, "routes/Web/z", "/z");
    test_put(&S, "routes/web/z", "{");
    assert_errors(
        ": routes/Web/z: a key must be routes/<service in lower case>/<id> | "
        "web: instance a, Meta route-x: path must begin with '/' | "
        "web: KV routes/web/z: malformed JSON");
    drop_key("routes/Web/z");
    drop_key("routes/web/z");
    web("n1", "a", "passing", META("route-y", "/y"));
    assert_errors("");
}

static void a_service_has_at_most_a_thousand_routes(void **state)
{
    (void)state;
    struct buf text = BUF_INIT;
    for (int i = 0; i < 999; i++) {
        buf_printf(&text, "/%d;", i);
    }
    buf_add_char(&text, '\0');
    test_put(&S, "routes/web/a", text.p);
    assert_errors("");
    test_put(&S, "routes/web/b", "/b1; /b2");
    assert_errors("web: all instances: more than 1000 routes: the last by id are left out");
    drop_key("routes/web/a");
    assert_routes("b /b1 x0, b.2 /b2 x0");
    buf_fini(&text);
}

/* All of it is read again at each change of the service. */
static void of_what_is_published_only_so_much_is_read(void **state)
{
    (void)state;
    static char text[300 * 1024];
    char path[16];
    memset(text, ' ', sizeof text - 1);
    for (int i = 0; i < 6; i++) {
        (void)snprintf(path, sizeof path, "/%d", i);
        memcpy(text, path, 2);
        web("n1", path, "passing", META("route-x", path, "route-y", text));
    }
    assert_errors("web: all instances: more than 1 MiB is published: the rest is left out");
    test_put(&S, "routes/web/z", "/z"); /* the operator's word counts all the same */
    assert_routes("x /3 x4, y /3 x4, z /z x0");
}

/* ---- deletions ---- */

static void assert_gone(uint64_t since, const char *expected)
{
    struct buf b = BUF_INIT;
    struct reg_iter it;
    struct reg_route_gone g;
    reg_read_begin(S.rd);
    reg_routes_gone(S.rd, &it);
    while (reg_routes_gone_next(&it, &g)) {
        if (g.index > since && g.service.len > 0) {
            buf_printf(&b, "%.*s/%.*s ", (int)g.service.len, g.service.p, (int)g.id.len, g.id.p);
        }
    }
    reg_iter_end(&it);
    reg_read_end(S.rd);
    buf_add_char(&b, '\0');
    assert_string_equal(b.p, expected);
    buf_fini(&b);
}

static uint64_t forgotten(void)
{
    reg_read_begin(S.rd);
    uint64_t index = reg_routes_forgotten(S.rd);
    reg_read_end(S.rd);
    return index;
}

static void deletions_are_remembered_for_a_while(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/x", "route-y", "/y"));
    uint64_t before = index_of(REG_W_ROUTES, "");
    web("n1", "a", "passing", META("route-y", "/y"));
    assert_gone(before, "Web/x ");
    assert_gone(index_of(REG_W_ROUTES, ""), "");
    assert_true(forgotten() < before);
    struct buf text = BUF_INIT;
    for (int i = 0; i < 1000; i++) {
        buf_printf(&text, "/%d;", i);
    }
    buf_add_char(&text, '\0');
    for (int i = 0; i < 5; i++) {
        test_put(&S, "routes/web/a", text.p);
        drop_key("routes/web/a");
    }
    assert_true(forgotten() > before);
    assert_true(forgotten() < index_of(REG_W_ROUTES, ""));
    buf_fini(&text);
}

/* ---- made anew ---- */

static void a_file_that_never_had_routes_gets_them_when_it_is_opened(void **state)
{
    (void)state;
    web("n1", "a", "passing", META("route-x", "/x", "route-y", "GET y"));
    test_put(&S, "routes/api/z", "/z");
    test_put(&S, "routes/api", "/z");
    struct tx *tx = tx_write_begin(S.reg->tables);
    tx_clear(tx, T_ROUTES);
    tx_clear(tx, T_ROUTE_ERRORS);
    tx_clear(tx, T_ROUTE_TOMBS);
    tx_write_commit(tx);
    assert_routes("");
    test_store_make_old(&S);
    assert_int_equal(old_files_adopt(S.dir, NULL), 0);
    test_store_reopened(&S);
    assert_routes("z /z x0, x /x x1");
    assert_errors(
        ": routes/api: a key must be routes/<service in lower case>/<id> | "
        "web: instance a, Meta route-y: path must begin with '/'");
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, open_it, close_it)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_route_outlives_its_last_instance_for_72_hours),
        TEST(only_what_gateways_must_know_moves_the_index),
        TEST(the_highest_revision_wins_in_a_rolling_deploy),
        TEST(without_a_revision_the_youngest_instance_is_believed),
        TEST(routes_of_a_record_come_with_the_body_too),
        TEST(commands_of_one_entry_are_merged_once_and_together),
        TEST(a_key_pins_a_route_and_has_the_last_word),
        TEST(a_bad_line_is_listed_while_it_is_there),
        TEST(a_service_has_at_most_a_thousand_routes),
        TEST(of_what_is_published_only_so_much_is_read),
        TEST(deletions_are_remembered_for_a_while),
        TEST(a_file_that_never_had_routes_gets_them_when_it_is_opened),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
