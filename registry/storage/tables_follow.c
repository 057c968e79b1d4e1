/* A copy of the tables that is made while they are written lacks what came meanwhile. So the writer
 * notes which rows it writes, not what: the copy then takes them as they are. A row may be noted
 * without need, as when a transaction within another is undone. That does no harm. */
#include <assert.h>

#include "registry/storage/tables_lmdb.h"

/* Some million rows. A copy that needs more is given up. */
enum { NOTED_MAX = 64 * 1024 * 1024, FOLLOW_EACH = 512 * 1024 };

bool tables_follow(struct tables *t)
{
    t->follows = t->aside_number == 0;
    t->lost = false;
    return t->follows;
}

void tables_unfollow(struct tables *t)
{
    t->follows = false;
    buf_fini(&t->noted);
    t->noted = (struct buf)BUF_INIT;
    t->noted_last = 0;
}

void follow_lost(struct tables *t)
{
    t->lost = t->lost || t->follows;
}

void follow_row(struct tables *t, enum table in, struct slice key)
{
    struct buf *b = &t->noted;
    const size_t at = b->len;
    if (t->lost || at > NOTED_MAX) {
        t->lost = true;
        return;
    }
    buf_put_u8(b, (uint8_t)in);
    buf_put_bytes(b, key);
    if (!buf_ok(b)) {
        t->lost = true;
        return;
    }
    const struct slice new = slice_of(b->p + at, b->len - at);
    const struct slice last = slice_of(b->p + t->noted_last, at - t->noted_last);
    if (slice_eq(new, last)) { /* many are written twice in a row */
        b->len = at;
    } else {
        t->noted_last = at;
    }
}

bool tables_noted(struct tables *t, struct buf *out)
{
    assert(t->follows && out->len == 0);
    struct buf was = *out;
    *out = t->noted;
    t->noted = was;
    t->noted_last = 0;
    return !t->lost;
}

size_t tx_follow(struct tx *from, struct tx *to, struct slice noted)
{
    struct rd rd = rd_of(noted);
    while (rd_left(&rd) > 0 && noted.len - rd_left(&rd) < FOLLOW_EACH) {
        const enum table t = (enum table)rd_u8(&rd);
        struct slice key = rd_bytes(&rd);
        struct slice value;
        if (tx_get(from, t, key, &value)) {
            tx_put(to, t, key, value);
        } else {
            (void)tx_del(to, t, key); /* it may never have been there */
        }
    }
    assert(rd_ok(&rd));
    return noted.len - rd_left(&rd);
}

bool tables_equal(const struct tables *a, const struct tables *b)
{
    return sums_equal(&a->sums, &b->sums);
}
