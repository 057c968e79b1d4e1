/* Applies watch keys to the indexes of blocking queries, and notifies their watchers. Only
 * registry/ may use this header, on the writer thread. The tables must already show the change. */
#ifndef REGISTRY_CATALOG_WRITE_ANNOUNCE_H_
#define REGISTRY_CATALOG_WRITE_ANNOUNCE_H_

#include "registry/catalog/write/keys.h"

/* Announces the @n keys at @keys in their order. Their names must not point into the tables. */
void announce_keys(struct reg *r, const struct watch_key *keys, unsigned n);

/* Announces @status after a bulk change has added or removed checks with it. */
void announce_status(struct reg *r, struct slice status);

/* Announces the services of the nodes in r->changed_nodes. A node can have 100,000 services, so
 * this runs once, at the end of an entry. */
void announce_changed_nodes(struct reg *r);

#endif
