/* Consul's join addresses name the serf port. The default one, 8301, means the server port. A
 * server also listens on any other serf port, so that port is tried as well as the server port.
 * In a WAN address, 8302 means the server port too, which another datacenter may have left at 8300.
 */
#include "base/net/localhost.h"
#include "cluster/client/dial/join_lookup.h"

#include <stdlib.h>
#include <string.h>

#include "base/list.h"

enum { DEFAULT_SERF_PORT = 8301, DEFAULT_SERVER_PORT = 8300 };

struct join_lookup {
    uv_getaddrinfo_t request;
    struct server_address address;
    struct join_ports ports;
    join_lookup_fn *done; /* NULL: canceled */
    void *arg;
};

static void join_lookup_add(struct join_result *result, const char *ip, uint16_t port)
{
    if (result->count < JOIN_RESULTS_MAX &&
        server_address_format(ip, port, result->addresses[result->count])) {
        result->count++;
    }
}

static void join_lookup_add_ports(struct join_result *result,
                                  const char *ip,
                                  uint16_t port,
                                  struct join_ports ports)
{
    const uint16_t server = ports.server != 0 ? ports.server : (uint16_t)DEFAULT_SERVER_PORT;
    const bool is_default_wan = ports.is_wan && port == JOIN_DEFAULT_WAN_PORT;
    if (port == DEFAULT_SERF_PORT || port == ports.serf || is_default_wan) {
        join_lookup_add(result, ip, server);
    }
    if (is_default_wan && server != DEFAULT_SERVER_PORT) {
        join_lookup_add(result, ip, DEFAULT_SERVER_PORT);
    }
    if (port != DEFAULT_SERF_PORT) {
        join_lookup_add(result, ip, port);
    }
}

static uint16_t join_lookup_default_port(struct join_ports ports)
{
    return ports.serf != 0 ? ports.serf : (uint16_t)DEFAULT_SERF_PORT;
}

void join_result_from_discovery(struct join_result *out,
                                const struct discovery_result *found,
                                struct join_ports ports)
{
    *out = (struct join_result){.status = found->count > 0 ? 0 : E_NOTFOUND};
    for (unsigned i = 0; i < found->count; i++) {
        const uint16_t port = found->addresses[i].port;
        join_lookup_add_ports(out, found->addresses[i].ip,
                              port != 0 ? port : join_lookup_default_port(ports), ports);
    }
}

static void join_lookup_on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *list)
{
    struct join_lookup *lookup = container_of(request, struct join_lookup, request);
    struct join_result result = {.status = 0};
    for (const struct addrinfo *item = list; status == 0 && item != NULL; item = item->ai_next) {
        char ip[INET6_ADDRSTRLEN];
        if (uv_ip_name(item->ai_addr, ip, sizeof ip) == 0) {
            join_lookup_add_ports(&result, ip, lookup->address.port, lookup->ports);
        }
    }
    uv_freeaddrinfo(list);
    if (result.count == 0) {
        result.status = err_set(&result.why, E_NOTFOUND, "lookup %s: %s", lookup->address.host,
                                status == 0 ? "no such host" : uv_strerror(status));
    }
    if (lookup->done != NULL) {
        lookup->done(lookup->arg, &result);
    }
    free(lookup);
}

/* Writes @host to @ip in the form that heartbeats use. Returns false if it is a name. */
static bool join_lookup_is_ip(const char *host, char ip[INET6_ADDRSTRLEN])
{
    struct in6_addr binary;
    const int family = strchr(host, ':') != NULL ? AF_INET6 : AF_INET;
    return uv_inet_pton(family, host, &binary) == 0 &&
           uv_inet_ntop(family, &binary, ip, INET6_ADDRSTRLEN) == 0;
}

struct join_lookup *join_lookup_start(uv_loop_t *loop,
                                      const char *text,
                                      struct join_ports ports,
                                      struct join_result *now,
                                      join_lookup_fn *done,
                                      void *arg)
{
    struct server_address address;
    char ip[INET6_ADDRSTRLEN];
    *now = (struct join_result){.status = 0};
    if (server_address_parse(text, join_lookup_default_port(ports), 0, &address) != 0) {
        now->status = err_set(&now->why, E_INVAL, "\"%.64s\" is not a valid address", text);
        return NULL;
    }
    if (join_lookup_is_ip(address.host, ip)) {
        join_lookup_add_ports(now, ip, address.port, ports);
        return NULL;
    }
    struct join_lookup *lookup = malloc(sizeof *lookup);
    if (lookup == NULL) {
        now->status = err_set(&now->why, E_NOMEM, "%s", err_text(E_NOMEM));
        return NULL;
    }
    *lookup = (struct join_lookup){.address = address, .ports = ports, .done = done, .arg = arg};
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    const int rc = uv_getaddrinfo(loop, &lookup->request, join_lookup_on_resolved,
                                  localhost_fallback(address.host), NULL, &hints);
    if (rc != 0) {
        free(lookup);
        now->status =
            err_set(&now->why, E_NOTFOUND, "lookup %s: %s", address.host, uv_strerror(rc));
        return NULL;
    }
    return lookup;
}

void join_lookup_cancel(struct join_lookup *lookup)
{
    if (lookup != NULL) {
        lookup->done = NULL;
        (void)uv_cancel((uv_req_t *)&lookup->request); /* fails if the lookup has begun */
    }
}
