/* The parts of an agent are the table `parts` below: read it first. */
#include "agent/daemon/daemon.h"

#include <assert.h>
#include <inttypes.h>
#include <limits.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "agent/daemon/daemon_parts.h"
#include "agent/daemon/restart_checks.h"
#include "agent/gauges.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/log/log.h"
#include "base/rates.h"
#include "dns/standby_uv.h"
#include "registry/machine/machine.h"
#include "registry/storage/mapping.h"
#include "registry/storage/selftest.h"

enum { DNS_NETWORKS = 65536 }; /* whose rates are remembered */

/* ---- memory and files ---- */

/* The counters take no memory before they are used. */
static int start_counters(struct daemon *d, struct errmsg *e)
{
    const struct request_limits_options o = daemon_request_limits(d->config);
    const unsigned files = files_for_many();
    d->clients = clients_new(files - files / 8);
    d->requests = request_limits_new(&o);
    d->dns_rates = rates_new(DNS_NETWORKS);
    return d->clients != NULL && d->requests != NULL && d->dns_rates != NULL
               ? 0
               : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static void stop_counters(struct daemon *d)
{
    clients_free(d->clients);
    request_limits_free(d->requests);
    rates_free(d->dns_rates);
}

static int start_health_cache(struct daemon *d, struct errmsg *e)
{
    d->health_cache = health_cache_new();
    return d->health_cache != NULL ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static void stop_health_cache(struct daemon *d)
{
    health_cache_free(d->health_cache);
}

static int start_identities(struct daemon *d, struct errmsg *e)
{
    return identities_open(&d->identities, d->config, e);
}

static void stop_identities(struct daemon *d)
{
    identities_close(&d->identities);
}

static int probe_ports(struct daemon *d, struct errmsg *e)
{
    const struct serve_options o = daemon_serve_options(d);
    return serve_probe(&o, e);
}

static int start_dns_standbys(struct daemon *d, struct errmsg *e)
{
    const uint16_t port = daemon_port(d->config->port_dns);
    int rc = 0;
    for (size_t i = 0; rc == 0 && port != 0 && i < d->id->dns.n; i++) {
        rc = dns_standby_start(&d->dns_standbys[i], d->id->dns.text[i], port, e);
    }
    return rc;
}

static void stop_dns_standbys(struct daemon *d)
{
    for (size_t i = 0; i < ADDRESSES_MAX; i++) {
        dns_standby_stop(d->dns_standbys[i]);
    }
}

static int start_acl(struct daemon *d, struct errmsg *e)
{
    if (d->config->acl_enabled == CONFIG_OFF) {
        return 0;
    }
    d->acl = OPENSSL_secure_zalloc(sizeof *d->acl); /* it holds tokens */
    return d->acl == NULL
               ? err_set(e, E_NOMEM, "%s", err_text(E_NOMEM))
               : acl_setup_init(d->acl, d->config, d->dir->temporary ? NULL : d->dir->path, e);
}

static void stop_acl(struct daemon *d)
{
    if (d->acl != NULL) {
        acl_setup_fini(d->acl);
        OPENSSL_secure_free(d->acl);
    }
}

static int start_audit(struct daemon *d, struct errmsg *e)
{
    return audit_open(&d->audit, d->config->audit ? &d->config->audit_log : NULL, e);
}

static void stop_audit(struct daemon *d)
{
    audit_close(d->audit);
}

/* The join secret, and the file that keeps it, where Consul has it. */
static int start_keyring(struct daemon *d, struct errmsg *e)
{
    const struct config *c = d->config;
    char path[PATH_MAX];
    restart_keyring_path(d, path);
    const struct keyring_options o = {.key = c->encrypt,
                                      .path = c->disable_keyring_file || c->dev ? NULL : path,
                                      .verify_incoming = c->encrypt_verify_incoming,
                                      .verify_outgoing = c->encrypt_verify_outgoing};
    return keyring_new(&d->keys, &o, e);
}

static void stop_keyring(struct daemon *d)
{
    keyring_free(d->keys);
}

/* ---- store ---- */

static int start_mapping(struct daemon *d, struct errmsg *e)
{
    const int rc = mapping_fit(&d->map_size, e);
    if (rc != 0 || !d->config->server) {
        return rc;
    }
    const uint64_t state = (uint64_t)d->config->state_max;
    const uint64_t history = (uint64_t)d->config->history_max;
    const uint64_t state_fit = mapping_state_max(d->map_size, state);
    const uint64_t history_fit = mapping_history_max(d->map_size, history);
    if (state_fit < state || history_fit < history) {
        log_warn("agent",
                 "The address space limit (ulimit -v, LimitAS=) lowers the size limits: "
                 "limits.state_max_size=%" PRIu64 " history.max_size=%" PRIu64,
                 state_fit, history_fit);
    }
    return 0;
}

static int check_lmdb(struct daemon *d, struct errmsg *e)
{
    return selftest_lmdb(d->dir->state, e);
}

static void stop_store(struct daemon *d)
{
    if (d->store != NULL) {
        reg_close(d->store, true);
    }
    buf_fini(&d->shared);
}

static int start_trust(struct daemon *d, struct errmsg *e)
{
    const bool server = d->config->server;
    const struct agent_trust_options options = {
        .config = d->config,
        .data_dir = d->dir->temporary ? NULL : d->dir->path,
        .keys = d->keys,
        .identities = &d->identities,
        .acl = d->acl == NULL ? NULL : &d->acl->config,
        .store = server ? d->store : NULL,
        .server_keys = server ? &d->server_keys : NULL,
        .http = &d->id->http,
        .https = &d->id->https,
    };
    return agent_trust_open(&d->trust, &options, e);
}

static void stop_trust(struct daemon *d)
{
    agent_trust_close(d->trust);
}

/* ---- what serves clients ---- */

/* The server's callbacks share one argument: the figures' struct inside the daemon. */
static void on_leave(void *arg)
{
    const struct daemon *d = container_of(arg, struct daemon, stats);
    d->hooks.leave();
}

static void on_left(void *arg)
{
    const struct daemon *d = container_of(arg, struct daemon, stats);
    d->hooks.left();
}

static int on_reload(void *arg, struct errmsg *e)
{
    const struct daemon *d = container_of(arg, struct daemon, stats);
    return d->hooks.reload(e);
}

static int start_sockets(struct daemon *d, struct errmsg *e)
{
    if (gethostname(d->host, sizeof d->host - 1) != 0) {
        d->host[0] = '\0';
    }
    d->stats.config = d->config;
    d->stats.acl = d->acl == NULL ? NULL : &d->acl->config;
    d->stats.store = d->store;
    d->stats.repl = d->repl;
    d->stats.client = d->client;
    d->stats.federation = d->listener != NULL ? agent_listener_federation(d->listener) : NULL;
    d->stats.cluster = d->cluster;
    d->server = daemon_api_server(d);
    if (d->secrets != NULL) {
        d->server.migration_sealer = token_secrets_sealer(d->secrets);
    }
    d->server.leave = on_leave;
    d->server.left = on_left;
    d->server.reload = on_reload;
    daemon_apply_to_serving(d, d->config);
    gauges_declare(&d->stats);
    const struct serve_options o = daemon_serve_options(d);
    return serve_open(&d->serve, &o, e);
}

static int start_checks(struct daemon *d, struct errmsg *e)
{
    struct hc_options o = daemon_hc_options(d);
    o.peers = d->repl == NULL ? NULL : repl_remote_prober(d->repl, &d->prober.remote);
    o.starts_paused = true;
    return hc_start(&d->hc, &o, e);
}

static int start_probes(struct daemon *d, struct errmsg *e)
{
    (void)e;
    hc_resume(d->hc);
    prober_relay_set(&d->prober, d->hc);
    return 0;
}

static void stop_checks(struct daemon *d)
{
    prober_relay_set(&d->prober, NULL);
    hc_stop(d->hc);
}

static int start_status(struct daemon *d, struct errmsg *e)
{
    const struct status_options options = {
        .stats = &d->stats,
        .identities = &d->identities,
        .host = {d->id->address, &d->id->https, &d->id->xds_tls},
        .limits = &d->status_limits,
        .proposer = d->proposer,
        .read_barrier = d->read_barrier,
        .members = d->server.members,
        .backups = d->backups,
    };
    return status_monitor_start(&d->status, &options, e);
}

static void stop_status(struct daemon *d)
{
    status_monitor_stop(d->status);
}

static int start_serving(struct daemon *d, struct errmsg *e)
{
    return serve_start(d->serve, d->dns_standbys, e);
}

static void stop_serving(struct daemon *d)
{
    serve_stop(d->serve);
}

static int set_watches(struct daemon *d, const char *address, struct errmsg *e)
{
    int rc = watches_new(&d->watches, address, d->identities.https, e);
    return rc == 0 ? watches_set(d->watches, &d->config->watches, e) : rc;
}

/* They ask this agent at the first address that it listens on, over HTTPS if there is no HTTP.
 * Then they show its own certificate, and need not check the one they are shown: the port is ours.
 */
static int start_watches(struct daemon *d, struct errmsg *e)
{
    char address[ADDRESS_SIZE + 24];
    const struct config *c = d->config;
    const bool https = d->id->http.n == 0;
    const struct addresses *at = https ? &d->id->https : &d->id->http;
    if (at->n == 0) {
        return 0; /* then there are no watches: see config_finish() */
    }
    const char *host = address_from_here(at);
    if (host == NULL) {
        (void)snprintf(address, sizeof address, "unix://%s", at->text[0]); /* it fits */
        return set_watches(d, address, e);
    }
    bool v6 = strchr(host, ':') != NULL;
    (void)snprintf(address, sizeof address, v6 ? "%s://[%s]:%u" : "%s://%s:%u",
                   https ? "https" : "http", host,
                   (unsigned)daemon_port(https ? c->port_https : c->port_http)); /* it fits */
    return set_watches(d, address, e);
}

static void end_watches(struct daemon *d)
{
    watches_end(d->watches);
}

static void stop_watches(struct daemon *d)
{
    watches_free(d->watches);
}

/* ---- the parts in their order ---- */

/* Starting walks down, stopping walks up. A row without `start` is there for its place in stopping.
 * When a part fails to start, all rows are stopped: each stop function takes a part that never
 * began, or began by half. */
static const struct part {
    const char *name;
    enum part_role role;
    int (*start)(struct daemon *d, struct errmsg *e);
    void (*stop)(struct daemon *d);
} parts[] = {
    {"address space", BOTH, start_mapping, NULL},
    {"counters", BOTH, start_counters, stop_counters},
    {"health snapshots", BOTH, start_health_cache, stop_health_cache},
    {"certificates", BOTH, start_identities, stop_identities},
    /* Before the store: a port that is taken is told at once. */
    {"port check", BOTH, probe_ports, NULL},
    {"LMDB self-test", BOTH, check_lmdb, NULL}, /* forks, so before the parts that start threads */
    /* Resolvers use their next server until the serving threads start. */
    {"DNS standby", BOTH, start_dns_standbys, stop_dns_standbys},
    {"ACLs", BOTH, start_acl, stop_acl},
    {"audit log", BOTH, start_audit, stop_audit},
    {"keyring", BOTH, start_keyring, stop_keyring},
    {"server keys", SERVER, daemon_start_server_keys, daemon_stop_server_keys},
    {"store", SERVER, daemon_start_store, stop_store},
    {"cache", CLIENT, daemon_start_cache, stop_store},
    {"trust", BOTH, start_trust, stop_trust},
    {"address monitor", BOTH, daemon_create_address_monitor, daemon_free_address_monitor},
    {"registrations", SERVER, NULL, daemon_stop_registrations}, /* noted while replication starts */
    /* The listener is freed after replication, which may call it until then. */
    {"agent listener memory", SERVER, NULL, daemon_free_listener},
    {"replication", SERVER, daemon_start_replication, daemon_stop_replication},
    {"agent listener", SERVER, daemon_create_listener, NULL},
    {"connection thread", CLIENT, daemon_start_connection, daemon_stop_connection},
    /* It reports to replication or to the connection thread. */
    {"address monitor thread", BOTH, daemon_start_address_monitor, daemon_stop_address_monitor},
    /* Bound now, served later: HTTP clients wait instead of being refused. */
    {"sockets", BOTH, start_sockets, NULL},
    /* Stops after the checks, which cancel the probes that it waits for. */
    {"stale entries", SERVER, daemon_start_stale_entries, daemon_stop_stale_entries},
    /* It reads the stored checks before the start changes them, so that a new definition is probed
     * at once. It stops before replication or the connection thread, which answer its last
     * proposals. */
    {"checks", BOTH, start_checks, stop_checks},
    /* The serving threads must have answered what the watches wait for. */
    {"watch shutdown", BOTH, NULL, stop_watches},
    /* A server that leads at once, because it is alone, is in the catalog before the first answer:
     * no client ever meets a catalog without it. */
    {"own entries", SERVER, daemon_start_own_entries, NULL},
    {"catch-up", SERVER, daemon_await_catch_up, NULL},
    /* Before the first connection, so that the servers never see outdated definitions. */
    {"definitions", CLIENT, daemon_register_definitions, NULL},
    {"Consul import", CLIENT, daemon_import_registrations, NULL},
    {"first connection", CLIENT, daemon_connect, NULL},
    {"scheduled snapshots", SERVER, daemon_start_backups, daemon_stop_backups},
    /* Before the serving threads, so that no response lacks a problem. */
    {"status monitor", BOTH, start_status, stop_status},
    /* Before the serving threads, which hand TTL updates to the probe thread. After the waits
     * above, because a probe may resolve its target through this agent. */
    {"probes", BOTH, start_probes, NULL},
    {"serving threads", BOTH, start_serving, stop_serving},
    /* It passes tunnels to the serving threads. */
    {"agent listener thread", SERVER, daemon_start_listener, daemon_stop_listener},
    {"reconciler", SERVER, daemon_start_reconciler, NULL},
    {"migration", SERVER, daemon_start_migrator, daemon_stop_migrator},
    {"watches", BOTH, start_watches, end_watches}, /* they ask the serving threads */
    /* Stops first, and in daemon_retire() already: it would write what is about to change. */
    {"reconciler shutdown", SERVER, NULL, daemon_stop_reconciler},
};
enum { PARTS = sizeof parts / sizeof parts[0] };

static int start_parts(struct daemon *d, struct errmsg *e)
{
    for (size_t i = 0; i < PARTS; i++) {
        d->n_started = i;
        if (parts[i].start == NULL || !daemon_has_role(d, parts[i].role)) {
            continue;
        }
        int rc = parts[i].start(d, e);
        if (rc != 0) {
            return rc;
        }
        log_trace("agent", "Component started: part=\"%s\"", parts[i].name);
    }
    d->n_started = PARTS;
    return 0;
}

int daemon_start(struct daemon **out,
                 const struct config *c,
                 const struct datadir *dir,
                 const struct daemon_identity *id,
                 const struct daemon_hooks *hooks,
                 struct errmsg *e)
{
    struct daemon *d = calloc(1, sizeof *d);
    if (d == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    owner_take(&d->owner);
    d->config = c;
    d->dir = dir;
    d->id = id;
    d->hooks = *hooks;
    prober_relay_init(&d->prober);
    daemon_measure(d);
    int rc = start_parts(d, e);
    if (rc != 0) {
        daemon_stop(d);
        return rc;
    }
    *out = d;
    return 0;
}

void daemon_stop(struct daemon *d)
{
    if (d == NULL) {
        return;
    }
    assert(owner_is_here(&d->owner));
    for (size_t i = PARTS; i-- > 0;) {
        if (parts[i].stop == NULL || !daemon_has_role(d, parts[i].role)) {
            continue;
        }
        parts[i].stop(d);
        if (i < d->n_started) {
            log_trace("agent", "Component stopped: part=\"%s\"", parts[i].name);
        }
    }
    config_fini(&d->reloaded);
    prober_relay_fini(&d->prober);
    free(d);
}

static void tell_clients(void *arg)
{
    struct daemon *d = arg;
    d->server.is_stopping = true;
}

void daemon_announce_stop(struct daemon *d)
{
    serve_change(d->serve, tell_clients, d);
}

/* Load balancers need a while to learn that nobody is to be sent here any more. */
void daemon_drain(const struct daemon *d, uint64_t since_ms)
{
    const uint64_t until_ms = since_ms + (uint64_t)(d->config->leave_drain_ns / 1000000);
    const struct timespec pause = {.tv_nsec = 20000000};
    while (clock_mono_ms() < until_ms) {
        (void)nanosleep(&pause, NULL); /* a shorter one does no harm */
    }
}

void daemon_retire(struct daemon *d, enum daemon_exit how)
{
    assert(owner_is_here(&d->owner));
    if (d->config->server) {
        daemon_retire_server(d, how != DAEMON_STOP);
    } else {
        daemon_retire_client(d, how);
    }
}

/* ---- while it runs ---- */

void daemon_refresh(struct daemon *d)
{
    assert(owner_is_here(&d->owner));
    identities_refresh(&d->identities);
    agent_trust_refresh(d->trust);
    if (!d->config->server) {
        (void)daemon_import_registrations(d, NULL); /* it logs its errors */
    } else if (!d->config->dev) {
        datadir_require_state(d->dir);
    }
    health_cache_expire(d->health_cache, clock_mono_ms());
}
