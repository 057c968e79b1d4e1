/* A grave is a range, so a walk passes it in one step. A row of an index table is dead when the
 * record is to which it leads. In most of them the record's key is the end of the row's own, so
 * there the dead lie side by side as well:
 *
 *     T_SERVICES   n1 a, n1 b          dead: [n1, n2)
 *     T_BY_NAME    web n1 a, web n1 b  dead: [web n1, web n2) */
#include "registry/gc/live.h"

#include <string.h>

#include "registry/catalog/rows.h"
#include "registry/gc/dead_session.h"

/* Where the rows of @t lead to; @t itself if they are records. TABLE_COUNT: nothing of it is ever
 * dead. */
static enum table live_records_of(enum table t, struct slice key)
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

/* Is the session dead that is, or to which leads, this row? */
static bool live_session_ended(struct tx *tx, enum table t, struct slice value)
{
    struct reg_session s;
    struct range_tombstone g;
    struct slice v = value;
    if (t != T_SESSIONS) {
        stored_must(tx_get(tx, T_SESSIONS, value, &v) ? 0 : E_CORRUPT, "index of sessions");
    }
    stored_must(reg_session_decode(v, &s), "session");
    return dead_session_is(tx, &s, &g);
}

static bool live_went_with_session(struct tx *tx, struct slice value)
{
    struct reg_kv e;
    struct range_tombstone unused;
    stored_must(reg_kv_decode(value, &e), "key");
    return !dead_session_view_key(tx, &e, &unused);
}

/* Likewise, of a prepared query. */
static bool live_query_went(struct tx *tx, enum table t, struct slice value)
{
    struct key k;
    struct slice v = value;
    key_reset(&k);
    key_name(&k, value);
    if (t == T_QUERY_NAMES && !tx_get(tx, T_QUERIES, key_slice(&k), &v)) {
        return false; /* an archive may have brought such a name */
    }
    return prepared_went(tx, v);
}

/* Did the check go with its instance? @key is the check's own. */
static bool live_went_with_instance(struct tx *tx, struct slice key)
{
    struct range_tombstone g;
    struct slice v;
    struct reg_check c;
    struct key k;
    if (!range_tombstone_next(tx, T_BY_INSTANCE, slice_of(NULL, 0), &g)) {
        return false;
    }
    stored_must(tx_get(tx, T_CHECKS, key, &v) ? 0 : E_CORRUPT, "index of checks");
    stored_must(reg_check_decode(v, &c), "check");
    rows_instance_key(&k, &c);
    return range_tombstone_find(tx, T_BY_INSTANCE, key_slice(&k), &g);
}

/* Is the row dead? Then the living are to be looked for from @on on; if that is empty, from the
 * next row on. */
static bool live_is_dead(struct tx *tx,
                         enum table t,
                         struct slice key,
                         struct slice value,
                         struct key *on)
{
    struct range_tombstone g;
    const enum table records = live_records_of(t, key);
    const struct slice record = records == t ? key : value;
    on->len = 0;
    if (t == T_QUERIES || t == T_QUERY_NAMES) {
        return live_query_went(tx, t, value);
    }
    if (t == T_SESSIONS || t == T_SESSION_BY_NODE || t == T_SESSION_BY_CHECK) {
        const bool own = t != T_SESSIONS && range_tombstone_find(tx, t, key, &g);
        if (own) {
            *on = g.to;
        }
        return own || live_session_ended(tx, t, value);
    }
    if (t == T_BY_INSTANCE && range_tombstone_find(tx, t, key, &g)) {
        *on = g.to;
        return true;
    }
    if (records == TABLE_COUNT || !range_tombstone_find(tx, records, record, &g)) {
        return (t == T_KV && live_went_with_session(tx, value)) ||
               (records == T_CHECKS && t != T_BY_INSTANCE && live_went_with_instance(tx, record));
    }
    const size_t before = ends_with(key, record) ? key.len - record.len : SIZE_MAX;
    if (before <= sizeof on->p - g.to.len) {
        memcpy(on->p, key.p, before);
        memcpy(on->p + before, g.to.p, g.to.len);
        on->len = before + g.to.len;
    }
    return true;
}

bool live_get(struct tx *tx, enum table t, struct slice key, struct slice *value)
{
    struct key on;
    return tx_get(tx, t, key, value) && !(tx_lags(tx) && live_is_dead(tx, t, key, *value, &on));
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

/* The cursor is at a row if @more: go on to the first that lives, if it is within the bounds. */
static bool live_skip(const struct live *l, bool more, struct slice *found, struct slice *value)
{
    struct key on;
    while (more && slice_starts(*found, l->within)) {
        if (!tx_lags(l->tx) || !live_is_dead(l->tx, l->table, *found, *value, &on)) {
            return true;
        }
        if (on.len > 0) {
            more = tx_seek(l->cursor, key_slice(&on), found, value);
        } else {
            more = (l->goes_on == NULL || l->goes_on(l->arg)) && tx_next(l->cursor, found, value);
        }
    }
    return false;
}

bool live_seek(const struct live *l, struct slice key, struct slice *found, struct slice *value)
{
    return live_skip(l, tx_seek(l->cursor, key, found, value), found, value);
}

bool live_next(const struct live *l, struct slice *found, struct slice *value)
{
    return live_skip(l, tx_next(l->cursor, found, value), found, value);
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

/* The checks that went with their instances, and lie in no grave of their own. */
static uint64_t live_count_instance_checks(struct tx *tx)
{
    struct range_tombstone g;
    struct range_tombstone own;
    struct slice k;
    struct slice v;
    uint64_t n = 0;
    for (bool any = range_tombstone_next(tx, T_BY_INSTANCE, slice_of(NULL, 0), &g); any;
         any = range_tombstone_next(tx, T_BY_INSTANCE, key_slice(&g.to), &g)) {
        void *c = tx_cursor(tx, T_BY_INSTANCE);
        for (bool more = tx_seek(c, key_slice(&g.from), &k, &v);
             more && slice_cmp(k, key_slice(&g.to)) < 0; more = tx_next(c, &k, &v)) {
            n += range_tombstone_find(tx, T_CHECKS, v, &own) ? 0 : 1;
        }
        tx_cursor_free(c);
    }
    return n;
}

uint64_t live_total(struct tx *tx, enum table t)
{
    uint64_t n = tx_count(tx, t);
    struct range_tombstone g;
    struct slice k;
    struct slice v;
    if (!tx_lags(tx)) {
        return n;
    }
    for (bool any = range_tombstone_next(tx, t, slice_of(NULL, 0), &g); any;
         any = range_tombstone_next(tx, t, key_slice(&g.to), &g)) {
        void *c = tx_cursor(tx, t);
        for (bool more = tx_seek(c, key_slice(&g.from), &k, &v);
             more && slice_cmp(k, key_slice(&g.to)) < 0; more = tx_next(c, &k, &v)) {
            n--;
        }
        tx_cursor_free(c);
    }
    return t == T_KV       ? n - dead_session_count_keys(tx)
           : t == T_CHECKS ? n - live_count_instance_checks(tx)
                           : n;
}
