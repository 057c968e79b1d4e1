/* Creates and frees the state of nodes, instances and checks, and gives other subsystems access to
 * it. */
#include "registry/catalog/catalog_state.h"

#include <stdlib.h>

#include "registry/catalog/catalog_private.h"

struct catalog_state *catalog_state_new(void)
{
    return calloc(1, sizeof(struct catalog_state));
}

void catalog_state_free(struct catalog_state *s)
{
    if (s == NULL) {
        return;
    }
    buf_fini(&s->nodes.text);
    buf_fini(&s->warming);
    free(s);
}

struct name_set *catalog_changed_nodes(struct reg *r)
{
    return &r->catalog->nodes;
}

void catalog_on_new_tables(struct reg *r)
{
    atomic_store(&r->catalog->warms, true);
}
