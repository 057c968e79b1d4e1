/* A client agent forwards a lookup whose service leaves the cache after the lookup was admitted.
 *
 * Linker wraps replace the test for a cached service and the forwarding to a server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "api/http/request/request.h"
#include "registry/client_agent.h"
#include "tests/support/api.h"

#define LOOKUP "GET /v1/health/service/web"
#define FORWARDED "forwarded to a server"

static struct test_api api;
static struct test_client client;
static pthread_t loop_thread;
static bool evicted;

/* NOLINTBEGIN(clang-diagnostic-reserved-identifier) */
bool __wrap_reg_cache_contains(struct reg_reader *rd, enum reg_cache_kind kind, struct slice name);
bool __wrap_forward_start(struct request *request);
/* NOLINTEND(clang-diagnostic-reserved-identifier) */

/* The thread of a long read always finds that the service has been evicted. */
bool __wrap_reg_cache_contains(struct reg_reader *rd, enum reg_cache_kind kind, struct slice name)
{
    (void)rd;
    (void)kind;
    (void)name;
    return pthread_equal(pthread_self(), loop_thread) && !evicted;
}

bool __wrap_forward_start(struct request *request)
{
    request_respond(request, response_text(200, FORWARDED));
    return false;
}

static void ignore_use(struct reg_cache_port *self, uint64_t key)
{
    (void)self;
    (void)key;
}

static struct reg_client_status report_connected(struct reg_client *self)
{
    (void)self;
    return (struct reg_client_status){.connected = true, .generation = 1};
}

static bool never_notify(struct reg_client *self, struct reg_reply *notice, bool enable)
{
    (void)self;
    (void)notice;
    return !enable;
}

static int setup(void **state)
{
    static struct reg_cache_port cache = {.used = ignore_use};
    static struct reg_client connection = {
        .cache = &cache, .status = report_connected, .notify = never_notify};
    (void)state;
    loop_thread = pthread_self();
    evicted = false;
    test_api_init(&api);
    api.server.client = &connection;
    test_api_start(&api);
    test_client_open(&api, &client);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_client_close(&client, false);
    test_api_stop(&api);
    return 0;
}

/* Returns the response body of a lookup. @evict removes the service at the read barrier. */
static const char *look_up(bool evict)
{
    unsigned turns = 0;
    test_client_send(&client, LOOKUP);
    while (api.n_questions == 0) {
        test_api_turn(&api, &turns);
    }
    evicted = evict;
    test_api_answer(&api, 0);
    test_client_wait(&api, &client);
    return client.body.p;
}

static void an_eviction_at_the_read_barrier_forwards_the_lookup(void **state)
{
    (void)state;
    assert_string_equal(look_up(false), "[]");
    assert_string_equal(look_up(true), FORWARDED);
}

static void an_eviction_before_a_long_read_forwards_the_lookup(void **state)
{
    static char tag[32 * 1024];
    (void)state;
    memset(tag, 'x', sizeof tag - 1);
    assert_int_equal(test_node(&api.store, "node", "10.0.0.2").status, 0);
    for (unsigned i = 0; i <= ANSWER_LOOP_MAX / sizeof tag; i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "web-%u", i);
        assert_int_equal(test_service(&api.store, "node", id, "web", "", 80, tag, NULL).status, 0);
    }
    assert_string_equal(look_up(false), FORWARDED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(an_eviction_at_the_read_barrier_forwards_the_lookup, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_eviction_before_a_long_read_forwards_the_lookup, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
