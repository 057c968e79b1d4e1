/* The cursor of a read-only transaction outlives it, and mdb_cursor_renew() binds it to the next.
 */
#include "registry/storage/cursor_cache.h"

#include <stdlib.h>

/* Each value is the number of a slot, plus 1. */
static const uint8_t cursor_cache_slot_of[TABLE_COUNT] =
    {[T_NODES] = 1, [T_SERVICES] = 2, [T_BY_NAME] = 3, [T_CHECKS] = 4, [T_BY_INSTANCE] = 5};

static struct cached_cursor *cursor_cache_open(MDB_txn *txn, MDB_dbi dbi)
{
    struct cached_cursor *slot = calloc(1, sizeof *slot);
    if (slot != NULL && mdb_cursor_open(txn, dbi, &slot->cursor) != 0) {
        free(slot);
        return NULL;
    }
    return slot;
}

struct cached_cursor *cursor_cache_take(struct cursor_cache *cache,
                                        MDB_txn *txn,
                                        enum table t,
                                        MDB_dbi dbi)
{
    if (cursor_cache_slot_of[t] == 0) {
        return NULL;
    }
    struct cached_cursor **place = &cache->slots[cursor_cache_slot_of[t] - 1];
    *place = *place != NULL ? *place : cursor_cache_open(txn, dbi);
    struct cached_cursor *slot = *place;
    if (slot == NULL || slot->is_taken ||
        (!slot->is_current && mdb_cursor_renew(txn, slot->cursor) != 0)) {
        return NULL;
    }
    slot->is_current = true;
    slot->is_taken = true;
    return slot;
}

void cursor_cache_release(struct cached_cursor *taken)
{
    taken->is_taken = false;
    if (taken->is_orphan) {
        mdb_cursor_close(taken->cursor);
        free(taken);
    }
}

void cursor_cache_reset(struct cursor_cache *cache)
{
    for (size_t i = 0; i < CURSOR_CACHE_TABLES; i++) {
        if (cache->slots[i] != NULL) {
            cache->slots[i]->is_current = false;
        }
    }
}

void cursor_cache_fini(struct cursor_cache *cache)
{
    for (size_t i = 0; i < CURSOR_CACHE_TABLES; i++) {
        struct cached_cursor *slot = cache->slots[i];
        cache->slots[i] = NULL;
        if (slot == NULL) {
            continue;
        }
        slot->is_orphan = true;
        if (!slot->is_taken) {
            cursor_cache_release(slot);
        }
    }
}
