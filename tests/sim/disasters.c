/* Forced recoveries and disks that return from backups (--disasters).
 *
 * These events lose acknowledged writes, so the invariants of check.c end with the first of them.
 * Three others hold throughout:
 *
 *   no mixed states   all servers apply a command to the same state
 *   data is kept      a state transfer replaces a state only with one of its successors
 *   convergence       after the operator has emptied the refused servers, all hold the same state
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "raft/membership/recover.h"
#include "tests/sim/sim.h"

enum { COMMANDS_MAX = 1 << 16 };

/* The state before each command, by the command's ID. */
static struct {
    uint64_t index; /* of the command; 0 if no server has applied it */
    uint64_t previous_id;
} applied[COMMANDS_MAX];

static struct disk *backups[SERVERS_MAX];
static struct server *former_sole_voter;

void disasters_check_apply(uint64_t previous_id, const struct kv *state)
{
    if (state->last >= COMMANDS_MAX) {
        violated("there are too many commands");
    }
    if (applied[state->last].index != 0 && (applied[state->last].index != state->applied ||
                                            applied[state->last].previous_id != previous_id)) {
        violated("mixed states: entry %" PRIu64 " is applied to another history", state->applied);
    }
    applied[state->last].index = state->applied;
    applied[state->last].previous_id = previous_id;
}

void disasters_check_successor(const struct kv *old, const struct kv *new)
{
    uint64_t id = new->last;
    while (applied[id].index > old->applied) {
        id = applied[id].previous_id;
    }
    if (id != old->last) {
        violated("lost data: the state of %" PRIu64 " is replaced by another history",
                 old->applied);
    }
}

/* ---- The operator's actions ---- */

static void stop(struct server *s)
{
    if (s->up) {
        server_die(s, false);
    }
}

/* Lets @s return in the next 10 s. */
static void lose(struct server *s)
{
    stop(s);
    s->start_at = w.now + below(10 * SECOND);
}

static void recover(struct server *s, const bool survives[SERVERS_MAX])
{
    struct disk *d = &s->disk;
    struct raft_configuration members;
    struct raft_buffer entry;
    w.running = s; /* owns the memory of libraft */
    raft_configuration_init(&members);
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (survives[i]) {
            (void)raft_configuration_add(&members, i + 1, w.servers[i]->address, RAFT_VOTER);
        }
    }
    (void)must(raft_configuration_encode(&members, &entry) == 0 ? s : NULL);
    w.running = NULL;
    d->term =
        recover_term(d->term, d->log.n > 0 ? d->log.entries[d->log.n - 1].term : d->snapshot.term);
    d->vote = 0;
    disk_append_offline(d,
                        &(struct stored){d->term, RAFT_CHANGE, (uint32_t)entry.len, entry.base, 1});
    d->term += RECOVER_TERM_GAP;
    trace(s, "is recovered with term %llu", d->term);
    s->diverged = false;
    s->start_at = w.now;
}

/* `operator recover` refuses a server without a log, or in the middle of a state transfer. */
static bool can_recover(const struct server *s)
{
    const struct disk *d = &s->disk;
    const struct kv *state = newest_state(d);
    const raft_index next = d->log.first + d->log.n;
    return !s->gone && !s->leaving && next > 1 && state->applied < next &&
           (state->applied <= d->snapshot.index ||
            d->log.entries[state->applied - d->log.first].term == state->term);
}

/* Recovers up to @n survivors together. The other servers may keep running. */
static void recover_some(unsigned n, bool loses_others)
{
    bool survives[SERVERS_MAX] = {false};
    while (n-- > 0) {
        struct server *s = w.servers[below(w.n_servers)];
        stop(s);
        survives[server_place(s)] = can_recover(s);
    }
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (survives[i]) {
            recover(w.servers[i], survives);
        } else if (loses_others) {
            lose(w.servers[i]);
        }
    }
}

void disasters_recover_alone(struct server *s)
{
    bool survives[SERVERS_MAX] = {false};
    stop(s);
    survives[server_place(s)] = true;
    if (!can_recover(s)) {
        violated("the server with the longest log cannot be recovered");
    }
    recover(s, survives);
}

static void restore_some(unsigned percent)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (backups[i] != NULL && chance(percent)) {
            lose(s);
            trace(s, "returns from a backup");
            disk_copy(&s->disk, backups[i]);
            s->diverged = false;
        }
    }
}

static void empty(struct server *s)
{
    stop(s);
    trace(s, "is emptied");
    disk_init(&s->disk);
    s->disk.latency = MS;
    s->founder = false;
    s->diverged = false;
}

/* Empties the server that is the only voter in the snapshot of another leader, which keeps that
 * snapshot. The server then receives a configuration in which it needs no votes. */
static void empty_former_sole_voter(void)
{
    struct server *leader = leader_now();
    unsigned n_voters = 0;
    raft_id voter = 0;
    for (unsigned i = 0; leader != NULL && i < leader->disk.snapshot.n; i++) {
        if (leader->disk.snapshot.servers[i].role == RAFT_VOTER) {
            voter = leader->disk.snapshot.servers[i].id;
            n_voters++;
        }
    }
    if (n_voters == 1 && voter != leader->id && former_sole_voter == NULL) {
        w.forked = true;
        former_sole_voter = w.servers[voter - 1];
        empty(former_sole_voter);
        former_sole_voter->start_at = w.now;
        raft_set_snapshot_threshold(&leader->raft, COMMANDS_MAX);
        leader->disk.checkpoint = leader->disk.live;
    }
}

void disasters_on_transfer(struct server *s)
{
    if (s == former_sole_voter && !w.healing) {
        faults_isolate(s, 2 * SECOND);
    }
}

static void on_disaster(struct event *e, bool alive)
{
    (void)alive;
    if (w.healing) {
        free(e);
        return;
    }
    plan(e, NULL, between(200 * MS, 2 * SECOND), on_disaster);
    empty_former_sole_voter();
    if (!one_in(8)) {
        const unsigned i = (unsigned)below(w.n_servers);
        backups[i] = backups[i] != NULL ? backups[i] : must(malloc(sizeof *backups[i]));
        disk_copy(backups[i], &w.servers[i]->disk);
        return;
    }
    w.forked = true;
    if (chance(50)) {
        recover_some(chance(60) ? 1 : 3, chance(75));
    } else {
        restore_some(chance(50) ? 100 : 40);
    }
}

void disasters_start(void)
{
    w.faults |= 1u << FAULT_MEMBERS; /* the leader must add the returning servers */
    plan(must(calloc(1, sizeof(struct event))), NULL, 2 * SECOND, on_disaster);
}

/* ---- The end of a run ---- */

/* Empties the servers that @leader does not admit. Returns false if there are none. */
static bool empty_refused(const struct server *leader)
{
    bool found = false;
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (!s->gone && (s->diverged || !reports_admit(&leader->report, &s->report))) {
            empty(s);
            found = true;
        }
    }
    return found;
}

void disasters_repair(void)
{
    enum { ATTEMPTS_MAX = 50 };
    for (unsigned i = 0; i < w.n_servers; i++) { /* a backup can list servers that have left */
        w.servers[i]->gone = false;
        w.servers[i]->leaving = false;
    }
    for (unsigned i = 0; i < ATTEMPTS_MAX; i++) {
        world_run(12 * SECOND); /* until all lost servers have returned and sent a report */
        const struct server *leader = leader_now();
        if (leader == NULL) {
            recover_some(1, true);
        } else if ((w.without & ~(1U << RULE_ELECTION)) != 0 || !empty_refused(leader)) {
            return;
        }
    }
    violated("liveness: the operator cannot repair the cluster");
}

bool disasters_have_converged(const struct server *leader)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        const struct server *s = w.servers[i];
        if (!s->up || memcmp(&s->disk.live, &leader->disk.live, sizeof s->disk.live) != 0) {
            return false;
        }
    }
    return true;
}
