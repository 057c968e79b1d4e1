/* A simulated datacenter: client agents, servers and a leader on one clock.
 *
 * The liveness tracker, the reporters, admission control and the retry policy are the real ones.
 * Connections, elections and the catalog are models. Every message takes one step. */
#ifndef TESTS_UNIT_CLUSTER_SERVER_LIVENESS_WORLD_H_
#define TESTS_UNIT_CLUSTER_SERVER_LIVENESS_WORLD_H_

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "cluster/admission.h"
#include "cluster/client/dial/retry.h"
#include "cluster/server/health_reconciler.h"
#include "cluster/server/membership_reporter.h"

enum {
    STEP_MS = 10,
    WHEEL_SLOTS = 8192, /* of one step each; longer than any delay */
    SERVERS = 5,
    ATTEMPT_MS = 5000, /* for a handshake, and again for the admission */
    ELECTION_MS = 1000,
    SERVER_FAILED_MS = 2000, /* until the leader's view shows a silent server as failed */
    CALL_TIMEOUT_MS = 3000,
    HEARTBEAT_MS = 5000
};

struct timer {
    struct list link;
    void (*fire)(struct timer *timer);
};

enum link_state { LINK_DIALING, LINK_GREETING, LINK_OPEN, LINK_CLOSED }; /* of the agent's end */

/* One TCP connection. It is freed when both ends have closed it. */
struct link {
    struct agent *agent;
    struct server *server;
    enum link_state state;
    bool broken;                          /* packets are lost in at least one direction */
    struct reported_connection *reported; /* the server's end, after the handshake */
    enum member_loss loss;
    struct timer agent_timer;  /* the agent gives up */
    struct timer server_timer; /* the server notices @loss */
    struct list server_link;
    struct list queue_link; /* in the server's `handshakes` or `waiting` */
};

enum health { HEALTH_ABSENT, HEALTH_PASSING, HEALTH_CRITICAL };

struct agent {
    char name[12];
    char id[UUID_LEN + 1];
    uint64_t incarnation; /* 0: the process is not running */
    unsigned blocked;     /* a bit for each server without a path */
    struct link *links[SERVERS];
    struct link *current;
    struct retry retry[SERVERS];
    uint64_t seek_ms; /* when it gives up on a server that is frozen or has no leader */
    struct timer dial_timer;
    enum health health;
};

enum fault {
    FAULT_NONE,
    FAULT_CRASHED,
    FAULT_FROZEN,
    FAULT_STALLED, /* only the agent listener's thread; Raft continues */
    FAULT_CUT_OFF  /* from the other servers, but not from agents */
};

enum call_state { CALL_NONE, CALL_SENT, CALL_ANSWERED, CALL_LOST };

struct server {
    unsigned number;
    enum fault fault;
    uint64_t fault_ms;
    struct reporter *reporter; /* NULL while it is crashed */
    struct admission admission;
    unsigned cpu_us; /* available for handshakes */
    struct list links;
    struct list handshakes;
    struct list waiting; /* for a verdict */
    bool polled;
    struct membership_poll poll;
    enum call_state call;
    uint64_t call_ms;
    struct buf request;
    struct buf verdicts;
    int status;
};

static struct world {
    uint64_t now_ms;
    struct rng rng;
    struct list wheel[WHEEL_SLOTS];
    struct server servers[SERVERS];
    struct agent *agents;
    unsigned n_agents;
    unsigned n_connected;
    struct server *leader; /* NULL during an election */
    uint64_t term;
    uint64_t leaderless_ms;
    struct tracker *tracker;
    uint64_t tracker_ms;
    uint64_t handshakes, wasted_handshakes, criticals, writes;
} world;

static void timer_init(struct timer *timer, void (*fire)(struct timer *timer))
{
    list_init(&timer->link);
    timer->fire = fire;
}

static void timer_set(struct timer *timer, uint64_t delay_ms)
{
    const uint64_t slot = (world.now_ms + MAX(delay_ms, 1) + STEP_MS - 1) / STEP_MS;
    list_remove(&timer->link);
    list_push(&world.wheel[slot % WHEEL_SLOTS], &timer->link);
}

static bool server_runs(const struct server *server)
{
    return server->fault == FAULT_NONE || server->fault == FAULT_CUT_OFF;
}

static bool server_is_in_raft(const struct server *server)
{
    return server->fault == FAULT_NONE || server->fault == FAULT_STALLED;
}

static bool server_has_leader(const struct server *server)
{
    return server->fault == FAULT_NONE && world.leader != NULL;
}

/* ---- connections ---- */

static void link_free_if_closed(struct link *link)
{
    if (link->state == LINK_CLOSED && link->reported == NULL && list_empty(&link->queue_link)) {
        list_remove(&link->server_link);
        list_remove(&link->server_timer.link);
        free(link);
    }
}

static void link_close(struct link *link)
{
    struct agent *agent = link->agent;
    if (agent->current == link) {
        agent->current = NULL;
        world.n_connected--;
    }
    agent->links[link->server->number] = NULL;
    link->state = LINK_CLOSED;
    list_remove(&link->agent_timer.link);
    if (link->reported != NULL && !link->broken) {
        link->loss = MEMBER_CLOSED;
        timer_set(&link->server_timer, STEP_MS);
    }
    link_free_if_closed(link);
}

static void on_agent_gives_up(struct timer *timer)
{
    struct link *link = container_of(timer, struct link, agent_timer);
    struct agent *agent = link->agent;
    struct retry *retry = &agent->retry[link->server->number];
    retry_failed(retry, world.now_ms, world.n_agents, &world.rng);
    retry->due_ms += link->broken ? retry_stagger_ms(world.n_agents) : 0;
    timer_set(&agent->dial_timer, rng_below(&world.rng, RETRY_FIRST_MS));
    link_close(link);
}

static void link_drop_server_end(struct link *link)
{
    link->reported = NULL;
    list_remove(&link->queue_link);
    list_remove(&link->server_timer.link);
    if (link->state != LINK_CLOSED && !link->broken) {
        timer_set(&link->agent_timer, STEP_MS);
    }
    link_free_if_closed(link);
}

static void on_server_notices(struct timer *timer)
{
    struct link *link = container_of(timer, struct link, server_timer);
    if (!server_runs(link->server)) {
        timer_set(timer, 10 * STEP_MS);
        return;
    }
    reporter_disconnect(link->server->reporter, link->reported, link->loss);
    link_drop_server_end(link);
}

/* Each end notices 3 s after its last packet, and packets are at most a second apart. */
static void link_break(struct link *link)
{
    if (link->broken) {
        return;
    }
    link->broken = true;
    link->loss = MEMBER_SILENT;
    timer_set(&link->agent_timer, 2000 + rng_below(&world.rng, 1000));
    if (link->reported != NULL) {
        timer_set(&link->server_timer, 2000 + rng_below(&world.rng, 1000));
    }
}

static struct link *link_new(struct agent *agent, struct server *server)
{
    struct link *link = calloc(1, sizeof *link);
    assert(link != NULL);
    link->agent = agent;
    link->server = server;
    timer_init(&link->agent_timer, on_agent_gives_up);
    timer_init(&link->server_timer, on_server_notices);
    timer_set(&link->agent_timer, ATTEMPT_MS);
    list_init(&link->queue_link);
    list_push(&server->links, &link->server_link);
    agent->links[server->number] = link;
    return link;
}

/* Ends the handshake: the agent abandons its other attempts, and sends HELLO. */
static void link_greet(struct link *link)
{
    struct agent *agent = link->agent;
    const struct member_claim claim = {.incarnation = agent->incarnation,
                                       .node = {.name = slice_str(agent->name),
                                                .id = slice_str(agent->id),
                                                .address = SLICE_LIT("10.0.0.1")}};
    struct buf encoded = BUF_INIT;
    for (unsigned i = 0; i < SERVERS; i++) {
        if (agent->links[i] != NULL && agent->links[i] != link &&
            agent->links[i] != agent->current) {
            link_close(agent->links[i]);
        }
    }
    member_claim_encode(&encoded, &claim);
    link->reported =
        reporter_connect(link->server->reporter, buf_slice(&encoded), link, world.now_ms);
    assert(link->reported != NULL);
    buf_fini(&encoded);
    link->state = LINK_GREETING;
    list_push(&link->server->waiting, &link->queue_link);
    list_remove(&agent->dial_timer.link);
    timer_set(&link->agent_timer, ATTEMPT_MS);
}

static void link_welcome(struct link *link)
{
    struct agent *agent = link->agent;
    list_remove(&link->queue_link);
    if (link->state != LINK_GREETING || link->broken) {
        return;
    }
    if (agent->current != NULL && !server_has_leader(link->server)) {
        retry_rejected(&agent->retry[link->server->number], world.now_ms, &world.rng);
        timer_set(&agent->dial_timer, STEP_MS);
        link_close(link);
        return;
    }
    if (agent->current != NULL) {
        link_close(agent->current);
    }
    link->state = LINK_OPEN;
    list_remove(&link->agent_timer.link);
    for (unsigned i = 0; i < SERVERS; i++) {
        retry_succeeded(&agent->retry[i]);
    }
    agent->current = link;
    world.n_connected++;
    agent->seek_ms = world.now_ms;
    if (!server_has_leader(link->server)) {
        timer_set(&agent->dial_timer, STEP_MS);
    }
}

/* ---- agents ---- */

/* Returns true if the attempt is in progress, and false if it has already failed. */
static bool agent_dial(struct agent *agent, struct server *server)
{
    struct retry *retry = &agent->retry[server->number];
    const bool blocked = (agent->blocked >> server->number & 1) != 0;
    retry_started(retry, world.now_ms);
    if (agent->links[server->number] != NULL) {
        return false;
    }
    if (!blocked && server->fault == FAULT_CRASHED) {
        retry_failed(retry, world.now_ms, world.n_agents, &world.rng);
        return false;
    }
    if (blocked || !server_runs(server)) {
        (void)link_new(agent, server);
        return true;
    }
    const unsigned delay_ms = admission_request(&server->admission, false, world.now_ms);
    if (delay_ms != 0) {
        retry_delayed(retry, world.now_ms, delay_ms, &world.rng);
        return false;
    }
    list_push(&server->handshakes, &link_new(agent, server)->queue_link);
    return true;
}

static void on_dial_due(struct timer *timer)
{
    struct agent *agent = container_of(timer, struct agent, dial_timer);
    if (agent->current != NULL && server_has_leader(agent->current->server)) {
        return;
    }
    if (agent->current != NULL && world.now_ms < agent->seek_ms) {
        timer_set(timer, agent->seek_ms - world.now_ms);
        return;
    }
    uint64_t next_ms;
    size_t choice;
    while ((choice = retry_choose(agent->retry, SERVERS, world.now_ms, &next_ms)) < SERVERS) {
        if (agent_dial(agent, &world.servers[choice])) {
            timer_set(timer, retry_stagger_ms(world.n_agents));
            return;
        }
    }
    timer_set(timer, next_ms - world.now_ms);
}

static void agent_start(struct agent *agent)
{
    agent->incarnation = rng_next(&world.rng) | 1;
    for (unsigned i = 0; i < SERVERS; i++) {
        const char server[] = {'s', (char)('0' + i)};
        agent->retry[i] =
            (struct retry){.rank = retry_rank(slice_of(server, 2), slice_str(agent->id))};
    }
    timer_set(&agent->dial_timer, STEP_MS);
}

static void agent_kill(struct agent *agent)
{
    for (unsigned i = 0; i < SERVERS; i++) {
        if (agent->links[i] != NULL) {
            link_close(agent->links[i]);
        }
    }
    list_remove(&agent->dial_timer.link);
    agent->incarnation = 0;
}

/* Blocks the paths to the servers in the bit set @blocked, and opens the others. */
static void agent_partition(struct agent *agent, unsigned blocked)
{
    agent->blocked = blocked;
    for (unsigned i = 0; i < SERVERS; i++) {
        if ((blocked >> i & 1) != 0 && agent->links[i] != NULL) {
            link_break(agent->links[i]);
        }
    }
}

/* ---- servers ---- */

/* Lets the agents of @server look for another one after @least_ms plus up to @spread_ms. */
static void server_disappoint(struct server *server, uint64_t least_ms, uint64_t spread_ms)
{
    for (struct list *item = server->links.next; item != &server->links; item = item->next) {
        struct link *link = container_of(item, struct link, server_link);
        if (link->state == LINK_OPEN) {
            link->agent->seek_ms = world.now_ms + least_ms + rng_below(&world.rng, spread_ms);
            timer_set(&link->agent->dial_timer, link->agent->seek_ms - world.now_ms);
        }
    }
}

static void server_crash(struct server *server)
{
    struct list *next;
    for (struct list *item = server->links.next; item != &server->links; item = next) {
        next = item->next;
        link_drop_server_end(container_of(item, struct link, server_link));
    }
    reporter_free(server->reporter);
    server->reporter = NULL;
    server->call = CALL_NONE;
    server->polled = false;
}

static void server_set_fault(struct server *server, enum fault fault)
{
    server->fault = fault;
    server->fault_ms = world.now_ms;
    if (fault == FAULT_CRASHED) {
        server_crash(server);
    } else if (fault == FAULT_CUT_OFF) {
        server_disappoint(server, 1500, 1000);
    } else if (fault != FAULT_NONE) {
        server_disappoint(server, 1000, HEARTBEAT_MS);
    } else if (server->reporter == NULL) {
        server->reporter = reporter_new(rng_next(&world.rng));
        server->admission = (struct admission){.cost_us = ADMISSION_CERTIFICATE_US};
    }
}

static void server_shake_hands(struct server *server)
{
    server->cpu_us = list_empty(&server->handshakes) ? 0 : server->cpu_us + STEP_MS * 1000;
    while (server->cpu_us >= ADMISSION_CERTIFICATE_US && !list_empty(&server->handshakes)) {
        struct link *link = container_of(list_pop(&server->handshakes), struct link, queue_link);
        server->cpu_us -= ADMISSION_CERTIFICATE_US;
        admission_dequeue(&server->admission);
        world.handshakes++;
        if (link->state == LINK_DIALING && !link->broken) {
            link_greet(link);
        } else {
            world.wasted_handshakes++;
            link_free_if_closed(link);
        }
    }
}

static void server_end_call(struct server *server)
{
    const struct membership_summary summary = {.verdicts = buf_slice(&server->verdicts)};
    const bool answered = server->call == CALL_ANSWERED && server->status == 0;
    struct member_verdict verdict;
    server->call = CALL_NONE;
    if (!reporter_sent(server->reporter, answered ? &summary : NULL, world.now_ms)) {
        return;
    }
    for (struct rd in = rd_of(summary.verdicts); rd_left(&in) > 0;) {
        const int rc = member_verdict_decode(&in, &verdict);
        assert(rc == 0);
        struct link *link = reporter_on_verdict(server->reporter, &verdict);
        if (link != NULL && verdict.kind == VERDICT_REGISTERED) {
            link_welcome(link);
        } else if (link != NULL) {
            /* Only a connection of a process that has exited may be taken for a clone. */
            assert(verdict.reason == AGENT_REFUSED_BUSY || link->state == LINK_CLOSED);
            reporter_disconnect(server->reporter, link->reported, MEMBER_CLOSED);
            link_drop_server_end(link);
        }
    }
}

static void server_step(struct server *server)
{
    reporter_set_term(server->reporter, server_has_leader(server) ? world.term : 0);
    if (server->polled) {
        reporter_on_poll(server->reporter, &server->poll);
        server->polled = false;
    }
    if (server->call == CALL_ANSWERED ||
        (server->call != CALL_NONE && world.now_ms >= server->call_ms + CALL_TIMEOUT_MS)) {
        server_end_call(server);
    }
    server_shake_hands(server);
    while (!list_empty(&server->waiting) && !reporter_reaches_leader(server->reporter)) {
        link_welcome(container_of(server->waiting.next, struct link, queue_link));
    }
    if (reporter_due_ms(server->reporter) <= world.now_ms) {
        buf_reset(&server->request);
        reporter_encode(server->reporter, world.now_ms, &server->request);
        server->call = CALL_SENT;
        server->call_ms = world.now_ms;
    }
}

/* ---- the leader ---- */

static uint8_t leader_permit_claim(void *arg, const struct member_claim *claim, struct errmsg *why)
{
    (void)arg;
    (void)claim;
    (void)why;
    return 0;
}

static void leader_update_view(void)
{
    struct tracker_server view[SERVERS];
    for (unsigned i = 0; i < SERVERS; i++) {
        const struct server *server = &world.servers[i];
        view[i] = (struct tracker_server){i + 1, TRACKER_SERVER_ALIVE};
        if (server->fault == FAULT_CRASHED) {
            view[i].state = TRACKER_SERVER_STOPPED;
        } else if (!server_is_in_raft(server) &&
                   world.now_ms >= server->fault_ms + SERVER_FAILED_MS) {
            view[i].state = TRACKER_SERVER_SILENT;
        }
    }
    tracker_set_servers(world.tracker, view, SERVERS);
}

static void leader_resign(void)
{
    tracker_free(world.tracker);
    world.tracker = NULL;
    world.leader = NULL;
    world.leaderless_ms = world.now_ms;
    for (unsigned i = 0; i < SERVERS; i++) {
        struct server *server = &world.servers[i];
        server->call = server->call == CALL_SENT ? CALL_LOST : server->call;
    }
}

static void leader_elect(struct server *server)
{
    world.leader = server;
    world.tracker = tracker_new(&(struct tracker_options){.term = ++world.term,
                                                          .reconnect_timeout_ms = UINT32_MAX,
                                                          .check_claim = leader_permit_claim});
    world.tracker_ms = 0;
    leader_update_view();
    for (const struct agent *agent = world.agents; agent < world.agents + world.n_agents; agent++) {
        const struct reg_member member = {
            .name = slice_str(agent->name),
            .id = slice_str(agent->id),
            .address = SLICE_LIT("10.0.0.1"),
            .status = agent->health == HEALTH_PASSING ? REG_SERVER_ALIVE : REG_SERVER_FAILED};
        if (agent->health != HEALTH_ABSENT) {
            const int rc = tracker_add_member(world.tracker, &member, 0, world.now_ms);
            assert(rc == 0);
        }
    }
}

static void world_run_elections(void)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < SERVERS; i++) {
        voters += server_is_in_raft(&world.servers[i]);
    }
    if (voters <= SERVERS / 2 || (world.leader != NULL && !server_is_in_raft(world.leader))) {
        leader_resign();
    }
    if (world.leader == NULL && world.now_ms >= world.leaderless_ms + ELECTION_MS) {
        struct server *candidate = &world.servers[rng_below(&world.rng, SERVERS)];
        if (server_is_in_raft(candidate)) {
            leader_elect(candidate);
        }
    }
}

/* Returns true if a report has arrived. */
static bool leader_receive(struct server *server)
{
    struct membership_message message;
    if (server->call != CALL_SENT || !server_is_in_raft(server)) {
        return false;
    }
    const int rc = membership_message_decode(buf_slice(&server->request), &message);
    assert(rc == 0);
    buf_reset(&server->verdicts);
    server->status = tracker_on_report(world.tracker, server->number + 1, &message.report,
                                       world.now_ms, &server->verdicts);
    server->call = CALL_ANSWERED;
    return true;
}

static struct agent *agent_named(struct slice name)
{
    size_t number = 0;
    for (size_t i = 0; i < name.len; i++) {
        number = 10 * number + (size_t)(name.p[i] - '0');
    }
    return &world.agents[number];
}

/* Commits one log entry. Returns true if further writes are waiting. */
static bool leader_write(void)
{
    struct tracker_write write;
    for (unsigned proposals = 0; proposals < HEALTH_PROPOSALS_MAX;) {
        if (!tracker_next_write(world.tracker, &write)) {
            return false;
        }
        assert(write.goal != TRACKER_REMOVED);
        struct agent *agent = agent_named(write.node);
        const enum health health = write.goal == TRACKER_PASSING ? HEALTH_PASSING : HEALTH_CRITICAL;
        if (health != agent->health) {
            agent->health = health;
            world.criticals += health == HEALTH_CRITICAL;
            world.writes++;
            proposals++;
        }
        tracker_written(world.tracker, write.agent, TRACKER_WRITTEN, "");
    }
    return true;
}

static void leader_step(void)
{
    bool due = world.now_ms >= world.tracker_ms;
    for (unsigned i = 0; i < SERVERS; i++) {
        due = leader_receive(&world.servers[i]) || due;
    }
    if (!due) {
        return;
    }
    leader_update_view();
    world.tracker_ms = tracker_step(world.tracker, world.now_ms);
    if (leader_write()) {
        world.tracker_ms = world.now_ms;
    }
    uint64_t id;
    while ((id = tracker_next_poll(world.tracker)) != 0) {
        struct server *server = &world.servers[id - 1];
        if (server->fault != FAULT_CRASHED && server->fault != FAULT_CUT_OFF) {
            server->polled = true;
            server->poll = (struct membership_poll){world.term, world.now_ms};
        }
    }
}

/* ---- the world ---- */

static void world_step(void)
{
    world.now_ms += STEP_MS;
    struct list *slot = &world.wheel[world.now_ms / STEP_MS % WHEEL_SLOTS];
    struct list *item;
    while ((item = list_pop(slot)) != NULL) {
        struct timer *timer = container_of(item, struct timer, link);
        timer->fire(timer);
    }
    world_run_elections();
    if (world.leader != NULL && world.leader->fault == FAULT_NONE) {
        leader_step();
    }
    for (unsigned i = 0; i < SERVERS; i++) {
        if (server_runs(&world.servers[i])) {
            server_step(&world.servers[i]);
        }
    }
}

static void world_run(uint64_t duration_ms)
{
    for (const uint64_t end_ms = world.now_ms + duration_ms; world.now_ms < end_ms;) {
        world_step();
    }
}

/* Creates a datacenter in which every agent is registered and connected. */
static void world_init(uint64_t seed, unsigned n_agents)
{
    memset(&world, 0, sizeof world);
    world.now_ms = 1000000;
    world.n_agents = n_agents;
    world.agents = calloc(n_agents, sizeof *world.agents);
    assert(world.agents != NULL);
    rng_seed(&world.rng, seed);
    for (unsigned i = 0; i < WHEEL_SLOTS; i++) {
        list_init(&world.wheel[i]);
    }
    for (unsigned i = 0; i < SERVERS; i++) {
        world.servers[i].number = i;
        list_init(&world.servers[i].links);
        list_init(&world.servers[i].handshakes);
        list_init(&world.servers[i].waiting);
        server_set_fault(&world.servers[i], FAULT_NONE);
    }
    leader_elect(&world.servers[0]);
    for (unsigned i = 0; i < n_agents; i++) {
        struct agent *agent = &world.agents[i];
        uint64_t unused_ms;
        (void)snprintf(agent->name, sizeof agent->name, "%u", i);
        (void)snprintf(agent->id, sizeof agent->id, "%08x-0000-0000-0000-000000000000", i);
        timer_init(&agent->dial_timer, on_dial_due);
        agent_start(agent);
        link_greet(
            link_new(agent, &world.servers[retry_choose(agent->retry, SERVERS, 0, &unused_ms)]));
    }
    world_run(ATTEMPT_MS);
    assert(world.n_connected == n_agents);
    world.writes = 0;
}

static void world_fini(void)
{
    for (unsigned i = 0; i < world.n_agents; i++) {
        agent_kill(&world.agents[i]);
    }
    for (unsigned i = 0; i < SERVERS; i++) {
        server_crash(&world.servers[i]);
        buf_fini(&world.servers[i].request);
        buf_fini(&world.servers[i].verdicts);
    }
    tracker_free(world.tracker);
    free(world.agents);
}

#endif
