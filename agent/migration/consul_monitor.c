/* Selects the Consul server that this Rollcall server uses, and reads its limit of connections.
 *
 * A partitioned or frozen server accepts connections, and a request to it can wait for half a
 * minute. The monitor therefore sends a request that needs Consul's leader to the selected server
 * once a second. If that fails, it selects the next server at which the request succeeds.
 *
 * A follower holds the requests that it has passed to a failed leader, also after an election. The
 * monitor therefore selects a server anew when it recovers, so that those requests are repeated. */
#include "agent/migration/migrator_private.h"
#include "api/http/forward/consul_budget.h"
#include "base/clock.h"
#include "base/log/log.h"

enum {
    PROBE_INTERVAL_MS = 1000,
    PROBE_TIMEOUT_S = 2,
    CONNECT_RETRY_MS = 5000,
    LIMIT_INTERVAL_MS = 10000
};

static bool monitor_probe(const struct consul_monitor *monitor, unsigned position, struct errmsg *e)
{
    struct http_answer response;
    if (consul_connection_call(monitor->access.connection, position, PROBE_TIMEOUT_S, "GET",
                               CONSUL_RAFT_PATH, slice_of(NULL, 0), &response, e) != 0) {
        return false;
    }
    buf_fini(&response.body);
    (void)err_set(e, 0, "it has returned %d", response.status);
    return response.status < 500;
}

/* A reload of Consul can change the limit. After an error, the previous limit stays. */
static void monitor_read_limit(struct consul_monitor *monitor)
{
    const struct consul_connection *connection = monitor->access.connection;
    struct http_answer response;
    struct errmsg ignored;
    if (consul_connection_call(
            connection, atomic_load(monitor->selected) % connection->client.to->n, PROBE_TIMEOUT_S,
            "GET", "/v1/agent/self", slice_of(NULL, 0), &response, &ignored) != 0) {
        return;
    }
    json_t *self = response.body.len > 0 ? json_loadb(response.body.p, response.body.len,
                                                      JSON_DECODE_INT_AS_REAL, NULL)
                                         : NULL;
    const json_t *value =
        json_object_get(json_object_get(self, "DebugConfig"), "HTTPMaxConnsPerClient");
    if (json_is_number(value) && json_number_value(value) >= 0) {
        consul_budget_set_limit((unsigned)MIN(json_number_value(value), INT_MAX));
    }
    monitor->limit_ms = response.status == 200 ? clock_mono_ms() + LIMIT_INTERVAL_MS : 0;
    json_decref(self);
    buf_fini(&response.body);
}

static void monitor_select(struct consul_monitor *monitor)
{
    const struct http_addresses *addresses = monitor->access.connection->client.to;
    const unsigned selected = atomic_load(monitor->selected);
    struct errmsg e = {""};
    if (monitor->failure.text[0] == '\0' && monitor_probe(monitor, selected % addresses->n, &e)) {
        return;
    }
    monitor->failure = monitor->failure.text[0] == '\0' ? e : monitor->failure;
    for (unsigned i = 1; i <= addresses->n && !worker_is_stopping(&monitor->worker); i++) {
        const struct http_address *from = &addresses->items[selected % addresses->n];
        const struct http_address *to = &addresses->items[(selected + i) % addresses->n];
        if (monitor_probe(monitor, (selected + i) % addresses->n, &e)) {
            log_warn(MIGRATION_LOG,
                     "A Consul server has failed, so its requests are repeated: from=%s:%s "
                     "to=%s:%s error=\"%s\"",
                     from->host, from->port, to->host, to->port, monitor->failure.text);
            atomic_store(monitor->selected, selected + i);
            monitor->failure.text[0] = '\0';
            monitor->limit_ms = 0;
            break;
        }
    }
}

static uint64_t monitor_step(struct worker *worker)
{
    struct consul_monitor *monitor = container_of(worker, struct consul_monitor, worker);
    if (monitor->access.connection->client.to->n > 1) {
        monitor_select(monitor);
    }
    if (monitor->failure.text[0] == '\0' && clock_mono_ms() >= monitor->limit_ms) {
        monitor_read_limit(monitor);
    }
    return clock_mono_ms() + PROBE_INTERVAL_MS;
}

void consul_monitor_stop(struct consul_monitor *monitor)
{
    if (monitor->access.connection != NULL) {
        worker_stop(&monitor->worker);
    }
    consul_access_close(&monitor->access);
    monitor->failure.text[0] = '\0';
}

/* The leader's steps and the forwarded requests report settings that do not work. */
void consul_monitor_update(struct migrator *m)
{
    struct consul_monitor *monitor = &m->monitor;
    struct errmsg ignored;
    if (consul_access_is_current(&monitor->access, m)) {
        return;
    }
    consul_monitor_stop(monitor);
    if (m->state.phase == MIGRATION_OFF || clock_mono_ms() < monitor->retry_ms) {
        return;
    }
    monitor->selected = m->options.consul_server;
    monitor->limit_ms = 0;
    worker_init(&monitor->worker, monitor_step);
    if (consul_access_open(&monitor->access, m, &ignored) != 0 ||
        worker_start(&monitor->worker, "consul-monitor") != 0) {
        consul_access_close(&monitor->access);
        monitor->retry_ms = clock_mono_ms() + CONNECT_RETRY_MS;
    }
}
