/* What tables_lmdb.c, mvcc_lmdb.c and mvcc_write_lmdb.c share, and nobody else may see. */
#ifndef REGISTRY_PAST_LMDB_H_
#define REGISTRY_PAST_LMDB_H_

#include "registry/history/mvcc.h"
#include "registry/history/mvcc_diff.h"
#include "registry/history/mvcc_rows.h"
#include "registry/storage/tables_lmdb.h"

/* How a row was before a change, in T_PAST: not there; as the value behind that; or as a diff of
 * the next version that is whole tells it, of so many bytes (u16). An archive brings the last ones.
 */
enum past_was { WAS_NONE, WAS_WHOLE, WAS_NEAR };
/* What became of a row; with CHANGED_BY comes what differs from what it is afterwards. */
enum past_change { CHANGE_CREATED, CHANGE_CHANGED, CHANGE_CHANGED_BY, CHANGE_DELETED };

enum {
    WHOLE_EVERY = 10,   /* of so many versions that an archive brought one is whole */
    PAST_KEY_MAX = 503, /* bytes that T_PAST has of a row's key: past_cut() */
    PAST_AUTHOR = 255,  /* past_item.table: who made the change (author.h), in its key */
    JOURNAL_VERSION = 1,
    JOURNAL_HEAD = 1 + 8 + 2, /* bytes before the items of a row */
};

#define PAST_NUMBER_MAX ((UINT64_MAX >> 8) - 1) /* of a change: keys have 7 bytes for them */

/* Rows of T_PAST are sorted by table, key and number. */
int past_compare(const MDB_val *a, const MDB_val *b);
void past_key(struct past_key *k, enum table t, struct slice key, uint64_t number);
uint64_t past_number(struct slice key);
struct slice past_journal_key(char p[8], uint64_t number);
MDB_cursor *past_open(struct tx *tx, enum table t);
/* What T_PAST has of a row's key: long ones end in a hash. */
struct slice past_cut(struct slice key);

/* A row of T_PAST. */
struct past_entry {
    enum table table;
    struct slice key;
    uint64_t number;
    struct slice value;
};
/* The one to which @op leads from @k; the first of the row @key with @number or a higher one, else
 * the one behind these. False: there is none. */
bool past_entry_at(MDB_cursor *c, MDB_val k, MDB_cursor_op op, struct past_entry *out);
bool past_entry_seek(MDB_cursor *c,
                     enum table t,
                     struct slice key,
                     uint64_t number,
                     struct past_entry *out);
/* What the row was; it may stand in @room. */
struct slice past_entry_value(struct tx *tx, const struct past_entry *e, char room[PAST_DIFF_MAX]);
/* The next version behind @number that is whole, if it is near enough for a diff. */
bool past_whole_behind(struct tx *tx,
                       enum table t,
                       struct slice key,
                       uint64_t number,
                       struct slice *value);

/* One row in a row of T_JOURNAL. */
struct past_item {
    uint16_t later; /* how many changes after the first of the row */
    enum table table;
    uint8_t change; /* enum past_change */
    struct slice key;
    uint16_t size; /* CHANGED_BY: of the value before ... */
    struct slice diff;
};
/* The items of the last row that begins with @number or before, or of the first one that begins
 * with it or later. False: there is none. */
bool past_items(struct tx *tx, uint64_t number, struct past_moment *row, struct rd *items);
bool past_items_from(struct tx *tx, uint64_t number, struct past_moment *row, struct rd *items);
bool past_items_next(struct rd *items, struct past_item *out);
/* The item by which the change @number tells what the record @key was before. False: it is not
 * told so; an archive that somebody made may lack it. */
bool past_item_find(struct tx *tx,
                    uint64_t number,
                    enum table t,
                    struct slice key,
                    struct past_item *out);
/* Make of @later, in @room, what @item says that it was before. */
struct slice past_apply(const struct past_item *item, struct slice later, char room[PAST_DIFF_MAX]);

/* Write a row of T_JOURNAL: first this, then its items. */
void past_journal_head(struct buf *b, const struct past_moment *row);
void past_item_put(struct buf *b, uint16_t later, uint8_t table, uint8_t change, struct slice key);
/* Write what the entry has changed so far, so that it can be read and changed. */
void past_flush(struct tx *tx);

/* The newest rows of the journal, which are not written yet. The writer: add one; false: it has to
 * be written, and those that are there before it. */
bool past_tail_add(struct tx *tx, uint64_t first, struct slice row);
void past_tail_write(struct tx *tx);
/* They are forgotten. */
void past_tail_drop(struct tx *tx);
/* The last one that begins with @number or before; the first one that begins with it or later. */
bool past_tail_last(struct tx *tx, uint64_t number, uint64_t *first, struct slice *row);
bool past_tail_from(struct tx *tx, uint64_t number, uint64_t *first, struct slice *row);
/* Renew a reader's transaction. What LMDB says. */
int past_tail_begin(struct tx *tx);
void past_tail_end(struct tx *tx);
/* The writer's transaction is committed; the tables are closed. */
void past_tail_committed(struct tables *t);
void past_tail_fini(struct tables *t);

/* The writer is about to change a row: how it is, and how it will be; or NULL. */
void past_note(struct tx *tx,
               enum table t,
               struct slice key,
               const struct slice *was,
               const struct slice *now);
/* Store what was noted of the change under way. */
void past_settle(struct tx *tx);
void past_pending_fini(struct past_pending *p);

/* ---- what a reader keeps for its next look: mvcc_reader_lmdb.c ---- */

/* NULL: there is no memory. */
struct past_reader *past_reader_new(void);
void past_reader_free(struct past_reader *r);
/* Values that were made for the reader are about to be freed; its transaction ends. */
void past_reader_forget(struct past_reader *r);
void past_reader_end(struct past_reader *r);
/* A reader's cursor of the table @in; of T_PAST one that stays near the rows of the table @of. It
 * stays open, and is the caller's until somebody asks for the same again. */
MDB_cursor *past_reader_cursor(struct tx *tx, enum table in, enum table of);
/* What the record @key was at tx->at, if that was found lately: false, it was not. */
bool past_recall(struct tx *tx, enum table t, struct slice key, bool *was, struct slice *value);
void past_retain(struct tx *tx, enum table t, struct slice key, bool was, struct slice value);

/* A copy of @s, as tx_past_release() frees it. */
struct slice past_value_new(struct tx *tx, struct slice s);
/* What the row @key was. @e: its first entry behind tx->at, or NULL; @now: the row as it is, or
 * NULL. False: it was not there. */
bool past_resolve(struct tx *tx,
                  enum table t,
                  struct slice key,
                  const struct past_entry *e,
                  const struct slice *now,
                  struct slice *value);
/* As tx_get() and the functions of cursors, for a transaction that has gone back. */
bool past_get(struct tx *tx, enum table t, struct slice key, struct slice *value);
struct past_cursor;
struct past_cursor *past_cursor(struct tx *tx, enum table t, struct slice within);
void past_cursor_free(struct past_cursor *c);
bool past_seek(struct past_cursor *c, struct slice key, struct slice *found, struct slice *value);
bool past_next(struct past_cursor *c, struct slice *found, struct slice *value);
bool past_find(struct past_cursor *c, struct slice key, struct slice *value);

#endif
