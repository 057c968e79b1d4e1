/* What the past has to know of rows (mvcc.h). Header for registry/ only. Pure. */
#ifndef REGISTRY_HISTORY_MVCC_ROWS_H_
#define REGISTRY_HISTORY_MVCC_ROWS_H_

#include "registry/storage/tables.h"

enum mvcc_way {
    MVCC_NOT,    /* how the table was is not kept */
    MVCC_RECORD, /* its rows say when they were made and changed, so one change leads to the next */
    MVCC_INDEX,  /* its rows follow from such records: only what went is kept */
    MVCC_NAMES,  /* it counts whether there is a row, not what it says */
    MVCC_LINK,   /* its rows lead to records, and count only while these are there */
    MVCC_PLAIN   /* any other */
};
enum mvcc_way mvcc_way(enum table t);
/* Is it kept how the row @key was? Of T_META only who warms up (warmup.h). */
bool mvcc_is_versioned(enum table t, struct slice key);

/* Of a row of a table of records: the changes that made it, and that made it what it is. */
struct mvcc_stamps {
    uint64_t created, modified;
};
struct mvcc_stamps mvcc_stamps(enum table t, struct slice value);

/* The row @key of an index table, or of one of links, leads to a row of this one. */
enum table mvcc_records_of(enum table index, struct slice key);
/* Does @record have a row @key in the table @index? */
bool mvcc_index_has(enum table index, struct slice key, struct slice record);

#endif
