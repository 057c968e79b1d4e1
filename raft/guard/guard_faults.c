/* Messages that no server sends which keeps to the rules of Raft. The library takes for granted
 * that there are none. It gives up on some, which ends the process; on others it fails an assertion
 * or, as Debian builds it, goes on with a log that nobody else has. One message of whoever has a
 * server's certificate is enough for that. Honest servers are never refused; the simulation watches
 * over that. */
#include "raft/guard/guard.h"

#include <stddef.h>
#include <stdint.h>

/* No cluster comes to such a number, and one more than the highest would be 0. */
#define NUMBER_MAX ((uint64_t)1 << 62)

/* Who leads has a term, and nobody else leads in it. */
static const char *leader_fault(struct raft *r, raft_term term)
{
    if (term == 0 || term > NUMBER_MAX) {
        return "the leader's term is out of range";
    }
    return term == r->current_term && raft_state(r) == RAFT_LEADER
               ? "a second server claims to be leader in the same term"
               : NULL;
}

/* Would the entry @index of @term take the place of one that is committed? */
static bool rewrites(const struct raft *r, raft_index index, raft_term term)
{
    raft_term ours = index == 0 || index > r->commit_index ? 0 : raft_compat_term(r, index);
    return ours != 0 && ours != term;
}

static const char *entries_fault(struct raft *r, const struct raft_append_entries *ae)
{
    const char *fault = leader_fault(r, ae->term);
    if (fault != NULL || ae->term < r->current_term) {
        return fault; /* the library tells an old leader the newer term, and looks no further */
    }
    if (ae->prev_log_index > NUMBER_MAX || (ae->prev_log_index == 0) != (ae->prev_log_term == 0) ||
        ae->prev_log_term > ae->term) {
        return "the previous log index or term is invalid";
    }
    bool sound = !rewrites(r, ae->prev_log_index, ae->prev_log_term);
    raft_term term = ae->prev_log_term;
    for (unsigned i = 0; sound && i < ae->n_entries; i++) {
        const struct raft_entry *e = &ae->entries[i];
        if (e->term == 0 || e->term < term || e->term > ae->term) {
            return "the terms of the entries are out of order";
        }
        term = e->term;
        sound = !rewrites(r, ae->prev_log_index + 1 + i, term);
    }
    return sound ? NULL : "the entries would overwrite committed entries";
}

static const char *snapshot_fault(struct raft *r, const struct raft_install_snapshot *s)
{
    const char *fault = leader_fault(r, s->term);
    if (fault != NULL || s->term < r->current_term) {
        return fault;
    }
    if (s->last_index == 0 || s->last_index > NUMBER_MAX || s->last_term == 0 ||
        s->last_term > s->term || s->conf_index > s->last_index) {
        return "the index or term of the snapshot is invalid";
    }
    return rewrites(r, s->last_index, s->last_term)
               ? "the snapshot would overwrite committed entries"
               : NULL;
}

const char *guard_fault(struct raft *r, const struct raft_message *m)
{
    switch (m->type) {
        case RAFT_IO_APPEND_ENTRIES:
            return entries_fault(r, &m->append_entries);
        case RAFT_IO_INSTALL_SNAPSHOT:
            return snapshot_fault(r, &m->install_snapshot);
        case RAFT_IO_APPEND_ENTRIES_RESULT:
            return m->append_entries_result.term > NUMBER_MAX ||
                           m->append_entries_result.last_log_index > NUMBER_MAX ||
                           m->append_entries_result.rejected > NUMBER_MAX
                       ? "the term or index of an AppendEntries response is out of range"
                       : NULL;
        case RAFT_IO_REQUEST_VOTE:
            return m->request_vote.term > NUMBER_MAX ? "the candidate's term is out of range"
                                                     : NULL;
        case RAFT_IO_REQUEST_VOTE_RESULT:
            /* A vote is for the term in which it was asked for, or, before an election, the next.
             */
            return m->request_vote_result.term > NUMBER_MAX ||
                           (m->request_vote_result.vote_granted &&
                            m->request_vote_result.term > r->current_term + 1)
                       ? "the term of a vote response is invalid"
                       : NULL;
        case RAFT_IO_TIMEOUT_NOW:
            return m->timeout_now.term > NUMBER_MAX ? "the leader's term is out of range" : NULL;
        default:
            return NULL;
    }
}
