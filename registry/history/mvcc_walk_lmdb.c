/* Going through the journal, change by change. Its rows hold some changes each, so those of one row
 * are listed first. */
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"
#include "registry/history/mvcc_lmdb.h"

struct mvcc_walk {
    struct tx *tx;
    bool down;
    uint64_t number;           /* no change behind it, or up to it, is wanted */
    uint64_t first;            /* of the row */
    struct mvcc_event *events; /* of the row, in the order of the log */
    size_t n, cap;
    size_t at; /* how many were told */
    bool begun, over;
};

struct mvcc_walk *mvcc_walk_new(struct tx *tx, uint64_t number, bool down)
{
    struct mvcc_walk *w = calloc(1, sizeof *w);
    if (w == NULL) {
        log_fatal("registry", "Out of memory for a history scan");
    }
    w->tx = tx;
    w->number = number;
    w->down = down;
    return w;
}

void mvcc_walk_free(struct mvcc_walk *w)
{
    free(w->events);
    free(w);
}

static void walk_add(struct mvcc_walk *w, const struct mvcc_event *e)
{
    if (w->n == w->cap) {
        w->cap = w->cap == 0 ? 64 : w->cap * 2;
        struct mvcc_event *events = realloc(w->events, w->cap * sizeof *events);
        if (events == NULL) {
            log_fatal("registry", "Out of memory for history changes: changes=%zu", w->cap);
        }
        w->events = events;
    }
    w->events[w->n++] = *e;
}

static void walk_list(struct mvcc_walk *w, const struct mvcc_moment *row, struct rd *items)
{
    struct mvcc_item item;
    struct mvcc_event e = {.ms = row->ms};
    w->n = w->at = 0;
    w->first = row->first;
    while (mvcc_items_next(items, &item)) {
        const uint64_t number = row->first + item.later;
        e.by = number == e.number ? e.by : slice_of(NULL, 0);
        e.number = number;
        if ((unsigned)item.table == MVCC_AUTHOR) {
            e.by = item.key;
        } else if (w->down ? number <= w->number : number > w->number) {
            e.table = item.table;
            e.key = item.key;
            walk_add(w, &e);
        }
    }
}

/* The row behind the last one. */
static bool walk_up(struct mvcc_walk *w, struct mvcc_moment *row, struct rd *items)
{
    if (!w->begun && mvcc_items(w->tx, w->number + 1, row, items)) {
        return true;
    }
    return mvcc_items_from(w->tx, w->begun ? w->first + 1 : 0, row, items);
}

static bool walk_row(struct mvcc_walk *w)
{
    struct mvcc_moment row;
    struct rd items;
    const uint64_t from = w->begun ? w->first - 1 : w->number;
    if (w->down ? !mvcc_items(w->tx, from, &row, &items) : !walk_up(w, &row, &items)) {
        return false;
    }
    w->begun = true;
    walk_list(w, &row, &items);
    return true;
}

bool mvcc_walk_next(struct mvcc_walk *w, struct mvcc_event *out)
{
    while (!w->over && w->at == w->n) {
        w->over = !walk_row(w);
    }
    if (w->over) {
        return false;
    }
    *out = w->events[w->down ? w->n - 1 - w->at : w->at];
    w->at++;
    return true;
}

struct slice mvcc_author(struct tx *tx, uint64_t number)
{
    struct rd items;
    struct mvcc_item item;
    struct mvcc_moment m = {.first = number + 1};
    while (mvcc_items(tx, m.first - 1, &m, &items) && m.last >= number) {
        while (mvcc_items_next(&items, &item)) {
            if (m.first + item.later == number && (unsigned)item.table == MVCC_AUTHOR) {
                return item.key;
            }
        }
    }
    return slice_of(NULL, 0);
}
