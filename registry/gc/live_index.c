/* Combines stored indexes with range tombstones and deferred index updates. */
#include "registry/gc/live_index.h"

#include "registry/core/index.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/live.h"

/* Return the index of the service @name, which is a component of a key. Return 0 if its last row is
 * dead and the index of that deletion is newer than @stored. */
static uint64_t index_of_service(struct tx *tx,
                                 const struct state *s,
                                 enum reg_watch_kind kind,
                                 struct slice name,
                                 uint64_t stored)
{
    struct key k = {.len = name.len};
    if (name.len >= sizeof k.p) {
        return 0; /* only a forged snapshot can have this name */
    }
    if (name.len > 0) {
        memcpy(k.p, name.p, name.len);
    }
    key_separator(&k);
    if (!live_any(tx, kind == REG_W_SERVICE ? T_BY_NAME : T_BY_SERVICE, key_slice(&k))) {
        return stored > s->gone[kind] ? stored : 0;
    }
    const uint64_t deferred = deferred_index_of(tx, kind, key_slice(&k));
    return deferred > stored ? deferred : stored;
}

uint64_t index_of_row(struct tx *tx,
                      const struct state *s,
                      enum table t,
                      struct slice key,
                      struct slice value)
{
    struct rd r = rd_of(value);
    const uint64_t stored = rd_u64(&r);
    const char checks = (char)('A' + (int)REG_W_SERVICE_CHECKS); /* index_row_key() */
    if (!tx_lags(tx)) {
        return stored;
    }
    if (t == T_SERVICE_INDEX) {
        return index_of_service(tx, s, REG_W_SERVICE, key, stored);
    }
    return key.len >= 2 && key.p[0] == checks && key.p[1] == '\0'
               ? index_of_service(tx, s, REG_W_SERVICE_CHECKS, slice_of(key.p + 2, key.len - 2),
                                  stored)
               : stored;
}

uint64_t index_get(struct tx *tx,
                   const struct state *s,
                   enum reg_watch_kind kind,
                   struct slice name)
{
    if (index_is_table_wide(kind)) {
        return s->wide[kind];
    }
    struct key k;
    struct slice v;
    index_row_key(&k, kind, name);
    const bool found = tx_get(tx, index_table_of(kind), key_slice(&k), &v);
    const uint64_t index = found ? index_of_row(tx, s, index_table_of(kind), key_slice(&k), v) : 0;
    return index != 0 ? index : s->gone[kind];
}
