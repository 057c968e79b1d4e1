/* librollcall when memory runs out: whichever allocation fails, it fails cleanly, and nothing
 * leaks.
 *
 * The linker sends the library's allocations here (WRAP in the Makefile), jansson's come by its own
 * hook. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/clock.h"
#include "client/balancer.h"
#include "client/service.h"
#include "client/values.h"

void *__real_malloc(size_t n);
void *__real_calloc(size_t n, size_t size);
void *__real_realloc(void *p, size_t n);
char *__real_strdup(const char *s);
void *__wrap_malloc(size_t n);
void *__wrap_calloc(size_t n, size_t size);
void *__wrap_realloc(void *p, size_t n);
char *__wrap_strdup(const char *s);

static atomic_long left = -1; /* allocations until the one that fails; below 0: none does */

static bool fails(void)
{
    return atomic_load(&left) >= 0 && atomic_fetch_sub(&left, 1) == 0;
}

void *__wrap_malloc(size_t n)
{
    return fails() ? NULL : __real_malloc(n);
}

void *__wrap_calloc(size_t n, size_t size)
{
    return fails() ? NULL : __real_calloc(n, size);
}

void *__wrap_realloc(void *p, size_t n)
{
    return fails() ? NULL : __real_realloc(p, n);
}

char *__wrap_strdup(const char *s)
{
    return fails() ? NULL : __real_strdup(s);
}

/* Run @step with each allocation failing in turn, until none is left to fail. */
static void with_each_failing(void (*step)(void))
{
    long n = 0;
    do {
        assert_true(n < 100000);
        atomic_store(&left, n++);
        step();
    } while (atomic_exchange(&left, -1) < 0);
    assert_true(n > 1);
}

/* ---- the steps ---- */

static const struct rollcall_service web = {
    .size = sizeof web,
    .name = "web",
    .id = "web-1",
    .port = 80,
    .tags = (const char *const[]){"a", "b", NULL},
    .meta = (const char *const[]){"k=v", NULL},
    .routes = (const char *const[]){"r GET /r", NULL},
    .http = "/health",
    .grpc = "/",
    .ttl_ms = 60000,
    .tcp = "",
    .warmup_ms = 1000,
    .failures_before_critical = 3,
    .check_tls = true,
    .check_tls_skip_verify = true,
    .check_tls_server_name = "web",
};

/* The body that registers the service is whole, or none. */
static void define_service(void)
{
    static char whole[2048]; /* the longest that ever came: without a failure */
    struct service s;
    struct buf out = BUF_INIT;
    if (service_init(&s, &web, NULL) == 0) {
        service_write(&s, "10.0.0.1", "", "passing", &out);
        service_fini(&s);
    }
    if (buf_ok(&out) && out.len > 0) {
        assert_true(out.len < sizeof whole);
        if (whole[0] == '\0') {
            memcpy(whole, out.p, out.len);
        }
        assert_int_equal(out.len, strlen(whole));
        assert_memory_equal(out.p, whole, out.len);
    }
    buf_fini(&out);
}

static void read_instances(void)
{
    static const char body[] =
        "[{\"Node\":{\"Address\":\"10.0.0.1\"},\"Service\":{\"ID\":\"a\",\"Address\":\"\",\"Port\":"
        "80,"
        "\"Tags\":[\"x\",\"y\"],\"Meta\":{\"k\":\"v\",\"l\":\"w\"}}},{\"Service\":{\"ID\":\"b\"}}]";
    struct instances *s = instances_decode(slice_str(body), SLICE_LIT(""));
    if (s != NULL) {
        const struct rollcall_instance *a = instances_public(s)->all[0];
        assert_string_equal(a->address, "10.0.0.1");
        assert_string_equal(a->tags[1], "y");
        assert_string_equal(a->meta[1], "l=w");
    }
    struct balancer *b = balancer_new(0, clock_mono_ms);
    const bool has_list = s != NULL && b != NULL && balancer_update(b, s);
    for (int n = 0; has_list && n < 4; n++) { /* the third pick is a trial */
        const struct rollcall_instance *i = balancer_pick(b);
        assert_non_null(i);
        rollcall_report_call(i, false);
        rollcall_release(i);
    }
    balancer_close(b);
    instances_unref(s);
}

static void read_values(void)
{
    static const char body[] =
        "[{\"Key\":\"a\",\"Value\":\"aGk=\",\"ModifyIndex\":1},"
        "{\"Key\":\"b\",\"Value\":null,\"ModifyIndex\":2}]";
    struct values v;
    if (values_decode(slice_str(body), &v)) {
        values_fini(&v);
    }
}

static void ignore_values(void *arg, const struct rollcall_value *const *values, size_t count)
{
    (void)arg;
    (void)values;
    (void)count;
}

/* No server is there, so that all that happens is tried and given up. */
static void use_client(void)
{
    const struct rollcall_options o = {.size = sizeof o,
                                       .addresses = "127.0.0.1:1,https://127.0.0.1:2",
                                       .token = "t",
                                       .datacenter = "d",
                                       .timeout_ms = 1};
    struct rollcall *c;
    struct rollcall_watch *w;
    struct rollcall_discovery *d;
    struct rollcall_lock *l;
    if (rollcall_new(&o, &c, NULL) != 0) {
        return;
    }
    (void)rollcall_register(c, &web, NULL, NULL);
    (void)rollcall_discover(c, "web", "a", NULL, NULL, &d, NULL);
    (void)rollcall_watch(c, "k", ignore_values, NULL, &w, NULL);
    assert_int_not_equal(rollcall_put(c, "k", "v", 1, NULL), 0);
    assert_int_not_equal(rollcall_lock(c, "k", "v", 0, NULL, NULL, &l, NULL), 0);
    rollcall_free(c);
}

static void a_definition_without_memory_is_refused(void **state)
{
    (void)state;
    define_service(); /* to compare with */
    with_each_failing(define_service);
}

static void answers_without_memory_are_none(void **state)
{
    (void)state;
    with_each_failing(read_instances);
    with_each_failing(read_values);
}

static void a_client_without_memory_gives_up_or_goes_on(void **state)
{
    (void)state;
    with_each_failing(use_client);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_definition_without_memory_is_refused),
        cmocka_unit_test(answers_without_memory_are_none),
        cmocka_unit_test(a_client_without_memory_gives_up_or_goes_on),
    };
    json_set_alloc_funcs(__wrap_malloc, free);
    /* No certificate is looked at here. To read the system's for each client would take most of the
     * time. */
    if (setenv("SSL_CERT_FILE", "/dev/null", 1) != 0 ||
        setenv("SSL_CERT_DIR", "/dev/null", 1) != 0) {
        return 1;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
