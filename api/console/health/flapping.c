#include "api/console/health/flapping.h"

#include <stdlib.h>

#include "api/console/health/trail.h"
#include "registry/catalog/service_names.h"
#include "registry/history/history.h"

static int flaps_order(const void *a, const void *b)
{
    const struct trail_change *x = a;
    const struct trail_change *y = b;
    if (x->service != y->service) {
        return x->service > y->service ? 1 : -1;
    }
    return x->instance != y->instance ? (x->instance > y->instance) - (x->instance < y->instance)
                                      : (x->index < y->index) - (x->index > y->index);
}

static bool flaps_counts(const struct trail_change *c)
{
    return c->from != c->to && c->instance != 0;
}

/* Append the changes of the time that count. */
static void flaps_take(struct trail *t,
                       struct reg *store,
                       struct reg_reader *rd,
                       int64_t from_ms,
                       struct buf *out)
{
    const uint64_t last = reg_read_index(rd);
    const bool reaches = !reg_read_is_historical(rd) || trail_has(t, reg_index_at(rd, from_ms));
    if (!reaches || !trail_lock_soon(t, store, from_ms)) {
        trail_read(rd, from_ms, out);
        return;
    }
    for (size_t i = trail_find(t, last); i < trail_count(t) && trail_at(t, i)->ms >= from_ms; i++) {
        if (flaps_counts(trail_at(t, i))) {
            buf_add(out, trail_at(t, i), sizeof(struct trail_change));
        }
    }
    trail_unlock(t);
}

/* Leave those that count, by instance, the newest first. Returns how many. */
static size_t flaps_sort(struct buf *b)
{
    struct trail_change *c = (struct trail_change *)(void *)b->p;
    const size_t all = buf_ok(b) ? b->len / sizeof *c : 0;
    size_t n = 0;
    for (size_t i = 0; i < all; i++) {
        if (flaps_counts(&c[i])) {
            c[n++] = c[i];
        }
    }
    if (n > 1) {
        qsort(c, n, sizeof *c, flaps_order);
    }
    return n;
}

struct flap *flaps_of(struct trail *t,
                      struct reg *store,
                      struct reg_reader *rd,
                      int64_t ms,
                      uint32_t *n)
{
    struct buf changes = BUF_INIT;
    struct buf found = BUF_INIT;
    flaps_take(t, store, rd, ms - FLAPS_MS, &changes);
    const size_t count = flaps_sort(&changes);
    const struct trail_change *c = (const struct trail_change *)(const void *)changes.p;
    for (size_t i = 0, end; i < count; i = end) {
        for (end = i + 1;
             end < count && c[end].instance == c[i].instance && c[end].service == c[i].service;) {
            end++;
        }
        if (end - i >= FLAPS_MIN) {
            const struct flap f = {c[i].service, c[i].instance, (uint32_t)(end - i),
                                   c[i + FLAPS_MIN - 1].ms + FLAPS_MS};
            buf_add(&found, &f, sizeof f);
        }
    }
    buf_fini(&changes);
    *n = buf_ok(&found) ? (uint32_t)(found.len / sizeof(struct flap)) : 0;
    size_t bytes;
    return (struct flap *)(void *)buf_take(&found, &bytes);
}
