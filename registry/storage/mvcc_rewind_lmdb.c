/* Times in the journal never decrease. After the clock has been set back, every change would
 * therefore get the time of the last change before the correction, and reads by time would return
 * old versions until the clock has caught up.
 *
 * A clock that ran ahead has left a gap in the journal, at least as long as the later correction.
 * If that gap exists, the rows after it move back. Otherwise the clock may be wrong now, and the
 * rows keep their times. */

#include "registry/storage/mvcc_lmdb.h"

enum {
    STEP_MIN_MS = 10000, /* smaller steps are the usual skew between two leaders */
    CHANGES_MAX = 50000, /* the most that one entry repairs */
};

/* Moves the rows from the change @first on back by @step_ms, but not to before @earliest_ms. */
static void move_rows(struct tx *tx, uint64_t first, int64_t step_ms, int64_t earliest_ms)
{
    struct buf value = BUF_INIT;
    struct journal_row row;
    mvcc_write(tx); /* rows in memory cannot change */
    for (uint64_t next = first; journal_from(tx, next, &row); next = row.first + 1) {
        char key[8];
        row.ms = MAX(row.ms - step_ms, earliest_ms);
        buf_reset(&value);
        journal_put_head(&value, &row);
        buf_add(&value, row.items.p, rd_left(&row.items));
        mvcc_require_memory(buf_ok(&value));
        tx_put(tx, T_JOURNAL, journal_key(key, row.first), buf_slice(&value));
    }
    buf_fini(&value);
}

void mvcc_rewind(struct tx *tx, int64_t now_ms, int64_t passed_ms)
{
    struct mvcc_pending *pending = &tx->t->history;
    struct journal_row last;
    const bool was_behind = pending->clock_behind;
    const bool started = pending->number != 0;
    pending->clock_behind = false;
    if ((started && pending->ms - now_ms < STEP_MIN_MS) || !journal_at(tx, UINT64_MAX, &last)) {
        return;
    }
    const int64_t previous_ms = started ? pending->ms : last.ms;
    pending->clock_behind = previous_ms - now_ms >= STEP_MIN_MS;
    if (!pending->clock_behind || was_behind) {
        return;
    }
    if (last.ms > now_ms) {
        struct journal_row before_gap;
        struct journal_row after_gap;
        if (!journal_at_time(tx, now_ms, &before_gap) ||
            !journal_from(tx, before_gap.first + 1, &after_gap) ||
            after_gap.ms - before_gap.ms < previous_ms - now_ms - STEP_MIN_MS ||
            last.first - after_gap.first > CHANGES_MAX) {
            return;
        }
        const int64_t step_ms = previous_ms + passed_ms - now_ms;
        move_rows(tx, after_gap.first, step_ms, before_gap.ms);
        log_warn("registry",
                 "The system clock moved backward, correcting history timestamps: seconds=%lld",
                 (long long)(step_ms / 1000));
    }
    pending->ms = now_ms;
    pending->clock_behind = false;
}
