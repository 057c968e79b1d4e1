/* Merging the live state into a restored one. Header for registry/ only.
 *
 * The merge runs in the command that ends a restore, after the tables have changed places. The main
 * tables then hold the archive, and the shadow tables (tx_aside()) hold the previous state. Both
 * are compared in key order, and only rows that differ are written.
 *
 * Rows are written directly, not through commands. Live records therefore keep their indexes, and
 * the merge has no side effects on live sessions or on the record of deregistered IDs. */
#ifndef REGISTRY_RESTORE_MERGE_H_
#define REGISTRY_RESTORE_MERGE_H_

#include "registry/core/state.h"

struct merge {
    struct reg *r;
    uint8_t options;    /* REG_RESTORE_* */
    bool previous_lags; /* the previous state has range tombstones, which T_RANGE_TOMBSTONES still
                           holds */
    struct buf servers; /* node names of the live servers, as buf_put_bytes() writes them */
    struct buf added;   /* likewise, the node and the ID of each added instance or node */
};

/* Directs all table access to the previous state, or back to the restored state. */
void merge_use_previous(const struct merge *m, bool previous);

/* The rows of one table that differ. Each list is written with buf_put_bytes(). */
struct merge_diff {
    struct buf live;     /* key and value of each previous row that the archive lacks or changes */
    struct buf restored; /* key of each row that only the archive has */
};
/* Compares the rows of @t whose keys start with @prefix. */
void merge_diff_init(struct merge_diff *d,
                     const struct merge *m,
                     enum table t,
                     struct slice prefix);
void merge_diff_fini(struct merge_diff *d);
/* Copies the restored row @key of @t to @copy, which is emptied first. Returns false if the row
 * does not exist. */
bool merge_copy_row(const struct merge *m, enum table t, struct slice key, struct buf *copy);
/* Copies the previous rows of @t whose keys start with @prefix into the restored state. */
void merge_keep_rows(const struct merge *m, enum table t, struct slice prefix);

/* restore_acl.c: keeps the live policies, roles and global tokens if they were replicated. */
void merge_replicated_acls(const struct merge *m);
/* restore_acl.c: deletes the revoked tokens again. If that includes a management token, it keeps
 * the live management tokens, so that the operator is not locked out. */
void merge_revocations(const struct merge *m);
/* restore_catalog.c: keeps the live nodes, instances and checks, and makes the checks of all other
 * instances pending. It fills @m->servers and @m->added. */
void merge_catalog(struct merge *m);
/* restore_catalog.c: gives the added instances and nodes their saved maintenance. It needs no
 * previous state. */
void merge_saved_checks(const struct merge *m);
/* restore_catalog.c: starts to move instances from servers that only the archive has to live
 * servers. It needs no previous state. */
void merge_rehome(const struct merge *m);
/* restore_locks.c: keeps the live sessions and their locks. It follows merge_catalog(). */
void merge_locks(const struct merge *m);
/* restore_locks.c: invalidates the restored sessions whose node or checks are missing or critical.
 * It is for a restore that keeps the catalog and no live session. */
void merge_validate_sessions(const struct merge *m);

#endif
