/* Writes nodes, instances and checks for the commands of the catalog. Only registry/ may use this
 * header, on the writer thread.
 *
 * Each writer stores or deletes one row with its secondary indexes, sets its ModifyIndex, and
 * announces the keys of keys.h. It returns false and does nothing if the new row equals the old
 * one, so an unchanged registration wakes no blocking query.
 *
 * The rows of a change are borrowed, and must not point into the tables. */
#ifndef REGISTRY_CATALOG_WRITE_WRITER_H_
#define REGISTRY_CATALOG_WRITE_WRITER_H_

#include "registry/catalog/write/keys.h"

bool catalog_write_node(struct reg *r, struct node_change change);
bool catalog_write_instance(struct reg *r, struct instance_change change);
/* Also maintains the time of the last status change. A registered check gets the name and tags of
 * its instance. */
bool catalog_write_check(struct reg *r, struct check_change change);

/* Copies the name and tags of the instance @id to its checks. It stops after REG_CHECKS_MAX checks,
 * or at the work limit of a transaction. */
void catalog_write_copies(struct reg *r, struct slice node, struct slice id);

#endif
