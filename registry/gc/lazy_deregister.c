/* A node is deregistered with so many services and checks, or an instance with so many checks, that
 * other writes cannot wait for all of them: they go to graves (range_tombstone.h). What is
 * announced is what deleting them one by one announces, or more: that everything may have changed,
 * the list of services among it. */
#include <string.h>

#include "registry/catalog/rows.h"
#include "registry/gc/collector.h"
#include "registry/gc/deferred_index.h"
#include "registry/gc/live.h"
#include "registry/gc/range_tombstone.h"
#include "registry/routes/route.h"
#include "registry/routes/routes.h"
#include "registry/routes/routes_state.h"

enum { SERVICES_MAX = 4000, SESSIONS_LOOKED_AT = 500 };

static const struct slice none = {NULL, 0};

/* The prefix of all rows of @node. */
static void bury_key(struct key *k, struct slice node)
{
    key_reset(k);
    key_name(k, node);
    key_separator(k);
}

/* Does something live of @node in @t, below the name @first? @end: what comes behind that name. */
static bool bury_concerns(struct reg *r,
                          enum table t,
                          struct slice first,
                          struct slice node,
                          struct key *end)
{
    struct key k;
    key_reset(&k);
    key_name(&k, first);
    *end = k;
    end->p[end->len++] = '\x01'; /* the separator is 0 */
    key_name(&k, node);
    key_separator(&k);
    return live_any(r->tx, t, key_slice(&k));
}

/* The statuses that checks of the node have. Status is the first part of a key of T_BY_STATE, which
 * is skipped as a whole. */
static void bury_statuses(struct reg *r, struct slice node, struct buf *out)
{
    struct key at = {.len = 0};
    struct slice k;
    struct slice v;
    struct slice record;
    struct reg_check c;
    struct live l = live_begin(r->tx, T_BY_STATE, none);
    while (live_seek(&l, key_slice(&at), &k, &v)) {
        stored_must(tx_get(r->tx, T_CHECKS, v, &record) ? 0 : E_CORRUPT, "index of checks");
        stored_must(reg_check_decode(record, &c), "check");
        if (bury_concerns(r, T_BY_STATE, c.status, node, &at)) {
            buf_put_bytes(out, c.status);
        }
    }
    live_end(&l);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of statuses");
}

static void bury_checks(struct reg *r, struct slice node)
{
    struct buf statuses = BUF_INIT;
    struct key k;
    bury_statuses(r, node, &statuses);
    bury_key(&k, node);
    if (range_tombstone_add(r, T_CHECKS, key_slice(&k))) {
        index_bump(r, REG_W_CHECKS, none);
        r->state.gone[REG_W_SERVICE_CHECKS] = r->state.index;
    }
    for (struct rd it = rd_of(buf_slice(&statuses)); rd_left(&it) > 0;) {
        catalog_announce_status(r, rd_bytes(&it));
    }
    buf_fini(&statuses);
}

static struct slice bury_route_service(enum table t, struct slice value)
{
    struct reg_route route;
    if (t == T_ROUTES) {
        stored_must(reg_route_decode(value, &route), "route");
        return route.service;
    }
    struct rd in = rd_of(value); /* route_merge.c */
    return rd_bytes(&in);
}

/* Services with an instance on @node whose routes, or errors of them, are in @t. */
static void bury_routes_in(struct reg *r, enum table t, struct slice node)
{
    struct key at = {.len = 0};
    struct slice k;
    struct slice v;
    void *cursor = tx_cursor(r->tx, t);
    while (tx_seek(cursor, key_slice(&at), &k, &v)) {
        const struct slice service = bury_route_service(t, v);
        if (bury_concerns(r, T_BY_NAME, service, node, &at)) {
            names_note(routes_pending(r), service);
        }
    }
    tx_cursor_free(cursor);
}

/* Before FEATURE_LAZY_DERIVED_DATA routes are merged at the end of the entry, without what the node
 * published. Either all services on it are looked at, or all that have routes: what is less. */
static void bury_routes(struct reg *r, struct slice node)
{
    struct key k;
    struct slice at;
    struct slice v;
    struct reg_service s;
    const uint64_t routes = tx_count(r->tx, T_ROUTES) + tx_count(r->tx, T_ROUTE_ERRORS);
    const unsigned max = routes < SERVICES_MAX ? (unsigned)routes : SERVICES_MAX;
    bury_key(&k, node);
    if (live_count(r->tx, T_SERVICES, key_slice(&k), max + 1) > max) {
        bury_routes_in(r, T_ROUTES, node);
        bury_routes_in(r, T_ROUTE_ERRORS, node);
        return;
    }
    struct live l = live_begin(r->tx, T_SERVICES, key_slice(&k));
    for (bool more = live_seek(&l, l.within, &at, &v); more; more = live_next(&l, &at, &v)) {
        stored_must(reg_service_decode(v, &s), "service");
        routes_note_service(r, &s, NULL);
    }
    live_end(&l);
}

static void bury_services(struct reg *r, struct slice node)
{
    struct key k;
    if (r->rules < FEATURE_LAZY_DERIVED_DATA) {
        bury_routes(r, node);
    }
    bury_key(&k, node);
    if (range_tombstone_add(r, T_SERVICES, key_slice(&k))) {
        index_bump(r, REG_W_INSTANCES, none);
        index_bump(r, REG_W_SERVICES, none);
        r->state.gone[REG_W_SERVICE] = r->state.index;
        if (r->rules >= FEATURE_LAZY_DERIVED_DATA) {
            routes_note_range_delete(r);
        }
    }
}

bool lazy_delete_node(struct reg *r, struct slice node)
{
    struct key k;
    const unsigned max = gc_inline_count_max(r, COST_CHECK_US);
    bury_key(&k, node);
    if (max == UINT32_MAX) {
        return false;
    }
    /* A service counts twice: it takes as much longer. */
    const unsigned services = live_count(r->tx, T_SERVICES, key_slice(&k), max);
    const unsigned checks = live_count(r->tx, T_CHECKS, key_slice(&k), max);
    if (gc_allows_inline(r, 2 * services + checks, COST_CHECK_US)) {
        return false;
    }
    bury_checks(r, node);
    bury_services(r, node);
    deferred_index_add(r, node, true);
    r->all = true;
    return true;
}

/* ---- the checks of an instance ---- */

/* The length of the first two parts of @k, which has three: a key of T_CHECKS in one of
 * T_SESSION_BY_CHECK. */
static size_t bury_check_part(struct slice k)
{
    size_t n = 0;
    for (unsigned parts = 0; n < k.len && parts < 2; n++) {
        parts += k.p[n] == '\0' ? 1 : 0;
    }
    return n - 1;
}

/* The ids of those checks of @s on which sessions hang. Of very many checks with sessions on the
 * node some are looked at; the sessions of the others end when their check is swept. */
static void bury_linked(struct reg *r, const struct reg_service *s, struct buf *ids)
{
    struct key prefix;
    struct key at;
    struct slice k;
    struct slice v;
    struct reg_check c;
    bury_key(&prefix, s->node);
    at = prefix;
    struct live l = live_begin(r->tx, T_SESSION_BY_CHECK, key_slice(&prefix));
    for (unsigned n = 0; n < SESSIONS_LOOKED_AT && live_seek(&l, key_slice(&at), &k, &v); n++) {
        at.len = bury_check_part(k);
        memcpy(at.p, k.p, at.len);
        if (live_get(r->tx, T_CHECKS, key_slice(&at), &v)) {
            stored_must(reg_check_decode(v, &c), "check");
            if (slice_eq(c.service_id, s->id)) {
                buf_put_bytes(ids, c.check_id);
            }
        }
        at.p[at.len++] = '\x01'; /* behind all of this check: the separator is 0 */
    }
    live_end(&l);
    stored_must(buf_ok(ids) ? 0 : E_NOMEM, "list of checks");
}

static void bury_instance_sessions(struct reg *r, const struct reg_service *s)
{
    struct buf ids = BUF_INIT;
    bury_linked(r, s, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        sessions_end_of_check(r, s->node, rd_bytes(&it));
    }
    buf_fini(&ids);
}

bool lazy_delete_checks(struct reg *r, const struct reg_service *s)
{
    struct key k;
    struct buf statuses = BUF_INIT;
    const unsigned max = gc_inline_count_max(r, COST_CHECK_US);
    key_reset(&k);
    key_name(&k, s->node);
    key_id(&k, s->id);
    key_separator(&k);
    if (r->rules < FEATURE_LAZY_DERIVED_DATA ||
        gc_allows_inline(r, live_count(r->tx, T_BY_INSTANCE, key_slice(&k), max), COST_CHECK_US)) {
        return false;
    }
    bury_instance_sessions(r, s);
    bury_statuses(r, s->node, &statuses);
    (void)range_tombstone_add(r, T_BY_INSTANCE, key_slice(&k)); /* they were counted */
    index_bump(r, REG_W_CHECKS, none);
    index_bump(r, REG_W_NODE_CHECKS, s->node);
    for (struct rd it = rd_of(buf_slice(&statuses)); rd_left(&it) > 0;) {
        catalog_announce_status(r, rd_bytes(&it));
    }
    if (rows_any_bound_check(r, s->name)) {
        index_bump(r, REG_W_SERVICE_CHECKS, s->name);
    } else {
        index_drop(r, REG_W_SERVICE_CHECKS, s->name);
    }
    r->state.gone[REG_W_SERVICE_CHECKS] = r->state.index;
    r->all = true;
    buf_fini(&statuses);
    return true;
}
