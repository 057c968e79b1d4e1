/* api/: a prepared query near to where the client is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/catalog/coord.h"
#include "registry/prepared/prepared.h"
#include "tests/support/api.h"

#define QUERY "11111111-1111-4111-8111-111111111111"

static struct test_api t;

/* The node @name at @address and, on a line, at @place, with an instance of web. */
static void add_node(const char *name, const char *address, double place)
{
    struct buf cmd = BUF_INIT;
    struct reg_coord c;
    (void)test_node(&t.store, name, address);
    (void)test_service(&t.store, name, "web", "web", "", 80, NULL, "passing");
    reg_coord_origin(&c);
    c.node = slice_str(name);
    c.vec[0] = place;
    reg_command_coord(&cmd, &c);
    assert_int_equal(test_store_apply(&t.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static int setup(void **state)
{
    (void)state;
    struct buf cmd = BUF_INIT;
    test_api_init(&t);
    t.known_leader = true;
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    add_node("far", "10.0.0.1", 9.0);
    add_node("here", "127.0.0.1", 1.0);
    add_node("next", "10.0.0.2", 2.0);
    reg_command_prepared(&cmd, &(struct reg_prepared_op){.verb = REG_PREPARED_CREATE,
                                                         .q = {.id = SLICE_LIT(QUERY),
                                                               .name = SLICE_LIT("q"),
                                                               .service = SLICE_LIT("web")}});
    assert_int_equal(test_store_apply(&t.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_api_stop(&t);
    return 0;
}

/* The nodes of the answer to @line, in its order, are @expected: "a b c". */
static void expect(const char *line, const char *expected)
{
    struct test_client c = {.fd = -1};
    struct buf found = BUF_INIT;
    test_client_open(&t, &c);
    const char *at = test_client_ask(&t, &c, line);
    static const char key[] = "\"Node\":{\"ID\":\"\",\"Node\":\"";
    while ((at = strstr(at, key)) != NULL) {
        at += sizeof key - 1;
        if (found.len > 0) {
            buf_add_char(&found, ' ');
        }
        buf_add(&found, at, strcspn(at, "\""));
    }
    buf_add_char(&found, '\0');
    assert_string_equal(found.p, expected);
    test_client_close(&c, true);
    buf_fini(&found);
}

static void near_ip_is_the_node_at_the_connections_address(void **state)
{
    (void)state;
    for (int i = 0; i < 5; i++) { /* without it they are shuffled each time */
        expect("GET /v1/query/q/execute?near=_ip", "here next far");
    }
}

static void the_first_address_that_was_forwarded_comes_before(void **state)
{
    (void)state;
    static const char execute[] = "GET /v1/query/q/execute?near=_ip";
    char line[200];
    static const struct {
        const char *forwarded;
        const char *order;
    } rows[] = {
        {"10.0.0.1", "far next here"},
        {"10.0.0.1, 127.0.0.1", "far next here"},
        {"10.0.0.2 , 10.0.0.1", "next here far"},
        {"unknown, 10.0.0.1", "here next far"},
        {"", "here next far"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        /* X-Rest takes what the client puts behind the line. */
        (void)snprintf(line, sizeof line, "%s HTTP/1.1\r\nX-Forwarded-For: %s\r\nX-Rest:", execute,
                       rows[i].forwarded);
        expect(line, rows[i].order);
    }
}

static void a_named_node_is_near_too(void **state)
{
    (void)state;
    expect("GET /v1/query/q/execute?near=far", "far next here");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
        TEST(near_ip_is_the_node_at_the_connections_address),
        TEST(the_first_address_that_was_forwarded_comes_before),
        TEST(a_named_node_is_near_too),
#undef TEST
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
