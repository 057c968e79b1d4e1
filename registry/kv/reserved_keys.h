/* The keys that only the leader writes. Clients can read them. */
#ifndef REGISTRY_KV_RESERVED_KEYS_H_
#define REGISTRY_KV_RESERVED_KEYS_H_

#include "registry/routes/route_fallback.h"

static inline bool kv_is_reserved(struct slice key)
{
    return slice_starts(key, SLICE_LIT(ROUTE_FALLBACK_PREFIX));
}

/* Returns true if @op stores a value in a reserved key. */
static inline bool kv_sets_reserved(const struct reg_kv_op *op)
{
    return (op->verb == REG_KV_SET || op->verb == REG_KV_CAS || op->verb == REG_KV_LOCK ||
            op->verb == REG_KV_UNLOCK) &&
           kv_is_reserved(op->key);
}

#endif
