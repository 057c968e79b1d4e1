/* While some may be left of a kind, T_META has a row: up to which key of T_ACL there are none. */
#include "registry/gc/acl_orphans.h"

#include <string.h>

#include "registry/acl/acl_rows.h"

enum { ORPHANS_AT_ONCE = 64 };

static const struct {
    enum reg_acl_kind kind;
    struct slice key;
} orphans_rows[] = {{REG_ACL_TOKEN, {"orphans", 7}}, {REG_ACL_BINDING, {"orphan-rules", 12}}};
enum { ORPHAN_KINDS = sizeof orphans_rows / sizeof orphans_rows[0] };

/* The row's key; empty: objects of this kind are never orphans. */
static struct slice orphans_key(enum reg_acl_kind kind)
{
    for (size_t i = 0; i < ORPHAN_KINDS; i++) {
        if (orphans_rows[i].kind == kind) {
            return orphans_rows[i].key;
        }
    }
    return slice_of(NULL, 0);
}

bool acl_is_orphan(struct tx *tx, const struct reg_acl *a)
{
    struct reg_acl method;
    struct slice v;
    const struct slice key = orphans_key((enum reg_acl_kind)a->kind);
    if (!tx_lags(tx) || key.len == 0 || a->method.len == 0 || !tx_get(tx, T_META, key, &v)) {
        return false;
    }
    return !acl_get(tx, REG_ACL_METHOD, a->method, &method) ||
           method.create_index > a->create_index;
}

static void orphans_store(struct reg *r, enum reg_acl_kind kind, const struct key *done)
{
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, key_slice(done));
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "ACL cursor");
    tx_put(r->tx, T_META, orphans_key(kind), buf_slice(&row));
    buf_fini(&row);
    state_set_lag(r, true);
}

void acl_orphans_note(struct reg *r, enum reg_acl_kind kind)
{
    const struct key none = {.len = 0};
    orphans_store(r, kind, &none);
}

void acl_orphans_forget(struct reg *r)
{
    for (size_t i = 0; i < ORPHAN_KINDS; i++) {
        (void)tx_del(r->tx, T_META, orphans_rows[i].key); /* as a rule there is no such row */
    }
}

/* The ids of the orphans among the objects behind @at, which moves on. */
static unsigned orphans_collect(struct reg *r,
                                enum reg_acl_kind kind,
                                struct key *at,
                                struct buf *ids)
{
    struct key from;
    struct slice k;
    struct slice v;
    unsigned n = 0;
    acl_id_key(&from, kind, slice_of(NULL, 0));
    void *c = tx_cursor(r->tx, T_ACL);
    for (bool more = tx_seek(c, key_slice(at->len > 0 ? at : &from), &k, &v);
         more && n < ORPHANS_AT_ONCE && slice_starts(k, key_slice(&from));
         more = tx_next(c, &k, &v)) {
        struct reg_acl a;
        stored_must(reg_acl_decode(v, &a), "ACL object");
        if (acl_is_orphan(r->tx, &a)) {
            buf_put_bytes(ids, a.id);
        }
        at->len = k.len;
        memcpy(at->p, k.p, k.len);
        at->p[at->len++] = '\0'; /* behind this one */
        n++;
    }
    tx_cursor_free(c);
    stored_must(buf_ok(ids) ? 0 : E_NOMEM, "list of ACL objects");
    return n;
}

static unsigned orphans_sweep(struct reg *r, enum reg_acl_kind kind)
{
    struct slice v;
    struct key at = {.len = 0};
    struct buf ids = BUF_INIT;
    if (!tx_get(r->tx, T_META, orphans_key(kind), &v)) {
        return 0;
    }
    struct rd in = rd_of(v);
    const struct slice done = rd_bytes(&in);
    stored_must(rd_done(&in) && done.len <= sizeof at.p ? 0 : E_CORRUPT, "ACL cursor");
    if (done.len > 0) {
        memcpy(at.p, done.p, done.len);
        at.len = done.len;
    }
    const unsigned n = orphans_collect(r, kind, &at, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        acl_take(r, kind, rd_bytes(&it));
    }
    if (n == ORPHANS_AT_ONCE) {
        orphans_store(r, kind, &at);
    } else {
        (void)tx_del(r->tx, T_META, orphans_key(kind)); /* it was found */
    }
    buf_fini(&ids);
    return n + 1;
}

unsigned acl_orphans_collect(struct reg *r)
{
    unsigned n = 0;
    for (size_t i = 0; n == 0 && i < ORPHAN_KINDS; i++) {
        n = orphans_sweep(r, orphans_rows[i].kind);
    }
    return n;
}
