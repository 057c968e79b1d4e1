/* An agent without a connection fails when four conditions hold:
 *
 * 1. Its deadline has passed.
 * 2. The servers have had twice the time that the handshakes of all recently lost agents need.
 * 3. Every reporting server has responded to a poll that was sent after both times. A stall of the
 *    leader or of another server therefore delays a failure, and never causes one.
 * 4. The throttle permits it. The throttle is a token bucket that holds 10 % of the agents, and
 *    refills with 2 % of them per second. */
#include <assert.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "cluster/server/liveness_private.h"

enum {
    TICK_MS = 1000,    /* between two polls of all servers */
    POLL_GAP_MS = 25,  /* the shortest time between two such polls */
    REVIEW_MS = 50,    /* between two attempts at work that has to wait */
    VERIFY_MS = 15000, /* between two checks that a failed agent is still in the catalog */
    STEP_WORK_MAX = 1024,
    /* An agent leaves a silent server when a heartbeat is one second late. */
    HEARTBEAT_LATE_MS = 6000,
    HEARTBEAT_LATE_LARGE_MS = 11000,
    LARGE_AGENTS = 10000,
    BURST_DIVISOR = 10,
    REFILL_MS = 5000 /* refills the whole bucket; also the debt of one failure */
};

/* Keeps the sum of a time and a timeout from overflowing. */
#define RECONNECT_TIMEOUT_MAX_MS (UINT64_MAX / 4)

/* ---- agents ---- */

static int tracked_key_order(const void *a, const void *b)
{
    const struct slice *x = a;
    const struct slice *y = b;
    if (x->len != y->len) {
        return x->len < y->len ? -1 : 1;
    }
    for (size_t i = 0; i < x->len; i++) {
        const int order = slice_lower(x->p[i]) - slice_lower(y->p[i]);
        if (order != 0) {
            return order;
        }
    }
    return 0;
}

struct tracked_agent *tracked_find_name(const struct tracker *tracker, struct slice name)
{
    struct slice **found = tfind(&name, &tracker->by_name, tracked_key_order);
    return found == NULL ? NULL : container_of(*found, struct tracked_agent, name);
}

struct tracked_agent *tracked_find_id(const struct tracker *tracker, struct slice id)
{
    struct slice **found = tfind(&id, &tracker->by_id, tracked_key_order);
    return found == NULL ? NULL : container_of(*found, struct tracked_agent, id);
}

static void tracked_clear_id(struct tracker *tracker, struct tracked_agent *agent)
{
    if (agent->id.len > 0) {
        (void)tdelete(&agent->id, &tracker->by_id, tracked_key_order); /* it is in the tree */
        agent->id.len = 0;
    }
}

void tracked_describe(struct tracker *tracker,
                      struct tracked_agent *agent,
                      struct slice id,
                      struct slice address,
                      uint64_t reconnect_timeout_ms)
{
    /* Only an address that was written through the catalog can be truncated. */
    (void)snprintf(agent->address, sizeof agent->address, "%.*s", SLICE_ARGS(address));
    agent->reconnect_timeout_ms = MIN(
        reconnect_timeout_ms != 0 ? reconnect_timeout_ms : tracker->options.reconnect_timeout_ms,
        RECONNECT_TIMEOUT_MAX_MS);
    if (slice_ieq(agent->id, id)) {
        return;
    }
    tracked_clear_id(tracker, agent);
    if (id.len == UUID_LEN) {
        memcpy(agent->id_text, id.p, id.len);
        agent->id = slice_of(agent->id_text, id.len);
        if (tsearch(&agent->id, &tracker->by_id, tracked_key_order) == NULL) {
            agent->id.len = 0;
        }
    }
}

struct tracked_agent *tracked_new(struct tracker *tracker, struct slice name)
{
    if (tracker->n_agents >= TRACKER_AGENTS_MAX) {
        return NULL;
    }
    struct tracked_agent *agent = calloc(1, sizeof *agent + name.len);
    if (agent == NULL) {
        return NULL;
    }
    memcpy(agent->name_text, name.p, name.len);
    agent->name = slice_of(agent->name_text, name.len);
    if (tsearch(&agent->name, &tracker->by_name, tracked_key_order) == NULL) {
        free(agent);
        return NULL;
    }
    list_init(&agent->connections);
    list_init(&agent->unreported_link);
    list_init(&agent->write_link);
    tracker->n_agents++;
    tracked_set_state(tracker, agent, TRACKED_UNREPORTED);
    return agent;
}

/* Frees an agent without connections. */
static void tracked_forget(struct tracker *tracker, struct tracked_agent *agent)
{
    assert(list_empty(&agent->connections));
    tracked_set_state(tracker, agent, TRACKED_REMOVED);
    list_remove(&agent->write_link);
    (void)tdelete(&agent->name, &tracker->by_name, tracked_key_order); /* it is in the tree */
    tracker->n_agents--;
    free(agent);
    tracker_poll_all(tracker); /* after the last agent, no tick tells the servers */
}

void tracked_queue_write(struct tracker *tracker, struct tracked_agent *agent)
{
    if (agent->writing) {
        agent->changed = true;
    } else if (list_empty(&agent->write_link)) {
        list_push(&tracker->writes, &agent->write_link);
    }
}

void tracked_set_state(struct tracker *tracker,
                       struct tracked_agent *agent,
                       enum tracked_state state)
{
    tracker->n_failed -= agent->state == TRACKED_FAILED;
    tracker->n_failed += state == TRACKED_FAILED;
    agent->state = state;
    heap_remove(&agent->deadline);
    list_remove(&agent->unreported_link);
    switch (state) {
        case TRACKED_UNREPORTED:
            list_push(&tracker->unreported, &agent->unreported_link);
            break;
        case TRACKED_REMOVED:
            tracked_clear_id(tracker, agent);
            tracked_queue_write(tracker, agent);
            break;
        case TRACKED_CONNECTED:
        case TRACKED_FAILED:
            tracked_queue_write(tracker, agent);
            break;
        case TRACKED_LOST:
        case TRACKED_ORPHANED:
            break;
    }
}

/* Sets the deadline. The failure timeout ends at @timeout_end_ms, and can only extend it. */
static void tracked_await(struct tracker *tracker,
                          struct tracked_agent *agent,
                          uint64_t grace_end_ms,
                          uint64_t timeout_end_ms)
{
    agent->grace_end_ms = grace_end_ms;
    if (agent->leaving) {
        heap_set(&tracker->leaving, &agent->deadline, grace_end_ms);
    } else {
        heap_set(&tracker->missing, &agent->deadline, MAX(grace_end_ms, timeout_end_ms));
    }
}

static void tracked_fail(struct tracker *tracker,
                         struct tracked_agent *agent,
                         uint64_t remove_ms,
                         uint64_t now_ms)
{
    tracked_set_state(tracker, agent, TRACKED_FAILED);
    agent->remove_ms = remove_ms;
    heap_set(&tracker->failed, &agent->deadline, MIN(remove_ms, now_ms + VERIFY_MS));
}

void tracked_leave(struct tracker *tracker, struct tracked_agent *agent)
{
    agent->leaving = true;
    if (agent->state == TRACKED_FAILED) {
        tracked_set_state(tracker, agent, TRACKED_REMOVED);
    } else if (agent->state == TRACKED_LOST || agent->state == TRACKED_ORPHANED) {
        tracked_await(tracker, agent, agent->grace_end_ms, 0);
    }
}

/* ---- reconnect storms ---- */

/* Returns twice the time that the reporting servers need for @count handshakes. */
static uint64_t tracker_storm_us(const struct tracker *tracker, uint64_t count)
{
    uint64_t servers = 0;
    for (size_t i = 0; i < REG_SERVERS_MAX; i++) {
        servers += tracker->servers[i].awaited;
    }
    return 2 * count * TRACKER_HANDSHAKE_US / MAX(servers, 1);
}

static void tracker_expect_handshakes(struct tracker *tracker, uint64_t count, uint64_t now_ms)
{
    if (count == 0) {
        return;
    }
    const uint64_t now_us = now_ms * 1000;
    const uint64_t end_us = MAX(tracker->storm_us, now_us) + tracker_storm_us(tracker, count);
    tracker->storm_us = MIN(end_us, now_us + tracker_storm_us(tracker, tracker->n_agents));
}

void tracked_lose(struct tracker *tracker,
                  struct tracked_agent *agent,
                  enum member_loss loss,
                  uint64_t now_ms)
{
    if (loss == MEMBER_SERVER_STOPPING) {
        tracked_set_state(tracker, agent, TRACKED_UNREPORTED);
        return;
    }
    uint64_t grace_ms = 0;
    uint32_t silent_for_ms = TRACKER_NO_HEARTBEAT_FOR_MS;
    if (loss == MEMBER_CLOSED || agent->leaving) {
        /* The failure timeout applies, because an agent or a proxy also closes a silent link. */
        grace_ms = TRACKER_CLOSED_MS;
        silent_for_ms = 0;
    } else if (loss == MEMBER_SILENT) {
        grace_ms = TRACKER_SILENT_MS;
        silent_for_ms = TRACKER_SILENT_FOR_MS;
    }
    const uint32_t timeout_left_ms =
        MAX(tracker->failure_timeout_ms, silent_for_ms) - silent_for_ms;
    tracked_set_state(tracker, agent, TRACKED_LOST);
    tracked_await(tracker, agent, now_ms + grace_ms, now_ms + timeout_left_ms);
    tracker_expect_handshakes(tracker, 1, now_ms);
}

/* Starts the grace period of the agents that no server has listed. */
static void tracker_release_unreported(struct tracker *tracker, uint64_t now_ms)
{
    uint64_t count = 0;
    for (const struct list *link = tracker->unreported.next; link != &tracker->unreported;
         link = link->next) {
        count++;
    }
    const uint64_t least_ms = tracker->after_election ? TRACKER_ELECTION_MS : TRACKER_SERVER_MS;
    uint64_t due_ms = now_ms + MAX(least_ms, tracker_storm_us(tracker, count) / 1000);
    if (tracker->server_was_silent) {
        due_ms += tracker->n_agents > LARGE_AGENTS ? HEARTBEAT_LATE_LARGE_MS : HEARTBEAT_LATE_MS;
    }
    while (!list_empty(&tracker->unreported)) {
        struct tracked_agent *agent =
            container_of(tracker->unreported.next, struct tracked_agent, unreported_link);
        tracked_set_state(tracker, agent, TRACKED_ORPHANED);
        tracked_await(tracker, agent, due_ms, now_ms + tracker->failure_timeout_ms);
    }
    tracker_expect_handshakes(tracker, count, now_ms);
    tracker->after_election = false;
    tracker->server_was_silent = false;
}

/* ---- deadlines ---- */

bool tracker_confirm(struct tracker *tracker, uint64_t time_ms)
{
    if (tracker_confirmed_ms(tracker) >= time_ms) {
        return true;
    }
    tracker->wanted_ms = MAX(tracker->wanted_ms, time_ms);
    return false;
}

static uint64_t tracker_burst(const struct tracker *tracker)
{
    return MAX(tracker->n_agents / BURST_DIVISOR, (uint32_t)TRACKER_BURST_MIN);
}

static void tracker_refill_throttle(struct tracker *tracker, uint64_t now_ms)
{
    const uint64_t refill = (now_ms - tracker->throttle_ms) * tracker_burst(tracker);
    tracker->throttle_debt -= MIN(tracker->throttle_debt, refill);
    tracker->throttle_ms = now_ms;
    tracker->throttled = tracker->throttled && tracker->throttle_debt > 0;
}

/* Returns false if no further agent may fail now. */
static bool tracker_pass_throttle(struct tracker *tracker)
{
    if (tracker->throttle_debt + REFILL_MS > tracker_burst(tracker) * REFILL_MS) {
        tracker->throttled = true;
        return false;
    }
    tracker->throttle_debt += REFILL_MS;
    return true;
}

/* Fails or removes the agents of @heap that have not returned. Returns the next time to do so. */
static uint64_t tracker_expire(struct tracker *tracker, struct heap *heap, uint64_t now_ms)
{
    for (unsigned i = 0; i < STEP_WORK_MAX; i++) {
        struct heap_node *first = heap->first;
        if (first == NULL) {
            return UINT64_MAX;
        }
        /* Agents that keep losing their connections delay a failure only for a limited time. */
        const uint64_t latest_ms = first->due + tracker_storm_us(tracker, tracker->n_agents) / 1000;
        const uint64_t due_ms = MAX(first->due, MIN(tracker->storm_us / 1000, latest_ms));
        if (now_ms < due_ms) {
            return due_ms;
        }
        struct tracked_agent *agent = container_of(first, struct tracked_agent, deadline);
        if (!tracker_confirm(tracker, due_ms) ||
            (!agent->leaving && !tracker_pass_throttle(tracker))) {
            return now_ms + REVIEW_MS;
        }
        if (agent->leaving) {
            tracked_set_state(tracker, agent, TRACKED_REMOVED);
        } else {
            tracked_fail(tracker, agent, now_ms + agent->reconnect_timeout_ms, now_ms);
        }
    }
    return now_ms;
}

/* Removes the failed agents whose reconnect timeout has passed, and verifies the others. The polls
 * of the ticks are frequent enough for that. */
static uint64_t tracker_expire_failed(struct tracker *tracker, uint64_t now_ms)
{
    const uint64_t confirmed_ms = tracker_confirmed_ms(tracker);
    for (unsigned i = 0; i < STEP_WORK_MAX; i++) {
        struct heap_node *first = tracker->failed.first;
        if (first == NULL || first->due > confirmed_ms) {
            return UINT64_MAX;
        }
        struct tracked_agent *agent = container_of(first, struct tracked_agent, deadline);
        if (agent->remove_ms <= confirmed_ms) {
            agent->unlisted = true;
            tracked_set_state(tracker, agent, TRACKED_REMOVED);
        } else {
            tracked_fail(tracker, agent, agent->remove_ms, now_ms);
        }
    }
    return now_ms;
}

/* Judges the undecided claims again. Returns the next time to do so. */
static uint64_t tracker_review_claims(struct tracker *tracker, uint64_t now_ms)
{
    if (now_ms >= tracker->review_ms) {
        struct list reviewed;
        struct list *link;
        list_init(&reviewed);
        for (unsigned i = 0; i < STEP_WORK_MAX && (link = list_pop(&tracker->undecided)) != NULL;
             i++) {
            list_push(&reviewed, link);
            claim_decide(tracker, container_of(link, struct tracked_connection, link), now_ms);
        }
        list_splice(&tracker->undecided, &reviewed);
        tracker->review_ms = now_ms + REVIEW_MS;
    }
    return list_empty(&tracker->undecided) ? UINT64_MAX : tracker->review_ms;
}

/* Polls all servers for a tick or for a confirmation. Returns the next time to do so. */
static uint64_t tracker_schedule_polls(struct tracker *tracker, uint64_t now_ms)
{
    const bool wanted = tracker->wanted_ms > tracker->polled_ms;
    const uint64_t due_ms =
        wanted ? MIN(tracker->tick_ms, tracker->polled_ms + POLL_GAP_MS) : tracker->tick_ms;
    if (now_ms < due_ms) {
        return due_ms;
    }
    if (now_ms >= tracker->tick_ms) {
        tracker->tick_ms = now_ms + TICK_MS;
        tracker_tick_servers(tracker);
    }
    tracker->polled_ms = now_ms;
    tracker_poll_all(tracker);
    return tracker->tick_ms;
}

uint64_t tracker_step(struct tracker *tracker, uint64_t now_ms)
{
    if (tracker->n_agents == 0 && list_empty(&tracker->undecided)) {
        tracker->after_election = false;
        return UINT64_MAX;
    }
    if (tracker_servers_are_listed(tracker)) {
        tracker_release_unreported(tracker, now_ms);
    }
    tracker_refill_throttle(tracker, now_ms);
    const uint64_t leaving_ms = tracker_expire(tracker, &tracker->leaving, now_ms);
    const uint64_t missing_ms = tracker_expire(tracker, &tracker->missing, now_ms);
    const uint64_t failed_ms = tracker_expire_failed(tracker, now_ms);
    const uint64_t claims_ms = tracker_review_claims(tracker, now_ms);
    const uint64_t polls_ms = tracker_schedule_polls(tracker, now_ms);
    return MIN(MIN(leaving_ms, missing_ms), MIN(failed_ms, MIN(claims_ms, polls_ms)));
}

/* ---- writes ---- */

bool tracker_next_write(struct tracker *tracker, struct tracker_write *out)
{
    struct list *link;
    while ((link = list_pop(&tracker->writes)) != NULL) {
        struct tracked_agent *agent = container_of(link, struct tracked_agent, write_link);
        *out = (struct tracker_write){.agent = agent, .node = agent->name};
        if (agent->state == TRACKED_CONNECTED) {
            out->goal = TRACKER_PASSING;
            out->claim = claim_newest(agent);
        } else if (agent->state == TRACKED_FAILED) {
            out->goal = TRACKER_CRITICAL;
        } else if (agent->state == TRACKED_REMOVED) {
            out->goal = TRACKER_REMOVED;
            out->listed = !agent->unlisted;
        } else {
            continue; /* the node keeps its state during a grace period */
        }
        agent->writing = true;
        agent->changed = false;
        return true;
    }
    return false;
}

static void tracked_announce_registration(struct tracked_agent *agent)
{
    for (struct list *link = agent->connections.next; link != &agent->connections;
         link = link->next) {
        struct tracked_connection *connection = container_of(link, struct tracked_connection, link);
        if (connection->needs_verdict) {
            connection_judge(connection, VERDICT_REGISTERED, 0, "");
        }
    }
}

static void tracked_close_connections(struct tracked_agent *agent, uint8_t reason, const char *why)
{
    struct list *link;
    while ((link = list_pop(&agent->connections)) != NULL) {
        struct tracked_connection *connection = container_of(link, struct tracked_connection, link);
        if (connection->leave == AGENT_LEAVE_NOW) {
            connection_judge(connection, VERDICT_LEFT, 0, "");
        } else {
            connection_judge(connection, VERDICT_REFUSED, reason, why);
        }
    }
}

void tracker_written(struct tracker *tracker,
                     struct tracked_agent *agent,
                     enum tracker_outcome outcome,
                     const char *why)
{
    agent->writing = false;
    if (agent->changed || outcome == TRACKER_RETRY) {
        tracked_queue_write(tracker, agent);
    } else if (agent->state == TRACKED_REMOVED) {
        tracked_close_connections(agent, AGENT_REFUSED_BUSY, "the node has left the cluster");
        tracked_forget(tracker, agent);
    } else if (outcome == TRACKER_WRITTEN) {
        tracked_announce_registration(agent);
    } else {
        tracked_close_connections(agent, AGENT_REFUSED_SAME_NAME, why);
        tracked_forget(tracker, agent);
    }
}

/* ---- the tracker ---- */

int tracker_add_member(struct tracker *tracker,
                       const struct reg_member *member,
                       uint64_t failed_for_ms,
                       uint64_t now_ms)
{
    if (tracked_find_name(tracker, member->name) != NULL) {
        return 0;
    }
    struct tracked_agent *agent = tracked_new(tracker, member->name);
    if (agent == NULL) {
        return tracker->n_agents == TRACKER_AGENTS_MAX ? E_FULL : E_NOMEM;
    }
    const bool id_is_free = tracked_find_id(tracker, member->id) == NULL;
    tracked_describe(tracker, agent, id_is_free ? member->id : slice_of(NULL, 0), member->address,
                     member->settings.reconnect_timeout_ms);
    if (member->status == REG_SERVER_FAILED) {
        const uint64_t left_ms =
            agent->reconnect_timeout_ms - MIN(agent->reconnect_timeout_ms, failed_for_ms);
        tracked_fail(tracker, agent, now_ms + MAX(left_ms, (uint64_t)TRACKER_ELECTION_MS), now_ms);
    }
    return 0;
}

void tracker_set_failure_timeout(struct tracker *tracker, uint32_t timeout_ms)
{
    tracker->failure_timeout_ms = timeout_ms;
}

void tracker_force_leave(struct tracker *tracker, struct slice node, bool prune)
{
    struct tracked_agent *agent = tracked_find_name(tracker, node);
    if (agent != NULL && agent->state != TRACKED_CONNECTED) {
        agent->unlisted = agent->unlisted || prune;
        tracked_leave(tracker, agent);
    }
}

struct tracker_stats tracker_stats(const struct tracker *tracker)
{
    return (struct tracker_stats){.alive = tracker->n_agents - tracker->n_failed,
                                  .failed = tracker->n_failed,
                                  .throttled = tracker->throttled};
}

struct tracker *tracker_new(const struct tracker_options *options)
{
    struct tracker *tracker = calloc(1, sizeof *tracker);
    if (tracker == NULL) {
        return NULL;
    }
    tracker->options = *options;
    tracker->after_election = true;
    list_init(&tracker->undecided);
    list_init(&tracker->unreported);
    list_init(&tracker->writes);
    return tracker;
}

static void tracked_keep_key(void *key)
{
    (void)key; /* `by_name` owns the agent */
}

static void tracked_free_key(void *key)
{
    free(container_of(key, struct tracked_agent, name));
}

void tracker_free(struct tracker *tracker)
{
    if (tracker == NULL) {
        return;
    }
    tracker_free_servers(tracker);
    tdestroy(tracker->by_id, tracked_keep_key);
    tdestroy(tracker->by_name, tracked_free_key);
    free(tracker);
}
