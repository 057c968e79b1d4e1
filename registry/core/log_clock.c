/* The clock of the log, for all that lasts a while: it adds up the time that passed between entries
 * (command.h). All servers come to the same time, and nobody's time of day can end a lock's delay
 * early or late.
 *
 * It starts at the time of day. The clock is in a row of T_META, with the entry that it belongs to:
 *
 *     "clock" -> u64 Raft index, i64 ns
 *
 * If the row is missing or does not belong to the previous entry, the clock starts again.
 *
 * A second row holds the filter that compares the entries' wall time with this clock. An outage of
 * the whole cluster looks like a jump, which only delays deletions.
 *
 *     "clock-jump" -> i64 trusted offset, i64 pending offset, i64 pending since */
#include "registry/core/log_clock.h"

#include "base/clock_boot.h"
#include "base/jump_filter.h"
#include "registry/core/age.h"
#include "registry/core/state.h"

static const struct slice clock_key = {"clock", 5};
static const struct slice jump_key = {"clock-jump", 10};

/* The clock at the entry @raft_index; false: it stood still then. */
static bool clock_read(struct reg *r, uint64_t raft_index, int64_t *ns)
{
    struct slice v;
    if (!tx_get(r->tx, T_META, clock_key, &v)) {
        return false;
    }
    struct rd it = rd_of(v);
    uint64_t at = rd_u64(&it);
    *ns = (int64_t)rd_u64(&it);
    stored_must(rd_done(&it) ? 0 : E_CORRUPT, "clock");
    return at == raft_index;
}

int64_t clock_stored_ns(struct tx *tx)
{
    struct slice row = {NULL, 0};
    (void)tx_get(tx, T_META, clock_key, &row); /* a missing row reads as zeros */
    struct rd in = rd_of(row);
    (void)rd_u64(&in); /* the Raft index */
    return (int64_t)rd_u64(&in);
}

static struct jump_filter jump_filter_read(struct reg *r)
{
    struct jump_filter filter = {.started = false};
    struct slice v;
    if (tx_get(r->tx, T_META, jump_key, &v)) {
        struct rd it = rd_of(v);
        filter.started = true;
        filter.trusted_offset_ns = (int64_t)rd_u64(&it);
        filter.pending_offset_ns = (int64_t)rd_u64(&it);
        filter.pending_since_ns = (int64_t)rd_u64(&it);
        stored_must(rd_done(&it) ? 0 : E_CORRUPT, "clock");
    }
    return filter;
}

/* @restarted: the log clock has begun anew, so the stored offsets no longer apply. */
static void jump_filter_step(struct reg *r, int64_t wall_ns, bool restarted)
{
    struct jump_filter filter = jump_filter_read(r);
    filter.started = filter.started && !restarted;
    if (!jump_filter_update(&filter, wall_ns, r->clock_ns)) {
        return;
    }
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, (uint64_t)filter.trusted_offset_ns);
    buf_put_u64(&r->scratch, (uint64_t)filter.pending_offset_ns);
    buf_put_u64(&r->scratch, (uint64_t)filter.pending_since_ns);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "clock");
    tx_put(r->tx, T_META, jump_key, buf_slice(&r->scratch));
}

int64_t clock_confirmed_ns(struct reg *r)
{
    const struct jump_filter filter = jump_filter_read(r);
    return jump_filter_time(&filter, r->wall_ns, r->clock_ns);
}

void clock_step(struct reg *r, const struct reg_batch *batch, uint64_t raft_index)
{
    r->clock_ns = batch->wall_ns;
    int64_t before;
    const bool continues = clock_read(r, r->state.raft_index, &before);
    if (continues) {
        r->clock_ns = before + batch->elapsed * REG_STEP_NS;
    }
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, raft_index);
    buf_put_u64(&r->scratch, (uint64_t)r->clock_ns);
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "clock");
    tx_put(r->tx, T_META, clock_key, buf_slice(&r->scratch));
    jump_filter_step(r, batch->wall_ns, !continues);
    atomic_store(&r->last_entry_ms, clock_boot_ms());
    age_record_entry(r, continues ? before : r->clock_ns);
}

bool clock_is_before(const struct reg *r, int64_t until_ns, int64_t lasts_ns)
{
    /* What is further away was written by another clock, such as that of an archive. */
    return r->clock_ns < until_ns && until_ns - r->clock_ns <= lasts_ns;
}
