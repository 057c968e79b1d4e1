/* The files of the store: checkpoints, space reclamation and state transfers.
 *
 * The Raft log makes a write durable, and the state is not synced. A checkpoint makes one version
 * of the state durable. Each start returns to the last checkpoint and replays the log from there.
 * Any thread may call the functions, unless their comment says otherwise. */
#ifndef REGISTRY_DISK_DISK_H_
#define REGISTRY_DISK_DISK_H_

#include "registry/core/store.h"

/* In the data directory: the files from before a conversion (registry/convert/). */
#define CONVERSION_FOLDER "before-conversion"

/* ---- Checkpoints ---- */

/* Makes the committed state durable, while reads and writes continue. One thread may call it at a
 * time. It sets *@raft_index and *@raft_term to the last durable entry. After E_NOSPACE or E_IO,
 * the previous checkpoint stays. The process exits if the disk has lost written data. */
int reg_checkpoint(struct reg *r, uint64_t *raft_index, uint64_t *raft_term, struct errmsg *e);
/* Returns the last durable log entry, or 0 if there is no checkpoint. */
uint64_t reg_durable_index(const struct reg *r);
/* Returns the last entry that clients could read before reg_open(). The caller applies the log up
 * to it before serving requests. The value can be too low after a power failure. */
uint64_t reg_shown_index(const struct reg *r);
/* Returns true if reg_open() found that the files of the last checkpoint were copied. */
bool reg_is_copy(const struct reg *r);
/* Returns the bytes of the new pages of all checkpoints since the start. */
uint64_t reg_changed(const struct reg *r);

/* Lets LMDB reuse the pages of the last checkpoint by copying them to the undo file, or writes a
 * checkpoint if that is cheaper. One thread may call it at a time. After an error, the data file
 * grows until the next checkpoint. */
int reg_reclaim(struct reg *r, struct errmsg *e);
/* Returns true if it is time for reg_reclaim(). The writer calls it after each commit. */
bool reg_reclaim_due(struct reg *r);

/* ---- Space reclamation ---- */

/* The disk usage of the state in bytes, without the log and incoming states. */
struct reg_space {
    uint64_t used;  /* the pages of the rows */
    uint64_t aside; /* the pages of a restore's shadow tables */
    uint64_t disk;  /* the allocated size of the data file */
    uint64_t file;  /* its length, including holes */
    uint64_t left;  /* the free space of the disk, or UINT64_MAX if that is unknown */
    uint64_t given; /* the space that was reclaimed since the start */
};
void reg_space(struct reg *r, struct reg_space *out);

/* Returns true if too much of the data file is unused. */
bool reg_give_back_due(struct reg *r);
/* Returns unused space to the file system, while reads and writes continue. One thread may call it
 * at a time. Returns 0; E_BUSY if the caller should retry soon; E_NOSPACE if the disk cannot hold a
 * second data file; E_CANCELED; or another error. */
int reg_give_back(struct reg *r, struct errmsg *e);
/* Cancels the current and all later calls of reg_give_back(). */
void reg_give_back_leave(struct reg *r);

/* ---- State transfers ---- */

/* Starts a copy of the state for another server, which contains at least the entry *@raft_index.
 * Only one copy may be open, and it holds a read transaction. Returns 0, E_NOTFOUND if there is no
 * state yet, E_FULL or E_NOMEM. */
struct reg_copy;
int reg_copy_begin(struct reg *r, struct reg_copy **out, uint64_t *raft_index, struct errmsg *e);
/* Reads up to @room bytes. Returns their number, 0 at the end, or an error. */
int reg_copy_read(struct reg_copy *c, char *to, size_t room);
/* Ends the copy at any time. @c may be NULL. */
void reg_copy_end(struct reg_copy *c);

/* Returns an allocated path in the store's directory for an incoming state, or NULL if memory is
 * exhausted. reg_open() removes such files. */
char *reg_incoming_path(const struct reg *r);
/* Checks that the complete, synced file @path is a state, and gets its last entry. Returns 0,
 * E_CORRUPT or E_IO. */
int reg_incoming_check(const char *path,
                       uint64_t *raft_index,
                       uint64_t *raft_term,
                       struct errmsg *e);
/* Replaces the state durably with the checked file @path, and notifies all watchers. Call it on the
 * writer thread between commits. Readers switch at their next reg_read_begin().
 *
 * Returns 0; E_INVAL if the file is older than the published state; E_CORRUPT, E_NOSPACE or E_IO.
 * After an error, nothing has changed and the caller still owns @path. A failure after the file has
 * become the state exits the process, and the next start continues from that file. */
int reg_install(struct reg *r, const char *path, struct errmsg *e);

#endif
