/* The state machine keeps marks (time_marks.h), about one for each second with an entry. A mark has
 * the last index and the log clock of an entry. A change therefore happened between the first mark
 * that includes it and the mark before. The time of the first mark is the epoch. */
#include "registry/core/age.h"

#include <sys/param.h>

#include "base/clock_boot.h"
#include "registry/core/history_read.h"
#include "registry/core/log_clock.h"
#include "registry/core/reader_state.h"
#include "registry/core/time_marks.h"

enum { NS_PER_MS = 1000000, MARK_INTERVAL_MS = 1000 };

static const struct slice marks_key = {"clock-marks", 11};

void age_record_entry(struct reg *r, int64_t previous_ns)
{
    struct time_marks marks;
    if (previous_ns <= 0) {
        return;
    }
    atomic_store(&r->clock_offset_ms, r->clock_ns / NS_PER_MS - (int64_t)clock_boot_ms());
    time_marks_load(r->tx, marks_key, 1, &marks);
    const bool continues = marks.n > 0 && marks.clock_ns <= previous_ns;
    if (continues && r->clock_ns / NS_PER_MS - marks.clock_ns / NS_PER_MS < MARK_INTERVAL_MS) {
        return;
    }
    time_marks_load(r->tx, marks_key, continues ? TIME_MARKS_MAX : 0, &marks);
    marks.clock_ns = previous_ns;
    const struct time_mark mark = {r->state.index, (uint64_t)(previous_ns / NS_PER_MS)};
    time_marks_add(r, marks_key, &marks, mark, TIME_MARKS_MAX);
}

static uint64_t age_epoch(struct tx *tx)
{
    struct time_marks marks;
    time_marks_load(tx, marks_key, 1, &marks);
    return marks.n > 0 ? marks.at[0].ms : 0;
}

struct reg_now age_entry_time(struct reg *r)
{
    const uint64_t epoch = age_epoch(r->tx);
    const int64_t clock_ms = (epoch != 0 ? r->clock_ns : r->wall_ns) / NS_PER_MS;
    return (struct reg_now){r->wall_ns, clock_ms, epoch, clock_ms};
}

struct reg_now reg_now(struct reg_reader *reader, int64_t wall_ns)
{
    struct reg_now now = {wall_ns, wall_ns / NS_PER_MS, age_epoch(reader->tx), 0};
    if (now.epoch != 0) {
        const int64_t stored_ms = clock_stored_ns(reader->tx) / NS_PER_MS;
        int64_t offset_ms = atomic_load(&reader->reg->clock_offset_ms);
        if (offset_ms == 0) { /* no entry has been applied since the start */
            offset_ms = stored_ms - (int64_t)atomic_load(&reader->reg->last_entry_ms);
        }
        now.clock_ms = MAX(stored_ms, (int64_t)clock_boot_ms() + offset_ms);
        now.entry_ms = stored_ms;
    }
    return now;
}

struct reg_age reg_age(struct reg_reader *reader, uint64_t index, int64_t date_ns, int64_t wall_ns)
{
    struct time_marks marks;
    time_marks_load(reader->tx, marks_key, TIME_MARKS_MAX, &marks);
    if (marks.n == 0 || index <= marks.at[0].index || index < reg_restored_index(reader)) {
        const int64_t age_ms = MAX(wall_ns / NS_PER_MS - date_ns / NS_PER_MS, 0);
        return (struct reg_age){age_ms, age_ms};
    }
    unsigned next = marks.n;
    while (marks.at[next - 1].index >= index) {
        next--;
    }
    const int64_t now_ms = reg_now(reader, wall_ns).clock_ms;
    const int64_t latest_ms =
        next < marks.n ? (int64_t)marks.at[next].ms : clock_stored_ns(reader->tx) / NS_PER_MS;
    return (struct reg_age){now_ms - latest_ms, now_ms - (int64_t)marks.at[next - 1].ms};
}

uint64_t reg_index_before(struct reg_reader *reader, int64_t age_ms, int64_t wall_ns)
{
    struct time_marks marks;
    time_marks_load(reader->tx, marks_key, TIME_MARKS_MAX, &marks);
    const int64_t then_ms = reg_now(reader, wall_ns).clock_ms - age_ms;
    unsigned older = marks.n;
    while (older > 0 && (int64_t)marks.at[older - 1].ms > then_ms) {
        older--;
    }
    uint64_t index;
    if (older == 0) {
        index = reg_index_at(reader, wall_ns / NS_PER_MS - age_ms);
        index = marks.n > 0 ? MIN(index, marks.at[0].index) : index;
    } else if (clock_stored_ns(reader->tx) / NS_PER_MS <= then_ms) {
        index = reader->state.index;
    } else {
        index = marks.at[older - 1].index;
    }
    const uint64_t floor = history_floor(reader->tx).from_index;
    return floor != 0 && index >= floor ? index : 0;
}
