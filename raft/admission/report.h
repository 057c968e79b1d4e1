/* The report in which a server describes its history to the others, and the rules that compare
 * reports. README.md explains the rules. Pure. */
#ifndef RAFT_ADMISSION_REPORT_H_
#define RAFT_ADMISSION_REPORT_H_

#include "raft/admission/lineage.h"
#include "registry/core/store.h"

enum {
    REPORT_MARKS_MAX = 16,
    REPORT_MARGIN_MS = 1000,    /* so that two groups never both appear to have served longer */
    REPORT_STARTING_MS = 60000, /* a group that has served for less is starting */
    /* In election timeouts: */
    REPORT_SERVING_TIMEOUTS = 10, /* a server counts as serving for this long without a leader */
    REPORT_EXIT_TIMEOUTS = 4      /* a server exits when it has been overruled for this long */
};

struct peer_report {
    uint64_t term;          /* the current term */
    uint64_t commit;        /* the highest index that is known to be committed */
    uint64_t serving_ms;    /* for how long its group has had a quorum; 0 if it has none */
    uint64_t ignored_epoch; /* see struct report_verdict */
    bool leads;
    bool is_sole_voter;
    uint8_t required_version; /* the feature version that its data directory requires */
    uint8_t hash_version;
    uint8_t n_marks;
    struct state_mark marks[REPORT_MARKS_MAX]; /* its latest state hashes, oldest first */
    struct lineage lineage;
};

/* Updates the lineage, the term and the commit index. Returns true if the other servers need the
 * new report, which is when a term has started or was committed. */
bool report_update(struct peer_report *report,
                   const struct lineage *base,
                   const struct entrymap *log,
                   uint64_t term,
                   uint64_t commit);

void peer_report_encode(struct buf *out, const struct peer_report *report);
/* Returns 0 or E_PROTO. Bytes after the known fields are ignored. */
int peer_report_decode(struct slice payload, struct peer_report *report);

/* Returns true if the histories differ in a way that Raft cannot repair. This never holds between
 * servers that have kept their disks, whatever the age of the reports. */
bool reports_conflict(const struct peer_report *a, const struct peer_report *b);
/* Returns true if the two servers may exchange Raft messages and calls. */
bool reports_admit(const struct peer_report *a, const struct peer_report *b);

/* Returns true if the history of @leader may stop a server whose group has served for @other_ms. */
bool report_has_precedence(const struct peer_report *leader,
                           const struct peer_report *other,
                           uint64_t other_ms);

struct report_verdict {
    const struct peer_report *winner; /* a leader whose history overrules this server's, or NULL */
    bool abstains;                    /* this server must take no part in elections */
    /* The group has kept its quorum beside a single server with this many recoveries. Such a server
     * does not stop it during a later outage either. The caller stores the value in its report. */
    uint64_t ignored_epoch;
};

/* Compares @own with the reports of the @n servers that are reachable now. */
struct report_verdict reports_judge(const struct peer_report *own,
                                    const struct peer_report *const others[],
                                    unsigned n);

#endif
