/* Index tables map to the key of the record, so a row is never a copy that could go stale. Their
 * keys derive from fields of the record: whoever changes such a field drops the old row first. */
#include "registry/catalog/write/rows.h"

#include <string.h>

#include "registry/catalog/write/addresses.h"
#include "registry/gc/range_tombstone.h"
#include "registry/query/instance_log.h"
#include "registry/routes/routes.h"
#include "registry/storage/record_keys.h"

static const struct slice none = {NULL, 0};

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
    key_set_name(&k, n->name);
    addresses_put_node(r->tx, is_new ? NULL : &was, n, key_slice(&k));
    buf_reset(&r->scratch);
    reg_node_encode(&r->scratch, n);
    tx_put(r->tx, T_NODES, key_slice(&k), encoded(r));
    if (n->id.len > 0) {
        struct key id;
        key_set_name(&id, n->id);
        tx_put(r->tx, T_NODE_IDS, key_slice(&id), key_slice(&k));
    }
}

void rows_put_service(struct reg *r, const struct reg_service *s)
{
    struct key k;
    struct key name;
    struct reg_service was;
    rows_entry_key(&k, s->node, s->id);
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
            rows_state_key(k, c);
            return true;
        case T_BY_SERVICE:
            return rows_service_key(k, c);
        default:
            return rows_mirror_key(k, c);
    }
}

void rows_put_check(struct reg *r, const struct reg_check *c)
{
    struct key k;
    struct key i;
    rows_entry_key(&k, c->node, c->check_id);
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
        key_set_name(&k, n->id);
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
    key_set_name(&k, n->name);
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
    rows_entry_key(&k, s->node, s->id);
    drop(r, T_SERVICES, &k);
}

void rows_drop_check(struct reg *r, const struct reg_check *c)
{
    struct key k;
    rows_unindex_check(r, c, NULL);
    rows_entry_key(&k, c->node, c->check_id);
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
        if (rows_mirror_key(&i, &check)) {
            tx_put(tx, T_MIRRORS, key_slice(&i), key_slice(&at));
        }
    }
    tx_cursor_free(c);
    tx_write_commit(tx);
}
