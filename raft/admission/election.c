/* Logs are compared as Raft compares them for a vote: by the last term, then by the last index
 * (Raft thesis 3.6.1). */
#include "raft/admission/election.h"

#include <stddef.h>

static bool position_is_after(struct log_position a, struct log_position b)
{
    return a.term != b.term ? a.term > b.term : a.index > b.index;
}

static struct log_position election_last_committed(const struct peer_report *report)
{
    return (struct log_position){report->commit, lineage_term_at(&report->lineage, report->commit)};
}

struct log_position election_last_entry(const struct peer_report *report)
{
    return (struct log_position){report->lineage.last, lineage_last_term(&report->lineage).term};
}

/* Returns the admitted server whose @position_of is furthest after @candidate, or NULL. */
static const struct peer_report *election_find_newest(
    const struct election_view *view,
    struct log_position candidate,
    struct log_position (*position_of)(const struct peer_report *report))
{
    const struct peer_report *newest = NULL;
    struct log_position best = candidate;
    for (unsigned i = 0; i < view->n; i++) {
        const struct log_position position = position_of(view->others[i]);
        if (position_is_after(position, best) && reports_admit(view->own, view->others[i])) {
            newest = view->others[i];
            best = position;
        }
    }
    return newest;
}

bool election_candidate_of(const struct raft_message *message,
                           const struct raft *raft,
                           const struct peer_report *own,
                           struct election_candidate *candidate)
{
    if (message->type == RAFT_IO_REQUEST_VOTE) {
        const struct raft_request_vote *request = &message->request_vote;
        *candidate = (struct election_candidate){{request->last_log_index, request->last_log_term},
                                                 request->pre_vote ? 0 : request->term};
        return true;
    }
    const bool is_election = raft->state == RAFT_CANDIDATE && !raft->candidate_state.in_pre_vote;
    *candidate =
        (struct election_candidate){election_last_entry(own), is_election ? raft->current_term : 0};
    /* A refusal must reach libraft, because it can carry a newer term. */
    return message->type == RAFT_IO_REQUEST_VOTE_RESULT &&
           message->request_vote_result.vote_granted;
}

/* Voters that have lost their votes could give a term a second leader. A pre-vote is not affected,
 * so the candidate reaches a later term with each attempt. It never reaches a later recovery. */
static bool election_term_is_used(const struct election_view *view, uint64_t term)
{
    for (unsigned i = 0; term != 0 && i < view->n; i++) {
        const uint64_t used = election_last_entry(view->others[i]).term;
        if (used >= term && lineage_epoch(used) == lineage_epoch(term) &&
            reports_admit(view->own, view->others[i])) {
            return true;
        }
    }
    return false;
}

struct election_verdict election_judge(const struct election_view *view,
                                       struct election_candidate candidate)
{
    const struct peer_report *newest =
        election_find_newest(view, candidate.last, election_last_committed);
    if (newest != NULL) {
        return (struct election_verdict){ELECTION_LACKS_COMMITTED, newest};
    }
    /* libraft compares only the logs, but a state transfer can put the store ahead of the log. */
    if (position_is_after(election_last_committed(view->own), candidate.last)) {
        return (struct election_verdict){ELECTION_LACKS_COMMITTED, view->own};
    }
    if (election_term_is_used(view, candidate.term)) {
        return (struct election_verdict){ELECTION_USED_TERM, NULL};
    }
    if (!view->is_starting) {
        return (struct election_verdict){ELECTION_ALLOWED, NULL};
    }
    /* After a loss of power, a server no longer knows that its last entries are committed. */
    newest = election_find_newest(view, candidate.last, election_last_entry);
    if (newest != NULL) {
        return (struct election_verdict){ELECTION_SHORTER_LOG, newest};
    }
    return (struct election_verdict){
        view->has_unheard_voter ? ELECTION_UNHEARD_VOTER : ELECTION_ALLOWED, NULL};
}

/* A request is not dropped, because this server must learn its term. Otherwise the candidate could
 * stay a term ahead for ever, and have voted for itself whenever another server needs its vote. */
bool election_withhold(struct raft_message *message)
{
    if (message->type != RAFT_IO_REQUEST_VOTE) {
        return false;
    }
    message->request_vote.last_log_index = 0;
    message->request_vote.last_log_term = 0;
    return true;
}
