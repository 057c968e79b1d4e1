/* Proves that Consul accepts no write.
 *
 * An ordinary rate limit rejects a write with the same response as the fence, so a server counts as
 * fenced only if its configuration has the rate 0 as well. A server without the fence accepts
 * writes as soon as it leads, so every member of Consul's Raft configuration must be fenced. */
#include <time.h>

#include "agent/migration/migrator_private.h"
#include "base/clock.h"

enum {
    MODE_ENFORCING = 2,    /* DebugConfig.RequestLimitsMode */
    FENCE_DELAY_MS = 3000, /* Consul applies a new rate up to two seconds after the reload */
    REFILL_MS = 1200,      /* any other limit accepts a write within this time */
    POLL_NS = 50000000
};

struct fence_test {
    struct migrator *m;
    bool writes;              /* otherwise it only finds the servers */
    enum consul_fence result; /* the weakest one of all servers */
    bool is_partly_fenced;
    json_t *names; /* of the servers that have responded, as the keys of an object */
    struct errmsg *e;
};

static void fence_sleep(void)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL); /* less does no harm */
}

static void fence_note(struct fence_test *test, enum consul_fence result, const struct errmsg *why)
{
    if (result < test->result) {
        test->result = result;
        *test->e = *why;
    }
}

/* Tests the server at @position, whose agent/self has @config. If that lacks the limits, only a
 * series of rejected writes proves the fence. */
static enum consul_fence fence_test_writes(struct migrator *m,
                                           unsigned position,
                                           const json_t *config,
                                           struct errmsg *e)
{
    const json_t *mode = json_object_get(config, "RequestLimitsMode");
    const json_t *rate = json_object_get(config, "RequestLimitsWriteRate");
    const bool has_limits = json_is_number(mode) && json_is_number(rate);
    if (has_limits &&
        (json_number_value(mode) != (double)MODE_ENFORCING || json_number_value(rate) != 0)) {
        (void)err_set(e, 0, "request_limits lacks mode = \"enforcing\" or write_rate = 0");
        return FENCE_OPEN;
    }
    const uint64_t until_ms = clock_mono_ms() + (has_limits ? 0 : REFILL_MS);
    int rc;
    while ((rc = consul_api_write_test_key(m, position, e)) == E_BUSY &&
           clock_mono_ms() < until_ms) {
        fence_sleep();
    }
    if (rc == 0) {
        (void)err_set(e, 0, "it has accepted a write");
        return FENCE_OPEN;
    }
    return rc == E_BUSY ? FENCE_COMPLETE : FENCE_UNPROVEN;
}

static void fence_test_server(struct fence_test *test,
                              unsigned position,
                              struct errmsg *unreachable)
{
    const struct http_address *address = &test->m->access.connection->client.to->items[position];
    struct errmsg e = {""};
    json_t *self;
    int status;
    if (consul_api_inspect(test->m, position, "/v1/agent/self", &status, &self, &e) != 0) {
        *unreachable = e;
        return;
    }
    if (self == NULL) {
        (void)err_set(unreachable, 0, "%s:%s has returned %d for /v1/agent/self", address->host,
                      address->port, status);
        return;
    }
    const char *name =
        json_string_value(json_object_get(json_object_get(self, "Config"), "NodeName"));
    /* Without memory, the server counts as missing. */
    (void)json_object_set_new(test->names, name != NULL ? name : address->host, json_true());
    if (test->writes) {
        const enum consul_fence result =
            fence_test_writes(test->m, position, json_object_get(self, "DebugConfig"), &e);
        test->is_partly_fenced = test->is_partly_fenced || result == FENCE_COMPLETE;
        err_prefix(&e, "server %s:%s", address->host, address->port);
        fence_note(test, result, &e);
    }
    json_decref(self);
}

/* An address that does not respond is harmless if its server has left Consul's cluster. */
static void fence_find_missing(struct fence_test *test, const struct errmsg *unreachable)
{
    struct errmsg e = {""};
    json_t *raft;
    int status;
    if (consul_api_inspect(test->m, CONSUL_ANY_SERVER, CONSUL_RAFT_PATH, &status, &raft, &e) != 0) {
        fence_note(test, FENCE_UNPROVEN, &e);
    } else if (raft == NULL && status != 404) {
        (void)err_set(&e, 0, "Consul has returned %d for " CONSUL_RAFT_PATH, status);
        fence_note(test, FENCE_UNPROVEN, &e);
    }
    const json_t *servers = json_object_get(raft, "Servers");
    if (json_array_size(servers) == 0 && unreachable->text[0] != '\0') {
        fence_note(test, FENCE_UNPROVEN, unreachable);
    }
    for (size_t i = 0; i < json_array_size(servers); i++) {
        const char *name = json_string_value(json_object_get(json_array_get(servers, i), "Node"));
        if (name == NULL || json_object_get(test->names, name) == NULL) {
            (void)err_set(
                &e, 0,
                "cannot verify the write fence on the Consul server %s. Add its URL with "
                "`rollcall follow`, or remove a failed server with `consul force-leave`%s%s",
                name != NULL ? name : "without a name", unreachable->text[0] != '\0' ? ": " : "",
                unreachable->text);
            fence_note(test, FENCE_UNPROVEN, &e);
        }
    }
    json_decref(raft);
}

static void fence_run(struct fence_test *test)
{
    struct errmsg unreachable = {""};
    if (consul_api_connect(test->m, test->e) != 0) {
        test->result = FENCE_UNPROVEN;
        return;
    }
    test->result = FENCE_COMPLETE;
    test->names = json_object();
    for (unsigned i = 0; i < test->m->access.connection->client.to->n; i++) {
        fence_test_server(test, i, &unreachable);
    }
    if (test->result == FENCE_COMPLETE) {
        fence_find_missing(test, &unreachable);
    }
    json_decref(test->names);
}

int consul_fence_check_servers(struct migrator *m, struct errmsg *e)
{
    struct fence_test test = {.m = m, .e = e};
    fence_run(&test);
    return test.result == FENCE_COMPLETE ? 0 : E_CONN;
}

enum consul_fence consul_fence_test(struct migrator *m, struct errmsg *e)
{
    struct fence_test test = {.m = m, .writes = true, .e = e};
    fence_run(&test);
    m->consul_is_fenced = test.is_partly_fenced;
    m->fence_tested_ms = clock_mono_ms();
    return test.result;
}

void consul_fence_outlast_changes(uint64_t since_ms)
{
    while (clock_mono_ms() < since_ms + FENCE_DELAY_MS) {
        fence_sleep();
    }
}

enum consul_fence consul_fence_await(struct migrator *m, struct errmsg *e)
{
    const uint64_t until_ms = clock_mono_ms() + FENCE_DELAY_MS;
    for (;; fence_sleep()) {
        const bool is_last = clock_mono_ms() >= until_ms || worker_is_stopping(&m->worker);
        const enum consul_fence fence = consul_fence_test(m, e);
        if (fence == FENCE_COMPLETE || is_last) {
            return fence;
        }
    }
}

enum consul_fence consul_fence_await_removal(struct migrator *m, struct errmsg *e)
{
    const uint64_t until_ms = clock_mono_ms() + FENCE_DELAY_MS;
    int rc = consul_api_connect(m, e);
    while (rc == 0 && (rc = consul_api_write_test_key(m, CONSUL_ANY_SERVER, e)) == E_BUSY &&
           clock_mono_ms() < until_ms) {
        fence_sleep();
        rc = 0;
    }
    return rc == 0 ? FENCE_OPEN : consul_fence_test(m, e);
}
