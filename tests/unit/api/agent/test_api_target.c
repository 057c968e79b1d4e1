/* The attempts of the agent's writes. The test's proposer rejects commands as if their target had
 * changed since the lookup. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "base/log/log.h"
#include "tests/support/api.h"

static struct test_api api;
static struct test_client client;

static struct rejections {
    unsigned remaining;
    int status;         /* of a rejected command; with 0, it has found nothing */
    void (*then)(void); /* optional: runs after each rejection */
    unsigned proposals;
} rejections;

static int propose(struct reg_proposer *self, struct reg_proposal *proposal)
{
    (void)self;
    rejections.proposals++;
    if (rejections.remaining == 0) {
        return test_api_propose(&api.proposer, proposal);
    }
    rejections.remaining--;
    if (rejections.then != NULL) {
        rejections.then();
    }
    proposal->status = 0;
    proposal->result = (struct reg_result){.status = rejections.status};
    assert_true(queue_push_reply(proposal->reply.to, &proposal->reply.link));
    return 0;
}

static int start_server(void **state)
{
    (void)state;
    static struct reg_proposer proposer = {.propose = propose};
    log_set_level(LOG_LEVEL_ERROR);
    rejections = (struct rejections){0};
    test_api_init(&api);
    api.server.proposer = &proposer;
    api.server.cluster_owned = true;
    api.open[0] = true;
    test_api_start(&api);
    const struct reg_register command = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = SLICE_LIT("one"), .address = SLICE_LIT("192.0.2.1")},
        .service = {
            .id = SLICE_LIT("consul"), .name = SLICE_LIT("consul"), .origin = REG_ORIGIN_SYSTEM}};
    struct buf encoded = BUF_INIT;
    reg_command_register(&encoded, &command);
    assert_int_equal(test_store_apply(&api.store, &encoded, 0).status, 0);
    buf_fini(&encoded);
    test_client_open(&api, &client);
    return 0;
}

static int stop_server(void **state)
{
    (void)state;
    test_client_close(&client, false);
    test_api_stop(&api);
    return 0;
}

/* Registers "web" with the check "ttl" from and for @address, and returns the status. */
static int register_web(const char *address)
{
    char body[128];
    char rest[256];
    (void)snprintf(
        body, sizeof body,
        "{\"Name\":\"web\",\"Address\":\"%s\",\"Check\":{\"CheckID\":\"ttl\",\"TTL\":\"1h\"}}",
        address);
    /* The line ending that test_client_ask() appends is part of the body. */
    (void)snprintf(rest, sizeof rest, "X-Forwarded-For: %s\r\nContent-Length: %zu\r\n\r\n%s",
                   address, strlen(body) + 2, body);
    client.headers = rest;
    (void)test_client_ask(&api, &client, "PUT /v1/agent/service/register");
    client.headers = NULL;
    return client.status;
}

static void deregister_first_web(void)
{
    assert_int_equal(test_deregister(&api.store, "one", "web", "").status, 0);
}

static void a_retry_starts_from_the_ids_of_the_request(void **state)
{
    (void)state;
    assert_int_equal(register_web("10.1.0.1"), 200);
    /* The first attempt adds a suffix to both IDs. The second one does not need it. */
    rejections =
        (struct rejections){.remaining = 1, .status = E_BUSY, .then = deregister_first_web};
    assert_int_equal(register_web("10.1.0.2"), 200);
    assert_int_equal(rejections.proposals, 2);
    const char *checks = test_client_ask(&api, &client, "GET /v1/agent/checks");
    assert_non_null(strstr(checks, "\"CheckID\":\"ttl\""));
    assert_non_null(strstr(checks, "\"ServiceID\":\"web\""));
}

static void the_attempts_of_a_request_are_limited(void **state)
{
    (void)state;
    assert_int_equal(register_web("10.1.0.1"), 200);
    rejections = (struct rejections){.remaining = 100};
    (void)test_client_ask(&api, &client, "PUT /v1/agent/service/deregister/web");
    assert_int_equal(client.status, 200);
    assert_int_equal(rejections.proposals, 9);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_retry_starts_from_the_ids_of_the_request, start_server,
                                        stop_server),
        cmocka_unit_test_setup_teardown(the_attempts_of_a_request_are_limited, start_server,
                                        stop_server),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
