/* Each rule is a deadline. */
#include "cluster/client/link_health.h"

#include <sys/param.h>

#include "cluster/client/dial/retry.h"

enum {
    HEARTBEAT_LATE_MS = 1000,
    RESPONSE_LATE_MS = 750, /* plus retry_stagger_ms(), which allows for the load of the servers */
    RESPONSE_DEAD_FACTOR = 3
};

/* Returns true if @deadline_ms has passed. Otherwise it lowers health->next_ms to it. */
static bool link_health_due(struct link_health *health, uint64_t deadline_ms, uint64_t now_ms)
{
    if (now_ms >= deadline_ms) {
        return true;
    }
    health->next_ms = MIN(health->next_ms, deadline_ms);
    return false;
}

struct link_health link_health_of(const struct link_times *times, uint64_t now_ms)
{
    uint64_t slow_ms = times->heard_ms + times->heartbeat_ms + HEARTBEAT_LATE_MS;
    uint64_t dead_ms = slow_ms + times->heartbeat_ms;
    if (times->asked_ms != 0) {
        const uint64_t since_ms = MAX(times->asked_ms, times->heard_ms);
        const uint64_t late_ms = RESPONSE_LATE_MS + retry_stagger_ms(times->agents);
        slow_ms = MIN(slow_ms, since_ms + late_ms);
        dead_ms = MIN(dead_ms, since_ms + RESPONSE_DEAD_FACTOR * late_ms);
    }
    struct link_health health = {.next_ms = UINT64_MAX};
    health.slow = link_health_due(&health, slow_ms, now_ms);
    health.dead = link_health_due(&health, dead_ms, now_ms);
    health.leaderless = times->leaderless_ms != 0 &&
                        link_health_due(&health, times->leaderless_ms + LINK_LEADERLESS_MS, now_ms);
    return health;
}
