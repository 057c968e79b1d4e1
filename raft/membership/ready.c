#include "raft/membership/ready.h"

#include <stdio.h>
#include <strings.h>

#include "base/vector.h"

static const struct reg_server *ready_self(const struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n; i++) {
        if (view->servers[i].self) {
            return &view->servers[i];
        }
    }
    return NULL;
}

/* Returns true if @self takes part. */
static bool ready_takes_part(struct reg_cluster_view *view,
                             const struct ready_state *state,
                             const struct reg_server *self)
{
    if (view->leader_id == 0) {
        reg_view_add_problem(view, CONDITION_NO_LEADER, NULL, "No cluster leader");
    } else if (!state->filled) {
        reg_view_add_problem(view, CONDITION_SERVER_JOINING, self,
                             "This server has not caught up with the leader yet");
    } else if (self == NULL || (!self->voter && !(state->non_voter && self->configured))) {
        reg_view_add_problem(view, CONDITION_SERVER_JOINING, self,
                             "This server is not a voter yet");
    } else {
        return true;
    }
    return false;
}

/* The catalog has one node of each name, so the second server of a name soon ends. */
static bool ready_is_twin(struct reg_cluster_view *view, const struct reg_server *self)
{
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (!s->self && s->status == REG_SERVER_ALIVE && strcasecmp(s->name, self->name) == 0) {
            reg_view_add_problem(view, CONDITION_DUPLICATE_NAME, s,
                                 "Another server has the same node name: %s (%s)", s->name,
                                 s->address);
            return true;
        }
    }
    return false;
}

static void ready_add_unhealthy(struct reg_cluster_view *view,
                                const struct reg_server *server,
                                const char *state)
{
    reg_view_add_problem(view, CONDITION_VOTER_UNHEALTHY, server, "Another server %s: %s (%s)",
                         state, reg_server_label(server), server->address);
}

/* Are all voters well? */
static bool ready_all_well(struct reg_cluster_view *view)
{
    bool all_well = true;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (s->self && s->unavailable) {
            all_well = false;
            reg_view_add_problem(view, CONDITION_VOTER_UNHEALTHY, s,
                                 "This server cannot keep up with the leader");
        }
        if (s->voter && !s->self && (s->stopping || !s->healthy || s->unavailable || s->indirect)) {
            all_well = false;
            ready_add_unhealthy(view, s,
                                s->status != REG_SERVER_ALIVE || s->is_rejected ? "is unreachable"
                                : s->stopping                 ? "is shutting down"
                                : s->indirect ? "is reachable only through the leader"
                                              : "is lagging behind the leader");
        }
    }
    return all_well;
}

/* A server is declared failed only after two seconds, but a restart is unsafe from the first sign.
 */
static void ready_judge_contact(struct reg_cluster_view *view)
{
    enum { SILENT_MS = 750 }; /* three status messages */
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        const bool has_failed = s->status == REG_SERVER_FAILED;
        if (s->voter && (has_failed || s->refuses || s->last_contact_ms > SILENT_MS)) {
            ready_add_unhealthy(view, s, "is unreachable");
        } else if (s->has_twin && !s->voter && reg_server_is_expected(view, s)) {
            reg_view_add_problem(view, CONDITION_DUPLICATE_NAME, s,
                                 "A server has the same node name as another one%s: %s (%s)",
                                 has_failed ? ", and has exited" : "", s->name, s->address);
        } else if (has_failed && reg_server_is_expected(view, s)) {
            reg_view_add_problem(view, CONDITION_SERVER_FAILED, s, "A server has failed: %s (%s)",
                                 reg_server_label(s), s->address);
        }
    }
}

/* The leader removes a failed voter, and the remaining voters are then all healthy. The intended
 * size therefore comes from the members that have not left, bootstrap_expect and min_quorum.
 * A restart forgets the failed members, but the other voter still lists them. */
static void ready_judge_size(struct reg_cluster_view *view, unsigned min_quorum)
{
    enum { TOLERANT_MIN = 3 };
    const char *absent = NULL;
    unsigned voters = 0;
    unsigned members = 0;
    unsigned intended = min_quorum;
    bool unmet = false;
    bool declared = min_quorum > 1;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (s->voter ||
            (s->status != REG_SERVER_LEFT && !s->read_replica && !reg_server_replaced(view, s))) {
            voters += s->voter;
            members++;
            intended = MAX(intended, MAX(members, s->expect));
            absent = s->voter ? absent : s->name[0] != '\0' ? s->name : s->address;
            unmet = unmet || (s->voter && s->knows_unmet);
            declared = declared || s->expect > 1;
        }
    }
    if (voters == 2 && intended < TOLERANT_MIN && unmet && !declared) {
        intended = TOLERANT_MIN;
        absent = "see rollcall members on the other server";
    }
    view->missing_voters =
        voters < TOLERANT_MIN && intended >= TOLERANT_MIN ? intended - voters : 0;
    if (view->missing_voters > 0 && voters > 0) {
        reg_view_add_problem(
            view, CONDITION_TOO_FEW_VOTERS, NULL,
            "A restart would lose the quorum: the cluster has %u of %u voters. %s%.127s", voters,
            intended,
            absent != NULL ? "A server is down or not a voter yet: " : "Add a server, or lower ",
            absent != NULL           ? absent
            : intended == min_quorum ? "autopilot.min_quorum"
                                     : "bootstrap_expect");
    }
}

/* Are clients sent to another server? */
static bool ready_others_serve(const struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (!s->self && s->configured && s->status == REG_SERVER_ALIVE && !s->idle &&
            !s->stopping) {
            return true;
        }
    }
    return false;
}

/* Returns true if a reachable server is ready and has a leader. */
static bool ready_leader_is_elsewhere(const struct reg_cluster_view *view)
{
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (!s->self && s->status == REG_SERVER_ALIVE && s->has_leader && !s->unavailable &&
            !s->idle && !s->stopping) {
            return true;
        }
    }
    return false;
}

/* Returns true if enough voters for a quorum are silent, and not known to be down. */
static bool ready_quorum_may_be_elsewhere(const struct reg_cluster_view *view)
{
    unsigned voters = 0;
    unsigned candidates = 0;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        const bool down = s->refuses || s->stopping || s->status == REG_SERVER_LEFT;
        voters += s->voter;
        candidates +=
            s->voter && !s->self && (s->status == REG_SERVER_ALIVE ? s->has_leader : !down);
    }
    return candidates > voters / 2;
}

void ready_set_not_ready(struct reg_cluster_view *view)
{
    (void)snprintf(view->not_ready, REG_WHY, "%.255s", reg_view_unsafe_cause(view)); /* it fits */
}

bool ready_judge(struct reg_cluster_view *view, const struct ready_state *state)
{
    const struct reg_server *self = ready_self(view);
    const bool stopping = self != NULL && self->stopping;
    view->not_ready[0] = '\0';
    view->n_problems = 0;
    const bool part = ready_takes_part(view, state, self);
    /* A duplicate name also prevents the bootstrap, so it is reported without a leader too. */
    const bool is_twin = self != NULL && ready_is_twin(view, self);
    const bool fits = part && !is_twin;
    const bool settled = fits && ready_all_well(view);
    const bool others = ready_others_serve(view);
    const bool outside = view->leader_id != 0 && !part && others;
    const bool serves = settled || (fits && !others) || (state->serves && !outside);
    view->leader_elsewhere = ready_leader_is_elsewhere(view);
    view->quorum_elsewhere = view->leader_elsewhere || ready_quorum_may_be_elsewhere(view);
    if (!serves) {
        ready_set_not_ready(view);
    }
    ready_judge_contact(view);
    ready_judge_size(view, state->min_quorum);
    if (stopping) {
        reg_view_add_problem(view, CONDITION_SERVER_STOPPING, self, "This server is shutting down");
        ready_set_not_ready(view);
    }
    return serves;
}
