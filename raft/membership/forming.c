/* forming_decide() and steward_next() look at a table of servers and name the next thing to do.
 * They remember nothing, so a decision that events have overtaken is simply not made again. */
#include "raft/membership/forming.h"

#include <assert.h>
#include <stdlib.h>
#include <strings.h>

#include "base/hash.h"

/* ---- beginning ---- */

static int forming_by_id(const void *a, const void *b)
{
    const uint64_t *x = a;
    const uint64_t *y = b;
    return *x < *y ? -1 : *x > *y;
}

/* Never 0, which means "nothing". Stays equal between versions: servers compare it. */
static uint64_t forming_hash_ids(const uint64_t *ids, unsigned n)
{
    uint64_t hash = HASH64_INIT;
    for (unsigned i = 0; i < n; i++) {
        for (unsigned shift = 0; shift < 64; shift += 8) {
            hash = hash64_step(hash, (unsigned char)(ids[i] >> shift));
        }
    }
    hash = hash64_mix(hash);
    return hash == 0 ? 1 : hash;
}

static const struct forming_server *forming_find(const struct forming_server *servers,
                                                 unsigned n,
                                                 uint64_t id)
{
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].id == id) {
            return &servers[i];
        }
    }
    return NULL;
}

/* A server with a log is of a cluster, even if none of its members is left to say so. To begin
 * another cluster beside it would make two. Dead servers count, since they may come back. */
static bool forming_cluster_exists(const struct forming_server *servers, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].member || !servers[i].pristine) {
            return true;
        }
    }
    return false;
}

/* Returns the bootstrap_expect that all live servers with that setting share. Returns 0 if they
 * differ, or if it is 1, because such a server needs no others. */
static uint32_t forming_shared_expect(const struct forming_server *servers, unsigned n)
{
    uint32_t shared = 0;
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].alive && servers[i].expect != 0) {
            if (shared != 0 && shared != servers[i].expect) {
                return 0;
            }
            shared = servers[i].expect;
        }
    }
    return shared > 1 ? shared : 0;
}

/* Returns whether a live server that ranks before @server has its node name. */
static bool forming_name_is_taken(const struct forming_server *server,
                                  const struct forming_server *servers,
                                  unsigned n)
{
    for (unsigned i = 0; server->name != NULL && i < n; i++) {
        const struct forming_server *other = &servers[i];
        const bool ranks_before =
            other->expect == server->expect ? other->id < server->id : server->expect == 0;
        if (other->alive && ranks_before && other->name != NULL &&
            strcasecmp(other->name, server->name) == 0) {
            return true;
        }
    }
    return false;
}

/* Writes the ids of the possible voters that have the setting @expect, ascending. */
static unsigned forming_candidates(uint64_t *ids,
                                   uint32_t expect,
                                   const struct forming_server *servers,
                                   unsigned n)
{
    unsigned found = 0;
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].alive && !servers[i].non_voter && servers[i].expect == expect &&
            !forming_name_is_taken(&servers[i], servers, n)) {
            ids[found++] = servers[i].id;
        }
    }
    qsort(ids, found, sizeof ids[0], forming_by_id);
    return found;
}

static bool forming_all_agree(const struct forming *forming,
                              uint64_t self,
                              const struct forming_server *servers,
                              unsigned n)
{
    for (unsigned i = 0; i < forming->n; i++) {
        const struct forming_server *server = forming_find(servers, n, forming->members[i]);
        if (forming->members[i] != self && server->proposal != forming->proposal) {
            return false;
        }
    }
    return true;
}

void forming_decide(struct forming *out,
                    uint64_t self,
                    const struct forming_server *servers,
                    unsigned n)
{
    assert(n <= FORMING_SERVERS_MAX);
    *out = (struct forming){0};
    const struct forming_server *me = forming_find(servers, n, self);
    assert(me != NULL);
    const uint32_t shared = forming_shared_expect(servers, n);
    const uint32_t expect = me->expect != 0 ? me->expect : shared;
    if (expect == 0 || expect > FORMING_SERVERS_MAX || forming_cluster_exists(servers, n)) {
        return;
    }
    unsigned found = forming_candidates(out->members, expect, servers, n);
    const uint64_t first = out->members[0];
    if (found < expect && shared != 0) {
        found += forming_candidates(out->members + found, 0, servers, n);
        out->has_joiners = found >= expect;
    }
    if (found < expect) {
        return;
    }
    out->n = expect > 1 ? expect : found;
    qsort(out->members, out->n, sizeof out->members[0], forming_by_id);
    out->proposal = forming_hash_ids(out->members, out->n);
    out->lead = first == self && forming_all_agree(out, self, servers, n);
}

/* ---- later ---- */

bool steward_healthy(const struct steward_rules *rules,
                     const struct steward_state *state,
                     const struct steward_server *server)
{
    if (server->id == state->self) {
        return true;
    }
    return server->alive && !server->left && server->term >= state->term &&
           server->last_index + rules->max_trailing >= state->last_index;
}

struct voters {
    unsigned n;
    unsigned alive;
    unsigned here;
};

static struct voters steward_count_voters(const struct steward_state *state,
                                          const struct steward_server *servers,
                                          unsigned n)
{
    struct voters voters = {0, 0, 0};
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].role == STEWARD_VOTER) {
            voters.n++;
            voters.alive += servers[i].alive || servers[i].id == state->self ? 1 : 0;
            voters.here += servers[i].here || servers[i].id == state->self ? 1 : 0;
        }
    }
    return voters;
}

/* Would the voters that remain without @server have a majority alive? */
static bool steward_can_spare(const struct steward_server *server, struct voters voters)
{
    if (server->role != STEWARD_VOTER) {
        return true;
    }
    unsigned alive = voters.alive - (server->alive ? 1 : 0);
    return 2 * alive > voters.n - 1;
}

bool steward_is_short(const struct steward_rules *rules,
                      const struct steward_server *servers,
                      unsigned n)
{
    unsigned voters = 0;
    unsigned stay = 0;
    unsigned stop = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct steward_server *s = &servers[i];
        bool voter = s->role == STEWARD_VOTER;
        voters += voter ? 1 : 0;
        stop += voter && ((s->stopping && s->departs) || s->left) ? 1 : 0;
        stay += voter && s->alive && !s->stopping && !s->left ? 1 : 0;
    }
    return stay > 0 && 2 * stay <= voters && 2 * stay > voters - stop &&
           2 * stay > rules->min_quorum;
}

/* When all servers are stopped at once, the orders do not come at the same moment: so wait a little
 * before those that seem to stay go on alone. */
static bool steward_all_told(const struct steward_state *state,
                             const struct steward_server *servers,
                             unsigned n)
{
    bool told = true;
    for (unsigned i = 0; i < n; i++) {
        told = told && !(servers[i].stopping &&
                         state->now_ms < servers[i].stopping_since_ms + STEWARD_STOPPING_MS);
    }
    return told;
}

/* Of several servers that stop, the first may go at any moment; the last one waits (retire.c). So
 * the first loses its vote first. */
static bool steward_stops_first(const struct steward_server *server,
                                const struct steward_server *servers,
                                unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const struct steward_server *s = &servers[i];
        if (s->role == STEWARD_VOTER && s->stopping && s->departs &&
            s->stopping_since_ms < server->stopping_since_ms) {
            return false;
        }
    }
    return server->role == STEWARD_VOTER && server->stopping && server->departs;
}

/* For how long this leader has seen @server in its present state. Time before it led does not
 * count. */
static uint64_t steward_watched_ms(const struct steward_state *state,
                                   const struct steward_server *server)
{
    uint64_t since = server->state_since_ms > state->leading_since_ms ? server->state_since_ms
                                                                      : state->leading_since_ms;
    return state->now_ms > since ? state->now_ms - since : 0;
}

/* As Consul's CleanupDeadServers: only while a minority of the voters is dead, and never below
 * min_quorum. */
static bool steward_is_dead_for_good(const struct steward_rules *rules,
                                     const struct steward_state *state,
                                     const struct steward_server *server,
                                     struct voters voters)
{
    bool fewer = server->role == STEWARD_VOTER;
    bool due = rules->cleanup_dead && steward_watched_ms(state, server) >= rules->dead_ms &&
               !(fewer && voters.n <= rules->min_quorum);
    return !server->alive && 2 * (voters.n - voters.alive) < voters.n && (due || server->replaced);
}

/* Is @act the thing to do for @server now? @stops: it is the one that may lose its vote for that.
 */
static bool steward_wants(enum steward_act act,
                          const struct steward_rules *rules,
                          const struct steward_state *state,
                          const struct steward_server *server,
                          struct voters voters,
                          bool stops)
{
    bool stays = server->alive && !server->left && !server->stopping;
    switch (act) {
        case STEWARD_NOTHING:
            return false;
        case STEWARD_REMOVE:
            return server->role != STEWARD_ABSENT && steward_can_spare(server, voters) &&
                   (server->left || steward_is_dead_for_good(rules, state, server, voters));
        case STEWARD_DEMOTE:
            return stops && 2 * (voters.here - (server->here ? 1 : 0)) > voters.n - 1;
        case STEWARD_PROMOTE:
            return server->role == STEWARD_STANDBY && !server->non_voter && stays &&
                   steward_healthy(rules, state, server) &&
                   steward_watched_ms(state, server) >= rules->stabilization_ms;
        case STEWARD_CATCH_UP:
            return server->role == STEWARD_SPARE && stays;
        case STEWARD_ADD:
            /* A crashed server stays alive for some seconds, and only the leader that removed it
             * knows that it is dismissed. */
            return server->role == STEWARD_ABSENT && stays && server->known && server->here &&
                   !server->dismissed;
    }
    return false;
}

/* Servers that are gone are removed first: until then they count in every majority. */
struct steward_step steward_next(const struct steward_rules *rules,
                                 const struct steward_state *state,
                                 const struct steward_server *servers,
                                 unsigned n)
{
    static const enum steward_act order[] = {STEWARD_REMOVE, STEWARD_DEMOTE, STEWARD_PROMOTE,
                                             STEWARD_CATCH_UP, STEWARD_ADD};
    struct voters voters = steward_count_voters(state, servers, n);
    bool is_short = steward_is_short(rules, servers, n) && steward_all_told(state, servers, n);
    for (unsigned a = 0; a < sizeof order / sizeof order[0]; a++) {
        for (unsigned i = 0; i < n; i++) {
            if (servers[i].id != state->self &&
                steward_wants(order[a], rules, state, &servers[i], voters,
                              is_short && steward_stops_first(&servers[i], servers, n))) {
                return (struct steward_step){order[a], servers[i].id};
            }
        }
    }
    return (struct steward_step){STEWARD_NOTHING, 0};
}
