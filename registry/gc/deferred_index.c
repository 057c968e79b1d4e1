/* There are as many as nodes with very many services have changed in the last second: a look-up
 * goes through all. */
#include "registry/gc/deferred_index.h"

#include <string.h>

static void news_copy(struct key *to, struct slice s)
{
    stored_must(s.len <= sizeof to->p ? 0 : E_CORRUPT, "deferred index update");
    to->len = s.len;
    if (s.len > 0) {
        memcpy(to->p, s.p, s.len);
    }
}

static void news_decode(struct slice k, struct slice v, struct deferred_index *n)
{
    struct rd in = rd_of(v);
    news_copy(&n->node, k);
    n->services = rd_u64(&in);
    n->checks = rd_u64(&in);
    news_copy(&n->done, rd_bytes(&in));
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "deferred index update");
}

void deferred_index_store(struct reg *r, const struct deferred_index *n)
{
    struct buf row = BUF_INIT;
    buf_put_u64(&row, n->services);
    buf_put_u64(&row, n->checks);
    buf_put_bytes(&row, key_slice(&n->done));
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "deferred index update");
    tx_put(r->tx, T_DEFERRED_INDEXES, key_slice(&n->node), buf_slice(&row));
    buf_fini(&row);
    state_set_lag(r, true);
}

void deferred_index_find(struct tx *tx, struct slice node, struct deferred_index *out)
{
    struct slice v;
    struct key k;
    key_reset(&k);
    key_name(&k, node);
    *out = (struct deferred_index){.node = k};
    if (tx_get(tx, T_DEFERRED_INDEXES, key_slice(&k), &v)) {
        news_decode(key_slice(&k), v, out);
    }
}

void deferred_index_add(struct reg *r, struct slice node, bool checks)
{
    struct deferred_index n;
    deferred_index_find(r->tx, node, &n);
    n.services = r->state.index;
    n.checks = checks ? r->state.index : n.checks;
    n.done.len = 0;
    deferred_index_store(r, &n);
}

bool deferred_index_first(struct tx *tx, struct deferred_index *out)
{
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, T_DEFERRED_INDEXES);
    const bool any = tx_seek(c, slice_of(NULL, 0), &k, &v);
    if (any) {
        news_decode(k, v, out);
    }
    tx_cursor_free(c);
    return any;
}

void deferred_index_remove(struct reg *r, const struct deferred_index *n)
{
    (void)tx_del(r->tx, T_DEFERRED_INDEXES, key_slice(&n->node)); /* it was found */
}

/* Does @service have a row on @node, living or dead? Both are parts of keys. */
static bool news_concern(struct tx *tx, enum table t, struct slice service, struct slice node)
{
    struct key k;
    news_copy(&k, service);
    stored_must(k.len + node.len < sizeof k.p ? 0 : E_CORRUPT, "deferred index update");
    memcpy(k.p + k.len, node.p, node.len);
    k.len += node.len;
    key_separator(&k);
    return tx_any(tx, t, key_slice(&k));
}

uint64_t deferred_index_of(struct tx *tx, enum reg_watch_kind kind, struct slice service)
{
    uint64_t index = 0;
    struct slice k;
    struct slice v;
    void *c = tx_cursor(tx, T_DEFERRED_INDEXES);
    for (bool more = tx_seek(c, slice_of(NULL, 0), &k, &v); more; more = tx_next(c, &k, &v)) {
        struct rd in = rd_of(v);
        const uint64_t services = rd_u64(&in);
        const uint64_t checks = rd_u64(&in);
        if (kind == REG_W_SERVICE && services > index && news_concern(tx, T_BY_NAME, service, k)) {
            index = services;
        }
        if (checks > index && news_concern(tx, T_BY_SERVICE, service, k)) {
            index = checks; /* a check that goes is news of its service, too */
        }
    }
    tx_cursor_free(c);
    return index;
}
