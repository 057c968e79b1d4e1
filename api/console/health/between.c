/* A check that has changed between the two was before as the first change says, and then as the
 * last one does. */
#include "api/console/health/between.h"

#include <stdlib.h>

/* By check, oldest first; instances that came and went stand before all. */
static int between_order(const void *a, const void *b)
{
    const struct trail_change *x = a;
    const struct trail_change *y = b;
    return x->check != y->check ? (x->check > y->check) - (x->check < y->check)
                                : (x->index > y->index) - (x->index < y->index);
}

static int turn_order(const void *a, const void *b)
{
    const struct turn *x = a;
    const struct turn *y = b;
    return (x->of > y->of) - (x->of < y->of);
}

/* @back: the moment that is asked for is before the changes @c, else behind them. */
static void take_turns(struct buf *turns, bool back, const struct trail_change *c, size_t n)
{
    size_t i = 0;
    for (; i < n && c[i].check == 0; i++) {
        const struct turn t = {.of = c[i].service, .moved = true};
        buf_add(turns, &t, sizeof t);
    }
    for (size_t end; i < n; i = end) {
        for (end = i + 1; end < n && c[end].check == c[i].check;) {
            end++;
        }
        const struct turn t = {.of = c[i].instance != 0 ? c[i].instance : c[i].node,
                               .worst = back ? c[i].from : c[end - 1].to};
        buf_add(turns, &t, sizeof t);
    }
}

/* Each once, with the worst. Returns how many are left. */
static size_t merge_turns(struct turn *t, size_t n)
{
    size_t kept = 0;
    if (n > 1) {
        qsort(t, n, sizeof *t, turn_order);
    }
    for (size_t i = 0; i < n; i++) {
        if (kept == 0 || t[kept - 1].of != t[i].of) {
            t[kept++] = t[i];
            continue;
        }
        t[kept - 1].worst = t[i].worst > t[kept - 1].worst ? t[i].worst : t[kept - 1].worst;
        t[kept - 1].moved = t[kept - 1].moved || t[i].moved;
    }
    return kept;
}

/* Append the changes behind @low, up to @high. False: the trail does not have them all. */
static bool between_changes(struct trail *t,
                            struct reg *store,
                            uint64_t low,
                            uint64_t high,
                            struct buf *out)
{
    if (!trail_is_near(t, store, low) || !trail_lock_behind(t, store, low)) {
        return false;
    }
    const bool whole = trail_begin_index(t) <= low;
    const size_t end = whole ? trail_find(t, low) : 0;
    for (size_t i = trail_find(t, high); i < end; i++) {
        buf_add(out, trail_at(t, i), sizeof(struct trail_change));
    }
    trail_unlock(t);
    return whole && buf_ok(out);
}

/* Most of what is looked for is not there: that shall cost no search. */
static bool mark_turns(struct between *b)
{
    b->n_marks = 1024;
    while (b->n_marks < 16 * b->n) {
        b->n_marks *= 2;
    }
    b->marks = calloc(b->n_marks / 64, sizeof *b->marks);
    for (size_t i = 0; b->marks != NULL && i < b->n; i++) {
        const uint64_t bit = b->at[i].of & (b->n_marks - 1);
        b->marks[bit / 64] |= UINT64_C(1) << bit % 64;
    }
    return b->marks != NULL;
}

bool between_of(struct trail *t,
                struct reg *store,
                uint64_t known,
                uint64_t then,
                struct between *out)
{
    const bool back = then < known;
    struct buf changes = BUF_INIT;
    struct buf turns = BUF_INIT;
    *out = (struct between){.at = NULL};
    const bool whole =
        between_changes(t, store, back ? then : known, back ? known : then, &changes);
    if (whole) {
        struct trail_change *c = (struct trail_change *)(void *)changes.p;
        const size_t n = changes.len / sizeof *c;
        if (n > 1) {
            qsort(c, n, sizeof *c, between_order);
        }
        take_turns(&turns, back, c, n);
    }
    buf_fini(&changes);
    if (!whole || !buf_ok(&turns)) {
        buf_fini(&turns);
        return false;
    }
    struct turn *at = (struct turn *)(void *)turns.p;
    *out = (struct between){.at = at, .n = merge_turns(at, turns.len / sizeof *at)};
    if (!mark_turns(out)) {
        between_free(out);
        *out = (struct between){.at = NULL};
        return false;
    }
    return true;
}

void between_free(struct between *b)
{
    free(b->at);
    free(b->marks);
}

const struct turn *between_find(const struct between *b, uint64_t of)
{
    const struct turn key = {.of = of};
    const uint64_t bit = of & (b->n_marks - 1);
    const bool may_be = b->n > 0 && (b->marks[bit / 64] >> bit % 64 & 1) != 0;
    return may_be ? bsearch(&key, b->at, b->n, sizeof key, turn_order) : NULL;
}
