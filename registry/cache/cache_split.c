/* The split for lookups of each cached service.
 *
 * A split is stored under its usual key, so route_split_find() reads it as on a server. These are
 * the only rows in T_KV of a cache, and they have no indexes. */
#include "registry/cache/cache_private.h"
#include "registry/core/index.h"
#include "registry/query/rows.h"
#include "registry/routes/route_split.h"

/* Stores @value as the split of @service, or removes the split if @value is empty. Returns true if
 * that is a change. */
static bool cache_split_store(struct reg *r, struct slice service, struct slice value)
{
    struct buf key = BUF_INIT;
    struct key row;
    struct reg_kv stored;
    route_split_key(&key, service);
    stored_must(buf_ok(&key) ? 0 : E_NOMEM, "key of a split");
    key_kv(&row, buf_slice(&key));
    const bool found = kv_find_entry(r, buf_slice(&key), &stored);
    const bool changed = found ? !slice_eq(stored.value, value) : value.len > 0;
    if (changed && value.len == 0) {
        (void)tx_del(r->tx, T_KV, key_slice(&row)); /* it was found */
    } else if (changed) {
        buf_reset(&r->scratch);
        reg_kv_encode(&r->scratch, &(struct reg_kv){.key = buf_slice(&key), .value = value});
        stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "split");
        tx_put(r->tx, T_KV, key_slice(&row), buf_slice(&r->scratch));
    }
    if (changed) {
        index_touch(r, REG_W_SERVICE, service);
    }
    buf_fini(&key);
    return changed;
}

bool cache_split_apply(struct reg *r, const struct reg_update *update)
{
    bool replaces = update->status == REG_UPDATE_COMPLETE;
    struct slice body = {NULL, 0};
    struct reg_update_item item;
    for (struct rd in = rd_of(update->items); reg_update_next(&in, &item);) {
        if (item.type == REG_ITEM_OTHER && item.extra.type == REG_EXTRA_SPLIT) {
            replaces = true;
            body = item.extra.body;
        }
    }
    return replaces && cache_split_store(r, update->name, body);
}

void cache_split_remove(struct reg *r, struct slice service)
{
    (void)cache_split_store(r, service, slice_of(NULL, 0)); /* it may have had none */
}
