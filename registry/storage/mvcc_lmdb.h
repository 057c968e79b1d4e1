/* The stored form of row versions. Only the LMDB adapters of history/ and storage/ may include this
 * header. mvcc_write_lmdb.c describes the formats. */
#ifndef REGISTRY_STORAGE_MVCC_LMDB_H_
#define REGISTRY_STORAGE_MVCC_LMDB_H_

#include "registry/storage/mvcc_archive.h"
#include "registry/storage/mvcc_diff.h"
#include "registry/storage/mvcc_rows.h"
#include "registry/storage/tables_lmdb.h"

/* The first byte of a version: the row was absent, or its value follows, or its u16 size and a
 * delta from the next full version follow. Only a restore writes the last form. */
enum mvcc_form { VERSION_ABSENT, VERSION_FULL, VERSION_DELTA };
/* The type of a journal item. CHANGE_DELTA has a delta from the new value to the old one. */
enum mvcc_change { CHANGE_CREATED, CHANGE_UPDATED, CHANGE_DELTA, CHANGE_DELETED };

enum {
    FULL_VERSION_INTERVAL = 10, /* the greatest distance between full versions after a restore */
    MVCC_KEY_MAX = 503,         /* the bytes of a row's key that T_VERSIONS stores */
    JOURNAL_VERSION = 1,
    JOURNAL_HEAD = 1 + 8 + 2, /* the bytes before the items of a journal row */
};

/* Numbers that no table has: the journal item of an author, and the rows of the change log's index.
 */
/* NOLINTBEGIN(clang-analyzer-optin.core.EnumCastOutOfRange) */
#define AUTHOR_TABLE ((enum table)255)
#define INDEX_TABLE ((enum table)254)
/* NOLINTEND(clang-analyzer-optin.core.EnumCastOutOfRange) */

/* Exit the process unless @ok, the result of decoding stored history. */
static inline void mvcc_require_intact(bool ok)
{
    tables_must(ok ? 0 : MDB_CORRUPTED, "read (history)");
}

static inline bool mvcc_row_eq(struct mvcc_row a, struct mvcc_row b)
{
    return a.table == b.table && slice_eq(a.key, b.key);
}

/* ---- T_VERSIONS (mvcc_lmdb.c) ---- */

/* Compare two keys by table, row key and number. */
int mvcc_compare(const MDB_val *a, const MDB_val *b);
/* Build the key of a version in @k, and return it. */
struct slice mvcc_key(struct mvcc_key *k, struct mvcc_row row, uint64_t number);
uint64_t mvcc_number(struct slice key);
/* Move @c to the first entry at or after the given one. Returns false at the end of the table. */
bool mvcc_entry_seek(MDB_cursor *c, struct mvcc_row row, uint64_t number, struct mvcc_entry *out);
/* Find the first entry of @row at or after @number, or its last entry at or before @number. */
bool mvcc_entry_from(struct tx *tx, struct mvcc_row row, uint64_t number, struct mvcc_entry *out);
bool mvcc_entry_upto(struct tx *tx, struct mvcc_row row, uint64_t number, struct mvcc_entry *out);
/* Return the row's value in @e. The result may point into @out. */
struct slice mvcc_entry_value(struct tx *tx, const struct mvcc_entry *e, char out[MVCC_DIFF_MAX]);
/* Find @row at tx->at. Its first later @entry takes precedence. If that is NULL, *@value must be
 * the row's current value. Returns false if the row did not exist. */
bool mvcc_resolve(struct tx *tx,
                  struct mvcc_row row,
                  const struct mvcc_entry *entry,
                  struct slice *value);

/* These implement tx_get() and the cursors of tables.h at tx->at (mvcc_cursor_lmdb.c). */
bool mvcc_get(struct tx *tx, struct mvcc_row row, struct slice *value);
struct mvcc_cursor *mvcc_cursor(struct tx *tx, enum table t, struct slice within);
void mvcc_cursor_free(struct mvcc_cursor *c);
bool mvcc_seek(struct mvcc_cursor *c, struct slice key, struct slice *found, struct slice *value);
bool mvcc_next(struct mvcc_cursor *c, struct slice *found, struct slice *value);
bool mvcc_find(struct mvcc_cursor *c, struct slice key, struct slice *value);

/* ---- T_JOURNAL (mvcc_journal_lmdb.c) ---- */

struct journal_item {
    uint64_t number;
    struct mvcc_row row;
    uint8_t change; /* enum mvcc_change */
    uint16_t size;  /* CHANGE_DELTA: the size of the old value */
    struct slice diff;
};

struct slice journal_key(char p[8], uint64_t number);
/* Decode the head of the row with the number @first. Returns false if it is malformed. */
bool journal_decode(uint64_t first, struct slice value, struct journal_row *out);
bool journal_item_next(struct journal_row *row, struct journal_item *out);
/* Find the item of @row in the change @number. Restored history has no CHANGE_DELTA. */
bool journal_find_item(struct tx *tx,
                       uint64_t number,
                       struct mvcc_row row,
                       enum mvcc_change change,
                       struct journal_item *out);
/* Apply a stored delta to the value @later, and return the old value of @size bytes in @out. */
struct slice mvcc_apply(struct slice diff,
                        size_t size,
                        struct slice later,
                        char out[MVCC_DIFF_MAX]);

/* ---- Writing (mvcc_write_lmdb.c) ---- */

/* Record that @row is about to change from @before to @after. NULL stands for an absent row. */
void mvcc_before_write(struct tx *tx,
                       struct mvcc_row row,
                       const struct slice *before,
                       const struct slice *after);
/* Store the full version of @row before the change @number. NULL stands for an absent row. */
void mvcc_store(struct tx *tx, struct mvcc_row row, uint64_t number, const struct slice *value);
/* Write all history up to now, including the current entry's, so that it can be read or edited. */
void mvcc_flush(struct tx *tx);
/* Encode a journal row: first its head, then its items. */
void journal_put_head(struct buf *b, const struct journal_row *row);
void journal_put_item(struct buf *b, uint64_t offset, struct mvcc_row row, uint8_t change);
void mvcc_pending_fini(struct mvcc_pending *p);

/* ---- The journal's tail in memory (mvcc_tail_lmdb.c) ---- */

/* Append a row. Returns false if the caller must write the tail and then the row. */
bool mvcc_tail_add(struct tx *tx, uint64_t first, struct slice row);
/* Move the rows to T_JOURNAL, or discard them. */
void mvcc_tail_write(struct tx *tx);
void mvcc_tail_drop(struct tx *tx);
/* Find the nearest row that starts at @number, or else beyond it in the given direction. */
bool mvcc_tail_find(struct tx *tx, uint64_t number, bool backward, struct journal_row *out);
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
bool mvcc_cache_find(struct tx *tx, struct mvcc_row row, struct slice *value);
void mvcc_cache_put(struct tx *tx, struct mvcc_row row, struct slice value);

#endif
