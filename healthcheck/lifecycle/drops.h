/* The dropped requests of targets whose check has ended. Pure.
 *
 * A supervisor can deregister a crashed service, and register it again at its next start. If each
 * new check began with an early probe, a request that crashes the service would be repeated at the
 * speed of its restarts. The table is a cache, in which a newer target can replace an older one. */
#ifndef HEALTHCHECK_LIFECYCLE_DROPS_H_
#define HEALTHCHECK_LIFECYCLE_DROPS_H_

#include <stdint.h>

#include "base/slice.h"

enum { HC_DROPS_TARGETS = 512 };

struct hc_drops_entry {
    uint64_t hash; /* of the target */
    uint64_t expires_ns;
    uint8_t n_drops;
};

/* A zeroed table is empty. */
struct hc_drops {
    struct hc_drops_entry entries[HC_DROPS_TARGETS];
};

/* Keeps @n_drops for the next check of @target, for one minute. */
void hc_drops_save(struct hc_drops *drops, struct slice target, uint8_t n_drops, uint64_t now_ns);

/* Removes the count of @target and returns it, or returns 0. */
uint8_t hc_drops_take(struct hc_drops *drops, struct slice target, uint64_t now_ns);

#endif
