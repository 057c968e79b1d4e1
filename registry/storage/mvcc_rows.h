/* How each table is versioned (mvcc.h). Header for registry/ only. The functions are pure. */
#ifndef REGISTRY_STORAGE_MVCC_ROWS_H_
#define REGISTRY_STORAGE_MVCC_ROWS_H_

#include "registry/storage/tables.h"

enum mvcc_strategy {
    MVCC_NONE,   /* the table is not versioned */
    MVCC_RECORD, /* rows have stamps, so their versions form a chain */
    MVCC_INDEX,  /* rows are derived from records, so only deletions are stored */
    MVCC_NAMES,  /* only the existence of a row is versioned */
    MVCC_LINK,   /* rows point to records, and exist only while those do */
    MVCC_PLAIN   /* every version is stored in full */
};
enum mvcc_strategy mvcc_strategy(enum table t);
/* Return whether the row @key is versioned. In T_META, only the rows of warmup.h and of
 * route_admission.h are. */
bool mvcc_is_versioned(enum table t, struct slice key);

/* The changes that created a record and that last modified it. */
struct mvcc_stamps {
    uint64_t created, modified;
};
struct mvcc_stamps mvcc_stamps(enum table t, struct slice value);

/* Return the table that the row @key of an index or link table points to. */
enum table mvcc_records_of(enum table index, struct slice key);
/* Return whether @record produces the row @key in the table @index. */
bool mvcc_index_has(enum table index, struct slice key, struct slice record);

#endif
