/* A snapshot is a token, so the state behind it must be here before the library hears of it: an
 * InstallSnapshot is held until a copy of the sender's checkpoint has arrived and is synced. One at
 * a time; a newer message takes the place of an older one. What does not arrive is dropped: the
 * leader tries again. */
#include <stdlib.h>
#include <string.h>

#include "raft/net/wire.h"
#include "tests/sim/sim.h"

struct copy {
    struct event event;
    struct server *to;
    struct server *from;
    unsigned number;
    struct kv state; /* what the sender had when it began */
};

static void deliver(struct server *s)
{
    struct raft_message m = s->held;
    s->held.type = 0;
    s->guard.fetching = false;
    admit_set_base(s, w.servers[m.server_id - 1], m.install_snapshot.last_index,
                   m.install_snapshot.last_term);
    disasters_on_transfer(s);
    low_recv(s, &m);
}

void install_forget(struct server *s)
{
    if (s->held.type != 0) {
        wire_message_free(&s->held);
        s->held.type = 0;
        s->guard.fetching = false;
    }
}

static void on_copied(struct event *e, bool alive)
{
    struct copy *c = container_of(e, struct copy, event);
    struct copy done = *c;
    free(c);
    struct server *s = done.to;
    if (!alive || done.number != s->copying || s->held.type == 0) {
        return;
    }
    unsigned from = (unsigned)done.from->id - 1;
    unsigned to = (unsigned)s->id - 1;
    if (!done.from->up || net_is_cut(from, to) || net_is_cut(to, from) ||
        !admit_packet(s, from, s->reports[from])) {
        install_forget(s);
        return;
    }
    if (done.state.applied < s->held_token) { /* as raft/net/stream_fetch_posix.c */
        if (!w.forked) {
            violated("the snapshot of s%llu is newer than its state", done.from->id);
        }
        install_forget(s); /* the sender has returned from an old disk */
        return;
    }
    trace(s, "fetched the state of %llu", (raft_index)done.state.applied);
    if (done.state.applied > s->disk.fetched.applied) {
        admit_set_base(s, done.from, done.state.applied, done.state.term);
        s->disk.fetched = done.state;
    }
    if (s->disk.live.applied >= s->held_token && s->disk.checkpoint.applied < s->held_token) {
        s->disk.checkpoint = s->disk.live; /* the log that could repeat it is about to go */
    }
    deliver(s);
}

void install_hold(struct server *s, struct raft_message *m)
{
    uint64_t token;
    if (m->install_snapshot.data.len != 8) {
        violated("a token of %zu bytes", m->install_snapshot.data.len);
    }
    memcpy(&token, m->install_snapshot.data.base, 8);
    bool under_way =
        s->held.type != 0 && s->held_token == token && s->held.server_id == m->server_id;
    install_forget(s);
    s->held = *m;
    s->guard.fetching = true;
    s->held_token = token;
    if (token <= s->disk.checkpoint.applied || token <= s->disk.fetched.applied) {
        s->copying++;
        deliver(s);
        return;
    }
    if (under_way) {
        return;
    }
    struct copy *c = must(calloc(1, sizeof *c));
    c->to = s;
    c->from = w.servers[m->server_id - 1];
    c->number = ++s->copying;
    c->state = c->from->disk.checkpoint;
    plan(&c->event, s, between(10 * MS, w.healing ? 200 * MS : 2 * SECOND), on_copied);
}
