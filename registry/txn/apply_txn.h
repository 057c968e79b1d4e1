/* For registry/ only: the halves of a transaction, keys and catalog.
 * Both serve readers as well, so that an operation finds the same wherever it is evaluated. */
#ifndef REGISTRY_APPLY_TXN_H_
#define REGISTRY_APPLY_TXN_H_

#include "registry/core/state.h"
#include "registry/txn/txn_read.h"

/* Applies the command, for machine/. */
void apply_txn(struct reg *r, const struct reg_txn *c, struct reg_result *out);

struct txn {
    struct reg *r; /* NULL: a reader's, whose operations change nothing */
    struct tx *tx;
    struct buf *scratch;            /* for encoding records */
    const uint32_t *steps;          /* taken so far, at most STEPS_MAX */
    bool (*goes_on)(struct txn *t); /* before each row of a range: as txn_goes_on() */
    struct buf results;             /* as struct reg_result says; its @max is set */
    struct buf errors;
};

/* Run all operations, for their results and errors. */
void txn_run(struct txn *t, const struct reg_txn *c);
/* That was all: give @out what it shows, and free the rest. */
void txn_end(struct txn *t, struct reg_result *out);

/* Run @op, which is not on keys: append what it shows to the results, or set the status and
 * Consul's text in @out. What a failed one has written, the caller undoes. */
void txn_catalog(struct txn *t, const struct reg_txn_op *op, struct reg_result *out);

#endif
