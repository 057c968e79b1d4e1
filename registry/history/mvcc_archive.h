/* The past on its way into an archive, and back. Header for registry/ only.
 *
 * Anybody can make an archive. So each version of a row stands there whole, and none needs another
 * one; and what comes back is read without trust (snapshot_past.c). */
#ifndef REGISTRY_HISTORY_MVCC_ARCHIVE_H_
#define REGISTRY_HISTORY_MVCC_ARCHIVE_H_

#include "registry/history/mvcc.h"

/* What a row was before the change @number. */
struct mvcc_version {
    enum table table;
    struct slice key; /* mvcc_row_key() of the row's */
    uint64_t number;
    bool existed;
    struct slice value;
};

/* What of a row's key is kept: long ones end in a hash. */
struct slice mvcc_row_key(struct slice key);

#define MVCC_MS_MAX (INT64_MAX / 1000000) /* of a time: clocks count in ns */

struct mvcc_export {
    uint64_t floor; /* only changes behind it */
    uint64_t end;   /* the change by which the archive takes the place of all rows there are */
    /* Is the row @key of @t the same after that? Otherwise it is told how it was before. */
    bool (*stays)(void *arg, enum table t, struct slice key, struct slice value);
    bool (*version)(void *arg, const struct mvcc_version *v); /* false: no more */
    bool (*journal)(void *arg, struct slice key, struct slice value);
    void *arg;
};

/* Call @version for all versions of all rows: table by table, key by key, the newest first. Only in
 * a reader's transaction that has not gone back, as the next. */
void mvcc_read_versions(struct tx *tx, const struct mvcc_export *r);
/* Call @journal for the journal's rows, which tell only that something changed, and by whom. False:
 * it said so. */
bool mvcc_read_journal(struct tx *tx, const struct mvcc_export *r);

/* Is it a row of the journal as mvcc_read_journal() tells it, of changes up to @end? */
bool mvcc_journal_is_valid(struct slice key, struct slice value, uint64_t end);

/* The writer: versions on their way into their places; all 0 at first. As the newest of a row come
 * first, some are gathered and then written the other way round, which fills the pages. */
struct mvcc_group {
    struct mvcc_version last; /* that was added; its value is not kept */
    struct buf rows;          /* as they are stored */
    struct buf places;        /* size_t each, where a row begins there */
    size_t whole, whole_size; /* the last version there that is whole ... */
    unsigned since;           /* ... which came so many ago; 0: there is none */
};
/* @v lives until mvcc_group_end(), which writes what is left and frees @g. */
void mvcc_put_version(struct tx *tx, struct mvcc_group *g, const struct mvcc_version *v);
void mvcc_group_end(struct tx *tx, struct mvcc_group *g);
/* The row @key, which is there, was not before the change @number, unless more is known of that. */
void mvcc_mark_absent(struct tx *tx, enum table t, struct slice key, uint64_t number);
/* Other tables of the past have taken the place of those that there were. What is changed from now
 * on has the number @number, at @ms; the author is still the same. */
void mvcc_restart(struct tx *tx, uint64_t number, int64_t ms);

#endif
