/* Records the history of each entry, and maintains the floor. */
#include "registry/history/history_writer.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log/problems.h"
#include "registry/codec.h"
#include "registry/command.h"
#include "registry/core/capacity.h"
#include "registry/core/log_clock.h"
#include "registry/history/cluster_event.h"
#include "registry/storage/mvcc.h"
#include "registry/storage/mvcc_purge.h"

enum {
    EXPIRE_ROWS = 64,           /* between two reads of the clock */
    ERASURE_EXPIRE_ROWS = 1024, /* in one transaction */
    CHECK_INTERVAL_MS = 1000,   /* for age and disk space; every entry checks the size */
    LIMIT_MARGIN_SHARE = 4,     /* a server that exceeds a limit by 1/4 raises its own floor */
    RETENTION_STEPS = 64        /* expiry scans all versions, so the floor rises in large steps */
};
/* In bytes. It exceeds capacity_disk_needed(), so history shrinks before writes are rejected. */
#define DISK_FREE_MIN (UINT64_C(256) << 20)

/* The fields belong to the writer thread, unless they are atomic. */
struct history_state {
    uint64_t size_max;               /* in bytes; 0 disables history */
    int64_t retention_ms;            /* the age limit */
    bool has_garbage;                /* expired rows may await deletion */
    int64_t checked_ms;              /* the time of the last check of the limits */
    atomic_uint_fast64_t next_floor; /* the floor that the leader should propose, or 0 */
};

struct history_state *history_state_new(const struct reg_options *options)
{
    struct history_state *history = calloc(1, sizeof *history);
    if (history != NULL) {
        history->size_max = options->history_bytes;
        history->retention_ms = options->history_ms;
    }
    return history;
}

uint64_t history_size_max(const struct reg *reg)
{
    return reg->history->size_max;
}

bool history_has_garbage(const struct reg *reg)
{
    return reg->history->has_garbage;
}

void history_on_new_tables(struct reg *reg)
{
    reg->history->has_garbage = reg->history->size_max == 0;
}

void history_load(struct reg *reg, struct tx *tx)
{
    /* The expiry ends with a check of the limits, which otherwise waits for the next entry. */
    if (mvcc_size(tx) > reg->history->size_max) {
        reg->history->has_garbage = true;
    }
}

static int64_t entry_time_ms(const struct reg *reg)
{
    return reg->wall_ns / 1000000;
}

void history_entry_begin(struct reg *reg, int64_t elapsed_ns)
{
    if (reg->history->size_max == 0) {
        (void)tx_del(reg->tx, T_META,
                     history_floor_key); /* it exists only if history was enabled before */
        return;
    }
    mvcc_rewind(reg->tx, entry_time_ms(reg), elapsed_ns / 1000000);
    tx_history_begin(reg->tx, reg->state.index, entry_time_ms(reg), slice_of(NULL, 0));
    if (history_floor(reg->tx).from_index == 0) {
        history_restart(reg);
    }
}

void history_command(struct reg *reg, struct slice author)
{
    if (reg->history->size_max != 0) {
        tx_history_begin(reg->tx, reg->state.index, entry_time_ms(reg), author);
    }
}

void history_validate(struct tables *tables)
{
    struct tx *tx = tx_write_begin(tables);
    if (!state_has_history(tx)) {
        (void)tx_del(tx, T_META, history_floor_key); /* there may be none */
    }
    tx_write_commit(tx);
}

void history_restart(struct reg *reg)
{
    if (reg->history->size_max != 0) {
        history_restart_at(reg, reg->state.index, entry_time_ms(reg));
    }
}

void history_restart_at(struct reg *reg, uint64_t index, int64_t ms)
{
    buf_reset(&reg->scratch);
    buf_put_u64(&reg->scratch, index);
    buf_put_u64(&reg->scratch, (uint64_t)ms);
    stored_must(buf_ok(&reg->scratch) ? 0 : E_NOMEM, "history");
    tx_put(reg->tx, T_META, history_floor_key, buf_slice(&reg->scratch));
    reg->history->has_garbage = true;
}

/* Return the floor that reduces history from @size to below @allowed bytes, assuming that it grew
 * evenly. If it did not, the next check raises the floor again. */
static uint64_t floor_for_size(struct reg *reg, uint64_t floor, uint64_t size, uint64_t allowed)
{
    const double share = 1 - (double)allowed / (double)size * 15 / 16;
    const uint64_t span = reg->state.index - floor;
    struct journal_row row;
    uint64_t step = (uint64_t)((double)span * share) + 1;
    do { /* the step can end among commands that left no history */
        if (journal_at(reg->tx, floor + step, &row) && row.last > floor) {
            return row.last;
        }
        step *= 2;
    } while (step < span * 2);
    return 0;
}

/* Return the bytes that this server's disk lacks. Unused pages of the data file count as free, so
 * that history which was just deleted is not needed again. */
static uint64_t disk_shortage(struct reg *reg)
{
    const uint64_t free_bytes = capacity_disk(reg);
    if (free_bytes >= DISK_FREE_MIN) {
        return 0;
    }
    const uint64_t allocated = tables_on_disk(tx_tables(reg->tx));
    const uint64_t unused = allocated - MIN(allocated, tx_size(reg->tx));
    return DISK_FREE_MIN - MIN(DISK_FREE_MIN, free_bytes + unused);
}

/* Raise the floor of this server alone, if a part of its @size bytes of history can cover the
 * shortage of its disk. The other servers keep their history. */
static void shrink_for_disk(struct reg *reg, struct reg_history floor, uint64_t size)
{
    const uint64_t shortage = disk_shortage(reg);
    struct journal_row row;
    if (shortage == 0 || shortage >= size) {
        return;
    }
    const uint64_t index = floor_for_size(reg, floor.from_index, size, size - shortage);
    if (index == 0 || !journal_at(reg->tx, index, &row)) {
        return;
    }
    history_restart_at(reg, index, MAX(row.ms, floor.from_ms));
    log_warn("registry",
             "Discarded the oldest history because the disk is nearly full: first_index=%" PRIu64
             " needed_bytes=%" PRIu64,
             index, shortage);
    problem_report(FROM_EVENT, CONDITION_DISK_FILLING, SLICE_LIT("history"),
                   "The disk is nearly full, so this server discarded its history before index "
                   "%" PRIu64,
                   index);
}

static void raise_floor(struct reg *reg, uint64_t index)
{
    const struct reg_history floor = history_floor(reg->tx);
    struct journal_row row;
    if (floor.from_index != 0 && index > floor.from_index && journal_at(reg->tx, index, &row)) {
        history_restart_at(reg, index, MAX(row.ms, floor.from_ms));
    }
}

/* Determine the floor that the leader should propose. A leader with less history proposes none, so
 * a server that is far beyond a limit raises its own. Unless @force is set, age and disk space are
 * checked only at intervals. */
static void check_limits(struct reg *reg, bool force)
{
    struct history_state *history = reg->history;
    const struct reg_history floor = history_floor(reg->tx);
    const int64_t elapsed_ms = entry_time_ms(reg) - history->checked_ms;
    const uint64_t size = floor.from_index != 0 ? mvcc_size(reg->tx) : 0;
    if (floor.from_index == 0 || (!force && size <= history->size_max && elapsed_ms >= 0 &&
                                  elapsed_ms < CHECK_INTERVAL_MS)) {
        return;
    }
    history->checked_ms = entry_time_ms(reg);
    shrink_for_disk(reg, floor, size);
    uint64_t next = size > history->size_max
                        ? floor_for_size(reg, floor.from_index, size, history->size_max)
                        : 0;
    const int64_t oldest_ms = clock_confirmed_ns(reg) / 1000000 - history->retention_ms;
    struct journal_row row;
    if (oldest_ms - floor.from_ms > history->retention_ms / RETENTION_STEPS &&
        journal_at_time(reg->tx, oldest_ms, &row) && row.last > next) {
        next = row.last;
    }
    atomic_store(&history->next_floor, next > floor.from_index ? next : 0);
    if (size > history->size_max + history->size_max / LIMIT_MARGIN_SHARE ||
        oldest_ms - floor.from_ms > history->retention_ms / LIMIT_MARGIN_SHARE) {
        raise_floor(reg, next);
    }
}

bool reg_history_due(struct reg *reg, struct buf *command)
{
    const uint64_t index = atomic_exchange(&reg->history->next_floor, 0);
    if (index == 0) {
        return false;
    }
    reg_command_history(command,
                        &(struct reg_history_op){.verb = REG_HISTORY_FORGET, .index = index});
    return true;
}

COMMAND_CODEC(reg_history_op,
              reg_command_history,
              REG_CMD_HISTORY,
              U8(verb),
              U64(index),
              BYTES(key),
              CHECK(m->verb >= REG_HISTORY_FORGET && m->verb <= REG_HISTORY_ERASE_PREFIX));

/* Servers can retain different history, so the result never depends on it. */
void apply_history(struct reg *reg, const struct reg_history_op *op, struct reg_result *out)
{
    const bool is_purge = op->verb != REG_HISTORY_FORGET && op->verb != REG_HISTORY_NOOP;
    if (is_purge && reg->feature_version >= FEATURE_KEPT_HISTORY &&
        tx_count(reg->tx, T_STAGE) > 0) {
        /* The end of the restore could return the purged values. */
        result_fail(out, E_BUSY, "A snapshot restore is in progress. Repeat the purge after it");
        return;
    }
    if (is_purge) {
        history_apply_purge(reg, op);
    } else if (op->verb == REG_HISTORY_FORGET && op->index < reg->state.index) {
        raise_floor(reg, op->index);
    }
    cluster_events_expire(reg);
}

void history_entry_end(struct reg *reg)
{
    tx_history_end(reg->tx);
    if (!reg->history->has_garbage) {
        check_limits(reg, false);
    }
}

void history_flush(struct reg *reg)
{
    struct tx *tx = tx_write_begin(reg->tables);
    mvcc_write(tx);
    tx_write_commit(tx);
}

/* Delete some of the versions below the floor, or of all versions if history is disabled. Returns
 * true if more remain. */
static bool expire_rows(struct tx *tx, unsigned rows)
{
    const uint64_t floor = history_floor(tx).from_index;
    return !mvcc_expire(tx, floor != 0 ? floor : UINT64_MAX, rows);
}

bool history_expire(struct reg *reg, uint64_t until_ns)
{
    struct history_state *history = reg->history;
    if (!history->has_garbage) {
        return false;
    }
    store_begin(reg);
    do { /* at least one step, so that the expiry always ends */
        history->has_garbage = expire_rows(reg->tx, EXPIRE_ROWS);
    } while (history->has_garbage && clock_mono_ns() < until_ns);
    if (!history->has_garbage) {
        check_limits(reg, true); /* history may still be too large */
    }
    reg_commit(reg);
    return history->has_garbage;
}

bool history_expire_for_erasure(struct reg *reg, bool restart)
{
    struct tx *tx = tx_write_begin(reg->tables);
    if (restart) {
        mvcc_purge_restart_expiry(tx);
    }
    const bool more = expire_rows(tx, ERASURE_EXPIRE_ROWS);
    tx_write_commit(tx);
    return more;
}
