/* Serving threads read the status for every request, so it is one atomic word. All else is behind a
 * mutex. */
#include "cluster/client/client_state.h"

#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "base/clock.h"

enum { STATUS_CONNECTED = 1, STATUS_LEADER = 2, STATUS_GENERATION_SHIFT = 2 };

void client_state_init(struct client_state *state)
{
    *state = (struct client_state){.disconnected_since_ms = clock_mono_ms(),
                                   .why = {"the agent has not contacted a server yet"}};
    (void)pthread_mutex_init(&state->lock, NULL); /* these fail only for bad attributes */
    (void)pthread_cond_init(&state->settled_changed, NULL);
    list_init(&state->notices);
}

void client_state_fini(struct client_state *state)
{
    (void)pthread_mutex_destroy(&state->lock); /* no thread is left to use them */
    (void)pthread_cond_destroy(&state->settled_changed);
    vector_fini(&state->servers);
}

void client_state_set(struct client_state *state, bool connected, bool leader, uint64_t generation)
{
    const uint64_t status = generation << STATUS_GENERATION_SHIFT |
                            (uint64_t)(leader ? STATUS_LEADER : 0) |
                            (uint64_t)(connected ? STATUS_CONNECTED : 0);
    const uint64_t before = atomic_load(&state->status);
    if (status == before) {
        return;
    }
    pthread_mutex_lock(&state->lock);
    atomic_store(&state->status, status);
    if ((before & STATUS_CONNECTED) != 0 && !connected) {
        state->disconnected_since_ms = clock_mono_ms();
    }
    for (struct list *link; (link = list_pop(&state->notices)) != NULL;) {
        struct reg_reply *notice = container_of(link, struct reg_reply, link);
        (void)queue_push_reply(notice->to, link); /* a closed queue has no reader */
    }
    pthread_mutex_unlock(&state->lock);
}

void client_state_set_outcome(struct client_state *state, enum join_outcome outcome)
{
    if (outcome == JOIN_ACCEPTED ||
        (outcome != JOIN_UNDECIDED && atomic_load(&state->outcome) != JOIN_REJECTED)) {
        atomic_store(&state->outcome, outcome);
    }
}

void client_state_confirm(struct client_state *state, uint64_t age_ms)
{
    const uint64_t now_ms = clock_mono_ms();
    if (age_ms < now_ms && now_ms - age_ms > atomic_load(&state->current_ms)) {
        atomic_store(&state->current_ms, now_ms - age_ms);
    }
}

void client_state_set_reason(struct client_state *state, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    pthread_mutex_lock(&state->lock);
    (void)vsnprintf(state->why.text, sizeof state->why.text, format, arguments); /* may be cut */
    pthread_mutex_unlock(&state->lock);
    va_end(arguments);
}

void client_state_set_servers(struct client_state *state,
                              const struct server_list *servers,
                              const char *server,
                              uint32_t agents)
{
    pthread_mutex_lock(&state->lock);
    state->servers.len = 0;
    state->info.leader[0] = '\0';
    for (size_t i = 0; i < servers->all.len && state->servers.len < REG_SERVERS_MAX; i++) {
        const struct known_server *known = &servers->all.items[i];
        if (known->name[0] != '\0') {
            (void)vector_push(&state->servers, known); /* else it is not shown */
        }
        if (known->leader && server[0] != '\0') {
            memcpy(state->info.leader, known->address, sizeof known->address);
        }
    }
    (void)snprintf(state->info.server, sizeof state->info.server, "%s", server); /* same size */
    state->info.agents = agents;
    pthread_mutex_unlock(&state->lock);
}

void client_state_settle(struct client_state *state)
{
    pthread_mutex_lock(&state->lock);
    state->settled = true;
    pthread_cond_broadcast(&state->settled_changed);
    pthread_mutex_unlock(&state->lock);
}

void client_state_await_settled(struct client_state *state, unsigned timeout_ms)
{
    const uint64_t until_ms = clock_mono_ms() + timeout_ms;
    const struct timespec until = {.tv_sec = (time_t)(until_ms / 1000),
                                   .tv_nsec = (long)(until_ms % 1000) * 1000000};
    pthread_mutex_lock(&state->lock);
    for (int rc = 0; !state->settled && rc == 0;) {
        rc = pthread_cond_clockwait(&state->settled_changed, &state->lock, CLOCK_MONOTONIC, &until);
    }
    pthread_mutex_unlock(&state->lock);
}

static uint64_t client_state_age_ms(struct client_state *state)
{
    const uint64_t current_ms = atomic_load(&state->current_ms);
    return current_ms == 0 ? REG_AGE_UNKNOWN_MS : clock_mono_ms() - current_ms;
}

struct reg_client_status client_state_status(struct client_state *state)
{
    const uint64_t status = atomic_load(&state->status);
    return (struct reg_client_status){.connected = (status & STATUS_CONNECTED) != 0,
                                      .generation = status >> STATUS_GENERATION_SHIFT,
                                      .age_ms = client_state_age_ms(state)};
}

bool client_state_may_be_rejected(struct client_state *state)
{
    const enum join_outcome outcome = atomic_load(&state->outcome);
    return outcome == JOIN_UNDECIDED || outcome == JOIN_REJECTED;
}

struct reg_freshness client_state_freshness(struct client_state *state)
{
    return (struct reg_freshness){.age_ms = client_state_age_ms(state),
                                  .has_leader = (atomic_load(&state->status) & STATUS_LEADER) != 0};
}

void client_state_explain(struct client_state *state, struct errmsg *out)
{
    pthread_mutex_lock(&state->lock);
    *out = state->why;
    pthread_mutex_unlock(&state->lock);
}

struct client_info client_state_info(struct client_state *state)
{
    pthread_mutex_lock(&state->lock);
    struct client_info info = state->info;
    if ((atomic_load(&state->status) & STATUS_CONNECTED) == 0) {
        info.disconnected_ms = clock_mono_ms() - state->disconnected_since_ms;
    }
    pthread_mutex_unlock(&state->lock);
    return info;
}

bool client_state_notify(struct client_state *state, struct reg_reply *notice, bool enable)
{
    bool waiting = false;
    pthread_mutex_lock(&state->lock);
    for (const struct list *link = state->notices.next; link != &state->notices;
         link = link->next) {
        waiting = waiting || link == &notice->link;
    }
    if (enable && !waiting) {
        list_push(&state->notices, &notice->link);
    } else if (!enable && waiting) {
        list_remove(&notice->link);
    }
    pthread_mutex_unlock(&state->lock);
    return enable || waiting;
}

static void client_state_describe(const struct known_server *known, struct reg_server *out)
{
    struct server_address parsed = {.host = ""};
    (void)server_address_parse(known->address, 0, 0, &parsed); /* checked by server_list_add() */
    *out = (struct reg_server){.port = parsed.port,
                               .status = (enum reg_server_status)known->status,
                               .configured = true,
                               .healthy = known->status == REG_SERVER_ALIVE};
    (void)snprintf(out->node_id, sizeof out->node_id, "%s", known->node_id);
    (void)snprintf(out->name, sizeof out->name, "%.127s", known->name);
    (void)snprintf(out->host, sizeof out->host, "%.63s", parsed.host);
    (void)snprintf(out->address, sizeof out->address, "%s", known->address);
}

static int client_state_by_name(const void *a, const void *b)
{
    return strcmp(((const struct reg_server *)a)->name, ((const struct reg_server *)b)->name);
}

void client_state_view(struct client_state *state, struct reg_cluster_view *out)
{
    *out = (struct reg_cluster_view){.n = 0};
    pthread_mutex_lock(&state->lock);
    const uint64_t status = atomic_load(&state->status);
    for (; out->n < state->servers.len; out->n++) {
        struct reg_server *server = &out->servers[out->n];
        client_state_describe(&state->servers.items[out->n], server);
        server->raft_id = out->n + 1; /* heartbeats have no Raft IDs; this one is for leader_id */
        server->leader = (status & STATUS_LEADER) != 0 && state->servers.items[out->n].leader;
        out->leader_id = server->leader ? server->raft_id : out->leader_id;
    }
    out->healthy = (status & STATUS_CONNECTED) != 0;
    if (!out->healthy) {
        (void)snprintf(out->not_ready, sizeof out->not_ready, "%.255s", state->why.text);
    }
    pthread_mutex_unlock(&state->lock);
    qsort(out->servers, out->n, sizeof out->servers[0], client_state_by_name);
}
