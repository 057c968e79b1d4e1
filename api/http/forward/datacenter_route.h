/* Decides on a server which datacenter serves a request, and forwards it there.
 *
 * The other datacenter authorizes the request. It does not forward the request again, except for an
 * ACL write to the primary datacenter and for the failover of a prepared query. */
#ifndef API_HTTP_FORWARD_DATACENTER_ROUTE_H_
#define API_HTTP_FORWARD_DATACENTER_ROUTE_H_

#include "api/http/request/request.h"

/* Returns the other datacenter that ?dc= names, or an empty slice. */
struct slice datacenter_route_named(const struct request *r);
/* Forwards or rejects @r, which may then be freed. Returns false if this datacenter serves it. If
 * the store must first catch up with the leader's, it returns true and calls @retry later. */
bool datacenter_route_take(struct request *r, void (*retry)(struct request *r));
/* Forwards @r to the datacenter that it names, while its body still arrives. Returns false if @r
 * was rejected, and may have been freed. */
bool datacenter_route_upload(struct request *r);

#endif
