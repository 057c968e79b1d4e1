/* The parts of an agent are the table `parts` below: read it first. */
#include "agent/daemon.h"

#include <assert.h>
#include <inttypes.h>
#include <limits.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "agent/config/config_values.h"
#include "agent/daemon_options.h"
#include "agent/gauges.h"
#include "agent/reconciler/raft_id.h"
#include "agent/reconciler/stale_entries.h"
#include "agent/recovery.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/log/log.h"
#include "base/rates.h"
#include "registry/storage/mapping.h"
#include "registry/storage/selftest.h"

/* Time limits of daemon_retire(). */
enum { HANDOVER_MS = 3000, SPARE_MS = 8000, LEAVE_MS = 5000 };
enum { DNS_NETWORKS = 65536 }; /* whose rates are remembered */

/* ---- memory and files ---- */

/* The names stay in @c. NULL without memory. */
static struct dns_ttl *ttls_of(const struct config *c)
{
    const struct config_ttls *t = &c->dns_service_ttl;
    struct dns_ttl *ttls = calloc(t->n + 1, sizeof *ttls);
    for (size_t i = 0; ttls != NULL && i < t->n; i++) {
        int64_t s = t->items[i].ns / 1000000000;
        uint32_t seconds = s < 0 ? 0 : s > INT32_MAX ? INT32_MAX : (uint32_t)s;
        ttls[i] = (struct dns_ttl){t->items[i].name, seconds};
    }
    return ttls;
}

static int start_ttls(struct daemon *d, struct errmsg *e)
{
    d->ttls = ttls_of(d->config);
    return d->ttls != NULL ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static void stop_ttls(struct daemon *d)
{
    free(d->ttls);
}

/* The counters take no memory before they are used. */
static int start_counters(struct daemon *d, struct errmsg *e)
{
    const struct request_limits_options o = daemon_request_limits(d->config);
    const unsigned files = files_for_many();
    d->clients = clients_new(files - files / 8);
    d->requests = request_limits_new(&o);
    d->dns_limit.rates = rates_new(DNS_NETWORKS);
    return d->clients != NULL && d->requests != NULL && d->dns_limit.rates != NULL
               ? 0
               : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static void stop_counters(struct daemon *d)
{
    clients_free(d->clients);
    request_limits_free(d->requests);
    rates_free(d->dns_limit.rates);
}

static int start_pictures(struct daemon *d, struct errmsg *e)
{
    d->pictures = health_cache_new();
    return d->pictures != NULL ? 0 : err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

static void stop_pictures(struct daemon *d)
{
    health_cache_free(d->pictures);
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
    const struct audit_options o = daemon_audit_options(d->config);
    return audit_open(&d->audit, d->config->audit ? &o : NULL, e);
}

static void stop_audit(struct daemon *d)
{
    audit_close(d->audit);
}

/* The join secret, and the file that keeps it, where Consul has it. */
static int start_keyring(struct daemon *d, struct errmsg *e)
{
    const struct config *c = d->config;
    char path[PATH_MAX + 32];
    (void)snprintf(path, sizeof path, "%s/serf/local.keyring", d->dir->path); /* it fits */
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

/* What the servers seal and sign with. */
static int start_server_keys(struct daemon *d, struct errmsg *e)
{
    const char *dir = d->dir->temporary ? NULL : d->dir->path;
    int rc = server_keys_open(&d->server_keys, d->keys, dir, e);
    d->authority = (struct authority){.keys = &d->server_keys};
    if (rc != 0 || d->acl == NULL || !d->config->acl_readable) {
        return rc;
    }
    d->secrets = token_secrets_new(&d->server_keys);
    if (d->secrets == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    d->acl->config.sealer = token_secrets_sealer(d->secrets);
    return 0;
}

static void stop_server_keys(struct daemon *d)
{
    token_secrets_free(d->secrets);
    server_keys_close(&d->server_keys);
}

/* ---- store and replication ---- */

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

static int start_mapping(struct daemon *d, struct errmsg *e)
{
    const int rc = mapping_fit(&d->map_size, e);
    if (rc != 0) {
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

static int start_store(struct daemon *d, struct errmsg *e)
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
    config_shared(&d->shared, d->config);
    buf_add_char(&d->shared, '\0');
    if (!buf_ok(&d->shared)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    int rc = recovery_peers_json(d->dir, raft_id_of(slice_str(d->id->node_id)), d->raft_address, e);
    return rc == 0 ? reg_open(&d->store, &store, e) : rc;
}

static void stop_store(struct daemon *d)
{
    if (d->store != NULL) {
        reg_close(d->store, true);
    }
    buf_fini(&d->shared);
}

/* Before the store is brought up to date, which may take them from it. */
static int on_replayed(void *arg, struct errmsg *e)
{
    struct daemon *d = arg;
    int rc = registrations_note(&d->registrations, d->store, d->id->node_id, d->dir->path);
    return rc == 0 ? 0 : err_set(e, rc, "cannot read registrations: %s", err_text(rc));
}

static void stop_registrations(struct daemon *d)
{
    registrations_free(d->registrations);
}

static int start_replication(struct daemon *d, struct errmsg *e)
{
    struct repl_options o = daemon_repl_options(d);
    o.on_leader = on_leader;
    o.on_leader_arg = d;
    o.on_replayed = on_replayed;
    o.on_replayed_arg = d;
    return repl_start(&d->repl, &o, e);
}

static void stop_replication(struct daemon *d)
{
    if (d->repl != NULL) {
        repl_stop(d->repl);
    }
}

/* ---- what serves clients ---- */

/* The server's callbacks share one argument: the figures' struct inside the daemon. */
static void on_leave(void *arg)
{
    const struct daemon *d = container_of(arg, struct daemon, stats);
    d->leave();
}

static void on_left(void *arg)
{
    const struct daemon *d = container_of(arg, struct daemon, stats);
    d->left();
}

static int on_reload(void *arg, struct errmsg *e)
{
    const struct daemon *d = container_of(arg, struct daemon, stats);
    return d->reload(e);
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
    d->stats.cluster = repl_cluster(d->repl);
    d->server = daemon_api_server(d);
    d->server.leave = on_leave;
    d->server.left = on_left;
    d->server.reload = on_reload;
    daemon_permit(d, d->config);
    gauges_declare(&d->stats);
    const struct serve_options o = daemon_serve_options(d);
    return serve_open(&d->serve, &o, e);
}

static int start_stale_entries(struct daemon *d, struct errmsg *e)
{
    const struct stale_entries_options o = {.node = d->config->node_name,
                                            .store = d->store,
                                            .proposer = repl_proposer(d->repl),
                                            .prober = &d->prober.remote,
                                            .discard_output = d->config->discard_check_output};
    return d->server.cluster_owned ? stale_entries_start(&d->stale_entries, &o, e) : 0;
}

static void stop_stale_entries(struct daemon *d)
{
    stale_entries_stop(d->stale_entries);
}

static int start_checks(struct daemon *d, struct errmsg *e)
{
    struct hc_options o = daemon_hc_options(d);
    o.peers = repl_remote_prober(d->repl, &d->prober.remote);
    int rc = hc_start(&d->hc, &o, e);
    if (rc == 0) {
        prober_relay_set(&d->prober, d->hc);
    }
    return rc;
}

static void stop_checks(struct daemon *d)
{
    prober_relay_set(&d->prober, NULL);
    hc_stop(d->hc);
}

/* A server that leads when repl_start() returns can write at once, and does; any other server's
 * keeper writes when there is a leader. */
static int start_own_entries(struct daemon *d, struct errmsg *e)
{
    const struct keeper_options o = {
        .config = d->config,
        .node_id = d->id->node_id,
        .address = d->id->address,
        .store = d->store,
        .proposer = repl_proposer(d->repl),
        .cluster = repl_cluster(d->repl),
        .on_twin = d->on_twin,
        .registrations = d->registrations,
        .read_barrier = repl_read_barrier(d->repl),
        .sealer = d->acl == NULL ? (struct acl_sealer){.arg = NULL} : d->acl->config.sealer,
    };
    struct repl_info info;
    repl_info(d->repl, &info);
    int rc = keeper_new(&d->keeper, &o, e);
    d->registrations = rc == 0 ? NULL : d->registrations;
    return rc == 0 && info.leader ? keeper_pass(d->keeper, e) : rc;
}

/* A server that comes back soon learns first what went on meanwhile. Until then clients wait in the
 * sockets, which are open, instead of being refused or told what was; for a second at most. */
static void catch_up(const struct daemon *d)
{
    enum { LOOKS = 500 };
    const struct timespec pause = {.tv_nsec = 2000000};
    struct reg_read_barrier *read_barrier = repl_read_barrier(d->repl);
    for (unsigned i = 0; i < LOOKS && !read_barrier->filled(read_barrier); i++) {
        (void)nanosleep(&pause, NULL); /* a shorter one does no harm */
    }
}

static int start_serving(struct daemon *d, struct errmsg *e)
{
    catch_up(d);
    return serve_start(d->serve, e);
}

static void stop_serving(struct daemon *d)
{
    serve_stop(d->serve);
}

static int start_backups(struct daemon *d, struct errmsg *e)
{
    const struct config *c = d->config;
    const struct backups_options o = {
        .dir = c->backup_path,
        .interval_ns = c->backup_interval_ns,
        .retain = (unsigned)c->backup_retain,
        .history = c->backup_history,
        .store = d->store,
        .repl = d->repl,
        .node_id = d->id->node_id,
        .address = d->raft_address,
    };
    return o.dir == NULL || o.dir[0] == '\0' ? 0 : backups_start(&d->backups, &o, e);
}

static void stop_backups(struct daemon *d)
{
    backups_stop(d->backups);
}

static int start_keeper(struct daemon *d, struct errmsg *e)
{
    return keeper_start(d->keeper, e);
}

static void stop_keeper(struct daemon *d)
{
    keeper_stop(d->keeper);
    d->keeper = NULL;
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
    int (*start)(struct daemon *d, struct errmsg *e);
    void (*stop)(struct daemon *d);
} parts[] = {
    {"address space", start_mapping, NULL},
    {"TTLs", start_ttls, stop_ttls},
    {"counters", start_counters, stop_counters},
    {"health snapshots", start_pictures, stop_pictures},
    {"certificates", start_identities, stop_identities},
    /* Before the store: a port that is taken is told at once. */
    {"port check", probe_ports, NULL},
    {"LMDB self-test", check_lmdb, NULL}, /* forks, so before the parts that start threads */
    {"ACLs", start_acl, stop_acl},
    {"audit log", start_audit, stop_audit},
    {"keyring", start_keyring, stop_keyring}, /* the other servers are spoken to with it */
    {"server keys", start_server_keys, stop_server_keys},
    {"store", start_store, stop_store},
    {"registrations", NULL, stop_registrations},          /* noted while replication starts */
    {"replication", start_replication, stop_replication}, /* applies the log to the store */
    /* Bound now, served later: clients wait instead of being refused. */
    {"sockets", start_sockets, NULL},
    /* Stops after the checks, which cancel the probes that it waits for. */
    {"stale entries", start_stale_entries, stop_stale_entries},
    /* Before the serving threads, which hand TTL updates to the probe thread. It stops before
     * replication, which answers its last proposals. */
    {"checks", start_checks, stop_checks},
    /* The serving threads must have answered what the watches wait for. */
    {"watch shutdown", NULL, stop_watches},
    /* A server that leads at once, because it is alone, is in the catalog before the first answer:
     * no client ever meets a catalog without it. */
    {"own entries", start_own_entries, NULL},
    {"serving threads", start_serving, stop_serving},
    {"keeper", start_keeper, NULL},
    {"scheduled snapshots", start_backups, stop_backups},
    {"watches", start_watches, end_watches}, /* they ask the serving threads */
    /* Stops first, and in daemon_retire() already: it would write what is about to change. */
    {"keeper shutdown", NULL, stop_keeper},
};
enum { PARTS = sizeof parts / sizeof parts[0] };

static int start_parts(struct daemon *d, struct errmsg *e)
{
    for (size_t i = 0; i < PARTS; i++) {
        d->n_started = i;
        if (parts[i].start == NULL) {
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
                 void (*leave)(void),
                 void (*left)(void),
                 int (*reload)(struct errmsg *e),
                 void (*on_twin)(const char *at),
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
    d->leave = leave;
    d->left = left;
    d->reload = reload;
    d->on_twin = on_twin;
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
        if (parts[i].stop == NULL) {
            continue;
        }
        parts[i].stop(d);
        if (i < d->n_started) {
            log_trace("agent", "Component stopped: part=\"%s\"", parts[i].name);
        }
    }
    config_fini(&d->fresh);
    prober_relay_fini(&d->prober);
    free(d);
}

static void tell_clients(void *arg)
{
    struct daemon *d = arg;
    d->server.retires = true;
}

/* Load balancers need a while to learn that nobody is to be sent here any more. */
static void daemon_drain(const struct daemon *d, uint64_t since_ms)
{
    const uint64_t until_ms = since_ms + (uint64_t)(d->config->leave_drain_ns / 1000000);
    const struct timespec pause = {.tv_nsec = 20000000};
    while (clock_mono_ms() < until_ms) {
        (void)nanosleep(&pause, NULL); /* a shorter one does no harm */
    }
}

void daemon_retire(struct daemon *d, bool leave)
{
    struct errmsg e = {""};
    const uint64_t now_ms = clock_mono_ms();
    assert(owner_is_here(&d->owner));
    stop_keeper(d); /* what it would write now would contradict what we are about to do */
    repl_retire(d->repl);
    serve_change(d->serve, tell_clients, d);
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

/* ---- while it runs ---- */

struct serving_change {
    struct daemon *daemon;
    struct dns_ttl *ttls; /* the new ones, then those of before */
};

static void change_serving(void *arg)
{
    struct serving_change *c = arg;
    struct daemon *d = c->daemon;
    struct dns_ttl *was = d->ttls;
    daemon_permit(d, &d->fresh);
    d->ttls = c->ttls;
    c->ttls = was;
    const struct dns_options o = daemon_dns_options(d, &d->fresh);
    serve_set_dns(d->serve, &o);
}

/* More keys than fit into @e are cut: the first ones lead to the others. */
static int tell_waiting(const struct daemon *d, struct errmsg *e)
{
    struct buf keys = BUF_INIT;
    unsigned n = config_waiting(&keys, d->config, &d->fresh);
    (void)err_set(e, 0, "%.*s", n == 0 ? 0 : (int)keys.len, n == 0 ? "" : keys.p);
    buf_fini(&keys);
    return 0;
}

int daemon_check_reload(struct daemon *d, const struct config *fresh, struct errmsg *e)
{
    const struct dns_options dns = daemon_dns_options(d, fresh);
    int rc = serve_accepts_dns(d->serve, &dns, e);
    return rc == 0 ? identities_check(&d->identities, fresh, e) : rc;
}

struct reload_step {
    const char *name;
    int rc;
    struct errmsg why;
};

/* Returns the first error of @steps. @e then has its cause, and lists the outcome of each step. */
static int report_steps(const struct reload_step *steps, size_t count, struct errmsg *e)
{
    const struct reload_step *first = NULL;
    char lists[2][ERRMSG_SIZE / 2] = {"log_level, DNS settings, client limits", ""};
    for (size_t i = 0; i < count; i++) {
        char *list = lists[steps[i].rc != 0];
        const size_t len = strlen(list);
        (void)snprintf(list + len, sizeof lists[0] - len, "%s%s", len > 0 ? ", " : "",
                       steps[i].name); /* all names together fit */
        first = first == NULL && steps[i].rc != 0 ? &steps[i] : first;
    }
    return first == NULL ? 0
                         : err_set(e, first->rc, "%.280s. Applied: %s. Failed: %s", first->why.text,
                                   lists[0], lists[1]);
}

int daemon_reload(struct daemon *d, struct config *fresh, struct errmsg *e)
{
    assert(owner_is_here(&d->owner));
    struct serving_change serving = {d, ttls_of(fresh)};
    if (serving.ttls == NULL) {
        return err_set(e, E_NOMEM, "%s. Applied: only log_level", err_text(E_NOMEM));
    }
    struct config was = d->fresh;
    struct config merged =
        *d->config; /* a view: whatever else is new in the files waits for a restart */
    merged.node_meta = fresh->node_meta;
    merged.definitions = fresh->definitions;
    d->fresh = *fresh;
    *fresh = (struct config){0};
    serve_change(d->serve, change_serving, &serving);
    free(serving.ttls);
    struct reload_step steps[] = {
        {.name = "certificates"},
        {.name = "services, checks and node_meta (retried in the background)"},
        {.name = "watches"},
        {.name = "acl.tokens"},
    };
    steps[0].rc = identities_set(&d->identities, &d->fresh, &steps[0].why);
    if (d->hc != NULL) {
        hc_reload_system_cas(d->hc);
    }
    steps[1].rc = keeper_update(d->keeper, &merged, &steps[1].why);
    steps[1].name = steps[1].rc == 0 ? "services, checks, node_meta" : steps[1].name;
    config_fini(&was);
    steps[2].rc =
        d->watches == NULL ? 0 : watches_set(d->watches, &d->fresh.watches, &steps[2].why);
    steps[3].rc = d->acl == NULL ? 0 : acl_setup_tokens(d->acl, &d->fresh, &steps[3].why);
    const int rc = report_steps(steps, sizeof steps / sizeof steps[0], e);
    return rc != 0 ? rc : tell_waiting(d, e);
}

void daemon_refresh(struct daemon *d)
{
    assert(owner_is_here(&d->owner));
    identities_refresh(&d->identities);
    health_cache_expire(d->pictures, clock_mono_ms());
}
