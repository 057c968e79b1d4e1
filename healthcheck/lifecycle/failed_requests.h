/* The failed requests of a target since its last success, and a cache of them by target. Pure.
 *
 * A crashed service can return with a new check: its supervisor has deregistered it, or it has a
 * new ID. If each new check began with an early probe, a request that crashes the service would be
 * repeated at the speed of its restarts. In the cache, one target can replace another. */
#ifndef HEALTHCHECK_LIFECYCLE_FAILED_REQUESTS_H_
#define HEALTHCHECK_LIFECYCLE_FAILED_REQUESTS_H_

#include <stdint.h>

#include "base/slice.h"

enum { HC_FAILED_TARGETS_MAX = 512 };

struct hc_failed_requests {
    uint64_t last_ns; /* when the last one ended, or 0 */
    uint8_t n_drops;  /* closes without a response */
    uint8_t n_errors; /* error responses */
};

/* A zeroed cache is empty. */
struct hc_failed_targets {
    struct {
        uint64_t hash; /* of the target */
        struct hc_failed_requests requests;
    } entries[HC_FAILED_TARGETS_MAX];
};

/* Records the @requests of @target. Zeroed ones remove its entry. */
void hc_failed_targets_set(struct hc_failed_targets *cache,
                           struct slice target,
                           struct hc_failed_requests requests);

/* Returns the requests of @target, or zeroed ones if none has failed within a minute. */
struct hc_failed_requests hc_failed_targets_get(const struct hc_failed_targets *cache,
                                                struct slice target,
                                                uint64_t now_ns);

#endif
