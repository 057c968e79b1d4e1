/* The invariants (Raft thesis, figure 3.2, and what a client may rely on). Each is checked at the
 * moment when it could break, against what all servers did before:
 *
 *   election safety      one leader a term
 *   log matching         the hash of a log up to an entry is a function of its index and term
 *   leader completeness  whoever begins to lead has what was committed in earlier terms
 *   commitment           the leader's commit index is durable at a majority of its voters
 *   state machine safety one state for each index
 *   log first            no server applies what is not on its own disk
 *   durability           an acknowledged command is in the state of every index behind it
 *   linearizable reads   a read sees what was acknowledged, or read, before it began */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "raft/net/wire.h"
#include "tests/sim/sim.h"

struct committed {
    uint64_t chain; /* 0: nobody committed it yet, as far as was seen */
    raft_term in_term;
};

struct chain {
    raft_index index;
    raft_term term;
    uint64_t chain; /* 0: empty slot */
};

static struct {
    raft_id *leaders; /* by term */
    size_t n_leaders;
    struct committed *committed; /* by index */
    size_t n_committed;
    struct kv *states; /* by index; applied is 0 where nobody was */
    size_t n_states;
    struct chain *chains; /* open addressing, n_chains a power of two */
    size_t n_chains;
    size_t used;
    raft_index last_committed;
    raft_term last_committed_term;
    uint64_t last_acked;
    uint64_t last_read;
} seen;

/* Room for element @i, zeroed. */
static void *grown(void *p, size_t *n, size_t i, size_t size)
{
    if (i < *n) {
        return p;
    }
    size_t to = 2 * i + 64;
    p = must(realloc(p, to * size));
    memset((char *)p + *n * size, 0, (to - *n) * size);
    *n = to;
    return p;
}

void check_init(void)
{
    memset(&seen, 0, sizeof seen);
    seen.n_chains = 1 << 12;
    seen.chains = must(calloc(seen.n_chains, sizeof seen.chains[0]));
    seen.states = grown(NULL, &seen.n_states, 0, sizeof seen.states[0]);
    seen.committed = grown(NULL, &seen.n_committed, 0, sizeof seen.committed[0]);
}

/* ---- log matching ---- */

static struct chain *chain_slot(raft_index index, raft_term term)
{
    uint64_t at = hash64_mix(index * 1000003 + term);
    for (;; at++) {
        struct chain *c = &seen.chains[at & (seen.n_chains - 1)];
        if (c->chain == 0 || (c->index == index && c->term == term)) {
            return c;
        }
    }
}

static void grow_chains(void)
{
    struct chain *old = seen.chains;
    size_t n = seen.n_chains;
    seen.n_chains *= 2;
    seen.chains = must(calloc(seen.n_chains, sizeof seen.chains[0]));
    for (size_t i = 0; i < n; i++) {
        if (old[i].chain != 0) {
            *chain_slot(old[i].index, old[i].term) = old[i];
        }
    }
    free(old);
}

uint64_t check_chain(raft_index index, raft_term term)
{
    const struct chain *c = chain_slot(index, term);
    if (c->chain == 0 && !w.forked) {
        violated("a snapshot ends with entry %llu of term %llu, which never was", index, term);
    }
    return c->chain;
}

static uint64_t mix(uint64_t h, uint64_t v)
{
    return hash64_mix((h ^ v) * UINT64_C(0x9e3779b97f4a7c15) + 1);
}

/* The library pads what it encodes with whatever the memory held. */
static uint64_t hash_configuration(const void *data, size_t len)
{
    struct raft_configuration c;
    if (wire_library_configuration(slice_of(data, len), &c) != 0) {
        violated("a configuration cannot be decoded");
    }
    uint64_t h = HASH64_INIT;
    for (unsigned i = 0; i < c.n; i++) {
        h = mix(mix(h, c.servers[i].id), (uint64_t)c.servers[i].role);
    }
    raft_configuration_close(&c);
    return h;
}

uint64_t check_append(struct server *s,
                      raft_index index,
                      raft_term term,
                      unsigned type,
                      const void *data,
                      size_t len)
{
    uint64_t h = mix(mix(s->known[index - 1].chain, term), type);
    h = mix(h, type == RAFT_CHANGE ? hash_configuration(data, len)
                                   : hash64(HASH64_INIT, slice_of(data, len))) |
        1;
    struct chain *c = chain_slot(index, term);
    if (c->chain == 0) {
        *c = (struct chain){index, term, h};
        if (2 * ++seen.used > seen.n_chains) {
            grow_chains();
        }
    } else if (c->chain != h && !w.forked) {
        violated("log matching: two logs differ up to entry %llu of term %llu", index, term);
    }
    known_set(s, index, term, h);
    (void)must(entrymap_add(&s->entries, term, len) == 0 ? s : NULL);
    entrymap_identify(&s->entries, type, slice_of(data, len));
    return h;
}

/* ---- leaders ---- */

static bool in_log(const struct server *s, raft_index index)
{
    return index >= s->entries.first && index < s->entries.next;
}

static void check_leader(const struct server *s)
{
    raft_term term = s->raft.current_term;
    trace(s, "leads term %llu, last %llu", term, (raft_index)s->entries.next - 1);
    w.elections++;
    seen.leaders = grown(seen.leaders, &seen.n_leaders, term, sizeof seen.leaders[0]);
    if (seen.leaders[term] != 0 && seen.leaders[term] != s->id) {
        violated("election safety: s%llu leads term %llu, and s%llu did", s->id, term,
                 seen.leaders[term]);
    }
    seen.leaders[term] = s->id;
    raft_index i = seen.last_committed;
    while (i > 0 && (seen.committed[i].chain == 0 || seen.committed[i].in_term >= term)) {
        i--;
    }
    if (i >= s->entries.next) {
        violated("leader completeness: the log ends at %llu, and %llu was committed",
                 (raft_index)s->entries.next - 1, i);
    }
    if (i > 0 && in_log(s, i) && s->known[i].chain != seen.committed[i].chain) {
        violated("leader completeness: entry %llu is another one than was committed", i);
    }
}

void check_lacks_committed(struct log_position last)
{
    if (!w.forked && w.without == 0 && last.term >= seen.last_committed_term &&
        (last.term > seen.last_committed_term || last.index >= seen.last_committed)) {
        violated("a vote is withheld from a candidate that has all committed entries");
    }
}

/* ---- commitment ---- */

static void check_majority(const struct server *s, raft_index index)
{
    const struct raft_configuration *c = &s->raft.configuration;
    unsigned voters = 0;
    unsigned have = 0;
    for (unsigned i = 0; i < c->n; i++) {
        if (c->servers[i].role == RAFT_VOTER) {
            voters++;
            const struct server *v = w.servers[c->servers[i].id - 1];
            have += disk_has(&v->disk, index, s->known[index].chain) ? 1 : 0;
        }
    }
    if (2 * have <= voters) {
        violated("commitment: entry %llu is durable at %u of %u voters", index, have, voters);
    }
}

static void check_commit(const struct server *s, raft_index index)
{
    seen.committed = grown(seen.committed, &seen.n_committed, index, sizeof seen.committed[0]);
    struct committed *c = &seen.committed[index];
    if (!in_log(s, index)) {
        return; /* it came with a snapshot */
    }
    if (c->chain == 0) {
        *c = (struct committed){s->known[index].chain, s->raft.current_term};
        seen.last_committed = index > seen.last_committed ? index : seen.last_committed;
        seen.last_committed_term = MAX(seen.last_committed_term, s->known[index].term);
    } else if (c->chain != s->known[index].chain) {
        violated("state machine safety: commits another entry %llu (of term %llu)", index,
                 s->known[index].term);
    }
}

void check_commits(const struct server *s)
{
    for (raft_index i = s->seen_commit + 1; !w.forked && i <= s->raft.commit_index; i++) {
        check_commit(s, i);
    }
}

void check_server(struct server *s)
{
    const struct raft *r = &s->raft;
    if (r->state == RAFT_UNAVAILABLE) {
        violated("the library gave up: %s", r->errmsg);
    }
    if (r->current_term < s->seen_term) {
        violated("the term goes back from %llu to %llu", s->seen_term, r->current_term);
    }
    if (r->current_term != s->disk.term || r->voted_for != s->disk.vote) {
        violated("term %llu and vote s%llu are not what is stored", r->current_term, r->voted_for);
    }
    if (w.forked) { /* disasters.c has the remaining invariants */
        s->seen_commit = r->commit_index;
        return;
    }
    if (r->state == RAFT_LEADER &&
        (s->seen_state != RAFT_LEADER || s->seen_term != r->current_term)) {
        check_leader(s);
    }
    if (r->commit_index > s->seen_commit && r->state == RAFT_LEADER && s->seen_commit > 0) {
        check_majority(s, r->commit_index);
    }
    check_commits(s);
    if (r->commit_index < s->seen_commit || r->last_applied > r->commit_index) {
        violated("commit index %llu, before %llu; applied %llu", r->commit_index, s->seen_commit,
                 r->last_applied);
    }
    if (r->last_applied > r->last_stored && !s->guard.installing) {
        violated("the store is ahead of the log: applied %llu, stored %llu", r->last_applied,
                 r->last_stored);
    }
    s->seen_commit = r->commit_index;
    s->seen_state = r->state;
    s->seen_term = r->current_term;
}

/* ---- what clients see ---- */

void check_state(const struct kv *kv, const char *what)
{
    if (kv->applied == 0 || w.forked) {
        return;
    }
    seen.states = grown(seen.states, &seen.n_states, kv->applied, sizeof seen.states[0]);
    struct kv *known = &seen.states[kv->applied];
    if (known->applied == 0) {
        *known = *kv;
    } else if (memcmp(known, kv, sizeof *kv) != 0) {
        violated("state machine safety: %s another state of %" PRIu64, what, kv->applied);
    }
}

void check_acked(const struct server *s, raft_index index, uint64_t id)
{
    if (!w.forked && (index >= seen.n_states || seen.states[index].last != id)) {
        violated("durability: command %" PRIu64 " is acknowledged, and not what is at %llu", id,
                 index);
    }
    (void)s;
    seen.last_acked = index > seen.last_acked ? index : seen.last_acked;
}

uint64_t check_floor(void)
{
    return seen.last_acked > seen.last_read ? seen.last_acked : seen.last_read;
}

raft_index check_last_acked(void)
{
    return seen.last_acked;
}

void check_read(const struct server *s, uint64_t floor)
{
    if (server_applied(s) < floor && !w.forked) {
        violated("linearizable reads: sees %llu, and %" PRIu64 " was known before",
                 server_applied(s), floor);
    }
    check_state(&s->disk.live, "reads");
    uint64_t applied = s->disk.live.applied;
    seen.last_read = applied > seen.last_read ? applied : seen.last_read;
}

void check_end(const struct server *leader)
{
    if (server_applied(leader) < seen.last_acked) {
        violated("durability: the cluster is at %llu, and %" PRIu64 " was acknowledged",
                 server_applied(leader), seen.last_acked);
    }
}
