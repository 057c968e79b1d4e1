/* Schedules the collectors of the subsystems. Their order and costs decide which rows an entry
 * removes, so changing either requires a new feature version. */
#include "registry/machine/collector.h"

#include "registry/acl/acl_orphans.h"
#include "registry/catalog/collect.h"
#include "registry/gc/budget.h"
#include "registry/gc/gc_rows.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/session_collect.h"
#include "registry/prepared/prepared.h"
#include "registry/routes/routes.h"

/* The collector of a table that can have range tombstones. @value is a copy of a dead row. */
struct row_collector {
    void (*collect)(struct reg *r, const struct range_tombstone *range, struct slice value);
    enum gc_cost cost_us;
    /* Set if one row can need unlimited work. It does a part of that work, and returns its cost. */
    unsigned (*collect_batch)(struct reg *r, struct slice value);
};

static const struct row_collector row_collectors[TABLE_COUNT] = {
    [T_KV] = {kv_collect_key, COST_KEY_US, NULL},
    [T_SERVICES] = {catalog_collect_service, COST_SERVICE_US, NULL},
    [T_CHECKS] = {catalog_collect_check, COST_CHECK_US, NULL},
    [T_BY_INSTANCE] = {catalog_collect_instance_check, COST_SERVICE_US, NULL},
    [T_SESSION_BY_CHECK] = {dead_session_collect_all, .collect_batch = dead_session_collect_batch},
    [T_SESSION_BY_NODE] = {dead_session_collect_all, .collect_batch = dead_session_collect_batch},
};

void gc_collect_row(struct reg *r, const struct range_tombstone *range, struct slice key)
{
    struct buf copy = BUF_INIT;
    row_collectors[range->table].collect(r, range, gc_copy_row(r, range->table, key, &copy));
    buf_fini(&copy);
}

/* Collects the first row of the first range tombstone, or removes the tombstone if it is empty. */
static unsigned collect_range_tombstone(struct reg *r)
{
    struct range_tombstone range;
    struct tx_scan row;
    if (!range_tombstone_first(r->tx, &range)) {
        return 0;
    }
    if (!gc_first_row(r->tx, range.table, key_slice(&range.from), &row) ||
        slice_cmp(row.key, key_slice(&range.to)) >= 0) {
        range_tombstone_remove(r, &range);
        return COST_NAME_US;
    }
    const struct row_collector *collector = &row_collectors[range.table];
    struct buf copy = BUF_INIT;
    const struct slice value = gc_copy(&copy, row.value);
    unsigned cost_us = collector->cost_us;
    if (collector->collect_batch != NULL) {
        cost_us = collector->collect_batch(r, value);
    } else {
        cost_us += gc_overflow_pages(value) * COST_KEY_US;
        collector->collect(r, &range, value);
    }
    buf_fini(&copy);
    return cost_us;
}

static unsigned collect_routes(struct reg *r)
{
    return routes_sweep(r) * COST_NAME_US;
}

/* Each collector does one unit of its pending work and returns the cost, or returns 0 if it has no
 * work. It runs only when the collectors before it have finished. */
static unsigned (*const collectors[])(struct reg *r) = {
    collect_range_tombstone, catalog_collect_deferred_index,
    acl_orphans_collect,     prepared_orphans_collect,
    collect_routes,
};

static unsigned collect_next(struct reg *r)
{
    for (size_t i = 0; i < sizeof collectors / sizeof collectors[0]; i++) {
        const unsigned cost_us = collectors[i](r);
        if (cost_us > 0) {
            return cost_us;
        }
    }
    gc_set_lag(r, false);
    return 0;
}

void gc_step(struct reg *r)
{
    for (unsigned done_us = 0; done_us < gc_step_budget_us(r) && tx_lags(r->tx);) {
        done_us += collect_next(r);
        done_us += routes_settle_some(r);
    }
}
