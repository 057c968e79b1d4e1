/* Applies the commands of a restore. restore_aside.c collects the rows in shadow tables, and this
 * file exchanges those with the live tables.
 *
 * Records keep their indexes; the registry index goes on above both, so that it never names two
 * different states. In an archive that somebody made, a record may lie under another key than its
 * own, and index rows may lead to others: each would end the process later, or keep it busy for
 * ever. So keys and index rows are made anew from the records. */
#include "base/log/log.h"
#include "registry/acl/acl_rows.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/orphans.h"
#include "registry/history/history_writer.h"
#include "registry/kv/sessions.h"
#include "registry/operator/migration.h"
#include "registry/routes/routes.h"
#include "registry/routes/routes_state.h"
#include "registry/snapshot/restore.h"
#include "registry/snapshot/restore_merge.h"
#include "registry/snapshot/restore_options.h"
#include "registry/snapshot/snapshot_past.h"
#include "registry/snapshot/snapshot_private.h"

/* Removes the byte with the options from the header in @c, and returns it; 0 if there is none. */
static uint8_t take_options(struct reg_restore *c)
{
    struct state_header h;
    if (c->bytes.len == 0 || state_header_decode(c->bytes, &h) == 0) {
        return 0;
    }
    c->bytes.len--;
    return (uint8_t)c->bytes.p[c->bytes.len];
}

static void begin(struct reg *r, const struct reg_restore *command, struct reg_result *out)
{
    struct state_header h;
    struct reg_restore plain = *command;
    const uint8_t options = take_options(&plain);
    if (state_header_decode(plain.bytes, &h) != 0 || reg_snapshot_check_header(&h, NULL) != 0 ||
        (options & ~REG_RESTORE_OPTIONS) != 0 ||
        (r->feature_version < FEATURE_REVOKED_TOKENS && (options & REG_RESTORE_REVOKED) != 0)) {
        result_fail(out, E_UNSUPPORTED, "the snapshot has an unsupported format version");
        return;
    }
    aside_begin(r, &plain, options, out);
}

union record {
    struct reg_node node;
    struct reg_service service;
    struct reg_check check;
    struct reg_kv kv;
    struct reg_session session;
    struct reg_acl acl;
};

/* Put back the record @v of @t, with the rows that lead to it. Of two that would lie in one place
 * the first counts. What is on a node that is not there is left out: nodes come first. */
static void put_record(struct reg *r, enum table t, struct slice v)
{
    union record x;
    union record other;
    struct key k;
    if (t == T_NODES && reg_node_decode(v, &x.node) == 0 &&
        !rows_find_node(r, x.node.name, &other.node)) {
        rows_put_node(r, &x.node);
    } else if (t == T_SERVICES && reg_service_decode(v, &x.service) == 0 &&
               rows_find_node(r, x.service.node, &other.node) &&
               !rows_find_service(r, x.service.node, x.service.id, &other.service)) {
        rows_put_service(r, &x.service);
    } else if (t == T_CHECKS && reg_check_decode(v, &x.check) == 0 &&
               rows_find_node(r, x.check.node, &other.node) &&
               !rows_find_check(r, x.check.node, x.check.check_id, &other.check)) {
        rows_put_check(r, &x.check);
    } else if (t == T_SESSIONS && reg_session_decode(v, &x.session) == 0 &&
               !session_exists(r, x.session.id)) {
        session_put(r, &x.session);
    } else if (t == T_ACL && reg_acl_decode(v, &x.acl) == 0 &&
               !acl_get(r->tx, (enum reg_acl_kind)x.acl.kind, x.acl.id, &other.acl)) {
        acl_put(r, &x.acl);
    } else if (t == T_KV && reg_kv_decode(v, &x.kv) == 0 &&
               !kv_find_entry(r, x.kv.key, &other.kv)) {
        key_kv(&k, x.kv.key);
        tx_put(r->tx, T_KV, key_slice(&k), v);
        if (x.kv.session.len > 0) {
            session_hold(r, x.kv.session, x.kv.key);
        }
    }
}

void restore_put_row(struct reg *r, enum table t, struct slice k, struct slice v)
{
    switch (t) {
        case T_NODES:
        case T_SERVICES:
        case T_CHECKS:
        case T_KV:
        case T_SESSIONS:
        case T_ACL:
            put_record(r, t, v);
            break;
        case T_NODE_IDS:
        case T_BY_NAME:
        case T_BY_INSTANCE:
        case T_BY_SERVICE:
        case T_BY_STATE:
        case T_SESSION_BY_NODE:
        case T_SESSION_BY_CHECK:
        case T_HELD:
        case T_ACL_KEYS:
            break; /* made by the records */
        case T_INDEX:
        case T_SERVICE_INDEX:
        case T_TOMBS:
        case T_TOMB_ORDER:
        case T_DELAYS:
        case T_DELAY_ORDER:
        case T_EVENTS:
        case T_COORDS:
        case T_QUERIES:
        case T_QUERY_NAMES:
            tx_put(r->tx, t, k, v);
            break;
        case T_META:
        case T_STAGE:
        case T_ADDRESSES:
        case T_MIRRORS:
        case T_ROUTES:
        case T_ROUTE_ERRORS:
        case T_ROUTE_TOMBS:
        case T_RANGE_TOMBSTONES:
        case T_DEFERRED_INDEXES:
        case T_VERSIONS:
        case T_JOURNAL:
        case TABLE_COUNT:
            break; /* in no archive; the past: restore_put_past() */
    }
}

/* ---- the swap ---- */

static void raise_index(struct reg *r, const struct state_header *h)
{
    r->state.index = r->state.index > h->index ? r->state.index : h->index + 1;
}

static void take_wide_indexes(struct reg *r, const struct state_header *h)
{
    struct state *s = &r->state;
    for (unsigned i = 0; i < WATCH_KINDS; i++) {
        s->wide[i] = i < h->n_kinds ? h->wide[i] : 0;
        s->gone[i] = i < h->n_kinds ? h->gone[i] : 0;
    }
    gc_set_lag(r, false);
}

/* reg_restored_index(), and which restore it was. */
static void store_restored_index(struct reg *r, uint64_t id)
{
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, r->state.index);
    buf_put_u64(&r->scratch, id);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "index of a restore");
    tx_put(r->tx, T_META, restored_key, buf_slice(&r->scratch));
}

/* History continues from that of the archive if @past, and otherwise starts now. */
static void restart_history(struct reg *r, const struct state_header *h, bool past)
{
    if (past) {
        restore_go_on(r, h);
    } else {
        history_restart(r);
    }
}

/* Discards the pending garbage collection of the previous state. */
static void restore_drop_lag(struct reg *r)
{
    tx_clear(r->tx, T_RANGE_TOMBSTONES);
    tx_clear(r->tx, T_DEFERRED_INDEXES);
    orphans_cancel(r);
    routes_forget_place(r);
    gc_set_lag(r, false);
}

static void publish_restore(struct reg *r, const struct reg_restore *c, struct reg_result *out)
{
    routes_rebuild(r);
    name_set_truncate(routes_pending(r), 0); /* what was noted meanwhile is among them */
    r->all_changed = true;
    r->touches++;
    out->index = r->state.index;
    log_info("registry", "Restored a snapshot: rows=%llu index=%llu", (unsigned long long)c->count,
             (unsigned long long)r->state.index);
}

bool restore_replaces(enum table t, uint8_t options, bool past)
{
    const bool has_keys = t == T_KV || t == T_TOMBS || t == T_TOMB_ORDER || t == T_HELD;
    if ((options & REG_RESTORE_TAKE_OVER) != 0) {
        return has_keys || t == T_SESSIONS || t == T_SESSION_BY_NODE || t == T_SESSION_BY_CHECK ||
               t == T_DELAYS || t == T_DELAY_ORDER || t == T_QUERIES || t == T_QUERY_NAMES;
    }
    if ((options & REG_RESTORE_KV_ONLY) != 0) {
        return has_keys;
    }
    return table_is_data(t) || t == T_ADDRESSES || t == T_MIRRORS || (past && table_is_past(t));
}

bool restore_keeps(enum table t)
{
    return t == T_EVENTS;
}

bool reg_restore_is_kv_table(const char *table)
{
    enum table t;
    return table_of_name(table, &t) && restore_replaces(t, REG_RESTORE_KV_ONLY, false);
}

bool reg_restore_is_take_over_table(const char *table)
{
    enum table t;
    return table_of_name(table, &t) && restore_replaces(t, REG_RESTORE_TAKE_OVER, false);
}

/* Moves the archive into the tables, and the previous state into the shadow tables. */
static void replace_tables(struct reg *r, const struct state_header *h, uint8_t options)
{
    const uint64_t command_index = r->state.index;
    raise_index(r, h);
    if (r->snapshot->plan.len > 0) {
        if (r->state.index != command_index) {
            history_command(r, slice_of(NULL, 0));
        }
        restore_exchange(r, buf_slice(&r->snapshot->plan));
        restore_record_table(r, T_RANGE_TOMBSTONES);
        restore_record_table(r, T_ROUTES);
        restore_record_table(r, T_ROUTE_ERRORS);
        return;
    }
    const bool past = history_size_max(r) != 0 && reg_snapshot_past(h) != 0 &&
                      restore_replaces(T_VERSIONS, options, true);
    for (int t = 0; t < TABLE_COUNT; t++) {
        if (restore_replaces((enum table)t, options, past) && !restore_keeps((enum table)t)) {
            tx_aside_swap(r->tx, (enum table)t);
        }
    }
    restart_history(r, h, past);
}

void restore_switch(struct reg *r,
                    const struct reg_restore *c,
                    const struct state_header *h,
                    uint8_t options,
                    struct reg_result *out)
{
    struct merge m = {
        .r = r, .options = options, .previous_lags = tx_lags(r->tx), .servers = BUF_INIT};
    replace_tables(r, h, options);
    store_restored_index(r, c->id);
    r->all_changed = true;
    if ((options & REG_RESTORE_TAKE_OVER) != 0) {
        index_bump(r, REG_W_KVS, slice_of(NULL, 0));
        index_bump(r, REG_W_SESSIONS, slice_of(NULL, 0));
        index_bump(r, REG_W_QUERIES, slice_of(NULL, 0));
        merge_validate_sessions(&m);
        migration_complete_take_over(r);
    } else if ((options & REG_RESTORE_KV_ONLY) != 0) {
        index_bump(r, REG_W_KVS, slice_of(NULL, 0));
        merge_locks(&m);
    } else {
        take_wide_indexes(r, h);
        if ((options & REG_RESTORE_SECONDARY) != 0) {
            merge_replicated_acls(&m);
        }
        if (r->feature_version >= FEATURE_REVOKED_TOKENS) {
            merge_revocations(&m);
        }
        merge_catalog(&m);
        merge_locks(&m);
        restore_drop_lag(r);
        merge_saved_checks(&m);
        merge_rehome(&m);
    }
    buf_fini(&m.added);
    buf_fini(&m.servers);
    publish_restore(r, c, out);
}

void apply_restore(struct reg *r, const struct reg_restore *c, struct reg_result *out)
{
    if (r->command_type == REG_CMD_RESTORE_BEGIN) {
        begin(r, c, out);
        return;
    }
    const bool is_current =
        r->command_type == REG_CMD_RESTORE_ROWS ? aside_add(r, c) : aside_end(r, c, out);
    if (!is_current) {
        result_fail(out, E_CANCELED, "another restore has started");
    }
}
