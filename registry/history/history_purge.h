/* Purged versions of keys.
 *
 * A purge keeps each version of a key in history, with its flags, indexes, time and author, but
 * removes the value and marks the version. The marker is a lock index that no key can reach. It is
 * part of the stored record, so historical reads, the change log and snapshots all carry it, and
 * releases that do not know the marker can still decode the record. */
#ifndef REGISTRY_HISTORY_HISTORY_PURGE_H_
#define REGISTRY_HISTORY_HISTORY_PURGE_H_

#include "registry/model.h"

#define REG_PURGED_LOCK_INDEX UINT64_MAX

/* Return whether @kv is a version whose value was purged, as opposed to an empty value. */
static inline bool reg_kv_is_purged(const struct reg_kv *kv)
{
    return kv->lock_index == REG_PURGED_LOCK_INDEX && kv->value.len == 0;
}

#endif
