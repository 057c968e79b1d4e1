/* librollcall's background work against a small registry that forgets, changes and dies:
 * registration, discovery, watches and locks, over real sockets on loopback. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "client/rollcall.h"
#include "tests/support/fake.h"

enum { WAIT_S = 60, TRACE_SIZE = 4096 };

/* What the registry holds. Requests are written to @trace, one word each. */
struct registry {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool stopping;
    const char
        *forgets; /* with which answer it says that it does not know a check; NULL: it knows */
    int forgets_status;
    bool refuses;
    uint64_t index;
    const char *body; /* of what is followed; NULL: 404 */
    char holder[32];  /* the session that has the lock */
    char trace[TRACE_SIZE];
    struct fake *fake;
};

static void trace(struct registry *g, const char *word)
{
    size_t n = strlen(g->trace);
    (void)snprintf(g->trace + n, sizeof g->trace - n, "%s ", word);
    (void)pthread_cond_broadcast(&g->changed);
}

/* Wait until the trace holds @words, one behind the other; a limit only ends a test that fails. */
static void wait_trace(struct registry *g, const char *words)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += WAIT_S;
    (void)pthread_mutex_lock(&g->lock);
    int rc = 0;
    while (strstr(g->trace, words) == NULL && rc == 0) {
        rc = pthread_cond_timedwait(&g->changed, &g->lock, &until);
    }
    char now[TRACE_SIZE];
    memcpy(now, g->trace, sizeof now);
    (void)pthread_mutex_unlock(&g->lock);
    if (rc != 0) {
        fail_msg("waited for \"%s\" in \"%s\"", words, now);
    }
}

/* Where @words are in the trace; SIZE_MAX: nowhere. */
static size_t find(struct registry *g, const char *words)
{
    (void)pthread_mutex_lock(&g->lock);
    const char *at = strstr(g->trace, words);
    size_t place = at != NULL ? (size_t)(at - g->trace) : SIZE_MAX;
    (void)pthread_mutex_unlock(&g->lock);
    return place;
}

static void expect_trace(struct registry *g, const char *all)
{
    (void)pthread_mutex_lock(&g->lock);
    assert_string_equal(g->trace, all);
    (void)pthread_mutex_unlock(&g->lock);
}

static void set(struct registry *g, uint64_t index, const char *body)
{
    (void)pthread_mutex_lock(&g->lock);
    g->index = index;
    g->body = body;
    (void)pthread_cond_broadcast(&g->changed);
    (void)pthread_mutex_unlock(&g->lock);
}

/* ---- the registry's side ---- */

static bool serve_service(struct registry *g, struct fake_request *r)
{
    if (fake_is(r, "PUT /v1/agent/service/register?replace-existing-checks=true ")) {
        trace(g, "register");
        g->forgets = NULL;
        return g->refuses ? fake_reply(r, 403, 0, "Permission denied") : fake_reply(r, 200, 0, "");
    }
    if (fake_is(r, "PUT /v1/agent/service/deregister/web-1 ")) {
        trace(g, "deregister");
        return fake_reply(r, g->refuses ? 403 : 200, 0, "");
    }
    /* Reads of the owner depend on timers, so the trace omits them. */
    if (fake_is(r, "PUT /v1/agent/check/update/web-1-ttl ")) {
        trace(g, strstr(r->body, "\"warning\"") != NULL ? "warn" : "beat");
    }
    return g->forgets == NULL ? fake_reply(r, 200, 0, "{}")
                              : fake_reply(r, g->forgets_status, 0, g->forgets);
}

/* A blocking query. The lock is let go while it waits. */
static bool serve_follow(struct registry *g, struct fake_request *r)
{
    const char *index = strstr(r->head, "index=");
    uint64_t seen = index != NULL ? strtoull(index + 6, NULL, 10) : 0;
    trace(g, seen == 0 ? "ask" : "wait");
    while (seen != 0 && seen == g->index && !g->stopping) {
        (void)pthread_cond_wait(&g->changed, &g->lock);
    }
    return g->body != NULL ? fake_reply(r, 200, g->index, g->body)
                           : fake_reply(r, 404, g->index, "");
}

/* The key of the lock, which nobody waits for: an answer at once is allowed, too. */
static bool serve_lock(struct registry *g, struct fake_request *r)
{
    char body[128];
    if (fake_is(r, "PUT /v1/session/create ")) {
        trace(g, "create");
        return fake_reply(r, 200, 0, "{\"ID\":\"s-1\"}");
    }
    if (fake_is(r, "PUT /v1/session/renew/s-1 ")) {
        trace(g, "renew");
        return g->forgets != NULL ? fake_reply(r, 404, 0, g->forgets) : fake_reply(r, 200, 0, "[]");
    }
    if (fake_is(r, "PUT /v1/session/destroy/s-1 ")) {
        trace(g, "destroy");
        return fake_reply(r, 200, 0, "true");
    }
    if (fake_is(r, "PUT /v1/kv/lock?acquire=s-1&flags=3304740253564472344 ")) {
        bool free_now = g->holder[0] == '\0';
        trace(g, free_now ? "acquire" : "conflict");
        if (free_now) {
            (void)snprintf(g->holder, sizeof g->holder, "s-1");
        }
        return fake_reply(r, 200, 0, free_now ? "true" : "false");
    }
    if (fake_is(r, "PUT /v1/kv/lock?release=s-1&flags=3304740253564472344 ")) {
        trace(g, "release");
        return fake_reply(r, 200, 0, "true");
    }
    (void)snprintf(body, sizeof body,
                   "[{\"Key\":\"lock\",\"Value\":null,\"ModifyIndex\":3,\"Session\":\"%s\"}]",
                   g->holder);
    trace(g, "look");
    return fake_reply(r, 200, 3, body);
}

static bool serve(struct fake_request *r)
{
    struct registry *g = r->arg;
    if (fake_is(r, "GET /v1/status/ready")) {
        return fake_reply(r, 200, 0, "");
    }
    (void)pthread_mutex_lock(&g->lock);
    bool more = strstr(r->head, " /v1/agent/") != NULL ? serve_service(g, r)
                : strstr(r->head, "/session/") != NULL || strstr(r->head, "/kv/lock") != NULL
                    ? serve_lock(g, r)
                    : serve_follow(g, r);
    (void)pthread_mutex_unlock(&g->lock);
    return more;
}

static struct registry *registry_start(void)
{
    struct registry *g = calloc(1, sizeof *g);
    assert_non_null(g);
    (void)pthread_mutex_init(&g->lock, NULL);
    (void)pthread_cond_init(&g->changed, NULL);
    g->index = 10;
    g->fake = fake_start(serve, g);
    return g;
}

/* The server dies; what it knew can still be read. */
static void registry_die(struct registry *g)
{
    (void)pthread_mutex_lock(&g->lock);
    g->stopping = true;
    (void)pthread_cond_broadcast(&g->changed);
    (void)pthread_mutex_unlock(&g->lock);
    fake_stop(g->fake);
    g->fake = NULL;
}

static void registry_free(struct registry *g)
{
    if (g->fake != NULL) {
        registry_die(g);
    }
    (void)pthread_mutex_destroy(&g->lock);
    (void)pthread_cond_destroy(&g->changed);
    free(g);
}

static struct rollcall *client_of(struct registry *g, struct registry *other)
{
    char text[64];
    int n = snprintf(text, sizeof text, "127.0.0.1:%u", fake_port(g->fake));
    if (other != NULL) {
        (void)snprintf(text + n, sizeof text - (size_t)n, ",127.0.0.1:%u", fake_port(other->fake));
    }
    const struct rollcall_options o = {
        .size = sizeof o, .addresses = text, .timeout_ms = WAIT_S * 1000};
    struct rollcall *c;
    assert_int_equal(rollcall_new(&o, &c, NULL), 0);
    return c;
}

/* ---- registering ---- */

static const struct rollcall_service web = {.size = sizeof web,
                                            .name = "web",
                                            .id = "web-1",
                                            .port = 80,
                                            .ttl_ms = 60000};

static void a_service_is_registered_beaten_and_deregistered(void **state)
{
    (void)state;
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_registration *r;
    assert_int_equal(rollcall_register(c, &web, &r, NULL), 0);
    assert_int_equal(rollcall_registered(r, WAIT_S * 1000, NULL), 0);
    wait_trace(g, "register beat");
    char note[300] = "disk \"\xff\" is nearly full"; /* invalid, and truncated in a character */
    memset(note + strlen(note), '.', 254 - strlen(note));
    strcpy(note + 254, "\xc3\xa9");
    rollcall_report(r, ROLLCALL_WARNING, note);
    wait_trace(g, "warn");
    rollcall_report(r, ROLLCALL_PASSING, NULL);
    wait_trace(g, "warn beat");
    rollcall_release(NULL); /* the result of a failed rollcall_pick() */
    rollcall_release_all(NULL);
    rollcall_free(c);
    expect_trace(g, "register beat warn beat deregister ");
    registry_free(g);
}

static void a_service_that_the_registry_has_lost_comes_back(void **state)
{
    (void)state;
    static const struct {
        int status;
        const char *text;
    } rows[] = {{404, "Unknown check ID \"web-1-ttl\". Ensure that the check ID is passed"},
                {500, "CheckID \"web-1-ttl\" does not have associated TTL"},
                {500, "Unknown check \"web-1-ttl\""}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct registry *g = registry_start();
        struct rollcall *c = client_of(g, NULL);
        struct rollcall_registration *r;
        assert_int_equal(rollcall_register(c, &web, &r, NULL), 0);
        assert_int_equal(rollcall_registered(r, WAIT_S * 1000, NULL), 0);
        wait_trace(g, "register beat");
        (void)pthread_mutex_lock(&g->lock);
        g->forgets = rows[i].text;
        g->forgets_status = rows[i].status;
        (void)pthread_mutex_unlock(&g->lock);
        rollcall_report(r, ROLLCALL_PASSING, NULL);
        wait_trace(g, "register beat beat register beat");
        rollcall_deregister(r);
        rollcall_free(c);
        expect_trace(g, "register beat beat register beat deregister ");
        registry_free(g);
    }
}

static void a_refusal_is_told_and_tried_again(void **state)
{
    (void)state;
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_registration *r;
    struct rollcall_error e;
    g->refuses = true;
    assert_int_equal(rollcall_register(c, &web, &r, NULL), 0);
    assert_int_equal(rollcall_registered(r, WAIT_S * 1000, &e), ROLLCALL_EREFUSED);
    assert_string_equal(e.text, "status 403: Permission denied");
    (void)pthread_mutex_lock(&g->lock);
    g->refuses = false;
    (void)pthread_mutex_unlock(&g->lock);
    rollcall_report(r, ROLLCALL_PASSING, NULL); /* at once, not after the rest */
    wait_trace(g, "register register");
    rollcall_free(c);
    registry_free(g);
}

static void on_deregistered(void *arg, const struct rollcall_result *result)
{
    struct registry *g = arg;
    (void)pthread_mutex_lock(&g->lock);
    trace(g, result->code == 0 ? "done" : "failed");
    (void)pthread_mutex_unlock(&g->lock);
}

static void an_asynchronous_deregistration_reports_its_result(void **state)
{
    (void)state;
    for (int refuses = 0; refuses <= 1; refuses++) {
        struct registry *g = registry_start();
        struct rollcall *c = client_of(g, NULL);
        struct rollcall_registration *r;
        assert_int_equal(rollcall_register(c, &web, &r, NULL), 0);
        wait_trace(g, "register beat");
        (void)pthread_mutex_lock(&g->lock);
        g->refuses = refuses != 0;
        (void)pthread_mutex_unlock(&g->lock);
        assert_int_equal(rollcall_deregister_async(r, on_deregistered, g, NULL), 0);
        wait_trace(g, refuses ? "deregister failed" : "deregister done");
        rollcall_free(c);
        registry_free(g);
    }
}

static void a_deregistration_continues_when_the_client_is_freed(void **state)
{
    (void)state;
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_registration *r;
    assert_int_equal(rollcall_register(c, &web, &r, NULL), 0);
    wait_trace(g, "register beat");
    assert_int_equal(rollcall_deregister_async(r, NULL, NULL, NULL), 0);
    rollcall_free(c);
    expect_trace(g, "register beat deregister ");
    registry_free(g);
}

static void a_registration_moves_to_the_server_that_lives(void **state)
{
    (void)state;
    struct registry *a = registry_start();
    struct registry *b = registry_start();
    struct rollcall *c = client_of(a, b);
    struct rollcall_registration *r;
    assert_int_equal(rollcall_register(c, &web, &r, NULL), 0);
    assert_int_equal(rollcall_registered(r, WAIT_S * 1000, NULL), 0);
    bool at_a = find(a, "register") == 0;
    registry_die(at_a ? a : b);
    rollcall_report(r, ROLLCALL_WARNING, NULL);
    wait_trace(at_a ? b : a, "warn");
    rollcall_free(c);
    registry_free(a);
    registry_free(b);
}

/* ---- finding others ---- */

#define ONE(id) "[{\"Service\":{\"ID\":\"" id "\",\"Address\":\"10.0.0.1\",\"Port\":80}}]"

struct seen {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    unsigned calls;
    char last[64];
};

static void note(struct seen *s, const char *text)
{
    (void)pthread_mutex_lock(&s->lock);
    s->calls++;
    (void)snprintf(s->last, sizeof s->last, "%s", text);
    (void)pthread_cond_broadcast(&s->changed);
    (void)pthread_mutex_unlock(&s->lock);
}

static void wait_seen(struct seen *s, unsigned calls, const char *last)
{
    struct timespec until;
    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += WAIT_S;
    (void)pthread_mutex_lock(&s->lock);
    int rc = 0;
    while (s->calls < calls && rc == 0) {
        rc = pthread_cond_timedwait(&s->changed, &s->lock, &until);
    }
    assert_int_equal(s->calls, calls);
    assert_string_equal(s->last, last);
    (void)pthread_mutex_unlock(&s->lock);
}

static void see_instances(void *arg, const struct rollcall_instances *now)
{
    note(arg, now->count > 0 ? now->all[0]->id : "none");
}

static void see_values(void *arg, const struct rollcall_value *const *values, size_t count)
{
    note(arg, count > 0 ? values[0]->data : "none");
}

static void expect_pick(struct rollcall_discovery *d, const char *id)
{
    const struct rollcall_instance *i;
    assert_int_equal(rollcall_pick(d, &i, NULL), 0);
    assert_string_equal(i->id, id);
    rollcall_release(i);
}

static void instances_are_followed_and_outlive_the_registry(void **state)
{
    (void)state;
    struct seen s = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, ""};
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_discovery *d;
    const struct rollcall_instances *all;
    const struct rollcall_instance *i;
    g->body = ONE("a");
    assert_int_equal(rollcall_discover(c, "web", "v1", see_instances, &s, &d, NULL), 0);
    expect_pick(d, "a");
    wait_seen(&s, 1, "a");
    set(g, 11, ONE("b"));
    wait_seen(&s, 2, "b");
    expect_pick(d, "b");
    set(g, 12, ONE("b")); /* an index that moves for another reason is no news */
    set(g, 13, "[]");
    wait_seen(&s, 3, "none");
    assert_int_equal(rollcall_pick(d, &i, NULL), ROLLCALL_ENOTFOUND);
    set(g, 4, ONE("c")); /* restored from an old state: asked anew, without an index */
    wait_seen(&s, 4, "c");
    wait_trace(g, "wait ask wait");
    registry_die(g);
    expect_pick(d, "c");
    assert_int_equal(rollcall_list(d, &all, NULL), 0);
    assert_int_equal(all->count, 1);
    assert_true(rollcall_age_ms(d) < UINT64_MAX);
    rollcall_forget(d);
    rollcall_free(c);
    assert_string_equal(all->all[0]->id, "c"); /* outlives even the client */
    rollcall_release_all(all);
    registry_free(g);
}

static void without_an_answer_nothing_is_picked(void **state)
{
    (void)state;
    const struct rollcall_options o = {
        .size = sizeof o, .addresses = "127.0.0.1:1", .timeout_ms = 100};
    struct rollcall *c;
    struct rollcall_discovery *d;
    const struct rollcall_instance *i;
    assert_int_equal(rollcall_new(&o, &c, NULL), 0);
    assert_int_equal(rollcall_discover(c, "web", NULL, NULL, NULL, &d, NULL), 0);
    assert_int_equal(rollcall_pick(d, &i, NULL), ROLLCALL_ETIMEOUT);
    assert_true(rollcall_age_ms(d) == UINT64_MAX);
    rollcall_free(c); /* ends @d, too */
}

static void watches_tell_of_each_change_once(void **state)
{
    (void)state;
    struct seen s = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, ""};
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_watch *w;
    assert_int_equal(rollcall_watch(c, "app/", see_values, &s, &w, NULL), 0);
    wait_seen(&s, 1, "none");
    set(g, 11, "[{\"Key\":\"app/a\",\"Value\":\"aGk=\",\"ModifyIndex\":11}]");
    wait_seen(&s, 2, "hi");
    set(g, 12, "[{\"Key\":\"app/a\",\"Value\":\"aGk=\",\"ModifyIndex\":11}]");
    set(g, 13, "no JSON");
    set(g, 14, NULL);
    wait_seen(&s, 3, "none");
    rollcall_unwatch(w);
    set(g, 15, "[]");
    rollcall_free(c);
    assert_int_equal(s.calls, 3);
    registry_free(g);
}

/* ---- locks ---- */

static void see_loss(void *arg)
{
    note(arg, "lost");
}

static struct rollcall_lock *get_lock(struct rollcall *c, struct seen *s)
{
    struct rollcall_lock *l;
    struct rollcall_error e;
    if (rollcall_lock(c, "lock", "me", WAIT_S * 1000, see_loss, s, &l, &e) != 0) {
        fail_msg("%s", e.text);
    }
    return l;
}

static void a_lock_is_released_before_its_session_ends(void **state)
{
    (void)state;
    struct seen s = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, ""};
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_lock *l = get_lock(c, &s);
    assert_true(rollcall_locked(l));
    rollcall_unlock(l);
    assert_int_equal(find(g, "create acquire "), 0);
    assert_true(find(g, "release ") < find(g, "destroy "));
    assert_true(find(g, "destroy ") < SIZE_MAX);
    assert_int_equal(s.calls, 0);
    rollcall_free(c);
    registry_free(g);
}

static void a_lock_that_somebody_holds_is_waited_for(void **state)
{
    (void)state;
    struct seen s = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, ""};
    struct registry *g = registry_start();
    struct rollcall *c = client_of(g, NULL);
    struct rollcall_lock *l;
    (void)snprintf(g->holder, sizeof g->holder, "other"); /* nobody else is there yet */
    assert_int_equal(rollcall_lock(c, "lock", NULL, 0, NULL, NULL, &l, NULL), ROLLCALL_ECONFLICT);
    expect_trace(g, "create conflict destroy ");
    (void)pthread_mutex_lock(&g->lock);
    g->holder[0] = '\0';
    (void)pthread_mutex_unlock(&g->lock);
    l = get_lock(c, &s);
    rollcall_free(c); /* releases it */
    assert_true(find(g, "release ") < SIZE_MAX);
    assert_int_equal(s.calls, 0);
    registry_free(g);
}

static void a_lock_that_is_lost_is_told_once(void **state)
{
    (void)state;
    for (int taken = 0; taken < 2; taken++) {
        struct seen s = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, ""};
        struct registry *g = registry_start();
        struct rollcall *c = client_of(g, NULL);
        struct rollcall_lock *l = get_lock(c, &s);
        (void)pthread_mutex_lock(&g->lock);
        if (taken != 0) {
            (void)snprintf(g->holder, sizeof g->holder, "other");
        } else {
            g->forgets = "Session id 's-1' not found";
        }
        (void)pthread_mutex_unlock(&g->lock);
        wait_seen(&s, 1, "lost");
        assert_false(rollcall_locked(l));
        rollcall_unlock(l);
        assert_int_equal(s.calls, 1);
        rollcall_free(c);
        registry_free(g);
    }
}

static bool serve_warnings(struct fake_request *r)
{
    static const char response[] =
        "HTTP/1.1 200 OK\r\nX-Definition-Warnings: odd port\r\nX-Route-Errors: 1 (bad)\r\n"
        "Content-Length: 0\r\n\r\n";
    return fake_send(r, response, sizeof response - 1);
}

static void append_log(void *arg, const char *line)
{
    char *log = arg;
    const size_t n = strlen(log);
    (void)snprintf(log + n, TRACE_SIZE - n, "%s\n", line);
}

static void registration_warnings_are_logged(void **state)
{
    (void)state;
    char log[TRACE_SIZE] = "";
    char address[32];
    struct fake *f = fake_start(serve_warnings, NULL);
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", fake_port(f));
    const struct rollcall_options o = {
        .size = sizeof o, .addresses = address, .log = append_log, .log_arg = log};
    const struct rollcall_service s = {
        .size = sizeof s, .name = "a", .routes = (const char *const[]){"get /a", "DELTE /d", NULL}};
    struct rollcall *c;
    struct rollcall_registration *r;
    assert_int_equal(rollcall_new(&o, &c, NULL), 0);
    assert_int_equal(rollcall_register(c, &s, &r, NULL), 0);
    assert_int_equal(rollcall_registered(r, WAIT_S * 1000, NULL), 0);
    rollcall_free(c);
    fake_stop(f);
    assert_non_null(strstr(log, "\"DELTE\" is read as an ID"));
    assert_non_null(strstr(log, ": odd port\n"));
    assert_non_null(strstr(log, ": these routes are not served: 1 (bad)\n"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(registration_warnings_are_logged),
        cmocka_unit_test(a_service_is_registered_beaten_and_deregistered),
        cmocka_unit_test(a_service_that_the_registry_has_lost_comes_back),
        cmocka_unit_test(a_refusal_is_told_and_tried_again),
        cmocka_unit_test(an_asynchronous_deregistration_reports_its_result),
cmocka_unit_test(a_deregistration_continues_when_the_client_is_freed),
cmocka_unit_test(a_registration_moves_to_the_server_that_lives),
        cmocka_unit_test(instances_are_followed_and_outlive_the_registry),
        cmocka_unit_test(without_an_answer_nothing_is_picked),
        cmocka_unit_test(watches_tell_of_each_change_once),
        cmocka_unit_test(a_lock_is_released_before_its_session_ends),
        cmocka_unit_test(a_lock_that_somebody_holds_is_waited_for),
        cmocka_unit_test(a_lock_that_is_lost_is_told_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
