/* Once the cluster exists: the leader takes servers in and out, one at a time, as forming.c decides
 * (Consul's autopilot), and gives leadership away when it has to. */
#include "raft/core.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/feature.h"
#include "registry/operator/autopilot.h"
#include "registry/query/query.h"

/* RULES_MS is well below the second for which `ready -settled` waits before its final request. */
enum { RULES_MS = 250, DRAIN_MS = 1000, MS_NS = 1000000 };

/* ---- changes of the configuration ---- */

int members_code(int raft_error)
{
    switch (raft_error) {
        case 0:
            return 0;
        case RAFT_NOTLEADER:
            return E_NOTLEADER;
        case RAFT_LEADERSHIPLOST:
            return E_UNKNOWN;
        case RAFT_CANTCHANGE:
        case RAFT_BUSY:
            return E_BUSY;
        case RAFT_BADID:
            return E_NOTFOUND;
        case RAFT_SHUTDOWN:
            return E_CANCELED;
        case RAFT_NOMEM:
            return E_NOMEM;
        default:
            return E_INVAL;
    }
}

static void on_changed(struct raft_change *req, int status)
{
    struct repl *repl = req->data;
    struct members *members = &repl->members;
    members->changing = false;
    if (status != 0) {
        log_warn("raft", "Raft configuration change failed: error=\"%s\"", raft_strerror(status));
    }
    struct reg_cluster_req *request = members->change_request;
    members->change_request = NULL;
    view_rebuild(repl); /* who asked looks at the servers next */
    admin_reply(request, members_code(status), status == 0 ? "" : raft_strerror(status));
}

void members_dismiss(struct repl *repl, uint64_t id)
{
    struct members *members = &repl->members;
    members->dismissed[members->next_dismissed++ % CORE_DISMISSED_MAX] =
        (struct dismissed){.id = id, .at_ms = core_now_ms(repl)};
}

static bool members_is_dismissed(const struct repl *repl, const struct peer *peer)
{
    const uint64_t now_ms = core_now_ms(repl);
    bool found = false;
    for (unsigned i = 0; i < CORE_DISMISSED_MAX; i++) {
        const struct dismissed *d = &repl->members.dismissed[i];
        found = found || (d->id == peer->raft_id && now_ms < d->at_ms + CORE_DISMISSED_MS &&
                          peer->since_ms <= d->at_ms);
    }
    return found;
}

/* 0: on_changed() will be called. */
int members_change(struct repl *repl, enum steward_act act, uint64_t id, const char *address)
{
    struct members *members = &repl->members;
    int rc = RAFT_BUSY;
    if (members->changing || repl->raft.configuration_uncommitted_index != 0) {
        return rc;
    }
    members->change.data = repl;
    members->changing = true;
    switch (act) {
        case STEWARD_ADD:
            rc = raft_add(&repl->raft, &members->change, id, address, on_changed);
            break;
        case STEWARD_CATCH_UP:
        case STEWARD_DEMOTE:
            rc = raft_assign(&repl->raft, &members->change, id, RAFT_STANDBY, on_changed);
            break;
        case STEWARD_PROMOTE:
            rc = raft_assign(&repl->raft, &members->change, id, RAFT_VOTER, on_changed);
            break;
        case STEWARD_REMOVE:
            rc = raft_remove(&repl->raft, &members->change, id, on_changed);
            break;
        case STEWARD_NOTHING:
            break;
    }
    members->changing = rc == 0;
    return rc;
}

/* ---- the leader looks after the servers ---- */

static void members_read_rules(struct repl *repl)
{
    struct members *members = &repl->members;
    struct reg_autopilot autopilot;
    uint64_t now = core_now_ms(repl);
    if (members->rules_ms != 0 && now < members->rules_ms + RULES_MS) {
        return;
    }
    members->rules_ms = now;
    if (members->reader == NULL &&
        reg_reader_open(repl->options.store, NULL, NULL, &members->reader) != 0) {
        return; /* no slot: the rules stay as they are */
    }
    reg_read_begin(members->reader);
    reg_autopilot_get(members->reader, &autopilot);
    members->rules = (struct steward_rules){
        .cleanup_dead = autopilot.cleanup_dead_servers,
        .dead_ms = repl->options.dead_ms,
        .stabilization_ms = (uint64_t)(autopilot.server_stabilization_ns / MS_NS),
        .max_trailing = autopilot.max_trailing_logs,
        .min_quorum = (unsigned)autopilot.min_quorum,
    };
    members->last_contact_ms = (unsigned)(autopilot.last_contact_threshold_ns / MS_NS);
    reg_read_end(members->reader);
    reg_reader_sync(members->reader);
}

/* Finds the catalog's server with the Raft ID @id or with @name. Returns its Raft ID and copies its
 * name to @found, or returns 0. */
static uint64_t members_find_stored(struct repl *repl,
                                    uint64_t id,
                                    struct slice name,
                                    char found[WIRE_NAME])
{
    struct reg_reader *reader = repl->members.reader;
    struct reg_iter it;
    struct reg_service service;
    struct reg_node node;
    uint64_t found_id = 0;
    if (reader == NULL || repl->options.raft_id_of == NULL) {
        return 0;
    }
    reg_read_begin(reader);
    reg_instances(reader, &it, SLICE_LIT("consul"));
    for (unsigned i = 0; i < REG_SERVERS_MAX && found_id == 0 && reg_instances_next(&it, &service);
         i++) {
        if (service.origin == REG_ORIGIN_SYSTEM && reg_node_find(reader, service.node, &node) &&
            (id != 0 ? repl->options.raft_id_of(node.id) == id : slice_ieq(node.name, name))) {
            found_id = repl->options.raft_id_of(node.id);
            (void)snprintf(found, WIRE_NAME, "%.*s", SLICE_ARGS(node.name)); /* it may be cut */
        }
    }
    reg_iter_end(&it);
    reg_read_end(reader);
    return found_id;
}

uint64_t members_stored_id(struct repl *repl, struct slice name)
{
    char unused[WIRE_NAME];
    return members_find_stored(repl, 0, name, unused);
}

void members_stored_name(struct repl *repl, uint64_t id, char name[WIRE_NAME])
{
    (void)members_find_stored(repl, id, SLICE_LIT(""), name); /* @name shows the result */
}

static enum steward_role members_role_of(int role)
{
    return role == RAFT_VOTER     ? STEWARD_VOTER
           : role == RAFT_STANDBY ? STEWARD_STANDBY
                                  : STEWARD_SPARE;
}

static void members_fill_peer(const struct repl *repl,
                              struct steward_server *server,
                              const struct peer *peer)
{
    const uint64_t now = core_now_ms(repl);
    server->known = peer->has_hello && admission_report(repl, peer) != NULL;
    server->alive =
        peer->state == PEER_ALIVE && peer->has_status && !admission_excludes(repl, peer->raft_id);
    server->left = peer->state == PEER_LEFT || peer->state == PEER_LEAVING;
    server->stopping = peer->has_status && peer->status.stopping;
    server->departs = peer->status.departs;
    server->stopping_since_ms = peer->stopping_ms;
    server->here = server->alive && peer->connected;
    /* The end of one that stops is expected: there is no need to wait until it is silent. */
    server->alive = server->here || (server->alive && !server->stopping);
    server->non_voter = peer->has_hello && peer->hello.non_voter;
    /* If it is down but not yet failed, since_ms is still the time at which it became alive. */
    server->state_since_ms = !server->alive && peer->state == PEER_ALIVE ? now : peer->since_ms;
    server->last_index = peer->has_status ? peer->status.last_index : 0;
    server->term = peer->has_status ? peer->status.term : 0;
}

unsigned members_list(struct repl *repl, struct steward_server out[FORMING_SERVERS_MAX])
{
    const struct raft_configuration *conf = &repl->raft.configuration;
    unsigned n = 0;
    for (unsigned i = 0; repl->running && i < conf->n && n < FORMING_SERVERS_MAX; i++) {
        struct steward_server *server = &out[n++];
        const struct peer *peer =
            repl->peers == NULL ? NULL : peers_find(repl->peers, conf->servers[i].id);
        *server = (struct steward_server){.id = conf->servers[i].id,
                                          .role = members_role_of(conf->servers[i].role)};
        if (conf->servers[i].id == repl->options.id) {
            server->known = server->alive = server->here = true;
            server->stopping = atomic_load(&repl->members.stopping);
            server->departs = repl->options.departs;
            server->non_voter = repl->options.non_voter;
            server->last_index = raft_last_index(&repl->raft);
            server->term = repl->raft.current_term;
            server->state_since_ms = repl->members.leading_since_ms;
        } else if (peer != NULL) {
            members_fill_peer(repl, server, peer);
        } else {
            server->state_since_ms = repl->members.leading_since_ms;
        }
    }
    const struct peer *peer;
    for (unsigned i = 0; repl->peers != NULL && n < FORMING_SERVERS_MAX; i++) {
        if ((peer = peers_at(repl->peers, i)) == NULL) {
            break;
        }
        bool listed = peer->raft_id == 0 || (!peer->has_hello && peer->state != PEER_LEFT);
        for (unsigned k = 0; !listed && k < n; k++) {
            listed = out[k].id == peer->raft_id;
        }
        if (!listed) {
            out[n] = (struct steward_server){.id = peer->raft_id,
                                             .role = STEWARD_ABSENT,
                                             .dismissed = members_is_dismissed(repl, peer)};
            members_fill_peer(repl, &out[n], peer);
            for (unsigned k = 0; out[n].alive && repl->running && k < conf->n && k < n; k++) {
                out[k].replaced |= strcmp(conf->servers[k].address, peer->address) == 0;
            }
            n++;
        }
    }
    return n;
}

/* Write the servers' present addresses into the library's configuration: servers move, and the
 * library adds none at an address that it has for another one. The other servers learn the new
 * addresses from their connections, and keep them in saved_addresses.h. */
static void members_renew_addresses(struct repl *repl)
{
    const struct raft_configuration *conf = &repl->raft.configuration;
    for (unsigned i = 0; i < conf->n; i++) {
        struct raft_server *server = &conf->servers[i];
        const struct peer *peer = peers_find(repl->peers, server->id);
        const char *now = server->id == repl->options.id    ? repl->address
                          : peer != NULL && peer->has_hello ? peer->address
                                                            : server->address;
        size_t size = strlen(now) + 1;
        char *fresh = strcmp(now, server->address) == 0 ? NULL : raft_malloc(size);
        if (fresh != NULL) { /* without memory it stays as it is for now */
            memcpy(fresh, now, size);
            raft_free(server->address);
            server->address = fresh;
        }
    }
}

struct steward_state members_state(const struct repl *repl)
{
    return (struct steward_state){
        .self = repl->options.id,
        .term = repl->running ? repl->raft.current_term : 0,
        .last_index = repl->running ? raft_last_index((struct raft *)(uintptr_t)&repl->raft) : 0,
        .now_ms = core_now_ms(repl),
        .leading_since_ms = repl->members.leading_since_ms,
    };
}

static void members_run_autopilot(struct repl *repl)
{
    struct members *members = &repl->members;
    struct steward_server servers[FORMING_SERVERS_MAX];
    uint64_t now = core_now_ms(repl);
    if (now < members->steward_ms || members->changing || members->transferring ||
        members->draining || repl->raft.configuration_uncommitted_index != 0) {
        return;
    }
    members->steward_ms = now + CORE_STEWARD_MS;
    members_renew_addresses(repl);
    retire_forget_gone(repl);
    unsigned n = members_list(repl, servers);
    struct steward_state state = members_state(repl);
    struct steward_step step = steward_next(&members->rules, &state, servers, n);
    const struct peer *peer = step.act == STEWARD_NOTHING ? NULL : peers_find(repl->peers, step.id);
    if (step.act == STEWARD_NOTHING || (step.act == STEWARD_ADD && peer == NULL)) {
        return;
    }
    static const char *const words[] = {
        "",
        "Adding a server",
        "Starting log replication to a server",
        "Promoting a server to voter",
        "Demoting a stopping server to non-voter to preserve quorum",
        "Removing a server"};
    log_info("raft", "%s: id=%" PRIu64 " address=%s", words[step.act], step.id,
             peer == NULL ? "" : peer->address);
    int rc = members_change(repl, step.act, step.id, peer == NULL ? "" : peer->address);
    if (rc != 0 && rc != RAFT_BUSY && rc != RAFT_CANTCHANGE && rc != RAFT_NOTLEADER) {
        log_warn("raft", "Cannot start the Raft configuration change: error=\"%s\"",
                 raft_strerror(rc));
    }
}

/* ---- leadership goes to another server ---- */

/* A voter that has all of our log on its disk: @id, or any that stays if that is 0. 0: there is
 * none. */
static uint64_t transfer_target(struct repl *repl, uint64_t id)
{
    uint64_t voters[FOLLOWERS_MAX];
    unsigned n = core_voters(repl, voters);
    for (unsigned i = 0; i < n; i++) {
        const struct follower *follower =
            followers_find(&repl->guard.followers, repl->raft.current_term, voters[i]);
        const struct peer *peer = repl->peers == NULL ? NULL : peers_find(repl->peers, voters[i]);
        bool meant = id == 0 ? peer != NULL && !peer->status.stopping : id == voters[i];
        if (meant && follower != NULL && peer != NULL && peer->connected &&
            follower->match >= raft_last_index(&repl->raft)) {
            return voters[i];
        }
    }
    return 0;
}

static void transfer_answer(struct repl *repl, int code, const char *why)
{
    struct reg_cluster_req *request = repl->members.transfer_request;
    repl->members.transfer_request = NULL;
    admin_reply(request, code, why);
}

static void on_transferred(struct raft_transfer *req)
{
    struct repl *repl = req->data;
    bool gone = raft_state(&repl->raft) != RAFT_LEADER;
    repl->members.transferring = false;
    transfer_answer(repl, gone ? 0 : E_TIMEOUT, gone ? "" : "leadership transfer timeout");
}

/* Transfer leadership as soon as a target has stored the whole log; until then no new entry is
 * proposed. The library would send its "timeout now" once, when it has *sent* everything, and the
 * target ignores that while entries are on their way to its disk (L4). */
static void transfer_when_stored(struct repl *repl)
{
    struct members *members = &repl->members;
    uint64_t target = transfer_target(repl, members->drain_id);
    uint64_t last = raft_last_index(&repl->raft);
    bool behind = RAFT_LATER && repl->raft.last_stored < last;
    if (raft_state(&repl->raft) != RAFT_LEADER) {
        members->draining = false;
        transfer_answer(repl, 0, "");
    } else if (target != 0 && !members->changing && behind &&
               core_now_ms(repl) < members->drain_until_ms) {
        guard_call_election(&repl->guard, target, entrymap_term(&repl->io.entries, last));
    } else if (target != 0 && !members->changing) {
        members->draining = false;
        members->transfer.data = repl;
        members->transferring = true;
        int rc = raft_transfer(&repl->raft, &members->transfer, target, on_transferred);
        if (rc != 0) {
            members->transferring = false;
            transfer_answer(repl, members_code(rc), raft_strerror(rc));
        }
    } else if (core_now_ms(repl) >= members->drain_until_ms) {
        members->draining = false;
        transfer_answer(repl, E_TIMEOUT, "leadership transfer timeout");
    }
}

int members_transfer(struct repl *repl, uint64_t id)
{
    struct members *members = &repl->members;
    /* A change that is on its way to the disks ends before the transfer begins. One that waits for
     * a server to catch up may take minutes, in which no client could write. */
    bool catching_up = members->changing && repl->raft.leader_state.promotee_id != 0;
    if (members->transferring || members->draining || catching_up) {
        return RAFT_BUSY;
    }
    members->draining = true;
    members->drain_id = id;
    members->drain_until_ms = core_now_ms(repl) + DRAIN_MS;
    return 0;
}

/* A leader that stops, or whose disk stands still, gives leadership away. */
static void members_hand_over(struct repl *repl)
{
    struct members *members = &repl->members;
    const struct flight *flight = &repl->propose.flight;
    bool wanted = atomic_load(&members->handover) == HANDOVER_WANTED;
    bool leads = repl->running && raft_state(&repl->raft) == RAFT_LEADER;
    /* Of two that stop at once, the one may hand over to the other, which had nothing to give when
     * it was asked. */
    bool again = leads && atomic_load(&members->stopping) && !core_sole_voter(repl) &&
                 retire_has_successor(repl);
    uint64_t age_ms = flight->busy ? (clock_mono_ns() - flight->began_ns) / MS_NS : 0;
    bool stalled = leads && flight->busy && age_ms > 2 * (uint64_t)repl->options.election_ms &&
                   repl->raft.last_stored < flight->req.index;
    if (wanted && (!leads || core_sole_voter(repl) || !retire_has_successor(repl))) {
        members->handed_ms = core_now_ms(repl);
        atomic_store(&members->handover, HANDOVER_DONE);
        pthread_mutex_lock(&repl->lock);
        pthread_cond_broadcast(&repl->changed);
        pthread_mutex_unlock(&repl->lock);
    } else if (leads && !members->transferring && !members->draining &&
               (wanted || again || stalled)) {
        if (stalled) {
            log_warn("raft",
                     "Giving up leadership because the disk is too slow: waited_ms=%" PRIu64,
                     age_ms);
        }
        (void)members_transfer(repl, 0); /* what fails is tried with the next beat */
    }
    if (members->draining) {
        transfer_when_stored(repl);
    }
}

/* ---- each step ---- */

static uint64_t members_leader_to_tell(struct repl *repl)
{
    raft_id leader = 0;
    const char *address;
    if (repl->running && (raft_state(&repl->raft) != RAFT_LEADER || repl->guard.ready)) {
        raft_leader(&repl->raft, &leader, &address);
    }
    return leader;
}

void repl_set_address_lost(struct repl *repl, uint64_t since_ms)
{
    atomic_store(&repl->members.address_lost_ms, since_ms);
}

static uint32_t members_without_address_ms(struct repl *repl)
{
    const uint64_t since_ms = atomic_load(&repl->members.address_lost_ms);
    if (since_ms == 0) {
        return 0;
    }
    const uint64_t elapsed_ms = clock_mono_ms() - since_ms;
    return elapsed_ms < UINT32_MAX ? (uint32_t)elapsed_ms : UINT32_MAX;
}

/* Tell the other servers how this one is: with each beat, and at once when something changed that
 * they wait for. */
static void members_tell_status(struct repl *repl)
{
    const struct told now = {.at_ms = core_now_ms(repl),
                             .leader = members_leader_to_tell(repl),
                             .proposal = repl->members.proposal,
                             .commit_index = repl->running ? repl->raft.commit_index : 0,
                             .pristine = !repl->running,
                             .leaving = atomic_load(&repl->members.leaving),
                             .stopping = atomic_load(&repl->members.stopping),
                             .idle = !repl->members.serves};
    struct told *last = &repl->members.told;
    if (now.at_ms < last->at_ms + CORE_BEAT_MS && now.leader == last->leader &&
        now.proposal == last->proposal && now.commit_index == last->commit_index &&
        now.pristine == last->pristine && now.leaving == last->leaving &&
        now.stopping == last->stopping && now.idle == last->idle) {
        return;
    }
    *last = now;
    struct wire_status status = {.pristine = now.pristine,
                                 .leaving = now.leaving,
                                 .stopping = now.stopping,
                                 .disk_low = repl->disk.low,
                                 .erasure = repl->erasure.status,
                                 .finalize_wait_s = upgrade_wait_s(repl),
                                 .without_address_ms = members_without_address_ms(repl),
                                 .tls_expired = repl->certificates.expired,
                                 .departs = repl->options.departs,
                                 .idle = now.idle,
                                 .forming = now.proposal,
                                 .unavailable = repl->ping.unavailable,
                                 .leader = now.leader};
    if (repl->running) {
        status.term = repl->raft.current_term;
        status.last_index = repl->raft.last_stored;
        status.commit_index = repl->raft.commit_index;
        status.applied_index = fsm_committed(&repl->machine.fsm);
    }
    peers_set_status(repl->peers, &status);
}

void members_step(struct repl *repl)
{
    disk_step(repl);
    certificates_step(repl);
    members_hand_over(repl);
    retire_step(repl);
    if (repl->peers == NULL) {
        return;
    }
    if (!repl->running) {
        begin_form_cluster(repl);
    }
    members_read_rules(repl);
    saved_addresses_step(repl);
    if (core_leads(repl)) {
        members_run_autopilot(repl);
    } else if (repl->running && core_leader(repl) == 0) {
        begin_offer_configuration(repl);
    }
    members_tell_status(repl);
}

void members_init(struct repl *repl)
{
    struct members *members = &repl->members;
    members->rules = (struct steward_rules){.cleanup_dead = true,
                                            .dead_ms = repl->options.dead_ms,
                                            .stabilization_ms = 10000,
                                            .max_trailing = 250};
    members->last_contact_ms = 200;
    erasure_init(repl);
    atomic_init(&members->leaving, false);
    atomic_init(&members->stopping, false);
    atomic_init(&members->spare, false);
    atomic_init(&members->handover, HANDOVER_NONE);
}

void members_fini(struct repl *repl)
{
    erasure_release_waiters(repl);
    upgrade_release_waiter(repl);
    if (repl->members.reader != NULL) {
        reg_reader_close(repl->members.reader);
    }
}
