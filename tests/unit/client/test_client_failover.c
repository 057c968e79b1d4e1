/* The library's blocking queries leave a server that is silent or has no leader, but not one that
 * is slow. The scenarios run side by side, because each waits for the library's timers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/rollcall.h"
#include "tests/support/fake.h"

enum { TICK_US = 10000, WAIT_TICKS = 3000, SLOW_PIECES = 400, SLOW_PIECE_SIZE = 1000 };
enum fault { FROZEN, NO_LEADER, NO_PROBE_ENDPOINT, SLOW, BALANCED, FAULTS };

struct scenario {
    enum fault fault;
    struct fake *servers[2];
    struct rollcall *client;
    _Atomic(struct fake *) first; /* the server that the client chose, which has the fault */
    atomic_uint probes, results, log_lines;
    atomic_bool switched;
};

static bool send_slowly(struct fake_request *r)
{
    static const char head[] =
        "HTTP/1.1 200 OK\r\nX-Consul-Index: 5\r\nConnection: close\r\n\r\n[]";
    char padding[SLOW_PIECE_SIZE];
    memset(padding, ' ', sizeof padding);
    bool open = fake_send(r, head, sizeof head - 1);
    for (unsigned i = 0; open && i < SLOW_PIECES; i++) {
        (void)usleep(TICK_US);
        open = fake_send(r, padding, sizeof padding);
    }
    return false;
}

static bool serve(struct fake_request *r)
{
    struct scenario *s = r->arg;
    struct fake *first = NULL;
    if (atomic_compare_exchange_strong(&s->first, &first, r->fake)) {
        return s->fault == SLOW ? send_slowly(r) : fake_reply(r, 404, 5, "");
    }
    const bool is_probe = fake_is(r, "GET /v1/status/ready?leader ");
    if (s->fault == BALANCED) { /* a query after the probe is a repeated one */
        s->switched = s->switched || (!is_probe && s->probes > 0);
        s->probes += is_probe;
        return is_probe ? fake_reply(r, 200, 0, "{\"RepeatAfterMs\":0}") : fake_hang(r);
    }
    if (first != r->fake) {
        s->switched = true;
        return is_probe ? fake_reply(r, 200, 0, "") : fake_hang(r);
    }
    if (!is_probe || s->fault == FROZEN) {
        return fake_hang(r);
    }
    s->probes++;
    return fake_reply(r, s->fault == NO_LEADER ? 503 : 404, 0, "");
}

static void on_log(void *arg, const char *line)
{
    (void)line;
    ((struct scenario *)arg)->log_lines++;
}

static void on_change(void *arg, const struct rollcall_value *const *values, size_t count)
{
    (void)values;
    (void)count;
    ((struct scenario *)arg)->results++;
}

static void scenario_start(struct scenario *s)
{
    char addresses[64];
    struct rollcall_watch *watch;
    s->servers[0] = fake_start(serve, s);
    s->servers[1] = fake_start(serve, s);
    (void)snprintf(addresses, sizeof addresses, "127.0.0.1:%u,127.0.0.1:%u",
                   fake_port(s->servers[0]), fake_port(s->servers[1]));
    if (s->fault == BALANCED) {
        addresses[strcspn(addresses, ",")] = '\0';
    }
    const struct rollcall_options options = {.size = sizeof options,
                                             .addresses = addresses,
                                             .datacenter = "far",
                                             .log = on_log,
                                             .log_arg = s};
    assert_int_equal(rollcall_new(&options, &s->client, NULL), 0);
    assert_int_equal(rollcall_watch(s->client, "key", on_change, s, &watch, NULL), 0);
}

static bool scenario_is_over(const struct scenario *s)
{
    return s->switched || (s->fault == SLOW ? s->results > 0 : s->probes > 1);
}

static void a_watch_leaves_only_a_failed_server(void **state)
{
    (void)state;
    static struct scenario scenarios[FAULTS];
    for (unsigned i = 0; i < FAULTS; i++) {
        scenarios[i].fault = (enum fault)i;
        scenario_start(&scenarios[i]);
    }
    for (unsigned i = 0; i < FAULTS; i++) {
        struct scenario *s = &scenarios[i];
        const bool failed = s->fault == FROZEN || s->fault == NO_LEADER;
        for (unsigned tick = 0; tick < WAIT_TICKS && !scenario_is_over(s); tick++) {
            (void)usleep(TICK_US);
        }
        rollcall_free(s->client);
        fake_stop(s->servers[0]);
        fake_stop(s->servers[1]);
        assert_true(scenario_is_over(s));
        assert_int_equal(s->switched, failed || s->fault == BALANCED);
        assert_int_equal(s->log_lines, failed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_watch_leaves_only_a_failed_server)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
