/* The marks are one row of T_META, which older versions ignore and snapshots do not contain:
 *
 *     "uptime" -> i64 log clock of the newest mark, then (u64 index, u64 uptime in ms), oldest
 * first
 *
 * When the row is full, the mark that adds the least precision is removed. The distance between
 * marks therefore grows with their age, and the error stays a small fraction of the duration. */
#include "registry/catalog/uptime.h"

#include <string.h>

#include "registry/core/reader_state.h"
#include "registry/core/state.h"

enum { MARKS_MAX = 128 };

struct mark {
    uint64_t index;
    uint64_t uptime_ms;
};

struct marks {
    int64_t clock_ns;
    unsigned n;
    struct mark at[MARKS_MAX];
};

static const struct slice uptime_key = {"uptime", 6};

void reg_command_uptime(struct buf *b, uint32_t step_max_ms)
{
    const size_t at = reg_command_begin(b, REG_CMD_UPTIME);
    buf_put_u32(b, step_max_ms);
    reg_command_end(b, at);
}

int reg_uptime_decode(struct slice body, uint32_t *step_max_ms)
{
    struct rd in = rd_of(body);
    *step_max_ms = rd_u32(&in);
    return rd_done(&in) ? 0 : E_CORRUPT;
}

static void marks_load(struct tx *tx, struct marks *marks)
{
    struct slice row;
    marks->n = 0;
    if (!tx_get(tx, T_META, uptime_key, &row)) {
        return;
    }
    struct rd in = rd_of(row);
    marks->clock_ns = (int64_t)rd_u64(&in);
    for (; marks->n < MARKS_MAX && rd_left(&in) > 0; marks->n++) {
        marks->at[marks->n].index = rd_u64(&in);
        marks->at[marks->n].uptime_ms = rd_u64(&in);
    }
    stored_must(rd_done(&in) ? 0 : E_CORRUPT, "uptime marks");
}

static void marks_store(struct reg *r, const struct marks *marks)
{
    buf_reset(&r->scratch);
    buf_put_u64(&r->scratch, (uint64_t)marks->clock_ns);
    for (unsigned i = 0; i < marks->n; i++) {
        buf_put_u64(&r->scratch, marks->at[i].index);
        buf_put_u64(&r->scratch, marks->at[i].uptime_ms);
    }
    stored_must(buf_ok(&r->scratch) ? 0 : E_NOMEM, "uptime marks");
    tx_put(r->tx, T_META, uptime_key, buf_slice(&r->scratch));
}

/* Removes the inner mark whose neighbors are closest to each other, relative to their age. */
static void marks_thin(struct marks *marks)
{
    const uint64_t now_ms = marks->at[marks->n - 1].uptime_ms;
    uint64_t least = UINT64_MAX;
    unsigned victim = 1;
    for (unsigned i = 1; i + 1 < marks->n; i++) {
        const uint64_t from_ms = marks->at[i - 1].uptime_ms;
        const uint64_t gap_ms = marks->at[i + 1].uptime_ms - from_ms;
        const uint64_t error = gap_ms * 65536 / (now_ms - from_ms + 1);
        if (error < least) {
            least = error;
            victim = i;
        }
    }
    marks->n--;
    memmove(&marks->at[victim], &marks->at[victim + 1], (marks->n - victim) * sizeof(struct mark));
}

void apply_uptime(struct reg *r, const uint32_t *step_max_ms, struct reg_result *out)
{
    (void)out; /* the command cannot fail */
    struct marks marks;
    uint64_t uptime_ms = 0;
    if (r->feature_version < FEATURE_UPTIME) {
        return;
    }
    marks_load(r->tx, &marks);
    if (marks.n > 0) {
        const uint64_t step_ms = r->clock_ns > marks.clock_ns
                                     ? ((uint64_t)r->clock_ns - (uint64_t)marks.clock_ns) / 1000000
                                     : 0;
        uptime_ms = marks.at[marks.n - 1].uptime_ms;
        uptime_ms += step_ms < *step_max_ms ? step_ms : *step_max_ms;
    }
    if (marks.n == MARKS_MAX) {
        marks_thin(&marks);
    }
    marks.clock_ns = r->clock_ns;
    marks.at[marks.n++] = (struct mark){.index = r->state.index, .uptime_ms = uptime_ms};
    marks_store(r, &marks);
}

uint64_t reg_uptime_since_ms(struct reg_reader *rd, uint64_t index)
{
    struct marks marks;
    marks_load(rd->tx, &marks);
    for (unsigned i = 0; i < marks.n; i++) {
        if (marks.at[i].index >= index) {
            return marks.at[marks.n - 1].uptime_ms - marks.at[i].uptime_ms;
        }
    }
    return 0;
}
