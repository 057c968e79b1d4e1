/* A request leaves a server that is not ready only for one that is. It therefore stays where it is
 * while the whole cluster has no leader, and stale reads keep working. */
#include "base/net/http_failover.h"

#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/net/readiness.h"

enum {
    CANDIDATE_TIMEOUT_S = 2,
    WAIT_GRACE_S = 8, /* exceeds the 7 s for which a server waits for a leader */
    IPS_MAX = 16,     /* of one host name */
    SERVER_NAME_SIZE = 384
};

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

int http_failover_timeout_s(const struct http_client *client, const char *path, int timeout_s)
{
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

static struct http_server failover_current(const struct http_client *client)
{
    struct http_server server = {.address = client->to->at};
    memcpy(server.ip, client->to->ip, sizeof server.ip);
    return server;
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

void http_failover_switch(struct http_attempt *attempt,
                          enum http_health health,
                          const struct http_socket *waiting)
{
    if (attempt->pinned) {
        return;
    }
    const struct http_client *client = attempt->client;
    const struct http_server current = failover_current(client);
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
            http_probe(client, server, CANDIDATE_TIMEOUT_S, waiting, NULL);
        if (found > best_health) {
            best = server;
            best_health = found;
        }
    }
    if (best != NULL) {
        client->to->warned = false;
        http_failover_report(client, &current, failover_problem(health), best);
        client->to->at = best->address;
        memcpy(client->to->ip, best->ip, sizeof best->ip);
        attempt->switched = true;
    }
}

int http_failover_check(struct http_attempt *attempt,
                        const struct http_socket *waiting,
                        struct errmsg *e)
{
    const struct http_client *client = attempt->client;
    const struct http_server current = failover_current(client);
    uint64_t repeat_ms = READINESS_NEVER;
    const enum http_health health =
        http_probe(client, &current, HTTP_PROBE_TIMEOUT_S, waiting, &repeat_ms);
    const bool silent = health == HTTP_SILENT;
    if (health >= HTTP_RESPONDING) {
        client->to->warned = false;
    }
    if (health == HTTP_READY && attempt->is_feed &&
        attempt->quiet_ms >= (uint64_t)WAIT_GRACE_S * 1000) {
        /* A load balancer has sent the probe to another server. */
        http_failover_report(client, &current, "has stopped sending", NULL);
        return err_set(e, E_CONN, "the agent has stopped sending");
    }
    if (attempt->quiet_ms > 0 && attempt->quiet_ms >= repeat_ms &&
        (attempt->repeatable || client->long_running)) {
        attempt->switched = attempt->repeatable; /* the load balancer selects the server */
        return err_set(e, E_CONN, "a server of the cluster does not respond");
    }
    if (!silent && (health != HTTP_NOT_READY || !attempt->needs_leader)) {
        return 0;
    }
    /* Only its server knows the result of a write, so a short command keeps waiting for it. */
    if (attempt->repeatable || client->long_running) {
        http_failover_switch(attempt, health, waiting);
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
