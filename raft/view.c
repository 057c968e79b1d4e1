/* What other threads may know of the core: copies under a lock, brought up to date by the core. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/version.h"
#include "raft/core.h"
#include "raft/membership/identity.h"
#include "raft/membership/ready.h"
#include "raft/membership/waiting.h"
#include "raft/net/shared.h"

enum { WAITING_MS = 10000 }; /* between two log lines about having no leader */

/* Other servers' leadership. That this one leads, or no longer does, core_step() says. */
static void view_log_leader(const struct repl *repl, uint64_t leader, const char *address)
{
    uint64_t was = repl->info.leader_id; /* only the core writes it */
    if (leader != was && leader != 0 && leader != repl->options.id) {
        log_debug("raft", "Following a new leader: id=%" PRIu64 " address=%s term=%" PRIu64, leader,
                  address == NULL ? "" : address, (uint64_t)repl->raft.current_term);
    } else if (leader != was && leader == 0 && was != repl->options.id) {
        log_debug("raft", "Lost the leader: id=%" PRIu64 " term=%" PRIu64, was,
                  (uint64_t)repl->raft.current_term);
    }
}

static bool view_is_voter(const struct repl *repl, uint64_t id)
{
    uint64_t voters[FOLLOWERS_MAX];
    unsigned n = core_voters(repl, voters);
    while (n > 0 && voters[n - 1] != id) {
        n--;
    }
    return n > 0;
}

/* Returns the leader and its address, or 0. A non-voter never starts an election, so libraft keeps
 * naming its last leader. */
static raft_id view_leader(struct repl *repl, const char **address)
{
    raft_id id = 0;
    if (repl->running) {
        raft_leader(&repl->raft, &id, address);
    }
    const struct peer *peer = repl->peers == NULL ? NULL : peers_find(repl->peers, id);
    const bool is_gone = peer != NULL && (peer->state == PEER_FAILED || peer->state == PEER_LEFT ||
                                          (peer->has_status && peer->status.leader == 0));
    return is_gone && !view_is_voter(repl, repl->options.id) ? 0 : id;
}

void view_publish(struct repl *repl)
{
    const char *address = NULL;
    const raft_id id = view_leader(repl, &address);
    const struct peer *peer = repl->peers == NULL ? NULL : peers_find(repl->peers, id);
    address = peer != NULL && peer->address[0] != '\0' ? peer->address : address;
    view_log_leader(repl, id, address);
    pthread_mutex_lock(&repl->lock);
    struct repl_info *info = &repl->info;
    info->state = repl->running ? (int)raft_state(&repl->raft) : RAFT_FOLLOWER;
    info->leader = core_leads(repl);
    (void)snprintf(info->leader_address, sizeof info->leader_address, "%s",
                   address == NULL || id == 0 ? "" : address); /* may be cut: it is for the eye */
    info->leader_id = id;
    info->term = repl->raft.current_term;
    info->last_index = repl->running ? raft_last_index(&repl->raft) : 0;
    info->commit_index = repl->raft.commit_index;
    info->snapshot_index = repl->io.snapshot_index;
    info->entries = repl->propose.entries;
    info->commands = repl->propose.commands;
    info->peers = repl->raft.configuration.n;
    pthread_mutex_unlock(&repl->lock);
}

void repl_info(struct repl *repl, struct repl_info *out)
{
    pthread_mutex_lock(&repl->lock);
    *out = repl->info;
    pthread_mutex_unlock(&repl->lock);
    out->applied_index = fsm_committed(&repl->machine.fsm);
    out->last_contact_ms = freshness_read(&repl->read_barrier).age_ms;
    out->syncs = logstore_syncs(repl->io.store);
}

void view_cluster(struct reg_cluster *self, struct reg_cluster_view *out)
{
    struct repl *repl = container_of(self, struct repl, cluster);
    pthread_mutex_lock(&repl->lock);
    *out = repl->view;
    pthread_mutex_unlock(&repl->lock);
    /* The view can be one beat old, but this index must cover a write that has just returned. */
    for (unsigned i = 0; i < out->n; i++) {
        if (out->servers[i].self) {
            out->servers[i].applied_index = fsm_committed(&repl->machine.fsm);
        }
    }
}

static void view_copy_text(char *to, size_t size, const char *from)
{
    (void)snprintf(to, size, "%s", from); /* the sizes fit: wire.h, cluster.h */
}

static void view_fill_hello(struct reg_server *server, const struct wire_hello *hello)
{
    view_copy_text(server->node_id, sizeof server->node_id, hello->node_id);
    view_copy_text(server->name, sizeof server->name, hello->name);
    view_copy_text(server->host, sizeof server->host, hello->host);
    view_copy_text(server->datacenter, sizeof server->datacenter, hello->datacenter);
    view_copy_text(server->version, sizeof server->version, hello->version);
    view_copy_text(server->release, sizeof server->release, hello->release);
    server->feature_version = hello->rules;
    server->port = hello->port;
    server->serf_port = hello->serf_port;
    server->http_port = hello->http_port;
    server->expect = hello->expect;
    server->has_acls = shared_has(slice_str(hello->shared), "acl.enabled", "true");
    server->denies =
        server->has_acls && shared_has(slice_str(hello->shared), "acl.default_policy", "deny");
}

static const char *configured_address(const struct repl *repl, uint64_t id)
{
    const struct raft_configuration *conf = &repl->raft.configuration;
    for (unsigned i = 0; repl->running && i < conf->n; i++) {
        if (conf->servers[i].id == id) {
            return conf->servers[i].address;
        }
    }
    return "";
}

/* Returns true if @peer has responded while a live server had the same name. A server and its
 * replacement do not run at the same time. */
static bool view_has_twin(const struct repl *repl, const struct peer *peer)
{
    if (peer->answered_ms == 0) {
        return false;
    }
    bool has_twin = strcasecmp(repl->self.name, peer->hello.name) == 0;
    const struct peer *other;
    for (unsigned i = 0; !has_twin && (other = peers_at(repl->peers, i)) != NULL; i++) {
        has_twin = other != peer && other->state == PEER_ALIVE &&
                   other->since_ms < peer->answered_ms &&
                   (peer->state != PEER_ALIVE || peer->since_ms < other->answered_ms) &&
                   strcasecmp(other->hello.name, peer->hello.name) == 0;
    }
    return has_twin;
}

/* Returns the live server that answers at @address in place of the server @id, or NULL. */
static const struct peer *view_find_occupant(const struct repl *repl,
                                             uint64_t id,
                                             const char *address)
{
    const struct peer *peer = peers_find(repl->peers, id);
    if (id == 0 || id == repl->options.id || (peer != NULL && peer->connected)) {
        return NULL;
    }
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (peer->raft_id != id && peer->connected && strcmp(peer->address, address) == 0) {
            return peer;
        }
    }
    return NULL;
}

/* Explains the unreachable servers whose address another server has taken. Their last connection
 * error is outdated, because that address is no longer dialed for them. */
static void view_explain_occupants(const struct repl *repl, struct reg_cluster_view *view)
{
    for (unsigned i = 0; repl->peers != NULL && i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        const struct peer *occupant = view_find_occupant(repl, server->raft_id, server->address);
        for (unsigned k = 0; occupant != NULL && k < view->n_problems; k++) {
            struct reg_view_problem *problem = &view->problems[k];
            if (problem->raft_id == server->raft_id && problem->detail[0] == '\0' &&
                (problem->condition == CONDITION_VOTER_UNHEALTHY ||
                 problem->condition == CONDITION_SERVER_FAILED)) {
                const bool is_empty = occupant->has_status && occupant->status.pristine;
                (void)snprintf(problem->detail, sizeof problem->detail,
                               "A server with another node ID%s answers at that address: %s (%s)",
                               is_empty ? " and without data" : "", occupant->hello.name,
                               occupant->hello.node_id); /* it fits */
            }
        }
    }
}

static void view_fill_server(struct repl *repl,
                             struct reg_server *server,
                             const struct steward_server *member)
{
    uint64_t now = core_now_ms(repl);
    *server = (struct reg_server){
        .raft_id = member->id,
        .self = member->id == repl->options.id,
        .configured = member->role != STEWARD_ABSENT,
        .voter = member->role == STEWARD_VOTER,
        .read_replica = member->non_voter,
        .stopping = member->stopping,
        .last_index = member->last_index,
        .last_term = member->term,
    };
    const struct peer *peer = repl->peers == NULL ? NULL : peers_find(repl->peers, member->id);
    view_copy_text(server->address, sizeof server->address, configured_address(repl, member->id));
    if (server->self) {
        view_fill_hello(server, &repl->self);
        server->disk_low = repl->disk.low;
        server->erasure = repl->erasure.status;
        view_copy_text(server->address, sizeof server->address, repl->address);
        server->status =
            atomic_load(&repl->members.leaving) ? REG_SERVER_LEAVING : REG_SERVER_ALIVE;
        server->unavailable = repl->ping.unavailable;
        server->finalize_wait_s = upgrade_wait_s(repl);
        server->has_report = true;
        server->required_version = repl->upgrade.recorded;
    } else if (peer != NULL) {
        if (peer->has_hello) {
            view_fill_hello(server, &peer->hello);
        }
        if (peer->address[0] != '\0') {
            view_copy_text(server->address, sizeof server->address, peer->address);
        }
        const bool is_excluded = peer->state == PEER_ALIVE && admission_excludes(repl, member->id);
        const struct peer_report *report = admission_report(repl, peer);
        server->status = peer->state == PEER_UNKNOWN || is_excluded
                             ? REG_SERVER_FAILED
                             : (enum reg_server_status)peer->state;
        server->has_report = report != NULL;
        server->required_version = report != NULL ? report->required_version : 0;
        server->idle = peer->status.idle || peer->status.pristine;
        server->disk_low = peer->has_status && peer->status.disk_low;
        server->last_contact_ms =
            peer->heard_ms == 0 || peer->heard_ms > now ? 0 : now - peer->heard_ms;
        /* It may still send from another address, but it receives nothing. */
        if (peer->has_status && peer->status.without_address_ms != 0) {
            server->status =
                server->status == REG_SERVER_ALIVE ? REG_SERVER_FAILED : server->status;
            server->last_contact_ms += peer->status.without_address_ms;
        }
        server->unavailable = peer->has_status && peer->status.unavailable;
        server->has_leader = peer->has_status && peer->status.leader != 0;
        server->applied_index = peer->has_status ? peer->status.applied_index : 0;
        server->finalize_wait_s = peer->status.finalize_wait_s;
        server->indirect = peer->indirect;
        server->refuses = peer->refuses;
        server->dial_failed = peer->dial_failed;
        server->knows_unmet = peer->knows_unmet;
        server->is_rejected = !peer->connected && peer->is_rejected && peer->why[0] != '\0';
        server->has_twin = view_has_twin(repl, peer);
        server->erasure = peer->has_status
                              ? peer->status.erasure
                              : (struct reg_erasure_status){.state = REG_ERASURE_RUNNING};
    } else {
        server->status = REG_SERVER_FAILED; /* configured, and never seen since we started */
    }
    if (server->name[0] == '\0') {
        members_stored_name(repl, member->id, server->stored_name);
    }
}

/* Since when health is what it is; kept by id between rebuilds. */
static int64_t view_healthy_since(const struct reg_cluster_view *old,
                                  const struct reg_server *server)
{
    for (unsigned i = 0; i < old->n; i++) {
        const struct reg_server *before = &old->servers[i];
        if (before->raft_id == server->raft_id && before->healthy == server->healthy) {
            return before->stable_since_ns;
        }
    }
    return clock_wall_ns();
}

static int view_by_name(const void *a, const void *b)
{
    const struct reg_server *x = a;
    const struct reg_server *y = b;
    int order = strcmp(x->name, y->name);
    return order != 0 ? order : strcmp(x->address, y->address);
}

/* Voters that may still fail: of those alive, beyond a majority of all. */
static void view_judge(struct reg_cluster_view *view)
{
    unsigned voters = 0;
    unsigned good = 0;
    view->healthy = view->leader_id != 0;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        view->healthy = view->healthy && (!server->configured || server->healthy);
        voters += server->voter;
        good += server->voter && server->healthy;
    }
    unsigned majority = voters / 2 + 1;
    view->failure_tolerance = good > majority ? good - majority : 0;
}

static void view_judge_address(struct repl *repl, struct reg_cluster_view *view)
{
    if (atomic_load(&repl->members.address_lost_ms) != 0) {
        (void)snprintf(view->not_ready, REG_WHY,
                       "The host does not have this server's address %.64s. Restore it, or check "
                       "bind_addr and advertise_addr and restart the server",
                       repl->options.host); /* it fits */
        reg_view_add_problem(view, CONDITION_ADDRESS_LOST, NULL, "%s", view->not_ready);
    }
}

static void view_explain_no_leader(struct repl *repl, struct reg_cluster_view *view);

void view_rebuild(struct repl *repl)
{
    struct steward_server list[FORMING_SERVERS_MAX];
    unsigned n = members_list(repl, list);
    struct steward_state state = members_state(repl);
    struct reg_cluster_view *view = calloc(1, sizeof *view);
    const char *address;
    const raft_id leader = view_leader(repl, &address);
    if (view == NULL) {
        return; /* the old view stays until the next beat */
    }
    if (!repl->running) { /* nobody lists us yet */
        list[n < FORMING_SERVERS_MAX ? n++ : n - 1] =
            (struct steward_server){.id = repl->options.id, .role = STEWARD_ABSENT, .alive = true};
    }
    memcpy(view->cluster_id, repl->self.cluster, sizeof view->cluster_id);
    view->leader_id = leader;
    view->term = repl->raft.current_term;
    state.term = repl->raft.current_term;
    for (unsigned i = 0; i < n && view->n < REG_SERVERS_MAX; i++) {
        struct reg_server *server = &view->servers[view->n++];
        view_fill_server(repl, server, &list[i]);
        server->leader = leader != 0 && server->raft_id == leader;
        server->healthy = leader != 0 && steward_healthy(&repl->members.rules, &state, &list[i]);
        /* Only the core writes the old view. */
        server->stable_since_ns = view_healthy_since(&repl->view, server);
    }
    qsort(view->servers, view->n, sizeof view->servers[0], view_by_name);
    view_judge(view);
    repl->members.serves =
        ready_judge(view, &(struct ready_state){.filled = reads_filled(&repl->read_barrier),
                                                .non_voter = repl->options.non_voter,
                                                .min_quorum = repl->members.rules.min_quorum,
                                                .serves = repl->members.serves});
    disk_judge(view);
    certificates_judge(repl, view);
    divergence_judge(repl, view);
    view_judge_address(repl, view);
    upgrade_judge(view);
    problem_exchange_judge(repl, view);
    keyring_sync_judge(repl, view);
    view_explain_occupants(repl, view);
    link_checks_explain(repl, view);
    view_explain_no_leader(repl, view);
    pthread_mutex_lock(&repl->lock);
    repl->view = *view;
    pthread_mutex_unlock(&repl->lock);
    free(view);
}

static void view_publish_reach(struct repl *repl)
{
    enum { REACH_MS = 500 };
    if (repl->peers == NULL || core_now_ms(repl) < repl->reach_ms) {
        return;
    }
    repl->reach_ms = core_now_ms(repl) + REACH_MS;
    const struct reach reach = reach_inspect(repl->peers);
    pthread_mutex_lock(&repl->lock);
    repl->info.reach = reach;
    pthread_mutex_unlock(&repl->lock);
}

void view_step(struct repl *repl)
{
    const char *address;
    view_publish_reach(repl);
    if (view_leader(repl, &address) != repl->view.leader_id ||
        repl->raft.configuration.n != repl->info.peers) {
        view_rebuild(repl);
    }
}

/* ---- having no leader ---- */

const struct reg_server *view_server_of(const struct repl *repl,
                                        const struct reg_cluster_view *view,
                                        const struct peer *peer)
{
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        const bool is_unmet = !s->self && peers_find(repl->peers, s->raft_id) == NULL;
        if (s->raft_id == peer->raft_id ||
            (peer->raft_id == 0 && is_unmet && strcmp(s->address, peer->address) == 0)) {
            return s;
        }
    }
    return NULL;
}

/* Returns true if @peer is not a voter, but answers at the address of one. */
static bool view_displaces_voter(const struct repl *repl,
                                 const struct reg_cluster_view *view,
                                 const struct peer *peer)
{
    for (const struct reg_server *s = view->servers; s < view->servers + view->n; s++) {
        if (s->voter && view_find_occupant(repl, s->raft_id, s->address) == peer) {
            return !view_is_voter(repl, peer->raft_id);
        }
    }
    return false;
}

static unsigned view_list_waiting(const struct repl *repl,
                                  const struct reg_cluster_view *view,
                                  struct waiting_server out[PEERS_MAX])
{
    unsigned n = 0;
    const struct peer *peer;
    for (unsigned i = 0; i < PEERS_MAX && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (peer->address[0] == '\0') {
            continue; /* peers_add_left() */
        }
        const bool is_excluded =
            peer->state == PEER_ALIVE && admission_excludes(repl, peer->raft_id);
        const struct reg_server *server = view_server_of(repl, view, peer);
        const uint64_t id = server != NULL ? server->raft_id : peer->raft_id;
        const bool is_displaced = view_find_occupant(repl, peer->raft_id, peer->address) != NULL;
        out[n++] = (struct waiting_server){
            .name = !peer->has_hello && server != NULL ? server->stored_name : peer->hello.name,
            .address = peer->address,
            .why = is_excluded    ? "it has a different history"
                   : is_displaced ? "a server with another node ID answers there"
                                  : peer->why,
            .alive = peer->state == PEER_ALIVE && !is_excluded,
            .is_rejected = peer->state != PEER_ALIVE && peer->is_rejected && !is_displaced,
            .displaces = view_displaces_voter(repl, view, peer),
            .has_diverged = is_excluded,
            .is_awaited = voting_copy_awaits(repl, id),
            .no_inbound = peer->one_way,
            .no_outbound = !peer->connected,
            .voter = view_is_voter(repl, id),
            .member = peer->has_hello && !identity_is_none(peer->hello.cluster),
            .expect = peer->hello.expect,
            .non_voter = peer->hello.non_voter,
            .empty = peer->state == PEER_ALIVE && peer->has_status && peer->status.pristine,
        };
    }
    return n;
}

/* Appends waiting_tell() to @text, and returns waiting_summary(). */
static const char *view_describe_waiting(struct repl *repl,
                                         const struct reg_cluster_view *view,
                                         struct buf *text)
{
    struct waiting_server servers[PEERS_MAX];
    uint64_t voters[FOLLOWERS_MAX];
    const struct refusal *refusal = peers_refusal(repl->peers);
    char newer_data[REG_WHY];
    const struct peer *newer = admission_describe_wait(repl, newer_data, sizeof newer_data);
    const struct waiting waiting = {.has_log = repl->running,
                                    .refused_by = refusal != NULL ? refusal->address : NULL,
                                    .refusal = refusal != NULL ? refusal->cause : NULL,
                                    .voter = view_is_voter(repl, repl->options.id),
                                    .n_voters = core_voters(repl, voters),
                                    .name = repl->self.name,
                                    .address = repl->address,
                                    .expect = repl->options.expect,
                                    .newer_data = newer != NULL ? newer_data : NULL,
                                    .newer_is_running = newer != NULL && newer->state == PEER_ALIVE,
                                    .servers = servers,
                                    .n = view_list_waiting(repl, view, servers)};
    waiting_tell(text, &waiting);
    return waiting_summary(&waiting);
}

/* Returns the value of @key in the log line @text, or an empty slice. */
static struct slice view_find_value(const char *text, const char *key)
{
    const char *found = strstr(text, key);
    const char *value = found != NULL ? found + strlen(key) : "";
    return slice_of(value, strcspn(value, "\""));
}

/* Copies to the view what the log says this server is waiting for, and the log's hint. */
static void view_explain_no_leader(struct repl *repl, struct reg_cluster_view *view)
{
    struct reg_view_problem *problem = view->problems;
    const struct reg_view_problem *end = view->problems + view->n_problems;
    while (problem < end && problem->condition != CONDITION_NO_LEADER) {
        problem++;
    }
    if (problem == end || repl->peers == NULL) {
        return;
    }
    struct buf text = BUF_INIT;
    const char *summary = view_describe_waiting(repl, view, &text);
    if (summary != NULL && strcmp(view->not_ready, problem->cause) == 0) {
        (void)snprintf(view->not_ready, REG_WHY, "No cluster leader. %s", summary); /* it fits */
    }
    buf_add_char(&text, '\0');
    if (buf_ok(&text)) { /* both texts may be truncated */
        const struct slice goal = view_find_value(text.p, " waiting_for=\"");
        const struct slice hint = view_find_value(text.p, " hint=\"");
        (void)snprintf(problem->detail, sizeof problem->detail, "This server is waiting for %.*s",
                       SLICE_ARGS(goal));
        (void)snprintf(view->no_leader_hint, sizeof view->no_leader_hint, "%.*s", SLICE_ARGS(hint));
    }
    buf_fini(&text);
}

void view_tell_waiting(struct repl *repl)
{
    const uint64_t now = core_now_ms(repl);
    if (repl->view.leader_id != 0 || repl->peers == NULL || atomic_load(&repl->stopping)) {
        repl->waiting_ms = 0;
        return;
    }
    if (repl->waiting_ms == 0 || now < repl->waiting_ms) {
        repl->waiting_ms = repl->waiting_ms == 0 ? now + WAITING_MS : repl->waiting_ms;
        return;
    }
    repl->waiting_ms = now + WAITING_MS;
    struct buf text = BUF_INIT;
    (void)view_describe_waiting(repl, &repl->view, &text); /* the log has the full text */
    if (buf_ok(&text)) {
        log_warn("raft", "No cluster leader, writes are unavailable: %.*s", (int)text.len, text.p);
    }
    buf_fini(&text);
}
