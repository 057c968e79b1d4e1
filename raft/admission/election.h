/* The rules that keep servers with old or empty disks from electing one of themselves while another
 * server has newer data. README.md explains them. Pure. */
#ifndef RAFT_ADMISSION_ELECTION_H_
#define RAFT_ADMISSION_ELECTION_H_

#include "raft/admission/report.h"
#include "raft/log/compat.h"

/* A server is starting for this many election timeouts, or until it hears from a leader. */
enum { ELECTION_STARTING_TIMEOUTS = 6 };

/* What a server knows about the others. */
struct election_view {
    const struct peer_report *own;
    const struct peer_report *const *others; /* their latest reports, even if they are silent now */
    unsigned n;
    bool is_starting;
    bool has_unheard_voter; /* a voter has neither connected nor refused a connection */
};

struct election_candidate {
    struct log_position last; /* the end of its log */
    uint64_t term;            /* the term that it wants to lead; 0 in a pre-vote */
};

enum election_obstacle {
    ELECTION_ALLOWED,
    ELECTION_LACKS_COMMITTED, /* a server has committed entries that the candidate lacks */
    ELECTION_USED_TERM,       /* another server has an entry of that term, or of a later one */
    ELECTION_SHORTER_LOG,     /* another server has a longer log, which may be committed */
    ELECTION_UNHEARD_VOTER
};

struct election_verdict {
    enum election_obstacle obstacle;
    const struct peer_report *newest; /* the server with the most such entries, or NULL */
};

/* Returns the position of the last entry of the server that @report describes. */
struct log_position election_last_entry(const struct peer_report *report);

/* Sets @candidate to the server that @message asks or grants a vote for. @raft receives the
 * message, and @own is its report. Returns false for any other message, including a refused vote.
 */
bool election_candidate_of(const struct raft_message *message,
                           const struct raft *raft,
                           const struct peer_report *own,
                           struct election_candidate *candidate);

/* Decides whether @candidate may become leader. A server applies the verdict both to the votes that
 * it is asked for and to those that it receives. */
struct election_verdict election_judge(const struct election_view *view,
                                       struct election_candidate candidate);

/* Keeps the vote in @message from counting. Returns true if libraft must still receive @message,
 * which is then a request that it refuses. */
bool election_withhold(struct raft_message *message);

#endif
