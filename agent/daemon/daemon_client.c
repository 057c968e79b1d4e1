/* The parts that only a client agent has. Their order is in the table of daemon.c. */
#include <time.h>

#include "agent/config/config_addresses.h"
#include "agent/daemon/daemon_parts.h"
#include "agent/daemon/options.h"
#include "agent/import/from_consul.h"
#include "agent/notify.h"
#include "agent/reconciler/definitions_sync.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/task_metric.h"
#include "registry/machine/machine.h"

/* For this long at most, the first HTTP requests wait in the sockets for a server. */
enum { FIRST_CONNECTION_MS = 1000 };

enum { POLL_NS = 20000000, POLLS_PER_SECOND = 50, WAIT_MAX_S = 3600 };

/* Consul closes its DNS port before its HTTP ports, so only the latter are watched. */
void daemon_await_consul_agent(struct config *config)
{
    struct config_addresses addresses;
    struct errmsg e = {""};
    if (config->server || config_find_addresses(&addresses, config, &e) != 0) {
        return; /* the start reports an error again */
    }
    addresses.dns.n = 0;
    const struct serve_options ports = {
        .ports = {[SERVE_HTTP] = {&addresses.http, daemon_port(config->port_http), NULL},
                  [SERVE_HTTPS] = {&addresses.https, daemon_port(config->port_https), NULL}},
        .dns = &addresses.dns};
    for (unsigned poll = 0;
         poll < WAIT_MAX_S * POLLS_PER_SECOND && serve_probe(&ports, &e) == E_ADDRINUSE; poll++) {
        if (poll == 0) {
            log_warn("agent.import",
                     "Waiting for the Consul agent to stop. To keep this host's instances "
                     "meanwhile, first run `rollcall follow move-host %s`: reason=\"%s\"",
                     config->node_name, e.text);
        }
        if (poll % POLLS_PER_SECOND == 0) {
            notify("EXTEND_TIMEOUT_USEC=60000000");
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL); /* less does no harm */
    }
}

int daemon_start_cache(struct daemon *d, struct errmsg *e)
{
    const struct reg_options options = {.dir = d->dir->state, .map_size = d->map_size};
    int rc = reg_open(&d->store, &options, e);
    if (rc != E_CORRUPT && rc != E_UNSUPPORTED) {
        return rc;
    }
    log_warn("agent", "Discarding the cache, which cannot be read: path=%s", d->dir->state);
    rc = datadir_clear_cache(d->dir, e);
    return rc == 0 ? reg_open(&d->store, &options, e) : rc;
}

static void daemon_describe_node(void *arg, struct buf *out)
{
    const struct daemon *d = arg;
    client_node_encode(d->node, out);
}

static void daemon_on_server_reached(void *arg, const struct sockaddr_storage *server)
{
    const struct daemon *d = arg;
    address_monitor_confirm(d->address, server);
}

static void daemon_on_same_id(void *arg)
{
    const struct daemon *d = arg;
    d->hooks.on_clone();
}

int daemon_start_connection(struct daemon *d, struct errmsg *e)
{
    const struct config *c = d->config;
    d->node = client_node_new(c, d->id->node_id, d->address);
    uint8_t host[ZONE_ADDRESS_SIZE] = {0};
    (void)access_address_parse(slice_str(d->id->address), host); /* it is an IP address */
    d->server_zones = zone_subnets_new(host);
    if (d->node == NULL || d->server_zones == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    datadir_agent_secret(d->dir, d->id->node_id, d->agent_secret);
    const struct cluster_client_options options = {
        .node = c->node_name,
        .node_id = d->id->node_id,
        .secret = d->agent_secret,
        .datacenter = c->datacenter,
        .version = c->consul_version,
        .data_dir = d->dir->path,
        .join = c->join.items,
        .n_join = c->join.n,
        .server_port = daemon_port(c->port_server),
        .serf_port = daemon_port(c->port_serf_lan),
        .reconnect_timeout_ms = (uint64_t)(c->advertise_reconnect_ns / 1000000),
        .disable_coordinates = c->disable_coordinates,
        .store = d->store,
        .acl = d->acl == NULL ? NULL : &d->acl->config,
        .trust = agent_trust_get(d->trust),
        .server_zones = d->server_zones,
        .describe_node = daemon_describe_node,
        .on_server_reached = daemon_on_server_reached,
        .on_same_id = d->hooks.on_clone == NULL ? NULL : daemon_on_same_id,
        .arg = d,
    };
    const int rc = cluster_client_start(&d->client, &options, e);
    if (rc != 0) {
        return rc;
    }
    d->proposer = cluster_client_proposer(d->client);
    d->read_barrier = cluster_client_read_barrier(d->client);
    d->cluster = cluster_client_cluster(d->client);
    return 0;
}

void daemon_stop_connection(struct daemon *d)
{
    cluster_client_stop(d->client);
    cluster_client_free(d->client);
    client_node_free(d->node);
    zone_subnets_free(d->server_zones);
}

static int daemon_sync_definitions(struct daemon *d, const struct config *config, struct errmsg *e)
{
    const int rc = definitions_sync(config, config->node_name, d->store, d->proposer, NULL, e);
    task_set_error("definitions", rc != 0 ? e->text : NULL);
    return rc;
}

/* The agent starts anyway, for example on a full disk, so that its other services stay healthy. */
int daemon_register_definitions(struct daemon *d, struct errmsg *e)
{
    if (daemon_sync_definitions(d, d->config, e) != 0) {
        log_error("agent",
                  "Failed to register the configured services and checks. Fix the cause and run "
                  "`rollcall reload`: error=\"%s\"",
                  e->text);
    }
    return 0;
}

int daemon_import_registrations(struct daemon *d, struct errmsg *e)
{
    (void)e;
    if (d->hooks.import != NULL) {
        from_consul_step(d->hooks.import, d->store, d->proposer, SIZE_MAX);
    }
    return 0;
}

int daemon_connect(struct daemon *d, struct errmsg *e)
{
    (void)e;
    cluster_client_connect(d->client, FIRST_CONNECTION_MS);
    return 0;
}

int daemon_reload_client(struct daemon *d, const struct config *config, struct errmsg *e)
{
    client_node_set_config(d->node, config);
    cluster_client_announce(d->client);
    return daemon_sync_definitions(d, config, e);
}

void daemon_retire_client(struct daemon *d, enum daemon_exit how)
{
    struct errmsg e = {""};
    daemon_announce_stop(d);
    daemon_drain(d, clock_mono_ms());
    if (how == DAEMON_STOP) {
        return;
    }
    const enum agent_leave mode =
        how == DAEMON_LEAVE ? AGENT_LEAVE_NOW : AGENT_LEAVE_UNLESS_RESTARTED;
    if (cluster_client_leave(d->client, mode, &e) != 0) {
        log_warn("agent", "Failed to leave the cluster, shutting down anyway: error=%s", e.text);
    }
}
