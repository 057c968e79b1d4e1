/* Erases the content of a row's earlier versions. For registry/ only.
 *
 * A version is identified by the index of the change that ended it. Versions that ended at or
 * before the history floor are left to mvcc_expire(). */
#ifndef REGISTRY_STORAGE_MVCC_PURGE_H_
#define REGISTRY_STORAGE_MVCC_PURGE_H_

#include "registry/storage/mvcc.h"

#define MVCC_PURGE_ALL UINT64_MAX /* as an index or a limit */

struct mvcc_purge {
    struct tx *tx;
    struct mvcc_row row;
    uint64_t floor;
    /* Append the replacement for @version, whose value is decoded, to @out. An empty
     * replacement means that the row did not exist. Returns false to keep the version. */
    bool (*erase)(const void *arg, const struct mvcc_entry *version, struct buf *out);
    const void *arg; /* for @erase */
};

/* Erase the newest @limit versions that ended at or before @from. Writer only. */
void mvcc_purge_row(const struct mvcc_purge *purge, uint64_t from, uint64_t limit);
/* Erase all versions of all rows whose key starts with purge->row.key. Writer only. */
void mvcc_purge_prefix(const struct mvcc_purge *purge);

/* Return the newest version that ended at or before @from, or 0 if there is none. */
uint64_t mvcc_purge_newest(const struct mvcc_purge *purge, uint64_t from);
/* Skip up to @limit erased versions, starting at *@from, and return their number. *@from becomes
 * the next older version, or 0 if there is none. */
uint64_t mvcc_purge_skip(const struct mvcc_purge *purge, uint64_t *from, uint64_t limit);
/* Read the row as of @index, even if it awaited garbage collection. Also works on the writer. */
bool mvcc_purge_read(const struct mvcc_purge *purge, uint64_t index, struct slice *value);

/* Make the next mvcc_expire() start a complete pass over all versions. Writer only. */
void mvcc_purge_restart_expiry(struct tx *tx);

#endif
