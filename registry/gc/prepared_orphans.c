/* Prepared queries go with the session that they are bound to. Whenever one ends all queries are
 * looked at: operators make them, so they are few, and no index is kept. Where they are many that
 * is left for later log entries (collector.h): while rows lag live.h finds no query whose session
 * is no more.
 *
 * While some may be left T_META has a row: up to which key of T_QUERIES there are none. */
#include <string.h>

#include "registry/gc/collector.h"
#include "registry/gc/live.h"
#include "registry/kv/kv_state.h"
#include "registry/prepared/prepared.h"

enum { QUERIES_AT_ONCE = 64 };

static const struct slice none = {NULL, 0};
static const struct slice bound_key = {"queries", 7};

/* A session that is younger than the query is another one with the same id. */
static bool bound_to_none(struct tx *tx, const struct reg_prepared *q)
{
    struct key k;
    struct slice v;
    struct reg_session s;
    key_reset(&k);
    key_name(&k, q->session);
    if (q->session.len == 0) {
        return false;
    }
    if (!live_get(tx, T_SESSIONS, key_slice(&k), &v)) {
        return true;
    }
    stored_must(reg_session_decode(v, &s), "session");
    return tx_lags(tx) && s.create_index > q->modify_index;
}

bool prepared_went(struct tx *tx, struct slice record)
{
    struct reg_prepared q;
    stored_must(reg_prepared_decode(record, &q), "prepared query");
    return bound_to_none(tx, &q);
}

/* The ids of those whose session is no more among up to @max queries behind @at, which moves on. */
static unsigned bound_collect(struct reg *r, struct key *at, unsigned max, struct buf *ids)
{
    struct slice k;
    struct slice v;
    struct reg_prepared q;
    unsigned n = 0;
    void *c = tx_cursor(r->tx, T_QUERIES);
    for (bool more = tx_seek(c, key_slice(at), &k, &v); more && n < max;
         more = tx_next(c, &k, &v)) {
        stored_must(reg_prepared_decode(v, &q), "prepared query");
        if (bound_to_none(r->tx, &q)) {
            buf_put_bytes(ids, q.id);
        }
        at->len = k.len;
        memcpy(at->p, k.p, k.len);
        at->p[at->len++] = '\0'; /* behind this one */
        n++;
    }
    tx_cursor_free(c);
    stored_must(buf_ok(ids) ? 0 : E_NOMEM, "list of prepared queries");
    return n;
}

static void bound_store(struct reg *r, const struct key *done)
{
    struct buf row = BUF_INIT;
    buf_put_bytes(&row, key_slice(done));
    stored_must(buf_ok(&row) ? 0 : E_NOMEM, "prepared query cursor");
    tx_put(r->tx, T_META, bound_key, buf_slice(&row));
    buf_fini(&row);
    state_set_lag(r, true);
}

void prepareds_forget(struct reg *r)
{
    (void)tx_del(r->tx, T_META, bound_key); /* as a rule there is no such row */
}

/* Is there time for all of them in this entry? */
static bool bound_may_look(struct reg *r)
{
    const unsigned max = gc_inline_count_max(r, COST_NAME_US);
    const uint64_t n = tx_count(r->tx, T_QUERIES);
    return r->rules < FEATURE_LAZY_DERIVED_DATA ||
           gc_allows_inline(r, n < max ? (unsigned)n : max, COST_NAME_US);
}

void prepareds_settle(struct reg *r)
{
    struct buf ids = BUF_INIT;
    struct key at = {.len = 0};
    if (!kv_take_sessions_ended(r)) {
        return;
    }
    if (!bound_may_look(r)) {
        bound_store(r, &at);
        index_bump(r, REG_W_QUERIES, none);
        return;
    }
    (void)bound_collect(r, &at, UINT32_MAX, &ids);
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        prepared_take(r, rd_bytes(&it));
        index_bump(r, REG_W_QUERIES, none);
    }
    buf_fini(&ids);
}

unsigned prepared_orphans_collect(struct reg *r)
{
    struct slice v;
    struct key at = {.len = 0};
    struct buf ids = BUF_INIT;
    if (!tx_get(r->tx, T_META, bound_key, &v)) {
        return 0;
    }
    struct rd in = rd_of(v);
    const struct slice done = rd_bytes(&in);
    stored_must(rd_done(&in) && done.len <= sizeof at.p ? 0 : E_CORRUPT, "prepared query cursor");
    if (done.len > 0) {
        memcpy(at.p, done.p, done.len);
        at.len = done.len;
    }
    const unsigned n = bound_collect(r, &at, QUERIES_AT_ONCE, &ids);
    if (ids.len > 0) {
        index_bump(r, REG_W_QUERIES, none); /* a session may have ended in this very entry */
    }
    for (struct rd it = rd_of(buf_slice(&ids)); rd_left(&it) > 0;) {
        prepared_take(r, rd_bytes(&it));
    }
    if (n == QUERIES_AT_ONCE) {
        bound_store(r, &at);
    } else {
        prepareds_forget(r);
    }
    buf_fini(&ids);
    return n + 1;
}
