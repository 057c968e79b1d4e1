/* Rebuilds all routes, after a restore or a conversion. Where that is much, later entries do it
 * (registry/gc/): T_META has a row that says how far they are. Until a service's turn comes it has
 * the routes from before the restore; see reg_routes_are_rebuilding(). */
#include <string.h>

#include "registry/core/history_read.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/routes/route_admission.h"
#include "registry/routes/route_claim.h"
#include "registry/routes/route_merge.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/routes.h"
#include "registry/routes/routes_private.h"

enum { ROWS_AT_ONCE = 64 };

/* What is gone through, one table after another, for names of services. */
static const enum table anew_tables[] = {T_SERVICES, T_KV, T_ROUTES, T_ROUTE_ERRORS};
enum { ANEW_TABLES = sizeof anew_tables / sizeof anew_tables[0] };

static const struct slice none = {NULL, 0};
static const struct slice anew_key = {"routes", 6};

static void merge_service(void *arg, struct slice name)
{
    route_merge(arg, name);
}

static void rebuild(struct route_target *to)
{
    struct name_set names = {.text = BUF_INIT};
    struct buf bad = BUF_INIT;
    struct slice k;
    struct slice v;
    struct previous_routes previous = {.records = BUF_INIT};
    if (to->r != NULL && to->r->feature_version >= FEATURE_ROUTE_CLAIMS) {
        route_claims_save(to->tx, &previous, &names);
    }
    tx_clear(to->tx, T_ROUTES);
    tx_clear(to->tx, T_ROUTE_ERRORS);
    tx_clear(to->tx, T_ROUTE_TOMBS);
    route_admission_delete_all(to->tx);
    route_forget(to);
    void *c = tx_cursor(to->tx, T_SERVICES);
    for (bool more = tx_seek(c, none, &k, &v); more; more = tx_next(c, &k, &v)) {
        struct reg_service s;
        stored_must(reg_service_decode(v, &s), "service");
        if (route_published(&s) != 0) {
            name_set_add(&names, s.name);
        }
    }
    tx_cursor_free(c);
    c = tx_cursor(to->tx, T_KV);
    bool more = tx_seek(c, SLICE_LIT("routes/"), &k, &v);
    for (; more && slice_starts(k, SLICE_LIT("routes/")); more = tx_next(c, &k, &v)) {
        struct reg_kv e;
        struct slice service;
        struct slice id;
        stored_must(reg_kv_decode(v, &e), "key");
        if (!route_key_split(e.key, &service, &id) || e.key.p[e.key.len - 1] == '/') {
            continue;
        }
        if (id.len > 0) {
            name_set_add(&names, service);
        } else {
            buf_put_bytes(&bad, e.key);
        }
    }
    tx_cursor_free(c);
    stored_must(buf_ok(&bad) ? 0 : E_NOMEM, "routes");
    struct rd it = rd_of(buf_slice(&bad));
    while (rd_left(&it) > 0) {
        route_judge_key(to->tx, rd_bytes(&it));
    }
    to->previous = &previous;
    name_set_drain(&names, merge_service, to);
    to->previous = NULL;
    buf_fini(&previous.records);
    hash_map_fini(&previous.offsets);
    buf_fini(&bad);
    buf_fini(&names.text);
}

/* ---- some at a time ---- */

struct anew {
    uint8_t table; /* which of anew_tables[] */
    struct key at;
};

static void anew_store(struct reg *r, const struct anew *a)
{
    struct buf row = BUF_INIT;
    buf_put_u8(&row, a->table);
    buf_put_bytes(&row, key_slice(&a->at));
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "route cursor");
    tx_put(r->tx, T_META, anew_key, buf_slice(&row));
    buf_fini(&row);
    gc_set_lag(r, true);
}

static bool anew_get(struct reg *r, struct anew *a)
{
    struct slice v;
    if (!tx_get(r->tx, T_META, anew_key, &v)) {
        return false;
    }
    struct rd in = rd_of(v);
    a->table = rd_u8(&in);
    const struct slice at = rd_bytes(&in);
    const bool good = rd_done(&in) && a->table < ANEW_TABLES && at.len <= sizeof a->at.p;
    stored_must(good ? 0 : E_CORRUPT, "route cursor");
    a->at.len = at.len;
    if (at.len > 0) {
        memcpy(a->at.p, at.p, at.len);
    }
    return true;
}

void routes_merge_all_later(struct reg *r)
{
    anew_store(r, &(struct anew){.table = 0});
}

bool routes_rebuild_is_pending(struct tx *tx)
{
    struct slice cursor;
    return tx_lags(tx) && tx_get(tx, T_META, anew_key, &cursor);
}

bool reg_routes_are_rebuilding(struct reg_reader *rd)
{
    return !reg_read_is_historical(rd) && routes_rebuild_is_pending(rd->tx);
}

void routes_forget_place(struct reg *r)
{
    (void)tx_del(r->tx, T_META, anew_key); /* as a rule there is no such row */
}

/* The row @value of @t tells of a service, which is noted, or of a key below "routes/". */
static void anew_look(struct reg *r, enum table t, struct slice value, struct buf *key)
{
    struct reg_route route;
    struct reg_service s;
    struct reg_kv e;
    if (t == T_ROUTES) {
        stored_must(reg_route_decode(value, &route), "route");
        name_set_add(&r->routes->pending, route.service);
    } else if (t == T_ROUTE_ERRORS) {
        struct rd in = rd_of(value); /* route_merge.c */
        const struct slice service = rd_bytes(&in);
        if (service.len > 0) {
            name_set_add(&r->routes->pending, service);
        } else {
            buf_add_slice(key, rd_bytes(&in));
        }
    } else if (t == T_SERVICES) {
        stored_must(reg_service_decode(value, &s), "service");
        if (route_published(&s) != 0) {
            name_set_add(&r->routes->pending, s.name);
        }
    } else {
        stored_must(reg_kv_decode(value, &e), "key");
        buf_add_slice(key, e.key);
    }
}

/* Go through some rows, until a second service is noted, or a key is to be looked at. */
static unsigned anew_go_on(struct reg *r, struct anew *a, struct buf *key, bool *more)
{
    const enum table t = anew_tables[a->table];
    const struct slice within = t == T_KV ? SLICE_LIT("routes/") : none;
    struct slice k;
    struct slice v;
    unsigned n = 0;
    struct live l = live_begin(r->tx, t, within);
    *more = live_seek(&l, a->at.len > 0 ? key_slice(&a->at) : within, &k, &v);
    while (*more && n < ROWS_AT_ONCE && r->routes->pending.last == 0 && key->len == 0) {
        anew_look(r, t, v, key);
        a->at.len = k.len;
        memcpy(a->at.p, k.p, k.len);
        a->at.p[a->at.len++] = '\0'; /* behind this one */
        n++;
        *more = live_next(&l, &k, &v);
    }
    live_end(&l);
    stored_must(buf_ok(key) ? 0 : E_NOMEM, "key");
    return n;
}

unsigned routes_sweep(struct reg *r)
{
    struct anew a;
    struct buf key = BUF_INIT;
    bool more;
    if (!anew_get(r, &a)) {
        return 0;
    }
    const unsigned n = anew_go_on(r, &a, &key, &more);
    if (!more) {
        a.table++;
        a.at.len = 0;
    }
    if (a.table < ANEW_TABLES) {
        anew_store(r, &a);
    } else {
        routes_forget_place(r);
    }
    if (key.len > 0) {
        routes_note_key(r, buf_slice(&key));
    }
    buf_fini(&key);
    return n + 1;
}

/* Is there time for all of it in this entry? */
static bool anew_may(struct reg *r)
{
    const unsigned max = gc_inline_count_max(r, COST_SERVICE_US);
    const uint64_t rows = tx_count(r->tx, T_SERVICES) + tx_count(r->tx, T_ROUTES);
    return gc_allows_inline(
        r, (rows < max ? (unsigned)rows : max) + live_count(r->tx, T_KV, SLICE_LIT("routes/"), max),
        COST_SERVICE_US);
}

void routes_rebuild(struct reg *r)
{
    const struct anew begin = {.table = 0, .at = {.len = 0}};
    struct route_target to = {.tx = r->tx, .r = r, .index = r->state.index};
    routes_copy_before_restore(r);
    if (anew_may(r)) {
        rebuild(&to);
    } else {
        tx_clear(r->tx, T_ROUTE_TOMBS);
        route_forget(&to);
        anew_store(r, &begin);
    }
    index_bump(r, REG_W_ROUTES, none);
    index_bump(r, REG_W_ROUTE_USE, none);
}

void routes_ensure(struct tables *t)
{
    struct tx *tx = tx_write_begin(t);
    struct slice v;
    struct state s = {.index = 0};
    if (tx_count(tx, T_ROUTE_TOMBS) == 0 &&
        (!tx_get(tx, T_META, state_key, &v) || state_decode(v, &s) == 0)) {
        struct route_target to = {.tx = tx, .index = s.index};
        rebuild(&to);
    }
    tx_write_commit(tx);
}
