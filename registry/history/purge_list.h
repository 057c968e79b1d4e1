/* The list of recent purges, which names the rows to remove from the undo copies of restores. It is
 * part of the replicated state, so it also reaches a server that missed a purge. For registry/
 * only.
 *
 * The list lacks the purges from before FEATURE_KEPT_HISTORY, and all but the newest
 * PURGE_LIST_MAX. */
#ifndef REGISTRY_HISTORY_PURGE_LIST_H_
#define REGISTRY_HISTORY_PURGE_LIST_H_

#include "registry/core/state.h"
#include "registry/storage/mvcc.h"

enum { PURGE_LIST_MAX = 100000 }; /* as many as the keys of one recursive purge */

/* A purged row with this table stands for all keys that start with the row's key. The value is
 * stored. No other row of the table is ever purged. */
#define PURGED_PREFIX T_RANGE_TOMBSTONES

/* The row of T_META that starts with the u64 index of the newest committed purge. The erasure
 * writes it (registry/disk/erasure.c). */
extern const struct slice newest_purge_key;

/* Record that the current command has purged @row, and request an erasure. Writer only. */
void purge_list_add(struct reg *reg, struct mvcc_row row);

/* Call @each for the purges after the index @after, newest first. Returns false if the list lacks
 * one of them. */
bool purge_list_each(struct tx *tx,
                     uint64_t after,
                     void (*each)(void *arg, struct mvcc_row row, uint64_t index),
                     void *arg);

#endif
