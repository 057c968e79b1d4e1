/* The tables on disk: what LMDB is used for, and nothing else of it. Header for registry/ only.
 *
 * A transaction is a `struct tx`; the writer has one at a time, each reader its own. Any failure of
 * LMDB other than "no such key" ends the process (log_fatal): a state machine that cannot write or
 * read its state has nothing more to say. Slices point into the map and die with the transaction
 * (in the writer's: at the next write). */
#ifndef REGISTRY_TABLES_H_
#define REGISTRY_TABLES_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

/* Each row: what it maps. Composite keys as registry/storage/keys.h makes them. */
enum table {
    T_META,          /* "state" -> applied Raft index, term, registry index, schema, wide indexes */
    T_INDEX,         /* u8 kind, name -> u64 index (all named kinds but services) */
    T_SERVICE_INDEX, /* name -> u64 index; its size is the number of service names */
    T_NODES,         /* node -> node record */
    T_NODE_IDS,      /* uuid, lower case -> key in T_NODES */
    T_SERVICES,      /* node, id -> service record */
    T_BY_NAME,       /* service name, node, id -> key in T_SERVICES */
    T_CHECKS,        /* node, check id -> check record */
    T_BY_INSTANCE,   /* node, service id, check id -> key in T_CHECKS */
    T_BY_SERVICE,    /* service name, node, check id -> key in T_CHECKS (bound checks) */
    T_BY_STATE,      /* status, node, check id -> key in T_CHECKS */
    T_KV,            /* KV key -> kv record */
    T_TOMBS,         /* KV key -> u64 index, the full key */
    T_TOMB_ORDER,    /* BE u64 index, BE u32 sequence -> i64 clock_ns, KV key in T_TOMBS */
    T_SESSIONS,      /* uuid -> session record */
    T_SESSION_BY_NODE,  /* node, uuid -> key in T_SESSIONS */
    T_SESSION_BY_CHECK, /* node, check id, uuid -> key in T_SESSIONS */
    T_HELD,             /* uuid, KV key -> the full KV key that the session holds */
    T_DELAYS,           /* KV key -> i64 clock_ns before which nobody can lock it */
    T_DELAY_ORDER,      /* BE u64 clock_ns, index, BE u32 sequence -> KV key in T_DELAYS */
    T_EVENTS,           /* BE u64 index -> event record */
    T_COORDS,           /* node, segment -> coordinate record */
    T_QUERIES,          /* uuid, lower case -> prepared query record */
    T_QUERY_NAMES,      /* "n", name -> uuid */
    T_ADDRESSES,        /* 'n' or 's' + IP address, node, id -> key in T_NODES or T_SERVICES */
    T_MIRRORS,          /* node, name of a session, check id -> key in T_CHECKS (type "session") */
    T_ROUTES,           /* service, id -> route record; this and the next two: route_merge.c */
    T_ROUTE_ERRORS,     /* service, number -> what is wrong with what it publishes */
    T_ROUTE_TOMBS,      /* BE u64 index, BE u32 sequence -> a route that went */
    T_ACL,              /* kind, id -> record of registry/acl/acl_object.h */
    T_ACL_KEYS,         /* names, secrets and times of expiry -> ids; acl_object.c */
    T_STAGE,            /* what a restore under way has brought so far (apply_restore.c) */
    T_RANGE_TOMBSTONES, /* a table's letter, end of a range -> what of it is dead: range_tombstone.h
                         */
    T_DEFERRED_INDEXES, /* node -> what its services are yet to show: deferred_index.h */
    T_VERSIONS,         /* table, key, number of a change -> what the row was before: mvcc.h */
    T_JOURNAL,          /* BE u64 number of a change -> when it was, and what changed: mvcc.h */
    TABLE_COUNT
};

struct tables; /* the environment; any thread may hold a reference */
struct tx;

/* Open the file @path (made when missing); the caller has the first reference. @read_only: for
 * inspecting a copy that nobody writes to (no lock file). A file that lacks a page in use is
 * E_CORRUPT: reading it would end the process. A process must not open a file twice. */
enum { TABLES_MAP_FILE = 1 }; /* as @map_size: LMDB then maps just the existing pages */
int tables_open(struct tables **out,
                const char *path,
                uint64_t map_size,
                unsigned readers_max,
                bool read_only,
                struct errmsg *e);

/* Checks that every page is either in use once or listed as free once. It reads all pages in use,
 * and nobody may write meanwhile. E_CORRUPT, E_NOMEM, E_IO. */
int tables_check_pages(struct tables *t, struct errmsg *e);

/* What leads to all that one transaction sees: the head of its root page. While a reader stays at
 * that transaction none of its pages is written again, so whoever puts the root back finds it
 * whole, if the file was synced since (tables_sync()). */
enum { ROOT_HEAD = 256 /* bytes; LMDB uses 152 of them */ };
struct tables_root {
    uint64_t txn;   /* transactions have rising numbers */
    uint64_t pages; /* the file has so many */
    uint32_t page_size;
    char head[ROOT_HEAD];
};
/* That of @tx, a reader's, which has begun. No write may have been committed since, or be under
 * way. Also extends the file to its last page, which LMDB may not have written. E_IO, E_NOSPACE. */
int tables_root(struct tx *tx, struct tables_root *out);
/* Make @root the newest transaction of the file @fd, which is not open otherwise. Returns errno. */
int tables_go_back(int fd, const struct tables_root *root);
struct tables *tables_ref(struct tables *t);
/* The last one closes the file. NULL is fine. */
void tables_unref(struct tables *t);
/* Has nobody else a reference? */
bool tables_alone(struct tables *t);
/* Write to the disk what was committed, in pieces, so that others get at it, too. It may take long,
 * and leaves little for tables_sync(), which makes it durable. Any thread. After an error the file
 * must not be used again: what could not be written counts as written from then on. */
int tables_write(struct tables *t);
/* The same for the @size bytes of the file @fd from @at on. */
int disk_write(int fd, uint64_t at, uint64_t size);
int tables_sync(struct tables *t);
/* As long as somebody copies the file: write all to it, and keep nothing of history in memory. */
void tables_copy_begin(struct tables *t);
void tables_copy_end(struct tables *t);
/* A compacted copy to the empty file @fd, not synced. Any thread. E_NOSPACE, E_IO. */
int tables_copy(struct tables *t, int fd, struct errmsg *e);
/* The file itself, for reading its pages; borrowed. */
int tables_fd(struct tables *t);
/* Bytes of the file up to its last page; what it takes of the disk. Any thread. */
uint64_t tables_extent(struct tables *t);
uint64_t tables_on_disk(struct tables *t);

struct tx *tx_write_begin(struct tables *t);
void tx_write_commit(struct tx *tx); /* frees it */
/* Writes from here on can be taken back, until tx_nest_end(), which keeps or undoes them. Not
 * within another nesting. */
void tx_nest_begin(struct tx *tx);
void tx_nest_end(struct tx *tx, bool keep);
/* A reader's transaction, made once and reset: NULL when no reader slot is left. It holds a
 * reference to @t. */
struct tx *tx_read_new(struct tables *t);
void tx_read_free(struct tx *tx);
/* Is @tx of @t? */
bool tx_is_of(const struct tx *tx, const struct tables *t);
/* Those that @tx is of; borrowed. */
struct tables *tx_tables(const struct tx *tx);
/* The number of the transaction that the reader @tx is at. */
uint64_t tx_number(const struct tx *tx);
/* Call @each for the pages that the transactions @from to @to have freed, as far as the reader @tx
 * finds them free. */
void tx_freed(struct tx *tx,
              uint64_t from,
              uint64_t to,
              void (*each)(void *arg, uint64_t page),
              void *arg);
/* The sums that are stored with what @tx reads, and those of the rows that it finds (sums.h).
 * False: there are none stored. */
struct sums;
bool tx_sums(struct tx *tx, struct sums *out);
void tx_sum_rows(struct tx *tx, struct sums *out);
/* Before anybody else writes: sum all rows anew, as a version without sums may have written. */
void tables_sum(struct tables *t);
/* Rows put and deleted since the last call: how much there was to write. */
uint64_t tables_written(struct tables *t);
void tx_read_begin(struct tx *tx);
void tx_read_end(struct tx *tx);

/* Do rows lag behind what they mean (range_tombstone.h, deferred_index.h)? As long as it is not
 * said, they do not. */
void tx_set_lag(struct tx *tx, bool lags);
bool tx_lags(const struct tx *tx);

/* The name of @t on disk and in archives; it never changes. */
const char *table_name(enum table t);

bool tx_get(struct tx *tx, enum table t, struct slice key, struct slice *value);
void tx_put(struct tx *tx, enum table t, struct slice key, struct slice value);
/* The same for a key behind all others of @t: that packs its pages, and is quicker. */
void tx_append(struct tx *tx, enum table t, struct slice key, struct slice value);
/* False when there was none. */
bool tx_del(struct tx *tx, enum table t, struct slice key);
/* Remove every row. */
void tx_clear(struct tx *tx, enum table t);
uint64_t tx_count(struct tx *tx, enum table t);
/* What all tables take, in bytes, without what is free between them. */
uint64_t tx_size(struct tx *tx);
/* True when some key of @t starts with @prefix. */
bool tx_any(struct tx *tx, enum table t, struct slice prefix);

/* Between two transactions, where there is a reader at the last checkpoint, the transaction
 * @durable, or later, with what is between the two in "undo": give the place of free pages back to
 * the disk, at least @run side by side (1 to 256), until @until_ns (monotonic) or some ms later. It
 * begins at the page *@next, which moves on, in the end to UINT64_MAX; *@given rises by the bytes.
 * E_UNSUPPORTED: files have no holes here, or the readers are unknown; E_NOMEM, E_IO. */
int tables_give_back(struct tables *t,
                     uint64_t durable,
                     uint64_t run,
                     uint64_t until_ns,
                     uint64_t *next,
                     uint64_t *given);

/* ---- a copy that catches up (tables_follow.c) ---- */

/* Between two transactions: from now on note which rows are written. False: not now, as there are
 * tables aside. */
bool tables_follow(struct tables *t);
/* Between two transactions: move to @out, which is empty, what was noted since. False: that is not
 * all, as there was too much of it, or more than rows has changed. */
bool tables_noted(struct tables *t, struct buf *out);
void tables_unfollow(struct tables *t);
/* Let the first rows in @noted be in @to as the reader @from sees them: as many as one transaction
 * should have. Returns how many bytes of @noted they are. */
size_t tx_follow(struct tx *from, struct tx *to, struct slice noted);
/* Between two transactions of both: have they the same rows? By their sums. */
bool tables_equal(const struct tables *a, const struct tables *b);

/* Each table may have others aside, which no reader sees, to be filled over many transactions and
 * then to take its place at once (restore_aside.c). They belong to a number, one of which is in use
 * at a time. The writer alone has these. */
void tx_aside_open(struct tx *tx, enum table t, uint64_t number); /* made, unless it is there */
/* Until this is taken back, or @tx ends, what is done to a table is done to the one aside, if that
 * is open. */
void tx_aside(struct tx *tx, bool aside);
/* The sums of their rows (sums.h). They are not stored: that is for whoever fills the tables. */
struct sums *tx_aside_sums(struct tx *tx);
/* The two change places. Both must be there, and not have been used in @tx before. */
void tx_aside_swap(struct tx *tx, enum table t);
/* What all of them take, in bytes; any reader. */
uint64_t tx_aside_size(struct tx *tx);
/* Between transactions: no other number than @keep is in use any more; 0: none is. */
void tables_aside_close(struct tables *t, uint64_t keep);
/* Remove some of what is aside for other numbers than @keep, until @until_ns (monotonic) or a
 * little later: to remove what is not in memory means to read it. False: nothing is left. */
bool tx_aside_tidy(struct tx *tx, uint64_t keep, uint64_t until_ns);

/* A position in a table; the writer may not write to the table meanwhile. */
void *tx_cursor(struct tx *tx, enum table t);
/* The same for rows whose keys begin with @within: those behind them may seem not to be there, as
 * in the past it takes long to find out. */
void *tx_cursor_in(struct tx *tx, enum table t, struct slice within);
void tx_cursor_free(void *cursor); /* NULL is fine */
/* The first key at or after @key; then one after another. False at the end. */
bool tx_seek(void *cursor, struct slice key, struct slice *found, struct slice *value);
bool tx_next(void *cursor, struct slice *found, struct slice *value);
/* As tx_get(), and quicker where the keys that are asked for one after another lie side by side. */
bool tx_find(void *cursor, struct slice key, struct slice *value);

#endif
