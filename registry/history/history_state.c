/* Creates and frees the state of the retention of history, and gives other subsystems access to it.
 */
#include "registry/history/history_state.h"

#include <stdlib.h>

#include "registry/history/history_private.h"

struct history_state *history_state_new(const struct reg_options *options)
{
    struct history_state *s = calloc(1, sizeof *s);
    if (s == NULL) {
        return NULL;
    }
    s->size_max = options->history_bytes;
    s->retention_ms = options->history_ms;
    return s;
}

void history_state_free(struct history_state *s)
{
    free(s);
}

uint64_t history_size_max(const struct reg *r)
{
    return r->history->size_max;
}

bool history_has_garbage(const struct reg *r)
{
    return r->history->has_garbage;
}

void history_on_new_tables(struct reg *r)
{
    r->history->has_garbage = r->history->size_max == 0;
}
