/* A sum over all rows of each table, kept with each transaction: it tells whether a state is whole.
 *
 * Each row counts with 128 bits of hash of its table, key and value; rows may come in any order,
 * and one that goes is subtracted. LMDB 0.9 has no checksums of its pages. Nobody is kept out by
 * it: who can write the rows can write the sums. Pure; header for registry/ only. */
#ifndef REGISTRY_SUMS_H_
#define REGISTRY_SUMS_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "registry/storage/tables.h"

struct sums {
    struct sum {
        uint64_t a;
        uint64_t b;
    } of[TABLE_COUNT];
};

void sums_add(struct sums *s, enum table t, struct slice key, struct slice value);
void sums_take(struct sums *s, enum table t, struct slice key, struct slice value);
bool sums_equal(const struct sums *a, const struct sums *b);

/* As a row: SUMS_SIZE bytes at most. */
enum { SUMS_SIZE = 4 + TABLE_COUNT * 16 };
size_t sums_encode(char out[SUMS_SIZE], const struct sums *s);
/* A version with fewer tables has written fewer. E_CORRUPT. */
int sums_decode(struct slice in, struct sums *s);

#endif
