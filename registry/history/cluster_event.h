/* Cluster events: leader changes, losses of quorum and snapshot restores.
 *
 * A server reports each election that it observes (raft/election_watch.h). The state machine turns
 * the reports of one term into one leader event and one event for each outage. Events have an index
 * like any other change and expire with the history, but touch no watch key. Snapshots do not
 * contain them. */
#ifndef REGISTRY_CLUSTER_EVENT_H_
#define REGISTRY_CLUSTER_EVENT_H_

#include "registry/author.h"
#include "registry/model.h"

struct reg;
struct reg_reader;
struct reg_result;

enum {
    REG_CLUSTER_EVENTS_MAX = 1000,   /* the oldest events are deleted first */
    REG_ELECTION_REPORT_MAX = 16384, /* bytes of an encoded report */
};

/* The reporting server's knowledge of the time before an election. The values are in the log. */
enum reg_quorum_finding {
    REG_QUORUM_UNKNOWN,        /* it was not running, so another server's report decides */
    REG_QUORUM_LEADER_STALLED, /* the same, after a stall of a leader that kept its term */
    REG_QUORUM_KEPT,           /* it could reach a quorum throughout */
    REG_QUORUM_LOST,
    REG_QUORUM_LOST_UNOBSERVED, /* no server saw the start, so the duration is an estimate */
};

/* The body of REG_CMD_ELECTION. */
struct reg_election {
    uint64_t term;
    enum reg_quorum_finding finding;
    uint64_t duration_ms;    /* without a leader */
    uint64_t age_ms;         /* since the end of that period */
    struct slice leader;     /* node name */
    struct slice previous;   /* node name of the previous leader; empty if unknown */
    struct reg_list missing; /* names or addresses of the voters that were unreachable */
};

/* The values are stored. Events at one index are ordered by them. */
enum reg_cluster_event_kind { REG_EVENT_QUORUM, REG_EVENT_LEADER, REG_EVENT_RESTORE };

struct reg_cluster_event {
    enum reg_cluster_event_kind kind;
    uint64_t index;
    int64_t ms;                   /* Unix time of the log entry */
    struct reg_election election; /* empty for a restore */
    struct reg_author by;         /* empty except for a restore */
};

/* Appends the command for @election to @b. */
void reg_command_election(struct buf *b, const struct reg_election *election);
/* Decodes the command's @body. Returns 0 or E_CORRUPT. */
int reg_election_decode(struct slice body, struct reg_election *out);

/* Reads the retained events up to the reader's index, newest first. Set *@position to UINT64_MAX
 * before the first call. Returns false at the end. The caller applies ACLs. The slices of @out are
 * valid until reg_read_end(). */
bool reg_cluster_event_next(struct reg_reader *rd,
                            uint64_t *position,
                            struct reg_cluster_event *out);

/* The remaining functions are for the state machine. */

/* Applies a report if it is for the term of its log entry. */
void apply_election(struct reg *r, const struct reg_election *election, struct reg_result *out);
/* Records that the current command completed a restore. @by is its encoded author, or empty. */
void cluster_events_add_restore(struct reg *r, struct slice by);
/* Deletes the events that are older than the history or exceed REG_CLUSTER_EVENTS_MAX. */
void cluster_events_expire(struct reg *r);

#endif
