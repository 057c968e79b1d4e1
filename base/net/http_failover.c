/* A request is a series of attempts, each of which is one exchange with one server. Three events
 * can select another server:
 *
 *     attempt_on_idle()      the exchange has made no progress, and a probe fails
 *     attempt_on_error()     the connection has failed
 *     attempt_on_response()  the server has returned 5xx, and a probe fails
 *
 * A request leaves a server that is not ready only for one that is. It therefore stays where it is
 * while the whole cluster has no leader, and stale reads keep working. */
#include "base/net/http_failover.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/net/readiness.h"

enum {
    PROGRESS_S = 120,
    CANDIDATE_TIMEOUT_S = 2,
    WAIT_GRACE_S = 8, /* exceeds the 7 s for which a server waits for a leader */
    IPS_MAX = 16,     /* of one host name */
    SERVER_NAME_SIZE = 384,
    PROBE_BODY_MAX = 65536
};

/* From the worst to the best. */
enum http_health {
    HTTP_SILENT,
    HTTP_CLOSED,     /* the probe failed immediately, for example at a connection limit */
    HTTP_NOT_READY,  /* usually because it has no leader */
    HTTP_RESPONDING, /* it rejects the probe, or lacks the endpoint, as Consul does */
    HTTP_READY,
};

struct attempt {
    const struct http_client *client;
    const struct http_answer *answer;
    struct http_exchange exchange;
    bool probes; /* the client sends probes, and records the IP address of its server */
    bool is_read;
    bool is_local;  /* the request is about the agent itself, so it needs no leader */
    bool is_stream; /* the response has no end */
    bool is_first;
    bool is_last;       /* no other address is left */
    bool switched;      /* another server has been selected */
    uint64_t probed_ms; /* the time of the last probe; 0: none */
};

/* ---- servers ---- */

unsigned http_failover_servers(const struct http_client *client,
                               unsigned first,
                               struct http_server servers[HTTP_SERVERS_MAX])
{
    unsigned count = 0;
    for (unsigned i = 0; i < client->to->n && count < HTTP_SERVERS_MAX; i++) {
        char ips[IPS_MAX][HTTP_IP_SIZE];
        const unsigned address = (first + i) % client->to->n;
        const unsigned n_ips = http_socket_resolve(client->to->items[address].host, ips, IPS_MAX);
        if (n_ips < 2) {
            servers[count++] = (struct http_server){.address = address};
            continue;
        }
        for (unsigned k = 0; k < n_ips && count < HTTP_SERVERS_MAX; k++, count++) {
            servers[count].address = address;
            memcpy(servers[count].ip, ips[k], HTTP_IP_SIZE);
        }
    }
    return count;
}

struct http_server http_failover_current(const struct http_client *client)
{
    struct http_server server = {.address = client->to->at};
    memcpy(server.ip, client->to->ip, sizeof server.ip);
    return server;
}

void http_failover_select(const struct http_client *client, const struct http_server *server)
{
    client->to->at = server->address;
    memcpy(client->to->ip, server->ip, sizeof server->ip);
}

/* Selects the server that follows @failed, without a probe. */
static void failover_select_next(const struct http_client *client, const struct http_server *failed)
{
    struct http_server servers[HTTP_SERVERS_MAX];
    const unsigned count = http_failover_servers(client, failed->address, servers);
    assert(count > 0);
    unsigned next = 0;
    while (next < count && servers[next].address == failed->address) {
        if (strcmp(servers[next++].ip, failed->ip) == 0) {
            break;
        }
    }
    http_failover_select(client, &servers[next < count ? next : 0]);
}

static void failover_name(const struct http_client *client,
                          const struct http_server *server,
                          char name[SERVER_NAME_SIZE])
{
    const struct http_address *address = &client->to->items[server->address];
    if (address->host[0] == '/') {
        (void)snprintf(name, SERVER_NAME_SIZE, "%s", address->host);
    } else if (strchr(address->host, ':') != NULL) {
        (void)snprintf(name, SERVER_NAME_SIZE, "[%s]:%s", address->host, address->port);
    } else if (server->ip[0] == '\0' || strcmp(server->ip, address->host) == 0) {
        (void)snprintf(name, SERVER_NAME_SIZE, "%s:%s", address->host, address->port);
    } else {
        (void)snprintf(name, SERVER_NAME_SIZE, "%s:%s (%s)", address->host, address->port,
                       server->ip);
    }
}

void http_failover_report(const struct http_client *client,
                          const struct http_server *from,
                          const char *problem,
                          const struct http_server *to)
{
    char failed[SERVER_NAME_SIZE];
    char next[SERVER_NAME_SIZE] = "";
    if (client->warn == NULL || client->to->warned) {
        return;
    }
    client->to->warned = true;
    failover_name(client, from, failed);
    if (to != NULL) {
        failover_name(client, to, next);
    }
    (void)client->warn("Warning: the agent at %s %s%s%s", failed, problem,
                       to != NULL ? "; switching to " : "", next);
}

static const char *failover_problem(enum http_health health)
{
    return health == HTTP_NOT_READY ? "has no leader or is not ready" : "does not respond";
}

/* Sends one probe. It returns early when @waiting, which may be NULL, can continue. @repeat_ms may
 * be NULL, and receives the result of readiness_repeat_ms(). */
static enum http_health failover_probe(const struct http_client *client,
                                       const struct http_server *server,
                                       int timeout_s,
                                       const struct http_socket *waiting,
                                       uint64_t *repeat_ms)
{
    const struct http_request request = {.method = "GET", .path = "/v1/status/ready?leader"};
    struct http_client local = *client;
    local.datacenter = NULL;
    local.stale = false;
    local.at = NULL;
    local.headers = NULL;
    struct http_exchange exchange = {.client = &local,
                                     .address = &client->to->items[server->address]};
    const struct http_target options = {
        .progress_s = timeout_s, .ip = server->ip, .yield_to = waiting};
    struct http_answer answer = {.body = {.max = PROBE_BODY_MAX}};
    struct errmsg unused;
    int rc = http_exchange_connect(&exchange, options, &unused);
    rc = rc == 0 ? http_exchange_finish(&exchange, &request, &answer, &unused) : rc;
    if (repeat_ms != NULL) {
        *repeat_ms = readiness_repeat_ms(buf_slice(&answer.body));
    }
    buf_fini(&answer.body);
    if (rc != 0) {
        return exchange.socket.silent ? HTTP_SILENT : HTTP_CLOSED;
    }
    if (answer.status >= 500) {
        return HTTP_NOT_READY;
    }
    return answer.status == 200 ? HTTP_READY : HTTP_RESPONDING;
}

/* ---- attempts ---- */

/* Returns true if the attempt streams from one agent, which no other can replace. */
static bool attempt_is_pinned(const struct attempt *attempt)
{
    return attempt->exchange.connected && attempt->is_local && attempt->is_stream;
}

/* Returns true if sending the request again has no second effect on the server or the caller. */
static bool attempt_is_repeatable(const struct attempt *attempt)
{
    return !attempt->exchange.connected || (attempt->is_read && !attempt->answer->streamed);
}

static bool client_is_overdue(const struct http_client *client)
{
    return client->deadline_ms != 0 && clock_mono_ms() >= client->deadline_ms;
}

/* Selects the best other server, if one is better than the current server's @health. */
static void attempt_switch(struct attempt *attempt,
                           enum http_health health,
                           const struct http_socket *waiting)
{
    if (attempt_is_pinned(attempt)) {
        return;
    }
    const struct http_client *client = attempt->client;
    const struct http_server current = http_failover_current(client);
    struct http_server servers[HTTP_SERVERS_MAX];
    const unsigned count = http_failover_servers(client, current.address + 1, servers);
    const struct http_server *best = NULL;
    enum http_health best_health = health == HTTP_SILENT ? HTTP_CLOSED : HTTP_RESPONDING;
    for (unsigned i = 0; i < count && (best == NULL || best_health < HTTP_RESPONDING); i++) {
        const struct http_server *server = &servers[i];
        if (server->address == current.address &&
            (server->ip[0] == '\0' || strcmp(server->ip, current.ip) == 0)) {
            continue;
        }
        const enum http_health found =
            failover_probe(client, server, CANDIDATE_TIMEOUT_S, waiting, NULL);
        if (client_is_overdue(client)) {
            break; /* the probe was cut short */
        }
        if (found > best_health) {
            best = server;
            best_health = found;
        }
    }
    if (best != NULL) {
        client->to->warned = false;
        http_failover_report(client, &current, failover_problem(health), best);
        http_failover_select(client, best);
        attempt->switched = true;
    }
}

/* Probes the current server, and selects another if necessary. Returns 0 if the attempt should
 * continue, or else E_CONN. @waiting is the attempt's connection, or NULL after its response.
 * @quiet_ms is the time without progress, or 0 if that time says nothing. */
static int attempt_check(struct attempt *attempt,
                         const struct http_socket *waiting,
                         uint64_t quiet_ms,
                         struct errmsg *e)
{
    const struct http_client *client = attempt->client;
    const struct http_server current = http_failover_current(client);
    const bool repeatable = attempt_is_repeatable(attempt);
    const bool needs_leader =
        waiting == NULL || (attempt->is_read && !attempt->is_local &&
                            (attempt->is_stream || !attempt->answer->streamed));
    /* A feed receives a line each second while its server has a leader. */
    const bool is_feed = attempt->is_stream && client->long_running;
    uint64_t repeat_ms = READINESS_NEVER;
    const enum http_health health =
        failover_probe(client, &current, HTTP_PROBE_TIMEOUT_S, waiting, &repeat_ms);
    if (client_is_overdue(client)) {
        return 0; /* the probe was cut short, and the attempt is about to time out */
    }
    const bool silent = health == HTTP_SILENT;
    if (health >= HTTP_RESPONDING) {
        client->to->warned = false;
    }
    if (health == HTTP_READY && is_feed && quiet_ms >= (uint64_t)WAIT_GRACE_S * 1000) {
        /* A load balancer has sent the probe to another server. */
        http_failover_report(client, &current, "has stopped sending", NULL);
        return err_set(e, E_CONN, "the agent has stopped sending");
    }
    if (quiet_ms > 0 && quiet_ms >= repeat_ms && (repeatable || client->long_running)) {
        attempt->switched = repeatable; /* the load balancer selects the server */
        return err_set(e, E_CONN, "a server of the cluster does not respond");
    }
    if (!silent && (health != HTTP_NOT_READY || !needs_leader)) {
        return 0;
    }
    /* Only its server knows the result of a write, so a short command keeps waiting for it. */
    if (repeatable || client->long_running) {
        attempt_switch(attempt, health, waiting);
    }
    if (silent || client->long_running) {
        http_failover_report(client, &current, failover_problem(health), NULL);
    }
    /* Behind a load balancer, a new connection can reach another server. */
    if (attempt->switched || (silent && client->long_running)) {
        return err_set(e, E_CONN, "the agent %s", failover_problem(health));
    }
    return 0;
}

static int attempt_on_idle(void *arg, uint64_t since_ms, struct errmsg *e)
{
    struct attempt *attempt = arg;
    const struct http_client *client = attempt->client;
    const struct http_socket *socket = &attempt->exchange.socket;
    if (client->is_canceled != NULL && client->is_canceled(client->cancel_arg)) {
        return err_set(e, E_CANCELED, "the request was canceled");
    }
    if (attempt->is_stream && attempt->exchange.receiving) {
        attempt->answer->transfer->idle(attempt->answer->transfer->arg);
    }
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t checked_ms = attempt->probed_ms > since_ms ? attempt->probed_ms : since_ms;
    if (!attempt->probes || now_ms - checked_ms < (uint64_t)HTTP_PROBE_INTERVAL_S * 1000) {
        return 0;
    }
    memcpy(client->to->ip, socket->ip, sizeof client->to->ip);
    const int rc = attempt_check(attempt, socket, attempt->is_local ? 0 : now_ms - since_ms, e);
    attempt->probed_ms = clock_mono_ms();
    return rc;
}

/* Selects the server for the next attempt after a connection error. */
static void attempt_on_error(struct attempt *attempt, bool may_repeat)
{
    const struct http_client *client = attempt->client;
    struct http_addresses *to = client->to;
    const bool silent = attempt->exchange.socket.silent;
    if (attempt->exchange.socket.is_dropped) {
        const struct http_server current = http_failover_current(client);
        http_failover_report(client, &current, "did not respond on one connection", NULL);
        /* A client without probes has its own timing, such as the renewals of a lock. */
        if (may_repeat && attempt->is_first && attempt->probes) {
            attempt->switched = true; /* a new connection to the same server may work */
            return;
        }
    }
    if (attempt->probes && silent && attempt->probed_ms == 0 && to->ip[0] != '\0') {
        attempt_switch(attempt, HTTP_SILENT, NULL);
    }
    if (attempt->switched) {
        return;
    }
    to->ip[0] = '\0';
    if (may_repeat && !attempt->is_last) {
        const struct http_server from = {.address = to->at};
        to->at = (to->at + 1) % to->n;
        if (client->long_running || silent) {
            http_failover_report(client, &from, "does not respond",
                                 &(struct http_server){.address = to->at});
        }
        attempt->switched = true;
    }
}

static void attempt_on_response(struct attempt *attempt)
{
    const struct http_client *client = attempt->client;
    if (attempt->probes && attempt->answer->status < 500) {
        client->to->warned = false;
    } else if (attempt->probes && client->long_running && !attempt->is_local) {
        (void)attempt_check(attempt, NULL, 0, NULL); /* the response is the error */
    }
}

/* Returns the longest time without progress, or 0 for no limit. A blocking query of a long-running
 * command has a shorter limit, because probes can succeed behind a load balancer although the
 * query's server is frozen. */
static int attempt_progress_s(const struct attempt *attempt, const char *path)
{
    const struct http_client *client = attempt->client;
    if (attempt->is_stream) {
        return 0;
    }
    const int timeout_s = client->progress_s > 0 ? client->progress_s : PROGRESS_S;
    const char *wait = strstr(path + strcspn(path, "?"), "&wait=");
    int64_t wait_ns = 0;
    if (!client->long_running || wait == NULL) {
        return timeout_s;
    }
    wait += strlen("&wait=");
    if (duration_parse(slice_of(wait, strcspn(wait, "&")), &wait_ns) != 0 || wait_ns <= 0) {
        return timeout_s;
    }
    const int64_t limit_s = wait_ns / 1000000000 + WAIT_GRACE_S;
    return limit_s < timeout_s ? (int)limit_s : timeout_s;
}

static int attempt_run(struct attempt *attempt,
                       const struct http_request *request,
                       struct http_answer *answer,
                       struct errmsg *e)
{
    const struct http_client *client = attempt->client;
    const bool hurries = attempt->probes && (client->long_running || !attempt->is_last);
    const int connect_s = hurries ? HTTP_PROBE_TIMEOUT_S : 0;
    const struct http_target options = {
        .progress_s = attempt_progress_s(attempt, request->path),
        .connect_s = client->connect_s > 0 ? client->connect_s : connect_s,
        /* A short command cannot repeat a write or a download, so it waits out an outage. */
        .detects_drop = client->long_running || (attempt->is_read && answer->transfer == NULL),
        .idle_ms = client->idle_ms,
        .ip = client->to->ip,
        .on_idle = attempt_on_idle,
        .arg = attempt};
    const int rc = http_exchange_connect(&attempt->exchange, options, e);
    if (rc != 0) {
        return rc;
    }
    if (attempt->probes) {
        memcpy(client->to->ip, attempt->exchange.socket.ip, sizeof client->to->ip);
    }
    return http_exchange_finish(&attempt->exchange, request, answer, e);
}

/* Makes the next request avoid the server at which the last attempt has timed out. */
static void attempt_on_timeout(const struct attempt *attempt)
{
    if (attempt->switched || attempt_is_pinned(attempt)) {
        return;
    }
    struct http_server failed = {.address = attempt->client->to->at};
    memcpy(failed.ip, attempt->exchange.socket.ip, sizeof failed.ip);
    failover_select_next(attempt->client, &failed);
}

int http_failover_request(const struct http_client *client,
                          const struct http_request *request,
                          struct http_answer *answer,
                          struct errmsg *e)
{
    const struct http_answer empty = *answer;
    const struct slice path = slice_str(request->path);
    unsigned tried = 1; /* servers */
    for (unsigned attempts = 1;; attempts++) {
        struct attempt attempt = {
            .client = client,
            .answer = answer,
            .exchange = {.client = client, .address = &client->to->items[client->to->at]},
            .probes = client->warn != NULL,
            .is_read = strcmp(request->method, "GET") == 0,
            .is_local = slice_starts(path, SLICE_LIT("/v1/agent/")) ||
                        slice_starts(path, SLICE_LIT("/v1/status/")),
            .is_stream = answer->transfer != NULL && answer->transfer->idle != NULL,
            .is_first = attempts == 1,
            .is_last = tried >= client->to->n};
        const int rc = attempt_run(&attempt, request, answer, e);
        const bool may_repeat = attempt_is_repeatable(&attempt) && !attempt_is_pinned(&attempt);
        if (rc == 0) {
            attempt_on_response(&attempt);
        } else if (rc == E_CONN || rc == E_EOF) {
            attempt_on_error(&attempt, may_repeat);
        }
        /* A rejected write had no effect, but a streamed body cannot be sent again. */
        const bool has_new_token = rc == 0 &&
                                   (answer->transfer == NULL || answer->transfer->next == NULL) &&
                                   http_exchange_used_old_token(&attempt.exchange, answer);
        const bool repeats = ((attempt.switched && may_repeat) || has_new_token) &&
                             attempts < HTTP_SERVERS_MAX && !client_is_overdue(client);
        if (rc == 0 && !repeats) {
            return 0;
        }
        buf_fini(&answer->body);
        *answer = empty;
        if (repeats) {
            const bool is_same_server =
                has_new_token ||
                (attempt.is_first && attempt.exchange.socket.is_dropped && attempt.probes);
            tried += is_same_server ? 0 : 1;
            continue;
        }
        if (rc == E_TIMEOUT || (rc == E_CONN && attempt.exchange.socket.silent)) {
            attempt_on_timeout(&attempt);
        }
        http_exchange_prefix_error(&attempt.exchange, request, e);
        if (tried > 1) {
            err_prefix(e, "tried %u addresses; last error", tried);
        }
        return rc;
    }
}
