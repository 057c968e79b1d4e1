/* The work is done in passes:
 *
 *     own entries ─► (node is new?) definitions ─► if we lead: autopilot's initial values, once;
 *                    what clients registered       what the cluster needs for ACLs;
 *                                                  what reconcile_plan() says
 *
 * A pass is due when a subscription fired, when the cluster's view changed, when the last pass
 * failed, or after IDLE_MS. The last covers what no subscription tells, such as a lost answer. The
 * subscriptions are lazy: they wake nobody, and the thread finds them at its next look.
 *
 * The main thread makes passes, too: the first one, and one at each reload. So a pass holds a lock,
 * and all that a pass uses belongs to the thread that holds it. */
#include "agent/reconciler/keeper.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "agent/reconciler/acl_setup.h"
#include "agent/reconciler/definitions_sync.h"
#include "agent/reconciler/imported_checks.h"
#include "agent/reconciler/own_entries.h"
#include "agent/reconciler/propose.h"
#include "agent/reconciler/reconcile.h"
#include "base/clock.h"
#include "base/clock_boot.h"
#include "base/hash.h"
#include "base/jump_filter.h"
#include "base/log/log.h"
#include "base/owner.h"
#include "registry/autopilot.h"
#include "registry/catalog/maintenance.h"
#include "registry/query.h"
#include "registry/snapshot/snapshot.h"

enum {
    LOOK_MS = 250,
    IDLE_MS = 5000,
    RETRY_MS = 1000,  /* after a pass that failed */
    FAILED_MS = 1000, /* instead of IDLE_MS while a server is gone: it may still take calls */
    TWIN_MS = 5000,   /* so long another server has had our name, and been heard all the time: */
    TWIN_HEARD_MS = 2000, /* a dead one would be silent, and its name free soon */
    STUCK_MS = 10000,     /* after instances that no server can take: no command each second */
    ATTEMPTS_MAX = 3,     /* of a pass that a caller waits for */
    STEPS_MAX = 64,       /* of reconcile_plan() in one pass */
    ENDS_MAX = 1000,      /* commands that end maintenance in one pass */
    REHOMES_MAX = 1024 /* commands for one server in one pass, of REG_REHOME_MAX instances each */
};

struct keeper {
    struct keeper_options o;
    /* For a pass: keeper_lock() before, keeper_unlock() after. */
    pthread_mutex_t pass;
    struct owner holder;  /* the thread that locked `pass` last */
    struct config config; /* a view: the memory is the daemon's */
    struct reg_reader *reader;
    struct reg_sub sub_node;    /* our node */
    struct reg_sub sub_servers; /* service "consul": the servers' nodes and their checks */
    struct reg_sub sub_acls;    /* ACL policies, and with them what the cluster agrees on */
    bool touched;               /* a subscription fired since the last pass */
    bool acls_touched;
    struct acl_agreed agreed;  /* on ACLs; the policy stays when a restored state has none */
    int acls_told;             /* what was logged last of it: keeper_log_acls() */
    bool unsynced;             /* the definitions are to be written whatever the node says */
    uint64_t node_created;     /* our node's CreateIndex when the definitions were written last */
    uint64_t leading_since_ms; /* 0: we do not lead */
    bool autopilot_done;
    uint64_t managed_since_ms; /* leading_since_ms when the management token was made sure of */
    uint64_t managed_restored; /* ... and reg_restored_index() */
    uint64_t view_hash;        /* of the last pass that was well */
    uint64_t next_ms;          /* a pass is due then at the latest */
    uint64_t stuck_until_ms;   /* until then instances of this node are left where they are */
    char stuck_node[sizeof((struct reconcile_step *)0)->node];
    struct reg_maintenance maintenance;
    struct imported_checks imported;
    struct jump_filter jumps;
    int64_t confirmed_ns;   /* the wall time of the last look, without unconfirmed jumps */
    uint64_t twin_since_ms; /* 0: nobody else has our name */
    bool twin_told;
    bool warned;     /* the failure has been logged */
    bool registered; /* our entries were in the catalog once */
    struct reg_cluster_view view;
    struct leader_proposer leader; /* for all commands that follow from leading in view.term */
    struct reconcile_step steps[STEPS_MAX];
    /* The thread. */
    pthread_t thread;
    bool running;
    pthread_mutex_t lock;
    pthread_cond_t stopped;
    bool stop;
};

static void keeper_lock(struct keeper *k)
{
    pthread_mutex_lock(&k->pass);
    owner_take(&k->holder);
}

static void keeper_unlock(struct keeper *k)
{
    assert(owner_is_here(&k->holder));
    pthread_mutex_unlock(&k->pass);
}

/* ---- what a pass looks at ---- */

static void on_node_touched(struct reg_sub *sub)
{
    container_of(sub, struct keeper, sub_node)->touched = true;
}

static void on_servers_touched(struct reg_sub *sub)
{
    container_of(sub, struct keeper, sub_servers)->touched = true;
}

static void on_acls_touched(struct reg_sub *sub)
{
    struct keeper *k = container_of(sub, struct keeper, sub_acls);
    k->acls_touched = true;
    k->touched = true;
}

static uint64_t keeper_hash_add(uint64_t h, const void *p, size_t n)
{
    return hash64(h, slice_of(p, n));
}

/* What of the view concerns the catalog. */
static uint64_t keeper_hash_view(const struct reg_cluster_view *v)
{
    uint64_t h = keeper_hash_add(HASH64_INIT, &v->leader_id, sizeof v->leader_id);
    for (unsigned i = 0; i < v->n; i++) {
        const struct reg_server *s = &v->servers[i];
        h = keeper_hash_add(h, &s->raft_id, sizeof s->raft_id);
        h = keeper_hash_add(h, s->name, strlen(s->name) + 1);
        h = keeper_hash_add(h, &s->status, sizeof s->status);
        h = keeper_hash_add(h, &s->unavailable, sizeof s->unavailable);
        h = keeper_hash_add(h, &s->has_acls, sizeof s->has_acls);
        h = keeper_hash_add(h, &s->denies, sizeof s->denies);
    }
    return h;
}

static bool keeper_any_failed(const struct reg_cluster_view *v)
{
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].status == REG_SERVER_FAILED || v->servers[i].unavailable) {
            return true;
        }
    }
    return false;
}

static bool keeper_leads(const struct reg_cluster_view *v)
{
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].self) {
            return v->servers[i].leader;
        }
    }
    return false;
}

/* What the cluster agrees on about ACLs. The policy stays as it was when a restored state has none.
 */
static void keeper_read_acls(struct keeper *k)
{
    const struct acl_agreed was = k->agreed;
    if (!k->acls_touched) {
        return;
    }
    k->acls_touched = false;
    reg_read_begin(k->reader);
    acl_agreed(k->reader, &k->agreed);
    reg_read_end(k->reader);
    if (!k->agreed.told) {
        k->agreed.told = was.told;
        k->agreed.allow = was.allow;
    }
}

/* Bring view, subscriptions and the time of leading up to date. */
static void keeper_look(struct keeper *k)
{
    const int64_t wall_ns = clock_wall_ns();
    const int64_t steady_ns = (int64_t)clock_boot_ms() * 1000000;
    (void)jump_filter_update(&k->jumps, wall_ns, steady_ns); /* the filter is not stored */
    k->confirmed_ns = jump_filter_time(&k->jumps, wall_ns, steady_ns);
    assert(owner_is_here(&k->holder));
    const uint64_t term = k->view.term;
    k->o.cluster->view(k->o.cluster, &k->view);
    leader_proposer_init(&k->leader, k->o.proposer, k->view.term);
    reg_reader_sync(k->reader); /* may touch */
    keeper_read_acls(k);
    if (!keeper_leads(&k->view)) {
        k->leading_since_ms = 0;
    } else if (k->leading_since_ms == 0 || k->view.term != term) {
        k->leading_since_ms = clock_mono_ms();
    }
}

/* ---- what a pass writes ---- */

/* Our node's CreateIndex; 0: the catalog has no such node. */
static uint64_t keeper_node_created(const struct keeper *k)
{
    struct reg_node n;
    reg_read_begin(k->reader);
    bool found = reg_node_find(k->reader, slice_str(k->config.node_name), &n);
    uint64_t index = found ? n.create_index : 0;
    reg_read_end(k->reader);
    return index;
}

/* The node was created at @index. Until the store has caught up (@fresh) that may be an old tale.
 */
static int keeper_put_back(struct keeper *k, uint64_t index, bool fresh, struct errmsg *e)
{
    bool done = fresh;
    int rc = 0;
    if (k->o.registrations == NULL) {
        return 0;
    }
    if (registrations_lost(k->o.registrations, index)) {
        rc = registrations_put_back(k->o.registrations, k->config.node_name, k->reader,
                                    k->o.proposer, &done, e);
    }
    if (rc == 0 && done) {
        registrations_finish(k->o.registrations);
        k->o.registrations = NULL;
    }
    return rc;
}

/* Our own entries, and after them the definitions if they are due, and what clients registered. */
static int keeper_write_own(struct keeper *k, struct errmsg *e)
{
    const bool fresh = k->o.read_barrier == NULL || k->o.read_barrier->filled(k->o.read_barrier);
    const struct own_server own = {&k->config, k->o.node_id, k->o.address};
    int rc = own_entries_write(&own, k->o.store, k->o.proposer, e);
    if (rc != 0) {
        return rc;
    }
    if (!k->registered) {
        k->registered = true;
        log_info("agent", "Synced node info: node=%s", k->config.node_name);
    }
    uint64_t index = keeper_node_created(k);
    if (k->unsynced || index != k->node_created) {
        log_debug("agent", "Comparing configured definitions with the catalog: reason=%s",
                  k->unsynced ? "configuration" : "new_node");
        rc = definitions_sync(&k->config, k->config.node_name, k->o.store, k->o.proposer, e);
        k->unsynced = rc != 0;
        k->node_created = rc == 0 ? index : k->node_created;
    }
    rc = rc == 0 ? keeper_put_back(k, index, fresh, e) : rc;
    if (rc == 0 && fresh && k->o.on_registered != NULL) {
        k->o.on_registered(k->o.arg);
    }
    return rc;
}

static bool keeper_autopilot_same(const struct config_autopilot *a, const struct reg_autopilot *b)
{
    return a->cleanup_dead_servers == b->cleanup_dead_servers &&
           a->disable_upgrade_migration == b->disable_upgrade_migration &&
           a->last_contact_threshold_ns == b->last_contact_threshold_ns &&
           a->server_stabilization_ns == b->server_stabilization_ns &&
           (uint64_t)a->max_trailing_logs == b->max_trailing_logs &&
           (uint64_t)a->min_quorum == b->min_quorum &&
           slice_is(b->redundancy_zone_tag, a->redundancy_zone_tag) &&
           slice_is(b->upgrade_version_tag, a->upgrade_version_tag);
}

/* Write the configured values if nobody stored any yet, and if they differ from the defaults.
 * Values that nobody wrote have a ModifyIndex of 1. The command demands that index, so that the
 * first of two writers wins. */
static int keeper_write_autopilot(struct keeper *k, struct errmsg *e)
{
    const struct config_autopilot *c = &k->config.autopilot;
    struct reg_autopilot stored;
    struct buf cmd = BUF_INIT;
    reg_read_begin(k->reader);
    reg_autopilot_get(k->reader, &stored);
    bool wanted = stored.modify_index == 1 && !keeper_autopilot_same(c, &stored);
    reg_read_end(k->reader);
    int rc = 0;
    if (wanted) {
        const struct reg_autopilot a = {
            .cleanup_dead_servers = c->cleanup_dead_servers,
            .disable_upgrade_migration = c->disable_upgrade_migration,
            .last_contact_threshold_ns = c->last_contact_threshold_ns,
            .server_stabilization_ns = c->server_stabilization_ns,
            .max_trailing_logs = (uint64_t)c->max_trailing_logs,
            .min_quorum = (uint64_t)c->min_quorum,
            .redundancy_zone_tag = slice_str(c->redundancy_zone_tag),
            .upgrade_version_tag = slice_str(c->upgrade_version_tag),
        };
        log_debug("agent.server", "Storing the configured Autopilot settings: reason=unset");
        reg_command_autopilot(&cmd, &a, true, 1);
        rc = propose_and_wait(&k->leader.proposer, &cmd, NULL, e);
        buf_fini(&cmd);
    }
    k->autopilot_done = rc == 0;
    return rc;
}

/* Call it when the store has caught up with the leader: before that, a new server would take its
 * cluster for open. */
static void keeper_log_acls(struct keeper *k)
{
    reg_reader_sync(k->reader);
    keeper_read_acls(k);
    const bool others = acl_setup_agreed(&k->view).told;
    const int state = k->agreed.on ? 2 + k->agreed.allow : others;
    if (state != k->acls_told) {
        k->acls_told = state;
        acl_setup_tell(&k->config, &k->agreed, others);
    }
}

/* Is it on us, as the leader, to write what ACLs need? Also where only other servers have ACLs:
 * without the leader's part theirs would be of no use. */
static bool keeper_has_acls(const struct keeper *k)
{
    return k->config.acl_enabled == CONFIG_ON ||
           (k->config.acl_enabled == CONFIG_UNSET &&
            (k->agreed.on || acl_setup_agreed(&k->view).told));
}

/* The management token of the configuration is made when a server begins to lead and after a
 * restore, as in Consul. If each pass made it again, a token that leaked could not be deleted. */
static int keeper_write_acls(struct keeper *k, struct errmsg *e)
{
    reg_read_begin(k->reader);
    const uint64_t restored = reg_restored_index(k->reader);
    reg_read_end(k->reader);
    bool managed = k->managed_since_ms == k->leading_since_ms && k->managed_restored == restored;
    struct acl_agreed known = acl_setup_agreed(&k->view);
    if (k->agreed.told && (k->config.acl_enabled == CONFIG_ON || !k->agreed.allow)) {
        /* A server without a setting of its own may carry a policy that denies into a restored
         * state, but never one that allows. */
        known.told = true;
        known.allow = k->agreed.allow;
    }
    int rc = acl_setup_cluster(&k->config, &k->o.sealer, &known, !managed, k->reader,
                               &k->leader.proposer, e);
    if (rc == 0) {
        k->managed_since_ms = k->leading_since_ms;
        k->managed_restored = restored;
    }
    return rc == E_BUSY ? 0 : rc; /* tokens belong to Consul: registry/migration.h */
}

static const char *keeper_step_text(enum reconcile_act act)
{
    switch (act) {
        case RECONCILE_PASSING:
            return "member joined, marking health alive";
        case RECONCILE_CRITICAL:
            return "member failed, marking health critical";
        case RECONCILE_REMOVE:
            return "deregistering member";
        case RECONCILE_REHOME:
            return "member failed, moving its cluster-owned instances";
    }
    return "";
}

/* Move the instances of a server that is gone to others, with as many commands as that takes. */
static int keeper_rehome_instances(struct keeper *k,
                                   const struct reconcile_step *s,
                                   bool *changed,
                                   struct errmsg *e)
{
    struct reg_result result = {.ok = true};
    int rc = 0;
    for (unsigned i = 0; i < REHOMES_MAX && rc == 0 && result.ok; i++) {
        struct buf cmd = BUF_INIT;
        if (!reconcile_rehome(&cmd, k->reader, &k->view, s)) {
            break; /* no server can take them: they stay until one can */
        }
        rc = propose_and_wait(&k->leader.proposer, &cmd, &result, e);
        *changed = *changed || (rc == 0 && result.changed);
        buf_fini(&cmd);
    }
    return rc;
}

static void keeper_log_step(const struct reconcile_step *s)
{
    log_debug("agent.server", "Catalog differs from the membership: member=%s act=%s reason=%s",
              s->node, reconcile_act_name(s->act), s->reason);
}

/* *@changed: some have moved. When none can, the node is left alone for STUCK_MS. */
static int keeper_rehome(struct keeper *k,
                         const struct reconcile_step *s,
                         bool *changed,
                         struct errmsg *e)
{
    *changed = false;
    if (clock_mono_ms() < k->stuck_until_ms && strcmp(k->stuck_node, s->node) == 0) {
        return 0;
    }
    keeper_log_step(s);
    int rc = keeper_rehome_instances(k, s, changed, e);
    if (rc == 0 && !*changed) { /* what is left has nowhere to go, for now */
        k->stuck_until_ms = clock_mono_ms() + STUCK_MS;
        (void)snprintf(k->stuck_node, sizeof k->stuck_node, "%s", s->node); /* same size */
    }
    return rc;
}

static int keeper_apply_step(struct keeper *k,
                             const struct reconcile_step *s,
                             bool *changed,
                             struct errmsg *e)
{
    if (s->act == RECONCILE_REHOME) {
        return keeper_rehome(k, s, changed, e);
    }
    struct buf cmd = BUF_INIT;
    *changed = true;
    keeper_log_step(s);
    reconcile_command(&cmd, s);
    int rc = propose_and_wait(&k->leader.proposer, &cmd, NULL, e);
    buf_fini(&cmd);
    return rc;
}

/* What the catalog says of each server. */
static int keeper_write_servers(struct keeper *k, struct errmsg *e)
{
    uint64_t led_ms = clock_mono_ms() - k->leading_since_ms;
    unsigned n = reconcile_plan(k->reader, &k->view, led_ms, k->steps, STEPS_MAX);
    for (unsigned i = 0; i < n; i++) {
        bool changed;
        int rc = keeper_apply_step(k, &k->steps[i], &changed, e);
        if (rc != 0) {
            err_prefix(e, "cannot update the health of %s", k->steps[i].node);
            return rc;
        }
        if (changed) {
            log_info("agent.server", "%s: member=%s", keeper_step_text(k->steps[i].act),
                     k->steps[i].node);
        }
    }
    return 0;
}

/* Maintenance that is over goes, some with each command; what is left when there were very many
 * waits for the next pass. */
static int keeper_end_maintenance(struct keeper *k, struct errmsg *e)
{
    int rc = 0;
    for (int i = 0; rc == 0 && i < ENDS_MAX; i++) {
        struct buf cmd = BUF_INIT;
        struct reg_result result = {.payload = NULL};
        if (!reg_maintenance_over(k->reader, &k->maintenance, k->confirmed_ns, &cmd)) {
            break;
        }
        rc = propose_and_wait(&k->leader.proposer, &cmd, &result, e);
        free(result.payload);
        if (rc == 0) {
            log_info("agent.server", "Disabled maintenance mode at its scheduled end time");
        }
        buf_fini(&cmd);
    }
    return rc;
}

static int keeper_write_as_leader(struct keeper *k, struct errmsg *e)
{
    int rc = k->autopilot_done ? 0 : keeper_write_autopilot(k, e);
    if (rc != 0) {
        return rc;
    }
    rc = keeper_has_acls(k) ? keeper_write_acls(k, e) : 0;
    rc = rc == 0 ? keeper_end_maintenance(k, e) : rc;
    rc = rc == 0 ? keeper_write_servers(k, e) : rc;
    if (rc != 0) {
        return rc;
    }
    return imported_checks_expire(&k->imported, k->reader, &k->leader.proposer,
                                  k->confirmed_ns / 1000000, e);
}

/* The living server that has our name in the catalog; NULL: none. */
static const struct reg_server *keeper_twin(const struct keeper *k)
{
    struct reg_node n;
    reg_read_begin(k->reader);
    bool taken = reg_node_find(k->reader, slice_str(k->config.node_name), &n) &&
                 !slice_ieq(n.id, slice_str(k->o.node_id));
    reg_read_end(k->reader);
    for (unsigned i = 0; taken && i < k->view.n; i++) {
        const struct reg_server *s = &k->view.servers[i];
        if (!s->self && s->status == REG_SERVER_ALIVE && s->last_contact_ms < TWIN_HEARD_MS &&
            strcasecmp(s->name, k->config.node_name) == 0) {
            return s;
        }
    }
    return NULL;
}

/* Our entries were refused. What clients register here would stand at the address of a twin. */
static void keeper_look_for_twin(struct keeper *k)
{
    const struct reg_server *twin = keeper_twin(k);
    uint64_t now_ms = clock_mono_ms();
    if (twin == NULL || k->twin_since_ms == 0) {
        k->twin_since_ms = twin == NULL ? 0 : now_ms;
    } else if (now_ms - k->twin_since_ms >= TWIN_MS && !k->twin_told && k->o.on_twin != NULL) {
        k->twin_told = true;
        k->o.on_twin(twin->host);
    }
}

/* The pass itself; keeper_look() was just called. */
static int keeper_write(struct keeper *k, struct errmsg *e)
{
    assert(owner_is_here(&k->holder));
    if (k->view.leader_id == 0) {
        return err_set(e, E_NOTLEADER, "No cluster leader");
    }
    uint64_t hash = keeper_hash_view(&k->view);
    k->touched = false;
    int rc = keeper_write_own(k, e);
    keeper_look(k); /* those writes may have waited through a stall or an election */
    bool leads = k->leading_since_ms != 0;
    keeper_log_acls(k);
    if (rc != 0 && leads && keeper_write_servers(k, e) == 0) {
        rc = keeper_write_own(k, e); /* a server that is gone may have held our name until now */
    }
    if (rc != 0) {
        keeper_look_for_twin(k);
    } else {
        k->twin_since_ms = 0;
    }
    if (rc == 0 && leads) {
        rc = keeper_write_as_leader(k, e);
    }
    k->view_hash = rc == 0 ? hash : 0;
    k->next_ms = clock_mono_ms() + (rc != 0                                ? RETRY_MS
                                    : leads && keeper_any_failed(&k->view) ? FAILED_MS
                                                                           : IDLE_MS);
    return rc;
}

/* Runs a pass for a caller that waits for it. If this server led and its decisions became stale, it
 * decides again, so that a slow disk or an election does not fail a start or a reload. */
static int keeper_write_now(struct keeper *k, struct errmsg *e)
{
    for (unsigned attempt = 1;; attempt++) {
        keeper_look(k);
        const bool led = k->leading_since_ms != 0;
        const int rc = keeper_write(k, e);
        if (rc != E_NOTLEADER || !led || attempt == ATTEMPTS_MAX) {
            return rc;
        }
    }
}

int keeper_pass(struct keeper *k, struct errmsg *e)
{
    keeper_lock(k);
    int rc = keeper_write_now(k, e);
    keeper_unlock(k);
    return rc;
}

int keeper_update(struct keeper *k, const struct config *config, struct errmsg *e)
{
    keeper_lock(k);
    k->config = *config;
    k->unsynced = true;
    int rc = keeper_write_now(k, e);
    keeper_unlock(k);
    return rc;
}

/* ---- the thread ---- */

/* Why a pass is due; NULL: none is. */
static const char *keeper_due(const struct keeper *k)
{
    uint64_t now_ms = clock_mono_ms();
    if (k->view.leader_id == 0) {
        return NULL; /* nothing could be written */
    }
    if (k->view_hash == 0 && k->warned) { /* the last one failed: not at once again */
        return now_ms >= k->next_ms ? "retry" : NULL;
    }
    if (k->touched) {
        return "catalog";
    }
    if (keeper_hash_view(&k->view) != k->view_hash) {
        return "cluster";
    }
    if (k->leading_since_ms != 0 && k->maintenance.next_ns != 0 &&
        k->maintenance.next_ns <= k->confirmed_ns) {
        return "maintenance";
    }
    if (k->leading_since_ms != 0 && imported_checks_due(&k->imported, k->confirmed_ns / 1000000)) {
        return "imported";
    }
    return now_ms >= k->next_ms ? "time" : NULL;
}

static void keeper_pass_if_due(struct keeper *k)
{
    struct errmsg e = {""};
    keeper_lock(k);
    keeper_look(k);
    const char *reason = keeper_due(k);
    if (reason != NULL) {
        log_trace("agent", "Reconciling the catalog: reason=%s", reason);
    }
    int rc = reason != NULL ? keeper_write(k, &e) : 0;
    if (rc != 0 && !k->warned) {
        log_warn("agent", "Failed to update the catalog, retrying: error=%s", e.text);
    }
    k->warned = rc != 0 || (k->warned && k->view_hash == 0);
    keeper_unlock(k);
}

/* Sleep until the next look; true: stop. */
static bool keeper_sleep(struct keeper *k)
{
    struct timespec until;
    int rc = 0;
    (void)clock_gettime(CLOCK_MONOTONIC, &until); /* cannot fail for this clock */
    until.tv_nsec += LOOK_MS * 1000000L;
    until.tv_sec += until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    pthread_mutex_lock(&k->lock);
    while (!k->stop && rc != ETIMEDOUT) {
        rc = pthread_cond_timedwait(&k->stopped, &k->lock, &until);
    }
    bool stop = k->stop;
    pthread_mutex_unlock(&k->lock);
    return stop;
}

static void *keeper_thread(void *arg)
{
    struct keeper *k = arg;
    do {
        keeper_pass_if_due(k);
    } while (!keeper_sleep(k));
    return NULL;
}

static void keeper_init_locks(struct keeper *k)
{
    pthread_condattr_t steady;
    (void)pthread_mutex_init(&k->pass, NULL); /* these fail only for bad attributes */
    (void)pthread_mutex_init(&k->lock, NULL);
    (void)pthread_condattr_init(&steady);
    (void)pthread_condattr_setclock(&steady, CLOCK_MONOTONIC);
    (void)pthread_cond_init(&k->stopped, &steady);
    (void)pthread_condattr_destroy(&steady);
}

static int keeper_subscribe(struct keeper *k, struct errmsg *e)
{
    int rc = reg_reader_open(k->o.store, NULL, NULL, &k->reader);
    if (rc != 0) {
        return err_set(e, rc, "cannot open a store reader: %s", err_text(rc));
    }
    struct reg_watch *w = reg_reader_watch(k->reader);
    k->sub_node = (struct reg_sub){.touched = on_node_touched, .lazy = true};
    k->sub_servers = (struct reg_sub){.touched = on_servers_touched, .lazy = true};
    list_init(&k->sub_node.link);
    k->sub_acls = (struct reg_sub){.touched = on_acls_touched, .lazy = true};
    k->acls_touched = true;
    list_init(&k->sub_servers.link);
    list_init(&k->sub_acls.link);
    rc = reg_watch_add(w, &k->sub_node, REG_W_NODE, slice_str(k->config.node_name));
    rc = rc == 0 ? reg_watch_add(w, &k->sub_servers, REG_W_SERVICE, SLICE_LIT("consul")) : rc;
    rc = rc == 0 ? reg_watch_add(w, &k->sub_acls, REG_W_ACL_POLICIES, slice_of(NULL, 0)) : rc;
    return rc == 0 ? 0 : err_set(e, rc, "%s", err_text(rc));
}

int keeper_new(struct keeper **out, const struct keeper_options *o, struct errmsg *e)
{
    struct keeper *k = calloc(1, sizeof *k);
    if (k == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    k->o = *o;
    k->config = *o->config;
    k->o.registrations = NULL;
    k->unsynced = true;
    keeper_init_locks(k);
    int rc = keeper_subscribe(k, e);
    if (rc != 0) {
        keeper_stop(k);
        return rc;
    }
    k->o.registrations = o->registrations;
    *out = k;
    return 0;
}

int keeper_start(struct keeper *k, struct errmsg *e)
{
    sigset_t all;
    sigset_t old;
    sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &old); /* signals belong to the main thread */
    int rc = pthread_create(&k->thread, NULL, keeper_thread, k);
    (void)pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (rc != 0) {
        return err_set(e, E_NOMEM, "cannot start a thread: %s", strerror(rc));
    }
    k->running = true;
    (void)pthread_setname_np(k->thread, "keeper"); /* only shown, by top for example */
    return 0;
}

void keeper_stop(struct keeper *k)
{
    if (k == NULL) {
        return;
    }
    pthread_mutex_lock(&k->lock);
    k->stop = true;
    pthread_cond_signal(&k->stopped);
    pthread_mutex_unlock(&k->lock);
    if (k->running) {
        (void)pthread_join(k->thread, NULL); /* it is our own, and joinable */
    }
    keeper_lock(k); /* nobody else is left; it makes the reader ours */
    if (k->reader != NULL) {
        reg_watch_remove(reg_reader_watch(k->reader), &k->sub_node);
        reg_watch_remove(reg_reader_watch(k->reader), &k->sub_servers);
        reg_watch_remove(reg_reader_watch(k->reader), &k->sub_acls);
        reg_reader_close(k->reader);
    }
    keeper_unlock(k);
    (void)pthread_mutex_destroy(&k->pass); /* nobody is left to hold them */
    (void)pthread_mutex_destroy(&k->lock);
    (void)pthread_cond_destroy(&k->stopped);
    registrations_free(k->o.registrations);
    free(k);
}
