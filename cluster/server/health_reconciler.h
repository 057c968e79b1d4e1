/* The health reconciler writes the decisions of the liveness tracker to the catalog.
 *
 * It is the only writer of the nodes and serfHealth checks of client agents. It proposes a command
 * only if the store differs, and each command is valid only in the tracker's term. All functions
 * run on the agent listener's thread. */
#ifndef CLUSTER_SERVER_HEALTH_RECONCILER_H_
#define CLUSTER_SERVER_HEALTH_RECONCILER_H_

#include "cluster/server/liveness.h"
#include "cluster/server/membership_departures.h"

enum { HEALTH_PROPOSALS_MAX = 512 }; /* in flight */

/* The owner sets the first fields, which are borrowed, and calls health_reconciler_init(). */
struct health_reconciler {
    struct reg_reader *reader;
    struct queue *replies;
    struct reg_proposer *proposer;
    struct departures *departures;
    /* Requests a call of health_reconciler_step(). */
    void (*wake)(void *arg);
    void *arg;
    /* Private. */
    struct tracker *tracker;
    uint64_t term;
    struct list proposals;
    unsigned n_proposals;
    bool failed; /* a proposal has failed since the last step */
    uint64_t paused_ms;
};

void health_reconciler_init(struct health_reconciler *reconciler);
/* Serves @tracker, which may be NULL, in @term. The previous tracker is no longer used. */
void health_reconciler_attach(struct health_reconciler *reconciler,
                              struct tracker *tracker,
                              uint64_t term);
/* Proposes the tracker's writes. Returns the time of the next step, or UINT64_MAX. */
uint64_t health_reconciler_step(struct health_reconciler *reconciler, uint64_t now_ms);
/* Returns true if no proposal is in flight. */
bool health_reconciler_is_idle(const struct health_reconciler *reconciler);

#endif
