/* The hash of a target selects its only possible entry. */
#include "healthcheck/lifecycle/failed_requests.h"

#include "base/hash.h"

#define RETENTION_NS ((uint64_t)60000000000)

void hc_failed_targets_set(struct hc_failed_targets *cache,
                           struct slice target,
                           struct hc_failed_requests requests)
{
    const uint64_t hash = hash64_mix(hash64(HASH64_INIT, target));
    const size_t i = hash % HC_FAILED_TARGETS_MAX;
    if (requests.last_ns != 0 || cache->entries[i].hash == hash) {
        cache->entries[i].hash = hash;
        cache->entries[i].requests = requests;
    }
}

struct hc_failed_requests hc_failed_targets_get(const struct hc_failed_targets *cache,
                                                struct slice target,
                                                uint64_t now_ns)
{
    const uint64_t hash = hash64_mix(hash64(HASH64_INIT, target));
    const size_t i = hash % HC_FAILED_TARGETS_MAX;
    const struct hc_failed_requests requests = cache->entries[i].requests;
    return cache->entries[i].hash == hash && now_ns < requests.last_ns + RETENTION_NS
               ? requests
               : (struct hc_failed_requests){0};
}
