/* Scans tables for orphans. While a scan is pending, a row of T_META holds the key at which it
 * resumes. */
#include "registry/gc/orphans.h"

#include "registry/gc/budget.h"
#include "registry/gc/gc_rows.h"
#include "registry/gc/live.h"
#include "registry/prepared_record.h"

enum { ROWS_PER_BATCH = 64 };

static const struct slice cursor_keys[ORPHAN_KINDS] = {
    [ORPHAN_TOKENS] = {"orphans", 7},
    [ORPHAN_BINDING_RULES] = {"orphan-rules", 12},
    [ORPHAN_QUERIES] = {"queries", 7},
};

/* Delete the orphans among up to @max rows, starting at @resume, and advance @resume. */
static struct orphan_batch orphans_batch(struct reg *r,
                                         const struct orphan_scan *scan,
                                         struct key *resume,
                                         unsigned max)
{
    struct buf ids = BUF_INIT;
    struct orphan_batch batch = {.steps = 1};
    struct tx_scan rows = tx_scan_begin(r->tx, scan->table, key_slice(&scan->prefix));
    rows.from = key_slice(resume);
    for (; batch.steps <= max && tx_scan_next(&rows); batch.steps++) {
        struct slice id;
        if (scan->is_orphan(r->tx, rows.value, &id)) {
            buf_put_bytes(&ids, id);
        }
        gc_key_successor(resume, rows.key);
    }
    tx_scan_end(&rows);
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of orphans");
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0; batch.deleted++) {
        scan->remove(r, scan->kind, rd_bytes(&it));
    }
    buf_fini(&ids);
    return batch;
}

static void orphans_store_cursor(struct reg *r, enum orphan_kind kind, struct slice resume)
{
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, resume);
    gc_put_row(r, T_META, cursor_keys[kind], &row);
    gc_set_lag(r, true);
}

void orphans_start(struct reg *r, enum orphan_kind kind)
{
    orphans_store_cursor(r, kind, slice_of(NULL, 0));
}

bool orphans_are_pending(struct tx *tx, enum orphan_kind kind)
{
    struct slice cursor;
    return tx_lags(tx) && tx_get(tx, T_META, cursor_keys[kind], &cursor);
}

struct orphan_batch orphans_continue(struct reg *r, const struct orphan_scan *scan)
{
    struct slice cursor;
    struct key resume;
    if (!tx_get(r->tx, T_META, cursor_keys[scan->kind], &cursor)) {
        return (struct orphan_batch){.steps = 0};
    }
    struct rd in = rd_of(cursor);
    gc_key_copy(&resume, rd_bytes(&in));
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "orphan cursor");
    const struct orphan_batch batch = orphans_batch(r, scan, &resume, ROWS_PER_BATCH);
    if (batch.steps > ROWS_PER_BATCH) {
        orphans_store_cursor(r, scan->kind, key_slice(&resume));
    } else {
        (void)tx_del(r->tx, T_META, cursor_keys[scan->kind]); /* it was found */
    }
    return batch;
}

unsigned orphans_delete_all(struct reg *r, const struct orphan_scan *scan)
{
    struct key resume = {.len = 0};
    return orphans_batch(r, scan, &resume, UINT32_MAX).deleted;
}

void orphans_cancel(struct reg *r)
{
    for (enum orphan_kind kind = 0; kind < ORPHAN_KINDS; kind++) {
        (void)tx_del(r->tx, T_META, cursor_keys[kind]); /* the scan need not be pending */
    }
}

/* A session that is newer than the query is a different session with the same ID. */
bool prepared_is_orphan(struct tx *tx, struct slice record, struct slice *id)
{
    struct reg_prepared query;
    struct reg_session session;
    struct key k;
    struct slice v;
    stored_must(reg_prepared_decode(record, &query), "prepared query");
    *id = query.id;
    if (query.session.len == 0 || !live_get(tx, T_SESSIONS, key_set_name(&k, query.session), &v)) {
        return query.session.len > 0;
    }
    stored_must(reg_session_decode(v, &session), "session");
    return tx_lags(tx) && session.create_index > query.modify_index;
}
