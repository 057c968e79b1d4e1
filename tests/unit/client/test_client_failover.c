/* The library's blocking queries leave a server that is silent or has no leader, but not one that
 * is slow.
 *
 * The library's clock is simulated. It stands still while a request is on its way, and jumps to the
 * next timer when each request is at a server that will never respond. The load of the machine
 * therefore cannot change the result. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include "base/list.h"
#include "base/net/tcp_progress.h"
#include "client/loop.h"
#include "client/rollcall.h"
#include "tests/support/fake.h"

enum { TICK_MS = 1, WAIT_TICKS = 120000, HANGING_MAX = 64 };
enum { SLOW_PIECES = 400, SLOW_PIECE_SIZE = 1000, SLOW_PIECE_MS = 10 };
enum { RUN_MS = 20000 }; /* several probes, but less than the wait of a blocking query */
enum fault { FROZEN, NO_LEADER, NO_PROBE_ENDPOINT, SLOW, BALANCED };

/* It is ahead of the real clock, so that no real wait for such a time expires. */
static const uint64_t START_MS = UINT64_C(1) << 40;

static struct scenario {
    enum fault fault;
    _Atomic(struct fake *) first; /* the server that the client chose, which has the fault */
    atomic_uint probes, results, log_lines;
    atomic_bool switched;
    atomic_uint elapsed_ms;
    atomic_bool is_over;
    atomic_uint n_hanging;
    atomic_uint hanging_ports[HANGING_MAX]; /* the client's ends of the silent connections */
    _Atomic(struct fake_request *) slow;    /* the response that is being sent in pieces */
    unsigned pieces;
} s;

/* ---- The servers ---- */

static bool hang(struct fake_request *r)
{
    struct sockaddr_in peer = {0};
    socklen_t size = sizeof peer;
    atomic_uint *port = &s.hanging_ports[s.n_hanging++ % HANGING_MAX];
    *port = getpeername(r->fd, (struct sockaddr *)&peer, &size) == 0 ? peer.sin_port : 0;
    (void)fake_hang(r);
    *port = 0; /* another connection can get it */
    return false;
}

/* Sends the headers. send_piece() sends the rest, as the clock advances. */
static bool send_slowly(struct fake_request *r)
{
    static const char head[] =
        "HTTP/1.1 200 OK\r\nX-Consul-Index: 5\r\nConnection: close\r\n\r\n[]";
    s.slow = fake_send(r, head, sizeof head - 1) ? r : NULL;
    while (s.slow != NULL) {
        (void)usleep(TICK_MS * 1000);
    }
    return false;
}

static void send_piece(void)
{
    char padding[SLOW_PIECE_SIZE];
    memset(padding, ' ', sizeof padding);
    s.elapsed_ms += SLOW_PIECE_MS;
    if (!fake_send(s.slow, padding, sizeof padding) || ++s.pieces == SLOW_PIECES) {
        s.slow = NULL;
    }
}

static bool serve(struct fake_request *r)
{
    struct fake *first = NULL;
    if (atomic_compare_exchange_strong(&s.first, &first, r->fake)) {
        return s.fault == SLOW ? send_slowly(r) : fake_reply(r, 404, 5, "");
    }
    const bool is_probe = fake_is(r, "GET /v1/status/ready?leader ");
    if (s.fault == BALANCED) { /* a query after the probe is a repeated one */
        s.switched = s.switched || (!is_probe && s.probes > 0);
        s.probes += is_probe;
        return is_probe ? fake_reply(r, 200, 0, "{\"RepeatAfterMs\":0}") : hang(r);
    }
    if (first != r->fake) {
        s.switched = true;
        return is_probe ? fake_reply(r, 200, 0, "") : hang(r);
    }
    if (!is_probe || s.fault == FROZEN) {
        return hang(r);
    }
    s.probes++;
    return fake_reply(r, s.fault == NO_LEADER ? 503 : 404, 0, "");
}

/* ---- The clock ---- */

/* NOLINTBEGIN(clang-diagnostic-reserved-identifier): the linker chooses these names */
uint64_t __wrap_clock_mono_ms(void);
bool __wrap_tcp_progress_has_stalled(struct tcp_progress *progress, int fd, uint64_t now_ms);
int __real_poll(struct pollfd *polls, nfds_t n, int timeout_ms);
int __wrap_poll(struct pollfd *polls, nfds_t n, int timeout_ms);
int __wrap___poll_chk(struct pollfd *polls, nfds_t n, int timeout_ms, size_t size);
/* NOLINTEND(clang-diagnostic-reserved-identifier) */

uint64_t __wrap_clock_mono_ms(void)
{
    return START_MS + s.elapsed_ms;
}

/* The kernel's keepalive probes, which show that a connection works, follow the real clock. */
bool __wrap_tcp_progress_has_stalled(struct tcp_progress *progress, int fd, uint64_t now_ms)
{
    (void)progress;
    (void)fd;
    (void)now_ms;
    return false;
}

/* Returns true if a silent server has received the request on @fd. */
static bool is_hanging(int fd)
{
    struct sockaddr_in own = {0};
    socklen_t size = sizeof own;
    if (getsockname(fd, (struct sockaddr *)&own, &size) != 0) {
        return false;
    }
    for (unsigned i = 0; i < HANGING_MAX; i++) {
        if (s.hanging_ports[i] == own.sin_port) {
            return true;
        }
    }
    return false;
}

/* The loop polls its wake-up descriptor, then its requests, and then its idle connections. */
static bool only_timers_remain(struct pollfd *polls, nfds_t n)
{
    const struct loop *loop = container_of(polls, struct loop, polls[0]);
    for (nfds_t i = 1; i < n - loop->n_kept; i++) {
        if (polls[i].fd >= 0 && !is_hanging(polls[i].fd)) {
            return false;
        }
    }
    return true;
}

int __wrap_poll(struct pollfd *polls, nfds_t n, int timeout_ms)
{
    if (n == 1 || timeout_ms <= 0) { /* a server polls one descriptor, and the loop several */
        return __real_poll(polls, n, timeout_ms);
    }
    if (s.slow != NULL) {
        send_piece();
        return __real_poll(polls, n, -1);
    }
    const int ready = __real_poll(polls, n, TICK_MS);
    if (ready == 0 && only_timers_remain(polls, n)) {
        s.is_over = s.switched || s.elapsed_ms >= RUN_MS;
        s.elapsed_ms += s.is_over ? 0 : (unsigned)timeout_ms;
    }
    return ready;
}

/* With _FORTIFY_SOURCE, the compiler can call this function in place of poll(). */
int __wrap___poll_chk(struct pollfd *polls, nfds_t n, int timeout_ms, size_t size)
{
    (void)size;
    return __wrap_poll(polls, n, timeout_ms);
}

/* ---- The client ---- */

static void on_log(void *arg, const char *line)
{
    (void)arg;
    (void)line;
    s.log_lines++;
}

static void on_change(void *arg, const struct rollcall_value *const *values, size_t count)
{
    (void)arg;
    (void)values;
    (void)count;
    s.results++;
}

/* Watches a key until the client switches, or for RUN_MS of simulated time. */
static void run_watch(enum fault fault)
{
    char addresses[64];
    struct rollcall *client;
    struct rollcall_watch *watch;
    s = (struct scenario){.fault = fault};
    struct fake *servers[] = {fake_start(serve, NULL), fake_start(serve, NULL)};
    (void)snprintf(addresses, sizeof addresses, "127.0.0.1:%u,127.0.0.1:%u", fake_port(servers[0]),
                   fake_port(servers[1]));
    if (fault == BALANCED) {
        addresses[strcspn(addresses, ",")] = '\0';
    }
    const struct rollcall_options options = {
        .size = sizeof options, .addresses = addresses, .datacenter = "far", .log = on_log};
    assert_int_equal(rollcall_new(&options, &client, NULL), 0);
    assert_int_equal(rollcall_watch(client, "key", on_change, NULL, &watch, NULL), 0);
    for (unsigned tick = 0; tick < WAIT_TICKS && !s.is_over; tick++) {
        (void)usleep(TICK_MS * 1000);
    }
    rollcall_free(client);
    s.slow = NULL;
    fake_stop(servers[0]);
    fake_stop(servers[1]);
    assert_true(s.is_over);
    assert_int_equal(s.results, 1);
}

static void a_watch_leaves_a_failed_server(void **state)
{
    (void)state;
    static const enum fault faults[] = {FROZEN, NO_LEADER};
    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        run_watch(faults[i]);
        assert_true(s.switched);
        assert_int_equal(s.log_lines, 1);
    }
}

static void a_watch_stays_at_a_server_without_the_probe_endpoint(void **state)
{
    (void)state;
    run_watch(NO_PROBE_ENDPOINT);
    assert_true(s.probes > 1);
    assert_false(s.switched);
    assert_int_equal(s.log_lines, 0);
}

static void a_watch_stays_at_a_slow_server(void **state)
{
    (void)state;
    run_watch(SLOW);
    assert_int_equal(s.pieces, SLOW_PIECES);
    assert_false(s.switched);
    assert_int_equal(s.log_lines, 0);
}

static void a_watch_repeats_its_query_behind_a_load_balancer(void **state)
{
    (void)state;
    run_watch(BALANCED);
    assert_true(s.switched);
    assert_int_equal(s.log_lines, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_watch_leaves_a_failed_server),
        cmocka_unit_test(a_watch_stays_at_a_server_without_the_probe_endpoint),
        cmocka_unit_test(a_watch_stays_at_a_slow_server),
        cmocka_unit_test(a_watch_repeats_its_query_behind_a_load_balancer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
