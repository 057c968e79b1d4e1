/* What all parts of the state machine need. */
#include "registry/core/state.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/log/log.h"
#include "registry/gc/gc_state.h"

/* 3 is as 2, with checks that know since when (reg_check.since), which older versions cannot read:
 * they say so instead of finding it out. */
enum { SCHEMA_BARE = 1, SCHEMA = 2, SCHEMA_SINCE = 3 };

const struct slice state_key = {"state", 5};

void state_encode(struct buf *b, const struct state *s, uint8_t rules)
{
    buf_put_u32(b, rules >= FEATURE_HISTORY ? SCHEMA_SINCE : SCHEMA);
    buf_put_u64(b, s->raft_index);
    buf_put_u64(b, s->raft_term);
    buf_put_u64(b, s->index);
    buf_put_u32(b, WATCH_KINDS);
    for (int i = 0; i < WATCH_KINDS; i++) {
        buf_put_u64(b, s->wide[i]);
        buf_put_u64(b, s->gone[i]);
    }
    state_hash_encode(b, &s->hash);
}

int state_decode(struct slice raw, struct state *s)
{
    struct rd r = rd_of(raw);
    uint32_t schema = rd_u32(&r);
    if (schema < SCHEMA_BARE || schema > SCHEMA_SINCE) {
        return E_CORRUPT;
    }
    s->raft_index = rd_u64(&r);
    s->raft_term = rd_u64(&r);
    s->index = rd_u64(&r);
    uint32_t kinds = schema != SCHEMA_BARE ? rd_u32(&r) : (uint32_t)(rd_left(&r) / 16);
    if (kinds > WATCH_KINDS) {
        return E_CORRUPT;
    }
    for (uint32_t i = 0; i < WATCH_KINDS; i++) {
        s->wide[i] = i < kinds ? rd_u64(&r) : 0;
        s->gone[i] = i < kinds ? rd_u64(&r) : 0;
    }
    s->hash = (struct state_hash){.whole = false};
    int rc = schema != SCHEMA_BARE ? state_hash_decode(&r, &s->hash) : 0;
    return rc == 0 && rd_done(&r) ? 0 : E_CORRUPT;
}

bool state_remembers(struct tx *tx)
{
    struct slice v;
    struct rd r = rd_of(tx_get(tx, T_META, state_key, &v) ? v : slice_of(NULL, 0));
    return rd_u32(&r) >= SCHEMA_SINCE;
}

void state_set_lag(struct reg *r, bool lags)
{
    r->state.gone[REG_W_KVS] = lags ? 1 : 0;
    tx_set_lag(r->tx, lags);
    if (lags) {
        gc_note_lag(r);
    }
}

static const struct slice rules_key = {"rules", 5};

uint8_t rules_stored(struct tx *tx)
{
    struct slice v;
    const bool known = tx_get(tx, T_META, rules_key, &v) && v.len == 1;
    return known ? (uint8_t)v.p[0] : 0;
}

void rules_load(struct reg *r, struct tx *tx)
{
    atomic_store(&r->rules_known, rules_stored(tx));
}

uint8_t rules_note(struct reg *r)
{
    const uint8_t before = rules_stored(r->tx);
    const char now = (char)r->rules;
    if (before != r->rules || before == 0) {
        tx_put(r->tx, T_META, rules_key, slice_of(&now, 1));
    }
    atomic_store(&r->rules_known, r->rules);
    return before;
}

uint8_t reg_rules(const struct reg *r)
{
    return (uint8_t)atomic_load(&r->rules_known);
}

void result_fail(struct reg_result *out, int status, const char *fmt, ...)
{
    va_list ap;
    out->status = status;
    out->ok = false;
    va_start(ap, fmt);
    (void)vsnprintf(out->text, sizeof out->text, fmt, ap); /* a cut text is still a text */
    va_end(ap);
}

void stored_must(int rc, const char *what)
{
    if (rc != 0) {
        log_fatal("registry", "Cannot process stored data, exiting: item=\"%s\" error=%s", what,
                  err_text(rc));
    }
}

struct tables *reg_tables_ref(struct reg *r)
{
    pthread_mutex_lock(&r->tables_lock);
    struct tables *t = tables_ref(r->tables);
    pthread_mutex_unlock(&r->tables_lock);
    return t;
}

struct tx *reg_read_tx_new(struct reg *r)
{
    struct tables *t = reg_tables_ref(r);
    struct tx *tx = tx_read_new(t);
    tables_unref(t);
    return tx;
}

/* A failed transaction is rolled back, and can be tried again for free: so its work is bounded. A
 * plain command is not: it can delete only rows that somebody has written before. */
