/* The notifications and the order of writes of earlier feature versions. Only registry/ may use
 * this header, on the writer thread.
 *
 * A server must apply an entry exactly as the release of the entry's feature version does, or its
 * state hash differs. */
#ifndef REGISTRY_CATALOG_WRITE_LEGACY_H_
#define REGISTRY_CATALOG_WRITE_LEGACY_H_

#include "registry/catalog/write/keys.h"

/* Removes or weakens the keys that the feature version of the current entry does not have. */
void legacy_adapt_keys(const struct reg *r, struct watch_keys *keys);

/* Returns true if a registration leaves the previous name and tags in the instance's checks. */
bool legacy_keeps_outdated_copies(const struct reg *r);
/* Returns true if the move of a check invalidates its sessions, instead of moving them. */
bool legacy_move_invalidates_sessions(const struct reg *r);
/* Returns true if a deleted node's sessions are invalidated after its instances and checks. */
bool legacy_invalidates_node_sessions_last(const struct reg *r);

#endif
