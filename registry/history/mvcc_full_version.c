/* A record has the place that its hash gives it, if nobody else has that. For those without one it
 * is drawn by lot, and whoever wins takes the place over, so the busiest have most of them. */
#include "registry/history/mvcc_full_version.h"

#include "base/hash.h"

bool mvcc_full_version_is_due(struct mvcc_count *counts,
                              unsigned table,
                              struct slice key,
                              uint64_t number,
                              unsigned every)
{
    const uint64_t hash = hash64(table, key);
    const uint32_t whose = (uint32_t)(hash >> 32) | 1;
    struct mvcc_count *c = &counts[hash % MVCC_COUNTS];
    if (c->whose == whose) { /* records that change together are not all due together */
        c->changes = (c->changes + 1) % every;
        return c->changes == whose % every;
    }
    const bool due = hash64_mix(hash ^ number) % every == 0;
    if (due || c->whose == 0) {
        c->whose = whose;
    }
    return due;
}
