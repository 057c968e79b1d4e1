/* The rows are part of the replicated state, so the choice of a mark to remove must not change. */
#include "registry/core/time_marks.h"

#include <string.h>

void time_marks_load(struct tx *tx, struct slice key, unsigned count, struct time_marks *marks)
{
    struct slice row;
    marks->clock_ns = 0;
    marks->n = 0;
    if (!tx_get(tx, T_META, key, &row)) {
        return;
    }
    struct rd in = rd_of(row);
    marks->clock_ns = (int64_t)rd_u64(&in);
    for (; marks->n < count && rd_left(&in) > 0; marks->n++) {
        marks->at[marks->n].index = rd_u64(&in);
        marks->at[marks->n].ms = rd_u64(&in);
    }
    stored_must(rd_ok(&in) ? 0 : E_CORRUPT, "time marks");
}

/* Removes the inner mark whose neighbors are closest to each other, relative to their age. */
static void time_marks_thin(struct time_marks *marks)
{
    const uint64_t now_ms = marks->at[marks->n - 1].ms;
    uint64_t least = UINT64_MAX;
    unsigned victim = 1;
    for (unsigned i = 1; i + 1 < marks->n; i++) {
        const uint64_t from_ms = marks->at[i - 1].ms;
        const uint64_t gap_ms = marks->at[i + 1].ms - from_ms;
        const uint64_t error = gap_ms * 65536 / (now_ms - from_ms + 1);
        if (error < least) {
            least = error;
            victim = i;
        }
    }
    marks->n--;
    memmove(&marks->at[victim], &marks->at[victim + 1],
            (marks->n - victim) * sizeof(struct time_mark));
}

void time_marks_add(struct reg *r,
                    struct slice key,
                    struct time_marks *marks,
                    struct time_mark mark,
                    unsigned limit)
{
    if (marks->n >= limit) {
        time_marks_thin(marks);
    }
    marks->at[marks->n++] = mark;
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, (uint64_t)marks->clock_ns);
    for (unsigned i = 0; i < marks->n; i++) {
        buf_put_u64(&r->scratch, marks->at[i].index);
        buf_put_u64(&r->scratch, marks->at[i].ms);
    }
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "time marks");
    tx_put(r->tx, T_META, key, buf_slice(&r->scratch));
}
