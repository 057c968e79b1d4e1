/* Progress while faults remain (--partial).
 *
 * Healing everything hides a livelock, in which a faulty server keeps the others from working. This
 * mode heals only one quorum. The other servers get faults that last for a whole phase, and the
 * quorum must apply a new command in each window of that phase. */
#include <stdlib.h>

#include "tests/sim/sim.h"

enum { PHASES = 2, WINDOWS = 2 };
#define WINDOW (15 * SECOND)

/* A server outside the quorum has some of these. */
enum lasting_fault {
    LASTING_DOWN,
    LASTING_CRASHES,
    LASTING_PAUSES,
    LASTING_CUT_LINKS, /* some links, in one or both directions */
    LASTING_FLAPPING_LINKS,
    LASTING_SLOW_LINKS,
    LASTING_SLOW_DISK,
    LASTING_STALLED_DISK,
    LASTING_STALL_AS_LEADER, /* it is given the leadership, and its disk stalls at a barrier or
                                change */
    LASTING_FAULTS
};

static const char *const fault_names[LASTING_FAULTS] = {"is down",
                                                        "crashes",
                                                        "pauses",
                                                        "has cut links",
                                                        "has flapping links",
                                                        "has slow links",
                                                        "has a slow disk",
                                                        "has a stalled disk",
                                                        "stalls as leader"};

static bool is_faulty[SERVERS_MAX];
static bool is_healthy_voter[SERVERS_MAX];
static uint64_t phase_end;

struct recurring {
    struct event event;
    struct server *server;
    enum lasting_fault fault;
    uint64_t period;
    uint64_t until;
};

static void cut_some_links(unsigned server, unsigned percent)
{
    const bool is_symmetric = chance(50);
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (i != server) {
            const bool is_cut = chance(percent);
            net_cut(server, i, is_cut);
            net_cut(i, server, is_symmetric ? is_cut : chance(percent));
        }
    }
}

static void on_recurring(struct event *e, bool alive)
{
    (void)alive;
    struct recurring *r = container_of(e, struct recurring, event);
    struct server *s = r->server;
    if (w.now >= r->until) {
        free(r);
        return;
    }
    plan(e, NULL, between(r->period / 2, r->period), on_recurring);
    if (r->fault == LASTING_FLAPPING_LINKS) {
        cut_some_links(server_place(s), 50);
    } else if (r->fault == LASTING_PAUSES) {
        s->asleep_until = MAX(s->asleep_until, w.now + below(r->period / 2));
    } else if (s->up) {
        server_die(s, chance(50));
        s->start_at = w.now + below(r->period / 2);
    }
}

struct handover {
    struct event event;
    raft_id to;
};

static void on_handover(struct event *e, bool alive)
{
    struct handover *handover = container_of(e, struct handover, event);
    struct server *leader = e->server;
    const raft_id to = handover->to;
    free(handover);
    if (alive) {
        member_transfer_to(leader, to);
    }
}

static void hand_over_to(const struct server *s)
{
    struct server *leader = leader_now();
    if (leader != NULL && leader != s) {
        struct handover *handover = must(calloc(1, sizeof *handover));
        handover->to = s->id;
        plan(&handover->event, leader, 0, on_handover);
    }
}

static void start_fault(struct server *s, enum lasting_fault fault)
{
    trace(s, "%s for this phase", fault_names[fault]);
    switch (fault) {
        case LASTING_DOWN:
            if (s->up) {
                server_die(s, false);
            }
            s->start_at = phase_end;
            break;
        case LASTING_CRASHES:
        case LASTING_PAUSES:
        case LASTING_FLAPPING_LINKS: {
            struct recurring *r = must(calloc(1, sizeof *r));
            *r = (struct recurring){.server = s,
                                    .fault = fault,
                                    .period = between(200 * MS, 4 * SECOND),
                                    .until = phase_end};
            plan(&r->event, NULL, 0, on_recurring);
            break;
        }
        case LASTING_CUT_LINKS:
            cut_some_links(server_place(s), (unsigned)between(20, 80));
            break;
        case LASTING_SLOW_LINKS:
            for (unsigned i = 0; i < w.n_servers; i++) {
                net_latency(server_place(s), i, between(MS, SECOND));
                net_latency(i, server_place(s), between(MS, SECOND));
            }
            break;
        case LASTING_SLOW_DISK:
            s->disk.slow_until = phase_end;
            break;
        case LASTING_STALLED_DISK:
            s->disk.stalled_since = w.now;
            s->disk.stalled_until = phase_end;
            break;
        case LASTING_STALL_AS_LEADER:
            s->disk.stalls_at_change_until = phase_end;
            hand_over_to(s);
            break;
        case LASTING_FAULTS:
            break;
    }
}

/* Selects a minority of the voters of @leader, or of the founders if it is NULL. The leader is
 * often in it, because its faults matter most. */
static void choose_faulty(const struct server *leader)
{
    unsigned voters[SERVERS_MAX];
    unsigned n = 0;
    for (unsigned i = 0; i < w.n_servers; i++) {
        const struct raft_server *member = leader == NULL ? NULL : member_of(leader, i + 1);
        is_faulty[i] = false;
        is_healthy_voter[i] = leader == NULL || (member != NULL && member->role == RAFT_VOTER);
        if (is_healthy_voter[i]) {
            voters[n++] = i;
        }
    }
    unsigned missing = (n - 1) / 2;
    for (unsigned i = 0; i < n && missing > 0; i++) {
        const struct server *s = w.servers[voters[i]];
        if (s->up && s->raft.state == RAFT_LEADER && chance(70)) {
            is_faulty[voters[i]] = true;
            missing--;
        }
    }
    while (missing > 0) {
        const unsigned i = voters[below(n)];
        missing -= is_faulty[i] ? 0 : 1;
        is_faulty[i] = true;
    }
    for (unsigned i = 0; i < n; i++) {
        is_healthy_voter[voters[i]] = !is_faulty[voters[i]];
    }
}

/* A faulty leader can remove a healthy server that it does not reach. */
static bool has_healthy_quorum(const struct server *s)
{
    const struct raft_configuration *members = &s->raft.configuration;
    int balance = 0;
    for (unsigned i = 0; i < members->n; i++) {
        if (members->servers[i].role == RAFT_VOTER) {
            balance += is_faulty[members->servers[i].id - 1] ? -1 : 1;
        }
    }
    return balance > 0;
}

static void require_progress(void)
{
    uint64_t applied = 0;
    for (unsigned i = 0; i < w.n_servers; i++) {
        applied = MAX(applied, w.servers[i]->disk.live.applied);
    }
    world_run(WINDOW);
    for (unsigned i = 0; i < w.n_servers; i++) {
        const struct server *s = w.servers[i];
        if (is_healthy_voter[i] && s->up &&
            (s->disk.live.applied > applied || !has_healthy_quorum(s))) {
            return;
        }
    }
    servers_show();
    violated("liveness: a healthy quorum commits nothing while faults remain");
}

void partial_finish(void)
{
    /* With changes of the members, a quorum is known only once the configuration is stable. */
    const bool has_changes = (w.faults & (1U << FAULT_MEMBERS)) != 0;
    for (unsigned phase = 0; phase < PHASES; phase++) {
        faults_heal();
        if (has_changes) {
            world_run(20 * SECOND);
        }
        if (has_changes && leader_now() == NULL) {
            violated("liveness: nobody leads");
        }
        choose_faulty(has_changes ? leader_now() : NULL);
        phase_end = w.now + WINDOWS * WINDOW;
        for (unsigned i = 0; i < w.n_servers; i++) {
            for (unsigned n = is_faulty[i] ? (unsigned)between(1, 3) : 0; n > 0; n--) {
                start_fault(w.servers[i], (enum lasting_fault)below(LASTING_FAULTS));
            }
        }
        for (unsigned window = 0; window < WINDOWS; window++) {
            require_progress();
        }
    }
}
