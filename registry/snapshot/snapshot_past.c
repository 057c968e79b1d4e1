/* Most rows are the same before and after a restore, so the past leads on from them. Others are
 * told as they were, as if the restore had changed them:
 *
 * - what archives do not have: routes, which are merged anew, and graves;
 * - while rows lag (state_lags()), what an archive has as if all had been swept. */
#include "registry/snapshot/snapshot_past.h"

#include "registry/acl/acl_rows.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/history/history_writer.h"
#include "registry/routes/route.h"
#include "registry/storage/mvcc_rows.h"

enum { NUMBER_KEY = 8 };

bool table_is_past(enum table t)
{
    return t == T_VERSIONS || t == T_JOURNAL;
}

unsigned reg_snapshot_past(const struct state_header *h)
{
    enum table t;
    for (unsigned i = 0; i < h->n_tables; i++) {
        if (table_of_name(h->tables[i], &t) && table_is_past(t)) {
            return i + 1;
        }
    }
    return 0;
}

/* ---- writing ---- */

struct telling {
    struct tx *tx;
    bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value);
    void *arg;
    unsigned pos;
    uint64_t rows;
    struct buf value;
    bool over; /* @each said no */
};

static struct slice number_key(char p[NUMBER_KEY], uint64_t n)
{
    for (int i = 0; i < NUMBER_KEY; i++) {
        p[i] = (char)(n >> 8 * (NUMBER_KEY - 1 - i));
    }
    return slice_of(p, NUMBER_KEY);
}

/* Will the row, which is there now, be there in the same way after a restore? */
static bool row_stays(void *arg, enum table t, struct slice key, struct slice value)
{
    const struct telling *w = arg;
    struct slice v;
    struct reg_kv e;
    struct reg_session s;
    struct range_tombstone g;
    if (t == T_ROUTES || t == T_ROUTE_ERRORS || t == T_RANGE_TOMBSTONES) {
        return false;
    }
    if (t == T_META || !tx_lags(w->tx)) {
        return !(t == T_META &&
                 mvcc_is_versioned(t, key)); /* who warms up is in no archive, either */
    }
    if (t == T_ACL || t == T_ACL_KEYS || t == T_SERVICE_INDEX || !live_get(w->tx, t, key, &v)) {
        return false;
    }
    return t != T_KV ||
           (reg_kv_decode(value, &e) == 0 && !dead_session_find(w->tx, e.session, &s, &g));
}

void snapshot_version_encode(struct buf *out, const struct mvcc_version *v)
{
    buf_put_u8(out, (uint8_t)v->table);
    buf_put_u64(out, v->number);
    buf_put_u8(out, v->existed);
    buf_put_bytes(out, v->key);
    buf_add_slice(out, v->value);
}

static bool tell_version(void *arg, const struct mvcc_version *v)
{
    struct telling *w = arg;
    char p[NUMBER_KEY];
    buf_reset(&w->value);
    snapshot_version_encode(&w->value, v);
    stored_must(buf_ok(&w->value) ? 0 : E_NOMEM, "history");
    w->over = !w->each(w->arg, w->pos, number_key(p, ++w->rows), buf_slice(&w->value));
    return !w->over;
}

static bool tell_journal(void *arg, struct slice key, struct slice value)
{
    const struct telling *w = arg;
    return w->each(w->arg, w->pos + 1, key, value);
}

static void tell_floor(struct telling *w, uint64_t index, int64_t ms)
{
    char p[NUMBER_KEY];
    buf_reset(&w->value);
    buf_put_u64(&w->value, index);
    buf_put_u64(&w->value, (uint64_t)ms);
    stored_must(buf_ok(&w->value) ? 0 : E_NOMEM, "history");
    w->over = w->over || !w->each(w->arg, w->pos + 1, number_key(p, 0), buf_slice(&w->value));
}

void snapshot_each_past(struct tx *tx,
                        const struct state *s,
                        unsigned pos,
                        bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value),
                        void *arg)
{
    struct telling w = {.tx = tx, .each = each, .arg = arg, .pos = pos};
    const struct reg_history floor = history_floor(tx);
    struct mvcc_export r = {.floor = floor.from_index,
                            .end = s->index + 1,
                            .stays = row_stays,
                            .version = tell_version,
                            .journal = tell_journal,
                            .arg = &w};
    if (r.floor != 0) {
        mvcc_read_versions(tx, &r);
        tell_floor(&w, r.floor, floor.from_ms);
        w.over = w.over || !mvcc_read_journal(tx, &r);
    }
    buf_fini(&w.value);
}

/* ---- what may come back ---- */

bool snapshot_version_decode(struct slice value, struct mvcc_version *v)
{
    struct rd in = rd_of(value);
    const uint8_t table = rd_u8(&in);
    v->number = rd_u64(&in);
    v->existed = rd_u8(&in) != 0;
    v->key = rd_bytes(&in);
    v->value = rd_raw(&in, rd_left(&in));
    v->table = table < TABLE_COUNT ? (enum table)table : TABLE_COUNT;
    return rd_ok(&in) && v->key.len > 0 && mvcc_is_versioned(v->table, v->key) &&
           slice_eq(mvcc_short_key(v->key), v->key) && (v->existed || v->value.len == 0);
}

bool reg_snapshot_was(struct slice row, struct reg_snapshot_was *out)
{
    struct mvcc_version v;
    const bool was = snapshot_version_decode(row, &v) && v.existed;
    *out = (struct reg_snapshot_was){was ? table_name(v.table) : NULL, v.value, v.number};
    return was;
}

/* The key under which the record lies; false: it has none of its own, or is none. */
static bool record_key(enum table t, struct slice value, struct key *k)
{
    union {
        struct reg_node node;
        struct reg_service service;
        struct reg_check check;
        struct reg_kv kv;
        struct reg_session session;
        struct reg_acl acl;
    } x;
    key_reset(k);
    if (t == T_NODES && reg_node_decode(value, &x.node) == 0) {
        key_name(k, x.node.name);
    } else if (t == T_SERVICES && reg_service_decode(value, &x.service) == 0) {
        key_name(k, x.service.node);
        key_id(k, x.service.id);
    } else if (t == T_CHECKS && reg_check_decode(value, &x.check) == 0) {
        key_name(k, x.check.node);
        key_id(k, x.check.check_id);
    } else if (t == T_KV && reg_kv_decode(value, &x.kv) == 0) {
        key_kv(k, x.kv.key);
    } else if (t == T_SESSIONS && reg_session_decode(value, &x.session) == 0) {
        key_name(k, x.session.id);
    } else if (t == T_ACL && reg_acl_decode(value, &x.acl) == 0) {
        acl_id_key(k, (enum reg_acl_kind)x.acl.kind, x.acl.id);
    }
    return k->len > 0;
}

/* A record lies under its own key: readers go on from that. */
static bool version_good(const struct mvcc_version *v)
{
    struct key k;
    struct reg_route route;
    struct reg_route_error error;
    switch (v->table) {
        case T_NODES:
        case T_SERVICES:
        case T_CHECKS:
        case T_KV:
        case T_SESSIONS:
        case T_ACL:
            return reg_snapshot_check_row(table_name(v->table), v->key, v->value) == 0 &&
                   record_key(v->table, v->value, &k) &&
                   slice_eq(mvcc_short_key(key_slice(&k)), v->key);
        case T_META:
            return slice_starts(v->key, SLICE_LIT("admitted\0"))
                       ? v->value.len % 8 == 1      /* route_admission.c */
                       : v->value.len == 8 + 8 + 1; /* warmup.c */
        case T_ADDRESSES:
            return v->value.len > 0 && v->value.len <= KEY_SIZE;
        case T_ROUTES:
            return reg_route_decode(v->value, &route) == 0;
        case T_ROUTE_ERRORS:
            return reg_route_error_decode(v->value, &error) == 0;
        case T_RANGE_TOMBSTONES:
            return range_tombstone_is_valid(v->key, v->value);
        default:
            return reg_snapshot_check_row(table_name(v->table), v->key, v->value) == 0;
    }
}

static bool floor_decode(struct slice key, struct slice value, uint64_t *index, int64_t *ms)
{
    char p[NUMBER_KEY];
    struct rd in = rd_of(value);
    *index = rd_u64(&in);
    *ms = (int64_t)rd_u64(&in);
    return slice_eq(key, number_key(p, 0)) && rd_done(&in) && *index > 0 && *ms >= 0 &&
           *ms <= MVCC_MS_MAX;
}

bool snapshot_past_good(enum table t, struct slice key, struct slice value)
{
    struct mvcc_version v;
    uint64_t index;
    int64_t ms;
    return t == T_VERSIONS ? snapshot_version_decode(value, &v) && (!v.existed || version_good(&v))
                           : floor_decode(key, value, &index, &ms) ||
                                 mvcc_journal_is_valid(key, value, INT64_MAX);
}

/* ---- coming back ---- */

void restore_put_past(struct reg *r,
                      struct mvcc_group *g,
                      const struct state_header *h,
                      enum table t,
                      struct slice k,
                      struct slice v)
{
    struct mvcc_version was;
    uint64_t index;
    int64_t ms;
    if (t == T_VERSIONS && snapshot_version_decode(v, &was) && was.number > 0 &&
        was.number <= h->index + 1) {
        mvcc_put_version(r->tx, g, &was);
    } else if (t == T_JOURNAL &&
               (floor_decode(k, v, &index, &ms) || mvcc_journal_is_valid(k, v, h->index))) {
        tx_put(r->tx, T_JOURNAL, k, v);
    }
}

/* Where the archive's history begins; false: it does not say so. */
static bool restore_floor(struct reg *r, const struct state_header *h, uint64_t *index, int64_t *ms)
{
    char p[NUMBER_KEY];
    struct slice v;
    const struct slice k = number_key(p, 0);
    const bool good = tx_get(r->tx, T_JOURNAL, k, &v) && floor_decode(k, v, index, ms);
    (void)tx_del(r->tx, T_JOURNAL, k); /* it is no row of the journal */
    return good && *index <= h->index;
}

/* No archive has the rows of @t, so those that are there are of the state before the restore. */
static void restore_deny(struct reg *r, enum table t, uint64_t number)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(r->tx, t);
    for (bool more = tx_seek(c, slice_of(NULL, 0), &k, &v); more; more = tx_next(c, &k, &v)) {
        if (mvcc_is_versioned(t, k)) {
            mvcc_mark_absent(r->tx, (struct mvcc_row){t, k}, number);
        }
    }
    tx_cursor_free(c);
}

void restore_go_on(struct reg *r, const struct state_header *h)
{
    uint64_t index;
    int64_t ms;
    const bool known = restore_floor(r, h, &index, &ms);
    mvcc_restart(r->tx, r->state.index, r->wall_ns / 1000000);
    if (!known) {
        history_restart(r);
        return;
    }
    history_restart_at(r, index, ms);
    restore_deny(r, T_META, h->index + 1);
    restore_deny(r, T_ROUTES, h->index + 1);
    restore_deny(r, T_ROUTE_ERRORS, h->index + 1);
}
