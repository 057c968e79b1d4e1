/*     silence ──► queue ──┬─► host probe ────────┬─► most hosts are silent: a close
 *                         └─► round ──► round ───┴─► otherwise: the host is lost
 *
 * Any response, and any incomplete result, ends the test as a close. Each other server makes one
 * attempt in a round, so a second round covers a lost packet. It also uses the target's name, which
 * may have a newer address on the other servers. */
#include "healthcheck/lost_host.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/probes/host_probe.h"
#include "healthcheck/round.h"

#define MS_NS ((uint64_t)1000000)
/* A count of the silent hosts applies for this long, because it reads every watched connection. */
#define COUNT_LIFETIME_NS (250 * MS_NS)
/* Connections that fall silent together end within a second of each other. */
#define SUSPENSION_NS (2000 * MS_NS)
/* The time to connect can include name resolution and redirects. */
#define ROUND_TRIP_MAX_NS (500 * MS_NS)

enum {
    ROUNDS = 2,
    ROUND_MS = HC_HOST_ATTEMPTS * HC_HOST_PAUSE_MS / ROUNDS,
    POOL_SHARE = 32,     /* one running test for this many probes of the pool */
    SILENT_HOSTS_MIN = 3 /* fewer hosts are never most of them */
};

struct hc_host_test {
    struct hc_check *check;
    struct list link; /* in `waiting` or `running`, once the test is due */
    struct hc_host_probe probe;
    struct hc_round *round; /* NULL: none is running */
    struct hc_timer start_timer;
    struct hc_timer straggler_timer; /* ends a round in which one server gives no result */
    unsigned n_rounds_left;
    uint64_t lost_ns; /* of the schedule, when the test started */
    bool is_running;
    bool is_silent_here;
};

/* ---- the share of silent hosts ---- */

static int host_compare(const void *a, const void *b)
{
    const struct hc_watched_host *x = a;
    const struct hc_watched_host *y = b;
    const int order = memcmp(x->ip.bytes, y->ip.bytes, MIN(x->ip.len, y->ip.len));
    return x->ip.len != y->ip.len ? x->ip.len - y->ip.len : order;
}

static void hosts_add_tests(struct buf *hosts, const struct list *tests)
{
    for (struct list *link = tests->next; link != tests; link = link->next) {
        const struct hc_host_test *test = container_of(link, struct hc_host_test, link);
        const struct hc_watched_host host = {.ip = sockaddr_ip(&test->probe.address),
                                             .is_silent = true};
        buf_add(hosts, &host, sizeof host);
    }
}

/* Returns true if most watched hosts are silent, or without memory. The connections of one host
 * count once, so the loss of a host with many instances is no such case. */
static bool hosts_are_mostly_silent(struct hc *hc)
{
    struct buf entries = BUF_INIT;
    hc_watches_list(&hc->loop, &entries);
    hosts_add_tests(&entries, &hc->host_tests.waiting);
    hosts_add_tests(&entries, &hc->host_tests.running);
    if (!buf_ok(&entries) || entries.len == 0) {
        buf_fini(&entries);
        return true;
    }
    struct hc_watched_host *hosts = (void *)entries.p;
    const size_t n_entries = entries.len / sizeof *hosts;
    size_t n_hosts = 0;
    size_t n_silent = 0;
    qsort(hosts, n_entries, sizeof *hosts, host_compare);
    for (size_t i = 0, next = 0; i < n_entries; i = next) {
        bool is_silent = true;
        for (; next < n_entries && ip_equal(hosts[next].ip, hosts[i].ip); next++) {
            is_silent = is_silent && hosts[next].is_silent;
        }
        n_hosts++;
        n_silent += is_silent ? 1 : 0;
    }
    buf_fini(&entries);
    return n_silent >= SILENT_HOSTS_MIN && 2 * n_silent > n_hosts;
}

static bool host_tests_are_suspended(const struct hc *hc)
{
    return hc_loop_now() < hc->host_tests.suspended_until_ns;
}

static void host_tests_review(struct hc *hc)
{
    struct hc_host_tests *tests = &hc->host_tests;
    const uint64_t now_ns = hc_loop_now();
    if (host_tests_are_suspended(hc) || now_ns < tests->counted_ns + COUNT_LIFETIME_NS) {
        return;
    }
    tests->counted_ns = now_ns;
    if (hosts_are_mostly_silent(hc)) {
        tests->suspended_until_ns =
            now_ns + SUSPENSION_NS + (uint64_t)hc->loop.host_timeout_s * 1000 * MS_NS;
        log_warn("agent",
                 "Most watched hosts have stopped responding, so check_host_timeout is "
                 "suspended: "
                 "hint=\"check the network of this agent\"");
    }
}

/* ---- one test ---- */

void hc_host_test_cancel(struct hc_check *check)
{
    struct hc_host_test *test = check->host_test;
    if (test == NULL) {
        return;
    }
    if (test->is_running) {
        check->hc->host_tests.n_running--;
        hc_host_probe_cancel(&test->probe);
    }
    hc_schedule_clear(&check->hc->loop.schedule, &test->start_timer);
    hc_schedule_clear(&check->hc->loop.schedule, &test->straggler_timer);
    if (test->round != NULL) {
        hc_round_abandon(test->round);
    }
    list_remove(&test->link);
    free(test);
    check->host_test = NULL;
}

static void host_test_end_as_close(struct hc_host_test *test)
{
    struct hc_check *check = test->check;
    hc_host_test_cancel(check);
    hc_check_connection_closed(check, true);
}

static void host_test_end_as_lost(struct hc_host_test *test)
{
    struct hc_check *check = test->check;
    char address[SOCKADDR_TEXT_SIZE];
    char output[SOCKADDR_TEXT_SIZE + 80];
    sockaddr_format(&test->probe.address, address);
    (void)snprintf(output, sizeof output,
                   "The host of %s has not responded for %ds (check_host_timeout)", address,
                   check->hc->loop.host_timeout_s);
    metrics_count(check->hc->host_tests.lost_metric, 1);
    hc_host_test_cancel(check);
    hc_check_host_lost(check, slice_str(output));
}

/* Ends @test if the result that has just arrived decides it. That may free @test. */
static void host_test_advance(struct hc_host_test *test, bool is_silent)
{
    struct hc *hc = test->check->hc;
    if (is_silent && (!test->is_silent_here || test->round != NULL)) {
        return;
    }
    if (is_silent) {
        host_tests_review(hc);
    }
    if (is_silent && !host_tests_are_suspended(hc) && !hc_stalled_since(hc, test->lost_ns)) {
        host_test_end_as_lost(test);
    } else {
        host_test_end_as_close(test);
    }
    hc_host_tests_next(hc);
    hc_publisher_flush(hc);
}

static void on_host_probe_done(struct hc_host_probe *probe, bool is_silent)
{
    struct hc_host_test *test = container_of(probe, struct hc_host_test, probe);
    test->is_silent_here = is_silent;
    host_test_advance(test, is_silent);
}

static void on_host_round_done(void *arg, const struct hc_verdict *verdict);

static void on_straggler_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_host_test *test = container_of(timer, struct hc_host_test, straggler_timer);
    if (test->round != NULL) {
        hc_round_conclude(test->round);
    }
}

/* Returns the host in the definition of @check, or an empty slice if that is invalid. */
static struct slice lost_host_of(const struct hc_check *check)
{
    struct reg_check definition;
    struct url target;
    const bool is_valid = reg_check_decode(buf_slice(&check->def), &definition) == 0 &&
                          hc_remote_parse_target(&definition.probe, &target);
    return is_valid ? target.host : slice_of(NULL, 0);
}

/* Starts the next round, if one is left. Returns false if that fails. */
static bool host_test_next_round(struct hc_host_test *test)
{
    struct hc *hc = test->check->hc;
    if (test->n_rounds_left == 0) {
        return true;
    }
    char address[URL_HOST_MAX + SOCKADDR_TEXT_SIZE];
    const struct slice host = lost_host_of(test->check);
    if (--test->n_rounds_left == 0 && host.len > 0 && ip_version(host) == 0) {
        (void)snprintf(address, sizeof address, "%.*s:%u", SLICE_ARGS(host),
                       sockaddr_port(&test->probe.address));
    } else {
        sockaddr_format(&test->probe.address, address);
    }
    const unsigned timeout_ms = (unsigned)(ROUND_MS + 2 * test->probe.round_trip_ns / MS_NS);
    buf_reset(&hc->scratch);
    hc_remote_address_query(&hc->scratch, slice_str(address), false, timeout_ms, true);
    const struct hc_round_options options = {.query = buf_slice(&hc->scratch),
                                             .timeout_ms = timeout_ms,
                                             .cause = HC_CAUSE_UNREACHED,
                                             .done = on_host_round_done,
                                             .arg = test};
    test->round = buf_ok(&hc->scratch) ? hc_round_start(hc, &options) : NULL;
    hc_schedule_set(&hc->loop.schedule, &test->straggler_timer,
                    hc_loop_now() + timeout_ms * MS_NS + HC_ROUND_STRAGGLER_NS);
    return test->round != NULL;
}

static void on_host_round_done(void *arg, const struct hc_verdict *verdict)
{
    struct hc_host_test *test = arg;
    test->round = NULL;
    host_test_advance(test, verdict->outcome == HC_OUTCOME_FAILED && !verdict->rejected &&
                                host_test_next_round(test));
}

/* Starts the waiting @test. Returns false if it cannot find a lost host. */
static bool host_test_run(struct hc_host_test *test)
{
    struct hc_check *check = test->check;
    struct hc *hc = check->hc;
    if (host_tests_are_suspended(hc)) {
        return false;
    }
    list_remove(&test->link);
    list_push(&hc->host_tests.running, &test->link);
    hc->host_tests.n_running++;
    test->is_running = true;
    test->lost_ns = hc->loop.schedule.lost_ns;
    test->n_rounds_left = hc_confirm_is_possible(check) ? ROUNDS : 0;
    hc_host_probe_start(&test->probe, lost_host_of(check));
    return host_test_next_round(test);
}

void hc_host_tests_next(struct hc *hc)
{
    struct hc_host_tests *tests = &hc->host_tests;
    while (!list_empty(&tests->waiting) && tests->n_running < hc->pool.max / POOL_SHARE) {
        struct hc_host_test *test =
            container_of(list_pop(&tests->waiting), struct hc_host_test, link);
        if (!host_test_run(test)) {
            host_test_end_as_close(test);
        }
    }
}

static void on_start_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_host_test *test = container_of(timer, struct hc_host_test, start_timer);
    struct hc *hc = test->check->hc;
    metrics_count(hc->host_tests.silent_metric, 1);
    list_push(&hc->host_tests.waiting, &test->link);
    hc_host_tests_next(hc);
}

void hc_host_test_start(struct hc_check *check, const union hc_addr *address, uint64_t due_ns)
{
    struct hc *hc = check->hc;
    hc_host_test_cancel(check);
    struct hc_host_test *test = calloc(1, sizeof *test);
    if (test == NULL) {
        hc_check_connection_closed(check, true);
        return;
    }
    test->check = check;
    test->probe.loop = &hc->loop;
    test->probe.address = *address;
    test->probe.round_trip_ns =
        MIN(hc_response_times_connect_ns(&check->pool_entry.times), ROUND_TRIP_MAX_NS);
    hc_timer_init(&test->straggler_timer, on_straggler_timer);
    test->probe.done = on_host_probe_done;
    check->host_test = test;
    list_init(&test->link);
    hc_timer_init(&test->start_timer, on_start_timer);
    hc_schedule_set(&hc->loop.schedule, &test->start_timer, due_ns);
}

void hc_host_tests_init(struct hc_host_tests *tests)
{
    list_init(&tests->waiting);
    list_init(&tests->running);
    tests->silent_metric = metrics_declare(&(struct metric_spec){
        .kind = METRIC_COUNTER,
        .name = "rollcall.check.silent_hosts_total",
        .help = "Watched connections whose host did not respond within check_host_timeout."});
    tests->lost_metric = metrics_declare(
        &(struct metric_spec){.kind = METRIC_COUNTER,
                              .name = "rollcall.check.lost_hosts_total",
                              .help = "Checks that failed because their host was lost."});
}
