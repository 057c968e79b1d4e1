/* The state of local_node.h. Only the files that implement it include this header.
 *
 *     local_node.c      start, stop and steps
 *     local_journal.c   the writes of the local state
 *     local_ttl.c       keeps the TTLs of node checks through a reboot
 *     local_records.c   copies records between the entries and the cache
 *     local_requests.c  proposals: applies, reverts and answers them
 *     local_catalog.c   the connection and the catalog's records
 *     local_exchange.c  compares entries and sends commands
 *     local_tokens.c    reports stored tokens that are no longer valid
 *     local_undo.c      retains deregistered records, and restores them after an undo
 *
 * Each local change gets the next *sequence number*. A write or a call covers all changes up to the
 * sequence number at its start. */
#ifndef CLUSTER_CLIENT_LOCAL_PARTS_H_
#define CLUSTER_CLIENT_LOCAL_PARTS_H_

#include "base/vector.h"
#include "cluster/client/local_diff.h"
#include "cluster/client/local_node.h"

#define LOCAL_LOG "agent.local"

/* Changes that keep traffic from an instance may use the file's reserve when the disk is full. */
enum local_urgency {
    LOCAL_NOT_URGENT,
    LOCAL_URGENT_RENEWAL, /* a new deadline of a TTL check; it may use a quarter */
    LOCAL_URGENT_STATUS,  /* a worse status; it may use half, because a check can flap for days */
    LOCAL_URGENT_REMOVAL  /* a deregistration, or the start of maintenance */
};

/* The progress of the writes. */
struct local_journal {
    struct list unsaved; /* entries, by `unsaved` */
    struct list writing; /* the entries of the write in progress, likewise */
    uint64_t started;    /* the sequence number that the last write covers */
    uint64_t written;    /* ... that has been written, or has failed */
    uint64_t finished;   /* ... that has also been synced, or has failed */
    bool busy;           /* a write is in progress */
    uint64_t started_ms;
    uint64_t ordinary_ms;       /* the start of the last write that left the reserve alone */
    bool needs_sync;            /* the next write must be synced */
    bool needs_snapshot;        /* the next write must replace the file */
    bool failing;               /* a write has failed, and the file has not been replaced since */
    enum local_urgency urgency; /* of the unsaved changes */
    enum local_urgency started_urgency; /* of the changes in the last write */
    bool has_registration; /* the next write has a request that must not use the reserve */
    bool uses_reserve;     /* the last write may use the reserve */
    bool can_append;  /* the file ends with a complete frame, and lacks only the unsaved entries */
    bool logged_loss; /* the log says that urgent changes are not saved */
    uint8_t feature_version; /* see local_state_header */
    size_t snapshot_size;
    size_t appended_size;
};

/* An entry in the call that is in flight. */
struct local_sent {
    struct local_entry *entry;
    enum local_action action;
    uint64_t sequence; /* of the entry's definition or status that was sent */
    bool follows;      /* it is a check in the command of the preceding service */
};

struct local_call {
    bool active;
    unsigned commands;
    struct buf body;
    VECTOR(struct local_sent) sent;
};

/* The progress of local_tokens.c. */
struct local_tokens {
    unsigned round;
    uint64_t due_ms; /* of the next call */
    bool in_call;
    bool has_more;         /* the round needs a further call */
    bool has_first_denial; /* the round has a denial that the next one must confirm */
};

struct local_node {
    struct local_node_options options;
    struct reg_reader *reader;
    struct reg_decoded *decoded; /* for reg_command_validate() */
    struct local_table table;
    uint64_t sequence;
    uint64_t started_ms;       /* of the first step */
    uint64_t offline_ms;       /* the total length of earlier periods without a usable catalog */
    uint64_t offline_since_ms; /* the start of the current such period, or 0 */
    uint64_t now_ms;           /* of the last step or proposal */
    int64_t wall_offset_ms;    /* the wall clock minus now_ms */
    struct hash_map ttls_left; /* see local_node_take_ttls() */
    size_t unsynced;
    bool stopping;
    /* The oldest change of the catalog that the cache has adopted since the last step, or 0. */
    uint64_t adopted_index;
    unsigned n_unreserved_indexes; /* see local_exchange_reserve_index() */

    struct local_journal journal;
    struct list requests; /* oldest first */
    size_t n_requests;

    bool connected;
    bool has_leader;
    bool has_view; /* the remote records come from this connection */
    bool has_node; /* the catalog has the node with our ID */
    struct local_view view;
    bool has_new_marks; /* they have not been searched for undos yet */
    bool results_sent;  /* on this connection, so REG_AGENT_SYNC may be deregistered */
    bool ready;
    size_t calls_until_ready; /* ends the wait for `ready` if new changes keep arriving */
    bool has_late;            /* an entry may have a late command */
    uint64_t late_until_ms;   /* 0: the period has not started */

    /* Entries that wait for a comparison, by `queued`. */
    struct list queue;
    struct list unwritten; /* they also wait for a write */
    struct list delayed;   /* they also wait for their backoff */
    uint64_t delayed_until_ms;
    struct local_call call;
    struct local_tokens tokens;
};

/* ---- local_node.c ---- */

void local_mark_unsynced(struct local_node *node, struct local_entry *entry, bool unsynced);
/* Queues @entry for a comparison. */
void local_mark_queued(struct local_node *node, struct local_entry *entry);
/* Marks @entry as unsaved, unsynced and queued after a local change. */
void local_mark_changed(struct local_node *node, struct local_entry *entry);

/* ---- local_journal.c ---- */

/* Adds @entry to the next write. */
void local_mark_unsaved(struct local_node *node, struct local_entry *entry);
/* Lets the next write use the reserve. */
void local_allow_reserve(struct local_node *node, enum local_urgency urgency);
/* Makes the next write durable, and lets it use the reserve. */
void local_mark_urgent(struct local_node *node, enum local_urgency urgency);
/* Follows the cluster's feature version, and releases statuses that wait for a slow disk. */
void local_journal_step(struct local_node *node);
/* Returns the next time at which the state of the writes changes by itself, or UINT64_MAX. */
uint64_t local_journal_deadline(const struct local_node *node);
/* Returns true if the change @sequence must not be sent yet. A status does not wait for a disk that
 * is failing or slow. */
bool local_awaits_write(const struct local_node *node, uint64_t sequence, bool is_status);

/* ---- local_ttl.c ---- */

bool local_ttl_is_node_check(const struct local_entry *entry);
/* These continue the TTL of a loaded entry, if it has one. The first returns true if the entry's
 * status outlasts the reboot. */
bool local_ttl_resume_after_reboot(struct local_node *node, struct local_entry *entry);
void local_ttl_resume_after_restart(struct local_node *node, struct local_entry *entry);

/* ---- local_records.c ---- */

/* Appends the cache's local record of @entry to @out, or nothing if there is none. */
void local_records_read(struct local_node *node, const struct local_entry *entry, struct buf *out);
/* Makes @record the local record of @entry and writes it to the cache, without a commit. An empty
 * @record removes the entry, and the checks of a service. */
void local_records_replace(struct local_node *node, struct local_entry *entry, struct slice record);
/* Writes the check @entry to the cache as a new record, without a commit. The probe thread then
 * starts the check again, and the cache rejects the results of earlier probes. */
void local_records_recreate(struct local_node *node, struct local_entry *entry);
/* Writes the servers' maintenance period to the cache again, if the removed local @check had hidden
 * one. Connected servers move such a period to another ID instead. */
void local_records_restore_period(struct local_node *node, const struct local_entry *check);
/* Writes the servers' own checks of @service to the cache again, without a commit. Call it when the
 * cache gets back a deregistered instance. If the servers still have that instance as far as the
 * agent knows, no update repeats those checks. */
void local_records_restore_checks(struct local_node *node, const struct local_entry *service);
/* Sets whether lookups show the remote record of a service in place of the local one. */
void local_records_set_rejected(struct local_node *node, struct local_entry *entry, bool rejected);
/* Returns true if the cache has a record for @key that was registered through the catalog. */
bool local_records_is_foreign(struct local_node *node, struct local_key key);
/* Makes the cache's local records equal to the entries, and commits. */
int local_records_rebuild(struct local_node *node, struct errmsg *e);

/* ---- local_requests.c ---- */

/* Ends the wait for the servers of all changes of @entry up to @sequence, which are either changes
 * of its status or of its definition. */
void local_requests_release(struct local_entry *entry, uint64_t sequence, bool of_status);
/* Delays the replies for the definition of the unsaved @entry, at most until their deadline, until
 * the servers' confirmation is written. An agent that is killed earlier repeats the change, which
 * can undo a later change through the servers. */
void local_requests_await_confirmation(struct local_node *node, struct local_entry *entry);
/* Fails and reverts the proposal that made the change @sequence of @entry. Returns false if that
 * proposal has been answered. */
bool local_requests_reject(struct local_node *node,
                           struct local_entry *entry,
                           uint64_t sequence,
                           const struct agent_result *result);
/* Fails and reverts the proposals that waited for the write that is in progress. Urgent ones and
 * definitions from files stay applied. With @is_repeated, urgent ones wait for the next write. */
void local_requests_fail_write(struct local_node *node, const char *reason, bool is_repeated);
/* Sends the replies that are due. Returns the time of the next one, or UINT64_MAX. */
uint64_t local_requests_step(struct local_node *node);
void local_requests_cancel(struct local_node *node);

/* ---- local_catalog.c ---- */

/* Returns true if entries can be compared and commands can be sent. */
bool local_catalog_is_usable(const struct local_node *node);
/* Records that a command for @entry has an unknown outcome. */
void local_catalog_expect_late(struct local_node *node, struct local_entry *entry, bool is_status);
/* Ends the period for late commands when it is over. Returns that time, or UINT64_MAX. */
uint64_t local_catalog_step(struct local_node *node);

/* ---- local_undo.c ---- */

/* Retains the local record of @entry, which is about to be deregistered. */
void local_undo_retain(struct local_node *node, struct local_entry *entry);
/* Restores the entries that an undo has marked. Call it before entries are compared. */
void local_undo_restore(struct local_node *node);
/* Discards old records. Returns the time at which the next one expires, or UINT64_MAX. */
uint64_t local_undo_expire(struct local_node *node);

/* ---- local_tokens.c ---- */

/* Starts the call that is due. Returns the time of the next one, or UINT64_MAX. */
uint64_t local_tokens_step(struct local_node *node);
/* Ends the problem of @entry, and ignores a result that is in flight. Call it when the entry is
 * registered again or removed. */
void local_tokens_forget(struct local_entry *entry);

/* ---- local_exchange.c ---- */

/* Returns the token for a command, as Consul chooses it. The servers require one only for a
 * registration, and to remove a record of the catalog. Otherwise it names the author in history. */
struct slice local_exchange_token(const struct local_node *node,
                                  const struct local_entry *entry,
                                  enum local_action action,
                                  char room[ACL_SECRET_MAX + 1]);
/* Compares the queued entries and starts a call. Returns the time of the next retry, or
 * UINT64_MAX. */
uint64_t local_exchange_step(struct local_node *node);
/* Makes the servers use up one index, after the cache has shown one of its own. Otherwise the next
 * change of the service could get that index, and a blocking query would miss the change after a
 * restart of the agent, or at another node. A failed call is not repeated. */
void local_exchange_reserve_index(struct local_node *node);
/* Treats the call in flight as one with an unknown outcome, and ignores its response. */
void local_exchange_abandon(struct local_node *node);

#endif
