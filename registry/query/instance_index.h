/* An array in memory with up to three numbers for each instance, of one service or of all services.
 * Only registry/ may use this header.
 *
 * An aggregate over many instances reads this array instead of their records. An update reads only
 * the records that changed (instance_log.h). The caller serializes access to an index. */
#ifndef REGISTRY_INSTANCE_INDEX_H_
#define REGISTRY_INSTANCE_INDEX_H_

#include "base/vector.h"
#include "registry/core/state.h"

struct instance_row {
    uint64_t values[3];
    struct instance_key *key;
};

/* An index of zeros is empty. */
struct instance_index {
    VECTOR(struct instance_row) rows; /* in the order of T_BY_NAME */
    uint64_t position;                /* in the log of recent writes; 0 if the rows are invalid */
};

struct instance_source {
    struct reg *store;
    struct tx *tx;
    uint64_t position;   /* @tx sees the writes of all entries before it */
    struct slice prefix; /* of one service in T_BY_NAME, or empty; the same for each update */
    size_t rows_max;
    /* Computes the values of an instance, from its record alone. */
    void (*summarize)(void *arg, const struct reg_service *instance, uint64_t values[3]);
    void *arg;
};

/* Updates @index to the state of the transaction. Returns false if the changes are no longer known,
 * or a limit is exceeded. The index is then invalid. */
bool instance_index_update(struct instance_index *index, const struct instance_source *source);
/* Fills @index from all records. Returns false, and leaves it empty and invalid, if there are more
 * than `rows_max` instances or memory is exhausted. */
bool instance_index_build(struct instance_index *index, const struct instance_source *source);
/* Frees the rows, and leaves an empty and invalid index. */
void instance_index_fini(struct instance_index *index);

/* Returns the number of the first row after @row that belongs to another service. */
size_t instance_index_next_service(const struct instance_index *index, size_t row);
/* Returns the encoded record of @row. @tx must be the transaction of the last update. */
struct slice instance_row_record(const struct instance_row *row, struct tx *tx);

#endif
