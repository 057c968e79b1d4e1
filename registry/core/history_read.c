/* Times come from the journal (mvcc.h). They never decrease, even if the leader's clock does. */
#include "registry/core/history_read.h"

#include "registry/core/reader_state.h"
#include "registry/storage/mvcc.h"

const struct slice history_floor_key = {"past", 4};

struct reg_history history_floor(struct tx *tx)
{
    struct slice value = {NULL, 0};
    const bool found = tx_get(tx, T_META, history_floor_key, &value);
    struct rd in = rd_of(value);
    struct reg_history floor = {.from_index = rd_u64(&in)};
    floor.from_ms = (int64_t)rd_u64(&in);
    stored_must(!found || rd_done(&in) ? 0 : E_CORRUPT, "history");
    return floor;
}

void reg_history(struct reg_reader *reader, struct reg_history *out)
{
    *out = history_floor(reader->tx);
    out->bytes = out->from_index != 0 ? mvcc_size(reader->tx) : 0;
}

uint64_t reg_index_at(struct reg_reader *reader, int64_t ms)
{
    const struct reg_history floor = history_floor(reader->tx);
    struct journal_row row;
    if (floor.from_index == 0 || ms < floor.from_ms) {
        return 0;
    }
    const bool found = journal_at_time(reader->tx, ms, &row) && row.last > floor.from_index;
    return found ? row.last : floor.from_index;
}

int64_t reg_time_of(struct reg_reader *reader, uint64_t index)
{
    const struct reg_history floor = history_floor(reader->tx);
    struct journal_row row;
    if (floor.from_index == 0 || index < floor.from_index) {
        return 0;
    }
    const bool found = journal_at(reader->tx, index, &row) && row.last > floor.from_index;
    return found ? row.ms : floor.from_ms;
}

uint64_t reg_index_before_entry(struct reg_reader *reader, uint64_t index)
{
    const uint64_t floor = history_floor(reader->tx).from_index;
    const uint64_t first = journal_entry_start(reader->tx, index);
    return first > floor ? first - 1 : floor;
}

int reg_read_at(struct reg_reader *reader, uint64_t index)
{
    struct state *state = &reader->state;
    const uint64_t floor = history_floor(reader->tx).from_index;
    if (floor == 0 || index < floor || index > state->index) {
        return E_NOTFOUND;
    }
    tx_read_at(reader->tx, index);
    tx_set_lag(reader->tx,
               state_lags(state) || tx_any(reader->tx, T_RANGE_TOMBSTONES, slice_of(NULL, 0)));
    state->index = index;
    for (int i = 0; i < WATCH_KINDS; i++) {
        state->wide[i] = MIN(state->wide[i], index);
        state->gone[i] = MIN(state->gone[i], index);
    }
    return 0;
}

void reg_read_earlier(struct reg_reader *reader, uint64_t index, void (*read)(void *), void *arg)
{
    const struct state state = reader->state;
    const uint64_t read_index = tx_read_index(reader->tx);
    const bool lags = tx_lags(reader->tx);
    (void)reg_read_at(reader, index); /* a failure changes nothing */
    read(arg);
    tx_read_at(reader->tx, read_index);
    tx_set_lag(reader->tx, lags);
    reader->state = state;
}

void reg_reader_stay(struct reg_reader *reader, uint64_t index)
{
    reader->stays_at = index;
}

bool reg_read_is_historical(const struct reg_reader *reader)
{
    return tx_read_index(reader->tx) != 0;
}
