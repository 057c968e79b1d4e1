/* The marks are the row "uptime" of T_META (time_marks.h). Their time is the uptime. */
#include "registry/catalog/uptime.h"

#include "registry/core/reader_state.h"
#include "registry/core/state.h"
#include "registry/core/time_marks.h"

enum { MARKS_MAX = 128 };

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

void apply_uptime(struct reg *r, const uint32_t *step_max_ms, struct reg_result *out)
{
    (void)out; /* the command cannot fail */
    struct time_marks marks;
    uint64_t uptime_ms = 0;
    time_marks_load(r->tx, uptime_key, MARKS_MAX, &marks);
    if (marks.n > 0) {
        const uint64_t step_ms = r->clock_ns > marks.clock_ns
                                     ? ((uint64_t)r->clock_ns - (uint64_t)marks.clock_ns) / 1000000
                                     : 0;
        uptime_ms = marks.at[marks.n - 1].ms;
        uptime_ms += step_ms < *step_max_ms ? step_ms : *step_max_ms;
    }
    marks.clock_ns = r->clock_ns;
    time_marks_add(r, uptime_key, &marks, (struct time_mark){r->state.index, uptime_ms}, MARKS_MAX);
}

uint64_t reg_uptime_since_ms(struct reg_reader *rd, uint64_t index)
{
    struct time_marks marks;
    time_marks_load(rd->tx, uptime_key, MARKS_MAX, &marks);
    for (unsigned i = 0; i < marks.n; i++) {
        if (marks.at[i].index >= index) {
            return marks.at[marks.n - 1].ms - marks.at[i].ms;
        }
    }
    return 0;
}
