/* What writing and restoring a snapshot share. Header for registry/ only. */
#ifndef REGISTRY_SNAPSHOT_PARTS_H_
#define REGISTRY_SNAPSHOT_PARTS_H_

#include "registry/snapshot/snapshot.h"
#include "registry/storage/tables.h"

/* Is @t part of a snapshot? */
bool table_is_data(enum table t);
/* Call @each for every row of every data table, in the order of the header; @pos counts the tables
 * from 1; until it says no. Rows are as they will be when all that lags has been swept. */
struct state;
void snapshot_each_row(struct tx *tx,
                       const struct state *s,
                       bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value),
                       void *arg);
/* The table of an archive that has this name; false: there is none. */
bool table_of_name(const char *name, enum table *t);

#endif
