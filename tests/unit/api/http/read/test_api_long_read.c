/* Reads that are too long for the loop: one state, whole, shared, woken as all others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <arpa/inet.h>
#include <sys/socket.h>

#include "api/http/read/long_read.h"
#include "api/http/request/request.h"
#include "tests/support/api.h"

enum { VALUE = 400 * 1024, KEYS = 3 };

static struct test_api t;
static struct test_client c;
static struct test_client other;

static void put(unsigned key, char fill)
{
    char name[16];
    char *value = malloc(VALUE + 1);
    assert_non_null(value);
    memset(value, fill, VALUE);
    value[VALUE] = '\0';
    (void)snprintf(name, sizeof name, "a/%u", key);
    assert_int_equal(test_put(&t.store, name, value).status, 0);
    free(value);
}

static int setup(void **state)
{
    (void)state;
    test_api_init(&t);
    t.known_leader = true;
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    for (unsigned i = 0; i < KEYS; i++) {
        put(i, 'x');
    }
    test_client_open(&t, &c);
    test_client_open(&t, &other);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_client_close(&c, true);
    test_client_close(&other, true);
    test_api_stop(&t);
    return 0;
}

static uint64_t parked(void)
{
    struct api_stats stats;
    api_loop_stats(t.loop, &stats);
    return stats.parked;
}

static void until_parked(uint64_t n)
{
    unsigned turns = 0;
    while (parked() != n) {
        test_api_turn(&t, &turns);
    }
}

/* How many values in the body are @fill. */
static unsigned count(const struct test_client *from, const char *fill)
{
    unsigned n = 0;
    for (const char *at = from->body.p; (at = strstr(at, "\"Value\":\"")) != NULL; n++) {
        at += strlen("\"Value\":\"");
        if (strncmp(at, fill, 4) != 0) {
            n--;
        }
    }
    return n;
}

#define X3 "eHh4" /* "xxx", "yyy" */
#define Y3 "eXl5"

static void a_long_list_is_whole(void **state)
{
    (void)state;
    char value[128];
    (void)test_client_ask(&t, &c, "GET /v1/kv/a?recurse");
    assert_int_equal(c.status, 200);
    assert_int_equal(count(&c, X3), KEYS);
    assert_string_equal(test_client_header(&c, "X-Consul-Index", value), "4");
    assert_string_equal(test_client_header(&c, "Content-Type", value), "application/json");
    assert_string_equal(c.body.p + c.body.len - 3, "}]");
    size_t length = c.body.len;
    (void)test_client_ask(&t, &c, "GET /v1/kv/a?recurse&pretty");
    assert_int_equal(count(&c, X3), 0); /* a blank stands behind each colon */
    assert_true(c.body.len > length);
    assert_non_null(strstr(c.body.p, "\n        \"Key\": \"a/2\",\n"));
}

/* As the loop would have answered: the second connection is served while the first waits. */
static void others_are_served_meanwhile(void **state)
{
    (void)state;
    test_client_send(&c, "GET /v1/kv/a?recurse");
    test_api_until_long_read(&t);
    assert_string_equal(test_client_ask(&t, &other, "GET /v1/kv/a/1?keys"), "[\"a/1\"]");
    test_client_wait(&t, &c);
    assert_int_equal(count(&c, X3), KEYS);
}

static void what_is_written_meanwhile_is_seen_by_the_next(void **state)
{
    (void)state;
    test_client_send(&c, "GET /v1/kv/a?recurse");
    test_api_until_long_read(&t);
    put(1, 'y');
    (void)test_client_ask(&t, &other, "GET /v1/kv/a?recurse");
    assert_int_equal(count(&other, Y3), 1);
    test_client_wait(&t, &c);
    assert_int_equal(count(&c, X3) + count(&c, Y3), KEYS);
}

static void it_is_kept_until_something_changes(void **state)
{
    (void)state;
    struct api_stats before;
    struct api_stats after;
    (void)test_client_ask(&t, &c, "GET /v1/kv/a?recurse");
    api_loop_stats(t.loop, &before);
    (void)test_client_ask(&t, &c, "GET /v1/kv/a?recurse");
    api_loop_stats(t.loop, &after);
    assert_int_equal(after.cache_hits, before.cache_hits + 1);
    put(0, 'y');
    (void)test_client_ask(&t, &c, "GET /v1/kv/a?recurse");
    assert_int_equal(count(&c, Y3), 1);
}

static void a_change_wakes_who_waits_for_it(void **state)
{
    (void)state;
    char value[128];
    test_client_send(&c, "GET /v1/kv/a?recurse&index=4&wait=10m");
    test_client_send(&other, "GET /v1/kv/a?recurse&index=4&wait=10m");
    until_parked(2);
    assert_int_equal(test_put(&t.store, "b", "1").status, 0); /* index 5 */
    put(2, 'y');
    test_client_wait(&t, &c);
    test_client_wait(&t, &other);
    assert_int_equal(count(&c, Y3), 1);
    assert_int_equal(count(&other, Y3), 1);
    assert_string_equal(test_client_header(&c, "X-Consul-Index", value), "6");
}

static void a_change_while_it_is_rendered_wakes_once_more(void **state)
{
    (void)state;
    char line[128];
    char value[128];
    test_client_send(&c, "GET /v1/kv/a?recurse&index=4&wait=10m");
    until_parked(1);
    put(1, 'y');
    test_api_until_long_read(&t);
    put(2, 'y');
    test_client_wait(&t, &c);
    while (count(&c, Y3) < 2) { /* it may have seen both */
        (void)snprintf(line, sizeof line, "GET /v1/kv/a?recurse&wait=10m&index=%s",
                       test_client_header(&c, "X-Consul-Index", value));
        (void)test_client_ask(&t, &c, line);
    }
}

/* The change comes after the thread has looked, or before, but before the client is parked. */
static void a_change_while_it_is_looked_at_is_not_missed(void **state)
{
    (void)state;
    char line[128];
    uint64_t index = test_api_put_many(&t, "m/");
    (void)test_api_put_many(&t, "n/"); /* the log of recent writes now lacks the index of m/ */
    (void)snprintf(line, sizeof line, "GET /v1/kv/m/?keys&separator=/&wait=10m&index=%llu",
                   (unsigned long long)index);
    test_client_send(&c, line);
    test_api_until_long_read(&t);
    assert_int_equal(test_put(&t.store, "m/a/b", "").status, 0);
    test_client_wait(&t, &c);
    assert_non_null(strstr(c.body.p, "\"m/a/\""));
}

static void who_waits_in_vain_gets_it_when_the_time_is_up(void **state)
{
    (void)state;
    char value[128];
    test_client_send(&c, "GET /v1/kv/a?recurse&index=4&wait=1ms");
    test_client_wait(&t, &c);
    assert_int_equal(count(&c, X3), KEYS);
    assert_string_equal(test_client_header(&c, "X-Consul-Index", value), "4");
    assert_int_equal(parked(), 0);
}

/* Many rows, little to say: the bound is on what is read, too. */
static void a_filter_that_takes_nothing_reads_aside(void **state)
{
    (void)state;
    char id[16];
    test_node(&t.store, "n1", "10.1.0.1");
    for (unsigned i = 0; i <= LOOP_ROWS_PER_LOOK / 16; i++) {
        (void)snprintf(id, sizeof id, "web-%u", i);
        test_service(&t.store, "n1", id, "web", "", 80, NULL, NULL);
    }
    test_client_send(&c, "GET /v1/catalog/service/web?filter=ServicePort==1");
    test_api_until_long_read(&t);
    test_client_wait(&t, &c);
    assert_string_equal(c.body.p, "[]");
    (void)test_client_ask(&t, &c, "GET /v1/catalog/service/web?filter=ServiceID==\"web-9\"");
    assert_non_null(strstr(c.body.p, "\"ServiceID\":\"web-9\""));
}

static void a_client_that_goes_leaves_nothing_behind(void **state)
{
    (void)state;
    unsigned turns = 0;
    struct api_stats s = {.connections = 2};
    test_client_send(&c, "GET /v1/kv/a?recurse");
    test_api_until_long_read(&t);
    test_client_close(&c, true);
    while (s.connections > 1 || !list_empty(&t.loop->requests)) {
        test_api_turn(&t, &turns);
        api_loop_stats(t.loop, &s);
    }
    assert_int_equal(s.connections, 1);
    assert_int_equal(s.parked, 0);
    assert_false(t.loop->long_read_at_work);
    test_client_open(&t, &c);
}

/* The loop waits for the thread, and has no subscription left when it has stopped. */
static void the_loop_may_stop_meanwhile(void **state)
{
    (void)state;
    test_client_send(&c, "GET /v1/kv/a?recurse");
    test_client_send(&other, "GET /v1/kv/a?recurse&pretty");
    test_api_until_long_read(&t);
    unsigned turns = 0;
    test_api_begin_stop(&t);
    assert_false(t.stopped);
    while (!t.stopped) {
        test_api_turn(&t, &turns);
    }
    assert_int_equal(reg_watch_count(reg_reader_watch(t.reader)), 0);
}

/* By another spelling of its name a parameter comes twice; the second is not looked at before the
 * query is parked. */
static void options_that_are_given_twice_do_no_harm(void **state)
{
    (void)state;
    static const char *const lines[] = {
        "GET /v1/kv/b?index=999&wait=10ms&%69ndex=x",
        "GET /v1/kv/b?index=999&wait=10ms&%77ait=x",
        "GET /v1/kv/b?index=999&wait=10ms&%69ndex=998&index=x&wait=y",
    };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        test_client_send(&c, lines[i]);
        until_parked(1);
        if (i % 2 == 0) {
            test_put(&t.store, "b", lines[i]);
        }
        test_client_wait(&t, &c);
        assert_int_equal(c.status, 200);
    }
}

/* Who asks for many long lists waits for them, and who asks for one does not. Nor does anybody wait
 * for ever while others come. */
static void clients_take_turns(void **state)
{
    (void)state;
    struct test_client more;
    struct test_client neighbour = {.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK + 1)};
    assert_int_equal(bind(neighbour.fd, (struct sockaddr *)&a, sizeof a), 0);
    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    a.sin_port = htons(api_loop_port(t.loop));
    assert_int_equal(connect(neighbour.fd, (struct sockaddr *)&a, sizeof a), 0);
    test_client_open(&t, &more);
    test_client_send(&c, "GET /v1/kv/a?recurse");
    test_api_until_long_read(&t);
    test_client_send(&other, "GET /v1/kv/a?recurse&n=1");
    test_client_send(&more, "GET /v1/kv/a?recurse&n=2");
    while (t.loop->n_long_reads < 2) {
        (void)uv_run(&t.uv, UV_RUN_NOWAIT);
    }
    test_client_send(&neighbour, "GET /v1/kv/a?recurse&n=3");
    while (t.loop->n_long_reads < 3) {
        (void)uv_run(&t.uv, UV_RUN_NOWAIT);
    }
    static const unsigned char turns[] = {1, 2, 1}; /* last bytes of addresses */
    struct list *l = t.loop->long_reads.next;
    for (size_t i = 0; i < sizeof turns; i++, l = l->next) {
        const struct request *r = container_of(l, struct long_read, link)->request;
        assert_int_equal(r->client[ACCESS_ADDRESS - 1], turns[i]);
    }
    test_client_wait(&t, &c);
    test_client_wait(&t, &other);
    test_client_wait(&t, &more);
    test_client_wait(&t, &neighbour);
    assert_int_equal(count(&neighbour, X3), KEYS);
    test_client_close(&more, true);
    test_client_close(&neighbour, true);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_long_list_is_whole),
        TEST(others_are_served_meanwhile),
        TEST(what_is_written_meanwhile_is_seen_by_the_next),
        TEST(it_is_kept_until_something_changes),
        TEST(a_change_wakes_who_waits_for_it),
        TEST(a_change_while_it_is_rendered_wakes_once_more),
        TEST(a_change_while_it_is_looked_at_is_not_missed),
        TEST(who_waits_in_vain_gets_it_when_the_time_is_up),
        TEST(clients_take_turns),
        TEST(options_that_are_given_twice_do_no_harm),
        TEST(a_filter_that_takes_nothing_reads_aside),
        TEST(a_client_that_goes_leaves_nothing_behind),
        TEST(the_loop_may_stop_meanwhile),
    };
    return cmocka_run_group_tests_name("long reads", tests, NULL, NULL);
}
