/* Which services are merged, and when: at the end of the entry that changed what is published for
 * them. route_merge.c does it. */
#include "registry/routes/routes.h"

#include "registry/core/index.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/query/rows.h"
#include "registry/routes/route_claim.h"
#include "registry/routes/route_fallback.h"
#include "registry/routes/route_merge.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/route_split.h"
#include "registry/routes/routes_private.h"

static const struct slice none = {NULL, 0};

static void merge_service(void *arg, struct slice name)
{
    route_merge(arg, name);
}

/* ---- what is to be merged ---- */

/* Whether a route is partial or retained depends on all instances, also on those without routes. */
static void routes_note_pools(struct reg *r, struct slice name)
{
    if (tx_count(r->tx, T_ROUTES) == 0) {
        return;
    }
    struct key room;
    struct slice key;
    struct slice record;
    struct reg_route route = {.pool = none};
    const struct slice prefix = key_set_prefix(&room, name);
    void *cursor = tx_cursor(r->tx, T_ROUTES);
    for (bool more = tx_seek(cursor, prefix, &key, &record);
         more && slice_starts(key, prefix) && route.pool.len == 0 && !route.claim.is_retained;
         more = tx_next(cursor, &key, &record)) {
        stored_must(reg_route_decode(record, &route), "route");
    }
    tx_cursor_free(cursor);
    if (route.pool.len > 0 || route.claim.is_retained) {
        name_set_add(&r->routes->pending, name);
    }
}

/* The instances with a share decide whose routes are served, even if they publish none. */
static void routes_note_split(struct reg *r, struct slice name)
{
    struct buf key = BUF_INIT;
    struct reg_kv entry;
    route_split_key(&key, name);
    stored_must(buf_ok(&key) ? 0 : E_NOMEM, "routes");
    if (kv_find_entry(r, buf_slice(&key), &entry)) {
        name_set_add(&r->routes->pending, name);
    }
    buf_fini(&key);
}

/* Notes the service of an instance that joins or leaves a tag, which splits, previews and subsets
 * select. @routes is its route_published() hash. */
static void routes_note_tags(struct reg *r, const struct reg_service *instance, uint64_t routes)
{
    if (routes != 0) {
        name_set_add(&r->routes->pending, instance->name);
    } else {
        routes_note_split(r, instance->name);
    }
}

void routes_note_recovery(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service instance;
    if (r->cache == NULL && id.len > 0 && rows_find_service(r, node, id, &instance) &&
        route_published(&instance) != 0) {
        name_set_add(&r->routes->pending, instance.name);
    }
}

void routes_note_service(struct reg *r,
                         const struct reg_service *was,
                         const struct reg_service *now)
{
    if (r->cache != NULL) {
        return; /* a client agent forwards requests for routes */
    }
    uint64_t before = was != NULL ? route_published(was) : 0;
    uint64_t after = now != NULL ? route_published(now) : 0;
    bool renamed = was != NULL && now != NULL && !slice_ieq(was->name, now->name);
    if (now != NULL && gc_has_lagged(r)) {
        name_set_add(&r->routes->pending,
                     now->name); /* it may have had routes of which nothing was left */
    }
    if (was != NULL && before == 0 && (now == NULL || renamed)) {
        routes_note_pools(r, was->name);
    }
    if (now != NULL && after == 0 && (was == NULL || renamed)) {
        routes_note_pools(r, now->name);
    }
    if (was == NULL || now == NULL || renamed || !slice_eq(was->tags.raw, now->tags.raw)) {
        if (was != NULL) {
            routes_note_tags(r, was, before);
        }
        if (now != NULL) {
            routes_note_tags(r, now, after);
        }
    }
    if (before == after && !renamed) {
        return;
    }
    if (before != 0) {
        name_set_add(&r->routes->pending, was->name);
    }
    if (after != 0 && (before == 0 || renamed)) {
        name_set_add(&r->routes->pending, now->name);
    }
}

void route_judge_key(struct tx *tx, struct slice key)
{
    struct key k;
    struct key kv;
    struct slice v;
    key_kv(&kv, key);
    key_reset(&k);
    key_name(&k, none);
    key_id(&k, key);
    if (!live_get(tx, T_KV, key_slice(&kv), &v)) {
        (void)tx_del(tx, T_ROUTE_ERRORS, key_slice(&k)); /* there may have been none */
        return;
    }
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, none);
    buf_put_bytes(&row, key);
    buf_put_bytes(&row, SLICE_LIT("a key must be routes/<service in lower case>/<id>"));
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "routes");
    tx_put(tx, T_ROUTE_ERRORS, key_slice(&k), buf_slice(&row));
    buf_fini(&row);
}

void routes_note_key(struct reg *r, struct slice key)
{
    struct slice service;
    struct slice id;
    if (slice_starts(key, SLICE_LIT(ROUTE_FALLBACK_PREFIX)) || route_split_is_key(key, &service)) {
        index_bump(r, REG_W_ROUTES, none);
        index_bump(r, REG_W_ROUTE_USE, none);
    }
    if (slice_starts(key, SLICE_LIT(ROUTE_FALLBACK_PREFIX)) &&
        key.len > strlen(ROUTE_FALLBACK_PREFIX) && r->feature_version >= FEATURE_ROUTE_ADMISSION) {
        name_set_add(&r->routes->pending, slice_from(key, strlen(ROUTE_FALLBACK_PREFIX)));
    }
    if (!route_key_split(key, &service, &id) || key.p[key.len - 1] == '/') {
        return;
    }
    if (id.len > 0) {
        if (slice_starts(id, SLICE_LIT(ROUTE_PREVIEW_FOLDER))) {
            index_bump(r, REG_W_ROUTE_USE, none); /* it is listed even without routes */
        }
        name_set_add(&r->routes->pending, service);
    } else {
        route_judge_key(r->tx, key);
        index_bump(r, REG_W_ROUTE_USE, none);
        if (slice_is(key, ROUTE_POLICY_KEY)) {
            index_bump(r, REG_W_ROUTES, none);
        }
    }
}

static bool split_is_for_lookups(struct slice value)
{
    struct route_split split;
    return route_split_parse(value, &split, NULL) == 0 && split.for_lookups;
}

void routes_note_value(struct reg *r, struct slice key, struct slice value)
{
    struct slice service;
    if (!route_split_is_key(key, &service)) {
        return;
    }
    struct key row;
    struct slice record;
    struct reg_kv old = {.value = none};
    key_kv(&row, key);
    if (tx_get(r->tx, T_KV, key_slice(&row), &record)) { /* also below a range tombstone */
        stored_must(reg_kv_decode(record, &old), "key");
    }
    if (!split_is_for_lookups(old.value) && !split_is_for_lookups(value)) {
        return;
    }
    if (rows_any_instance(r, service)) {
        index_bump(r, REG_W_SERVICE, service);
    } else {
        /* The service has no index. A client agent needs the split for its local instances. */
        index_notify(r, REG_W_SERVICE, service);
    }
}

static unsigned settle(struct reg *r)
{
    struct route_target to = {
        .tx = r->tx, .r = r, .index = r->state.index, .seq = r->routes->route_seq, .indexed = true};
    name_set_drain(&r->routes->pending, merge_service, &to);
    r->routes->route_seq = to.seq;
    return to.cost_us;
}

void routes_settle(struct reg *r)
{
    route_claims_expire(r);
    (void)settle(r); /* whatever it took */
    if (r->routes->routes_buried &&
        tx_count(r->tx, T_ROUTES) + tx_count(r->tx, T_ROUTE_ERRORS) > 0) {
        index_bump(r, REG_W_ROUTES, none);
        index_bump(r, REG_W_ROUTE_USE, none);
    }
    r->routes->routes_buried = false;
}

unsigned routes_settle_some(struct reg *r)
{
    return r->routes->pending.last > 0 ? settle(r) : 0;
}

void routes_note_range_delete(struct reg *r)
{
    r->routes->routes_buried = true;
}
