/* Removes the entry that an instance leaves behind when it returns with its ID at a new address.
 *
 * A thread on the leader probes each entry that has a newer one with the same service name and ID
 * (shared_ids.h). It removes the entry when that has not responded for a grace period (liveness.h),
 * if a newer entry responds. The second condition shows that the servers can reach the service at
 * all. The newest entry of an ID is never removed. */
#ifndef AGENT_STALE_ENTRIES_H_
#define AGENT_STALE_ENTRIES_H_

#include "registry/core/store.h"
#include "registry/remote_probe.h"

/* All pointers are borrowed until stale_entries_stop(). */
struct stale_entries_options {
    const char *node;
    struct reg *store;
    struct reg_proposer *proposer;
    struct reg_remote_prober *prober;
    uint64_t reconnect_timeout_ms;
    bool discard_output; /* discard_check_output */
};

struct stale_entries;

/* Starts the thread. Returns 0, or an error that @e explains. */
int stale_entries_start(struct stale_entries **out,
                        const struct stale_entries_options *options,
                        struct errmsg *e);
/* Waits for pending probes and commands, ends the thread and frees @s, which may be NULL. */
void stale_entries_stop(struct stale_entries *s);

#endif
