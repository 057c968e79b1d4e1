/* The hash of a target selects its only possible entry. */
#include "healthcheck/lifecycle/drops.h"

#include "base/hash.h"

#define RETENTION_NS ((uint64_t)60000000000)

void hc_drops_save(struct hc_drops *drops, struct slice target, uint8_t n_drops, uint64_t now_ns)
{
    const uint64_t hash = hash64_mix(hash64(HASH64_INIT, target));
    drops->entries[hash % HC_DROPS_TARGETS] = (struct hc_drops_entry){
        .hash = hash, .expires_ns = now_ns + RETENTION_NS, .n_drops = n_drops};
}

uint8_t hc_drops_take(struct hc_drops *drops, struct slice target, uint64_t now_ns)
{
    const uint64_t hash = hash64_mix(hash64(HASH64_INIT, target));
    struct hc_drops_entry *entry = &drops->entries[hash % HC_DROPS_TARGETS];
    if (entry->hash != hash || now_ns >= entry->expires_ns) {
        return 0;
    }
    entry->expires_ns = 0;
    return entry->n_drops;
}
