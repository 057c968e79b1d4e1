/* The store: the replicated state in LMDB, its one writer and its many readers.
 *
 * Writing (the state-machine thread only): reg_apply() any number of entries, then reg_commit(),
 * which makes them visible together, hands the changes to every reader's inbox and publishes the
 * index. The applied Raft index and term are stored in the same transaction as the data.
 *
 * Reading (any thread): each thread opens one `struct reg_reader` and brackets its look-ups with
 * reg_read_begin() and reg_read_end(). Between them it sees one commit; views point into the map
 * and die at reg_read_end(). A reader must not be held across a wait or a socket write.
 *
 * Durability is the log's: the state is not synced. reg_checkpoint() makes one moment of it
 * durable, and each start goes back to that moment; then the log is replayed (checkpoint.h).
 *
 * Invariants: indexes only grow; a name is in its table and in every index table, or in none. A
 * failed LMDB write or commit ends the process (log_fatal). */
#ifndef REGISTRY_STORE_H_
#define REGISTRY_STORE_H_

#include "base/err.h"
#include "registry/acl.h"
#include "registry/command.h"
#include "registry/model.h"
#include "registry/watch.h"

struct reg;
struct reg_reader;

struct reg_options {
    const char *dir;        /* must exist and be writable */
    uint64_t map_size;      /* bytes; 0 = 64 GiB */
    unsigned readers_max;   /* threads that will read; 0 = 126 */
    uint64_t history_bytes; /* that the past may take (history.h); 0: none is kept */
    int64_t history_ms;     /* for how long it is kept */
};

/* Open or create, as of the last checkpoint. E_CORRUPT: it is not usable; E_DENIED, E_NOSPACE,
 * E_IO.
 * @e then says which file and what to do. */
int reg_open(struct reg **out, const struct reg_options *o, struct errmsg *e);
/* No reader may be open. With @clean there is a last checkpoint, so that nothing has to be
 * replayed; without it the state is as after a crash. */
void reg_close(struct reg *r, bool clean);

/* The Raft index and term that the store holds; after reg_open(), and later on the writer. */
void reg_applied(const struct reg *r, uint64_t *raft_index, uint64_t *raft_term);
/* Up to which log entry the state was shown to anybody before reg_open(): whoever opens the store
 * applies the log up to there before showing it again. It may be too low after a power cut. */
uint64_t reg_shown_index(const struct reg *r);
/* Any thread: the registry index of the last commit that readers can see. Acquire. */
uint64_t reg_published_index(const struct reg *r);

/* ---- writer thread ---- */

/* Apply the entry @raft_index. @results holds room for @results_max command results (may be 0: a
 * follower or replay does not want them); the number of commands goes to *@n. An entry at or below
 * the applied index is skipped (*@n = 0). A malformed entry or an LMDB error ends the process. */
void reg_apply(struct reg *r,
               uint64_t raft_index,
               uint64_t raft_term,
               struct slice entry,
               struct reg_result *results,
               unsigned results_max,
               unsigned *n);
/* Make what was applied visible and announce it. Does nothing if nothing was applied. */
void reg_commit(struct reg *r);

/* Make the committed state durable; it costs what changed since the last time. Any thread but only
 * one at a time; readers and the writer go on meanwhile. *@raft_index and *@raft_term: what is
 * durable now. E_NOSPACE, E_IO: that is what it was before. The process ends when the disk loses
 * what it was given. */
int reg_checkpoint(struct reg *r, uint64_t *raft_index, uint64_t *raft_term, struct errmsg *e);
/* Any thread: up to which log entry the state is durable; 0: there is no checkpoint. */
uint64_t reg_durable_index(const struct reg *r);
/* Between two checkpoints pages of the older one cannot be written again. Let that be so for fewer
 * of them: copy those that are in the way. Any thread but only one at a time; it syncs a few pages.
 * An error only means that the state's file grows until the next checkpoint. Where that costs less,
 * it makes one. */
int reg_reclaim(struct reg *r, struct errmsg *e);
/* The writer, after each commit: was so much written that it is time for that? */
bool reg_reclaim_due(struct reg *r);

/* What the state takes of the disk, without the log and what is being received. Any thread. */
struct reg_space {
    uint64_t used;  /* bytes of the pages that rows take, ... */
    uint64_t aside; /* ... and those of a restore that is not over, or whose remains are there */
    uint64_t disk;  /* bytes on the disk */
    uint64_t file;  /* length of the state's file: what is free in it may be no more on the disk */
    uint64_t left;  /* bytes that are left there; UINT64_MAX: unknown */
    uint64_t given; /* bytes given back since the start */
};
void reg_space(struct reg *r, struct reg_space *out);

/* Any thread: does more of the disk lie idle than should? */
bool reg_give_back_due(struct reg *r);
/* Give it back, little by little, while readers and the writer go on. Where it takes another file,
 * that is written first. Any thread but only one at a time. After an error some may lie idle still:
 * E_BUSY: try again soon; E_NOSPACE: there is no room for another file; E_CANCELED and others. */
int reg_give_back(struct reg *r, struct errmsg *e);
/* Any thread: end it soon, now and in future. */
void reg_give_back_leave(struct reg *r);

/* Any thread: bytes of pages that a checkpoint has and the one before it had not, in all since the
 * start. What the disk must be given for the state at least. */
uint64_t reg_changed(const struct reg *r);

/* A copy of the state for another server, made while it is read: *@raft_index is what it holds at
 * least. Any thread, one at a time. The state is held as by a reader until reg_copy_end().
 * E_NOTFOUND: there is no state yet; E_FULL, E_NOMEM. */
struct reg_copy;
int reg_copy_begin(struct reg *r, struct reg_copy **out, uint64_t *raft_index, struct errmsg *e);
/* Up to @room of its next bytes. Returns how many; 0: that was all; or an error. */
int reg_copy_read(struct reg_copy *c, char *to, size_t room);
void reg_copy_end(struct reg_copy *c); /* at any time; NULL is fine */
/* A name in the store's directory for a copy that is being received; the caller frees it. NULL
 * without memory. What an earlier run left there is removed by reg_open(). */
char *reg_incoming_path(const struct reg *r);
/* Is the complete, synced file @path a copy of a state? Any thread. *@raft_index and *@raft_term:
 * what it holds. E_CORRUPT, E_IO. */
int reg_incoming_check(const char *path,
                       uint64_t *raft_index,
                       uint64_t *raft_term,
                       struct errmsg *e);
/* Writer thread, between commits: remove some of what restores and history have
 * left, for @budget_ns and the
 * time of one row. False: nothing is left. */
bool reg_tidy(struct reg *r, uint64_t budget_ns);
/* Any thread: the feature version of the newest entry; 0: nothing was applied. All servers of its
 * time knew them, also one that cannot be asked now. */
uint8_t reg_rules(const struct reg *r);
uint8_t reg_reader_rules(const struct reg_reader *rd); /* of the store of @rd */
/* Writer thread, between commits: put the copy @path (in the store's directory; checked and synced)
 * in the place of all there is, durably: it becomes the newest checkpoint and the live file.
 * Readers move over at their next reg_read_begin(); everything is announced as changed. The
 * registry index must not go back for them: what the copy holds is never older than what was
 * published, else E_INVAL and nothing changed. E_CORRUPT, E_NOSPACE, E_IO: nothing changed; @path
 * is still the caller's. A failure once the copy has its new name ends the process: the next start
 * goes on from there. */
int reg_install(struct reg *r, const char *path, struct errmsg *e);

/* ---- state hash: does every server have the same state? ---- */

enum { REG_HASH_EVERY = 1024 }; /* entries */

/* Any thread: the newest hash and the Raft index below which it covers the last REG_HASH_EVERY
 * entries. 0, 0: there is none yet; a @hash of 0: it is not known. */
void reg_state_hash(struct reg *r, uint64_t *raft_index, uint64_t *hash);
/* Any thread, on the leader: append to @cmd a command that lets every server compare, when there is
 * a hash that was not proposed yet, the oldest first. Counts it as proposed. False: nothing to do.
 * Call it again until then, now and at the end of each REG_HASH_EVERY entries. */
bool reg_state_hash_due(struct reg *r, struct buf *cmd);

/* Any thread, on the leader: does a large deletion wait for entries in which its rows go? Then
 * append to @cmd a command that changes nothing. Call it again once that is applied. */
bool reg_gc_due(struct reg *r, struct buf *cmd);

/* ---- readers ---- */

/* @wake is called on another thread when there is something for reg_reader_sync() (uv_async_send);
 * may be NULL. E_NOMEM, E_FULL: too many readers. */
int reg_reader_open(struct reg *r, void (*wake)(void *), void *wake_arg, struct reg_reader **out);
void reg_reader_close(struct reg_reader *rd);
/* The reader's subscriptions; used from its thread only. */
struct reg_watch *reg_reader_watch(struct reg_reader *rd);

/* Process announced changes: fire the subscriptions. Call it when woken, and before serving from a
 * cache: reg_reader_seen() == reg_published_index() then, so that what is cached is current.
 * Whoever looks at the store first and subscribes afterwards (a parked query) calls it once more
 * after subscribing, so that a commit between the two is not missed. */
void reg_reader_sync(struct reg_reader *rd);
/* The index up to which subscriptions have fired. */
uint64_t reg_reader_seen(const struct reg_reader *rd);

void reg_read_begin(struct reg_reader *rd);
void reg_read_end(struct reg_reader *rd);
/* Until reg_read_end() iterators and the lookups of nodes, instances, checks and sessions return
 * only records that @as can read (visibility.h). The caller checks other records that it looks up,
 * such as keys. NULL: no filter. Returns the previous value. */
const struct acl *reg_read_as(struct reg_reader *rd, const struct acl *as);
/* Was anything left out for that? */
bool reg_read_hid(const struct reg_reader *rd);
/* The caller left something out itself. */
void reg_read_hide(struct reg_reader *rd);
/* For who must not take long: until reg_read_end() all ranges together yield @rows rows more, then
 * they end as if nothing followed. Did that happen? Then what was read is not all there is. */
void reg_read_bound(struct reg_reader *rd, uint64_t rows);
bool reg_read_cut(const struct reg_reader *rd);

#endif
