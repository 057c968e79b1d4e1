/* The maintenance that a client agent applies without the servers.
 *
 * The agent lists a local registration at once, before the servers have restored its periods. They
 * therefore send all periods of the local node in advance (REG_EXTRA_PERIODS), and the cache keeps
 * that item in one row. The next update that has the instance replaces the copies. */
#include "registry/cache/cache.h"
#include "registry/cache/cache_private.h"
#include "registry/cache/record_key.h"
#include "registry/catalog/maintenance.h"
#include "registry/core/store.h"
#include "registry/query/rows.h"

#define PERIODS_KEY SLICE_LIT("local-periods")

void cache_periods_restore(struct reg *r)
{
    struct slice stored;
    struct buf periods = BUF_INIT;
    struct reg_update_item item;
    if (tx_get(r->tx, T_META, PERIODS_KEY, &stored)) {
        buf_add_slice(&periods, stored);
        stored_must(buf_ok(&periods) ? 0 : E_NOMEM, "list of periods");
    }
    for (struct rd in = rd_of(buf_slice(&periods)); reg_update_next(&in, &item);) {
        const struct reg_check *check = &item.check;
        struct reg_check existing;
        struct reg_service instance;
        const bool has_target = check->service_id.len == 0 ||
                                (rows_find_service(r, check->node, check->service_id, &instance) &&
                                 slice_ieq(instance.name, check->service_name));
        if (has_target && !rows_find_check(r, check->node, check->check_id, &existing)) {
            cache_put_check(r, check);
            r->cache->next_period_end_ns = 0;
        }
    }
    buf_fini(&periods);
}

void cache_periods_apply(struct reg *r, const struct reg_update *update)
{
    struct reg_update_item item;
    if (update->status == REG_UPDATE_COMPLETE) {
        (void)tx_del(r->tx, T_META, PERIODS_KEY); /* most nodes have none */
    }
    for (struct rd in = rd_of(update->items); reg_update_next(&in, &item);) {
        if (item.type == REG_ITEM_OTHER && item.extra.type == REG_EXTRA_PERIODS) {
            tx_put(r->tx, T_META, PERIODS_KEY, item.extra.body);
            cache_periods_restore(r);
        }
    }
}

/* Appends the keys of the maintenance checks whose end is not after @to_ns.
 * Returns the next end, or INT64_MAX. */
static int64_t cache_list_ended(struct reg *r, int64_t to_ns, struct buf *keys)
{
    int64_t next_ns = INT64_MAX;
    struct key storage;
    struct slice key;
    struct slice target;
    struct slice record;
    struct reg_check check;
    const struct slice prefix = key_set_prefix(&storage, SLICE_LIT("critical"));
    void *cursor = tx_cursor(r->tx, T_BY_STATE);
    for (bool more = tx_seek(cursor, prefix, &key, &target); more && slice_starts(key, prefix);
         more = tx_next(cursor, &key, &target)) {
        stored_must(tx_get(r->tx, T_CHECKS, target, &record) ? 0 : E_CORRUPT, "index row");
        stored_must(reg_check_decode(record, &check), "cached check");
        const int64_t until_ns = reg_maintenance_until(&check);
        if (until_ns > to_ns) {
            next_ns = until_ns < next_ns ? until_ns : next_ns;
        } else if (until_ns != 0) {
            record_key_append(keys,
                              (struct record_key){REG_ITEM_CHECK, check.node, check.check_id});
        }
    }
    tx_cursor_free(cursor);
    stored_must(buf_ok(keys) ? 0 : E_NOMEM, "list of periods");
    return next_ns;
}

void reg_cache_end_periods(struct reg *r, int64_t wall_ns)
{
    struct buf keys = BUF_INIT;
    struct record_key key;
    struct cache_state *cache = r->cache;
    if (cache->connected || wall_ns < cache->next_period_end_ns) {
        return;
    }
    store_begin(r);
    cache->next_period_end_ns = cache_list_ended(r, wall_ns, &keys);
    if (keys.len > 0) {
        cache_begin(r);
        cache_names_forget_hashes(r); /* the servers may have extended a period */
    }
    for (struct rd in = rd_of(buf_slice(&keys)); record_key_next(&in, &key);) {
        cache_remove_check(r, key.node, key.id);
    }
    reg_commit(r);
    buf_fini(&keys);
}
