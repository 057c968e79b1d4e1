/* Tracks the periods without a leader. election_watch.h describes which server reports them. */
#include "raft/election_watch.h"

#include <stdio.h>
#include <string.h>

static const char *election_server_name(const struct reg_server *server)
{
    return server->name[0] != '\0' ? server->name : server->address;
}

static void copy_name(char to[ELECTION_NAME_SIZE], const char *name)
{
    (void)snprintf(to, ELECTION_NAME_SIZE, "%s", name); /* struct reg_server has the same size */
}

static bool election_is_reachable(const struct reg_server *server)
{
    const bool alive = server->status == REG_SERVER_ALIVE || server->status == REG_SERVER_LEAVING;
    return server->self || (alive && !server->refuses);
}

static void add_missing(struct leaderless_period *period, const char *name)
{
    for (unsigned i = 0; i < period->n_missing; i++) {
        if (strcmp(period->missing[i], name) == 0) {
            return;
        }
    }
    if (period->n_missing < ELECTION_MISSING_MAX) {
        copy_name(period->missing[period->n_missing++], name);
    }
}

static unsigned election_count_voters(const struct reg_cluster_view *view, bool only_reachable)
{
    unsigned n = 0;
    for (unsigned i = 0; i < view->n; i++) {
        n +=
            view->servers[i].voter && (!only_reachable || election_is_reachable(&view->servers[i]));
    }
    return n;
}

/* Records the unreachable voters if the others are no quorum. */
static void check_quorum(struct leaderless_period *period, const struct reg_cluster_view *view)
{
    if (election_count_voters(view, true) > election_count_voters(view, false) / 2) {
        return;
    }
    period->quorum_lost = true;
    for (unsigned i = 0; i < view->n; i++) {
        if (view->servers[i].voter && !election_is_reachable(&view->servers[i])) {
            add_missing(period, election_server_name(&view->servers[i]));
        }
    }
}

static const struct reg_server *find_leader(const struct reg_cluster_view *view, uint64_t term)
{
    for (unsigned i = 0; term != 0 && view->term == term && i < view->n; i++) {
        if (view->servers[i].leader) {
            return &view->servers[i];
        }
    }
    return NULL;
}

/* Ends the current period, and schedules its report. */
static void end_period(struct election_watch *w, bool is_ordinary_start, uint64_t now_ms)
{
    /* A leader that fails before the report is committed does not end the outage. */
    const bool continues = w->report_ms != 0 && w->finding == REG_QUORUM_LOST;
    if (!continues) {
        w->reported = w->current;
    }
    w->reported.end_ms = now_ms;
    if (w->reported.start_observed) {
        w->finding = w->reported.quorum_lost ? REG_QUORUM_LOST : REG_QUORUM_KEPT;
        w->report_ms = now_ms + (w->leads ? 0 : ELECTION_FOLLOWER_DELAY_MS);
    } else {
        w->finding = REG_QUORUM_UNKNOWN;
        w->report_ms = w->leads && !is_ordinary_start ? now_ms : 0;
    }
}

void election_watch_step(struct election_watch *w,
                         const struct reg_cluster_view *view,
                         uint64_t term,
                         bool store_is_empty,
                         uint64_t now_ms)
{
    const bool has_gap = now_ms - w->step_ms >= ELECTION_STALL_MS;
    const bool stalled = w->has_leader && has_gap;
    if (w->step_ms == 0) {
        w->current.start_ms = now_ms;
        w->started_empty = store_is_empty;
    } else if (stalled || (has_gap && !w->current.start_observed)) {
        w->current.start_observed = false;
        w->unreliable_until_ms = now_ms + ELECTION_STALL_MS;
    }
    w->step_ms = now_ms;
    const struct reg_server *leader = find_leader(view, term);
    w->has_leader = leader != NULL;
    if (leader == NULL) {
        check_quorum(&w->current, view);
        return;
    }
    w->leads = leader->self;
    copy_name(w->leader, election_server_name(leader));
    const bool is_sole_voter = election_count_voters(view, false) == 1;
    if (term != w->term) {
        const bool is_first = w->started_empty && w->term == 0;
        end_period(w, is_first || is_sole_voter, now_ms);
        /* A stalled server can learn of another leader from heartbeats that are long outdated. */
        w->unreliable_until_ms = w->term != 0 && leader->self ? 0 : w->unreliable_until_ms;
        w->term = term;
    } else if (stalled && w->leads && !is_sole_voter && w->report_ms == 0) {
        end_period(w, false, now_ms);
        w->finding = REG_QUORUM_LEADER_STALLED;
    } else if (w->current.start_observed && w->current.quorum_lost) {
        end_period(w, false, now_ms);
    }
    /* A stalled follower reads old heartbeats, and follows their sender for an election timeout. */
    if (!w->current.start_observed && w->unreliable_until_ms != 0 && !leader->self &&
        !leader->has_leader) {
        w->unreliable_until_ms = now_ms + ELECTION_STALL_MS;
    }
    if (now_ms >= w->unreliable_until_ms) {
        w->current.start_ms = now_ms;
        w->current.start_observed = true;
        w->current.quorum_lost = false;
        w->current.n_missing = 0;
        copy_name(w->current.previous, w->leader);
    }
}

bool election_watch_report(struct election_watch *w, uint64_t now_ms, struct buf *command)
{
    const struct leaderless_period *period = &w->reported;
    if (w->report_ms == 0 || now_ms < w->report_ms || w->sent_term != 0 || !w->has_leader) {
        return false;
    }
    struct buf names = BUF_INIT;
    struct reg_list_builder missing;
    reg_list_begin(&missing, &names);
    /* After a start or a stall, every server is unreachable until it has connected. */
    for (unsigned i = 0; w->finding == REG_QUORUM_LOST && i < period->n_missing; i++) {
        reg_list_add(&missing, slice_str(period->missing[i]));
    }
    const struct reg_election election = {
        .term = w->term,
        .finding = w->finding,
        .duration_ms = period->end_ms - period->start_ms,
        .age_ms = now_ms - period->end_ms,
        .leader = slice_str(w->leader),
        .previous = slice_str(period->previous),
        .missing = reg_list_end(&missing),
    };
    reg_command_election(command, &election);
    command->failed = command->failed || !buf_ok(&names);
    buf_fini(&names);
    w->sent_term = w->term;
    return true;
}

void election_watch_done(struct election_watch *w, bool retry, uint64_t now_ms)
{
    const bool is_current = w->sent_term == w->term;
    w->sent_term = 0;
    if (!is_current) {
        return;
    }
    if (retry) {
        w->report_ms = now_ms + ELECTION_RETRY_MS;
    } else if (w->finding < REG_QUORUM_KEPT) {
        w->finding = REG_QUORUM_LOST_UNOBSERVED;
        w->report_ms = now_ms + ELECTION_UNOBSERVED_DELAY_MS;
    } else {
        w->report_ms = 0;
    }
}
