/* Graves: rows that are deleted, and still lie in their tables. Header for registry/ only.
 *
 * All writes wait for the log entry that is being applied, so no command may delete 100,000 rows.
 * It marks the range of keys in which they lie, in one row, and from then on they are dead: readers
 * that go through live.h do not find them, nor do other commands. Later entries take them out, some
 * at a time (collector.h).
 *
 * Before a row is written into such a range range_tombstone_split() is called: what lay there goes
 * at once, and the range ends there and begins anew behind it. So a grave says nothing of a row but
 * where it lies, and holds within one command, too.
 *
 * Only T_KV, T_SERVICES, T_CHECKS, T_BY_INSTANCE and T_SESSION_BY_* (dead_session.h) have graves;
 * rows of the tables that index these are as dead as what they lead to. The checks of an instance
 * do not lie side by side in T_CHECKS, but in T_BY_INSTANCE: where their rows there are dead, so
 * are they. There are none as a rule: tx_lags() is what that costs. */
#ifndef REGISTRY_GC_RANGE_TOMBSTONE_H_
#define REGISTRY_GC_RANGE_TOMBSTONE_H_

#include "registry/state.h"

struct range_tombstone {
    enum table table;
    struct key from; /* the first key that is dead ... */
    struct key to;   /* ... and the first behind it that is not */
    uint64_t index;  /* of the command that deleted them */
    int64_t clock_ns;
};

/* Is it a row of T_RANGE_TOMBSTONES? */
bool range_tombstone_is_valid(struct slice key, struct slice value);

/* The first key behind all that begin with @prefix. */
void range_tombstone_end(struct key *to, struct slice prefix);

/* The grave in which @key of @t lies, if it does. Any transaction. */
bool range_tombstone_find(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out);
/* The first grave of @t that ends behind @key. */
bool range_tombstone_next(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out);
/* The first of all, in the order in which they are emptied. */
bool range_tombstone_first(struct tx *tx, struct range_tombstone *out);

/* What lives of @t below @prefix is dead from this command on. False: nothing did. */
bool range_tombstone_add(struct reg *r, enum table t, struct slice prefix);
/* @key of @t is about to be written. */
void range_tombstone_split(struct reg *r, enum table t, struct slice key);
/* It holds no row any more. */
void range_tombstone_remove(struct reg *r, const struct range_tombstone *g);

#endif
