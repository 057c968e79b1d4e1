/* Ids stand in one array, METHODS for each endpoint. A level is told as its difference to what was
 * told before, so that the loops' figures add up. */
#include "api/http/http_metrics.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/http/router.h"
#include "base/clock.h"
#include "base/log/metrics.h"
#include "registry/machine/commands.h"

enum { METHODS = 4, COMMAND_HEAD = 5, COMMAND_TYPES = REG_CMD_TXN + 1 };

struct measure {
    const struct api_endpoint *endpoints;
    unsigned commands[COMMAND_TYPES];
    unsigned resolve_token;
    unsigned blocking;
    unsigned connections;
    unsigned turn;
    unsigned told;
    uint64_t told_blocking;
    uint64_t told_connections;
    unsigned ids[];
};

static const struct {
    enum api_method method;
    const char *text;
} methods[METHODS] = {{API_GET, "GET"},
                      {API_PUT, "PUT"},
                      {API_POST, "POST"},
                      {API_DELETE, "DELETE"}};

static unsigned declare_endpoint(const struct api_endpoint *endpoint, const char *method)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s",
                   endpoint->pattern + 1); /* patterns are short literals */
    for (char *p = path; *p != '\0'; p++) {
        *p = *p == '/' ? '_' : *p;
    }
    return metrics_declare(&(struct metric_spec){
        .kind = METRIC_SUMMARY,
        .name = "consul.api.http",
        .help =
            "Duration of HTTP requests in milliseconds, including the wait of blocking queries.",
        .labels = {{"method", method}, {"path", path}},
    });
}

static unsigned declare(enum metric_kind kind, const char *name, const char *help)
{
    return metrics_declare(&(struct metric_spec){.kind = kind, .name = name, .help = help});
}

struct measure *measure_new(const struct api_endpoint *endpoints, unsigned n)
{
    struct measure *m = calloc(1, sizeof *m + (size_t)n * METHODS * sizeof m->ids[0]);
    if (m == NULL) {
        return NULL;
    }
    m->endpoints = endpoints;
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < METHODS; k++) {
            bool has = (endpoint_methods(&endpoints[i]) & (unsigned)methods[k].method) != 0;
            m->ids[i * METHODS + k] = has ? declare_endpoint(&endpoints[i], methods[k].text) : 0;
        }
    }
    m->commands[REG_CMD_REGISTER] =
        declare(METRIC_SUMMARY, "consul.catalog.register",
                "Time from proposing a registration until it is applied, in milliseconds.");
    m->commands[REG_CMD_DEREGISTER] =
        declare(METRIC_SUMMARY, "consul.catalog.deregister",
                "Time from proposing a deregistration until it is applied, in milliseconds.");
    m->commands[REG_CMD_KV] =
        declare(METRIC_SUMMARY, "consul.kvs.apply",
                "Time from proposing a KV write until it is applied, in milliseconds.");
    m->commands[REG_CMD_TXN] =
        declare(METRIC_SUMMARY, "consul.txn.apply",
                "Time from proposing a transaction until it is applied, in milliseconds.");
    m->resolve_token = declare(METRIC_SUMMARY, "consul.acl.ResolveToken",
                               "Time to resolve the token of an HTTP request, in milliseconds.");
    m->blocking =
        declare(METRIC_GAUGE, "consul.rpc.queries_blocking", "Blocking queries in progress.");
    m->connections = declare(METRIC_GAUGE, "rollcall.http.connections", "Open HTTP connections.");
    m->turn = declare(METRIC_SUMMARY, "rollcall.http.turn",
                      "Duration of one event loop iteration of an HTTP thread, in milliseconds.");
    m->told = declare(
        METRIC_SUMMARY, "rollcall.gateways.told",
        "Time from a change until the blocking queries of gateways return it, in milliseconds.");
    return m;
}

void measure_free(struct measure *m)
{
    free(m);
}

unsigned measure_request(const struct measure *m,
                         const struct api_endpoint *endpoint,
                         enum api_method method)
{
    for (size_t k = 0; k < METHODS; k++) {
        if (methods[k].method == method) {
            return m->ids[(size_t)(endpoint - m->endpoints) * METHODS + k];
        }
    }
    return 0;
}

unsigned measure_command(const struct measure *m,
                         const struct api_endpoint *endpoint,
                         struct slice command)
{
    unsigned type = command.len < COMMAND_HEAD ? 0 : (unsigned char)command.p[COMMAND_HEAD - 1];
    /* Other endpoints, such as catalog/deregister, use transactions internally. */
    if (type == REG_CMD_TXN && (endpoint == NULL || strcmp(endpoint->pattern, "/v1/txn") != 0)) {
        type = reg_command_growth(command) == REG_GROWS_NOT ? REG_CMD_DEREGISTER : 0;
    }
    return type < COMMAND_TYPES ? m->commands[type] : 0;
}

int measure_token_lookup(const struct measure *m,
                         struct acl_book *tokens,
                         struct slice secret,
                         int64_t now_ns,
                         struct acl_who **who)
{
    const uint64_t began_ns = clock_mono_ns();
    const int rc = acl_book_find(tokens, secret, now_ns, who);
    metrics_observe_ns(m->resolve_token, clock_mono_ns() - began_ns);
    return rc;
}

void measure_levels(struct measure *m, uint64_t parked, uint64_t connections)
{
    metrics_gauge_add(m->blocking, (int64_t)(parked - m->told_blocking));
    metrics_gauge_add(m->connections, (int64_t)(connections - m->told_connections));
    m->told_blocking = parked;
    m->told_connections = connections;
}

void measure_turn(struct measure *m, uint64_t ns)
{
    metrics_observe_ns(m->turn, ns);
}

void measure_told(struct measure *m, uint64_t ns)
{
    metrics_observe_ns(m->told, ns);
}
