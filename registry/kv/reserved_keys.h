/* The keys that Rollcall itself writes. Clients can read them. */
#ifndef REGISTRY_KV_RESERVED_KEYS_H_
#define REGISTRY_KV_RESERVED_KEYS_H_

#include "registry/routes/route.h"
#include "registry/routes/route_fallback.h"

#define KUBE_KEY_PREFIX "rollcall/kubernetes/"
#define SNAPSHOT_AGENT_PREFIX "rollcall/snapshot-agents/"

/* Returns true if only the leader may write @key. */
static inline bool kv_is_reserved(struct slice key)
{
    return slice_starts(key, SLICE_LIT(ROUTE_FALLBACK_PREFIX));
}

/* Returns true if @key describes this cluster, so that a migration neither moves it to Consul nor
 * expects it there. */
static inline bool kv_is_local_report(struct slice key)
{
    return slice_starts(key, SLICE_LIT(GATEWAY_PREFIX)) ||
           slice_starts(key, SLICE_LIT(SNAPSHOT_AGENT_PREFIX));
}

/* Returns true if @key holds a status that Rollcall keeps up to date. */
static inline bool kv_is_report(struct slice key)
{
    return kv_is_reserved(key) || kv_is_local_report(key) ||
           slice_starts(key, SLICE_LIT(KUBE_KEY_PREFIX));
}

static inline bool kv_sets_value(const struct reg_kv_op *op)
{
    return op->verb == REG_KV_SET || op->verb == REG_KV_CAS || op->verb == REG_KV_LOCK ||
           op->verb == REG_KV_UNLOCK;
}

/* Returns true if @op stores a value in a reserved key. */
static inline bool kv_sets_reserved(const struct reg_kv_op *op)
{
    return kv_sets_value(op) && kv_is_reserved(op->key);
}

#endif
