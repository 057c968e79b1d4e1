/* Exponential backoff for each server. A delay is drawn from the upper half of its limit, so that
 * agents that lost a server together do not return together. */
#include "cluster/client/dial/retry.h"

#include <sys/param.h>

#include "registry/catalog/owned.h"

enum {
    STAGGER_MIN_MS = 250,
    STAGGER_MAX_MS = 1500, /* longer than a server's queue of handshakes */
    AGENTS_PER_STAGGER_MS = 20,
    FAILED_MAX_MS = 1000,
    AGENTS_PER_FAILED_MS = 40,
    REJECTED_FIRST_MS = 1000,
    DOUBLINGS_MAX = 16
};

uint64_t retry_rank(struct slice server, struct slice node_id)
{
    return reg_rendezvous(server, node_id);
}

size_t retry_choose(const struct retry *servers, size_t count, uint64_t now_ms, uint64_t *next_ms)
{
    size_t best = count;
    *next_ms = UINT64_MAX;
    for (size_t i = 0; i < count; i++) {
        *next_ms = MIN(*next_ms, servers[i].due_ms);
        if (servers[i].due_ms <= now_ms &&
            (best == count || servers[i].rank > servers[best].rank)) {
            best = i;
        }
    }
    return best;
}

uint64_t retry_stagger_ms(uint32_t agents)
{
    return MIN(STAGGER_MIN_MS + (uint64_t)agents / AGENTS_PER_STAGGER_MS, (uint64_t)STAGGER_MAX_MS);
}

uint64_t retry_return_ms(struct rng *rng)
{
    const uint64_t least_ms = RETRY_RETURN_MS / 10;
    return least_ms + rng_below(rng, RETRY_RETURN_MS - least_ms);
}

void retry_started(struct retry *server, uint64_t now_ms)
{
    server->due_ms = now_ms + RETRY_REDIAL_MS;
}

void retry_succeeded(struct retry *server)
{
    server->failures = 0;
    server->due_ms = 0;
}

/* Counts a failure, and returns the delay before the next attempt. */
static uint64_t retry_backoff_ms(struct retry *server,
                                 uint64_t first_ms,
                                 uint64_t max_ms,
                                 struct rng *rng)
{
    const uint64_t limit_ms = MIN(first_ms << server->failures, max_ms);
    if (server->failures < DOUBLINGS_MAX) {
        server->failures++;
    }
    return limit_ms - rng_below(rng, limit_ms / 2);
}

void retry_failed(struct retry *server, uint64_t now_ms, uint32_t agents, struct rng *rng)
{
    const uint64_t max_ms =
        MIN(FAILED_MAX_MS + (uint64_t)agents / AGENTS_PER_FAILED_MS, (uint64_t)RETRY_REJECTED_MS);
    server->due_ms = now_ms + retry_backoff_ms(server, RETRY_FIRST_MS, max_ms, rng);
}

void retry_rejected(struct retry *server, uint64_t now_ms, struct rng *rng)
{
    server->due_ms = now_ms + retry_backoff_ms(server, REJECTED_FIRST_MS, RETRY_REJECTED_MS, rng);
}

void retry_delayed(struct retry *server, uint64_t now_ms, uint64_t delay_ms, struct rng *rng)
{
    server->due_ms =
        now_ms + MIN(delay_ms, (uint64_t)RETRY_DELAY_MAX_MS) + rng_below(rng, RETRY_JITTER_MS);
}
