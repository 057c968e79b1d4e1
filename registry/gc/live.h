/* Reading the rows that live: as the functions of tables.h, without what lies in a grave
 * (range_tombstone.h). Header for registry/ only.
 *
 * Every look at the tables that have graves, or index one that has, goes through these: T_KV,
 * T_SERVICES, T_CHECKS, T_SESSIONS, T_SESSION_BY_NODE, T_BY_*, T_ADDRESSES, T_MIRRORS and
 * T_QUERIES, whose rows die with their session. Where
 * nothing is dead they cost a test. Any transaction. */
#ifndef REGISTRY_GC_LIVE_H_
#define REGISTRY_GC_LIVE_H_

#include "registry/storage/tables.h"

bool live_get(struct tx *tx, enum table t, struct slice key, struct slice *value);

/* A walk through the rows of @table whose keys begin with @within, which is borrowed. As with any
 * cursor, the writer may not write to the table meanwhile. */
struct live {
    struct tx *tx;
    enum table table;
    struct slice within; /* empty: all */
    void *cursor;
    /* Asked for each row that is passed over by itself: false ends the walk. May be NULL. */
    bool (*goes_on)(void *arg);
    void *arg;
};
struct live live_begin(struct tx *tx, enum table t, struct slice within);
void live_end(struct live *l);
/* The first at or behind @key; then one after another. False at the end. */
bool live_seek(const struct live *l, struct slice key, struct slice *found, struct slice *value);
bool live_next(const struct live *l, struct slice *found, struct slice *value);

bool live_any(struct tx *tx, enum table t, struct slice prefix);
/* How many rows of @t begin with @prefix? At most @max are counted. */
unsigned live_count(struct tx *tx, enum table t, struct slice prefix, unsigned max);
/* All rows of T_KV, T_SERVICES or T_CHECKS. The dead are counted one by one. */
uint64_t live_total(struct tx *tx, enum table t);

#endif
