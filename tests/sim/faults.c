/* What goes wrong, when, and for how long. Each run has some kinds of faults only: with all of them
 * at once few things get far enough to break. Half of the faults meet the leader, where they matter
 * most. */
#include <stdlib.h>

#include "tests/sim/sim.h"

static uint64_t quiet_from;

static struct server *victim(void)
{
    struct server *leader = leader_now();
    return leader != NULL && chance(50) ? leader : w.servers[below(w.n_servers)];
}

/* ---- the network ---- */

static void cut_both(unsigned a, unsigned b)
{
    net_cut(a, b, true);
    net_cut(b, a, true);
}

/* @side[i] says on which side server i is; @bridge is on both. */
static void split(const bool *side, unsigned bridge)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        for (unsigned j = 0; j < i; j++) {
            if (side[i] != side[j] && i != bridge && j != bridge) {
                cut_both(i, j);
            }
        }
    }
}

static void cut(void)
{
    unsigned v = server_place(victim());
    bool side[SERVERS_MAX] = {false};
    switch (below(5)) {
        case 0: /* alone */
            side[v] = true;
            split(side, SERVERS_MAX);
            return;
        case 1: /* deaf, or mute */
        case 2:
            for (unsigned i = 0, out = chance(50); i < w.n_servers; i++) {
                if (i != v) {
                    net_cut(out ? v : i, out ? i : v, true);
                }
            }
            return;
        default: /* halves, sometimes with one that sees both */
            for (unsigned i = 0; i < w.n_servers; i++) {
                side[i] = chance(50);
            }
            split(side, chance(50) ? v : SERVERS_MAX);
            return;
    }
}

static void on_whole(struct event *e, bool alive)
{
    (void)alive;
    free(e);
    for (unsigned i = 0; i < w.n_servers; i++) {
        for (unsigned j = 0; j < w.n_servers; j++) {
            net_cut(i, j, false);
        }
    }
}

void faults_isolate(const struct server *s, uint64_t duration)
{
    bool side[SERVERS_MAX] = {false};
    side[server_place(s)] = true;
    split(side, SERVERS_MAX);
    plan(must(calloc(1, sizeof(struct event))), NULL, duration, on_whole);
}

static void delay_packets(void)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        unsigned to = (unsigned)below(w.n_servers);
        net_latency(i, to, chance(50) ? between(100, 5 * MS) : between(5 * MS, 500 * MS));
    }
}

/* ---- the members ---- */

static unsigned voters(const struct server *s, unsigned *missing)
{
    unsigned n = 0;
    *missing = 0;
    for (unsigned i = 0; i < s->raft.configuration.n; i++) {
        const struct raft_server *m = &s->raft.configuration.servers[i];
        if (m->role == RAFT_VOTER) {
            n++;
            *missing += w.servers[m->id - 1]->gone || w.servers[m->id - 1]->leaving ? 1 : 0;
        }
    }
    return n;
}

/* A disk is lost, or a server wants to leave: only where the others can do without it. */
static void lose_one(void)
{
    struct server *leader = leader_now();
    unsigned missing;
    if (leader == NULL || leader->raft.configuration_uncommitted_index != 0 || leader->changing ||
        voters(leader, &missing) < 3 || missing > 0) {
        return;
    }
    for (unsigned i = 0; i < w.n_servers; i++) { /* nobody is on the way out already */
        if ((w.servers[i]->gone || w.servers[i]->leaving) &&
            member_of(leader, w.servers[i]->id) != NULL) {
            return;
        }
    }
    struct server *s = victim();
    if (s->gone || s->leaving) {
        return;
    }
    if (chance(50)) {
        trace(s, "wants to leave");
        s->leaving = true;
        return;
    }
    if (w.seed % 2 == 1) { /* others may lose their votes just now: member.c */
        return;
    }
    trace(s, "is lost for good");
    if (s->up) {
        server_die(s, true);
    }
    s->gone = true;
}

static void change_members(void)
{
    unsigned there = 0;
    for (unsigned i = 0; i < w.n_servers; i++) {
        there += !w.servers[i]->gone && !w.servers[i]->leaving ? 1 : 0;
    }
    if (w.n_servers < SERVERS_MAX && there < 6 && chance(60)) {
        server_start(server_add(false));
    } else {
        lose_one();
    }
}

/* Who has left stops when the leader counts it no more. */
static void let_go(void)
{
    const struct server *leader = leader_now();
    for (unsigned i = 0; leader != NULL && i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (s->leaving && !s->gone && s != leader && member_of(leader, s->id) == NULL &&
            leader->raft.configuration_uncommitted_index == 0) {
            if (s->up) {
                server_die(s, false);
            }
            s->gone = true;
        }
    }
}

/* ---- one after the other ---- */

static void crash(void)
{
    bool power = fault(FAULT_POWER) && chance(50);
    if (one_in(6)) { /* all of them */
        for (unsigned i = 0; i < w.n_servers; i++) {
            if (w.servers[i]->up) {
                server_die(w.servers[i], power);
            }
        }
        return;
    }
    struct server *s = victim();
    if (s->up) {
        server_die(s, power);
    }
}

static void happen(enum fault f)
{
    struct server *s = victim();
    switch (f) {
        case FAULT_CRASH:
            crash();
            break;
        case FAULT_PAUSE:
            if (w.sessions && s->asleep_until > w.now) {
                break; /* see faults_heal() */
            }
            s->asleep_until = w.now + between(50 * MS, one_in(3) ? 6 * SECOND : SECOND);
            s->paused_until = s->asleep_until;
            trace(s, "sleeps until %.3f", (double)s->asleep_until / 1e6);
            break;
        case FAULT_CUT:
            trace(NULL, "the network is cut");
            cut();
            plan(must(calloc(1, sizeof(struct event))), NULL, between(200 * MS, 5 * SECOND),
                 on_whole);
            break;
        case FAULT_RESET:
            net_reset(server_place(s), (unsigned)below(w.n_servers));
            break;
        case FAULT_LATENCY:
            delay_packets();
            break;
        case FAULT_SLOW_DISK:
            s->disk.slow_until = w.now + between(100 * MS, 5 * SECOND);
            break;
        case FAULT_BAD_DISK:
            s->disk.fail_next_sync = s->up && chance(60);
            s->disk.fail_next_vote = s->up && !s->disk.fail_next_sync;
            break;
        case FAULT_TRANSFER:
            break; /* by on_transfer() */
        case FAULT_MEMBERS:
            change_members();
            break;
        case FAULT_POWER:
        case FAULT_CRASH_IN_IO:
        case FAULTS:
            break; /* ways of other things */
    }
}

static void on_transfer(struct event *e, bool alive)
{
    struct server *s = e->server;
    free(e);
    if (alive) {
        member_transfer(s);
    }
}

static void on_fault(struct event *e, bool alive)
{
    (void)alive;
    if (w.now >= quiet_from) {
        free(e);
        return;
    }
    plan(e, NULL, between(10 * MS, 900 * MS), on_fault);
    enum fault f = (enum fault)below(FAULTS);
    struct server *leader = leader_now();
    if (!fault(f)) {
        return;
    }
    if (f == FAULT_TRANSFER && leader != NULL) {
        plan(must(calloc(1, sizeof(struct event))), leader, 0, on_transfer);
        return;
    }
    happen(f);
}

/* What ends is started again. */
static void on_supervise(struct event *e, bool alive)
{
    (void)alive;
    plan(e, NULL, 20 * MS, on_supervise);
    let_go();
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (!s->up && !s->gone && !s->diverged && s->start_at <= w.now) {
            server_start(s);
        }
    }
}

void faults_start(uint64_t until)
{
    quiet_from = until;
    plan(must(calloc(1, sizeof(struct event))), NULL, SECOND, on_fault);
    plan(must(calloc(1, sizeof(struct event))), NULL, 0, on_supervise);
}

void faults_heal(void)
{
    trace(NULL, "everything heals");
    w.healing = true;
    net_heal();
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        s->disk.slow_until = 0;
        s->disk.stalled_until = 0;
        s->disk.stalls_at_change_until = 0;
        s->disk.latency = 2 * MS;
        s->disk.fail_next_sync = false;
        s->disk.fail_next_vote = false;
        /* Events that were postponed stay postponed. If a stall ended early, they would arrive
         * late at a running server, and sessions.c assumes a network without such delays. */
        if (!w.sessions && s->asleep_until > w.now) {
            s->asleep_until = w.now;
        }
        s->start_at = w.now;
    }
}
