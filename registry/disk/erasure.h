/* Erases purged data from the files of the store.
 *
 * A purge removes values from the tables, but their bytes remain in free pages and unused parts of
 * pages, in the undo file, and in the undo copies of restores. After a purge, each server therefore
 * rewrites its state and the affected undo copies into new files, and deletes or truncates the
 * other files. One rewrite covers all purges before it. The request is part of the state, so it
 * survives restarts and reaches a server that catches up by a state transfer.
 *
 * The Raft log is not erased here; see raft/erasure.h. */
#ifndef REGISTRY_DISK_ERASURE_H_
#define REGISTRY_DISK_ERASURE_H_

#include "registry/core/reader.h"

struct reg_erasure {
    uint64_t index;        /* the registry index of the newest purge; 0: there was none */
    uint64_t raft_index;   /* the log entry of that purge, or a later one */
    uint64_t erased_index; /* the store's files contain no data of purges up to this index */
    int error;             /* the result of the last reg_erase() */
};

/* Copy the current progress to @out. Any thread. */
void reg_erasure(struct reg *reg, struct reg_erasure *out);

/* Return the index of the newest purge, or 0, even if the reader shows an earlier state. A cache of
 * historical data is valid only while this is unchanged. Call it after reg_read_begin(). */
uint64_t reg_purged_index(struct reg_reader *reader);

/* Erase the data of all purges so far, while reads and writes continue. It runs on the thread that
 * calls reg_give_back(). After an error or a crash, the next call completes the work.
 *
 * Returns 0; E_BUSY during a restore or a state transfer; E_NOSPACE if the disk cannot hold a
 * second state file; or another error of compact(). */
int reg_erase(struct reg *reg, struct errmsg *error);

/* Keep reg_erase() away from the undo copies while a restore reads or saves one. Several restores
 * can hold the lock. It blocks during a rewrite, so it must not be taken on a serving loop. */
void reg_undo_copies_lock(struct reg *reg);
void reg_undo_copies_unlock(struct reg *reg);
/* Return whether the undo copies are free of the data of all purges so far. It reads the disk. */
bool reg_undo_copies_are_erased(struct reg *reg);
/* Apply the purges so far to the undo copies. Any thread that may block, without the lock. Returns
 * 0; E_BUSY if another thread has the lock; or the error of a copy that cannot be rewritten. */
int reg_undo_copies_erase(struct reg *reg, struct errmsg *error);

/* The remaining functions are for registry/ only, and run on the writer thread. */

/* Store a new request in the transaction that is about to commit. */
void erasure_before_commit(struct reg *reg);
/* Load the request from tables that were opened or received. */
void erasure_on_new_tables(struct reg *reg);

#endif
