/* The comparison of the previous and the restored state, which the parts of the merge share. */
#include "registry/snapshot/restore_merge.h"

#include "registry/gc/live.h"

void merge_use_previous(const struct merge *m, bool previous)
{
    tx_aside(m->r->tx, previous);
    tx_set_lag(m->r->tx, previous && m->previous_lags);
}

/* A position in a table. */
struct position {
    bool valid;
    struct slice key;
    struct slice value;
};

void merge_diff_init(struct merge_diff *d, const struct merge *m, enum table t, struct slice prefix)
{
    struct position live;
    struct position restored;
    *d = (struct merge_diff){.live = BUF_INIT, .restored = BUF_INIT};
    void *cursor = tx_cursor(m->r->tx, t);
    restored.valid = tx_seek(cursor, prefix, &restored.key, &restored.value) &&
                     slice_starts(restored.key, prefix);
    merge_use_previous(m, true);
    struct live walk = live_begin(m->r->tx, t, prefix);
    live.valid = live_seek(&walk, prefix, &live.key, &live.value);
    while (live.valid || restored.valid) {
        const int order = !live.valid       ? 1
                          : !restored.valid ? -1
                                            : slice_cmp(live.key, restored.key);
        if (order > 0) {
            buf_put_bytes(&d->restored, restored.key);
        } else if (order < 0 || !slice_eq(live.value, restored.value)) {
            buf_put_bytes(&d->live, live.key);
            buf_put_bytes(&d->live, live.value);
        }
        if (order <= 0) {
            live.valid = live_next(&walk, &live.key, &live.value);
        }
        if (order >= 0) {
            restored.valid = tx_next(cursor, &restored.key, &restored.value) &&
                             slice_starts(restored.key, prefix);
        }
    }
    live_end(&walk);
    merge_use_previous(m, false);
    tx_cursor_free(cursor);
    stored_must(buf_ok(&d->live) && buf_ok(&d->restored) ? 0 : E_NOMEM, "rows of a restore");
}

void merge_diff_fini(struct merge_diff *d)
{
    buf_fini(&d->live);
    buf_fini(&d->restored);
}

bool merge_copy_row(const struct merge *m, enum table t, struct slice key, struct buf *copy)
{
    struct slice value;
    if (!tx_get(m->r->tx, t, key, &value)) {
        return false;
    }
    buf_reset(copy);
    buf_add_slice(copy, value);
    stored_must(buf_ok(copy) ? 0 : E_NOMEM, "record");
    return true;
}

void merge_keep_rows(const struct merge *m, enum table t, struct slice prefix)
{
    struct merge_diff d;
    merge_diff_init(&d, m, t, prefix);
    for (struct rd it = rd_of(buf_slice(&d.live)); rd_left(&it) > 0;) {
        const struct slice key = rd_bytes(&it);
        tx_put(m->r->tx, t, key, rd_bytes(&it));
    }
    merge_diff_fini(&d);
}
