/* Index tables map to the key of the record, so a row is never a copy that could go stale. Their
 * keys derive from fields of the record: whoever changes such a field drops the old row first. */
#include "registry/catalog/rows.h"

#include <string.h>

#include "registry/catalog/addresses.h"
#include "registry/gc/budget.h"
#include "registry/gc/live.h"
#include "registry/gc/range_tombstone.h"
#include "registry/query/instance_log.h"
#include "registry/routes/routes.h"

enum { DEAD_LOOKED_AT = 4 };

static const struct slice none = {NULL, 0};

/* ---- keys ---- */

static void node_key(struct key *k, struct slice node)
{
    key_reset(k);
    key_name(k, node);
}

static void pair_key(struct key *k, struct slice node, struct slice id)
{
    node_key(k, node);
    key_id(k, id);
}

/* (first, node, id), where the first two are names. */
static void triple_key(struct key *k, struct slice first, struct slice node, struct slice id)
{
    key_reset(k);
    key_name(k, first);
    key_name(k, node);
    key_id(k, id);
}

void rows_instance_key(struct key *k, const struct reg_check *c)
{
    pair_key(k, c->node, c->service_id);
    key_id(k, c->check_id);
}

void rows_name_key(struct key *k, const struct reg_service *s)
{
    triple_key(k, s->name, s->node, s->id);
}

bool rows_service_key(struct key *k, const struct reg_check *c)
{
    triple_key(k, c->service_name, c->node, c->check_id);
    return c->service_id.len > 0;
}

/* False: it follows no session. */
static bool mirror_key(struct key *k, const struct reg_check *c)
{
    if (!slice_is(c->type, "session")) {
        return false;
    }
    pair_key(k, c->node, c->probe.target);
    key_id(k, c->check_id);
    return true;
}

/* ---- look-ups ---- */

bool rows_get_node(struct tx *tx, struct slice name, struct reg_node *out)
{
    struct key k;
    struct slice v;
    node_key(&k, name);
    if (!tx_get(tx, T_NODES, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_node_decode(v, out), "node");
    return true;
}

bool rows_get_node_by_id(struct tx *tx, struct slice id, struct reg_node *out)
{
    struct key k;
    struct slice at;
    struct slice v;
    if (id.len == 0) {
        return false;
    }
    node_key(&k, id);
    if (!tx_get(tx, T_NODE_IDS, key_slice(&k), &at) || !tx_get(tx, T_NODES, at, &v)) {
        return false;
    }
    stored_must(reg_node_decode(v, out), "node");
    return true;
}

bool rows_get_service(struct tx *tx, struct slice node, struct slice id, struct reg_service *out)
{
    struct key k;
    struct slice v;
    pair_key(&k, node, id);
    if (!live_get(tx, T_SERVICES, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_service_decode(v, out), "service");
    return true;
}

bool rows_get_check(struct tx *tx, struct slice node, struct slice id, struct reg_check *out)
{
    struct key k;
    struct slice v;
    pair_key(&k, node, id);
    if (!live_get(tx, T_CHECKS, key_slice(&k), &v)) {
        return false;
    }
    stored_must(reg_check_decode(v, out), "check");
    return true;
}

bool rows_find_node(struct reg *r, struct slice name, struct reg_node *out)
{
    return rows_get_node(r->tx, name, out);
}

bool rows_find_node_by_id(struct reg *r, struct slice id, struct reg_node *out)
{
    return rows_get_node_by_id(r->tx, id, out);
}

bool rows_find_service(struct reg *r, struct slice node, struct slice id, struct reg_service *out)
{
    return rows_get_service(r->tx, node, id, out);
}

bool rows_find_check(struct reg *r, struct slice node, struct slice id, struct reg_check *out)
{
    return rows_get_check(r->tx, node, id, out);
}

/* A copy of the bytes under @k; false when there are none. */
static bool keep(struct reg *r, enum table t, const struct key *k, struct buf *to)
{
    struct slice v;
    if (!live_get(r->tx, t, key_slice(k), &v)) {
        return false;
    }
    buf_reset(to);
    buf_add_slice(to, v);
    stored_must(buf_ok(to) ? 0 : E_NOMEM, "record");
    return true;
}

bool rows_keep_node(struct reg *r, struct slice name, struct buf *to, struct reg_node *out)
{
    struct key k;
    node_key(&k, name);
    if (!keep(r, T_NODES, &k, to)) {
        return false;
    }
    stored_must(reg_node_decode(buf_slice(to), out), "node");
    return true;
}

bool rows_keep_service(struct reg *r,
                       struct slice node,
                       struct slice id,
                       struct buf *to,
                       struct reg_service *out)
{
    struct key k;
    pair_key(&k, node, id);
    if (!keep(r, T_SERVICES, &k, to)) {
        return false;
    }
    stored_must(reg_service_decode(buf_slice(to), out), "service");
    return true;
}

bool rows_keep_check(struct reg *r,
                     struct slice node,
                     struct slice id,
                     struct buf *to,
                     struct reg_check *out)
{
    struct key k;
    pair_key(&k, node, id);
    if (!keep(r, T_CHECKS, &k, to)) {
        return false;
    }
    stored_must(reg_check_decode(buf_slice(to), out), "check");
    return true;
}

/* Passes over as many dead rows as @arg says. */
static bool pass_over(void *arg)
{
    unsigned *left = arg;
    return --*left > 0;
}

static bool any_under(struct reg *r, enum table t, struct slice name)
{
    struct key k;
    struct slice key;
    struct slice v;
    unsigned left = DEAD_LOOKED_AT;
    node_key(&k, name);
    key_separator(&k);
    struct live l = live_begin(r->tx, t, key_slice(&k));
    if (r->rules >= FEATURE_LAZY_DERIVED_DATA) {
        l.on_skip = pass_over;
        l.arg = &left;
    }
    const bool any = live_seek(&l, l.within, &key, &v);
    live_end(&l);
    return any || left == 0;
}

bool rows_any_instance(struct reg *r, struct slice name)
{
    return any_under(r, T_BY_NAME, name);
}

bool rows_any_bound_check(struct reg *r, struct slice name)
{
    return any_under(r, T_BY_SERVICE, name);
}

bool rows_any_in_state(struct reg *r, struct slice status)
{
    return any_under(r, T_BY_STATE, status);
}

/* ---- ranges ---- */

/* Append what @pick chooses of up to @max values under @prefix (a complete component). */
static void collect_some(struct reg *r,
                         enum table t,
                         struct key *prefix,
                         size_t max,
                         struct buf *out,
                         struct slice (*pick)(struct reg *r, struct slice value))
{
    key_separator(prefix);
    struct live l = live_begin(r->tx, t, key_slice(prefix));
    struct slice k;
    struct slice v;
    bool more = live_seek(&l, key_slice(prefix), &k, &v);
    for (; more && max > 0 && txn_goes_on(r, STEPS_LOOK); max--) {
        buf_put_bytes(out, pick(r, v));
        more = live_next(&l, &k, &v);
    }
    live_end(&l);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of rows");
}

static void collect(struct reg *r,
                    enum table t,
                    struct key *prefix,
                    struct buf *out,
                    struct slice (*pick)(struct reg *r, struct slice value))
{
    collect_some(r, t, prefix, SIZE_MAX, out, pick);
}

static struct slice pick_service_name(struct reg *r, struct slice value)
{
    struct reg_service s;
    (void)r;
    stored_must(reg_service_decode(value, &s), "service");
    return s.name;
}

static struct slice pick_service_id(struct reg *r, struct slice value)
{
    struct reg_service s;
    (void)r;
    stored_must(reg_service_decode(value, &s), "service");
    return s.id;
}

static struct slice pick_check_id(struct reg *r, struct slice value)
{
    struct reg_check c;
    (void)r;
    stored_must(reg_check_decode(value, &c), "check");
    return c.check_id;
}

static struct slice pick_indexed_check_id(struct reg *r, struct slice value)
{
    struct slice record;
    stored_must(tx_get(r->tx, T_CHECKS, value, &record) ? 0 : E_CORRUPT, "index of checks");
    return pick_check_id(r, record);
}

unsigned rows_count_services(struct reg *r, struct slice node, unsigned max)
{
    struct key k;
    node_key(&k, node);
    key_separator(&k);
    return live_count(r->tx, T_SERVICES, key_slice(&k), max);
}

void rows_service_names(struct reg *r, struct slice node, struct buf *out)
{
    struct key k;
    node_key(&k, node);
    collect(r, T_SERVICES, &k, out, pick_service_name);
}

void rows_service_ids(struct reg *r, struct slice node, struct buf *out)
{
    struct key k;
    node_key(&k, node);
    collect(r, T_SERVICES, &k, out, pick_service_id);
}

void rows_check_ids(struct reg *r, struct slice node, struct buf *out)
{
    struct key k;
    node_key(&k, node);
    collect(r, T_CHECKS, &k, out, pick_check_id);
}

void rows_instance_check_ids(struct reg *r,
                             struct slice node,
                             struct slice service_id,
                             struct buf *out)
{
    struct key k;
    pair_key(&k, node, service_id);
    collect(r, T_BY_INSTANCE, &k, out, pick_indexed_check_id);
}

void rows_mirror_ids(struct reg *r,
                     struct slice node,
                     struct slice name,
                     size_t max,
                     struct buf *out)
{
    struct key k;
    pair_key(&k, node, name);
    collect_some(r, T_MIRRORS, &k, max, out, pick_indexed_check_id);
}

/* Anybody may call a service "consul", and some do. */
void rows_server_nodes(struct reg *r, struct buf *out)
{
    struct key within;
    struct slice k;
    struct slice at;
    struct slice record;
    struct reg_service s;
    node_key(&within, SLICE_LIT("consul"));
    key_separator(&within);
    struct live l = live_begin(r->tx, T_BY_NAME, key_slice(&within));
    void *services = tx_cursor(r->tx, T_SERVICES);
    for (bool more = live_seek(&l, l.within, &k, &at); more && txn_goes_on(r, STEPS_LOOK);
         more = live_next(&l, &k, &at)) {
        stored_must(tx_find(services, at, &record) ? 0 : E_CORRUPT, "index of services");
        stored_must(reg_service_decode(record, &s), "service");
        if (s.origin == REG_ORIGIN_SYSTEM) {
            buf_put_bytes(out, s.node);
        }
    }
    tx_cursor_free(services);
    live_end(&l);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "list of servers");
}

/* Where a walk through the rows of @node behind that with the id @after begins; @prefix: what they
 * have in common. */
static struct key rows_after(struct slice node, struct slice after, struct key *prefix)
{
    struct key from;
    node_key(prefix, node);
    key_separator(prefix);
    if (after.len == 0) {
        return *prefix;
    }
    pair_key(&from, node, after);
    from.p[from.len++] = '\0';
    return from;
}

void rows_each_service(struct reg *r,
                       struct slice node,
                       struct slice after,
                       bool (*each)(void *arg, const struct reg_service *s),
                       void *arg)
{
    struct key prefix;
    struct slice k;
    struct slice v;
    struct reg_service s;
    const struct key from = rows_after(node, after, &prefix);
    struct live l = live_begin(r->tx, T_SERVICES, key_slice(&prefix));
    bool more = live_seek(&l, key_slice(&from), &k, &v);
    while (more) {
        stored_must(reg_service_decode(v, &s), "service");
        more = each(arg, &s) && live_next(&l, &k, &v);
    }
    live_end(&l);
}

void rows_each_check(struct reg *r,
                     struct slice node,
                     struct slice after,
                     bool (*each)(void *arg, const struct reg_check *c),
                     void *arg)
{
    struct key prefix;
    struct slice k;
    struct slice v;
    struct reg_check c;
    const struct key from = rows_after(node, after, &prefix);
    struct live l = live_begin(r->tx, T_CHECKS, key_slice(&prefix));
    bool more = live_seek(&l, key_slice(&from), &k, &v);
    while (more) {
        stored_must(reg_check_decode(v, &c), "check");
        more = each(arg, &c) && live_next(&l, &k, &v);
    }
    live_end(&l);
}

/* ---- writing ---- */

static struct slice encoded(struct reg *r)
{
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "record");
    return buf_slice(&r->scratch);
}

void rows_put_node(struct reg *r, const struct reg_node *n)
{
    struct key k;
    struct reg_node was;
    bool is_new = !rows_find_node(r, n->name, &was);
    instance_log_node(r, n->name);
    node_key(&k, n->name);
    addresses_put_node(r->tx, is_new ? NULL : &was, n, key_slice(&k));
    buf_reset(&r->scratch);
    reg_node_encode(&r->scratch, n);
    tx_put(r->tx, T_NODES, key_slice(&k), encoded(r));
    if (n->id.len > 0) {
        struct key id;
        node_key(&id, n->id);
        tx_put(r->tx, T_NODE_IDS, key_slice(&id), key_slice(&k));
    }
}

void rows_put_service(struct reg *r, const struct reg_service *s)
{
    struct key k;
    struct key name;
    struct reg_service was;
    pair_key(&k, s->node, s->id);
    range_tombstone_split(r, T_SERVICES, key_slice(&k));
    bool is_new = !rows_find_service(r, s->node, s->id, &was);
    routes_note_service(r, is_new ? NULL : &was, s);
    instance_log_record(r, s);
    addresses_put_service(r->tx, is_new ? NULL : &was, s, key_slice(&k));
    rows_name_key(&name, s);
    buf_reset(&r->scratch);
    reg_service_encode(&r->scratch, s);
    tx_put(r->tx, T_SERVICES, key_slice(&k), encoded(r));
    tx_put(r->tx, T_BY_NAME, key_slice(&name), key_slice(&k));
}

/* @c is about to be written at @k: what is left there of a dead check goes. */
static void make_way(struct reg *r, const struct key *k, const struct reg_check *c)
{
    struct slice v;
    struct reg_check was;
    struct key i;
    if (!tx_lags(r->tx)) {
        return;
    }
    range_tombstone_split(r, T_CHECKS, key_slice(k));
    if (tx_get(r->tx, T_CHECKS, key_slice(k), &v)) {
        stored_must(reg_check_decode(v, &was), "check");
        rows_instance_key(&i, &was);
        range_tombstone_split(r, T_BY_INSTANCE, key_slice(&i));
    }
    rows_instance_key(&i, c);
    range_tombstone_split(r, T_BY_INSTANCE, key_slice(&i));
}

static const enum table check_indexes[] = {T_BY_INSTANCE, T_BY_STATE, T_BY_SERVICE, T_MIRRORS};
enum { CHECK_INDEXES = sizeof check_indexes / sizeof check_indexes[0] };

/* The key of @c in the table check_indexes[@n]; false: it has no row there. */
static bool check_index_key(unsigned n, struct key *k, const struct reg_check *c)
{
    switch (check_indexes[n]) {
        case T_BY_INSTANCE:
            rows_instance_key(k, c);
            return true;
        case T_BY_STATE:
            triple_key(k, c->status, c->node, c->check_id);
            return true;
        case T_BY_SERVICE:
            return rows_service_key(k, c);
        default:
            return mirror_key(k, c);
    }
}

void rows_put_check(struct reg *r, const struct reg_check *c)
{
    struct key k;
    struct key i;
    pair_key(&k, c->node, c->check_id);
    instance_log_check(r, c);
    make_way(r, &k, c);
    buf_reset(&r->scratch);
    reg_check_encode(&r->scratch, c);
    tx_put(r->tx, T_CHECKS, key_slice(&k), encoded(r));
    for (unsigned n = 0; n < CHECK_INDEXES; n++) {
        if (check_index_key(n, &i, c)) {
            tx_put(r->tx, check_indexes[n], key_slice(&i), key_slice(&k));
        }
    }
}

/* What is dropped may be missing: a node without an id, a check that is not bound. */
static void drop(struct reg *r, enum table t, const struct key *k)
{
    (void)tx_del(r->tx, t, key_slice(k));
}

void rows_unindex_node(struct reg *r, const struct reg_node *n)
{
    struct key k;
    if (n->id.len > 0) {
        node_key(&k, n->id);
        drop(r, T_NODE_IDS, &k);
    }
}

void rows_unindex_service(struct reg *r, const struct reg_service *s)
{
    struct key k;
    instance_log_record(r, s);
    rows_name_key(&k, s);
    drop(r, T_BY_NAME, &k);
}

void rows_unindex_check(struct reg *r, const struct reg_check *c, const struct reg_check *next)
{
    struct key k;
    struct key stays;
    if (next == NULL || !slice_eq(c->service_id, next->service_id)) {
        instance_log_check(r, c);
    }
    for (unsigned n = 0; n < CHECK_INDEXES; n++) {
        if (check_index_key(n, &k, c) && !(next != NULL && check_index_key(n, &stays, next) &&
                                           slice_eq(key_slice(&k), key_slice(&stays)))) {
            drop(r, check_indexes[n], &k);
        }
    }
}

void rows_drop_node(struct reg *r, const struct reg_node *n)
{
    struct key k;
    instance_log_node(r, n->name);
    rows_unindex_node(r, n);
    addresses_drop_node(r->tx, n);
    node_key(&k, n->name);
    drop(r, T_NODES, &k);
}

void rows_drop_service(struct reg *r, const struct reg_service *s)
{
    routes_note_service(r, s, NULL);
    rows_take_service(r, s);
}

void rows_take_service(struct reg *r, const struct reg_service *s)
{
    struct key k;
    rows_unindex_service(r, s);
    addresses_drop_service(r->tx, s);
    pair_key(&k, s->node, s->id);
    drop(r, T_SERVICES, &k);
}

void rows_drop_check(struct reg *r, const struct reg_check *c)
{
    struct key k;
    rows_unindex_check(r, c, NULL);
    pair_key(&k, c->node, c->check_id);
    drop(r, T_CHECKS, &k);
}

/* ---- anew ---- */

void rows_rebuild_mirrors(struct tables *t)
{
    struct tx *tx = tx_write_begin(t);
    tx_clear(tx, T_MIRRORS);
    struct slice k;
    struct slice v;
    struct reg_check check;
    void *c = tx_cursor(tx, T_CHECKS);
    for (bool more = tx_seek(c, none, &k, &v); more; more = tx_next(c, &k, &v)) {
        struct key i;
        struct key at = {.len = k.len};
        stored_must(reg_check_decode(v, &check), "check");
        memcpy(at.p, k.p, k.len); /* a write moves the map */
        if (mirror_key(&i, &check)) {
            tx_put(tx, T_MIRRORS, key_slice(&i), key_slice(&at));
        }
    }
    tx_cursor_free(c);
    tx_write_commit(tx);
}
