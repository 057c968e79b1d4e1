/* The read barrier before reads: who waits there, who shares a question, what they are told. The
 * read barrier and the clock of the leader's last contact are the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <sys/resource.h>
#include <sys/socket.h>

#include "tests/support/api.h"

enum { DEFAULT, CONSISTENT };

static struct test_api t;

static int start(void **state)
{
    (void)state;
    test_api_init(&t);
    test_api_start(&t);
    test_put(&t.store, "a", "1");
    return 0;
}

static int stop(void **state)
{
    (void)state;
    test_api_stop(&t);
    return 0;
}

/* Turn until @n requests wait at the read barrier. */
static void wait_at_gate(unsigned n)
{
    unsigned turns = 0;
    while (t.loop->n_queued != n) {
        test_api_turn(&t, &turns);
    }
}

static void wait_parked(uint64_t n)
{
    struct api_stats s;
    unsigned turns = 0;
    for (api_loop_stats(t.loop, &s); s.parked != n; api_loop_stats(t.loop, &s)) {
        test_api_turn(&t, &turns);
    }
}

static void assert_header(const struct test_client *c, const char *name, const char *want)
{
    char value[128];
    assert_string_equal(test_client_header(c, name, value), want);
}

static void who_comes_while_a_question_is_under_way_shares_the_next(void **state)
{
    struct test_client c[4];
    (void)state;
    for (int i = 0; i < 4; i++) {
        test_client_open(&t, &c[i]);
    }
    test_client_send(&c[0], "GET /v1/kv/a?raw");
    wait_at_gate(1);
    for (int i = 1; i < 4; i++) {
        test_client_send(&c[i], "GET /v1/kv/a?raw");
    }
    wait_at_gate(4);
    assert_int_equal(t.n_asked, 1);
    test_put(&t.store, "a", "2");
    test_api_answer(&t, 0);
    test_client_wait(&t, &c[0]);
    assert_string_equal(c[0].body.p, "2"); /* it sees what came while it waited */
    assert_int_equal(t.loop->n_queued, 3);
    assert_int_equal(t.n_asked, 2);
    test_api_answer(&t, 0);
    for (int i = 1; i < 4; i++) {
        test_client_wait(&t, &c[i]);
        assert_int_equal(c[i].status, 200);
        assert_header(&c[i], "X-Consul-Knownleader", "true");
        assert_header(&c[i], "X-Consul-Lastcontact", "0");
    }
    assert_int_equal(t.n_asked, 2);
    for (int i = 0; i < 4; i++) {
        test_client_close(&c[i], false);
    }
}

static void the_levels_have_questions_of_their_own(void **state)
{
    struct test_client c[2];
    (void)state;
    test_client_open(&t, &c[0]);
    test_client_open(&t, &c[1]);
    test_client_send(&c[0], "GET /v1/catalog/nodes");
    wait_at_gate(1);
    assert_false(t.questions[0]->consistent);
    test_client_send(&c[1], "GET /v1/catalog/nodes?consistent");
    wait_at_gate(2);
    assert_int_equal(t.n_questions, 2);
    assert_true(t.questions[1]->consistent);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c[0]);
    assert_header(&c[0], "X-Consul-Effective-Consistency", "leader");
    assert_int_equal(t.loop->n_queued, 1);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c[1]);
    assert_header(&c[1], "X-Consul-Effective-Consistency", "consistent");
    test_client_close(&c[0], false);
    test_client_close(&c[1], false);
}

static void kept_answers_go_out_only_while_their_level_is_open(void **state)
{
    static const struct {
        const char *line;
        bool open[2]; /* default, consistent */
        bool waits;
    } rows[] = {
        {"GET /v1/kv/a?raw", {true, true}, false},
        {"GET /v1/kv/a?raw", {true, false}, false},
        {"GET /v1/kv/a?raw", {false, true}, true},
        {"GET /v1/kv/a?raw&leader", {false, false}, true},
        {"GET /v1/kv/a?raw&consistent", {true, true}, false},
        {"GET /v1/kv/a?raw&consistent", {true, false}, true},
        {"GET /v1/kv/a?raw&stale", {false, false}, false},
        {"GET /v1/agent/services", {false, false}, false},
    };
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        print_message("%s\n", rows[i].line);
        t.open[DEFAULT] = t.open[CONSISTENT] = true;
        (void)test_client_ask(&t, &c, rows[i].line); /* now it is kept */
        struct api_stats before;
        struct api_stats after;
        api_loop_stats(t.loop, &before);
        unsigned asked = t.n_asked;
        memcpy(t.open, rows[i].open, sizeof t.open);
        test_client_send(&c, rows[i].line);
        if (rows[i].waits) {
            wait_at_gate(1);
            test_api_answer(&t, 0);
        }
        test_client_wait(&t, &c);
        api_loop_stats(t.loop, &after);
        assert_int_equal(c.status, 200);
        assert_int_equal(t.n_asked, asked + (rows[i].waits ? 1 : 0));
        assert_true(after.cache_hits > before.cache_hits);
    }
    test_client_close(&c, false);
}

static void without_a_leader_they_are_told_so(void **state)
{
    static const struct {
        const char *line, *index;
        int refuse, status; /* of submit(), or of the answer */
        int want;
    } rows[] = {
        {"GET /v1/kv/a", "", 0, E_NOTLEADER, 500},
        {"GET /v1/catalog/nodes", "1", 0, E_NOTLEADER, 500},
        {"GET /v1/catalog/nodes?consistent", "1", 0, E_CANCELED, 500},
        {"GET /v1/catalog/nodes", "1", E_CANCELED, 0, 500},
        {"GET /v1/snapshot", "", 0, E_NOTLEADER, 500},
        {"GET /v1/operator/autopilot/configuration", "", 0, E_NOTLEADER, 500},
        {"PUT /v1/session/renew/00000000-0000-0000-0000-000000000000", "", 0, E_NOTLEADER, 500},
        {"GET /v1/catalog/nodes", "", E_FULL, 0, 503},
        {"GET /v1/snapshot", "", E_FULL, 0, 503},
    };
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        print_message("%s\n", rows[i].line);
        t.refuse = rows[i].refuse;
        test_client_send(&c, rows[i].line);
        if (rows[i].refuse == 0) {
            wait_at_gate(1);
            t.known_leader = false;
            test_api_answer(&t, rows[i].status);
        }
        test_client_wait(&t, &c);
        assert_int_equal(c.status, rows[i].want);
        assert_header(&c, "X-Consul-Index", rows[i].index);
        assert_header(&c, "X-Consul-Knownleader", rows[i].index[0] != '\0' ? "false" : "");
        assert_header(&c, "Retry-After", rows[i].want == 503 ? "1" : "");
        if (rows[i].want == 500) {
            assert_string_equal(c.body.p, "No cluster leader");
        }
        assert_int_equal(t.loop->n_queued, 0);
    }
    test_client_close(&c, false);
}

static void beyond_the_bound_nobody_waits(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    t.loop->n_queued = REQUEST_QUEUED_MAX;
    (void)test_client_ask(&t, &c, "GET /v1/kv/a");
    assert_int_equal(c.status, 503);
    t.loop->n_queued = REQUEST_QUEUED_MAX - 1;
    test_client_send(&c, "GET /v1/kv/a");
    wait_at_gate(REQUEST_QUEUED_MAX);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 200);
    t.loop->n_queued = 0;
    test_client_close(&c, false);
}

static void a_question_that_cannot_follow_fails_those_who_wait_for_it(void **state)
{
    struct test_client c[2];
    (void)state;
    test_client_open(&t, &c[0]);
    test_client_open(&t, &c[1]);
    test_client_send(&c[0], "GET /v1/kv/a");
    wait_at_gate(1);
    test_client_send(&c[1], "GET /v1/kv/a");
    wait_at_gate(2);
    t.refuse = E_FULL;
    test_api_answer(&t, 0);
    test_client_wait(&t, &c[0]);
    test_client_wait(&t, &c[1]);
    assert_int_equal(c[0].status, 200);
    assert_int_equal(c[1].status, 503);
    test_client_close(&c[0], false);
    test_client_close(&c[1], false);
}

static void who_hangs_up_waits_no_longer(void **state)
{
    static const struct {
        const char *line;
        bool reset;
    } rows[] = {
        {"GET /v1/kv/a", true},
        {"GET /v1/kv/a?index=1", false}, /* it would have parked */
        {"GET /v1/snapshot", true},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_client gone;
        struct test_client stays;
        unsigned asked = t.n_asked;
        print_message("%s\n", rows[i].line);
        test_client_open(&t, &gone);
        test_client_open(&t, &stays);
        test_client_send(&gone, rows[i].line);
        wait_at_gate(1);
        test_client_close(&gone, rows[i].reset);
        wait_at_gate(0);
        test_client_send(&stays, "GET /v1/kv/a");
        wait_at_gate(1);
        test_api_answer(&t, 0); /* the question of the one that is gone */
        assert_int_equal(t.n_asked, asked + 2);
        test_api_answer(&t, 0);
        test_client_wait(&t, &stays);
        assert_int_equal(stays.status, 200);
        test_client_close(&stays, false);
    }
}

static void a_plain_read_of_a_half_closed_connection_is_answered(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    test_client_send(&c, "GET /v1/kv/a?raw");
    assert_int_equal(shutdown(c.fd, SHUT_WR), 0);
    wait_at_gate(1);
    unsigned turns = 0;
    test_api_turn(&t, &turns); /* the end of its side is seen */
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_string_equal(c.body.p, "1");
    test_client_close(&c, false);
}

/* A query that blocks on key "a", until it waits at the read barrier. */
static void send_blocking(struct test_client *c)
{
    char line[64];
    char index[128];
    (void)test_client_ask(&t, c, "GET /v1/kv/a?stale");
    (void)snprintf(line, sizeof line, "GET /v1/kv/a?raw&index=%.20s",
                   test_client_header(c, "X-Consul-Index", index));
    test_client_send(c, line);
    wait_at_gate(1);
}

static void a_blocking_query_asks_once_and_parks(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    send_blocking(&c);
    test_api_answer(&t, 0);
    wait_parked(1);
    test_put(&t.store, "a", "2");
    test_client_wait(&t, &c);
    assert_string_equal(c.body.p, "2");
    assert_int_equal(t.n_asked, 1);
    test_client_close(&c, false);
}

static void a_server_without_a_state_asks_even_for_stale_reads(void **state)
{
    static const char *const reads[] = {"GET /v1/kv/a?raw&stale", "GET /v1/catalog/services?stale",
                                        "GET /v1/operator/autopilot/configuration?stale"};
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    t.empty = true;
    for (unsigned i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        test_client_send(&c, reads[i]);
        wait_at_gate(1);
        test_api_answer(&t, 0);
        test_client_wait(&t, &c);
        assert_int_equal(c.status, 200);
    }
    t.empty = false;
    (void)test_client_ask(&t, &c, reads[0]);
    assert_int_equal(c.status, 200);
    assert_int_equal(t.n_asked, 3);
    test_client_close(&c, false);
}

static void a_read_too_stale_for_max_stale_goes_through_the_gate(void **state)
{
    static const struct {
        const char *line;
        uint64_t contact_ms;
        const char *level, *told; /* effective consistency, LastContact */
    } rows[] = {
        {"GET /v1/catalog/nodes?stale", 90000, "stale", "90000"},
        {"GET /v1/catalog/nodes?max_stale=5s", 4000, "stale", "4000"},
        {"GET /v1/catalog/nodes?max_stale=5s", 5000, "stale", "5000"},
        {"GET /v1/catalog/nodes?max_stale=5s", 5001, "leader", "0"},
        {"GET /v1/catalog/nodes?max_stale=5s", 100, "stale", "100"},
        {"GET /v1/catalog/nodes?stale&max_stale=1s", 2000, "leader", "0"},
        {"GET /v1/catalog/nodes?max_stale=0s", 10, "leader", "0"},
        {"GET /v1/catalog/nodes?consistent", 10, "consistent", "0"},
    };
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        bool waits = strcmp(rows[i].level, "stale") != 0;
        print_message("%s %u\n", rows[i].line, (unsigned)rows[i].contact_ms);
        t.last_contact_ms = rows[i].contact_ms;
        t.loop->moment.at_ms = UINT64_MAX;
        for (int again = 0; again < 2; again++) { /* the second time it is kept */
            test_client_send(&c, rows[i].line);
            if (waits) {
                wait_at_gate(1);
                test_api_answer(&t, 0);
            }
            test_client_wait(&t, &c);
            assert_int_equal(c.status, 200);
            assert_header(&c, "X-Consul-Effective-Consistency", rows[i].level);
            assert_header(&c, "X-Consul-Lastcontact", rows[i].told);
        }
    }
    test_client_close(&c, false);
}

static void discovery_max_stale_is_for_catalog_and_health_that_ask_for_nothing(void **state)
{
    static const struct {
        const char *line;
        bool waits;
    } rows[] = {
        {"GET /v1/catalog/nodes", false},
        {"GET /v1/health/state/any", false},
        {"GET /v1/catalog/nodes?leader", true},
        {"GET /v1/catalog/nodes?consistent", true},
        {"GET /v1/health/state/any?cached", true},
        {"GET /v1/kv/a", true},
        {"GET /v1/session/list", true},
    };
    struct test_client c;
    (void)state;
    t.server.settings.discovery_max_stale_ns = 5 * INT64_C(1000000000);
    test_client_open(&t, &c);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        unsigned asked = t.n_asked;
        print_message("%s\n", rows[i].line);
        test_client_send(&c, rows[i].line);
        if (rows[i].waits) {
            wait_at_gate(1);
            test_api_answer(&t, 0);
        }
        test_client_wait(&t, &c);
        assert_int_equal(c.status, 200);
        assert_int_equal(t.n_asked, asked + (rows[i].waits ? 1 : 0));
    }
    t.last_contact_ms = 6000;
    t.loop->moment.at_ms = UINT64_MAX;
    test_client_send(&c, "GET /v1/catalog/nodes");
    wait_at_gate(1);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_header(&c, "X-Consul-Effective-Consistency", "leader");
    test_client_close(&c, false);
}

static void a_snapshot_waits_unless_it_may_be_stale(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    t.last_contact_ms = 70;
    (void)test_client_ask(&t, &c, "GET /v1/snapshot?stale");
    assert_int_equal(c.status, 200);
    assert_int_equal(t.n_asked, 0);
    assert_header(&c, "X-Consul-Lastcontact", "70");
    test_client_send(&c, "GET /v1/snapshot");
    wait_at_gate(1);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 200);
    assert_header(&c, "X-Consul-Lastcontact", "0");
    test_client_close(&c, false);
}

static void more_than_one_turn_lets_go_are_all_answered(void **state)
{
    enum { MANY = LOOP_WAKES_PER_TURN + 8 };
    struct test_client *c = calloc(MANY, sizeof *c);
    (void)state;
    assert_non_null(c);
    for (int i = 0; i < MANY; i++) {
        test_client_open(&t, &c[i]);
    }
    test_client_send(&c[0], "GET /v1/kv/a?raw");
    wait_at_gate(1);
    for (int i = 1; i < MANY; i++) {
        test_client_send(&c[i], "GET /v1/kv/a?raw");
    }
    wait_at_gate(MANY);
    test_api_answer(&t, 0);
    test_api_answer(&t, 0);
    assert_int_equal(t.loop->n_queued, MANY - 1 - LOOP_WAKES_PER_TURN);
    for (int i = 0; i < MANY; i++) {
        test_client_wait(&t, &c[i]);
        assert_string_equal(c[i].body.p, "1");
        test_client_close(&c[i], false);
    }
    assert_int_equal(t.n_asked, 2);
    free(c);
}

static void a_loop_that_stops_answers_those_who_wait(void **state)
{
    struct test_client c[2];
    (void)state;
    test_client_open(&t, &c[0]);
    test_client_open(&t, &c[1]);
    test_client_send(&c[0], "GET /v1/kv/a");
    wait_at_gate(1);
    test_client_send(&c[1], "GET /v1/kv/a");
    wait_at_gate(2);
    test_client_close(&c[0], true);
    wait_at_gate(1);
    t.late = true;
    test_api_stop(&t); /* the question comes back, and the next one is asked */
    assert_int_equal(t.n_asked, 2);
    char bytes[64];
    assert_true(recv(c[1].fd, bytes, sizeof bytes, 0) > 12);
    assert_memory_equal(bytes, "HTTP/1.1 200", 12);
    test_client_close(&c[1], false);
    (void)start(NULL); /* for the teardown */
}

static void a_blocking_query_that_passes_while_the_loop_stops_does_not_park(void **state)
{
    struct test_client c;
    char bytes[64];
    (void)state;
    test_client_open(&t, &c);
    send_blocking(&c);
    t.late = true;
    test_api_stop(&t);
    assert_true(recv(c.fd, bytes, sizeof bytes, 0) > 12);
    assert_memory_equal(bytes, "HTTP/1.1 200", 12);
    test_client_close(&c, false);
    (void)start(NULL); /* for the teardown */
}

static void a_request_that_was_a_stream_before_knows_nothing_of_it(void **state)
{
    struct test_client c;
    unsigned turns = 0;
    (void)state;
    test_client_open(&t, &c);
    test_client_send(&c, "GET /v1/agent/monitor");
    while (list_empty(&t.loop->requests)) {
        test_api_turn(&t, &turns);
    }
    test_client_close(&c, true);
    while (!list_empty(&t.loop->requests)) {
        test_api_turn(&t, &turns);
    }
    assert_int_equal(t.loop->n_requests_free, 1);
    test_client_open(&t, &c);
    test_client_send(&c, "GET /v1/kv/a"); /* in the memory of the stream */
    wait_at_gate(1);
    test_client_close(&c, true);
    wait_at_gate(0);
    test_api_answer(&t, 0);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, start, stop)

int main(void)
{
    struct rlimit files;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = files.rlim_max; /* 1,024 at first for ordinary users */
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    const struct CMUnitTest tests[] = {
        TEST(who_comes_while_a_question_is_under_way_shares_the_next),
        TEST(the_levels_have_questions_of_their_own),
        TEST(kept_answers_go_out_only_while_their_level_is_open),
        TEST(without_a_leader_they_are_told_so),
        TEST(beyond_the_bound_nobody_waits),
        TEST(a_question_that_cannot_follow_fails_those_who_wait_for_it),
        TEST(who_hangs_up_waits_no_longer),
        TEST(a_plain_read_of_a_half_closed_connection_is_answered),
        TEST(a_blocking_query_asks_once_and_parks),
        TEST(a_server_without_a_state_asks_even_for_stale_reads),
        TEST(a_read_too_stale_for_max_stale_goes_through_the_gate),
        TEST(discovery_max_stale_is_for_catalog_and_health_that_ask_for_nothing),
        TEST(a_snapshot_waits_unless_it_may_be_stale),
        TEST(more_than_one_turn_lets_go_are_all_answered),
        TEST(a_request_that_was_a_stream_before_knows_nothing_of_it),
        TEST(a_loop_that_stops_answers_those_who_wait),
        TEST(a_blocking_query_that_passes_while_the_loop_stops_does_not_park),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
