/* The stored form of row versions. Only the LMDB adapters of history/ and storage/ may include this
 * header. mvcc_write_lmdb.c describes the formats. */
#ifndef REGISTRY_HISTORY_MVCC_LMDB_H_
#define REGISTRY_HISTORY_MVCC_LMDB_H_

#include "registry/history/mvcc.h"
#include "registry/history/mvcc_diff.h"
#include "registry/history/mvcc_rows.h"
#include "registry/storage/tables_lmdb.h"

/* The first byte of a version: the row was absent, or its value follows, or its u16 size and a
 * delta from the next full version follow. Only a restore writes the last form. */
enum mvcc_form { VERSION_ABSENT, VERSION_FULL, VERSION_DELTA };
/* The type of a journal item. CHANGE_DELTA has a delta from the new value to the old one. */
enum mvcc_change { CHANGE_CREATED, CHANGE_UPDATED, CHANGE_DELTA, CHANGE_DELETED };

enum {
    FULL_VERSION_INTERVAL = 10, /* the greatest distance between full versions after a restore */
    MVCC_KEY_MAX = 503,         /* the bytes of a row's key that T_VERSIONS stores */
    MVCC_AUTHOR = 255,          /* as mvcc_item.table: the item's key is the author (author.h) */
    JOURNAL_VERSION = 1,
    JOURNAL_HEAD = 1 + 8 + 2, /* the bytes before the items of a journal row */
};

/* ---- T_VERSIONS (mvcc_lmdb.c) ---- */

struct mvcc_entry {
    enum table table;
    struct slice key;
    uint64_t number; /* the change that ended this version */
    struct slice value;
};

/* Compare two keys by table, row key and number. */
int mvcc_compare(const MDB_val *a, const MDB_val *b);
void mvcc_key(struct mvcc_key *k, enum table t, struct slice key, uint64_t number);
uint64_t mvcc_number(struct slice key);
/* Truncate @key to MVCC_KEY_MAX bytes. It stays unique, because long keys end in a hash. */
struct slice mvcc_short_key(struct slice key);
/* Move @c with @op, or to the first entry at or after the given one. Returns false at the end. */
bool mvcc_entry_at(MDB_cursor *c, MDB_val k, MDB_cursor_op op, struct mvcc_entry *out);
bool mvcc_entry_seek(MDB_cursor *c,
                     enum table t,
                     struct slice key,
                     uint64_t number,
                     struct mvcc_entry *out);
/* Find the nearest entry of the row @key from @number on in the given direction. */
bool mvcc_entry_find(struct tx *tx,
                     enum table t,
                     struct slice key,
                     uint64_t number,
                     bool backward,
                     struct mvcc_entry *out);
/* Return the row's value in @e. The result may point into @out. */
struct slice mvcc_entry_value(struct tx *tx, const struct mvcc_entry *e, char out[MVCC_DIFF_MAX]);
/* Find the row at tx->at, given its first later @entry and its @current value, or NULL for either.
 * Returns false if the row did not exist. */
bool mvcc_resolve(struct tx *tx,
                  enum table t,
                  struct slice key,
                  const struct mvcc_entry *entry,
                  const struct slice *current,
                  struct slice *value);

/* These implement tx_get() and the cursors of tables.h at tx->at (mvcc_cursor_lmdb.c). */
bool mvcc_get(struct tx *tx, enum table t, struct slice key, struct slice *value);
struct mvcc_cursor *mvcc_cursor(struct tx *tx, enum table t, struct slice within);
void mvcc_cursor_free(struct mvcc_cursor *c);
bool mvcc_seek(struct mvcc_cursor *c, struct slice key, struct slice *found, struct slice *value);
bool mvcc_next(struct mvcc_cursor *c, struct slice *found, struct slice *value);
bool mvcc_find(struct mvcc_cursor *c, struct slice key, struct slice *value);

/* ---- T_JOURNAL (mvcc_journal_lmdb.c) ---- */

struct mvcc_item {
    uint16_t offset; /* the change's offset from the row's first number */
    enum table table;
    uint8_t change; /* enum mvcc_change */
    struct slice key;
    uint16_t size; /* CHANGE_DELTA: the size of the old value */
    struct slice diff;
};

struct slice mvcc_journal_key(char p[8], uint64_t number);
/* Find the last row that starts at or before @number, or the first that starts at or after it. */
bool mvcc_items(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items);
bool mvcc_items_from(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items);
bool mvcc_items_next(struct rd *items, struct mvcc_item *out);
/* Find the delta of the record @key in the change @number. Restored history has none. */
bool mvcc_item_find(struct tx *tx,
                    uint64_t number,
                    enum table t,
                    struct slice key,
                    struct mvcc_item *out);
/* Apply the delta of @item to the value @later, and return the old value in @out. */
struct slice mvcc_apply(const struct mvcc_item *item, struct slice later, char out[MVCC_DIFF_MAX]);

/* ---- Writing (mvcc_write_lmdb.c) ---- */

/* Record that the row is about to change from @before to @after. NULL stands for an absent row. */
void mvcc_before_write(struct tx *tx,
                       enum table t,
                       struct slice key,
                       const struct slice *before,
                       const struct slice *after);
/* Write all history up to now, including the current entry's, so that it can be read or edited. */
void mvcc_flush(struct tx *tx);
/* Encode a journal row: first its head, then its items. */
void mvcc_journal_head(struct buf *b, const struct mvcc_moment *row);
void mvcc_item_put(struct buf *b, uint16_t offset, uint8_t table, uint8_t change, struct slice key);
void mvcc_pending_fini(struct mvcc_pending *p);

/* ---- The journal's tail in memory (mvcc_tail_lmdb.c) ---- */

/* Append a row. Returns false if the caller must write the tail and then the row. */
bool mvcc_tail_add(struct tx *tx, uint64_t first, struct slice row);
/* Move the rows to T_JOURNAL, or discard them. */
void mvcc_tail_write(struct tx *tx);
void mvcc_tail_drop(struct tx *tx);
/* Find the nearest row that starts at @number, or else beyond it in the given direction. */
bool mvcc_tail_find(struct tx *tx,
                    uint64_t number,
                    bool backward,
                    uint64_t *first,
                    struct slice *row);
/* Renew a reader's transaction together with its view of the tail. Returns an LMDB code. */
int mvcc_tail_begin(struct tx *tx);
void mvcc_tail_end(struct tx *tx);
/* Call these after the writer's commit, and when the tables close. */
void mvcc_tail_committed(struct tables *t);
void mvcc_tail_fini(struct tables *t);

/* ---- A transaction's resources (mvcc_reader_lmdb.c) ---- */

struct mvcc_reader *mvcc_reader_new(void); /* NULL if memory is exhausted */
void mvcc_reader_free(struct mvcc_reader *reader);
void mvcc_reader_end(struct mvcc_reader *reader); /* at the end of each transaction */
/* Open a cursor on the current rows of @t. The caller closes it. */
MDB_cursor *mvcc_open(struct tx *tx, enum table t);
/* Borrow a cursor on T_JOURNAL, or on T_VERSIONS for versions of the table @near, and return it. */
MDB_cursor *mvcc_cursor_get(struct tx *tx, enum table t, enum table near);
void mvcc_cursor_put(struct tx *tx, MDB_cursor *cursor);
/* Return a copy of @s that tx_mvcc_release() frees. */
struct slice mvcc_value_new(struct tx *tx, struct slice s);
/* Look up or cache a record at tx->at. A NULL value stands for an absent record. */
bool mvcc_cache_find(struct tx *tx, enum table t, struct slice key, struct slice *value);
void mvcc_cache_put(struct tx *tx, enum table t, struct slice key, struct slice value);

#endif
