/* A claim can concern two agents: the holder of its ID and the holder of its name. Both must yield.
 *
 * A restarted agent and a clone send the same claim. They differ only in whether the holder is
 * still running, so a claim waits while that is unknown. */
#include <sys/param.h>

#include "cluster/server/liveness_private.h"

/* The times at which connections began are inexact by the latency of a report. */
enum { AGE_TOLERANCE_MS = 1000 };

enum claim_result { CLAIM_YIELDS, CLAIM_WAITS, CLAIM_CONFLICTS };

static enum claim_result claim_against_id(const struct member_claim *claim,
                                          const struct tracked_agent *holder)
{
    const bool same_name = slice_ieq(holder->name, claim->node.name);
    const bool same_address = slice_is(claim->node.address, holder->address);
    const bool same_process =
        same_name && holder->incarnation != 0 && holder->incarnation == claim->incarnation;
    switch (holder->state) {
        case TRACKED_CONNECTED:
            return same_process ? CLAIM_YIELDS : CLAIM_CONFLICTS;
        case TRACKED_LOST:
            return same_name || same_address ? CLAIM_YIELDS : CLAIM_WAITS;
        case TRACKED_UNREPORTED:
        case TRACKED_ORPHANED:
            return same_process || (same_name && same_address) ? CLAIM_YIELDS : CLAIM_WAITS;
        case TRACKED_FAILED:
            return CLAIM_YIELDS;
        case TRACKED_REMOVED:
            break;
    }
    return CLAIM_WAITS;
}

static enum claim_result claim_against_name(const struct member_claim *claim,
                                            const struct tracked_agent *holder)
{
    if (holder->id.len == 0) {
        return claim_against_id(claim, holder); /* a write to the catalog has erased its ID */
    }
    if (holder->state == TRACKED_CONNECTED) {
        return CLAIM_CONFLICTS;
    }
    if (holder->state == TRACKED_LOST && claim->may_write_node &&
        slice_is(claim->node.address, holder->address)) {
        return CLAIM_YIELDS; /* the host was rebuilt, so its previous agent cannot return */
    }
    return holder->state == TRACKED_FAILED ? CLAIM_YIELDS : CLAIM_WAITS;
}

/* Returns true if a newer connection of the agent has already ended. The server of @connection was
 * then out of contact, and has not yet noticed that the agent went away. */
static bool claim_is_outdated(const struct tracked_connection *connection,
                              const struct tracked_agent *holder)
{
    return (holder->state == TRACKED_LOST || holder->state == TRACKED_FAILED) &&
           connection->connected_ms + AGE_TOLERANCE_MS < holder->newest_ms;
}

static void claim_refuse_conflict(struct tracked_connection *connection,
                                  const struct tracked_agent *holder)
{
    struct errmsg why;
    const bool same_id = slice_ieq(holder->id, connection->claim.node.id);
    if (same_id) {
        (void)err_set(&why, E_EXISTS,
                      "node ID %.*s is in use by the running agent \"%.*s\" at %s; give this agent "
                      "another node_id",
                      SLICE_ARGS(holder->id), SLICE_ARGS(holder->name), holder->address);
    } else {
        (void)err_set(&why, E_EXISTS,
                      "node name \"%.*s\" is in use by the running agent at %s; give this agent "
                      "another node_name",
                      SLICE_ARGS(holder->name), holder->address);
    }
    connection_judge(connection, VERDICT_REFUSED,
                     same_id ? AGENT_REFUSED_SAME_ID : AGENT_REFUSED_SAME_NAME, why.text);
}

const struct member_claim *claim_newest(const struct tracked_agent *agent)
{
    struct list *link = agent->connections.next;
    const struct tracked_connection *newest = container_of(link, struct tracked_connection, link);
    for (link = link->next; link != &agent->connections; link = link->next) {
        const struct tracked_connection *other =
            container_of(link, struct tracked_connection, link);
        newest = other->connected_ms >= newest->connected_ms ? other : newest;
    }
    return &newest->claim;
}

void claim_apply(struct tracker *tracker, struct tracked_connection *connection)
{
    struct tracked_agent *agent = connection->agent;
    if (agent->state == TRACKED_REMOVED) {
        return;
    }
    const struct member_claim *claim = claim_newest(agent);
    tracked_describe(tracker, agent, claim->node.id, claim->node.address,
                     claim->settings.reconnect_timeout_ms);
    tracked_set_state(tracker, agent,
                      connection->leave == AGENT_LEAVE_NOW ? TRACKED_REMOVED : TRACKED_CONNECTED);
}

/* Attaches @connection to @named, or to a new agent. An agent that had its ID under another name is
 * removed. */
static void claim_accept(struct tracker *tracker,
                         struct tracked_connection *connection,
                         struct tracked_agent *named,
                         struct tracked_agent *identified)
{
    struct tracked_agent *agent =
        named != NULL ? named : tracked_new(tracker, connection->claim.node.name);
    if (agent == NULL) {
        connection_judge(connection, VERDICT_REFUSED, AGENT_REFUSED_OTHER,
                         "the leader cannot track more client agents; remove failed agents with "
                         "`rollcall force-leave`");
        return;
    }
    if (identified != NULL && identified != agent) {
        identified->unlisted = true;
        tracked_set_state(tracker, identified, TRACKED_REMOVED);
    }
    if (agent->state != TRACKED_CONNECTED) {
        agent->leaving = false;
        agent->unlisted = false;
    }
    agent->incarnation = connection->claim.incarnation;
    agent->newest_ms = MAX(agent->newest_ms, connection->connected_ms);
    connection->agent = agent;
    list_remove(&connection->link);
    list_push(&agent->connections, &connection->link);
    claim_apply(tracker, connection);
}

void claim_decide(struct tracker *tracker, struct tracked_connection *connection, uint64_t now_ms)
{
    const struct member_claim *claim = &connection->claim;
    struct tracked_agent *named = tracked_find_name(tracker, claim->node.name);
    struct tracked_agent *identified = named != NULL && slice_ieq(named->id, claim->node.id)
                                           ? named
                                           : tracked_find_id(tracker, claim->node.id);
    if (identified != NULL && claim_is_outdated(connection, identified)) {
        connection_judge(connection, VERDICT_REFUSED, AGENT_REFUSED_BUSY,
                         "a newer connection has replaced this one");
        return;
    }
    const enum claim_result by_id =
        identified == NULL ? CLAIM_YIELDS : claim_against_id(claim, identified);
    const enum claim_result by_name =
        named == NULL || named == identified ? CLAIM_YIELDS : claim_against_name(claim, named);
    if (by_id == CLAIM_CONFLICTS || by_name == CLAIM_CONFLICTS) {
        const uint64_t due_ms = connection->reported_ms + TRACKER_CONFLICT_MS;
        if (now_ms >= due_ms && tracker_confirm(tracker, due_ms)) {
            claim_refuse_conflict(connection, by_id == CLAIM_CONFLICTS ? identified : named);
        }
        return;
    }
    if (by_id == CLAIM_WAITS || by_name == CLAIM_WAITS) {
        return;
    }
    struct errmsg why;
    const uint8_t reason = tracker->options.check_claim(tracker->options.arg, claim, &why);
    if (reason != 0) {
        connection_judge(connection, VERDICT_REFUSED, reason, why.text);
    } else {
        claim_accept(tracker, connection, named, identified);
    }
}
