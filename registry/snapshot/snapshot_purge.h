/* Removes purged keys and token descriptions from a saved snapshot. For registry/ only.
 *
 * The rest of the snapshot is unchanged. So is a value or description that the cluster still has,
 * because a purge erases only earlier ones. */
#ifndef REGISTRY_SNAPSHOT_SNAPSHOT_PURGE_H_
#define REGISTRY_SNAPSHOT_SNAPSHOT_PURGE_H_

#include <stdatomic.h>

#include "base/err.h"
#include "base/hash_map.h"
#include "registry/storage/mvcc.h"

/* A set of purges. The caller sets the first three fields, and frees the others. */
struct snapshot_purges {
    struct tx *tx;             /* reads the current state */
    const atomic_bool *cancel; /* ends a rewrite when it becomes true */
    uint64_t seed;             /* random, so that no choice of names makes their hashes collide */
    struct hash_map indexes;   /* the index of the newest purge of each row */
    struct buf prefixes;       /* u64 index and bytes of each purged prefix */
};

/* Add the purge of @row, a row of T_KV, T_ACL or PURGED_PREFIX, at @index. */
void snapshot_purges_add(struct snapshot_purges *purges, struct mvcc_row row, uint64_t index);

/* Apply the purges that are newer than the snapshot in the file @path. The file is replaced
 * atomically, and only if it has purged data.
 *
 * Returns 0; E_CORRUPT or E_UNSUPPORTED if it is not a readable snapshot; E_NOSPACE; E_CANCELED; or
 * another error of the file system. */
int snapshot_purge_file(const struct snapshot_purges *purges,
                        const char *path,
                        struct errmsg *error);

#endif
