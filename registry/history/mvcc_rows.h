/* What the past has to know of rows (mvcc.h). Header for registry/ only. Pure. */
#ifndef REGISTRY_PAST_ROWS_H_
#define REGISTRY_PAST_ROWS_H_

#include "registry/storage/tables.h"

enum past_way {
    PAST_NOT,    /* how the table was is not kept */
    PAST_RECORD, /* its rows say when they were made and changed, so one change leads to the next */
    PAST_INDEX,  /* its rows follow from such records: only what went is kept */
    PAST_NAMES,  /* it counts whether there is a row, not what it says */
    PAST_LINK,   /* its rows lead to records, and count only while these are there */
    PAST_PLAIN   /* any other */
};
enum past_way past_way(enum table t);
/* Is it kept how the row @key was? Of T_META only who warms up (warmup.h). */
bool past_keeps(enum table t, struct slice key);

/* Of a row of a table of records: the changes that made it, and that made it what it is. */
struct past_stamps {
    uint64_t created, modified;
};
struct past_stamps past_stamps(enum table t, struct slice value);

/* The row @key of an index table, or of one of links, leads to a row of this one. */
enum table past_records_of(enum table index, struct slice key);
/* Does @record have a row @key in the table @index? */
bool past_index_has(enum table index, struct slice key, struct slice record);

#endif
