/* How: each piece is applied at once, to tables aside (tables.h). In T_STAGE stands what is left to
 * know:
 *
 *     "s" -> u64 id, u64 rows in all, header, u64 number of the tables
 *     "t" -> u64 pieces, u64 rows so far, u8 damaged, i64 clock_ns of the last piece, sums (sums.h)
 *     "o" -> u8 options (restore_options.h); absent if there are none
 *
 * A piece that comes again is passed over, and so is the end of the restore that was the last one:
 * whoever does not know whether a command got into the log may send it again.
 *
 * When a restore ends, or is given up, what is aside is of no use any more. It goes little by
 * little (reg_tidy()), as that may mean to read gigabytes. That alone goes by a clock here: how far
 * it is differs from server to server, and shows nowhere. */
#include <assert.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "registry/batch.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/write/rows.h"
#include "registry/gc/orphans.h"
#include "registry/history/history_writer.h"
#include "registry/operator/migration.h"
#include "registry/routes/routes_state.h"
#include "registry/snapshot/restore.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot_past.h"
#include "registry/snapshot/snapshot_private.h"
#include "registry/storage/mvcc.h"
#include "registry/storage/sums.h"

/* Nobody goes on with a restore after so long. */
#define IDLE_NS ((int64_t)15 * 60 * 1000000000)

static const struct slice head_key = {"s", 1};
static const struct slice progress_key = {"t", 1};
static const struct slice options_key = {"o", 1};

/* The restore that is under way. */
struct aside {
    uint64_t id;
    uint64_t rows;       /* in all */
    struct slice header; /* dies with the next write */
    uint64_t number;     /* of the tables */
    uint8_t options;
};

struct progress {
    uint64_t pieces;
    uint64_t rows;
    bool damaged;
    int64_t clock_ns;
    struct slice sums; /* dies with the next write */
};

static void aside_open(struct tx *tx, const struct state_header *h, uint64_t number)
{
    const bool past = reg_snapshot_past(h) != 0;
    for (int t = 0; t < TABLE_COUNT; t++) {
        if (restore_replaces((enum table)t, 0, past)) {
            tx_aside_open(tx, (enum table)t, number);
        }
    }
}

static void put_progress(struct reg *r, const struct progress *p)
{
    char sums[SUMS_SIZE];
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, p->pieces);
    buf_put_u64(&r->scratch, p->rows);
    buf_put_u8(&r->scratch, p->damaged);
    buf_put_u64(&r->scratch, (uint64_t)p->clock_ns);
    buf_put_bytes(&r->scratch, slice_of(sums, sums_encode(sums, tx_aside_sums(r->tx))));
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "progress of a restore");
    tx_put(r->tx, T_STAGE, progress_key, buf_slice(&r->scratch));
}

static void get_progress(struct reg *r, struct progress *p)
{
    struct slice v;
    stored_must(tx_get(r->tx, T_STAGE, progress_key, &v) ? 0 : E_CORRUPT, "progress of a restore");
    struct rd rd = rd_of(v);
    p->pieces = rd_u64(&rd);
    p->rows = rd_u64(&rd);
    p->damaged = rd_u8(&rd) != 0;
    p->clock_ns = (int64_t)rd_u64(&rd);
    p->sums = rd_bytes(&rd);
    stored_must(rd_done(&rd) ? 0 : E_CORRUPT, "progress of a restore");
}

static void take_sums(struct reg *r, const struct progress *p)
{
    stored_must(sums_decode(p->sums, tx_aside_sums(r->tx)), "restore checksum");
}

static bool aside_get(struct tx *tx, struct aside *a)
{
    struct slice v;
    if (!tx_get(tx, T_STAGE, head_key, &v)) {
        return false;
    }
    struct rd rd = rd_of(v);
    a->id = rd_u64(&rd);
    a->rows = rd_u64(&rd);
    a->header = rd_bytes(&rd);
    a->number = rd_u64(&rd);
    stored_must(rd_done(&rd) ? 0 : E_CORRUPT, "header of a restore");
    a->options = tx_get(tx, T_STAGE, options_key, &v) && v.len == 1 ? (uint8_t)v.p[0] : 0;
    return true;
}

/* The one that @c belongs to. */
static bool aside_find(struct reg *r, const struct reg_restore *c, struct aside *a)
{
    return aside_get(r->tx, a) && a->id == c->id;
}

static void aside_forget(struct reg *r)
{
    tx_clear(r->tx, T_STAGE);
    r->snapshot->untidy = true;
}

void restore_drop_staged(struct reg *r)
{
    struct aside a;
    if (!aside_get(r->tx, &a)) {
        tx_clear(r->tx, T_STAGE);
    }
}

void aside_begin(struct reg *r,
                 const struct reg_restore *c,
                 uint8_t options,
                 struct reg_result *out)
{
    struct state_header h;
    struct aside a;
    if (aside_find(r, c, &a)) {
        return; /* it was sent twice */
    }
    if (!r->snapshot->alone) { /* no leader writes that */
        result_fail(out, E_INVAL,
                    "the first command of a restore must be in a log entry of its own");
        return;
    }
    aside_forget(r);
    stored_must(state_header_decode(c->bytes, &h), "header of a restore"); /* begin() has, too */
    aside_open(r->tx, &h, r->state.index);
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, c->id);
    buf_put_u64(&r->scratch, c->count);
    buf_put_bytes(&r->scratch, c->bytes);
    buf_put_u64(&r->scratch, r->state.index);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "header of a restore");
    tx_put(r->tx, T_STAGE, head_key, buf_slice(&r->scratch));
    if (options != 0) {
        tx_put(r->tx, T_STAGE, options_key, slice_of((const char *)&options, 1));
    }
    *tx_aside_sums(r->tx) = (struct sums){.of = {{0, 0}}};
    put_progress(r, &(struct progress){.clock_ns = r->clock_ns});
}

/* Stores the check @record as pending if its instance is not registered now, and returns whether it
 * did. The end of the restore would do the same, but for all checks in one command. An archive with
 * history needs that, because only there is the change recorded. */
static bool aside_put_pending(struct reg *r,
                              const struct state_header *h,
                              uint8_t options,
                              struct slice record)
{
    struct reg_check c;
    struct reg_service s;
    struct buf pending = BUF_INIT;
    char since[REG_SINCE_SIZE];
    const bool recovery = options == REG_RESTORE_RECOVERY;
    if ((options != 0 && !recovery) || reg_snapshot_past(h) != 0 ||
        reg_check_decode(record, &c) != 0 || c.service_id.len == 0 || reg_is_maintenance(&c) ||
        (recovery && c.origin == REG_ORIGIN_CATALOG)) {
        return false;
    }
    tx_aside(r->tx, false);
    const bool registered = rows_find_service(r, c.node, c.service_id, &s);
    tx_aside(r->tx, true);
    if (registered) {
        return false;
    }
    pending_mark(r, &c, r->state.index > h->index ? r->state.index : h->index + 1, since);
    reg_check_encode(&pending, &c);
    stored_must(buf_ok(&pending) ? 0 : E_NOMEM, "check");
    restore_put_row(r, T_CHECKS, slice_of(NULL, 0), buf_slice(&pending));
    buf_fini(&pending);
    return true;
}

/* Put a row of the archive aside. False: it is damaged. */
static bool aside_put_row(struct reg *r,
                          const struct state_header *h,
                          uint8_t options,
                          struct mvcc_group *past,
                          unsigned pos,
                          struct slice k,
                          struct slice v)
{
    enum table t;
    if (pos > h->n_tables || !table_of_name(h->tables[pos - 1], &t) ||
        reg_snapshot_check_row(h->tables[pos - 1], k, v) != 0) {
        return false;
    }
    const uint8_t acl_options = REG_RESTORE_SECONDARY | REG_RESTORE_REVOKED;
    if (t == T_CHECKS && aside_put_pending(r, h, options & (uint8_t)~acl_options, v)) {
        return true;
    }
    if (!table_is_past(t)) {
        restore_put_row(r, t, k, v);
        return true;
    }
    restore_put_past(r, past, h, t, k, v);
    return true;
}

/* Those of a piece. */
static bool aside_put_rows(struct reg *r,
                           const struct state_header *h,
                           uint8_t options,
                           struct slice piece,
                           uint64_t *n)
{
    struct rd rd = rd_of(piece);
    struct mvcc_group past = {.since = 0};
    unsigned pos;
    struct slice k;
    struct slice v;
    int rc;
    while ((rc = state_row_next(&rd, &pos, &k, &v)) == 0 &&
           aside_put_row(r, h, options, &past, pos, k, v)) {
        ++*n;
    }
    mvcc_group_end(r->tx, &past);
    return rc == E_EOF;
}

bool aside_add(struct reg *r, const struct reg_restore *c)
{
    struct state_header h;
    struct progress p;
    struct aside a;
    if (!aside_find(r, c, &a)) {
        return false;
    }
    stored_must(state_header_decode(a.header, &h), "header of a restore");
    get_progress(r, &p);
    if (c->count != p.pieces) {
        return c->count < p.pieces; /* then it was sent twice */
    }
    size_t noted = routes_pending(r)->text.len;
    take_sums(r, &p);
    aside_open(r->tx, &h, a.number); /* after a restart they are not */
    const bool lags = tx_lags(r->tx);
    tx_set_lag(r->tx, false); /* nothing aside does */
    tx_aside(r->tx, true);
    p.damaged = p.damaged || !aside_put_rows(r, &h, a.options, c->bytes, &p.rows);
    tx_aside(r->tx, false);
    tx_set_lag(r->tx, lags);
    name_set_truncate(routes_pending(r), noted); /* nothing has changed yet */
    p.pieces++;
    p.clock_ns = r->clock_ns;
    put_progress(r, &p);
    return true;
}

/* Was @id the last restore? Its end came again, then. */
static bool has_ended(struct reg *r, uint64_t id, struct reg_result *out)
{
    struct slice v;
    if (!tx_get(r->tx, T_META, restored_key, &v)) {
        return false;
    }
    struct rd rd = rd_of(v);
    uint64_t index = rd_u64(&rd);
    if (rd_left(&rd) == 0 || rd_u64(&rd) != id) {
        return false;
    }
    out->index = index;
    return true;
}

bool aside_end(struct reg *r, const struct reg_restore *c, struct reg_result *out)
{
    struct state_header h;
    struct progress p;
    struct aside a;
    if (!aside_find(r, c, &a)) {
        return has_ended(r, c->id, out);
    }
    if (!r->snapshot->alone) { /* no leader writes that */
        result_fail(out, E_INVAL,
                    "the last command of a restore must be in a log entry of its own");
        return true;
    }
    if (migration_rejects_restore(r, (a.options & REG_RESTORE_TAKE_OVER) != 0, out)) {
        aside_forget(r);
        return true;
    }
    /* The tokens of a deleted auth method are recorded as revoked when they are collected. */
    const bool is_revoking =
        r->feature_version >= FEATURE_REVOKED_TOKENS && orphans_are_pending(r->tx, ORPHAN_TOKENS);
    if (is_revoking ||
        ((a.options & (REG_RESTORE_KV_ONLY | REG_RESTORE_TAKE_OVER)) != 0 && tx_lags(r->tx))) {
        result_fail(out, E_BUSY, "a large deletion is still in progress");
        return true;
    }
    stored_must(state_header_decode(a.header, &h), "header of a restore");
    get_progress(r, &p);
    take_sums(r, &p);
    aside_forget(r); /* what is aside in a moment is what was before */
    if (p.damaged || p.rows != a.rows || a.rows != c->count || h.index > INT64_MAX) {
        result_fail(out, E_CORRUPT, "the snapshot contains corrupt rows");
        return true;
    }
    restore_switch(r, c, &h, a.options, out);
    return true;
}

/* Is a command that begins or ends a restore all there is in @batch, which is copied? Then *@type
 * says which. */
static bool is_alone(struct reg_batch batch, uint8_t *type)
{
    struct reg_command command = {.type = 0};
    const bool single = batch.count == 1 && reg_batch_next(&batch, &command) == 0;
    *type = command.type;
    return single && (*type == REG_CMD_RESTORE_BEGIN || *type == REG_CMD_RESTORE_END);
}

void restore_before_entry(struct reg *r, struct slice entry)
{
    struct reg_batch batch;
    struct aside a;
    uint8_t type = 0;
    buf_fini(&r->snapshot->plan);
    r->snapshot->alone = reg_batch_open(entry, &batch) == 0 && is_alone(batch, &type);
    if (!r->snapshot->alone) {
        return;
    }
    if (type == REG_CMD_RESTORE_BEGIN) { /* its tables are others */
        reg_commit(r);
        tables_aside_close(r->tables, 0);
        return;
    }
    store_begin(r);
    const bool aside = aside_get(r->tx, &a);
    bool brings_history = false;
    if (aside) {
        struct state_header h;
        stored_must(state_header_decode(a.header, &h), "header of a restore");
        aside_open(r->tx, &h, a.number);
        brings_history =
            reg_snapshot_past(&h) != 0 && restore_replaces(T_VERSIONS, a.options, true);
    }
    if (aside && history_size_max(r) != 0 && !brings_history) {
        restore_plan_exchange(r, a.options, &r->snapshot->plan);
    }
    if (history_size_max(r) != 0) { /* then the entry itself need not look at the journal */
        tx_history_begin(r->tx, r->state.index, 0, slice_of(NULL, 0));
    }
    reg_commit(r);
    if (aside) {
        restore_capture(r, a.id);
    }
}

void restore_reap(struct reg *r)
{
    struct progress p;
    struct aside a;
    if (tx_count(r->tx, T_STAGE) == 0 || !aside_get(r->tx, &a)) {
        return;
    }
    get_progress(r, &p);
    if (r->clock_ns - p.clock_ns > IDLE_NS) {
        aside_forget(r);
        log_warn("registry", "Discarded an incomplete restore: rows=%llu total_rows=%llu",
                 (unsigned long long)p.rows, (unsigned long long)a.rows);
    }
}

bool reg_tidy(struct reg *r, uint64_t budget_ns)
{
    struct aside a = {.number = 0};
    assert(r->tx == NULL);
    const uint64_t until_ns = clock_mono_ns() + budget_ns;
    if (!r->snapshot->untidy) {
        const bool unindexed = changelog_index_update(r, until_ns);
        return history_expire(r, until_ns) || unindexed;
    }
    turn_take(&r->turn);
    struct tx *tx = tx_write_begin(r->tables);
    uint64_t keep = aside_get(tx, &a) ? a.number : 0;
    tx_write_commit(tx);
    tables_aside_close(r->tables, keep);
    tx = tx_write_begin(r->tables);
    r->snapshot->untidy = tx_aside_tidy(tx, keep, until_ns);
    tx_write_commit(tx);
    turn_give(&r->turn);
    return r->snapshot->untidy || history_has_garbage(r);
}
