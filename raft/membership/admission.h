/* Keeps servers with different histories apart, and stops this server if it has diverged. For raft/
 * only. The functions run on the core thread, or before it starts.
 *
 * Invariant: a server's current report precedes its Raft messages and calls on each connection. */
#ifndef RAFT_MEMBERSHIP_ADMISSION_H_
#define RAFT_MEMBERSHIP_ADMISSION_H_

#include "raft/admission/report.h"
#include "raft/membership/diverged_servers.h"
#include "raft/net/peers_uv.h"
#include "registry/cluster.h"

struct repl;

struct admission_peer {
    uint64_t raft_id; /* 0: this slot is free */
    struct peer_report *report;
    uint64_t serving_at_ms; /* the time that report->serving_ms refers to */
};

struct admission {
    struct repl_transport transport; /* updates the report, then sends through the peers */
    struct peer_report own;
    struct lineage base;        /* covers the entries that are not in the log */
    struct entrymap_term saved; /* the last term in the file */
    bool is_outdated;           /* the other servers have not been sent @own */
    struct admission_peer peers[PEERS_MAX];
    struct diverged_servers diverged;
    uint64_t step_ms;            /* the time of the next comparison */
    uint64_t resend_ms;          /* the next report for a server with a different history */
    uint64_t serving_at_ms;      /* the time that own.serving_ms refers to */
    uint64_t quorum_ms;          /* the last contact with a leader; 0: none since the start */
    uint64_t overruled_since_ms; /* 0: not overruled. An overruled server serves no requests */
    uint64_t running_ms;         /* for how long Raft has run, without stalls */
    uint64_t vote_log_ms;        /* the next time at which a withheld vote is logged */
    uint64_t disputed_index;     /* of a state hash that differs from another server's, or 0 */
    uint64_t dispute_id;         /* a server that serves different data, or 0 */
    bool has_conflict;           /* a reachable server has a different history */
    bool has_state_dispute;      /* a reachable server has a different state hash */
    bool is_copy;                /* its files were copied, and it has not caught up since */
    bool abstains;
    unsigned metric;
};

/* ---- admission.c ---- */

/* Loads the lineage, after the log and the store are open. */
void admission_init(struct repl *repl);
void admission_fini(struct repl *repl);
/* Sends the report if it has changed, and compares it with the others once a beat. */
void admission_step(struct repl *repl);

/* These implement peers_events.put_report and report. @arg is the struct repl. */
void admission_put_report(void *arg, struct buf *out);
int admission_on_report(void *arg, uint64_t from, struct slice payload);
/* Returns the latest report of @peer, which may be NULL. Returns NULL if there is none. */
const struct peer_report *admission_report(const struct repl *repl, const struct peer *peer);
/* Returns true if this server must not work with the server @id. */
bool admission_excludes(const struct repl *repl, uint64_t id);
/* Returns true if libraft may receive @message. It can change a request for a vote. */
bool admission_accepts(struct repl *repl, struct raft_message *message);

/* Stores the lineage up to the last applied entry, before a snapshot trims the log. */
void admission_on_snapshot(void *arg);
/* Stores the lineage of @from up to the entry @index of @term, before its state is installed. */
void admission_on_transfer(struct repl *repl, uint64_t from, uint64_t index, uint64_t term);

/* ---- voting.c ---- */

/* Finds out whether this server's files were copied. Call it after the report is updated. */
void voting_init(struct repl *repl);
/* Ends the wait of a copy when it has caught up with a leader. */
void voting_step(struct repl *repl);
/* Returns true if this server is a copy, and withholds its vote because of the server @id. */
bool voting_copy_awaits(const struct repl *repl, uint64_t id);
/* Withholds a vote for a candidate that lacks newer data. Returns true if libraft may receive
 * @message. */
bool voting_accepts(struct repl *repl, struct raft_message *message);
/* Returns true if this voter reaches a quorum, and one of those voters has committed entries that
 * this one lacks. */
bool voting_expects_newer_leader(const struct repl *repl);
/* Returns the server whose committed entries keep this one from becoming leader, or NULL. With a
 * server, @text receives a sentence that names it. */
const struct peer *admission_describe_wait(const struct repl *repl, char *text, size_t size);

/* ---- divergence.c ---- */

/* Logs that this server has diverged, writes the marker, and exits at once with status 1. */
_Noreturn void divergence_exit(struct repl *repl, const char *cause, const char *other_server);
/* Compares this server with the reachable ones. Exits the process if this server has diverged. */
void divergence_check(struct repl *repl);
/* Returns true if the last report of @peer, which may be NULL, shows another history or state. */
bool divergence_is_known(const struct repl *repl, const struct peer *peer);
/* Adds the problems of divergence to @view, and sets `not_ready`. Call it after ready_judge(). */
void divergence_judge(struct repl *repl, struct reg_cluster_view *view);

#endif
