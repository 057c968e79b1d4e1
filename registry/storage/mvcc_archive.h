/* Exports history to a snapshot and imports it again. For registry/ only.
 *
 * A snapshot is untrusted input (snapshot_past.c). It therefore stores each version in full, so
 * that no version depends on another. */
#ifndef REGISTRY_STORAGE_MVCC_ARCHIVE_H_
#define REGISTRY_STORAGE_MVCC_ARCHIVE_H_

#include "registry/storage/mvcc.h"

#define MVCC_MS_MAX (INT64_MAX / 1000000) /* the latest time that fits in nanoseconds */

/* The state of a row before the change @number. */
struct mvcc_version {
    enum table table;
    struct slice key; /* see mvcc_short_key() */
    uint64_t number;
    bool existed;
    struct slice value;
};

/* Return the part of a row's key that history stores. It is unique: long keys end in a hash. */
struct slice mvcc_short_key(struct slice key);

struct mvcc_export {
    uint64_t floor; /* only later changes are exported */
    uint64_t end;   /* the change at which the snapshot's rows replace the current ones */
    /* Return whether the snapshot has this row unchanged. If not, the row becomes a version. */
    bool (*stays)(void *arg, enum table table, struct slice key, struct slice value);
    /* These receive the output, and return false to stop. */
    bool (*version)(void *arg, const struct mvcc_version *version);
    bool (*journal)(void *arg, struct slice key, struct slice value);
    void *arg;
};

/* Export all versions by table and key, newest first. @tx is a reader of the current state. */
void mvcc_read_versions(struct tx *tx, const struct mvcc_export *export);
/* Export the journal's rows without their deltas. Returns false if the callback stopped it. */
bool mvcc_read_journal(struct tx *tx, const struct mvcc_export *export);
/* Return whether this is a valid exported journal row with changes up to @end. */
bool mvcc_journal_is_valid(struct slice key, struct slice value, uint64_t end);

/* The imported versions of one row; initialize it with zeros. They arrive newest first, and are
 * written oldest first, which fills the pages. */
struct mvcc_group {
    struct mvcc_version last; /* the version added last, without its value */
    struct buf rows;          /* the keys and values for T_VERSIONS */
    VECTOR(size_t) offsets;   /* the start of each row */
    size_t base, base_size;   /* the latest full value in `rows` */
    unsigned since;           /* the versions from that value on; 0: there is none */
};

/* Import a version on the writer. It must stay valid until mvcc_group_end(), which writes the
 * remaining versions and frees the group. */
void mvcc_put_version(struct tx *tx, struct mvcc_group *group, const struct mvcc_version *version);
void mvcc_group_end(struct tx *tx, struct mvcc_group *group);
/* Record that a row did not exist before the change @number, unless it has a version there. */
void mvcc_mark_absent(struct tx *tx, struct mvcc_row row, uint64_t number);
/* Continue with the change @number at @ms, and the same author, after the history tables were
 * replaced. */
void mvcc_restart(struct tx *tx, uint64_t number, int64_t ms);

#endif
