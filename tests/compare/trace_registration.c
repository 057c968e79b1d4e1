/* Prints everything that a registration does in a random scenario: trace_registration SEED
 *
 * The program calls the hooks of the task as client/loop.c does. The clock, the host's addresses
 * and the registry are simulated. The trace has each request with its server and time limit, each
 * log line and each result of a call. registration.py links this file with two builds. */
#include <arpa/inet.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/net/drain_reason.h"
#include "client/client.h"
#include "client/ownership.h"
#include "client/registration/supervision.h"

#define PICK(array) (array)[pick(sizeof(array) / sizeof((array)[0]))]

enum { STEPS_MAX = 1500, FAKE_SOCKET = 1000, TEXT_SIZE = 128, LEAVE_MS = 3000 };

static struct {
    struct rng rng;
    uint64_t now_ms;
    unsigned fault_percent;
    unsigned token_version;
    unsigned host; /* the host has the address 10.0.0.HOST */
    uint32_t connected_to;
    const char *address; /* of the definition; may be NULL */
    struct rollcall client;
    struct task *task;
    struct rollcall_registration *registration; /* or else the next */
    struct supervision *supervision;
    bool is_leaving;
} world;

static struct instance {
    bool exists, has_drain, has_maintenance, is_critical, has_expired;
    char stamp[TEXT_SIZE], address[TEXT_SIZE];
} instance;

static unsigned pick(size_t count)
{
    return (unsigned)rng_below(&world.rng, count);
}

__attribute__((format(printf, 1, 0))) static void trace_list(const char *format, va_list arguments)
{
    printf("%llu ", (unsigned long long)world.now_ms);
    (void)vprintf(format, arguments);
    (void)putchar('\n');
}

__attribute__((format(printf, 1, 2))) static void trace(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    trace_list(format, arguments);
    va_end(arguments);
}

/* ---- the replaced functions ---- */

/* NOLINTBEGIN(*-reserved-identifier, cert-dcl*) */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"

uint64_t __wrap_clock_mono_ms(void)
{
    return world.now_ms;
}

int64_t __wrap_clock_wall_ns(void)
{
    return 1500000000000000000;
}

void __wrap_rand_bytes(void *out, size_t size)
{
    memset(out, 7, size);
}

unsigned __wrap_credentials_token_version(const struct credentials *credentials)
{
    (void)credentials;
    return world.token_version;
}

__attribute__((format(printf, 2, 3))) void __wrap_loop_log(struct loop *loop,
                                                           const char *format,
                                                           ...)
{
    va_list arguments;
    (void)loop;
    va_start(arguments, format);
    trace_list(format, arguments);
    va_end(arguments);
}

int __wrap_loop_usable(struct loop *loop, bool waits, struct rollcall_error *e)
{
    (void)loop;
    (void)e;
    return waits ? ROLLCALL_EPLACE : 0;
}

int __wrap_task_start(struct loop *loop, struct task *task, struct rollcall_error *e)
{
    (void)e;
    task->loop = loop;
    world.task = task;
    return 0;
}

void __wrap_task_poke(struct task *task)
{
    task->due_ms = task->busy ? task->due_ms : 0;
    task->poked = task->busy;
}

int __wrap_socket(int domain, int type, int protocol)
{
    (void)domain;
    (void)type;
    (void)protocol;
    return FAKE_SOCKET;
}

static uint32_t ipv4_of(const void *address)
{
    return ntohl(((const struct sockaddr_in *)address)->sin_addr.s_addr);
}

int __wrap_connect(int fd, const void *address, socklen_t size)
{
    (void)fd;
    (void)size;
    world.connected_to = ipv4_of(address);
    return 0;
}

int __wrap_getsockname(int fd, void *address, const socklen_t *size)
{
    (void)fd;
    (void)size;
    const uint32_t source = world.connected_to >> 24 == 127 ? 0x7f000001 : 0x0a000000 + world.host;
    *(struct sockaddr_in *)address =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(source)};
    return 0;
}

int __wrap_bind(int fd, const void *address, socklen_t size)
{
    (void)fd;
    (void)size;
    errno = EADDRNOTAVAIL;
    return ipv4_of(address) >> 24 == 127 || ipv4_of(address) == 0x0a000000 + world.host ? 0 : -1;
}

/* NOLINTEND(*-reserved-identifier, cert-dcl*) */

/* ---- the registry ---- */

static void copy_member(char out[TEXT_SIZE], const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    (void)snprintf(out, TEXT_SIZE, "%s", text != NULL ? text : "");
}

static void add_check(struct buf *out, const char *id, const char *notes, const char *output)
{
    buf_printf(out,
               ",{\"Node\":\"n1\",\"ServiceID\":\"web\",\"CheckID\":\"%s\",\"Notes\":\"%s\","
               "\"Status\":\"critical\",\"Output\":\"%s\"}",
               id, notes, output);
}

static void add_checks(struct buf *out)
{
    buf_add_str(out, "[{\"Node\":\"n1\",\"ServiceID\":\"web\",\"Status\":\"passing\"}");
    if (instance.has_drain) {
        add_check(out, "_service_maintenance:web", DRAIN_REASON, "");
    }
    if (instance.has_maintenance) {
        add_check(out, "_node_maintenance:web", "repair", "");
    }
    if (instance.is_critical) {
        add_check(out, "web-tcp", "", pick(3) > 0 ? "connection refused" : "");
    }
    if (instance.has_expired) {
        add_check(out, "web-ttl", "", "TTL expired");
    }
    buf_add_char(out, ']');
}

static void add_service(struct buf *out)
{
    buf_printf(out, "{\"ID\":\"web\",\"Address\":\"%s\",\"Meta\":{\"%s\":\"%s\"}}",
               instance.address, instance.stamp[0] != '\0' ? OWNER_STAMP_KEY : "other",
               instance.stamp);
}

/* Applies @request, writes the body of the response, and returns its status. */
static int registry_serve(const struct request *request, struct buf *out)
{
    const struct slice target = buf_slice(&request->target);
    if (slice_starts(target, SLICE_LIT("/v1/agent/self"))) {
        buf_printf(out, "{\"Member\":{\"Addr\":\"10.0.0.%u\"},\"Config\":{\"Server\":%s}}",
                   pick(2) ? world.host : 1, pick(2) ? "true" : "false");
        return pick(3) > 0 ? 200 : 403;
    }
    if (slice_starts(target, SLICE_LIT("/v1/status/leader"))) {
        buf_add_str(out, "\"10.0.0.1:8300\"");
    } else if (slice_starts(target, SLICE_LIT("/v1/agent/service/register"))) {
        json_t *body = json_loadb(request->body.p, request->body.len, 0, NULL);
        instance.exists = true;
        copy_member(instance.address, body, "Address");
        copy_member(instance.stamp, json_object_get(body, "Meta"), OWNER_STAMP_KEY);
        json_decref(body);
    } else if (slice_starts(target, SLICE_LIT("/v1/health/node/"))) {
        add_checks(out);
    } else if (!instance.exists) {
        buf_add_str(out, "Unknown service");
        return pick(4) > 0 ? 404 : 500;
    } else if (slice_starts(target, SLICE_LIT("/v1/agent/service/deregister"))) {
        instance = (struct instance){.exists = false};
    } else if (slice_starts(target, SLICE_LIT("/v1/agent/service/maintenance"))) {
        instance.has_drain = memmem(target.p, target.len, "=true", 5) != NULL && pick(5) > 0;
    } else if (slice_starts(target, SLICE_LIT("/v1/agent/check/update"))) {
        instance.has_expired = false;
    } else if (slice_starts(target, SLICE_LIT("/v1/agent/health"))) {
        buf_add_str(out, "{\"Service\":");
        add_service(out);
        buf_add_str(out, ",\"Checks\":");
        add_checks(out);
        buf_add_char(out, '}');
        return instance.is_critical || instance.has_drain || instance.has_expired ? 503 : 200;
    } else {
        add_service(out);
    }
    return 200;
}

static void registry_change(void)
{
    static const char *const stamps[] = {"", "0", "1400000000000000000-0", "1600000000000000000-0"};
    bool *const flags[] = {&instance.exists,      &instance.has_drain,   &instance.has_maintenance,
                           &instance.is_critical, &instance.is_critical, &instance.has_expired};
    if (pick(4) == 0) {
        instance.exists = true;
        (void)snprintf(instance.stamp, TEXT_SIZE, "%s", PICK(stamps));
        (void)snprintf(instance.address, TEXT_SIZE, "10.0.0.%u", world.host + (pick(4) == 0));
    } else {
        *PICK(flags) = pick(3) == 0;
    }
}

/* ---- the program ---- */

static json_t *program_define(void *arg, const char *own_address, const char *node_address)
{
    (void)arg;
    return json_pack("{s:s, s:s, s:s, s:s, s:{}}", "ID", "web", "Name", "web", "Address",
                     world.address != NULL ? world.address : own_address, "Target", node_address,
                     "Meta");
}

static void program_start(void)
{
    static const char *const addresses[] = {NULL, NULL, NULL, "10.0.0.1", "web.example"};
    static const uint32_t ttls_ms[] = {0, 0, 1500, 15000, 60000};
    world.address = PICK(addresses);
    if (pick(2) == 0) {
        const struct supervision_options options = {.define = program_define,
                                                    .shares_port = pick(2)};
        (void)supervision_start(&world.client, &options, &world.supervision, NULL);
        return;
    }
    const struct rollcall_service service = {.size = sizeof service,
                                             .name = "web",
                                             .id = "web",
                                             .address = world.address,
                                             .http = "/",
                                             .ttl_ms = PICK(ttls_ms)};
    (void)rollcall_register(&world.client, &service, &world.registration, NULL);
}

static void program_act(unsigned stop_odds)
{
    struct rollcall_error e = {""};
    if (world.is_leaving) {
        return;
    }
    world.is_leaving = pick(stop_odds) == 0;
    if (world.supervision != NULL && world.is_leaving) {
        supervision_finish(world.supervision, "exited", pick(2), world.now_ms + LEAVE_MS);
    } else if (world.supervision != NULL) {
        static bool is_draining;
        is_draining = is_draining || pick(stop_odds) == 0;
        uint64_t end_ms = 0;
        if (is_draining) {
            const int progress = (int)supervision_drain(world.supervision, 5000, &end_ms);
            trace("drain %d until %llu", progress, (unsigned long long)end_ms);
            is_draining = pick(10) > 0;
        }
        if (!is_draining) {
            supervision_resume(world.supervision);
        }
    } else if (world.is_leaving) {
        rollcall_deregister(world.registration);
    } else if (pick(6) == 0) {
        rollcall_report(world.registration, (enum rollcall_status)pick(3), "note");
    } else {
        const int rc = rollcall_registered(world.registration, 0, &e);
        trace("registered %d %s", rc, e.text);
    }
}

/* Lets time pass until @until_ms, or until the task becomes due. */
static void world_wait(uint64_t until_ms, unsigned stop_odds)
{
    if (pick(3) == 0) {
        world.now_ms += until_ms > world.now_ms ? pick(until_ms - world.now_ms) : 0;
        program_act(stop_odds);
    }
    if (pick(8) == 0) {
        registry_change();
    }
    world.token_version += pick(60) == 0;
    world.host = pick(150) == 0 ? 1 + pick(9) : world.host;
    world.now_ms = MAX(world.now_ms, world.task->busy ? until_ms : world.task->due_ms);
}

/* ---- the loop ---- */

static void loop_fail(struct task *t, const char *why)
{
    servers_failed(&t->loop->servers, t->x.server);
    t->failures++;
    t->due_ms = world.now_ms + pick(2) * (50U << MIN(t->failures, 8));
    t->kind->failed(t, ROLLCALL_ETIMEOUT, why, world.now_ms);
}

static void loop_respond(struct task *t, const struct request *request)
{
    static const int faults[] = {0, 0, 1, 403, 429, 500}; /* 0 is lost, and 1 is closed */
    struct answer response = {.index = 0};
    const int fault = pick(100) < world.fault_percent ? PICK(faults) : -1;
    response.http.status = fault > 1 ? fault : registry_serve(request, &response.http.body);
    trace("response %d, fault %d", response.http.status, fault);
    if (fault == 0) {
        loop_fail(t, "timed out");
    } else if (fault == 1) {
        t->fresh = true;
        t->due_ms = 0;
    } else {
        t->due_ms = TASK_RESTS;
        t->is_preparing = false;
        if (!t->kind->answered(t, &response, world.now_ms)) {
            loop_fail(t, "bad status");
        } else if (!t->is_preparing) {
            t->failures = 0;
        }
    }
    buf_fini(&response.http.body);
}

static void loop_exchange(struct task *t, unsigned stop_odds)
{
    struct server to;
    struct request request = {.method = NULL};
    if (!servers_find(&t->loop->servers, t->next_server, &to)) {
        (void)servers_current(&t->loop->servers, &to);
    }
    t->due_ms = TASK_RESTS;
    t->next_server = 0;
    if (t->kind->ask(t, &to, &request, world.now_ms)) {
        trace("%s %u ms: %s %.*s %.*s", to.host, request.limit_ms, request.method,
              SLICE_ARGS(buf_slice(&request.target)), SLICE_ARGS(buf_slice(&request.body)));
        t->fresh = false;
        t->busy = true;
        t->x.server = to.id;
        world_wait(world.now_ms + 1 + pick(40), stop_odds);
        loop_respond(t, &request);
        t->due_ms = t->poked ? 0 : t->due_ms;
        t->busy = t->poked = false;
        trace("failures %u, follows %d", t->failures, t->follows_server);
    }
    request_fini(&request);
}

int main(int argc, char **argv)
{
    static const char *const lists[] = {
        "127.0.0.1:8500", "10.0.0.1:8500", "10.0.0.1:8500,10.0.0.2:8500,10.0.0.3:8500",
        "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3", "10.0.0.1:1,10.0.0.1:2,10.0.0.1:3"};
    static const unsigned fault_percents[] = {0, 5, 20, 60};
    static const unsigned stop_odds[] = {3, 10, 30, 200};
    struct loop *loop = &world.client.loop;
    rng_seed(&world.rng, argc > 1 ? strtoull(argv[1], NULL, 10) : 1);
    world.now_ms = 1000000;
    world.host = 1 + pick(4);
    world.fault_percent = PICK(fault_percents);
    world.client.timeout_ms = LEAVE_MS;
    atomic_init(&world.client.end_by_ms, UINT64_MAX);
    (void)servers_init(&loop->servers, PICK(lists), false, pick(100), NULL);
    for (unsigned i = pick(12); i > 0; i--) {
        registry_change();
    }
    program_start();

    struct task *t = world.task;
    const unsigned odds = PICK(stop_odds);
    for (unsigned i = 0; i < STEPS_MAX && !t->closing; i++) {
        world_wait(t->due_ms, odds);
        if (t->close_by_ms != 0 && world.now_ms >= t->close_by_ms) {
            t->kind->failed(t, ROLLCALL_ETIMEOUT, "no server responded in time", world.now_ms);
            break;
        }
        loop_exchange(t, odds);
    }
    trace("closed %d", t->closing);
    return 0;
}
