/* Hides dead rows. A cursor skips a range tombstone with one seek. The key of a secondary index
 * usually ends with the key of its record, so the dead rows of an index are also adjacent:
 *
 *     T_SERVICES   n1 a, n1 b          dead: [n1, n2)
 *     T_BY_NAME    web n1 a, web n1 b  dead: [web n1, web n2) */
#include "registry/gc/live.h"

#include <string.h>

#include "registry/gc/dead_session.h"
#include "registry/gc/orphans.h"
#include "registry/storage/record_keys.h"
#include "registry/storage/tx_scan.h"

/* Return the table of the record that a row of @t refers to, or @t itself for a record. Return
 * TABLE_COUNT if no tombstone can cover that record. */
static enum table record_table_of(enum table t, struct slice key)
{
    switch (t) {
        case T_KV:
        case T_SERVICES:
        case T_CHECKS:
            return t;
        case T_BY_NAME:
            return T_SERVICES;
        case T_ADDRESSES:
            return key.len > 0 && key.p[0] == 's' ? T_SERVICES : TABLE_COUNT;
        case T_BY_INSTANCE:
        case T_BY_SERVICE:
        case T_BY_STATE:
        case T_MIRRORS:
            return T_CHECKS;
        default:
            return TABLE_COUNT;
    }
}

static bool ends_with(struct slice s, struct slice end)
{
    return s.len >= end.len && memcmp(s.p + s.len - end.len, end.p, end.len) == 0;
}

/* Return whether the session in @value, or the session that an index row refers to, is dead. */
static bool session_is_dead(struct tx *tx, enum table t, struct slice value)
{
    struct reg_session s;
    struct range_tombstone range;
    struct slice v = value;
    if (t != T_SESSIONS) {
        stored_must(tx_get(tx, T_SESSIONS, value, &v) ? 0 : E_CORRUPT, "index of sessions");
    }
    stored_must(reg_session_decode(v, &s), "session");
    return dead_session_is(tx, &s, &range);
}

static bool key_is_deleted_by_session(struct tx *tx, struct slice value)
{
    struct reg_kv e;
    struct range_tombstone unused;
    stored_must(reg_kv_decode(value, &e), "key");
    return !dead_session_view_key(tx, &e, &unused);
}

static bool query_is_dead(struct tx *tx, enum table t, struct slice value)
{
    struct key k;
    struct slice id;
    struct slice v = value;
    if (t == T_QUERY_NAMES && !tx_get(tx, T_QUERIES, key_set_name(&k, value), &v)) {
        return false; /* a snapshot can contain a name without a query */
    }
    return prepared_is_orphan(tx, v, &id);
}

/* Return whether the check with @key in T_CHECKS was deleted together with its instance. */
static bool check_is_deleted_by_instance(struct tx *tx, struct slice key)
{
    struct range_tombstone range;
    struct slice v;
    struct reg_check c;
    struct key k;
    if (!range_tombstone_next(tx, T_BY_INSTANCE, slice_of(NULL, 0), &range)) {
        return false;
    }
    stored_must(tx_get(tx, T_CHECKS, key, &v) ? 0 : E_CORRUPT, "index of checks");
    stored_must(reg_check_decode(v, &c), "check");
    rows_instance_key(&k, &c);
    return range_tombstone_find(tx, T_BY_INSTANCE, key_slice(&k), &range);
}

/* Return whether a row is dead. If so, @resume is the key after a run of dead rows, or empty if the
 * next row can be live. */
static bool row_is_dead(struct tx *tx,
                        enum table t,
                        struct slice key,
                        struct slice value,
                        struct key *resume)
{
    struct range_tombstone range;
    const enum table records = record_table_of(t, key);
    const struct slice record = records == t ? key : value;
    resume->len = 0;
    if (t == T_QUERIES || t == T_QUERY_NAMES) {
        return query_is_dead(tx, t, value);
    }
    if (t == T_SESSIONS || t == T_SESSION_BY_NODE || t == T_SESSION_BY_CHECK) {
        const bool own = t != T_SESSIONS && range_tombstone_find(tx, t, key, &range);
        if (own) {
            *resume = range.to;
        }
        return own || session_is_dead(tx, t, value);
    }
    if (t == T_BY_INSTANCE && range_tombstone_find(tx, t, key, &range)) {
        *resume = range.to;
        return true;
    }
    if (records == TABLE_COUNT || !range_tombstone_find(tx, records, record, &range)) {
        return (t == T_KV && key_is_deleted_by_session(tx, value)) ||
               (records == T_CHECKS && t != T_BY_INSTANCE &&
                check_is_deleted_by_instance(tx, record));
    }
    const size_t before = ends_with(key, record) ? key.len - record.len : SIZE_MAX;
    if (before <= sizeof resume->p - range.to.len) {
        memcpy(resume->p, key.p, before);
        memcpy(resume->p + before, range.to.p, range.to.len);
        resume->len = before + range.to.len;
    }
    return true;
}

bool live_get(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    struct key resume;
    return tx_get(tx, t, key, value) && !(tx_lags(tx) && row_is_dead(tx, t, key, *value, &resume));
}

struct live live_begin(struct tx *tx, enum table t, struct slice within)
{
    return (struct live){
        .tx = tx, .table = t, .within = within, .cursor = tx_cursor_in(tx, t, within)};
}

void live_end(struct live *l)
{
    tx_cursor_free(l->cursor);
    l->cursor = NULL;
}

/* Advance the cursor to the first live row within the prefix. @more is false at the end. */
static bool skip_dead_rows(const struct live *l,
                           bool more,
                           struct slice *found,
                           struct slice *value)
{
    struct key resume;
    while (more && slice_starts(*found, l->within)) {
        if (!tx_lags(l->tx) || !row_is_dead(l->tx, l->table, *found, *value, &resume)) {
            return true;
        }
        if (resume.len > 0) {
            more = tx_seek(l->cursor, key_slice(&resume), found, value);
        } else {
            more = (l->on_skip == NULL || l->on_skip(l->arg)) && tx_next(l->cursor, found, value);
        }
    }
    return false;
}

bool live_seek(const struct live *l, struct slice key, struct slice *found, struct slice *value)
{
    return skip_dead_rows(l, tx_seek(l->cursor, key, found, value), found, value);
}

bool live_next(const struct live *l, struct slice *found, struct slice *value)
{
    return skip_dead_rows(l, tx_next(l->cursor, found, value), found, value);
}

bool live_any(struct tx *tx, enum table t, struct slice prefix)
{
    return live_count(tx, t, prefix, 1) > 0;
}

unsigned live_count(struct tx *tx, enum table t, struct slice prefix, unsigned max)
{
    struct live l = live_begin(tx, t, prefix);
    struct slice k;
    struct slice v;
    unsigned n = 0;
    for (bool more = live_seek(&l, prefix, &k, &v); more && n < max; more = live_next(&l, &k, &v)) {
        n++;
    }
    live_end(&l);
    return n;
}

/* Count the rows of @t that tombstones of @t cover. For T_BY_INSTANCE, omit the checks that a
 * tombstone of T_CHECKS also covers. */
static uint64_t count_covered_rows(struct tx *tx, enum table t)
{
    struct range_tombstone range;
    struct range_tombstone other;
    uint64_t n = 0;
    for (bool any = range_tombstone_next(tx, t, slice_of(NULL, 0), &range); any;
         any = range_tombstone_next(tx, t, key_slice(&range.to), &range)) {
        struct tx_scan scan = tx_scan_begin(tx, t, slice_of(NULL, 0));
        scan.from = key_slice(&range.from);
        scan.to = key_slice(&range.to);
        while (tx_scan_next(&scan)) {
            n += t != T_BY_INSTANCE || !range_tombstone_find(tx, T_CHECKS, scan.value, &other);
        }
        tx_scan_end(&scan);
    }
    return n;
}

uint64_t live_total(struct tx *tx, enum table t)
{
    if (!tx_lags(tx)) {
        return tx_count(tx, t);
    }
    const uint64_t n = tx_count(tx, t) - count_covered_rows(tx, t);
    return t == T_KV       ? n - dead_session_count_keys(tx)
           : t == T_CHECKS ? n - count_covered_rows(tx, T_BY_INSTANCE)
                           : n;
}
