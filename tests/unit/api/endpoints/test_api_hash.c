/* api/: waiting for an agent's service to have another content hash. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/support/api.h"

static struct test_api t;
static struct test_client c;
static struct test_client waiting;

static int setup(void **state)
{
    (void)state;
    test_api_init(&t);
    t.known_leader = true;
    test_api_start(&t);
    (void)test_node(&t.store, t.server.node, "127.0.0.1");
    test_client_open(&t, &c);
    test_client_open(&t, &waiting);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_client_close(&c, true);
    test_client_close(&waiting, true);
    test_api_stop(&t);
    return 0;
}

static void put_service(const char *id, int32_t port)
{
    struct buf cmd = BUF_INIT;
    reg_command_register(&cmd, &(struct reg_register){
                                   .flags = REG_REG_SERVICE,
                                   .node.name = slice_str(t.server.node),
                                   .service = {.id = slice_str(id),
                                               .name = slice_str(id),
                                               .port = port,
                                               .origin = REG_ORIGIN_AGENT},
                               });
    assert_int_equal(test_store_apply(&t.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static uint64_t parked(void)
{
    struct api_stats stats;
    api_loop_stats(t.loop, &stats);
    return stats.parked;
}

/* Ask with the hash of now, and turn the loop until the query is parked. */
static void begin_to_wait(char hash[128])
{
    char line[256];
    unsigned turns = 0;
    (void)test_client_ask(&t, &c, "GET /v1/agent/service/web");
    assert_int_equal(strlen(test_client_header(&c, "X-Consul-Contenthash", hash)), 16);
    (void)snprintf(line, sizeof line, "GET /v1/agent/service/web?hash=%s&wait=10m", hash);
    test_client_send(&waiting, line);
    while (parked() == 0) {
        test_api_turn(&t, &turns);
    }
}

static void only_another_content_wakes(void **state)
{
    (void)state;
    char before[128];
    char after[128];
    put_service("web", 1);
    begin_to_wait(before);
    put_service("other", 1);                                 /* touches the same watch key */
    (void)test_client_ask(&t, &c, "GET /v1/agent/services"); /* the loop has seen it */
    assert_int_equal(parked(), 1);
    put_service("web", 2);
    test_client_wait(&t, &waiting);
    assert_int_equal(waiting.status, 200);
    assert_non_null(strstr(waiting.body.p, "\"Port\":2"));
    assert_string_not_equal(test_client_header(&waiting, "X-Consul-Contenthash", after), before);
    assert_string_equal(test_client_header(&waiting, "X-Consul-Index", after), "");
}

static void the_end_of_the_service_wakes(void **state)
{
    (void)state;
    char hash[128];
    put_service("web", 1);
    begin_to_wait(hash);
    (void)test_deregister(&t.store, t.server.node, "web", NULL);
    test_client_wait(&t, &waiting);
    assert_int_equal(waiting.status, 404);
    assert_string_equal(waiting.body.p, "unknown service ID: web");
}

static void a_hash_that_is_none_or_another_does_not_wait(void **state)
{
    (void)state;
    static const char *const hashes[] = {"",
                                         "other",
                                         "0123456789abcdef",
                                         "0123456789ABCDEF",
                                         "0123456789abcdef0",
                                         "0000000000000000"};
    char line[256];
    put_service("web", 1);
    for (size_t i = 0; i < sizeof hashes / sizeof hashes[0]; i++) {
        (void)snprintf(line, sizeof line, "GET /v1/agent/service/web?hash=%s&wait=10m", hashes[i]);
        (void)test_client_ask(&t, &c, line);
        assert_int_equal(c.status, 200);
    }
    (void)test_client_ask(&t, &c, "GET /v1/agent/service/web?hash=x&wait=bad");
    assert_int_equal(c.status, 400);
}

/* An answer that was given when the time was up must not be taken for news by the next. */
static void who_asks_again_after_a_time_out_waits_again(void **state)
{
    (void)state;
    char hash[128];
    char line[256];
    unsigned turns = 0;
    put_service("web", 1);
    (void)test_client_ask(&t, &c, "GET /v1/agent/service/web");
    (void)test_client_header(&c, "X-Consul-Contenthash", hash);
    (void)snprintf(line, sizeof line, "GET /v1/agent/service/web?hash=%s&wait=1ms", hash);
    (void)test_client_ask(&t, &c, line);
    assert_int_equal(c.status, 200);
    (void)snprintf(line, sizeof line, "GET /v1/agent/service/web?hash=%s", hash);
    test_client_send(&waiting, line);
    while (parked() == 0) {
        test_api_turn(&t, &turns);
    }
    put_service("web", 3);
    test_client_wait(&t, &waiting);
    assert_non_null(strstr(waiting.body.p, "\"Port\":3"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
        TEST(only_another_content_wakes),
        TEST(the_end_of_the_service_wakes),
        TEST(a_hash_that_is_none_or_another_does_not_wait),
        TEST(who_asks_again_after_a_time_out_waits_again),
#undef TEST
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
