/* Scans tables for orphans. While a scan is pending, a row of T_META holds the key at which it
 * resumes. Prepared queries have no index by session, because a cluster usually has few of them. */
#include "registry/gc/orphans.h"

#include "registry/acl/acl_rows.h"
#include "registry/gc/budget.h"
#include "registry/gc/gc_private.h"
#include "registry/gc/live.h"
#include "registry/kv/kv_state.h"
#include "registry/prepared/prepared.h"

enum { ROWS_PER_BATCH = 64 };

struct orphan_scan {
    struct slice meta_key;
    enum table table;       /* T_ACL or T_QUERIES */
    enum reg_acl_kind kind; /* only for T_ACL */
};
static const struct orphan_scan token_scan = {{"orphans", 7}, T_ACL, REG_ACL_TOKEN};
static const struct orphan_scan binding_scan = {{"orphan-rules", 12}, T_ACL, REG_ACL_BINDING};
static const struct orphan_scan query_scan = {.meta_key = {"queries", 7}, .table = T_QUERIES};

static const struct slice none = {NULL, 0};

/* Return the scan for ACL objects of @kind, or NULL if they cannot be orphans. */
static const struct orphan_scan *acl_scan_of(enum reg_acl_kind kind)
{
    return kind == REG_ACL_TOKEN ? &token_scan : kind == REG_ACL_BINDING ? &binding_scan : NULL;
}

bool acl_is_orphan(struct tx *tx, const struct reg_acl *a)
{
    struct reg_acl method;
    struct slice v;
    const struct orphan_scan *scan = acl_scan_of((enum reg_acl_kind)a->kind);
    if (!tx_lags(tx) || scan == NULL || a->method.len == 0 ||
        !tx_get(tx, T_META, scan->meta_key, &v)) {
        return false;
    }
    return !acl_get(tx, REG_ACL_METHOD, a->method, &method) ||
           method.create_index > a->create_index;
}

/* A session that is newer than the query is a different session with the same ID. */
static bool query_is_orphan(struct tx *tx, const struct reg_prepared *q)
{
    struct key k;
    struct slice v;
    struct reg_session s;
    if (q->session.len == 0 || !live_get(tx, T_SESSIONS, key_set_name(&k, q->session), &v)) {
        return q->session.len > 0;
    }
    stored_must(reg_session_decode(v, &s), "session");
    return tx_lags(tx) && s.create_index > q->modify_index;
}

bool prepared_is_orphan(struct tx *tx, struct slice record)
{
    struct reg_prepared q;
    stored_must(reg_prepared_decode(record, &q), "prepared query");
    return query_is_orphan(tx, &q);
}

/* Append the ID of @record to @ids if the record is an orphan. */
static void add_if_orphan(struct tx *tx, enum table t, struct slice record, struct buf *ids)
{
    if (t == T_ACL) {
        struct reg_acl a;
        stored_must(reg_acl_decode(record, &a), "ACL object");
        if (acl_is_orphan(tx, &a)) {
            buf_put_bytes(ids, a.id);
        }
        return;
    }
    struct reg_prepared q;
    stored_must(reg_prepared_decode(record, &q), "prepared query");
    if (query_is_orphan(tx, &q)) {
        buf_put_bytes(ids, q.id);
    }
}

struct batch {
    unsigned examined, deleted;
};

/* Delete the orphans among up to @max rows, starting at @resume, and advance @resume. */
static struct batch orphans_batch(struct reg *r,
                                  const struct orphan_scan *scan,
                                  struct key *resume,
                                  unsigned max)
{
    struct key prefix = {.len = 0};
    struct buf ids = BUF_INIT;
    struct batch batch = {0};
    if (scan->table == T_ACL) {
        acl_id_key(&prefix, scan->kind, none);
    }
    struct tx_scan rows = tx_scan_begin(r->tx, scan->table, key_slice(&prefix));
    rows.from = key_slice(resume);
    for (; batch.examined < max && tx_scan_next(&rows); batch.examined++) {
        add_if_orphan(r->tx, scan->table, rows.value, &ids);
        gc_key_successor(resume, rows.key);
    }
    tx_scan_end(&rows);
    stored_must(buf_ok(&ids) ? 0 : E_NOMEM, "list of orphans");
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0; batch.deleted++) {
        if (scan->table == T_ACL) {
            acl_take(r, scan->kind, rd_bytes(&it));
        } else {
            prepared_take(r, rd_bytes(&it));
        }
    }
    buf_fini(&ids);
    return batch;
}

/* Mark @scan as pending. An empty @resume starts it from the first row. */
static void orphans_mark_pending(struct reg *r, const struct orphan_scan *scan, struct slice resume)
{
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, resume);
    gc_put_row(r, T_META, scan->meta_key, &row);
    state_set_lag(r, true);
}

static void orphans_end(struct reg *r, const struct orphan_scan *scan)
{
    (void)tx_del(r->tx, T_META, scan->meta_key); /* the scan need not be pending */
}

/* Process the next batch. Return the rows examined plus one, or 0 if the scan is not pending. */
static unsigned orphans_continue(struct reg *r, const struct orphan_scan *scan)
{
    struct slice v;
    struct key resume;
    if (!tx_get(r->tx, T_META, scan->meta_key, &v)) {
        return 0;
    }
    struct rd in = rd_of(v);
    gc_key_copy(&resume, rd_bytes(&in));
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "orphan cursor");
    const struct batch batch = orphans_batch(r, scan, &resume, ROWS_PER_BATCH);
    if (scan->table == T_QUERIES && batch.deleted > 0) {
        index_bump(r, REG_W_QUERIES, none); /* the session can have been invalidated just now */
    }
    if (batch.examined == ROWS_PER_BATCH) {
        orphans_mark_pending(r, scan, key_slice(&resume));
    } else {
        orphans_end(r, scan);
    }
    return batch.examined + 1;
}

void acl_orphans_start(struct reg *r, enum reg_acl_kind kind)
{
    orphans_mark_pending(r, kind == REG_ACL_TOKEN ? &token_scan : &binding_scan, none);
}

void prepared_orphans_start(struct reg *r)
{
    struct key resume = {.len = 0};
    if (!kv_take_sessions_ended(r)) {
        return;
    }
    const unsigned max = gc_inline_count_max(r, COST_NAME_US);
    const uint64_t n = tx_count(r->tx, T_QUERIES);
    if (r->rules < FEATURE_LAZY_DERIVED_DATA ||
        gc_allows_inline(r, n < max ? (unsigned)n : max, COST_NAME_US)) {
        /* The state hash includes one notification for each deleted query. */
        for (unsigned i = orphans_batch(r, &query_scan, &resume, UINT32_MAX).deleted; i > 0; i--) {
            index_bump(r, REG_W_QUERIES, none);
        }
    } else {
        orphans_mark_pending(r, &query_scan, none);
        index_bump(r, REG_W_QUERIES, none);
    }
}

void orphans_cancel(struct reg *r)
{
    orphans_end(r, &token_scan);
    orphans_end(r, &binding_scan);
    orphans_end(r, &query_scan);
}

unsigned orphans_collect(struct reg *r)
{
    unsigned objects = orphans_continue(r, &token_scan);
    objects = objects > 0 ? objects : orphans_continue(r, &binding_scan);
    return objects > 0 ? objects * COST_CHECK_US : orphans_continue(r, &query_scan) * COST_NAME_US;
}
