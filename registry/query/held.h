/* The keys that sessions hold: locks.
 *
 * Between reg_read_begin() and reg_read_end(). Now it is read from a table; in the past, for which
 * that is not kept, from all keys that there were. */
#ifndef REGISTRY_HELD_H_
#define REGISTRY_HELD_H_

#include "registry/query/query.h"

/* The keys that are locked, in no order that means anything; end it with reg_iter_end(). */
void reg_held(struct reg_reader *rd, struct reg_iter *it);
bool reg_held_next(struct reg_iter *it, struct reg_kv *out);

#endif
