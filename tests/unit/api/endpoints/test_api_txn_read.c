/* api/: transactions that only read are answered like reads: no write, as fresh as the request asks
 * for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <sys/socket.h>

#include "tests/support/api.h"

#define GET_A "[{\"KV\":{\"Verb\":\"get\",\"Key\":\"a\"}}]"
#define GET_B "[{\"KV\":{\"Verb\":\"get\",\"Key\":\"b\"}}]"
#define SET_B "[{\"KV\":{\"Verb\":\"set\",\"Key\":\"b\",\"Value\":\"\"}}]"

static struct test_api t;
static unsigned n_proposed;

static int propose(struct reg_proposer *proposer, struct reg_proposal *p)
{
    n_proposed++;
    return test_api_propose(proposer, p);
}

static int start(void **state)
{
    (void)state;
    test_api_init(&t);
    t.known_leader = true;
    t.last_contact_ms = 7;
    test_api_start(&t);
    t.proposer.propose = propose;
    n_proposed = 0;
    (void)test_put(&t.store, "a", "1");
    return 0;
}

static int stop(void **state)
{
    (void)state;
    test_api_stop(&t);
    return 0;
}

static void send_txn(struct test_client *c, const char *query, const char *body)
{
    char text[512];
    int n = snprintf(text, sizeof text,
                     "PUT /v1/txn%s HTTP/1.1\r\nHost: a\r\nContent-Length: %zu\r\n\r\n%s", query,
                     strlen(body), body);
    assert_int_equal(send(c->fd, text, (size_t)n, 0), n);
}

/* The question that the read barrier gets is answered well. */
static void pass_barrier(bool consistent)
{
    unsigned turns = 0;
    while (t.n_questions == 0) {
        test_api_turn(&t, &turns);
    }
    assert_int_equal(t.questions[0]->consistent, consistent);
    test_api_answer(&t, 0);
}

static void a_read_asks_for_what_it_needs_and_writes_nothing(void **state)
{
    static const struct {
        const char *query;
        bool asks, consistent;
        const char *contact; /* in milliseconds */
    } rows[] = {
        {"", true, false, "0"},
        {"?consistent", true, true, "0"},
        {"?stale", false, false, "7"},
        {"?stale&max_stale=5ms", true, false, "0"}, /* heard of too long ago */
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_client c;
        char value[128];
        test_client_open(&t, &c);
        send_txn(&c, rows[i].query, GET_A);
        if (rows[i].asks) {
            pass_barrier(rows[i].consistent);
        }
        test_client_wait(&t, &c);
        assert_int_equal(c.status, 200);
        assert_non_null(strstr(c.body.p, "\"Value\":\"MQ==\""));
        assert_non_null(strstr(c.body.p, "\"KnownLeader\":true"));
        assert_string_equal(test_client_header(&c, "X-Consul-Knownleader", value), "true");
        assert_string_equal(test_client_header(&c, "X-Consul-Lastcontact", value), rows[i].contact);
        assert_string_equal(test_client_header(&c, "X-Consul-Index", value), "");
        test_client_close(&c, false);
    }
    assert_int_equal(n_proposed, 0);
}

static void one_that_fails_is_a_conflict(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    send_txn(&c, "?stale", GET_B);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 409);
    assert_non_null(strstr(c.body.p, "\"What\":\"key \\\"b\\\" doesn't exist\""));
    send_txn(&c, "?stale&consistent", GET_A);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 400);
    assert_int_equal(n_proposed, 0);
    test_client_close(&c, false);
}

static void a_write_goes_through_the_log_whatever_is_asked_for(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    send_txn(&c, "?stale", SET_B);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 200);
    assert_int_equal(n_proposed, 1);
    test_client_close(&c, false);
}

/* As a leader may that means ill. */
static int propose_nonsense(struct reg_proposer *proposer, struct reg_proposal *p)
{
    (void)proposer;
    p->result = (struct reg_result){.ok = n_proposed++ == 0, .payload = calloc(1, 9)};
    p->result.payload_len = 9;
    p->result.payload[1] = p->result.payload[4] = 99; /* a length beyond the end */
    (void)queue_push_reply(p->reply.to, &p->reply.link); /* it is open */
    return 0;
}

static void nonsense_of_another_server_is_passed_over(void **state)
{
    struct test_client c;
    (void)state;
    t.proposer.propose = propose_nonsense;
    test_client_open(&t, &c);
    send_txn(&c, "", SET_B);
    test_client_wait(&t, &c);
    assert_string_equal(c.body.p, "{\"Results\":[],\"Errors\":null}");
    send_txn(&c, "", SET_B);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 409);
    test_client_close(&c, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, start, stop)
        T(a_read_asks_for_what_it_needs_and_writes_nothing),
        T(one_that_fails_is_a_conflict),
        T(a_write_goes_through_the_log_whatever_is_asked_for),
        T(nonsense_of_another_server_is_passed_over),
#undef T
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
