/* Keeping the history across a restore.
 *
 * History records rows that are written, so swapping whole tables discards it. If the archive
 * differs from the state in few rows, those rows are exchanged one by one instead. The tables end
 * up the same either way, so each server may decide by itself.
 *
 * A plan is one byte, then the table number and the key of each row that differs. */
#include "registry/snapshot/restore.h"

enum {
    COMPARED_ROWS_MAX = 200000,
    COMPARED_BYTES_MAX = 64 * 1024 * 1024,
    CHANGED_ROWS_MAX = 10000,
    CHANGED_BYTES_MAX = 8 * 1024 * 1024
};

static const struct slice none = {NULL, 0};

struct plan_cost {
    uint64_t compared_rows;
    uint64_t compared_bytes;
    uint64_t changed_rows;
    uint64_t changed_bytes;
};

static bool is_affordable(const struct plan_cost *cost)
{
    return cost->compared_rows <= COMPARED_ROWS_MAX && cost->compared_bytes <= COMPARED_BYTES_MAX &&
           cost->changed_rows <= CHANGED_ROWS_MAX && cost->changed_bytes <= CHANGED_BYTES_MAX;
}

struct side {
    void *cursor;
    bool valid;
    struct slice key;
    struct slice value;
};

static struct side side_open(struct tx *tx, enum table t, bool aside)
{
    tx_aside(tx, aside);
    struct side side = {.cursor = tx_cursor(tx, t)};
    tx_aside(tx, false);
    side.valid = tx_seek(side.cursor, none, &side.key, &side.value);
    return side;
}

static void plan_table(struct tx *tx, enum table t, struct plan_cost *cost, struct buf *plan)
{
    struct side now = side_open(tx, t, false);
    struct side saved = side_open(tx, t, true);
    while ((now.valid || saved.valid) && is_affordable(cost)) {
        const int order = !now.valid ? 1 : !saved.valid ? -1 : slice_cmp(now.key, saved.key);
        const size_t bytes = (order <= 0 ? now.value.len : 0) + (order >= 0 ? saved.value.len : 0);
        cost->compared_rows++;
        cost->compared_bytes += bytes;
        if (order != 0 || !slice_eq(now.value, saved.value)) {
            cost->changed_rows++;
            cost->changed_bytes += bytes;
            buf_put_u8(plan, (uint8_t)t);
            buf_put_bytes(plan, order <= 0 ? now.key : saved.key);
        }
        if (order <= 0) {
            now.valid = tx_next(now.cursor, &now.key, &now.value);
        }
        if (order >= 0) {
            saved.valid = tx_next(saved.cursor, &saved.key, &saved.value);
        }
    }
    tx_cursor_free(saved.cursor);
    tx_cursor_free(now.cursor);
}

void restore_plan_exchange(struct reg *r, uint8_t options, struct buf *plan)
{
    struct plan_cost cost = {.changed_rows = tx_count(r->tx, T_RANGE_TOMBSTONES) +
                                             tx_count(r->tx, T_ROUTES) +
                                             tx_count(r->tx, T_ROUTE_ERRORS)};
    buf_put_u8(plan, 1);
    for (int t = 0; t < TABLE_COUNT; t++) {
        if (restore_replaces((enum table)t, options, false) && !restore_keeps((enum table)t)) {
            plan_table(r->tx, (enum table)t, &cost, plan);
        }
    }
    if (!is_affordable(&cost) || !buf_ok(plan)) {
        buf_fini(plan);
    }
}

static bool copy_value(struct tx *tx, enum table t, struct slice key, struct buf *copy)
{
    struct slice value;
    const bool found = tx_get(tx, t, key, &value);
    buf_reset(copy);
    buf_add_slice(copy, found ? value : none);
    stored_must(buf_ok(copy) ? 0 : E_NOMEM, "record");
    return found;
}

static void write_value(struct tx *tx, enum table t, struct slice key, const struct buf *value)
{
    if (value != NULL) {
        tx_put(tx, t, key, buf_slice(value));
    } else {
        (void)tx_del(tx, t, key); /* the other side lacks the row, so this side has it */
    }
}

void restore_exchange(struct reg *r, struct slice plan)
{
    struct buf now = BUF_INIT;
    struct buf saved = BUF_INIT;
    for (struct rd it = rd_of(slice_from(plan, 1)); rd_left(&it) > 0;) {
        const enum table t = (enum table)rd_u8(&it);
        const struct slice key = rd_bytes(&it);
        const bool exists_now = copy_value(r->tx, t, key, &now);
        tx_aside(r->tx, true);
        const bool was_saved = copy_value(r->tx, t, key, &saved);
        write_value(r->tx, t, key, exists_now ? &now : NULL);
        tx_aside(r->tx, false);
        write_value(r->tx, t, key, was_saved ? &saved : NULL);
    }
    buf_fini(&saved);
    buf_fini(&now);
}

/* History stores the first value that a command overwrites, and compares it with the final one if
 * the command writes a row twice. */
void restore_record_table(struct reg *r, enum table t)
{
    struct buf rows = BUF_INIT;
    struct side side = side_open(r->tx, t, false);
    for (; side.valid; side.valid = tx_next(side.cursor, &side.key, &side.value)) {
        buf_put_bytes(&rows, side.key);
        buf_put_bytes(&rows, side.value);
    }
    tx_cursor_free(side.cursor);
    stored_must(buf_ok(&rows) ? 0 : E_NOMEM, "rows of a restore");
    for (struct rd it = rd_of(buf_slice(&rows)); rd_left(&it) > 0;) {
        const struct slice key = rd_bytes(&it);
        (void)tx_del(r->tx, t, key); /* it was found */
        tx_put(r->tx, t, key, rd_bytes(&it));
    }
    buf_fini(&rows);
}
