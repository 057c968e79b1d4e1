/* Transactions that change nothing, for readers: no log, and no other write waits for them. They
 * are evaluated by what the state machine uses (apply_txn.h). Of its bounds only that of the
 * results holds. */
#ifndef REGISTRY_TXN_READ_H_
#define REGISTRY_TXN_READ_H_

#include "registry/core/reader.h"

enum { TXN_RESULTS_MAX = 16 * 1024 * 1024 /* bytes; more is an error */ };

/* Would @op change nothing, whatever there is? So does one of a verb that nobody knows. */
bool reg_txn_reads(const struct reg_txn_op *op);

/* Between reg_read_begin() and reg_read_end(): what @c finds, whose operations all only read.
 * @out->ok and the payload, which the caller frees, are as applying it would give. Under
 * reg_read_bound() it may be cut, as any read: then the result means nothing. */
void reg_txn_read(struct reg_reader *rd, const struct reg_txn *c, struct reg_result *out);

#endif
