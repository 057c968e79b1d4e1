/* Range tombstones mark rows that are deleted but still stored. Only registry/ may use this header.
 *
 * All writes wait for the log entry that is being applied, so a command must not remove 100,000
 * rows. It stores one tombstone for their range of keys instead. The rows are then *dead*: readers
 * and later commands do not find them (live.h), and later entries remove them (registry/gc/).
 *
 * A tombstone describes a row only by its position, so it also applies within the command that
 * created it. Call range_tombstone_split() before writing a row that a tombstone may cover.
 *
 * Only T_KV, T_SERVICES, T_CHECKS, T_BY_INSTANCE and T_SESSION_BY_* (dead_session.h) have
 * tombstones. A row of a secondary index is dead if its record is dead. An instance's checks are
 * adjacent only in T_BY_INSTANCE, so a check is also dead if its row in that index is dead.
 *
 * Normally no tombstone exists, and callers test tx_lags() first. */
#ifndef REGISTRY_GC_RANGE_TOMBSTONE_H_
#define REGISTRY_GC_RANGE_TOMBSTONE_H_

#include "registry/core/state.h"

struct range_tombstone {
    enum table table;
    struct key from;  /* inclusive */
    struct key to;    /* exclusive */
    uint64_t index;   /* of the command that deleted the rows */
    int64_t clock_ns; /* the log clock at that command */
};

/* Return whether @key and @value are a well-formed row of T_RANGE_TOMBSTONES. */
bool range_tombstone_is_valid(struct slice key, struct slice value);
/* Decode such a row. A malformed row stops the process. */
void range_tombstone_decode(struct slice key, struct slice value, struct range_tombstone *out);
/* Set @to to the smallest key that sorts after all keys that start with @prefix. */
void range_tombstone_end(struct key *to, struct slice prefix);

/* Find the tombstone that covers @key of @t. The three lookups work in any transaction. */
bool range_tombstone_find(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out);
/* Find the first tombstone of @t that ends after @key. */
bool range_tombstone_next(struct tx *tx,
                          enum table t,
                          struct slice key,
                          struct range_tombstone *out);
/* Find the tombstone that garbage collection processes next. */
bool range_tombstone_first(struct tx *tx, struct range_tombstone *out);

/* Mark the live rows of @t that start with @prefix as deleted by the current command. Return false
 * if there are none. */
bool range_tombstone_add(struct reg *r, enum table t, struct slice prefix);
/* Exclude @key of @t from its tombstone, if it has one, and collect the dead row at that key. */
void range_tombstone_split(struct reg *r, enum table t, struct slice key);
/* Delete the stored tombstone @range. */
void range_tombstone_remove(struct reg *r, const struct range_tombstone *range);

#endif
