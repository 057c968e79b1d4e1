/* Observes elections, and produces this server's report of each (registry/history/cluster_event.h).
 *
 * The new leader reports at once. It may just have started and know nothing about the outage, so
 * the followers that saw the previous leader report a little later. If no server saw the previous
 * leader, all of them were stopped or stalled, and the leader reports that last. The first election
 * of a cluster and the restart of a sole voter are not reported.
 *
 * An outage can also end without an election, when a stalled leader continues. The same reports
 * then follow. The leader's is committed only if no other server was elected meanwhile.
 *
 * Pure: the caller supplies the time and the cluster view. */
#ifndef RAFT_ELECTION_WATCH_H_
#define RAFT_ELECTION_WATCH_H_

#include "registry/cluster.h"
#include "registry/history/cluster_event.h"

enum {
    ELECTION_FOLLOWER_DELAY_MS = 500,
    ELECTION_UNOBSERVED_DELAY_MS = 3000,
    ELECTION_RETRY_MS = 500,
    ELECTION_STALL_MS = 2000, /* a longer gap between two steps hides the loss of a leader */
    ELECTION_MISSING_MAX = 16,
    ELECTION_NAME_SIZE = 128,
};

/* A period without a leader. */
struct leaderless_period {
    uint64_t start_ms;
    uint64_t end_ms;
    bool start_observed; /* this server was running when the period began */
    bool quorum_lost;
    char previous[ELECTION_NAME_SIZE];
    char missing[ELECTION_MISSING_MAX][ELECTION_NAME_SIZE];
    unsigned n_missing;
};

/* Starts zeroed. All fields are private. */
struct election_watch {
    uint64_t step_ms;   /* time of the previous step */
    uint64_t term;      /* of the latest known leader; 0 before the first */
    bool started_empty; /* the store had no entries at the first step */
    bool has_leader;
    bool leads;
    uint64_t unreliable_until_ms; /* after a stall, the known leader may be long gone */
    char leader[ELECTION_NAME_SIZE];
    struct leaderless_period current;
    struct leaderless_period reported; /* the period that ended last */
    enum reg_quorum_finding finding;   /* for the next report */
    uint64_t report_ms;                /* when that report is due; 0 if there is none */
    uint64_t sent_term;                /* of the report in flight; 0 if there is none */
};

/* Records the state at @now_ms. @term is that of the current leader, or 0 while none is known.
 * @store_is_empty is true until the store has applied its first entry. */
void election_watch_step(struct election_watch *w,
                         const struct reg_cluster_view *view,
                         uint64_t term,
                         bool store_is_empty,
                         uint64_t now_ms);

/* Appends a report to @command if one is due, and returns true. The caller must then call
 * election_watch_done() before it gets another one. */
bool election_watch_report(struct election_watch *w, uint64_t now_ms, struct buf *command);

/* Ends the report in flight. With @retry it is due again shortly. */
void election_watch_done(struct election_watch *w, bool retry, uint64_t now_ms);

#endif
