/* librollcall's calls against servers that misbehave, over real sockets on loopback. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/rollcall.h"
#include "tests/support/fake.h"

static const char value[] = "[{\"Key\":\"k\",\"Value\":\"aGk=\",\"ModifyIndex\":5}]"; /* "hi" */

static struct rollcall *client(const char *addresses, uint32_t timeout_ms)
{
    const struct rollcall_options o = {
        .size = sizeof o, .addresses = addresses, .token = "", .timeout_ms = timeout_ms};
    struct rollcall *c;
    struct rollcall_error e;
    if (rollcall_new(&o, &c, &e) != 0) {
        fail_msg("%s", e.text);
    }
    return c;
}

static struct rollcall *client_of(const struct fake *a, const struct fake *b, uint32_t timeout_ms)
{
    char text[64];
    int n = snprintf(text, sizeof text, "127.0.0.1:%u", fake_port(a));
    if (b != NULL) {
        (void)snprintf(text + n, sizeof text - (size_t)n, ",127.0.0.1:%u", fake_port(b));
    }
    return client(text, timeout_ms);
}

static bool good(struct fake_request *r)
{
    return fake_reply(r, 200, 5, fake_is(r, "GET") ? value : "true");
}

/* ---- ways to misbehave ---- */

static bool close_at_once(struct fake_request *r)
{
    (void)r;
    return false;
}

static bool cut_body(struct fake_request *r)
{
    static const char half[] = "HTTP/1.1 200 OK\r\nContent-Length: 60\r\n\r\n[{\"Key\":";
    (void)fake_send(r, half, sizeof half - 1);
    return fake_reset(r);
}

static bool trickle(struct fake_request *r)
{
    static const char head[] = "HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n";
    bool there = fake_send(r, head, sizeof head - 1);
    while (there) {
        (void)usleep(10000); /* this is the fault that is played */
        there = fake_send(r, " ", 1);
    }
    return false;
}

static bool speak_nonsense(struct fake_request *r)
{
    (void)fake_send(r, "hello?\r\n", 8);
    return false;
}

static bool have_no_leader(struct fake_request *r)
{
    return fake_reply(r, 500, 0, "No cluster leader");
}

static bool be_busy(struct fake_request *r)
{
    return fake_reply(r, 503, 0, "too many requests wait");
}

static bool send_no_json(struct fake_request *r)
{
    return fake_reply(r, 200, 5, "<html>Welcome to the login page</html>");
}

static bool send_too_much(struct fake_request *r)
{
    static char megabyte[1 << 20];
    static const char head[] = "HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n";
    bool there = fake_send(r, head, sizeof head - 1);
    while (there) {
        there = fake_send(r, megabyte, sizeof megabyte);
    }
    return false;
}

struct counted {
    bool (*serve)(struct fake_request *r);
    atomic_uint asked;
};

static bool count(struct fake_request *r)
{
    struct counted *c = r->arg;
    atomic_fetch_add(&c->asked, 1);
    return c->serve(r);
}

/* Read the key with new clients until one has met the bad server first, which each second one does.
 */
static void a_read_survives_what_a_server_does(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        bool (*serve)(struct fake_request *r);
        int code;
    } rows[] = {
        {"closes at once", close_at_once, 0},
        {"resets", fake_reset, 0},
        {"resets in the body", cut_body, 0},
        {"speaks nonsense", speak_nonsense, 0},
        {"has no leader", have_no_leader, 0},
        {"is busy", be_busy, 0},
        {"hangs", fake_hang, 0},
        {"trickles", trickle, 0},
        {"sends no JSON", send_no_json, ROLLCALL_EREFUSED},
        {"sends too much", send_too_much, ROLLCALL_ELIMIT},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct counted bad = {.serve = rows[i].serve};
        struct fake *a = fake_start(count, &bad);
        struct fake *b = fake_start(good, NULL);
        for (unsigned tries = 0; atomic_load(&bad.asked) == 0; tries++) {
            assert_true(tries < 100);
            struct rollcall *c = client_of(a, b, 60000);
            struct rollcall_value *v = NULL;
            struct rollcall_error e = {""};
            int rc = rollcall_get(c, "k", &v, &e);
            if (rc != (atomic_load(&bad.asked) > 0 ? rows[i].code : 0)) {
                fail_msg("a server %s: %d, %s", rows[i].name, rc, e.text);
            }
            if (rc == 0) {
                assert_string_equal(v->data, "hi");
                rollcall_value_free(v);
            }
            rollcall_free(c);
        }
        fake_stop(a);
        fake_stop(b);
    }
}

static bool know_localhost(struct fake_request *r)
{
    return strstr(r->head, "\r\nHost: localhost\r\n") != NULL && good(r);
}

static void a_unix_socket_leads_to_a_server(void **state)
{
    (void)state;
    char folder[] = "/tmp/rollcall-client-XXXXXX";
    char path[64];
    char address[80];
    assert_non_null(mkdtemp(folder));
    (void)snprintf(path, sizeof path, "%s/http.sock", folder);
    (void)snprintf(address, sizeof address, "unix://%s", path);
    struct fake *a = fake_start_at(know_localhost, NULL, path);
    struct rollcall *c = client(address, 60000);
    struct rollcall_value *v = NULL;
    struct rollcall_error e = {""};
    if (rollcall_get(c, "k", &v, &e) != 0) {
        fail_msg("%s", e.text);
    }
    assert_string_equal(v->data, "hi");
    rollcall_value_free(v);
    rollcall_free(c);
    fake_stop(a);
    (void)unlink(path);
    (void)rmdir(folder);
}

static bool close_after_each(struct fake_request *r)
{
    (void)good(r); /* without a word of closing */
    return false;
}

static void kept_connections_may_close_at_any_time(void **state)
{
    (void)state;
    struct counted bad = {.serve = close_after_each};
    struct fake *a = fake_start(count, &bad);
    struct rollcall *c = client_of(a, NULL, 60000);
    for (unsigned i = 0; i < 50; i++) {
        struct rollcall_error e = {""};
        if (rollcall_put(c, "k", "hi", 2, &e) != 0) {
            fail_msg("%u: %s", i, e.text);
        }
    }
    rollcall_free(c);
    fake_stop(a);
    assert_int_equal(atomic_load(&bad.asked), 50); /* none was written twice */
}

static bool keep_open(struct fake_request *r)
{
    atomic_uint *most = r->arg;
    atomic_store(most, r->on_connection);
    return good(r);
}

static void connections_are_used_again(void **state)
{
    (void)state;
    atomic_uint most = 0;
    struct fake *a = fake_start(keep_open, &most);
    struct rollcall *c = client_of(a, NULL, 60000);
    for (unsigned i = 0; i < 10; i++) {
        assert_int_equal(rollcall_put(c, "k", "hi", 2, NULL), 0);
    }
    assert_int_equal(atomic_load(&most), 9);
    rollcall_free(c);
    fake_stop(a);
}

static void a_conditional_write_is_never_sent_twice(void **state)
{
    (void)state;
    static const struct {
        bool (*serve)(struct fake_request *r);
        int code;
        unsigned asked;
    } rows[] = {{close_at_once, ROLLCALL_EUNKNOWN, 1},
                {fake_reset, ROLLCALL_EUNKNOWN, 1},
                {have_no_leader, ROLLCALL_EUNKNOWN, 1},
                {good, 0, 1}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct counted bad = {.serve = rows[i].serve};
        struct fake *a = fake_start(count, &bad);
        struct rollcall *c = client_of(a, NULL, 60000);
        assert_int_equal(rollcall_cas(c, "k", "x", 1, 5, NULL), rows[i].code);
        assert_int_equal(atomic_load(&bad.asked), rows[i].asked);
        rollcall_free(c);
        fake_stop(a);
    }
}

/* ---- what servers say ---- */

static bool say(struct fake_request *r)
{
    return fake_is(r, "GET /v1/kv/missing ")    ? fake_reply(r, 404, 3, "")
           : fake_is(r, "PUT /v1/kv/k?cas=4 ")  ? fake_reply(r, 200, 0, "false")
           : fake_is(r, "PUT /v1/kv/k?cas=5 ")  ? fake_reply(r, 200, 0, "true\n")
           : fake_is(r, "DELETE /v1/kv/a%2Fb ") ? fake_reply(r, 200, 0, "true")
                                                : fake_reply(r, 403, 0, "Permission denied\n");
}

static void answers_become_codes_and_sentences(void **state)
{
    (void)state;
    struct fake *a = fake_start(say, NULL);
    struct rollcall *c = client_of(a, NULL, 60000);
    struct rollcall_value *v = NULL;
    struct rollcall_error e;
    assert_int_equal(rollcall_get(c, "missing", &v, &e), ROLLCALL_ENOTFOUND);
    assert_int_equal(rollcall_cas(c, "k", "", 0, 4, &e), ROLLCALL_ECONFLICT);
    assert_int_equal(rollcall_cas(c, "k", "", 0, 5, &e), 0);
    assert_int_equal(rollcall_delete(c, "a/b", &e), 0);
    assert_int_equal(rollcall_put(c, "secret", "x", 1, &e), ROLLCALL_EREFUSED);
    assert_string_equal(e.text, "status 403: Permission denied");
    assert_int_equal(rollcall_put(c, "", "x", 1, &e), ROLLCALL_EINVAL);
    assert_null(v);
    rollcall_free(c);
    fake_stop(a);
}

static bool want_token(struct fake_request *r)
{
    bool ok = strstr(r->head, "\r\nX-Consul-Token: t0ken\r\n") != NULL &&
              fake_is(r, "PUT /v1/kv/k?dc=far ");
    return fake_reply(r, ok ? 200 : 403, 0, ok ? "true" : r->head);
}

static void the_environment_names_servers_and_token(void **state)
{
    (void)state;
    struct fake *a = fake_start(want_token, NULL);
    char address[64];
    (void)snprintf(address, sizeof address, "http://localhost:%u", fake_port(a));
    assert_int_equal(setenv("CONSUL_HTTP_ADDR", address, 1), 0);
    assert_int_equal(setenv("CONSUL_HTTP_TOKEN", "t0ken", 1), 0);
    const struct rollcall_options o = {.size = sizeof o, .datacenter = "far", .timeout_ms = 60000};
    struct rollcall *c;
    struct rollcall_error e = {""};
    assert_int_equal(rollcall_new(&o, &c, NULL), 0);
    if (rollcall_put(c, "k", "x", 1, &e) != 0) {
        fail_msg("%s", e.text);
    }
    rollcall_free(c);
    assert_int_equal(unsetenv("CONSUL_HTTP_ADDR"), 0);
    assert_int_equal(unsetenv("CONSUL_HTTP_TOKEN"), 0);
    fake_stop(a);
}

static bool want_credentials(struct fake_request *r)
{
    return strstr(r->head, "\r\nAuthorization: Basic YTpi\r\n") != NULL ? want_token(r)
                                                                        : fake_reply(r, 401, 0, "");
}

static void the_environment_has_a_token_file_and_credentials(void **state)
{
    (void)state;
    struct fake *a = fake_start(want_credentials, NULL);
    char address[64];
    char path[] = "/tmp/rollcall-token-XXXXXX";
    const int fd = mkstemp(path);
    assert_int_equal(write(fd, "t0ken\r\n", 7), 7);
    assert_int_equal(close(fd), 0);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", fake_port(a));
    assert_int_equal(setenv("CONSUL_HTTP_TOKEN_FILE", path, 1), 0);
    assert_int_equal(setenv("ROLLCALL_HTTP_AUTH", "a:b", 1), 0);
    const struct rollcall_options o = {
        .size = sizeof o, .addresses = address, .datacenter = "far", .timeout_ms = 60000};
    struct rollcall *c;
    struct rollcall_error e = {""};
    assert_int_equal(rollcall_new(&o, &c, NULL), 0);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rollcall_put(c, "k", "x", 1, &e), 0);
    rollcall_free(c);
    assert_int_equal(rollcall_new(&o, &c, &e), ROLLCALL_EINVAL);
    assert_non_null(strstr(e.text, path));
    assert_int_equal(unsetenv("CONSUL_HTTP_TOKEN_FILE"), 0);
    assert_int_equal(unsetenv("ROLLCALL_HTTP_AUTH"), 0);
    fake_stop(a);
}

static void count_line(void *arg, const char *line)
{
    assert_memory_equal(line, "no registry server responds", 27);
    atomic_fetch_add((atomic_uint *)arg, 1);
}

static void without_any_server_a_call_ends_in_time(void **state)
{
    (void)state;
    struct fake *gone = fake_start(good, NULL);
    char address[64];
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", fake_port(gone));
    fake_stop(gone);
    atomic_uint lines = 0;
    const struct rollcall_options o = {.size = sizeof o,
                                       .addresses = address,
                                       .timeout_ms = 200,
                                       .log = count_line,
                                       .log_arg = &lines};
    struct rollcall *c;
    struct rollcall_error e;
    assert_int_equal(rollcall_new(&o, &c, NULL), 0);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(rollcall_put(c, "k", "x", 1, &e), ROLLCALL_ETIMEOUT);
        assert_string_equal(e.text, "connect: Connection refused");
    }
    rollcall_free(c);
    assert_int_equal(atomic_load(&lines), 1); /* the log tells of changes, not of tries */
}

static void bad_options_are_refused(void **state)
{
    (void)state;
    struct rollcall *c;
    struct rollcall_error e;
    const struct rollcall_options no_size = {.addresses = "127.0.0.1:1"};
    const struct rollcall_options bad_token = {.size = sizeof bad_token, .token = "a\r\nX: y"};
    const struct rollcall_options bad_address = {.size = sizeof bad_address,
                                                 .addresses = "unix://x"};
    assert_int_equal(rollcall_new(&no_size, &c, &e), ROLLCALL_EINVAL);
    assert_int_equal(rollcall_new(&bad_token, &c, &e), ROLLCALL_EINVAL);
    assert_null(strstr(e.text, "X: y")); /* a token is never shown */
    assert_int_equal(rollcall_new(&bad_address, &c, &e), ROLLCALL_EINVAL);
}

/* ---- where calls may be made ---- */

struct inside {
    struct rollcall *c;
    atomic_int code;
};

static void call_inside(void *arg, const struct rollcall_value *const *values, size_t n)
{
    struct inside *i = arg;
    (void)values;
    (void)n;
    atomic_store(&i->code, rollcall_put(i->c, "k", "x", 1, NULL));
}

static void a_callback_cannot_wait(void **state)
{
    (void)state;
    struct fake *a = fake_start(good, NULL);
    struct inside i = {.c = client_of(a, NULL, 60000)};
    struct rollcall_watch *w;
    assert_int_equal(rollcall_watch(i.c, "k", call_inside, &i, &w, NULL), 0);
    while (atomic_load(&i.code) == 0) {
        assert_int_equal(rollcall_put(i.c, "k", "x", 1, NULL), 0); /* passes time */
    }
    rollcall_unwatch(w);
    assert_int_equal(atomic_load(&i.code), ROLLCALL_EPLACE);
    rollcall_free(i.c);
    fake_stop(a);
}

static void a_child_process_cannot_use_its_parents_client(void **state)
{
    (void)state;
    struct fake *a = fake_start(good, NULL);
    struct rollcall *c = client_of(a, NULL, 60000);
    pid_t child = fork();
    if (child == 0) {
        int rc = rollcall_put(c, "k", "x", 1, NULL);
        rollcall_free(c); /* does nothing, and returns */
        _exit(rc == ROLLCALL_EPLACE ? 0 : 1);
    }
    int status = -1;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(rollcall_put(c, "k", "x", 1, NULL), 0);
    rollcall_free(c);
    fake_stop(a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_read_survives_what_a_server_does),
        cmocka_unit_test(a_unix_socket_leads_to_a_server),
        cmocka_unit_test(kept_connections_may_close_at_any_time),
        cmocka_unit_test(connections_are_used_again),
        cmocka_unit_test(a_conditional_write_is_never_sent_twice),
        cmocka_unit_test(answers_become_codes_and_sentences),
        cmocka_unit_test(the_environment_has_a_token_file_and_credentials),
        cmocka_unit_test(the_environment_names_servers_and_token),
        cmocka_unit_test(without_any_server_a_call_ends_in_time),
        cmocka_unit_test(bad_options_are_refused),
        cmocka_unit_test(a_callback_cannot_wait),
        cmocka_unit_test(a_child_process_cannot_use_its_parents_client),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
