/* The past: rows as they were. Header for registry/ only.
 *
 * While the writer's transaction has a number (tx_history_begin()), each row that it changes is
 * kept as it was before, with that number. A reader's transaction that has gone back to a number
 * (tx_read_at()) sees each row as it was after the change with that number, through the same
 * functions as always; so whoever reads the tables reads the past as well.
 *
 * Only what somebody asks for is kept (mvcc_rows.h): indexes of changes, tombstones and the like
 * are those of now. T_BY_STATE is not kept either, as each result of a check would cost three rows
 * instead of one: reg_state_checks() looks at the checks themselves.
 *
 * Here is how it is stored; history.h says for how long. */
#ifndef REGISTRY_HISTORY_MVCC_H_
#define REGISTRY_HISTORY_MVCC_H_

#include "registry/storage/tables.h"

/* The writer: rows that are changed from now on are kept as they were before the change @number, at
 * @ms in Unix time; 0: they are not. Neither ever goes down. @by: whose doing it is (author.h), or
 * empty; borrowed until the next call, or tx_history_end(). */
void tx_history_begin(struct tx *tx, uint64_t number, int64_t ms, struct slice by);
/* The entry is over. */
void tx_history_end(struct tx *tx);
/* The newest part of it is in memory. Write that, for whoever reads the file and not the tables. */
void mvcc_write(struct tx *tx);
/* A reader: until tx_read_end() show what was after the change @number; 0: what is. */
void tx_read_at(struct tx *tx, uint64_t number);
uint64_t tx_read_index(const struct tx *tx);

/* The changes of an entry that are kept, and when they were. */
struct mvcc_moment {
    uint64_t first, last;
    int64_t ms;
};
/* Those of the last entry that begins with @number or before, that was not later than @ms; false:
 * there are none. */
bool mvcc_moment_of(struct tx *tx, uint64_t number, struct mvcc_moment *out);
bool mvcc_moment_at(struct tx *tx, int64_t ms, struct mvcc_moment *out);

/* A row of a record that a change wrote, as the journal tells it. */
struct mvcc_event {
    uint64_t number;
    int64_t ms;
    enum table table;
    struct slice key;
    struct slice by; /* whose doing it was: author.h */
};
/* Those of the changes behind @number, oldest first; or from it down, newest first. From malloc().
 */
struct mvcc_walk;
struct mvcc_walk *mvcc_walk_new(struct tx *tx, uint64_t number, bool down);
bool mvcc_walk_next(struct mvcc_walk *w, struct mvcc_event *out);
void mvcc_walk_free(struct mvcc_walk *w);

/* Whose doing the change @number was; empty: the cluster's, or it is not kept. */
struct slice mvcc_author(struct tx *tx, uint64_t number);
/* A row that is not there after the change @number: by which one it went; 0: by none that is kept.
 */
uint64_t mvcc_deleted_at(struct tx *tx, enum table t, struct slice key, uint64_t number);

/* Of a table without stamps (mvcc_rows.h) that is the whole story: each change of the rows whose
 * key begins with @prefix, sorted by key and number, with what the row was before it; empty: it was
 * not there. @each returns whether to go on; what it gets is borrowed until then. */
typedef bool (*mvcc_version_fn)(void *arg, struct slice key, uint64_t number, struct slice was);
void mvcc_versions(struct tx *tx,
                   enum table t,
                   struct slice prefix,
                   mvcc_version_fn each,
                   void *arg);

/* What a reader finds in the past may have been made for it, and lives until tx_read_end(); or
 * until what was made since @mark is given back. */
const void *tx_mvcc_mark(const struct tx *tx);
void tx_mvcc_release(struct tx *tx, const void *mark);

/* The writer: erase what the row @key said before the change @number, in so many versions: @erase
 * writes what is to be kept of each. That it was there, and when it changed, stays. */
typedef void (*mvcc_erase_fn)(struct slice was, struct buf *out);
void mvcc_purge(struct tx *tx,
                enum table t,
                struct slice key,
                uint64_t number,
                unsigned versions,
                mvcc_erase_fn erase);
/* The same for a row of a table without stamps (mvcc_rows.h). It erases a limited number of the
 * versions that ended at or before the change @from. 0 selects the newest versions. */
void mvcc_purge_plain(struct tx *tx,
                      enum table t,
                      struct slice key,
                      uint64_t from,
                      mvcc_erase_fn erase);
/* Return the @from that continues after mvcc_purge_plain(@from), or 0 if no version is left. */
uint64_t mvcc_purge_plain_next(struct tx *tx, enum table t, struct slice key, uint64_t from);

/* The writer: look at some @rows of what is kept, from where the last call ended, and forget what
 * ended at @upto or before. True: all of that is forgotten. */
bool mvcc_expire(struct tx *tx, uint64_t upto, unsigned rows);
/* Bytes that the past takes. */
uint64_t mvcc_size(struct tx *tx);

#endif
