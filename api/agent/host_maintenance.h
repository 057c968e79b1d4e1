/* The maintenance of a host without an agent, for the agent API and for /v1/x/maintenance. Call the
 * functions outside a read transaction. */
#ifndef API_AGENT_HOST_MAINTENANCE_H_
#define API_AGENT_HOST_MAINTENANCE_H_

#include "api/endpoints/common.h"

struct host_usage {
    unsigned n_all;       /* instances of every origin, counted up to one more than the limit */
    unsigned n_instances; /* the cluster-owned ones */
    bool has_service;     /* it has an instance, or the saved period of one */
    bool has_saved_periods;
    bool has_maintenance; /* of the whole host */
    struct slice denied;  /* a service of the host that the token cannot write; may be empty */
};

/* Describes the host at @address. The result lives as long as the request. */
struct host_usage host_maintenance_usage(struct api_req *r, struct slice address);

/* Returns true if the request may change the maintenance of @address, and otherwise responds. It
 * needs node:write for the address. A request from that address may have service:write for each of
 * the host's services instead. */
bool host_maintenance_allowed(struct api_req *r,
                              struct slice address,
                              struct host_usage usage,
                              bool enable);

#endif
