/* A reader's reusable cursors, one for each table of service lookups. For this folder only.
 *
 * LMDB searches the current page of a cursor before it descends from the root. The rows of one node
 * are adjacent, so most searches of a lookup end on that page. A position is valid only in the
 * transaction that set it. A zeroed cache is empty. */
#ifndef REGISTRY_STORAGE_CURSOR_CACHE_H_
#define REGISTRY_STORAGE_CURSOR_CACHE_H_

#include <lmdb.h>

#include "registry/storage/tables.h"

enum { CURSOR_CACHE_TABLES = 5 };

struct cached_cursor {
    MDB_cursor *cursor;
    bool is_current; /* it belongs to the running transaction */
    bool is_taken;
    bool is_orphan; /* its cache was freed while it was taken */
};

struct cursor_cache {
    struct cached_cursor *slots[CURSOR_CACHE_TABLES];
};

/* Returns the cursor for @t in the read-only transaction @txn, at any position. Returns NULL if the
 * table has no slot, its cursor is taken, or memory is short. */
struct cached_cursor *cursor_cache_take(struct cursor_cache *cache,
                                        MDB_txn *txn,
                                        enum table t,
                                        MDB_dbi dbi);
/* Returns @taken to its cache. This is allowed after the transaction or the cache has ended. */
void cursor_cache_release(struct cached_cursor *taken);
/* Discards all positions. Call it when the transaction ends. */
void cursor_cache_reset(struct cursor_cache *cache);
void cursor_cache_fini(struct cursor_cache *cache);

#endif
