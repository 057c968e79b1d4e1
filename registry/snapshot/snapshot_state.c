/* Creates and frees the state of restores, and gives other subsystems access to it. */
#include "registry/snapshot/snapshot_state.h"

#include <stdlib.h>

#include "registry/snapshot/snapshot_private.h"

struct snapshot_state *snapshot_state_new(void)
{
    return calloc(1, sizeof(struct snapshot_state));
}

void snapshot_state_free(struct snapshot_state *s)
{
    if (s == NULL) {
        return;
    }
    buf_fini(&s->plan);
    free(s);
}

bool snapshot_has_garbage(const struct reg *r)
{
    return r->snapshot->untidy;
}

void snapshot_on_new_tables(struct reg *r)
{
    r->snapshot->untidy = true;
}
