/* The functions of librollcall that never wait, against a server that works, refuses or hangs. A
 * call that waited for a hanging server would exceed the time limit of the test. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/version.h"
#include "client/loop.h"
#include "tests/support/fake.h"

enum { WAIT_MS = 60000, POLL_MS = 2, HOUR_MS = 3600000 };
enum mode { WORKS, REFUSES, HANGS };

struct world {
    struct fake *fake;
    struct rollcall *client;
    _Atomic enum mode mode;
    atomic_bool is_lock_busy;
    atomic_int requests, reads, releases, destroyed_sessions;
};

struct outcome {
    atomic_int calls;
    struct rollcall_result result;
};

static bool serve(struct fake_request *r)
{
    struct world *w = r->arg;
    const enum mode mode = w->mode;
    w->requests++;
    if (mode != WORKS) {
        return mode == HANGS ? fake_hang(r) : fake_reply(r, 403, 0, "Permission denied");
    }
    if (fake_is(r, "PUT /v1/session/create")) {
        return fake_reply(r, 200, 0, "{\"ID\":\"s\"}");
    }
    if (fake_is(r, "GET /v1/health/service/")) {
        return fake_reply(r, 200, 3, "[{\"Service\":{\"ID\":\"a\"}}]");
    }
    if (fake_is(r, "GET /v1/kv/missing")) {
        return fake_reply(r, 404, 3, "");
    }
    if (fake_is(r, "GET /v1/kv/")) {
        char body[128];
        (void)snprintf(body, sizeof body,
                       "[{\"Key\":\"k\",\"Value\":\"aGk=\",\"ModifyIndex\":3,\"Session\":\"%s\"}]",
                       w->is_lock_busy ? "other" : "s");
        w->reads++;
        return fake_reply(r, 200, 3, body);
    }
    w->releases += fake_is(r, "PUT /v1/kv/k?release=s");
    w->destroyed_sessions += fake_is(r, "PUT /v1/session/destroy/s");
    const bool conflicts = fake_is(r, "PUT /v1/kv/k?cas=2") ||
                           (w->is_lock_busy && fake_is(r, "PUT /v1/kv/k?acquire=s"));
    return fake_reply(r, 200, 0, conflicts ? "false" : "true");
}

static void start(struct world *w, enum mode mode, uint32_t timeout_ms)
{
    char address[32];
    *w = (struct world){.mode = mode};
    w->fake = fake_start(serve, w);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", fake_port(w->fake));
    const struct rollcall_options options = {
        .size = sizeof options, .addresses = address, .timeout_ms = timeout_ms};
    assert_int_equal(rollcall_new(&options, &w->client, NULL), 0);
}

static void stop(struct world *w)
{
    rollcall_free(w->client);
    fake_stop(w->fake);
}

static void wait_for(const atomic_int *counter, int value)
{
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};
    for (int waited_ms = 0; *counter < value; waited_ms += POLL_MS) {
        assert_true(waited_ms < WAIT_MS);
        (void)nanosleep(&pause, NULL); /* the loop tests again */
    }
}

static void store(void *arg, const struct rollcall_result *result)
{
    struct outcome *o = arg;
    o->result = *result;
    o->calls++;
}

static void expect(struct outcome *o, int code)
{
    wait_for(&o->calls, 1);
    assert_int_equal(o->calls, 1);
    assert_int_equal(o->result.code, code);
}

static void count_values(void *arg, const struct rollcall_value *const *values, size_t count)
{
    (void)values;
    *(atomic_int *)arg += (int)count;
}

static void the_version_is_that_of_the_program(void **state)
{
    (void)state;
    char text[32];
    const uint32_t n = rollcall_version();
    (void)snprintf(text, sizeof text, "%u.%u.%u", n / 10000, n / 100 % 100, n % 100);
    assert_string_equal(text, ROLLCALL_VERSION);
}

static void kv_calls_complete_with_their_results(void **state)
{
    (void)state;
    struct world w;
    struct outcome o[6] = {{.calls = 0}};
    start(&w, WORKS, HOUR_MS);
    assert_int_equal(rollcall_get_async(w.client, "", store, &o[0], NULL), ROLLCALL_EINVAL);
    assert_int_equal(rollcall_get_async(w.client, "k", NULL, NULL, NULL), ROLLCALL_EINVAL);
    assert_int_equal(rollcall_get_async(w.client, "k", store, &o[0], NULL), 0);
    assert_int_equal(rollcall_get_async(w.client, "missing", store, &o[1], NULL), 0);
    assert_int_equal(rollcall_put_async(w.client, "k", "v", 1, store, &o[2], NULL), 0);
    assert_int_equal(rollcall_cas_async(w.client, "k", "v", 1, 2, store, &o[3], NULL), 0);
    assert_int_equal(rollcall_delete_async(w.client, "k", store, &o[4], NULL), 0);
    assert_int_equal(rollcall_delete_async(w.client, "k", NULL, NULL, NULL), 0);
    expect(&o[0], 0);
    assert_string_equal(o[0].result.value->data, "hi");
    rollcall_value_free(o[0].result.value);
    expect(&o[1], ROLLCALL_ENOTFOUND);
    expect(&o[2], 0);
    expect(&o[3], ROLLCALL_ECONFLICT);
    expect(&o[4], 0);
    w.mode = REFUSES;
    assert_int_equal(rollcall_put_async(w.client, "k", "v", 1, store, &o[5], NULL), 0);
    expect(&o[5], ROLLCALL_EREFUSED);
    assert_string_equal(o[5].result.error.text, "status 403: Permission denied");
    stop(&w);
}

static void a_full_queue_completes_each_call_once(void **state)
{
    (void)state;
    static const struct {
        enum mode mode;
        uint32_t timeout_ms;
        int code;
    } rows[] = {
        {WORKS, HOUR_MS, 0}, {HANGS, 200, ROLLCALL_ETIMEOUT}, {HANGS, HOUR_MS, ROLLCALL_ECANCELED}};
    static struct outcome o[TASKS_MAX];
    for (size_t r = 0; r < sizeof rows / sizeof rows[0]; r++) {
        struct world w;
        start(&w, rows[r].mode, rows[r].timeout_ms);
        for (int n = 0; n < TASKS_MAX; n++) {
            o[n].calls = 0;
            assert_int_equal(rollcall_put_async(w.client, "k", "v", 1, store, &o[n], NULL), 0);
        }
        if (rows[r].code == ROLLCALL_ECANCELED) {
            assert_int_equal(rollcall_delete_async(w.client, "k", store, o, NULL), ROLLCALL_ELIMIT);
            wait_for(&w.requests, THROTTLED_MAX);
        }
        for (int n = 0; n < TASKS_MAX && rows[r].code != ROLLCALL_ECANCELED; n++) {
            wait_for(&o[n].calls, 1);
        }
        assert_true(rows[r].mode != WORKS || fake_connections(w.fake) < TASKS_MAX / 4);
        stop(&w);
        for (int n = 0; n < TASKS_MAX; n++) {
            expect(&o[n], rows[r].code);
        }
    }
}

struct chain {
    struct rollcall *client;
    struct rollcall_discovery *discovery;
    int codes[4];
};

static void continue_chain(void *arg, const struct rollcall_result *result)
{
    struct chain *c = arg;
    const struct rollcall_instance *i;
    c->codes[0] = result->code;
    c->codes[1] = rollcall_try_pick(c->discovery, &i, NULL);
    c->codes[2] = rollcall_delete_async(c->client, "k", continue_chain, c, NULL);
    c->codes[3] = rollcall_forget_async(c->discovery, continue_chain, c, NULL);
}

static void a_canceled_call_can_use_handles_but_not_start_a_call(void **state)
{
    (void)state;
    static const int expected[] = {ROLLCALL_ECANCELED, ROLLCALL_ETIMEOUT, ROLLCALL_ECANCELED,
                                   ROLLCALL_ECANCELED};
    struct world w;
    start(&w, HANGS, HOUR_MS);
    struct chain c = {.client = w.client};
    assert_int_equal(rollcall_discover(w.client, "web", NULL, NULL, NULL, &c.discovery, NULL), 0);
    assert_int_equal(rollcall_delete_async(w.client, "k", continue_chain, &c, NULL), 0);
    stop(&w);
    assert_memory_equal(c.codes, expected, sizeof expected);
}

static void discoveries_and_watches_do_not_wait_for_a_hanging_server(void **state)
{
    (void)state;
    struct world w;
    struct outcome o[2] = {{.calls = 0}};
    struct rollcall_discovery *d;
    struct rollcall_watch *watch;
    const struct rollcall_instance *i;
    const struct rollcall_instances *all;
    atomic_int values = 0;
    start(&w, HANGS, HOUR_MS);
    assert_int_equal(rollcall_discover(w.client, "web", NULL, NULL, NULL, &d, NULL), 0);
    assert_int_equal(rollcall_watch(w.client, "k", count_values, &values, &watch, NULL), 0);
    assert_int_equal(rollcall_try_pick(d, &i, NULL), ROLLCALL_ETIMEOUT);
    assert_int_equal(rollcall_try_list(d, &all, NULL), ROLLCALL_ETIMEOUT);
    assert_int_equal(rollcall_discovered(d, 0, NULL), ROLLCALL_ETIMEOUT);
    assert_int_equal(rollcall_watched(watch, 0, NULL), ROLLCALL_ETIMEOUT);
    assert_int_equal(rollcall_forget_async(d, store, &o[0], NULL), 0);
    assert_int_equal(rollcall_unwatch_async(watch, store, &o[1], NULL), 0);
    expect(&o[0], 0);
    expect(&o[1], 0);
    stop(&w);
}

static void picks_and_lists_wait_only_once(void **state)
{
    (void)state;
    struct world w;
    struct rollcall_discovery *d;
    const struct rollcall_instance *i;
    const struct rollcall_instances *all;
    start(&w, HANGS, 100);
    assert_int_equal(rollcall_discover(w.client, "web", NULL, NULL, NULL, &d, NULL), 0);
    for (int n = 0; n < HOUR_MS / 100; n++) {
        assert_int_equal(rollcall_pick(d, &i, NULL), ROLLCALL_ETIMEOUT);
        assert_int_equal(rollcall_list(d, &all, NULL), ROLLCALL_ETIMEOUT);
    }
    stop(&w);
}

static void a_refusal_is_returned_at_once(void **state)
{
    (void)state;
    struct world w;
    struct rollcall_discovery *d;
    struct rollcall_watch *watch;
    struct rollcall_error e[3];
    const struct rollcall_instance *i;
    const struct rollcall_instances *all;
    atomic_int values = 0;
    start(&w, REFUSES, HOUR_MS);
    assert_int_equal(rollcall_discover(w.client, "web", NULL, NULL, NULL, &d, NULL), 0);
    assert_int_equal(rollcall_watch(w.client, "k", count_values, &values, &watch, NULL), 0);
    assert_int_equal(rollcall_pick(d, &i, &e[0]), ROLLCALL_EREFUSED);
    assert_int_equal(rollcall_list(d, &all, &e[1]), ROLLCALL_EREFUSED);
    assert_int_equal(rollcall_watched(watch, HOUR_MS, &e[2]), ROLLCALL_EREFUSED);
    for (int n = 0; n < 3; n++) {
        assert_string_equal(e[n].text, "status 403: Permission denied");
    }
    stop(&w);
}

static void a_later_refusal_keeps_the_instances(void **state)
{
    (void)state;
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};
    struct world w;
    struct rollcall_discovery *d;
    struct rollcall_watch *watch;
    const struct rollcall_instance *i;
    atomic_int values = 0;
    start(&w, WORKS, HOUR_MS);
    assert_int_equal(rollcall_discover(w.client, "web", NULL, NULL, NULL, &d, NULL), 0);
    assert_int_equal(rollcall_watch(w.client, "k", count_values, &values, &watch, NULL), 0);
    assert_int_equal(rollcall_discovered(d, WAIT_MS, NULL), 0);
    assert_int_equal(rollcall_watched(watch, WAIT_MS, NULL), 0);
    assert_int_equal(values, 1);
    w.mode = REFUSES;
    for (int ms = 0; rollcall_discovered(d, 0, NULL) != ROLLCALL_EREFUSED; ms += POLL_MS) {
        assert_true(ms < WAIT_MS);
        (void)nanosleep(&pause, NULL); /* the loop tests again */
    }
    assert_int_equal(rollcall_try_pick(d, &i, NULL), 0);
    stop(&w);
    rollcall_report_call(i, false);
    rollcall_release(i);
}

static void a_forked_child_cannot_pick(void **state)
{
    (void)state;
    struct world w;
    struct rollcall_discovery *d;
    const struct rollcall_instance *i;
    int status;
    start(&w, WORKS, HOUR_MS);
    assert_int_equal(rollcall_discover(w.client, "web", NULL, NULL, NULL, &d, NULL), 0);
    assert_int_equal(rollcall_discovered(d, WAIT_MS, NULL), 0);
    const pid_t child = fork();
    if (child == 0) {
        _exit(rollcall_try_pick(d, &i, NULL) == ROLLCALL_EPLACE ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(rollcall_try_pick(d, &i, NULL), 0);
    rollcall_release(i);
    stop(&w);
}

static void a_lock_is_acquired_and_released(void **state)
{
    (void)state;
    struct world w;
    struct outcome o[3] = {{.calls = 0}};
    start(&w, WORKS, HOUR_MS);
    w.is_lock_busy = true;
    assert_int_equal(rollcall_lock_async(w.client, "k", "v", 0, NULL, store, &o[0], NULL), 0);
    expect(&o[0], ROLLCALL_ECONFLICT);
    assert_int_equal(rollcall_lock_async(w.client, "k", "v", HOUR_MS, NULL, store, &o[1], NULL), 0);
    wait_for(&w.reads, 1);
    assert_int_equal(o[1].calls, 0);
    w.is_lock_busy = false;
    expect(&o[1], 0);
    assert_true(rollcall_locked(o[1].result.lock));
    assert_int_equal(rollcall_unlock_async(o[1].result.lock, store, &o[2], NULL), 0);
    expect(&o[2], 0);
    assert_int_equal(w.releases, 1);
    assert_int_equal(w.destroyed_sessions, 2);
    stop(&w);
}

static void a_canceled_lock_destroys_its_session(void **state)
{
    (void)state;
    struct world w;
    struct outcome o = {.calls = 0};
    start(&w, WORKS, HOUR_MS);
    w.is_lock_busy = true;
    assert_int_equal(rollcall_lock_async(w.client, "k", NULL, HOUR_MS, NULL, store, &o, NULL), 0);
    wait_for(&w.reads, 1);
    stop(&w);
    expect(&o, ROLLCALL_ECANCELED);
    assert_int_equal(w.destroyed_sessions, 1);
}

static void an_unconfirmed_release_is_an_error(void **state)
{
    (void)state;
    struct world w;
    struct outcome o = {.calls = 0};
    struct rollcall_lock *lock;
    start(&w, WORKS, HOUR_MS);
    assert_int_equal(rollcall_lock(w.client, "k", NULL, 0, NULL, NULL, &lock, NULL), 0);
    w.mode = REFUSES;
    assert_int_equal(rollcall_unlock_async(lock, store, &o, NULL), 0);
    expect(&o, ROLLCALL_EREFUSED);
    stop(&w);
}

static void unlock_in_callback(void *arg, const struct rollcall_result *result)
{
    (void)arg;
    rollcall_unlock(result->lock);
}

static void a_callback_can_release_a_lock(void **state)
{
    (void)state;
    struct world w;
    start(&w, WORKS, HOUR_MS);
    assert_int_equal(
        rollcall_lock_async(w.client, "k", NULL, 0, NULL, unlock_in_callback, NULL, NULL), 0);
    wait_for(&w.destroyed_sessions, 1);
    assert_int_equal(w.releases, 1);
    stop(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_version_is_that_of_the_program),
        cmocka_unit_test(kv_calls_complete_with_their_results),
        cmocka_unit_test(a_full_queue_completes_each_call_once),
        cmocka_unit_test(a_canceled_call_can_use_handles_but_not_start_a_call),
        cmocka_unit_test(discoveries_and_watches_do_not_wait_for_a_hanging_server),
        cmocka_unit_test(picks_and_lists_wait_only_once),
        cmocka_unit_test(a_refusal_is_returned_at_once),
        cmocka_unit_test(a_later_refusal_keeps_the_instances),
        cmocka_unit_test(a_forked_child_cannot_pick),
        cmocka_unit_test(a_lock_is_acquired_and_released),
        cmocka_unit_test(a_canceled_lock_destroys_its_session),
        cmocka_unit_test(an_unconfirmed_release_is_an_error),
        cmocka_unit_test(a_callback_can_release_a_lock),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
