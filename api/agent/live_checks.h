/* The latest results of this agent's checks.
 *
 * A change of a check's output alone is written to the store only after a delay. The agent's
 * endpoints therefore request the latest results from the prober. */
#ifndef API_AGENT_LIVE_CHECKS_H_
#define API_AGENT_LIVE_CHECKS_H_

#include "api/http/endpoint.h"

/* Requests the results, and passes them to @done. Without a prober, the list is empty. */
void live_checks_request(struct api_req *r,
                         void (*done)(struct api_req *r, struct reg_probe_req *live));
/* Prepares @live for live_checks_apply(). */
void live_checks_sort(struct reg_probe_req *live);
/* Updates @check if it is on this agent's node. The new slices live as long as @r. */
void live_checks_apply(const struct api_req *r,
                       const struct reg_probe_req *live,
                       struct reg_check *check);

#endif
