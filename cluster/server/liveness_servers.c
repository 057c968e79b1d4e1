/* The tracker keeps every connection of an agent, so the reports of different servers need no
 * order: the end of an old connection does not affect a newer one. When a session ends, its
 * connections are forgotten, and their agents are unreported until a server lists them again.
 *
 * A server's silence is counted in ticks, not in time, so that a stall of the leader counts once.
 */
#include <search.h>
#include <stdlib.h>
#include <sys/param.h>

#include "cluster/server/liveness_private.h"

enum {
    SILENT_TICKS_MAX = 4,
    LISTING_TICKS_MAX = 10, /* for the first complete report of a session */
    VERDICTS_SIZE_MAX = 4 * 1024 * 1024
};

/* ---- connections ---- */

static struct tracked_connection *connection_find(const struct tracked_server *server, uint64_t id)
{
    uint64_t **found = tfind(&id, &server->by_id, u64_order);
    return found == NULL ? NULL : container_of(*found, struct tracked_connection, id);
}

static void connection_forget(struct tracked_connection *connection)
{
    (void)tdelete(&connection->id, &connection->server->by_id, u64_order);
    list_remove(&connection->server_link);
    list_remove(&connection->link);
    free(connection->encoded_claim);
    free(connection);
}

void connection_judge(struct tracked_connection *connection,
                      enum member_verdict_kind kind,
                      uint8_t reason,
                      const char *text)
{
    struct tracked_server *server = connection->server;
    const struct member_verdict verdict = {connection->id, (uint8_t)kind, reason, slice_str(text)};
    member_verdict_encode(&server->verdicts, &verdict);
    server->poll_due = server->poll_due || !server->polled_for_verdicts;
    server->polled_for_verdicts = true;
    connection->needs_verdict = false;
    if (kind != VERDICT_REGISTERED) {
        connection_forget(connection);
    }
}

/* Copies the claim and the leave of @event. The name and ID of a connection cannot change. */
static int connection_store_event(struct tracked_connection *connection,
                                  const struct connection_event *event)
{
    struct member_claim claim;
    char *copy = malloc(event->claim.len + 1);
    if (copy == NULL) {
        return E_NOMEM;
    }
    memcpy(copy, event->claim.p, event->claim.len);
    const struct reg_node *known = &connection->claim.node;
    if (member_claim_decode(slice_of(copy, event->claim.len), &claim) != 0 ||
        (connection->encoded_claim != NULL &&
         (!slice_ieq(claim.node.name, known->name) || !slice_ieq(claim.node.id, known->id)))) {
        free(copy);
        return E_PROTO;
    }
    free(connection->encoded_claim);
    connection->encoded_claim = copy;
    connection->claim = claim;
    connection->leave = event->leave;
    connection->needs_verdict = true;
    return 0;
}

static int connection_begin(struct tracker *tracker,
                            struct tracked_server *server,
                            const struct connection_event *event,
                            uint64_t now_ms)
{
    struct tracked_connection *connection = malloc(sizeof *connection);
    if (connection == NULL) {
        return E_NOMEM;
    }
    *connection = (struct tracked_connection){.id = event->connection,
                                              .server = server,
                                              .connected_ms = now_ms - MIN(event->age_ms, now_ms),
                                              .reported_ms = now_ms};
    list_push(&server->connections, &connection->server_link);
    list_push(&tracker->undecided, &connection->link);
    const bool indexed = tsearch(&connection->id, &server->by_id, u64_order) != NULL;
    const int rc = indexed ? connection_store_event(connection, event) : E_NOMEM;
    if (rc != 0) {
        connection_forget(connection);
        return rc;
    }
    claim_decide(tracker, connection, now_ms);
    return 0;
}

static void connection_end(struct tracker *tracker,
                           struct tracked_connection *connection,
                           enum member_loss loss,
                           uint64_t now_ms)
{
    struct tracked_agent *agent = connection->agent;
    const uint8_t leave = connection->leave;
    connection_forget(connection);
    if (agent == NULL || agent->state != TRACKED_CONNECTED) {
        return;
    }
    agent->leaving = agent->leaving || leave != 0;
    if (leave == AGENT_LEAVE_NOW) {
        tracked_set_state(tracker, agent, TRACKED_REMOVED);
    } else if (list_empty(&agent->connections)) {
        tracked_lose(tracker, agent, loss, now_ms);
    }
}

/* Applies the leave of an agent whose connection ended in an earlier session. */
static int connection_leave_late(struct tracker *tracker,
                                 const struct connection_event *event,
                                 uint64_t now_ms)
{
    struct member_claim claim;
    if (member_claim_decode(event->claim, &claim) != 0) {
        return E_PROTO;
    }
    struct tracked_agent *agent = tracked_find_id(tracker, claim.node.id);
    if (agent == NULL || agent->state == TRACKED_CONNECTED ||
        !slice_ieq(agent->name, claim.node.name) ||
        (agent->incarnation != 0 && agent->incarnation != claim.incarnation)) {
        return 0;
    }
    /* An agent that has not connected in this term may have restarted, and keeps its deadline. */
    tracked_leave(tracker, agent);
    if (agent->incarnation != 0 && agent->state == TRACKED_UNREPORTED) {
        tracked_lose(tracker, agent, MEMBER_CLOSED, now_ms);
    }
    return 0;
}

static int connection_on_event(struct tracker *tracker,
                               struct tracked_server *server,
                               const struct connection_event *event,
                               uint64_t now_ms)
{
    struct tracked_connection *connection = connection_find(server, event->connection);
    if (event->ended && connection == NULL) {
        return event->leave != 0 ? connection_leave_late(tracker, event, now_ms) : 0;
    }
    if (event->ended) {
        connection->leave = event->leave;
        connection_end(tracker, connection, (enum member_loss)event->loss, now_ms);
        return 0;
    }
    if (event->claim.len == 0) {
        return E_PROTO;
    }
    if (connection == NULL) {
        return connection_begin(tracker, server, event, now_ms);
    }
    const int rc = connection_store_event(connection, event);
    if (rc == 0 && connection->agent != NULL) {
        claim_apply(tracker, connection);
    }
    return rc;
}

/* ---- sessions ---- */

static struct tracked_server *tracker_find_server(struct tracker *tracker, uint64_t id)
{
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        if (tracker->servers[i].id == id) {
            return &tracker->servers[i];
        }
    }
    return NULL;
}

static void tracker_end_session(struct tracker *tracker, struct tracked_server *server)
{
    struct list *next;
    for (struct list *link = server->connections.next; link != &server->connections; link = next) {
        next = link->next;
        /* This kind of loss starts no grace period, so it needs no time. */
        connection_end(tracker, container_of(link, struct tracked_connection, server_link),
                       MEMBER_SERVER_STOPPING, 0);
    }
    buf_fini(&server->verdicts);
    server->has_session = false;
    server->listed = false;
}

/* Stops waiting for @server until it has listed its connections again. */
static void tracker_drop_server(struct tracker *tracker, struct tracked_server *server, bool silent)
{
    const bool may_have_agents =
        !list_empty(&server->connections) || (server->awaited && !server->listed);
    tracker->server_was_silent = tracker->server_was_silent || (silent && may_have_agents);
    tracker_end_session(tracker, server);
    server->awaited = false;
}

static void tracker_begin_session(struct tracker *tracker,
                                  struct tracked_server *server,
                                  uint64_t session)
{
    tracker_end_session(tracker, server);
    server->has_session = true;
    server->session = session;
    server->next_sequence = 0;
    server->verdicts.max = VERDICTS_SIZE_MAX;
    if (!server->awaited) {
        server->silent_ticks = 0;
    }
}

static int tracker_apply_events(struct tracker *tracker,
                                struct tracked_server *server,
                                struct slice events,
                                uint64_t now_ms)
{
    struct connection_event event;
    for (struct rd in = rd_of(events); rd_left(&in) > 0;) {
        if (connection_event_decode(&in, &event) != 0) {
            return E_PROTO;
        }
        const int rc = connection_on_event(tracker, server, &event, now_ms);
        if (rc != 0) {
            return rc;
        }
    }
    return buf_ok(&server->verdicts) ? 0 : E_NOMEM;
}

int tracker_on_report(struct tracker *tracker,
                      uint64_t server,
                      const struct membership_report *report,
                      uint64_t now_ms,
                      struct buf *verdicts)
{
    struct tracked_server *sender = server == 0 ? NULL : tracker_find_server(tracker, server);
    if (report->term != tracker->options.term) {
        return E_NOTLEADER;
    }
    if (sender != NULL && report->sequence == 0) {
        tracker_begin_session(tracker, sender, report->session);
    }
    if (sender == NULL || !sender->has_session || report->session != sender->session ||
        report->sequence != sender->next_sequence) {
        return E_AGAIN;
    }
    const int rc = tracker_apply_events(tracker, sender, report->events, now_ms);
    if (rc != 0) {
        tracker_end_session(tracker, sender);
        return rc;
    }
    sender->next_sequence++;
    buf_add_slice(verdicts, buf_slice(&sender->verdicts));
    buf_reset(&sender->verdicts);
    sender->polled_for_verdicts = false;
    if (report->stopping) {
        tracker_drop_server(tracker, sender, false);
    } else if (report->complete) {
        sender->awaited = true;
        sender->listed = true;
        sender->silent_ticks = 0;
        sender->confirmed_ms = MAX(sender->confirmed_ms, MIN(report->polled_ms, now_ms));
    }
    return 0;
}

/* ---- the set of servers ---- */

static void tracker_update_server(struct tracker *tracker, const struct tracker_server *update)
{
    struct tracked_server *server = tracker_find_server(tracker, update->id);
    if (server == NULL) {
        server = tracker_find_server(tracker, 0);
        *server = (struct tracked_server){.id = update->id, .awaited = !tracker->has_servers};
        list_init(&server->connections);
    }
    if (update->state != server->state && update->state != TRACKER_SERVER_ALIVE) {
        tracker_drop_server(tracker, server, update->state == TRACKER_SERVER_SILENT);
    }
    server->state = update->state;
}

void tracker_set_servers(struct tracker *tracker,
                         const struct tracker_server *servers,
                         size_t count)
{
    for (size_t slot = 0; slot < REG_SERVERS_MAX; slot++) {
        struct tracked_server *server = &tracker->servers[slot];
        bool remains = server->id == 0;
        for (size_t i = 0; i < count && !remains; i++) {
            remains = servers[i].id == server->id;
        }
        if (!remains) {
            tracker_drop_server(tracker, server, true);
            *server = (struct tracked_server){0};
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (servers[i].id != 0) {
            tracker_update_server(tracker, &servers[i]);
        }
    }
    tracker->has_servers = true;
}

void tracker_tick_servers(struct tracker *tracker)
{
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        struct tracked_server *server = &tracker->servers[i];
        const unsigned limit = server->listed ? SILENT_TICKS_MAX : LISTING_TICKS_MAX;
        if ((server->awaited || server->has_session) && ++server->silent_ticks > limit) {
            tracker_drop_server(tracker, server, true);
        }
    }
}

uint64_t tracker_confirmed_ms(const struct tracker *tracker)
{
    uint64_t confirmed_ms = UINT64_MAX;
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        if (tracker->servers[i].awaited) {
            confirmed_ms = MIN(confirmed_ms, tracker->servers[i].confirmed_ms);
        }
    }
    return confirmed_ms == UINT64_MAX ? 0 : confirmed_ms;
}

bool tracker_servers_are_listed(const struct tracker *tracker)
{
    bool any = false;
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        if (tracker->servers[i].awaited && !tracker->servers[i].listed) {
            return false;
        }
        any = any || tracker->servers[i].awaited;
    }
    return any;
}

void tracker_poll_all(struct tracker *tracker)
{
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        struct tracked_server *server = &tracker->servers[i];
        server->poll_due = server->state == TRACKER_SERVER_ALIVE || server->has_session;
    }
}

uint64_t tracker_next_poll(struct tracker *tracker)
{
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        if (tracker->servers[i].poll_due) {
            tracker->servers[i].poll_due = false;
            return tracker->servers[i].id;
        }
    }
    return 0;
}

void tracker_free_servers(struct tracker *tracker)
{
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        if (tracker->servers[i].id != 0) {
            tracker_end_session(tracker, &tracker->servers[i]);
        }
    }
}
