/* The parts that only a server has. Their order is in the table of daemon.c. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "agent/config/config_cluster.h"
#include "agent/config/config_exposed.h"
#include "agent/conversion.h"
#include "agent/daemon/daemon_parts.h"
#include "agent/import/from_consul.h"
#include "agent/migration/migrator.h"
#include "agent/reconciler/raft_id.h"
#include "agent/reconciler/stale_entries.h"
#include "agent/recovery.h"
#include "agent/settings/changes.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/log/log.h"
#include "registry/storage/mapping.h"

/* Time limits of daemon_retire_server(). */
enum { HANDOVER_MS = 3000, SPARE_MS = 8000, LEAVE_MS = 5000 };

/* What the servers seal and sign with. */
int daemon_start_server_keys(struct daemon *d, struct errmsg *e)
{
    const char *dir = d->dir->temporary ? NULL : d->dir->path;
    int rc = server_keys_open(&d->server_keys, d->keys, dir, e);
    d->authority = (struct authority){.keys = &d->server_keys};
    if (rc != 0) {
        return rc;
    }
    d->secrets = token_secrets_new(&d->server_keys);
    if (d->secrets == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    if (d->acl != NULL && d->config->acl_readable) {
        d->acl->config.sealer = token_secrets_sealer(d->secrets);
    }
    return 0;
}

void daemon_stop_server_keys(struct daemon *d)
{
    token_secrets_free(d->secrets);
    server_keys_close(&d->server_keys);
}

static void on_leader(void *arg, bool leader)
{
    struct daemon *d = arg;
    d->stats.stable_since_ns = clock_wall_ns();
    prober_relay_lead(&d->prober, leader);
    if (leader) {
        log_info("agent.server", "cluster leadership acquired: node=%s", d->config->node_name);
    } else {
        log_warn("agent.server", "cluster leadership lost: node=%s", d->config->node_name);
    }
}

int daemon_start_store(struct daemon *d, struct errmsg *e)
{
    const struct reg_options store = {
        .dir = d->dir->state,
        .map_size = d->map_size,
        .history_bytes = mapping_history_max(d->map_size, (uint64_t)d->config->history_max),
        .history_ms = d->config->history_ns / 1000000};
    bool v6 = strchr(d->id->address, ':') != NULL;
    (void)snprintf(d->raft_address, sizeof d->raft_address, v6 ? "[%s]:%u" : "%s:%u",
                   d->id->address,
                   (unsigned)daemon_port(d->config->port_server)); /* 45 + 8 characters at most */
    config_format_shared(&d->shared, d->config);
    buf_add_char(&d->shared, '\0');
    if (!buf_ok(&d->shared)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const uint64_t id = raft_id_of(slice_str(d->id->node_id));
    const int rc = conversion_start_store(d->dir, id, &store, &d->store, e);
    return rc == 0 ? recovery_peers_json(d->dir, id, d->raft_address, e) : rc;
}

/* Before the store is brought up to date, which may take them from it. */
static int on_replayed(void *arg, struct errmsg *e)
{
    struct daemon *d = arg;
    int rc = registrations_note(&d->registrations, d->store, d->id->node_id, d->dir->path);
    return rc == 0 ? 0 : err_set(e, rc, "cannot read registrations: %s", err_text(rc));
}

void daemon_stop_registrations(struct daemon *d)
{
    registrations_free(d->registrations);
}

static void daemon_reread_files(void *arg)
{
    struct daemon *d = arg;
    identities_reread(&d->identities);
    if (d->hooks.check_files != NULL) {
        d->hooks.check_files();
    }
}

int daemon_start_replication(struct daemon *d, struct errmsg *e)
{
    struct repl_options o = daemon_repl_options(d);
    o.on_leader = on_leader;
    o.on_leader_arg = d;
    o.on_replayed = on_replayed;
    o.on_replayed_arg = d;
    o.reread_files = daemon_reread_files;
    o.reread_files_arg = d;
    o.raft_id_of = raft_id_of;
    const int rc = repl_start(&d->repl, &o, e);
    if (rc != 0) {
        return rc;
    }
    d->proposer = repl_proposer(d->repl);
    d->read_barrier = repl_read_barrier(d->repl);
    d->cluster = repl_cluster(d->repl);
    if (d->hooks.on_replicating != NULL) {
        d->hooks.on_replicating(d);
    }
    return 0;
}

void daemon_stop_replication(struct daemon *d)
{
    if (d->repl != NULL) {
        repl_stop(d->repl);
    }
}

int daemon_start_stale_entries(struct daemon *d, struct errmsg *e)
{
    const struct stale_entries_options o = {
        .node = d->config->node_name,
        .store = d->store,
        .proposer = repl_proposer(d->repl),
        .prober = &d->prober.remote,
        .reconnect_timeout_ms = (uint64_t)(d->config->reconnect_ns / 1000000),
        .discard_output = d->config->checks.discard_output};
    return d->server.cluster_owned ? stale_entries_start(&d->stale_entries, &o, e) : 0;
}

void daemon_stop_stale_entries(struct daemon *d)
{
    stale_entries_stop(d->stale_entries);
}

/* The limit lets the reconciler do its other work during a large import. */
static void daemon_import_some(void *arg)
{
    enum { REGISTRATIONS_PER_PASS = 256 };
    const struct daemon *d = arg;
    from_consul_step(d->hooks.import, d->store, d->proposer, REGISTRATIONS_PER_PASS);
}

/* A server that leads when repl_start() returns can write at once, and does; any other server's
 * reconciler writes when there is a leader. */
int daemon_start_own_entries(struct daemon *d, struct errmsg *e)
{
    const struct reconciler_options o = {
        .config = d->config,
        .node_id = d->id->node_id,
        .address = d->id->address,
        .address_monitor = d->address,
        .store = d->store,
        .proposer = repl_proposer(d->repl),
        .cluster = repl_cluster(d->repl),
        .on_name_conflict = d->hooks.on_twin,
        .registrations = d->registrations,
        .import = d->hooks.import == NULL ? NULL : daemon_import_some,
        .arg = d,
        .read_barrier = repl_read_barrier(d->repl),
        .sealer = d->acl == NULL ? (struct acl_sealer){.arg = NULL} : d->acl->config.sealer,
    };
    struct repl_info info;
    repl_info(d->repl, &info);
    int rc = reconciler_new(&d->reconciler, &o, e);
    d->registrations = rc == 0 ? NULL : d->registrations;
    return rc == 0 && info.leader ? reconciler_run(d->reconciler, e) : rc;
}

/* A server that comes back soon learns first what went on meanwhile. Until then HTTP clients wait
 * in the sockets, which are open, instead of being refused or told what was; for a second at most.
 */
int daemon_await_catch_up(struct daemon *d, struct errmsg *e)
{
    (void)e;
    enum { LOOKS = 500 };
    const struct timespec pause = {.tv_nsec = 2000000};
    struct reg_read_barrier *read_barrier = repl_read_barrier(d->repl);
    for (unsigned i = 0; i < LOOKS && !read_barrier->filled(read_barrier); i++) {
        (void)nanosleep(&pause, NULL); /* a shorter one does no harm */
    }
    return 0;
}

int daemon_start_backups(struct daemon *d, struct errmsg *e)
{
    const struct backups_options o = {
        .settings = d->config->snapshots,
        .store = d->store,
        .repl = d->repl,
        .node_id = d->id->node_id,
        .address = d->raft_address,
    };
    return slice_str(o.settings.dir).len == 0 ? 0 : backups_start(&d->backups, &o, e);
}

void daemon_stop_backups(struct daemon *d)
{
    backups_stop(d->backups);
}

int daemon_start_migrator(struct daemon *d, struct errmsg *e)
{
    const struct migrator_options options = {
        .node = d->config->node_name,
        .datacenter = d->config->datacenter,
        .primary_datacenter = d->config->primary_datacenter,
        .federation = d->server.federation,
        .members = d->server.members,
        .store = d->store,
        .proposer = d->proposer,
        .acl = d->server.acl,
        .sealer = d->server.migration_sealer,
        .state_max = d->server.state_max,
        .consul_server = &d->server.consul_server,
    };
    return migrator_start(&d->migrator, &options, e);
}

void daemon_stop_migrator(struct daemon *d)
{
    migrator_stop(d->migrator);
}

int daemon_start_reconciler(struct daemon *d, struct errmsg *e)
{
    return reconciler_start(d->reconciler, e);
}

void daemon_stop_reconciler(struct daemon *d)
{
    reconciler_stop(d->reconciler);
    d->reconciler = NULL;
}

/* ---- client agents ---- */

static int daemon_adopt_tunnel(void *arg, struct reg_tunnel *tunnel)
{
    const struct daemon *d = arg;
    return serve_adopt_tunnel(d->serve, tunnel);
}

static struct federation_settings daemon_federation_settings(const struct daemon *d)
{
    const struct config *c = d->config;
    struct federation_settings settings = {
        .self = {.port = daemon_port(c->port_server), .serf_port = daemon_port(c->port_serf_wan)},
        .join = c->join_wan.items,
        .n_join = c->join_wan.n,
        .data_dir = c->dev ? NULL : c->data_dir,
        .primary_datacenter = c->primary_datacenter,
        .starts_alone = (c->dev || c->bootstrap) && c->join.n == 0,
        .has_server_key = c->encrypt_servers != NULL && c->encrypt_servers[0] != '\0',
        .replaces_own_acls = c->acl_replace_with_primary,
        .fallback_datacenters = c->fallback_datacenters.items,
        .n_fallback_datacenters = c->fallback_datacenters.n,
        .fallback_services = c->fallback_services.items,
        .n_fallback_services = c->fallback_services.n,
        .imports_routes = c->api.route_imports,
        .translates = c->api.translate_wan_addrs};
    struct reg_wan_server *self = &settings.self;
    /* The configuration limits the lengths. */
    (void)snprintf(self->datacenter, sizeof self->datacenter, "%s", c->datacenter);
    (void)snprintf(self->name, sizeof self->name, "%s", c->node_name);
    (void)snprintf(self->node_id, sizeof self->node_id, "%s", d->id->node_id);
    (void)snprintf(self->version, sizeof self->version, "%s", c->consul_version);
    (void)snprintf(self->host, sizeof self->host, "%.63s", config_wan_address(c, d->id->address));
    return settings;
}

int daemon_create_listener(struct daemon *d, struct errmsg *e)
{
    zone_subnets_encode(&d->encoded_zones, &d->config->zones);
    if (!buf_ok(&d->encoded_zones) || d->encoded_zones.len > ZONE_SUBNETS_SIZE_MAX) {
        log_warn("agent", "zone_subnets is too large for client agents; set it on each agent");
        buf_fini(&d->encoded_zones);
    }
    const struct agent_listener_options options = {
        .node = d->config->node_name,
        .datacenter = d->config->datacenter,
        .store = d->store,
        .proposer = d->proposer,
        .read_barrier = d->read_barrier,
        .cluster = d->cluster,
        .leader_calls = repl_leader_calls(d->repl),
        .acl = d->acl == NULL ? NULL : &d->acl->config,
        .trust = agent_trust_get(d->trust),
        .refusal = config_exposed_refusal_of_agents(d->config),
        .insecure = agent_trust_insecure(d->trust),
        .reconnect_timeout_ms = (uint64_t)(d->config->reconnect_ns / 1000000),
        .files_max = files_for_many(),
        .disable_coordinates = d->config->disable_coordinates,
        .zone_subnets = buf_slice(&d->encoded_zones),
        .federation = daemon_federation_settings(d),
        .adopt_tunnel = daemon_adopt_tunnel,
        .arg = d,
    };
    return agent_listener_new(&d->listener, &options, e);
}

void daemon_free_listener(struct daemon *d)
{
    agent_listener_free(d->listener);
    buf_fini(&d->encoded_zones);
}

static void daemon_adopt_agent(void *listener, int fd)
{
    agent_listener_add(listener, fd);
}

int daemon_start_listener(struct daemon *d, struct errmsg *e)
{
    const int rc = agent_listener_start(d->listener, e);
    if (rc == 0) {
        repl_pass_agents(d->repl, daemon_adopt_agent, d->listener);
    }
    return rc;
}

void daemon_stop_listener(struct daemon *d)
{
    if (d->listener != NULL) {
        repl_pass_agents(d->repl, NULL, NULL);
        agent_listener_stop(d->listener);
    }
}

/* ---- stopping ---- */

void daemon_retire_server(struct daemon *d, bool leave)
{
    struct errmsg e = {""};
    const uint64_t now_ms = clock_mono_ms();
    daemon_stop_reconciler(
        d); /* what it would write now would contradict what we are about to do */
    repl_retire(d->repl);
    daemon_announce_stop(d);
    if (!leave) {
        if (!repl_handover(d->repl, HANDOVER_MS)) {
            log_warn("agent",
                     "Leadership transfer timed out; the other servers will hold an election");
        }
        if (!repl_await_spare(d->repl, SPARE_MS)) {
            log_warn("agent", "The remaining servers have no quorum without this server");
        }
        daemon_drain(d, now_ms);
        return;
    }
    daemon_drain(d, now_ms); /* once it has left, it can ask nobody */
    if (repl_leave(d->repl, LEAVE_MS, &e) != 0) {
        log_warn("agent", "Failed to leave the cluster, shutting down anyway: error=%s", e.text);
    }
}
