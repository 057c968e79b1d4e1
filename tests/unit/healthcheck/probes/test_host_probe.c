/* The test of a host, on loopback. A listener with a full queue drops connection requests. */
#include <assert.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "healthcheck/probes/host_probe.h"

enum target { REFUSES, ACCEPTS, IS_SILENT };

static bool is_done;
static bool was_silent;

static void on_done(struct hc_host_probe *probe, bool is_silent)
{
    (void)probe;
    assert_false(is_done);
    is_done = true;
    was_silent = is_silent;
}

/* Returns whether a probe reports silence for @host, if 127.0.0.2 behaves like @target. */
static bool run(enum target target, const char *host)
{
    struct hc_loop loop;
    struct errmsg e;
    struct hc_host_probe probe = {.loop = &loop, .done = on_done};
    socklen_t size = sizeof probe.address.v4;
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    assert(listener >= 0 && client >= 0);
    assert_true(sockaddr_parse(SLICE_LIT("127.0.0.2"), 0, &probe.address));
    assert_int_equal(bind(listener, &probe.address.any, size), 0);
    assert_int_equal(getsockname(listener, &probe.address.any, &size), 0);
    if (target != REFUSES) {
        assert_int_equal(listen(listener, 0), 0);
    }
    if (target == IS_SILENT) {
        assert_int_equal(connect(client, &probe.address.any, size), 0);
    }
    assert_int_equal(hc_loop_init(&loop, 1, &e), 0);
    is_done = false;
    hc_host_probe_start(&probe, slice_str(host));
    assert_false(is_done);
    while (!is_done) {
        (void)uv_run(&loop.uv, UV_RUN_ONCE);
    }
    hc_host_probe_cancel(&probe);
    hc_loop_fini(&loop);
    close(client);
    close(listener);
    return was_silent;
}

static void any_response_shows_that_the_host_is_alive(void **unused)
{
    (void)unused;
    assert_false(run(REFUSES, "127.0.0.2"));
    assert_false(run(ACCEPTS, "127.0.0.2"));
    assert_true(run(IS_SILENT, "127.0.0.2"));
}

/* The connection has followed a redirect, or the name has changed since it was opened. */
static void an_address_that_is_not_the_targets_proves_nothing(void **unused)
{
    (void)unused;
    assert_false(run(IS_SILENT, "127.0.0.3"));
    assert_false(run(IS_SILENT, "localhost"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_response_shows_that_the_host_is_alive),
        cmocka_unit_test(an_address_that_is_not_the_targets_proves_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
