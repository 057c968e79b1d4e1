/* Tests the lock protocol against a transport that replays a script. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/clock_boot.h"
#include "base/list.h"
#include "client/key_lock.h"

#define FLAGS "3304740253564472344"
#define HELD_BY(session) "[{\"Key\":\"k\",\"Flags\":" FLAGS ",\"Session\":\"" session "\"}]"
#define READ "GET /v1/kv/k"
#define ACQUIRE "PUT /v1/kv/k acquire flags=" FLAGS
#define RENEW "PUT /v1/session/renew/me"

struct step {
    const char *request; /* NULL ends the script */
    int status;
    const char *body;
    uint64_t takes_ms; /* by how much the lease ages during the request */
};

struct scripted_lock {
    struct key_lock lock;
    _Atomic uint64_t renewed_ms;
    const struct step *next;
};

static int replay(struct key_lock *lock,
                  const struct key_lock_request *request,
                  struct key_lock_response *response,
                  struct errmsg *e)
{
    (void)e;
    struct scripted_lock *scripted = container_of(lock, struct scripted_lock, lock);
    const struct step *step = scripted->next++;
    struct buf text = BUF_INIT;
    buf_printf(&text, "%s %s%s", request->method, request->path, request->id);
    if (request->session_arg != NULL) {
        buf_printf(&text, " %s %s", request->session_arg, request->query);
    }
    buf_add_char(&text, '\0');
    assert_non_null(step->request);
    assert_string_equal(text.p, step->request);
    buf_fini(&text);
    scripted->renewed_ms -= step->takes_ms;
    *response = (struct key_lock_response){.status = step->status, .body = BUF_INIT};
    buf_add_str(&response->body, step->body);
    return 0;
}

static void scripted_init(struct scripted_lock *scripted, const struct step *script)
{
    static const struct key_lock_transport transport = {.send = replay};
    scripted->lock = (struct key_lock){.transport = &transport,
                                       .kind = &key_lock_exclusive,
                                       .key = "k",
                                       .renewed_ms = &scripted->renewed_ms,
                                       .session = "me"};
    scripted->renewed_ms = clock_boot_ms();
    scripted->next = script;
}

static void acquisition_sends_the_expected_requests(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        int64_t timeout_ms;
        int result;
        bool check_flags;
        struct step script[4];
    } cases[] = {
        {"free", 0, 0, false, {{ACQUIRE, 200, "true", 0}}},
        {"busy", 0, E_TIMEOUT, false, {{ACQUIRE, 200, "false", 0}}},
        {"read first", 0, 0, true, {{READ, 404, "", 0}, {ACQUIRE, 200, "true", 0}}},
        {"earlier response lost", 0, 0, true, {{READ, 200, HELD_BY("me"), 0}}},
        {"another use", 0, E_INVAL, true, {{READ, 200, "[{\"Key\":\"k\",\"Flags\":0}]", 0}}},
        {"invalid JSON", 0, E_PROTO, true, {{READ, 200, "[", 0}}},
        {"slow", 0, 0, false, {{ACQUIRE, 200, "true", KEY_LOCK_LEASE_MS}, {RENEW, 200, "", 0}}},
        {"invalidated while waiting",
         INT64_MAX,
         E_NOTFOUND,
         true,
         {{READ, 200, HELD_BY("other"), KEY_LOCK_RENEW_MS}, {RENEW, 404, "", 0}}},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct scripted_lock scripted;
        struct errmsg e;
        print_message("%s\n", cases[i].name);
        scripted_init(&scripted, cases[i].script);
        scripted.lock.check_flags = cases[i].check_flags;
        assert_int_equal(key_lock_acquire(&scripted.lock, cases[i].timeout_ms, &e),
                         cases[i].result);
        assert_null(scripted.next->request);
    }
}

/* A release without flags resets them, and Consul's clients then reject the key. */
static void release_keeps_the_flags(void **state)
{
    (void)state;
    static const struct step script[2] = {{"PUT /v1/kv/k release flags=" FLAGS, 200, "true", 0}};
    struct scripted_lock scripted;
    struct errmsg e;
    scripted_init(&scripted, script);
    assert_int_equal(key_lock_release(&scripted.lock, &e), 0);
}

static void slow_renewals_do_not_hide_the_loss_of_the_key(void **state)
{
    (void)state;
    struct scripted_lock scripted;
    struct key_lock *lock = &scripted.lock;
    struct errmsg e;
    scripted_init(&scripted, NULL);
    scripted.renewed_ms -= KEY_LOCK_RENEW_MS;
    assert_string_equal(key_lock_monitor_request(lock).method, "PUT");
    assert_int_equal(key_lock_monitor_response(lock, 200, SLICE_LIT(""), &e), 0);
    scripted.renewed_ms -= KEY_LOCK_RENEW_MS;
    const struct key_lock_request read = key_lock_monitor_request(lock);
    assert_string_equal(read.method, "GET");
    assert_int_equal(read.wait_ms, 0);
    assert_int_equal(key_lock_monitor_response(lock, 200, SLICE_LIT(HELD_BY("other")), &e),
                     E_NOTFOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(acquisition_sends_the_expected_requests),
        cmocka_unit_test(release_keeps_the_flags),
        cmocka_unit_test(slow_renewals_do_not_hide_the_loss_of_the_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
