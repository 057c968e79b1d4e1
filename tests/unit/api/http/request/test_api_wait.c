/* The waits and the lifetime of a request: api/http/request/wait.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/http/request/request.h"
#include "tests/support/api.h"

static struct test_api api;
static struct exchange exchange;
static struct request *request;
static struct buf events; /* one letter for each callback */

static void on_freed(void *arg)
{
    (void)arg;
    buf_add_char(&events, '.');
}

static void on_resumed(struct request *r, int status)
{
    request_close(r); /* the hold keeps it until this function returns */
    buf_add_char(&events, status == 0 ? 'r' : 'e');
}

static void on_failed(struct request *r, int status)
{
    (void)status;
    request_close(r);
    buf_add_char(&events, 'f');
}

static void on_canceled(struct request *r)
{
    (void)r;
    buf_add_char(&events, 'c');
}

static int setup(void **state)
{
    (void)state;
    test_api_init(&api);
    test_api_start(&api);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_api_stop(&api);
    buf_fini(&events);
    return 0;
}

static void begin_request(void)
{
    buf_reset(&events);
    request = request_new(api.loop, &exchange);
    api_at_end(&request->pub, on_freed, NULL);
}

static void the_type_decides_how_a_wait_ends(void **state)
{
    static const struct {
        struct wait_type type;
        bool disconnects;
        int status;
        const char *events;
    } rows[] = {
        {{.resume = on_resumed, .fail = on_failed}, false, 0, "r."},
        {{.resume = on_resumed, .fail = on_failed}, false, E_CONN, "f."},
        {{.resume = on_resumed}, false, E_CONN, "e."},
        {{.resume = on_resumed}, true, 0, "r."},
        {{.resume = on_resumed, .needs_client = true}, true, 0, "."},
        {{.resume = on_resumed, .cancel = on_canceled}, true, 0, "c."},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        begin_request();
        request_wait(request, &rows[i].type);
        if (rows[i].disconnects) {
            request_close(request);
        }
        if (events.len == 0) {
            request_resume(request, rows[i].status);
        }
        buf_add_char(&events, '\0');
        assert_string_equal(events.p, rows[i].events);
    }
}

static void a_queued_request_resumes_only_from_the_ready_queue(void **state)
{
    static const struct wait_type type = {.resume = on_resumed, .cancel = request_dequeue};
    struct list queue;
    (void)state;
    list_init(&queue);
    begin_request();
    request_enqueue(request, &queue, &type);
    request_run_ready(api.loop);
    request_wake(request, E_CONN);
    assert_int_equal(events.len, 0);
    request_run_ready(api.loop);
    assert_true(slice_is(buf_slice(&events), "e."));
    assert_int_equal(api.loop->n_queued, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_type_decides_how_a_wait_ends),
        cmocka_unit_test(a_queued_request_resumes_only_from_the_ready_queue),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
