/* A record's hash selects its counter. If another record owns that counter, the choice is random,
 * and a chosen record takes the counter over. The busiest records thus own most counters. */
#include "registry/storage/mvcc_full_version.h"

#include "base/hash.h"

bool mvcc_full_version_is_due(struct mvcc_count *counts,
                              unsigned table,
                              struct slice key,
                              uint64_t number,
                              unsigned every)
{
    const uint64_t hash = hash64(table, key);
    const uint32_t owner = (uint32_t)(hash >> 32) | 1;
    struct mvcc_count *c = &counts[hash % MVCC_COUNTS];
    if (c->owner == owner) { /* Records that change together are due at different times. */
        c->changes = (c->changes + 1) % every;
        return c->changes == owner % every;
    }
    const bool due = hash64_mix(hash ^ number) % every == 0;
    if (due || c->owner == 0) {
        c->owner = owner;
    }
    return due;
}
