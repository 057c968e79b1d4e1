/* The log on disk: segments in a row, the snapshot file, and their directory.
 *
 * Owns the files NNNNNNNNNNNNNNNNNNNN.log (segment.h), spares (spares.h) and "snapshot" (record.h)
 * below its directory, and knows which is the last entry. Entries get consecutive indexes; what was
 * appended counts as stored after logstore_sync(). One thread at a time: the writer's, once it has
 * a job.
 *
 * Invariants: segments follow each other without a gap; only the last one is written; a segment
 * begins only when everything before it is synced. After any error but one of logstore_open() the
 * process must end: what is on disk is unknown until the next load. */
#ifndef RAFT_LOG_LOGSTORE_H_
#define RAFT_LOG_LOGSTORE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/owner.h"
#include "raft/log/file.h"
#include "raft/log/record.h"
#include "raft/log/segment.h"

struct logstore;

struct logstore_options {
    const char *dir; /* exists */
    uint64_t server_id;
    uint64_t segment_size; /* 0 = 8 MiB */
    bool sync;             /* false: logstore_sync() does nothing */
    const struct file_ops *ops;
};

/* What loading found. */
struct logstore_state {
    uint64_t first; /* index of the first entry that was visited, or of the next to come */
    uint64_t next;  /* index that the next entry gets */
    bool has_snapshot;
    struct snapshot_meta snapshot; /* points into the store; valid until logstore_close() */
};

/* Called at load for each entry that is still needed, in order. A returned error ends the load. */
typedef int (
    *logstore_visit)(void *arg, uint64_t index, uint64_t term, uint16_t type, struct slice payload);

/* Load everything and be ready to append. E_CORRUPT (@e names file, offset and what to do),
 * E_UNSUPPORTED: the files belong to another server; E_IO, E_NOSPACE, E_DENIED, E_NOMEM, or what
 * @visit returned. */
int logstore_open(struct logstore **out,
                  const struct logstore_options *options,
                  logstore_visit visit,
                  void *arg,
                  struct logstore_state *state,
                  struct errmsg *e);
void logstore_close(struct logstore *store); /* no sync; NULL is fine */
/* A thread that takes this is the only one that may change the log. */
struct owner *logstore_owner(struct logstore *store);

/* Write @n entries behind the last one. */
int logstore_append(struct logstore *store,
                    const struct segment_entry *entries,
                    unsigned n,
                    struct errmsg *e);
/* Make all that was appended durable. */
int logstore_sync(struct logstore *store, struct errmsg *e);
/* Calls file_require_in_place() for the open segment, unless the store does not sync. */
void logstore_require_in_place(const struct logstore *store);
/* Drop @index and all behind it, durably. It may be one past the last. */
int logstore_truncate(struct logstore *store, uint64_t index, struct errmsg *e);

/* Store @snapshot durably (its incarnation is ignored), then give up the segments that hold only
 * entries before snapshot->first. With @discard no entry survives: the log goes on behind
 * snapshot->index. */
int logstore_snapshot(struct logstore *store,
                      const struct snapshot_meta *snapshot,
                      bool discard,
                      struct errmsg *e);
/* Remove every trace of the entries up to @index from the directory.
 *
 * If a segment still holds such entries, this only ensures that a later segment exists, and sets
 * *@boundary to the first entry of that segment. Store a snapshot whose `first` is at least the
 * boundary, then call this again. *@boundary is 0 when the erasure is complete. */
int logstore_erase(struct logstore *store, uint64_t index, uint64_t *boundary, struct errmsg *e);
/* Any thread: read the stored snapshot from its file into @out, encoded (snapshot_meta_decode). 0,
 * E_NOTFOUND, E_NOMEM, E_IO. */
int logstore_snapshot_read(const struct logstore *store, struct buf *out);

uint64_t logstore_next(const struct logstore *store);
/* fdatasync calls of logstore_sync() so far. Any thread. */
uint64_t logstore_syncs(const struct logstore *store);

#endif
