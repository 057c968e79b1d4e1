/* Counts the status changes of each instance back to its registration, across moves. */
#include "api/console/health/flapping.h"

static struct flapping count_changes(const struct transitions *window, const struct transition *t)
{
    struct flapping f = {.service = t->service, .instance = t->subject};
    while (t != NULL) {
        if (t->kind == TRANSITION_STATUS && t->service == f.service &&
            ++f.changes == FLAPPING_CHANGES) {
            f.until_ms = t->ms + FLAPPING_WINDOW_MS;
        }
        t = t->kind == TRANSITION_REGISTERED ? transitions_moved_from(window, t)
                                             : transition_older(t);
    }
    return f;
}

void flapping_find(const struct transitions *window, struct buf *out)
{
    for (size_t i = 0; i < window->list.len; i++) {
        const struct transition *t = &window->list.items[i];
        if (t->id_len > 0 && transitions_newest(window, t->subject) == t) {
            const struct flapping f = count_changes(window, t);
            if (f.changes >= FLAPPING_CHANGES) {
                buf_add(out, &f, sizeof f);
            }
        }
    }
}
