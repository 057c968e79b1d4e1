/* How a cluster begins (bootstrap_expect), and which servers it takes in and out later: decisions
 * only. Pure.
 *
 * Beginning. Each server without a log that expects N servers looks at all servers without a log it
 * knows that expect the same number (itself included). If there are at least N, the N smallest ids
 * are its *proposal*, and a hash of them is what it tells the others in its status. When all N
 * members of its proposal tell the same hash, and it is the smallest of them, it leads the forming:
 * it writes the first configuration and hands it to the other members, which write the same bytes.
 * If fewer than N servers have the setting, and no server has another value, the *joiners* (servers
 * without the setting) with the smallest ids complete the proposal. They announce its hash too, so
 * each supports one proposal at a time. The first server with the setting leads.
 * Servers that expect one, and know each other, all begin together: each would be enough, and two
 * that began alone would be two clusters.
 * A server that knows of a cluster that exists already (a server that is a member of one) proposes
 * nothing: it waits to be taken in. So servers that know different parts of the whole wait until
 * they agree, and none begins alone. Of servers that share a node name, only the one with the
 * smallest id is considered, because the catalog has one node for each name.
 *
 * Later. The leader takes in servers that introduce themselves, gives a vote to those that have
 * been healthy long enough, and takes dead ones out, one step at a time (Consul's autopilot).
 *
 * Servers that are stopped in order keep their votes, as they may be restarted. Some cannot know
 * whether they are: they *depart*. They keep their votes, too, while the others have a majority
 * without them. When those that stay would be too few, the ones that stop or have stopped lose
 * their votes at once, while there are enough to agree on that. So a cluster may be scaled from
 * five servers to one without a word to it. If all stop, nobody loses a vote. */
#ifndef RAFT_FORMING_H_
#define RAFT_FORMING_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    FORMING_SERVERS_MAX = 64,
    STEWARD_STOPPING_MS = 1000 /* for servers that are all stopped to say so */
};

/* One server, ourselves included, as forming sees it. */
struct forming_server {
    uint64_t id;
    bool alive;    /* heard lately (always true for ourselves) */
    bool pristine; /* has no log */
    bool member;   /* belongs to a cluster already */
    bool non_voter;
    uint32_t expect;
    uint64_t proposal; /* the hash it told; 0: none */
    const char *name;  /* the node name; NULL if it is unknown */
};

struct forming {
    uint64_t proposal; /* hash to tell; 0: none */
    bool lead;         /* all agree and we are the first of them: begin */
    bool has_joiners;  /* some members lack bootstrap_expect */
    unsigned n;
    uint64_t members[FORMING_SERVERS_MAX]; /* of the proposal, ascending */
};

/* Decide from what is known now. @self is among @servers. */
void forming_decide(struct forming *out,
                    uint64_t self,
                    const struct forming_server *servers,
                    unsigned n);

/* ---- later: what the leader does next ---- */

enum steward_role { STEWARD_ABSENT, STEWARD_SPARE, STEWARD_STANDBY, STEWARD_VOTER };

struct steward_server {
    uint64_t id;
    enum steward_role role; /* in the configuration */
    bool known;             /* it has introduced itself since we began to lead */
    bool alive;
    bool here;                  /* alive, and connected now */
    bool left;                  /* it said that it leaves, or an operator said so */
    bool stopping;              /* it said last that it is about to stop */
    bool departs;               /* ... and that this may be for good */
    uint64_t stopping_since_ms; /* since when */
    bool non_voter;
    bool dismissed;          /* an operator took it out a moment ago */
    bool replaced;           /* another server is alive at its address */
    uint64_t state_since_ms; /* since when it is alive, or is not */
    uint64_t last_index;     /* of its log, as it told */
    uint64_t term;
};

struct steward_rules {
    bool cleanup_dead;
    uint64_t dead_ms;          /* a dead server is taken out after this */
    uint64_t stabilization_ms; /* a server votes after being healthy for this long */
    uint64_t max_trailing;     /* entries behind which it is not healthy */
    unsigned min_quorum;       /* never fewer voters than this by clean-up */
};

enum steward_act {
    STEWARD_NOTHING,
    STEWARD_ADD,
    STEWARD_CATCH_UP,
    STEWARD_PROMOTE,
    STEWARD_DEMOTE,
    STEWARD_REMOVE
};

struct steward_step {
    enum steward_act act;
    uint64_t id;
};

struct steward_state {
    uint64_t self;
    uint64_t term;
    uint64_t last_index;
    uint64_t now_ms;
    uint64_t leading_since_ms;
};

/* The next step; STEWARD_NOTHING when all is as it should be. ADD: it becomes a spare; CATCH_UP: a
 * spare gets the log (non-voter); PROMOTE; DEMOTE: steward_is_short(), and it stops; REMOVE: it
 * left, or it is dead and a minority of the voters is. Promotion waits stabilization_ms; while the
 * cluster is younger than that, by leading_since_ms, too. One that is dead and replaced goes at
 * once, whatever the rules for the dead: its successor cannot come in before. Never removes
 * ourselves, never a voter when a majority of what remains would not be alive. */
struct steward_step steward_next(const struct steward_rules *rules,
                                 const struct steward_state *state,
                                 const struct steward_server *servers,
                                 unsigned n);

/* Must servers that stop lose their votes, lest those that stay have no majority? One that stops
 * waits for that. False if it would not help. */
bool steward_is_short(const struct steward_rules *rules,
                      const struct steward_server *servers,
                      unsigned n);

/* Is this server healthy in the sense of the rules (operator/autopilot/health)? */
bool steward_healthy(const struct steward_rules *rules,
                     const struct steward_state *state,
                     const struct steward_server *server);

#endif
