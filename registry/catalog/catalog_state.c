/* Creates and frees the state of nodes, instances and checks, and completes the work of each log
 * entry. */
#include "registry/catalog/catalog_state.h"

#include <stdlib.h>

#include "registry/catalog/agent_marks.h"
#include "registry/catalog/catalog_private.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/rejoin.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/write/announce.h"

struct catalog_state *catalog_state_new(void)
{
    return calloc(1, sizeof(struct catalog_state));
}

void catalog_state_free(struct catalog_state *s)
{
    if (s == NULL) {
        return;
    }
    buf_fini(&s->warming);
    free(s);
}

void catalog_settle(struct reg *r)
{
    announce_changed_nodes(r);
    departed_expire(r);
    agent_marks_expire(r);
    rejoin_expire(r);
    saved_checks_expire(r);
}

void catalog_on_new_tables(struct reg *r)
{
    atomic_store(&r->catalog->warms, true);
}
