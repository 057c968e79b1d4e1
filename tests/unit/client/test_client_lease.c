/* The lease of a lock and the heartbeats of librollcall, when servers hang or have no leader. The
 * tests advance CLOCK_BOOTTIME, as a suspension of the machine does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/rollcall.h"
#include "tests/support/fake.h"

enum { WAIT_MS = 60000, POLL_MS = 5, LOCK_DELAY_S = 15 };
enum fault { HEALTHY, HANGS, LEADERLESS };

struct mock_server {
    struct fake *fake;
    _Atomic enum fault fault;
    atomic_int renewal_takes_s;
    atomic_int renewals;
    atomic_int heartbeats;
};

static atomic_int suspended_s;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    const int rc = (int)syscall(SYS_clock_gettime, clock, now);
    if (rc == 0 && clock == CLOCK_BOOTTIME) {
        now->tv_sec += suspended_s;
    }
    return rc;
}

static bool serve(struct fake_request *r)
{
    struct mock_server *server = r->arg;
    const enum fault fault = server->fault;
    if (fault != HEALTHY) {
        return fault == HANGS ? fake_hang(r) : fake_reply(r, 500, 0, "No cluster leader");
    }
    if (fake_is(r, "PUT /v1/session/create")) {
        return fake_reply(r, 200, 0, "{\"ID\":\"s\"}");
    }
    if (fake_is(r, "GET /v1/kv/")) {
        return fake_reply(r, 200, 3,
                          "[{\"Key\":\"k\",\"Value\":null,\"ModifyIndex\":3,\"Session\":\"s\"}]");
    }
    if (fake_is(r, "PUT /v1/session/renew/")) {
        if (server->renewal_takes_s > 0) {
            server->fault = LEADERLESS;
            suspended_s += server->renewal_takes_s;
        }
        server->renewals++;
    }
    server->heartbeats += fake_is(r, "PUT /v1/agent/check/update/");
    return fake_reply(r, 200, 0, "true");
}

static void wait_for(const atomic_int *counter, int value)
{
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};
    for (int waited_ms = 0; *counter < value; waited_ms += POLL_MS) {
        assert_true(waited_ms < WAIT_MS);
        (void)nanosleep(&pause, NULL); /* the loop tests again */
    }
}

static void count_loss(void *arg)
{
    (*(atomic_int *)arg)++;
}

/* Starts two servers, and returns a client of the first @count. */
static struct rollcall *start(struct mock_server servers[2], int count)
{
    char addresses[64];
    struct rollcall *client;
    servers[0].fake = fake_start(serve, &servers[0]);
    servers[1].fake = fake_start(serve, &servers[1]);
    (void)snprintf(addresses, sizeof addresses, "127.0.0.1:%u,127.0.0.1:%u",
                   fake_port(servers[0].fake), fake_port(servers[count - 1].fake));
    const struct rollcall_options options = {
        .size = sizeof options, .addresses = addresses, .timeout_ms = WAIT_MS};
    assert_int_equal(rollcall_new(&options, &client, NULL), 0);
    return client;
}

static void stop(struct mock_server servers[2], struct rollcall *client)
{
    servers[0].fault = servers[1].fault = HEALTHY;
    rollcall_free(client);
    fake_stop(servers[0].fake);
    fake_stop(servers[1].fake);
}

static void a_suspension_counts_toward_the_lease(void **state)
{
    (void)state;
    struct mock_server servers[2] = {{.fault = HEALTHY}, {.fault = HEALTHY}};
    struct rollcall *client = start(servers, 1);
    struct rollcall_lock *lock;
    atomic_int losses = 0;
    assert_int_equal(rollcall_lock(client, "k", NULL, 0, count_loss, &losses, &lock, NULL), 0);
    servers[0].fault = HANGS;
    suspended_s += LOCK_DELAY_S - 1;
    assert_false(rollcall_locked(lock));
    wait_for(&losses, 1);
    stop(servers, client);
    assert_int_equal(losses, 1);
}

static void the_lease_starts_when_the_renewal_is_sent(void **state)
{
    (void)state;
    struct mock_server servers[2] = {{.renewal_takes_s = 5}, {.fault = HEALTHY}};
    struct rollcall *client = start(servers, 1);
    struct rollcall_lock *lock;
    const struct timespec delivery = {.tv_nsec = 200 * 1000000L};
    assert_int_equal(rollcall_lock(client, "k", NULL, 0, NULL, NULL, &lock, NULL), 0);
    suspended_s += 3;
    wait_for(&servers[0].renewals, 1);
    (void)nanosleep(&delivery, NULL); /* if it is too short, the test only proves less */
    suspended_s += LOCK_DELAY_S - 1 - 5;
    assert_false(rollcall_locked(lock));
    stop(servers, client);
}

static void a_lock_is_renewed_at_the_server_that_has_a_leader(void **state)
{
    (void)state;
    struct mock_server servers[2] = {{.fault = HEALTHY}, {.fault = LEADERLESS}};
    struct rollcall *client = start(servers, 2);
    struct rollcall_lock *lock;
    assert_int_equal(rollcall_lock(client, "k", NULL, 0, NULL, NULL, &lock, NULL), 0);
    servers[1].fault = HEALTHY;
    servers[0].fault = LEADERLESS;
    suspended_s += 3;
    wait_for(&servers[1].renewals, 1);
    assert_true(rollcall_locked(lock));
    stop(servers, client);
}

static void heartbeats_move_to_the_server_that_accepts_them(void **state)
{
    (void)state;
    const struct rollcall_service service = {
        .size = sizeof service, .name = "web", .port = 80, .ttl_ms = 1000};
    for (enum fault fault = HANGS; fault <= LEADERLESS; fault++) {
        struct mock_server servers[2] = {{.fault = HEALTHY}, {.fault = LEADERLESS}};
        struct rollcall *client = start(servers, 2);
        assert_int_equal(rollcall_register(client, &service, NULL, NULL), 0);
        wait_for(&servers[0].heartbeats, 1);
        servers[1].fault = HEALTHY;
        servers[0].fault = fault;
        wait_for(&servers[1].heartbeats, 1);
        stop(servers, client);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_suspension_counts_toward_the_lease),
        cmocka_unit_test(the_lease_starts_when_the_renewal_is_sent),
        cmocka_unit_test(a_lock_is_renewed_at_the_server_that_has_a_leader),
        cmocka_unit_test(heartbeats_move_to_the_server_that_accepts_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
