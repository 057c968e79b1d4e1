/* Collects range tombstones first, table by table. Deferred index updates follow when no service is
 * dead any more, and then orphans and routes. Before a row is removed, its derived data is written
 * with the index and time of the deleting command: tombstones of keys, and indexes of services. */
#include "registry/gc/budget.h"

#include <sys/param.h>

#include "registry/catalog/departed.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/rows.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/gc_private.h"
#include "registry/gc/orphans.h"
#include "registry/routes/routes.h"

enum { SERVICES_PER_BATCH = 64, COUNTED_ROWS_PER_US = 16 };

/* Return the number of rows of this cost that the entry may still process immediately. */
static unsigned inline_rows_left(const struct reg *r, enum gc_cost row_cost_us)
{
    return r->gc->inline_us < r->gc->inline_max_us
               ? (r->gc->inline_max_us - r->gc->inline_us) / (uint32_t)row_cost_us
               : 0;
}

unsigned gc_inline_count_max(const struct reg *r, enum gc_cost row_cost_us)
{
    const unsigned left = inline_rows_left(r, row_cost_us);
    return r->rules < FEATURE_LAZY_DELETE ? UINT32_MAX : MAX(left, r->gc->inline_rows_min) + 1;
}

bool gc_inline_is_full(const struct reg *r)
{
    return r->rules >= FEATURE_LAZY_DELETE && r->gc->inline_us >= r->gc->inline_max_us;
}

bool gc_allows_inline(struct reg *r, unsigned n, enum gc_cost row_cost_us)
{
    if (r->rules >= FEATURE_LAZY_DELETE && n > r->gc->inline_rows_min &&
        n > inline_rows_left(r, row_cost_us)) {
        r->gc->inline_us += n / COUNTED_ROWS_PER_US; /* the caller has counted the rows */
        return false;
    }
    r->gc->inline_us += n * (uint32_t)row_cost_us;
    return true;
}

static const struct slice tombstone_seq_key = {"swept", 5};

/* The highest bit separates these numbers from a command's own, which are in r->tomb_seq. */
uint32_t gc_tombstone_seq_peek(struct tx *tx)
{
    struct slice v;
    uint32_t n = 0;
    if (tx_get(tx, T_META, tombstone_seq_key, &v)) {
        struct rd in = rd_of(v);
        n = rd_u32(&in);
        stored_must(rd_done(&in) ? 0 : E_CORRUPT, "number of a tombstone");
    }
    return n | 0x80000000u;
}

uint32_t gc_tombstone_seq_next(struct reg *r)
{
    const uint32_t n = gc_tombstone_seq_peek(r->tx);
    struct buf row = BUF_INIT;
    buf_put_u32(&row, n + 1);
    gc_put_row(r, T_META, tombstone_seq_key, &row);
    return n;
}

/* ---- Range tombstones ---- */

/* Return whether the service @name still has an instance (REG_W_SERVICE) or a check. */
static bool service_exists(struct reg *r, enum reg_watch_kind kind, struct slice name)
{
    return kind == REG_W_SERVICE ? rows_any_instance(r, name) : rows_any_bound_check(r, name);
}

/* Store at least the index @observed for the service @name. Readers derived that index from a row
 * that is being removed. */
static void persist_index(struct reg *r,
                          enum reg_watch_kind kind,
                          struct slice name,
                          uint64_t observed)
{
    const uint64_t stored = index_stored(r->tx, kind, name);
    const uint64_t index = MAX(observed, stored);
    const bool exists = service_exists(r, kind, name);
    if (!exists && index > r->state.gone[kind]) {
        r->state.gone[kind] = index; /* an index never decreases */
    }
    if (!exists || index > stored) {
        index_store(r, kind, name, exists ? index : 0);
    }
}

/* Copy the value of an existing row to the empty buffer @b. */
static struct slice copy_row(struct reg *r, enum table t, struct slice key, struct buf *b)
{
    struct slice v;
    stored_must(tx_get(r->tx, t, key, &v) ? 0 : E_CORRUPT, "lazily deleted row");
    return gc_copy(b, v);
}

static void collect_service(struct reg *r, struct slice record)
{
    struct reg_service s;
    struct deferred_index n;
    stored_must(reg_service_decode(record, &s), "service");
    deferred_index_find(r->tx, s.node, &n);
    owner_forget_service(r, &s);
    departed_note(r, &s);
    if (r->gc->defers_derived_data) {
        routes_note_service(r, &s, NULL);
    }
    rows_take_service(r, &s);
    persist_index(r, REG_W_SERVICE, s.name, n.services);
}

/* If its instance was renamed, a check can be the node's last row that names the old service. */
static void collect_check(struct reg *r, struct slice record)
{
    struct reg_check c;
    struct deferred_index n;
    stored_must(reg_check_decode(record, &c), "check");
    rows_drop_check(r, &c);
    if (c.service_id.len > 0) {
        deferred_index_find(r->tx, c.node, &n);
        persist_index(r, REG_W_SERVICE, c.service_name, n.checks);
        persist_index(r, REG_W_SERVICE_CHECKS, c.service_name, n.checks);
    }
}

/* Account for a check of the service @name that was deleted with its instance at @index. The
 * command has notified the instance's service, but not a service whose name it had earlier. */
static void notify_service(struct reg *r,
                           enum reg_watch_kind kind,
                           struct slice name,
                           uint64_t index)
{
    const bool exists = service_exists(r, kind, name);
    if (exists && index_stored(r->tx, kind, name) < index) {
        index_bump(r, kind, name);
    } else if (!exists) {
        persist_index(r, kind, name, index);
    }
}

/* Drop the index of a custom status that no check has, like catalog_announce_status(). */
static void drop_unused_status(struct reg *r, struct slice status)
{
    uint64_t *gone = &r->state.gone[REG_W_STATE_CHECKS];
    if (reg_status_of(status) == REG_STATUS_OTHER && !rows_any_in_state(r, status)) {
        const uint64_t index = index_stored(r->tx, REG_W_STATE_CHECKS, status);
        *gone = MAX(index, *gone);
        index_store(r, REG_W_STATE_CHECKS, status, 0);
    }
}

/* Collect the check at @key, which was deleted with its instance at @index. Sessions can still
 * depend on it, if the instance had too many checks with sessions. */
static void collect_instance_check(struct reg *r, struct slice key, uint64_t index)
{
    struct reg_check c;
    struct deferred_index n;
    struct buf record = BUF_INIT;
    stored_must(reg_check_decode(copy_row(r, T_CHECKS, key, &record), &c), "check");
    deferred_index_find(r->tx, c.node, &n);
    const uint64_t observed = MAX(n.checks, index);
    rows_drop_check(r, &c);
    notify_service(r, REG_W_SERVICE, c.service_name, observed);
    notify_service(r, REG_W_SERVICE_CHECKS, c.service_name, observed);
    drop_unused_status(r, c.status);
    sessions_end_of_check(r, c.node, c.check_id);
    buf_fini(&record);
}

void gc_collect_row(struct reg *r, const struct range_tombstone *range, struct slice key)
{
    struct buf record = BUF_INIT;
    const struct slice value = copy_row(r, range->table, key, &record);
    switch (range->table) {
        case T_KV:
            kv_sweep(r, value, range->index, range->clock_ns);
            break;
        case T_SERVICES:
            collect_service(r, value);
            break;
        case T_CHECKS:
            collect_check(r, value);
            break;
        case T_BY_INSTANCE:
            collect_instance_check(r, value, range->index);
            break;
        case T_SESSION_BY_CHECK:
        case T_SESSION_BY_NODE:
            while (!dead_session_collect(r, value)) {
            }
            break;
        default:
            stored_must(E_CORRUPT, "range tombstone");
    }
    buf_fini(&record);
}

/* Collect one batch of the keys of the dead session at @key. Return the cost. */
static unsigned collect_session(struct reg *r,
                                const struct range_tombstone *range,
                                struct slice key)
{
    struct buf id = BUF_INIT;
    const bool done = dead_session_collect(r, copy_row(r, range->table, key, &id));
    buf_fini(&id);
    return done ? COST_SESSION_US + COST_KEY_US : DEAD_SESSION_KEYS_MAX * 2 * COST_KEY_US;
}

static enum gc_cost row_cost(enum table t)
{
    return t == T_KV                               ? COST_KEY_US
           : t == T_SERVICES || t == T_BY_INSTANCE ? COST_SERVICE_US
                                                   : COST_CHECK_US;
}

/* Collect the first row of @range, or remove the tombstone if it is empty. Return the cost. */
static unsigned collect_range(struct reg *r, const struct range_tombstone *range)
{
    struct key first;
    struct tx_scan row;
    if (!gc_first_row(r->tx, range->table, key_slice(&range->from), &row) ||
        slice_cmp(row.key, key_slice(&range->to)) >= 0) {
        range_tombstone_remove(r, range);
        return COST_NAME_US;
    }
    gc_key_copy(&first, row.key);
    if (range->table == T_SESSION_BY_NODE || range->table == T_SESSION_BY_CHECK) {
        return collect_session(r, range, key_slice(&first));
    }
    const unsigned pages = r->gc->defers_derived_data ? gc_overflow_pages(row.value) : 0;
    gc_collect_row(r, range, key_slice(&first));
    return row_cost(range->table) + pages * COST_KEY_US;
}

/* ---- Deferred index updates ---- */

/* Write the index of @n to the next batch of services on its node. Return the cost. */
static unsigned apply_deferred_index(struct reg *r, struct deferred_index *n)
{
    struct key prefix = n->node;
    struct buf names = BUF_INIT;
    struct reg_service s;
    unsigned count = 0;
    key_separator(&prefix);
    struct tx_scan scan = tx_scan_begin(r->tx, T_SERVICES, key_slice(&prefix));
    scan.from = key_slice(&n->resume);
    for (; count < SERVICES_PER_BATCH && tx_scan_next(&scan); count++) {
        stored_must(reg_service_decode(scan.value, &s), "service");
        buf_put_bytes(&names, s.name);
        gc_key_successor(&n->resume, scan.key);
    }
    tx_scan_end(&scan);
    stored_must(buf_ok(&names) ? 0 : E_NOMEM, "list of services");
    for (struct rd it = rd_of(buf_slice(&names)); rd_left(&it) > 0;) {
        persist_index(r, REG_W_SERVICE, rd_bytes(&it), n->services);
    }
    if (count == SERVICES_PER_BATCH) {
        deferred_index_store(r, n);
    } else {
        (void)tx_del(r->tx, T_DEFERRED_INDEXES, key_slice(&n->node)); /* the caller found it */
    }
    buf_fini(&names);
    return (count + 1) * COST_NAME_US;
}

/* ---- Scheduling ---- */

/* Do the next unit of pending work, and return its cost. */
static unsigned collect_next(struct reg *r)
{
    struct range_tombstone range;
    struct deferred_index n;
    if (range_tombstone_first(r->tx, &range)) {
        return collect_range(r, &range);
    }
    if (deferred_index_first(r->tx, &n)) {
        return apply_deferred_index(r, &n);
    }
    const unsigned orphans_us = orphans_collect(r);
    if (orphans_us > 0) {
        return orphans_us;
    }
    const unsigned routes = routes_sweep(r);
    if (routes > 0) {
        return routes * COST_NAME_US;
    }
    state_set_lag(r, false);
    return 0;
}

void gc_step(struct reg *r)
{
    for (unsigned done = 0; done < r->gc->step_us && tx_lags(r->tx);) {
        done += collect_next(r);
        done += r->gc->defers_derived_data ? routes_settle_some(r) : 0;
    }
}

void gc_entry_begin(struct reg *r)
{
    const uint8_t before = tx_lags(r->tx) ? rules_stored(r->tx) : 0;
    const bool finish_now = r->rules < FEATURE_LAZY_DELETE || r->rules < before;
    r->gc->inline_us = 0;
    r->gc->defers_derived_data =
        r->rules >= FEATURE_LAZY_DERIVED_DATA || before >= FEATURE_LAZY_DERIVED_DATA;
    r->gc->lagged = tx_lags(r->tx);
    while (finish_now && tx_lags(r->tx)) {
        (void)collect_next(r); /* the cost has no limit here */
        routes_unblock_sweep(r);
    }
}

/* This is a state hash for no entry. Every version accepts it and compares nothing. */
void gc_command_noop(struct buf *cmd)
{
    const size_t at = reg_command_begin(cmd, REG_CMD_STATE_HASH);
    buf_put_u8(cmd, 0);
    buf_put_u64(cmd, 0);
    buf_put_u64(cmd, 0);
    reg_command_end(cmd, at);
}

bool reg_gc_due(struct reg *r, struct buf *cmd)
{
    const bool due = atomic_load(&r->gc->lags);
    if (due) {
        gc_command_noop(cmd);
    }
    return due;
}
