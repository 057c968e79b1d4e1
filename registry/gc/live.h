/* Reads tables like tables.h, but omits dead rows (range_tombstone.h). Only registry/ may use this
 * header.
 *
 * Use these functions for every read of T_KV, T_SERVICES, T_CHECKS, T_SESSIONS, T_SESSION_BY_NODE,
 * T_BY_*, T_ADDRESSES, T_MIRRORS and T_QUERIES. They work in any transaction. While no row is dead,
 * they add one test to each read. */
#ifndef REGISTRY_GC_LIVE_H_
#define REGISTRY_GC_LIVE_H_

#include "registry/storage/tables.h"

/* Look up @key of @t. Return false if the row is missing or dead. */
bool live_get(struct tx *tx, enum table t, struct slice key, struct slice *value);

/* A cursor over the live rows of a table. The writer must not change the table while it is open. */
struct live {
    struct tx *tx;
    enum table table;
    struct slice within; /* the prefix of the keys; borrowed, and empty for all rows */
    void *cursor;
    /* Called for each dead row that must be skipped individually. Returning false ends the
     * iteration. May be NULL. */
    bool (*on_skip)(void *arg);
    void *arg;
};
/* Open a cursor, which live_end() closes. */
struct live live_begin(struct tx *tx, enum table t, struct slice within);
void live_end(struct live *l);
/* Move to the first row at or after @key, or to the next row. Return false at the end. */
bool live_seek(const struct live *l, struct slice key, struct slice *found, struct slice *value);
bool live_next(const struct live *l, struct slice *found, struct slice *value);

/* Return whether a live row of @t starts with @prefix. */
bool live_any(struct tx *tx, enum table t, struct slice prefix);
/* Count the live rows of @t that start with @prefix, up to @max. */
unsigned live_count(struct tx *tx, enum table t, struct slice prefix, unsigned max);
/* Count the live rows of T_KV, T_SERVICES or T_CHECKS. The cost grows with the dead rows. */
uint64_t live_total(struct tx *tx, enum table t);

#endif
