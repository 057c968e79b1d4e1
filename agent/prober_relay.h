/* The way to the probe thread, which other servers reach through replication.
 *
 * Replication outlives the probe thread: it starts before it and stops after it. So requests go
 * through this relay, which answers E_CANCELED while there is no probe thread. It also passes on
 * whether this server leads, which may be known first. Any thread. */
#ifndef AGENT_PROBER_RELAY_H_
#define AGENT_PROBER_RELAY_H_

#include <pthread.h>
#include <stdbool.h>

#include "healthcheck/hc.h"
#include "registry/port.h"
#include "registry/remote_probe.h"

struct prober_relay {
    struct reg_prober prober;        /* hand this out */
    struct reg_remote_prober remote; /* and this, for probe queries and address probes */
    /* Private. */
    pthread_mutex_t lock;
    struct hc *hc; /* NULL: not yet, or no more */
    bool leading;
};

void prober_relay_init(struct prober_relay *r);
/* After everybody who could use it has stopped. */
void prober_relay_fini(struct prober_relay *r);
/* From now on requests go to @hc; NULL: to nobody. When this returns, nobody uses the earlier one.
 */
void prober_relay_set(struct prober_relay *r, struct hc *hc);
void prober_relay_lead(struct prober_relay *r, bool leading);

#endif
