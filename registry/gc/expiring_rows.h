/* Sets of replicated rows in T_META with a limited number and age. For registry/ only.
 *
 * A row expires by the log clock, counted from its last write. A full set evicts its oldest row.
 * Snapshots do not contain the rows, and a restore keeps them. */
#ifndef REGISTRY_GC_EXPIRING_ROWS_H_
#define REGISTRY_GC_EXPIRING_ROWS_H_

#include "registry/core/state.h"

struct expiring_set {
    const char *name;
    uint64_t rows_max;
    int64_t retention_ns;
};

struct expiring_row {
    uint64_t sequence; /* orders the writes of a set */
    int64_t expires_ns;
    struct slice value; /* valid until the next write */
};

/* Builds the key of a row in @key. With an empty @id, it is the prefix of all rows of @group. */
struct slice expiring_key(struct key *key,
                          const struct expiring_set *set,
                          struct slice group,
                          struct slice id);
struct expiring_row expiring_decode(struct slice stored);
/* Returns false and zeroes @out if there is no such row. Any thread, in its own transaction. */
bool expiring_find(struct tx *tx, struct slice key, struct expiring_row *out);

/* The following functions run on the writer thread. No argument may point into the store. */

void expiring_put(struct reg *r,
                  const struct expiring_set *set,
                  struct slice key,
                  struct slice value);
/* Deletes the row if it exists. */
void expiring_delete(struct reg *r, const struct expiring_set *set, struct slice key);
/* Returns true if the oldest row has expired, or if the set has more than @rows_kept rows. It then
 * sets the @key and the @value of that row, which is valid until the next write. */
bool expiring_next_due(struct reg *r,
                       const struct expiring_set *set,
                       uint64_t rows_kept,
                       struct key *key,
                       struct slice *value);
/* Deletes up to @max expired rows. */
void expiring_collect(struct reg *r, const struct expiring_set *set, unsigned max);

#endif
