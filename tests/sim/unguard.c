/* Takes single rules of the guard away, to see that the checks of the simulation notice. The guard
 * knows nothing of it: its private state is bent around the calls that go through it, or a call is
 * led past it. */
#include "tests/sim/sim.h"

static struct server *of(struct raft_io *upper)
{
    return container_of(upper, struct server, guard.io);
}

/* S1: as if the barrier of this term had been stored long ago. */
static void skip_barrier(struct server *s)
{
    if (without(RULE_S1) && raft_state(&s->raft) == RAFT_LEADER) {
        s->guard.led_term = s->raft.current_term;
        s->guard.barrier.index = 0;
        s->guard.ready = true;
    }
}

/* S7: the guard knows of no configuration, and the library finds its own way back. */
static void forget_configurations(struct server *s)
{
    if (without(RULE_S7)) {
        guard_confs_fini(&s->guard.confs);
    }
}

static void library_recv(struct raft_io *upper, struct raft_message *m)
{
    struct server *s = of(upper);
    if (s->vote_hidden) {
        s->raft.voted_for = s->true_vote;
        s->vote_hidden = false;
    }
    if (without(RULE_S16) && m->type == RAFT_IO_APPEND_ENTRIES) {
        m->append_entries.leader_commit = s->true_commit;
    }
    if (without(RULE_S7) && m->type == RAFT_IO_APPEND_ENTRIES) {
        s->raft.configuration_uncommitted_index = s->true_uncommitted;
        s->library_recv(upper, m);
        s->guard.truncated = true; /* what it made of it stays */
    } else {
        s->library_recv(upper, m);
    }
    skip_barrier(s);
}

static void library_tick(struct raft_io *upper)
{
    struct server *s = of(upper);
    s->library_tick(upper);
    skip_barrier(s);
}

/* S2, S6, S14: these go out as the library made them. */
static int (*guarded_send)(struct raft_io *io,
                           struct raft_io_send *req,
                           const struct raft_message *m,
                           raft_io_send_cb cb);
static int send(struct raft_io *upper,
                struct raft_io_send *req,
                const struct raft_message *m,
                raft_io_send_cb cb)
{
    struct server *s = of(upper);
    bool pass = (without(RULE_S2) && m->type == RAFT_IO_APPEND_ENTRIES_RESULT) ||
                (without(RULE_S14) && m->type == RAFT_IO_INSTALL_SNAPSHOT);
    return pass ? s->io.send(&s->io, req, m, cb) : guarded_send(upper, req, m, cb);
}

/* S3: failures go up to the library. */
static int set_term(struct raft_io *upper, raft_term term)
{
    struct server *s = of(upper);
    return s->io.set_term(&s->io, term);
}

static int set_vote(struct raft_io *upper, raft_id id)
{
    struct server *s = of(upper);
    return s->io.set_vote(&s->io, id);
}

void unguard(struct server *s)
{
    if (without(RULE_ALL)) {
        return;
    }
    struct guard *g = &s->guard;
    s->library_recv = g->recv;
    s->library_tick = g->tick;
    g->recv = library_recv;
    g->tick = library_tick;
    if (without(RULE_S2) || without(RULE_S14)) {
        guarded_send = g->io.send;
        g->io.send = send;
    }
    if (without(RULE_S3)) {
        g->io.set_term = set_term;
        g->io.set_vote = set_vote;
    }
    skip_barrier(s);
}

/* S4, L2, L3: the guard forgets for the time of a call what it waits for. */
struct bent {
    unsigned appends;
    bool putting;
    bool installing;
    bool fetching;
};

static struct bent bend(struct guard *g)
{
    struct bent b = {0, false, false, false};
    if (without(RULE_S4)) {
        b.appends = g->follower_appends;
        g->follower_appends = 0;
    }
    if (without(RULE_L2)) {
        b.putting = g->putting;
        g->putting = false;
    }
    if (without(RULE_L3)) {
        b.installing = g->installing;
        b.fetching = g->fetching;
        g->installing = false;
        g->fetching = false;
    }
    return b;
}

static void straighten(struct guard *g, struct bent b)
{
    g->follower_appends += b.appends;
    g->putting = g->putting || b.putting;
    g->installing = g->installing || b.installing;
    g->fetching = g->fetching || b.fetching;
}

void low_started(struct server *s)
{
    if (without(RULE_S7)) { /* the library takes the newest configuration for committed */
        struct raft *r = &s->raft;
        RAFT_CONFIGURATION_INDEX(r) = guard_confs_newest(&s->guard.confs);
        r->configuration_uncommitted_index = 0;
        forget_configurations(s);
    }
}

void low_tick(struct server *s)
{
    struct bent b = bend(&s->guard);
    if (without(RULE_L11)) { /* as if an entry had just been committed */
        s->guard.stalled.progress_ms = server_ms(s);
    }
    s->tick(&s->io);
    straighten(&s->guard, b);
}

void low_recv(struct server *s, struct raft_message *m)
{
    struct bent b = bend(&s->guard);
    forget_configurations(s);
    s->true_vote = s->raft.voted_for;
    if (m->type == RAFT_IO_APPEND_ENTRIES) {
        s->true_commit = m->append_entries.leader_commit;
    }
    s->true_uncommitted = s->raft.configuration_uncommitted_index;
    if (without(RULE_S5) && m->type == RAFT_IO_REQUEST_VOTE) {
        s->raft.voted_for = 0; /* until the guard has looked at it */
        s->vote_hidden = true;
    }
    s->recv(&s->io, m);
    if (s->vote_hidden) { /* it was refused for something else */
        s->raft.voted_for = s->true_vote;
        s->vote_hidden = false;
    }
    straighten(&s->guard, b);
}

void low_appended(struct server *s, struct raft_io_append *req, int status)
{
    bool pass = without(RULE_S3) && status != 0;
    s->guard.closing = s->guard.closing || pass;
    req->cb(req, status);
    if (pass) {
        s->guard.closing = false;
        guard_step(&s->guard);
    }
}
