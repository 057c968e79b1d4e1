/* The forwarders of one serving loop to the other datacenters. Each is created on demand. */
#ifndef API_HTTP_FORWARD_DATACENTER_POOL_H_
#define API_HTTP_FORWARD_DATACENTER_POOL_H_

#include "api/http/forward/forward.h"

/* Consul's clients compare this text. */
#define DATACENTER_UNKNOWN "No path to datacenter"

/* Returns true if this server knows another datacenter. */
bool datacenter_is_federated(const struct request *r);
/* Forwards @r to the datacenter @name, as forward_start() does. @external may be NULL. */
bool datacenter_forward(struct request *r, struct slice name, struct forward_external *external);

/* These functions work like their namesakes in forward.h. */
void datacenter_pools_tick(struct api_loop *a);
void datacenter_pools_stop(struct api_loop *a);
void datacenter_pools_free(struct api_loop *a);

#endif
