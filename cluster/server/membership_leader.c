/* The leader reads the catalog's client agents after an election and after a restore. At other
 * times it learns of agents only from reports, because no other writer can create one. */
#include "cluster/server/membership_leader.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/server/health_reconciler.h"
#include "cluster/server/membership_catalog.h"
#include "registry/core/age.h"
#include "registry/snapshot/snapshot.h"

enum { VIEW_AGE_MAX_MS = 50, LOAD_RETRY_MS = 1000 };

struct membership_leader {
    const struct membership_options *options;
    struct health_reconciler reconciler;
    uint64_t term;           /* 0: this server does not lead */
    struct tracker *tracker; /* NULL also if memory was exhausted */
    struct reg_sub restores; /* fires when everything may have changed */
    bool may_be_restored;
    uint64_t restored_index; /* when the agents were read */
    uint64_t load_ms;        /* when the agents are read next; UINT64_MAX: they have been read */
    bool throttled;
    uint64_t view_ms;
    struct reg_cluster_view view;
};

static enum tracker_server_state leader_server_state(const struct reg_server *server)
{
    if (server->refuses || server->status == REG_SERVER_LEFT) {
        return TRACKER_SERVER_STOPPED;
    }
    if (server->status == REG_SERVER_ALIVE || server->status == REG_SERVER_LEAVING) {
        return TRACKER_SERVER_ALIVE;
    }
    return server->stopping ? TRACKER_SERVER_STOPPED : TRACKER_SERVER_SILENT;
}

static void leader_read_view(struct membership_leader *leader, uint64_t now_ms)
{
    struct tracker_server servers[REG_SERVERS_MAX];
    size_t count = 0;
    leader->options->cluster->view(leader->options->cluster, &leader->view);
    leader->view_ms = now_ms;
    for (unsigned i = 0; i < leader->view.n; i++) {
        const struct reg_server *server = &leader->view.servers[i];
        if (server->configured || server->self) {
            servers[count++] =
                (struct tracker_server){server->raft_id, leader_server_state(server)};
        }
    }
    tracker_set_servers(leader->tracker, servers, count);
}

static uint8_t leader_check_claim(void *arg, const struct member_claim *claim, struct errmsg *why)
{
    struct membership_leader *leader = arg;
    struct reg_reader *rd = leader->options->reader;
    reg_read_begin(rd);
    const uint8_t reason = claim_check_catalog(rd, &leader->view, claim, why);
    reg_read_end(rd);
    return reason;
}

/* Returns how long @member has been failed, or 0. */
static uint64_t leader_failed_for_ms(struct reg_reader *rd, const struct reg_member *member)
{
    struct reg_check health;
    if (member->status != REG_SERVER_FAILED || member->since_ms == 0 ||
        !reg_check_find(rd, member->name, SLICE_LIT(REG_SERF_HEALTH), &health)) {
        return 0;
    }
    const uint64_t index = reg_since_of(&health).index;
    return (uint64_t)reg_age(rd, index, member->since_ms * 1000000, clock_wall_ns()).min_ms;
}

/* Adds the client agents of the catalog to the tracker. Returns 0, E_FULL or E_NOMEM. */
static int leader_read_agents(struct membership_leader *leader, uint64_t now_ms)
{
    struct reg_reader *rd = leader->options->reader;
    struct reg_iter nodes;
    struct reg_node node;
    struct reg_member member;
    int rc = 0;
    reg_read_begin(rd);
    leader->restored_index = reg_restored_index(rd);
    reg_nodes(rd, &nodes);
    while (rc == 0 && reg_nodes_next(&nodes, &node)) {
        if (reg_member_read(rd, &node, &member)) {
            rc = tracker_add_member(leader->tracker, &member, leader_failed_for_ms(rd, &member),
                                    now_ms);
        }
    }
    reg_iter_end(&nodes);
    reg_read_end(rd);
    return rc;
}

static void on_store_replaced(struct reg_sub *sub)
{
    struct membership_leader *leader = container_of(sub, struct membership_leader, restores);
    leader->may_be_restored = true;
    leader->reconciler.wake(leader->reconciler.arg);
}

static int leader_create_tracker(struct membership_leader *leader, uint64_t now_ms)
{
    /* No node has an empty name, so only an undo or a change of everything fires this subscription.
     */
    struct reg_watch *watch = reg_reader_watch(leader->options->reader);
    reg_watch_remove(watch, &leader->restores);
    if (reg_watch_add(watch, &leader->restores, REG_W_NODE, SLICE_LIT("")) != 0) {
        return E_NOMEM;
    }
    leader->tracker = tracker_new(
        &(struct tracker_options){.term = leader->term,
                                  .reconnect_timeout_ms = leader->options->reconnect_timeout_ms,
                                  .check_claim = leader_check_claim,
                                  .arg = leader});
    if (leader->tracker == NULL) {
        return E_NOMEM;
    }
    health_reconciler_attach(&leader->reconciler, leader->tracker, leader->term);
    leader_read_view(leader, now_ms);
    return 0;
}

static void leader_load(struct membership_leader *leader, uint64_t now_ms)
{
    int rc = leader->tracker == NULL ? leader_create_tracker(leader, now_ms) : 0;
    if (rc == 0) {
        rc = leader_read_agents(leader, now_ms);
    }
    leader->load_ms = rc == E_NOMEM ? now_ms + LOAD_RETRY_MS : UINT64_MAX;
    if (rc != 0) {
        log_error("members", "Cannot track all client agents of the catalog: error=\"%s\"",
                  err_text(rc));
    }
}

void membership_leader_set_term(struct membership_leader *leader, uint64_t term, uint64_t now_ms)
{
    if (term == leader->term) {
        return;
    }
    health_reconciler_attach(&leader->reconciler, NULL, 0);
    reg_watch_remove(reg_reader_watch(leader->options->reader), &leader->restores);
    tracker_free(leader->tracker);
    leader->tracker = NULL;
    leader->term = term;
    leader->load_ms = UINT64_MAX;
    if (term != 0) {
        leader_load(leader, now_ms);
    }
}

static int leader_handle_report(struct membership_leader *leader,
                                struct reg_leader_call *call,
                                const struct membership_report *report,
                                uint64_t now_ms)
{
    struct buf verdicts = BUF_INIT;
    struct buf departures = BUF_INIT;
    if (report->sequence == 0 || now_ms >= leader->view_ms + VIEW_AGE_MAX_MS) {
        leader_read_view(leader, now_ms);
    }
    tracker_set_failure_timeout(leader->tracker, atomic_load(leader->options->failure_timeout_ms));
    const int rc = tracker_on_report(leader->tracker, call->from, report, now_ms, &verdicts);
    if (rc == 0) {
        const struct tracker_stats stats = tracker_stats(leader->tracker);
        struct membership_summary summary = {.alive = stats.alive, .failed = stats.failed};
        summary.next_departure = departures_encode(leader->reconciler.departures,
                                                   report->departures, now_ms, &departures);
        summary.verdicts = buf_slice(&verdicts);
        summary.departures = buf_slice(&departures);
        membership_summary_encode(&call->response, &summary);
    }
    const bool complete = buf_ok(&verdicts) && buf_ok(&departures);
    buf_fini(&verdicts);
    buf_fini(&departures);
    return complete ? rc : E_NOMEM;
}

static void leader_handle_force_leave(struct membership_leader *leader,
                                      const struct membership_force_leave *request,
                                      uint64_t now_ms)
{
    tracker_force_leave(leader->tracker, request->node, request->prune);
    if (request->prune) { /* the agent may have left already */
        const struct member_departure pruned = {.member.name = request->node, .listed = false};
        departures_add(leader->reconciler.departures, &pruned, now_ms);
        tracker_poll_all(leader->tracker);
    }
}

int membership_leader_handle(struct membership_leader *leader,
                             struct reg_leader_call *call,
                             const struct membership_message *message,
                             uint64_t now_ms)
{
    if (leader->tracker == NULL) {
        return E_NOTLEADER;
    }
    if (message->kind == MEMBERSHIP_REPORT) {
        return leader_handle_report(leader, call, &message->report, now_ms);
    }
    leader_handle_force_leave(leader, &message->force_leave, now_ms);
    return 0;
}

static void leader_send_polls(struct membership_leader *leader, uint64_t now_ms)
{
    struct reg_leader_calls *calls = leader->options->leader_calls;
    const struct membership_message poll = {.kind = MEMBERSHIP_POLL,
                                            .poll = {leader->term, now_ms}};
    struct buf encoded = BUF_INIT;
    membership_message_encode(&encoded, &poll);
    uint64_t server;
    while (buf_ok(&encoded) && (server = tracker_next_poll(leader->tracker)) != 0) {
        calls->notify(calls, server, buf_slice(&encoded));
    }
    buf_fini(&encoded);
}

static void leader_log_throttle(struct membership_leader *leader)
{
    const struct tracker_stats stats = tracker_stats(leader->tracker);
    if (stats.throttled && !leader->throttled) {
        log_error("members",
                  "More than 10 %% of the client agents failed at once, so the others become "
                  "critical gradually; check the network: failed=%u total=%u",
                  stats.failed, stats.alive + stats.failed);
    }
    leader->throttled = stats.throttled;
}

/* A restore or an undo can add client agents. A large change also fires the subscription, so only
 * a restore is read at once. */
static void leader_schedule_load(struct membership_leader *leader, uint64_t now_ms)
{
    if (!leader->may_be_restored || leader->tracker == NULL) {
        return;
    }
    leader->may_be_restored = false;
    reg_read_begin(leader->options->reader);
    const bool restored = reg_restored_index(leader->options->reader) != leader->restored_index;
    reg_read_end(leader->options->reader);
    leader->load_ms = MIN(leader->load_ms, restored ? now_ms : now_ms + LOAD_RETRY_MS);
}

uint64_t membership_leader_step(struct membership_leader *leader, uint64_t now_ms)
{
    leader_schedule_load(leader, now_ms);
    if (now_ms >= leader->load_ms) {
        leader_load(leader, now_ms);
    }
    if (leader->tracker == NULL) {
        return leader->load_ms;
    }
    if (now_ms >= leader->view_ms + VIEW_AGE_MAX_MS) {
        leader_read_view(leader, now_ms);
    }
    tracker_set_failure_timeout(leader->tracker, atomic_load(leader->options->failure_timeout_ms));
    const uint64_t tracker_ms = tracker_step(leader->tracker, now_ms);
    const uint64_t reconciler_ms = health_reconciler_step(&leader->reconciler, now_ms);
    leader_send_polls(leader, now_ms);
    leader_log_throttle(leader);
    return MIN(leader->load_ms, MIN(tracker_ms, reconciler_ms));
}

struct membership_leader *membership_leader_new(const struct membership_options *options,
                                                struct departures *departures,
                                                void (*wake)(void *arg),
                                                void *arg)
{
    struct membership_leader *leader = calloc(1, sizeof *leader);
    if (leader == NULL) {
        return NULL;
    }
    leader->options = options;
    leader->reconciler = (struct health_reconciler){.reader = options->reader,
                                                    .replies = options->replies,
                                                    .proposer = options->proposer,
                                                    .departures = departures,
                                                    .wake = wake,
                                                    .arg = arg};
    health_reconciler_init(&leader->reconciler);
    leader->restores.touched = on_store_replaced;
    list_init(&leader->restores.link);
    leader->load_ms = UINT64_MAX;
    return leader;
}

void membership_leader_free(struct membership_leader *leader)
{
    free(leader);
}

bool membership_leader_is_idle(const struct membership_leader *leader)
{
    return health_reconciler_is_idle(&leader->reconciler);
}
