/* The command that writes keys, and their tombstones. Only registry/ may use this header, on the
 * writer thread. No argument may point into a table. */
#ifndef REGISTRY_KV_APPLY_KV_H_
#define REGISTRY_KV_APPLY_KV_H_

#include "registry/gc/range_tombstone.h"

void apply_kv(struct reg *r, const struct reg_kv_op *c, struct reg_result *out);
/* Releases or deletes @key, because the session @id that holds it was invalidated. */
void kv_invalidate(struct reg *r, struct slice key, struct slice id, bool delete_it);
/* Deletes @key, and leaves a tombstone with the index and time of an earlier command. */
void kv_take_out(struct reg *r, struct slice key, uint64_t index, int64_t clock_ns);
/* Collects the key @record, which @range has deleted. */
void kv_collect_key(struct reg *r, const struct range_tombstone *range, struct slice record);
/* Deletes a limited number of expired lock delays, and of tombstones older than 15 minutes. */
void kv_expire(struct reg *r);

/* These pure functions encode a value of T_TOMBS, and a key and value of T_TOMB_ORDER. @seq orders
 * the tombstones of one command. */
enum { TOMB_ORDER_SIZE = 12 };
void kv_tomb_encode(struct buf *b, uint64_t index, struct slice key);
struct slice kv_tomb_order_key(char p[TOMB_ORDER_SIZE], uint64_t index, uint32_t seq);
void kv_tomb_order_encode(struct buf *b, int64_t clock_ns, struct slice stored);

#endif
