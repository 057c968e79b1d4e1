/* The members as each server sees them, by statuses that travel now and then, and what the leader
 * does about them: raft/membership/forming.c decides, one change at a time. */
#include <stdlib.h>
#include <string.h>

#include "tests/sim/sim.h"

enum {
    STATUS_MS = 300,
    ALIVE_MS = 1200, /* heard within this */
    DEAD_MS = 5000,
    STABLE_MS = 600,
    STOPS_MS = 2500, /* for so long the same servers say that they stop */
    TRAILING = 100
};

const struct raft_server *member_of(const struct server *s, raft_id id)
{
    const struct raft_configuration *c = &s->raft.configuration;
    for (unsigned i = 0; i < c->n; i++) {
        if (c->servers[i].id == id) {
            return &c->servers[i];
        }
    }
    return NULL;
}

static void tell(struct server *s)
{
    const struct server_status st = {s->raft.current_term, raft_last_index(&s->raft), s->leaving};
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (i != server_place(s)) {
            char *bytes = must(calloc(1, sizeof st));
            memcpy(bytes, &st, sizeof st);
            (void)net_send(s, i, PACKET_STATUS, bytes, sizeof st);
        }
    }
}

void member_status(struct server *s, unsigned from, const char *p, size_t n)
{
    if (n != sizeof s->status[from]) {
        violated("a status of %zu bytes", n);
    }
    memcpy(&s->status[from], p, n);
    s->heard_ms[from] = server_ms(s);
}

static void look_around(struct server *s, uint64_t now)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        bool alive = s->heard_ms[i] != 0 && now - s->heard_ms[i] < ALIVE_MS;
        if (alive != s->alive[i] || s->since_ms[i] == 0) {
            s->alive[i] = alive;
            s->since_ms[i] = now;
        }
    }
}

static enum steward_role role_of(const struct server *s, raft_id id)
{
    const struct raft_server *m = member_of(s, id);
    if (m == NULL) {
        return STEWARD_ABSENT;
    }
    return m->role == RAFT_VOTER     ? STEWARD_VOTER
           : m->role == RAFT_STANDBY ? STEWARD_STANDBY
                                     : STEWARD_SPARE;
}

/* In every second run most servers say now and then that they stop, in turns, and go on all the
 * same: so votes are taken and given back, whatever else happens. */
static bool says_it_stops(unsigned i, uint64_t now)
{
    return w.seed % 2 == 1 && !((w.forked || w.partial) && w.healing) && (now / STOPS_MS + i) % 5 < 3;
}

static struct steward_step decide(struct server *s, uint64_t now)
{
    const struct steward_rules rules = {.cleanup_dead = true,
                                        .dead_ms = DEAD_MS,
                                        .stabilization_ms = STABLE_MS,
                                        .max_trailing = TRAILING};
    const struct steward_state state = {.self = s->id,
                                        .term = s->raft.current_term,
                                        .last_index = raft_last_index(&s->raft),
                                        .now_ms = now,
                                        .leading_since_ms = s->led_since_ms};
    struct steward_server servers[SERVERS_MAX];
    for (unsigned i = 0; i < w.n_servers; i++) {
        servers[i] = (struct steward_server){.id = i + 1,
                                             .role = role_of(s, i + 1),
                                             .known = s->heard_ms[i] >= s->led_since_ms,
                                             .alive = s->alive[i] || i == server_place(s),
                                             .here = s->alive[i] || i == server_place(s),
                                             .left = s->status[i].leaving,
                                             .stopping = says_it_stops(i, now),
                                             .departs = true,
                                             .stopping_since_ms = now - now % STOPS_MS + i,
                                             .state_since_ms = s->since_ms[i],
                                             .last_index = s->status[i].last_index,
                                             .term = s->status[i].term};
    }
    return steward_next(&rules, &state, servers, w.n_servers);
}

static void on_changed(struct raft_change *req, int status)
{
    struct server *s = req->data;
    s->changing = false;
    w.changes += status == 0 ? 1 : 0;
    trace(s, "the change ends: %d", status);
}

static int change(struct server *s, struct steward_step step)
{
    s->change.data = s;
    switch (step.act) {
        case STEWARD_NOTHING:
            return RAFT_INVALID;
        case STEWARD_ADD:
            return raft_add(&s->raft, &s->change, step.id, w.servers[step.id - 1]->address,
                            on_changed);
        case STEWARD_CATCH_UP:
        case STEWARD_DEMOTE:
            return raft_assign(&s->raft, &s->change, step.id, RAFT_STANDBY, on_changed);
        case STEWARD_PROMOTE:
            return raft_assign(&s->raft, &s->change, step.id, RAFT_VOTER, on_changed);
        case STEWARD_REMOVE:
            return raft_remove(&s->raft, &s->change, step.id, on_changed);
    }
    return RAFT_INVALID;
}

static void on_transferred(struct raft_transfer *req)
{
    struct server *s = req->data;
    s->transferring = false;
}

void member_transfer(struct server *s)
{
    member_transfer_to(s, 0);
}

void member_transfer_to(struct server *s, raft_id id)
{
    if (s->transferring || s->changing || !server_leads(s)) {
        return;
    }
    s->transfer.data = s;
    if (raft_transfer(&s->raft, &s->transfer, id, on_transferred) == 0) {
        trace(s, "hands over to s%llu", s->transfer.id);
        s->transferring = true;
        w.transfers++;
    }
}

static void lead(struct server *s, uint64_t now)
{
    if (s->led_term != s->raft.current_term) {
        s->led_term = s->raft.current_term;
        s->led_since_ms = now;
    }
    if (s->leaving) {
        member_transfer(s);
    }
    if (s->changing || s->transferring || (w.faults & (1u << FAULT_MEMBERS)) == 0) {
        return;
    }
    struct steward_step step = decide(s, now);
    if (step.act == STEWARD_NOTHING) {
        return;
    }
    static const char *const names[] = {"", "adds", "catches up", "promotes", "demotes", "removes"};
    trace(s, "%s s%llu", names[step.act], (raft_id)step.id);
    s->changing = true;
    if (change(s, step) != 0) {
        s->changing = false;
    }
}

void member_tick(struct server *s)
{
    uint64_t now = server_ms(s);
    if (now / STATUS_MS != (now - HEARTBEAT_MS) / STATUS_MS) {
        tell(s);
    }
    look_around(s, now);
    if (server_leads(s)) {
        lead(s, now);
    }
    if (s->in_flight && w.now < s->disk.stalled_until &&
        w.now >= s->disk.stalled_since + MS * 2 * ELECTION_MS) {
        member_transfer(s); /* as members_hand_over() does */
    }
}
