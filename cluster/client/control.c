/* Events only record what happened. control_update() derives the state from that record, so each
 * transition is in one place. */
#include "cluster/client/control.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/problems.h"
#include "base/log/rpc_metric.h"
#include "registry/cache/cache.h"
#include "registry/lookups/agent_lookups.h"

enum {
    HEARTBEAT_MIN_MS = 100,
    HEARTBEAT_MAX_MS = 60000,
    HEARTBEAT_WAIT_MS = 500, /* for the server's heartbeat, before the agent sends its own */
    REPORT_MIN_MS = 400,     /* between two reports of new consumers */
    PROBLEMS_SENT = 3,       /* of each condition; the server reads them every 2 s */
    MOVE_MAX_MS = 1000,      /* for which reads wait while the agent moves to another server */
    UPGRADE_SPREAD_MS = 10,  /* for each agent of the datacenter */
    SHORT_LIVED_MS = 2000    /* a connection that ends this soon counts as a rejection */
};

static int control_send_frame(struct control *control, enum agent_frame type, struct slice payload)
{
    if (control->conn == NULL || control->send_error != 0) {
        return E_CONN;
    }
    control->send_error = cluster_conn_send(control->conn, type, payload);
    return control->send_error == 0 ? 0 : E_CONN;
}

static void control_send_heartbeat(struct control *control, bool is_periodic)
{
    struct buf report = BUF_INIT;
    agent_lookups_take(control->parts.store, is_periodic, clock_wall_ns() / 1000000000, &report);
    (void)control_send_frame(control, AGENT_HEARTBEAT, buf_slice(&report)); /* see send_error */
    buf_fini(&report);
}

static void control_send_problems(struct control *control, uint64_t now_ms)
{
    const uint64_t version = problems_version();
    if (version == control->problems_version || now_ms < control->next_problems_ms) {
        return;
    }
    struct buf problems = BUF_INIT;
    problems_encode(&problems, PROBLEMS_SENT, AGENT_PROBLEMS_MAX);
    if (buf_ok(&problems)) {
        control->problems_version = version;
        control->next_problems_ms = now_ms + REPORT_MIN_MS;
        (void)control_send_frame(control, AGENT_PROBLEMS,
                                 buf_slice(&problems)); /* see send_error */
    }
    buf_fini(&problems);
}

static int control_link_send(struct server_link *self, enum agent_frame type, struct slice payload)
{
    return control_send_frame(container_of(self, struct control, link), type, payload);
}

static int control_link_call(struct server_link *self,
                             enum agent_call_kind kind,
                             struct slice body,
                             server_link_done_fn *done,
                             void *arg)
{
    struct control *control = container_of(self, struct control, link);
    if (control->phase == CONTROL_LEAVING && kind != AGENT_CALL_LEAVE) {
        return E_CONN;
    }
    return call_table_start(&control->calls, self, kind, body, done, arg);
}

void control_init(struct control *control)
{
    *control = (struct control){.link = {.send = control_link_send, .call = control_link_call}};
    rpc_metric_declare();
}

/* ---- closing ---- */

/* Tells the other parts that the connection is gone. The link already refuses their calls. */
static void control_end_sync(struct control *control, enum control_phase was)
{
    call_table_fail(&control->calls, E_UNKNOWN);
    if (was != CONTROL_LEAVING) {
        local_sync_disconnect(control->parts.local);
        subscriptions_disconnect(control->parts.subscriptions);
    }
}

static void control_drop(struct control *control)
{
    const enum control_phase was = control->phase;
    if (control->conn == NULL) {
        return;
    }
    cluster_conn_close(control->conn);
    control->conn = NULL;
    control->phase = CONTROL_CLOSED;
    control->health = (struct link_health){.next_ms = UINT64_MAX};
    control_end_sync(control, was);
}

/* Closes the connection after a failure. A server that was @silent is dialed after the others. */
static void control_lose(struct control *control, const char *why, bool silent)
{
    const struct control_parts *parts = &control->parts;
    const uint64_t now_ms = clock_mono_ms();
    if (control->phase != CONTROL_LEAVING) {
        log_warn("agent.client", "Lost the connection to the server: server=%s error=\"%s\"",
                 control->server, why);
        client_state_set_reason(parts->state, "the connection to server %s was lost: %s",
                                control->server, why);
    }
    struct known_server *server = server_list_find(parts->servers, control->address);
    if (server != NULL && now_ms - control->opened_ms < SHORT_LIVED_MS) {
        retry_rejected(&server->retry, now_ms, parts->rng);
    } else if (server != NULL) {
        retry_failed(&server->retry, now_ms, control->times.agents, parts->rng);
        server->retry.due_ms += silent ? retry_stagger_ms(control->times.agents) : 0;
        server->retry.rank = 0; /* until the next WELCOME */
    }
    control->redial_ms = silent ? now_ms : now_ms + rng_below(parts->rng, RETRY_FIRST_MS / 2);
    control_drop(control);
    client_state_set_servers(parts->state, parts->servers, "", control->times.agents);
}

void control_disconnect(struct control *control)
{
    control_drop(control);
    client_state_set_servers(control->parts.state, control->parts.servers, "",
                             control->times.agents);
}

void control_close(struct control *control)
{
    control_drop(control);
    client_state_set_reason(control->parts.state, "the agent is shutting down");
}

/* ---- frames ---- */

static void control_apply_status(struct control *control, const struct agent_status *status)
{
    const struct control_parts *parts = &control->parts;
    struct link_times *times = &control->times;
    const bool had_leader = times->leaderless_ms == 0;
    if (status->has_leader != had_leader) {
        times->leaderless_ms = status->has_leader ? 0 : clock_mono_ms();
    }
    times->heartbeat_ms =
        MIN(MAX(status->heartbeat_ms, (uint32_t)HEARTBEAT_MIN_MS), (uint32_t)HEARTBEAT_MAX_MS);
    times->agents = status->agents != 0 ? status->agents : times->agents;
    control->leader_age_ms = status->leader_age_ms;
    local_sync_set_failure_timeout(parts->local, status->failure_timeout_ms);
    if (status->n_servers > 0 && server_list_update(parts->servers, status)) {
        server_file_save(parts->file, parts->servers);
    }
    client_state_set_servers(parts->state, parts->servers, control->server, times->agents);
}

static int control_on_heartbeat(struct control *control, struct slice payload)
{
    struct agent_status status;
    if (agent_status_decode(payload, &status) != 0) {
        return E_PROTO;
    }
    control_apply_status(control, &status);
    if (status.feature_version > control->feature_version && control->upgrade_ms == 0) {
        const uint64_t spread_ms = (uint64_t)control->times.agents * UPGRADE_SPREAD_MS + 1;
        control->upgrade_ms = control->times.heard_ms + rng_below(control->parts.rng, spread_ms);
    }
    /* Responding at once saves a wake-up, and one of the server's keepalive probes. */
    if (control->times.heard_ms + control->times.heartbeat_ms / 2 >= control->next_heartbeat_ms) {
        control->next_heartbeat_ms = control->times.heard_ms;
    }
    if (control->phase == CONTROL_READY) {
        client_state_confirm(control->parts.state, status.leader_age_ms);
    }
    return 0;
}

static void control_on_refusal(struct control *control, struct slice payload)
{
    struct agent_refusal refusal;
    struct errmsg why = {"the server closed it"};
    if (agent_refusal_decode(payload, &refusal) == 0 && refusal.text.len > 0) {
        (void)err_set(&why, E_DENIED, "%.*s", (int)MIN(refusal.text.len, (size_t)ERRMSG_SIZE),
                      refusal.text.p);
    }
    control_lose(control, why.text, false);
}

static void control_on_frame(void *owner, uint8_t type, struct slice payload)
{
    struct control *control = owner;
    int rc = 0;
    control->times.heard_ms = clock_mono_ms();
    if (type == AGENT_REFUSED) {
        control_on_refusal(control, payload);
    } else if (type == AGENT_RESPONSE) {
        rc = call_table_complete(&control->calls, payload);
    } else if (type == AGENT_HEARTBEAT) {
        rc = control_on_heartbeat(control, payload);
    } else if (type == AGENT_UPDATE && control->phase != CONTROL_LEAVING) {
        rc = subscriptions_on_update(control->parts.subscriptions, payload);
    } else if (type == AGENT_UPDATE_PART && control->phase != CONTROL_LEAVING) {
        rc = subscriptions_on_part(control->parts.subscriptions, payload);
    } /* A newer server may send other frames. */
    if (rc != 0) {
        control_lose(control, "the server sent a malformed message", false);
    }
}

static void control_on_progress(void *owner)
{
    struct control *control = owner;
    control->times.heard_ms = clock_mono_ms();
}

static void control_on_failed(void *owner, const struct cluster_conn_error *error)
{
    control_lose(owner, error->why.text, error->silent);
}

/* Records the cluster and its servers, which must be saved together. */
static void control_set_cluster(struct control *control, const struct agent_welcome *welcome)
{
    static const uint8_t no_cluster[AGENT_CLUSTER_ID];
    struct server_list *servers = control->parts.servers;
    const bool changed = memcmp(servers->cluster, welcome->cluster, AGENT_CLUSTER_ID) != 0;
    if (changed && memcmp(servers->cluster, no_cluster, AGENT_CLUSTER_ID) != 0) {
        log_warn("agent.client", "Joining another cluster at a join address: address=%s",
                 control->address);
    }
    memcpy(servers->cluster, welcome->cluster, AGENT_CLUSTER_ID);
    const bool was_pinned = servers->is_pinned;
    servers->is_pinned = true;
    if (server_list_update(servers, &welcome->status) || changed || !was_pinned) {
        server_file_save(control->parts.file, servers);
    }
}

void control_adopt(struct control *control,
                   struct cluster_conn *conn,
                   const char *address,
                   const struct agent_welcome *welcome)
{
    static const struct cluster_conn_events events = {
        .frame = control_on_frame, .progress = control_on_progress, .failed = control_on_failed};
    const uint64_t now_ms = clock_mono_ms();
    const bool moves = control->conn != NULL && control->connected;
    control_drop(control);
    cluster_conn_own(conn, &events, control);
    cluster_conn_admit(conn);
    control->conn = conn;
    control->phase = moves ? CONTROL_MOVING : CONTROL_SYNCING;
    control->send_error = 0;
    control->opened_ms = now_ms;
    control->times = (struct link_times){.heard_ms = now_ms, .agents = control->times.agents};
    control->target.generation++;
    memcpy(control->tunnel_hello.ticket, welcome->ticket, sizeof welcome->ticket);
    (void)server_list_sockaddr(address, &control->target.server); /* it has just been dialed */
    (void)snprintf(control->address, sizeof control->address, "%s", address);
    (void)snprintf(control->server, sizeof control->server, "%.*s",
                   (int)MIN(welcome->server.len, sizeof control->server),
                   welcome->server.len == 0 ? "" : welcome->server.p);
    control->feature_version = welcome->status.feature_version;
    control->upgrade_ms = 0;
    control->problems_version = 0;
    control_set_cluster(control, welcome);
    control_apply_status(control, &welcome->status);
    control->next_heartbeat_ms = now_ms + control->times.heartbeat_ms + HEARTBEAT_WAIT_MS;
    log_info("agent.client", "Connected to a server: server=%s address=%s", control->server,
             address);
    client_state_set_reason(control->parts.state, "the agent is synchronizing with server %s",
                            control->server);
    local_sync_connect(control->parts.local, welcome);
    local_sync_set_leader(control->parts.local, true); /* see control_update_health() */
    subscriptions_connect(control->parts.subscriptions, welcome);
}

int control_leave(struct control *control,
                  enum agent_leave mode,
                  server_link_done_fn *done,
                  void *arg)
{
    const enum control_phase was = control->phase;
    const char body = (char)mode;
    if (control->conn == NULL) {
        return E_CONN;
    }
    control_send_heartbeat(control, true);
    control->phase = CONTROL_LEAVING;
    control_end_sync(control, was);
    client_state_set_reason(control->parts.state, "the agent is leaving the cluster");
    return control_link_call(&control->link, AGENT_CALL_LEAVE, slice_of(&body, 1), done, arg);
}

/* ---- timeouts and state ---- */

static void control_update_health(struct control *control, uint64_t now_ms)
{
    const bool was_leaderless = control->health.leaderless;
    const bool syncing = control->phase == CONTROL_SYNCING || control->phase == CONTROL_MOVING;
    struct link_times *times = &control->times;
    if (times->leaderless_ms != 0) {
        times->asked_ms = 0; /* responses wait for the election */
    } else if (syncing && !subscriptions_ready(control->parts.subscriptions)) {
        times->asked_ms = control->opened_ms;
    } else {
        times->asked_ms = client_barrier_called_ms(control->parts.barrier);
    }
    if (link_health_of(times, now_ms).slow && cluster_conn_has_input(control->conn)) {
        times->heard_ms = now_ms; /* this process was late, not the server */
    }
    control->health = link_health_of(times, now_ms);
    if (control->health.leaderless == was_leaderless || control->phase == CONTROL_LEAVING) {
        return;
    }
    local_sync_set_leader(control->parts.local, was_leaderless);
    if (was_leaderless) {
        log_info("agent.client", "The server has a leader again: server=%s", control->server);
    } else {
        log_warn("agent.client", "The server has no leader: server=%s", control->server);
        client_state_set_reason(control->parts.state, "server %s has no leader", control->server);
    }
}

static void control_update_phase(struct control *control, uint64_t now_ms)
{
    const struct control_parts *parts = &control->parts;
    if (control->phase != CONTROL_SYNCING && control->phase != CONTROL_MOVING) {
        return;
    }
    if (subscriptions_ready(parts->subscriptions) && local_sync_ready(parts->local)) {
        control->phase = CONTROL_READY;
        client_state_confirm(parts->state, control->leader_age_ms + now_ms - control->opened_ms);
        log_info("agent.client", "Synced node info: server=%s", control->server);
    } else if (now_ms - control->opened_ms >= MOVE_MAX_MS) {
        control->phase = CONTROL_SYNCING;
    }
}

static void control_update_connection(struct control *control, uint64_t now_ms)
{
    if (now_ms >= control->next_heartbeat_ms) {
        control->next_heartbeat_ms = now_ms + control->times.heartbeat_ms + HEARTBEAT_WAIT_MS;
        control_send_heartbeat(control, true);
        cluster_conn_maintain(control->conn);
    } else if (now_ms >= control->next_report_ms &&
               agent_lookups_are_urgent(control->parts.store)) {
        /* No timer is needed, because the connection wakes the loop twice a second. */
        control->next_report_ms = now_ms + REPORT_MIN_MS;
        control_send_heartbeat(control, false);
    }
    control_send_problems(control, now_ms);
    control_update_health(control, now_ms);
    control_update_phase(control, now_ms);
    if (control->send_error != 0) {
        control_lose(control, "the server does not accept more data", true);
    } else if (control->health.dead) {
        control_lose(control, "the server does not respond", true);
    }
}

static void control_publish(struct control *control)
{
    const struct control_parts *parts = &control->parts;
    const bool has_leader = control->times.leaderless_ms == 0;
    const bool synced = control->phase == CONTROL_READY || control->phase == CONTROL_MOVING;
    /* A short election does not disconnect the agent, but does not let it connect either. */
    const bool connected =
        synced && (control->connected ? !control->health.leaderless : has_leader);
    if (connected != control->connected) {
        control->connected = connected;
        reg_cache_set_connected(parts->store, connected);
    }
    reg_cache_end_periods(parts->store, clock_wall_ns());
    client_state_set(parts->state, connected, connected && has_leader,
                     control->conn != NULL ? control->target.generation : 0);
}

uint64_t control_update(struct control *control)
{
    const uint64_t now_ms = clock_mono_ms();
    if (control->conn != NULL) {
        control_update_connection(control, now_ms);
    }
    control_publish(control);
    enum barrier_action action = BARRIER_FAIL;
    if (control->connected) {
        action = control->phase == CONTROL_MOVING ? BARRIER_HOLD : BARRIER_CALL;
    }
    client_barrier_update(control->parts.barrier, action);
    if (control->conn == NULL) {
        return UINT64_MAX;
    }
    control_update_health(control, now_ms); /* a call may have begun */
    if (control->send_error != 0) {
        return now_ms;
    }
    const uint64_t next_ms = MIN(control->health.next_ms, control->next_heartbeat_ms);
    return control->phase == CONTROL_MOVING ? MIN(next_ms, control->opened_ms + MOVE_MAX_MS)
                                            : next_ms;
}
