/* Keeps the in-memory state of lazy deletion, and charges work to the current log entry. */
#include "registry/gc/budget.h"

#include <stdlib.h>

#include <sys/param.h>

#include "registry/gc/gc_private.h"
#include "registry/gc/gc_rows.h"

enum { COUNTED_ROWS_PER_US = 16 };

struct gc_state *gc_state_new(void)
{
    struct gc_state *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    s->inline_max_us = GC_INLINE_US;
    s->inline_rows_min = GC_INLINE_ROWS_MIN;
    s->step_us = GC_STEP_US;
    return s;
}

bool gc_has_lagged(const struct reg *r)
{
    return r->gc->lagged;
}

void gc_set_lag(struct reg *r, bool lags)
{
    r->state.gone[REG_W_KVS] = lags ? 1 : 0;
    tx_set_lag(r->tx, lags);
    r->gc->lagged = r->gc->lagged || lags;
}

/* Return the number of rows of this cost that the entry may still process immediately. */
static unsigned inline_rows_left(const struct reg *r, enum gc_cost row_cost_us)
{
    return r->gc->inline_us < r->gc->inline_max_us
               ? (r->gc->inline_max_us - r->gc->inline_us) / (uint32_t)row_cost_us
               : 0;
}

unsigned gc_inline_count_max(const struct reg *r, enum gc_cost row_cost_us)
{
    if (r->cache != NULL) {
        return UINT32_MAX;
    }
    const unsigned left = inline_rows_left(r, row_cost_us);
    return MAX(left, r->gc->inline_rows_min) + 1;
}

bool gc_inline_is_full(const struct reg *r)
{
    return r->gc->inline_us >= r->gc->inline_max_us;
}

bool gc_allows_inline(struct reg *r, unsigned n, enum gc_cost row_cost_us)
{
    if (r->cache == NULL && n > r->gc->inline_rows_min && n > inline_rows_left(r, row_cost_us)) {
        r->gc->inline_us += n / COUNTED_ROWS_PER_US; /* the caller has counted the rows */
        return false;
    }
    r->gc->inline_us += n * (uint32_t)row_cost_us;
    return true;
}

static const struct slice tombstone_seq_key = {"swept", 5};

/* The highest bit separates these numbers from a command's own, which are in r->tombstone_seq. */
uint32_t gc_tombstone_seq_peek(struct tx *tx)
{
    struct slice v;
    uint32_t n = 0;
    if (tx_get(tx, T_META, tombstone_seq_key, &v)) {
        struct rd in = rd_of(v);
        n = rd_u32(&in);
        stored_must(rd_done(&in) ? 0 : E_CORRUPT, "number of a tombstone");
    }
    return n | 0x80000000u;
}

uint32_t gc_tombstone_seq_next(struct reg *r)
{
    const uint32_t n = gc_tombstone_seq_peek(r->tx);
    struct buf row = BUF_INIT;
    buf_put_u32(&row, n + 1);
    gc_put_row(r, T_META, tombstone_seq_key, &row);
    return n;
}

void gc_budget_reset(struct reg *r)
{
    r->gc->inline_us = 0;
    r->gc->lagged = tx_lags(r->tx);
}

unsigned gc_step_budget_us(const struct reg *r)
{
    return r->gc->step_us;
}

/* This is a state hash for no entry. Every version accepts it and compares nothing. */
void gc_command_noop(struct buf *cmd)
{
    const size_t at = reg_command_begin(cmd, REG_CMD_STATE_HASH);
    buf_put_u8(cmd, 0);
    buf_put_u64(cmd, 0);
    buf_put_u64(cmd, 0);
    reg_command_end(cmd, at);
}
