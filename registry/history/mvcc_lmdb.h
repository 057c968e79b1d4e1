/* What tables_lmdb.c, mvcc_lmdb.c and mvcc_write_lmdb.c share, and nobody else may see. */
#ifndef REGISTRY_HISTORY_MVCC_LMDB_H_
#define REGISTRY_HISTORY_MVCC_LMDB_H_

#include "registry/history/mvcc.h"
#include "registry/history/mvcc_diff.h"
#include "registry/history/mvcc_rows.h"
#include "registry/storage/tables_lmdb.h"

/* How a row was before a change, in T_VERSIONS: not there; as the value behind that; or as a diff
 * of the next version that is whole tells it, of so many bytes (u16). An archive brings the last
 * ones.
 */
enum mvcc_was { WAS_NONE, WAS_WHOLE, WAS_NEAR };
/* What became of a row; with CHANGED_BY comes what differs from what it is afterwards. */
enum mvcc_change { CHANGE_CREATED, CHANGE_CHANGED, CHANGE_CHANGED_BY, CHANGE_DELETED };

enum {
    WHOLE_EVERY = 10,   /* of so many versions that an archive brought one is whole */
    MVCC_KEY_MAX = 503, /* bytes that T_VERSIONS has of a row's key: mvcc_short_key() */
    MVCC_AUTHOR = 255,  /* mvcc_item.table: who made the change (author.h), in its key */
    JOURNAL_VERSION = 1,
    JOURNAL_HEAD = 1 + 8 + 2, /* bytes before the items of a row */
};

#define MVCC_NUMBER_MAX ((UINT64_MAX >> 8) - 1) /* of a change: keys have 7 bytes for them */

/* Rows of T_VERSIONS are sorted by table, key and number. */
int mvcc_compare(const MDB_val *a, const MDB_val *b);
void mvcc_key(struct mvcc_key *k, enum table t, struct slice key, uint64_t number);
uint64_t mvcc_number(struct slice key);
struct slice mvcc_journal_key(char p[8], uint64_t number);
MDB_cursor *mvcc_open(struct tx *tx, enum table t);
/* What T_VERSIONS has of a row's key: long ones end in a hash. */
struct slice mvcc_short_key(struct slice key);

/* A row of T_VERSIONS. */
struct mvcc_entry {
    enum table table;
    struct slice key;
    uint64_t number;
    struct slice value;
};
/* The one to which @op leads from @k; the first of the row @key with @number or a higher one, else
 * the one behind these. False: there is none. */
bool mvcc_entry_at(MDB_cursor *c, MDB_val k, MDB_cursor_op op, struct mvcc_entry *out);
bool mvcc_entry_seek(MDB_cursor *c,
                     enum table t,
                     struct slice key,
                     uint64_t number,
                     struct mvcc_entry *out);
/* What the row was; it may stand in @room. */
struct slice mvcc_entry_value(struct tx *tx, const struct mvcc_entry *e, char room[MVCC_DIFF_MAX]);
/* The next version behind @number that is whole, if it is near enough for a diff. */
bool mvcc_next_full_version(struct tx *tx,
                            enum table t,
                            struct slice key,
                            uint64_t number,
                            struct slice *value);

/* One row in a row of T_JOURNAL. */
struct mvcc_item {
    uint16_t later; /* how many changes after the first of the row */
    enum table table;
    uint8_t change; /* enum mvcc_change */
    struct slice key;
    uint16_t size; /* CHANGED_BY: of the value before ... */
    struct slice diff;
};
/* The items of the last row that begins with @number or before, or of the first one that begins
 * with it or later. False: there is none. */
bool mvcc_items(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items);
bool mvcc_items_from(struct tx *tx, uint64_t number, struct mvcc_moment *row, struct rd *items);
bool mvcc_items_next(struct rd *items, struct mvcc_item *out);
/* The item by which the change @number tells what the record @key was before. False: it is not
 * told so; an archive that somebody made may lack it. */
bool mvcc_item_find(struct tx *tx,
                    uint64_t number,
                    enum table t,
                    struct slice key,
                    struct mvcc_item *out);
/* Make of @later, in @room, what @item says that it was before. */
struct slice mvcc_apply(const struct mvcc_item *item, struct slice later, char room[MVCC_DIFF_MAX]);

/* Write a row of T_JOURNAL: first this, then its items. */
void mvcc_journal_head(struct buf *b, const struct mvcc_moment *row);
void mvcc_item_put(struct buf *b, uint16_t later, uint8_t table, uint8_t change, struct slice key);
/* Write what the entry has changed so far, so that it can be read and changed. */
void mvcc_flush(struct tx *tx);

/* The newest rows of the journal, which are not written yet. The writer: add one; false: it has to
 * be written, and those that are there before it. */
bool mvcc_tail_add(struct tx *tx, uint64_t first, struct slice row);
void mvcc_tail_write(struct tx *tx);
/* They are forgotten. */
void mvcc_tail_drop(struct tx *tx);
/* The last one that begins with @number or before; the first one that begins with it or later. */
bool mvcc_tail_last(struct tx *tx, uint64_t number, uint64_t *first, struct slice *row);
bool mvcc_tail_from(struct tx *tx, uint64_t number, uint64_t *first, struct slice *row);
/* Renew a reader's transaction. What LMDB says. */
int mvcc_tail_begin(struct tx *tx);
void mvcc_tail_end(struct tx *tx);
/* The writer's transaction is committed; the tables are closed. */
void mvcc_tail_committed(struct tables *t);
void mvcc_tail_fini(struct tables *t);

/* The writer is about to change a row: how it is, and how it will be; or NULL. */
void mvcc_before_write(struct tx *tx,
                       enum table t,
                       struct slice key,
                       const struct slice *was,
                       const struct slice *now);
/* Store what was noted of the change under way. */
void mvcc_settle(struct tx *tx);
void mvcc_pending_fini(struct mvcc_pending *p);

/* ---- what a reader keeps for its next look: mvcc_reader_lmdb.c ---- */

/* NULL: there is no memory. */
struct mvcc_reader *mvcc_reader_new(void);
void mvcc_reader_free(struct mvcc_reader *r);
/* Values that were made for the reader are about to be freed; its transaction ends. */
void mvcc_reader_forget(struct mvcc_reader *r);
void mvcc_reader_end(struct mvcc_reader *r);
/* A reader's cursor of the table @in; of T_VERSIONS one that stays near the rows of the table @of.
 * It stays open, and is the caller's until somebody asks for the same again. */
MDB_cursor *mvcc_reader_cursor(struct tx *tx, enum table in, enum table of);
/* What the record @key was at tx->at, if that was found lately: false, it was not. */
bool mvcc_recall(struct tx *tx, enum table t, struct slice key, bool *was, struct slice *value);
void mvcc_retain(struct tx *tx, enum table t, struct slice key, bool was, struct slice value);

/* A copy of @s, as tx_mvcc_release() frees it. */
struct slice mvcc_value_new(struct tx *tx, struct slice s);
/* What the row @key was. @e: its first entry behind tx->at, or NULL; @now: the row as it is, or
 * NULL. False: it was not there. */
bool mvcc_resolve(struct tx *tx,
                  enum table t,
                  struct slice key,
                  const struct mvcc_entry *e,
                  const struct slice *now,
                  struct slice *value);
/* As tx_get() and the functions of cursors, for a transaction that has gone back. */
bool mvcc_get(struct tx *tx, enum table t, struct slice key, struct slice *value);
struct mvcc_cursor;
struct mvcc_cursor *mvcc_cursor(struct tx *tx, enum table t, struct slice within);
void mvcc_cursor_free(struct mvcc_cursor *c);
bool mvcc_seek(struct mvcc_cursor *c, struct slice key, struct slice *found, struct slice *value);
bool mvcc_next(struct mvcc_cursor *c, struct slice *found, struct slice *value);
bool mvcc_find(struct mvcc_cursor *c, struct slice key, struct slice *value);

#endif
