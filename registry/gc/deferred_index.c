/* Stores deferred index updates in T_DEFERRED_INDEXES. The key is the node. The value is the two
 * u64 indexes and the resume key. A lookup reads all rows, because only large nodes that changed in
 * the last second have one. */
#include "registry/gc/deferred_index.h"

#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"
#include "registry/gc/gc_rows.h"

static void update_decode(struct slice k, struct slice v, struct deferred_index *update)
{
    struct rd in = rd_of(v);
    gc_key_copy(&update->node, k);
    update->services = rd_u64(&in);
    update->checks = rd_u64(&in);
    gc_key_copy(&update->resume, rd_bytes(&in));
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "deferred index update");
}

void deferred_index_store(struct reg *r, const struct deferred_index *update)
{
    struct buf row = BUF_INIT;
    buf_put_u64(&row, update->services);
    buf_put_u64(&row, update->checks);
    buf_put_bytes(&row, key_slice(&update->resume));
    gc_put_row(r, T_DEFERRED_INDEXES, key_slice(&update->node), &row);
    gc_set_lag(r, true);
}

void deferred_index_find(struct tx *tx, struct slice node, struct deferred_index *out)
{
    struct slice v;
    struct key k;
    key_set_name(&k, node);
    *out = (struct deferred_index){.node = k};
    if (tx_get(tx, T_DEFERRED_INDEXES, key_slice(&k), &v)) {
        update_decode(key_slice(&k), v, out);
    }
}

void deferred_index_add(struct reg *r, struct slice node, bool checks)
{
    struct deferred_index update;
    deferred_index_find(r->tx, node, &update);
    update.services = r->state.index;
    update.checks = checks ? r->state.index : update.checks;
    update.resume.len = 0;
    deferred_index_store(r, &update);
}

bool deferred_index_first(struct tx *tx, struct deferred_index *out)
{
    struct tx_scan row;
    const bool any = gc_first_row(tx, T_DEFERRED_INDEXES, slice_of(NULL, 0), &row);
    if (any) {
        update_decode(row.key, row.value, out);
    }
    return any;
}

/* Return whether @t has a live or dead row for @service on @node. Both are encoded as in keys. */
static bool service_has_row_on(struct tx *tx, enum table t, struct slice service, struct slice node)
{
    struct key k;
    gc_key_copy(&k, service);
    stored_must(k.len + node.len < sizeof k.p ? 0 : E_CORRUPT, "deferred index update");
    memcpy(k.p + k.len, node.p, node.len);
    k.len += node.len;
    key_separator(&k);
    return tx_any(tx, t, key_slice(&k));
}

uint64_t deferred_index_of(struct tx *tx, enum reg_watch_kind kind, struct slice service)
{
    uint64_t index = 0;
    struct deferred_index update;
    struct tx_scan scan = tx_scan_begin(tx, T_DEFERRED_INDEXES, slice_of(NULL, 0));
    while (tx_scan_next(&scan)) {
        update_decode(scan.key, scan.value, &update);
        if (kind == REG_W_SERVICE && update.services > index &&
            service_has_row_on(tx, T_BY_NAME, service, scan.key)) {
            index = update.services;
        }
        if (update.checks > index && service_has_row_on(tx, T_BY_SERVICE, service, scan.key)) {
            index = update.checks; /* deleting a check also changes its service */
        }
    }
    tx_scan_end(&scan);
    return index;
}
