/* The rules for reads on a client agent, whose store is a cache.
 *
 * While the agent is disconnected, default reads become stale reads, and reads that need the
 * servers fail immediately. A service that is not cached is never reported as empty. On a server,
 * these functions change and reject nothing. */
#ifndef API_HTTP_READ_READ_CLIENT_H_
#define API_HTTP_READ_READ_CLIENT_H_

#include "api/http/request/request.h"

/* Turns a default read into a stale one. Returns false if the request or the configuration does not
 * allow that. */
bool read_client_downgrade(const struct api_loop *a, struct read_options *o);
/* Returns true if the blocking query @r must return as soon as the agent is disconnected. */
bool read_client_needs_servers(const struct request *r);
/* Wakes those queries. Call it after the agent was disconnected. */
void read_client_wake_strict(struct api_loop *a);

/* Returns true if the cache may serve @r. Otherwise sets the error in @res. Call it inside the read
 * transaction, on any thread. */
bool read_client_admits(struct request *r, struct api_resource *res);
/* Forwards @r to a server if its service left the cache while @r waited, for example at the read
 * barrier. Returns false if the caller must send the response for @res instead. */
bool read_client_forward(struct request *r, const struct api_resource *res);
/* Returns true if a response from the loop's response cache may serve @r. */
bool read_client_admits_cached(struct request *r);

/* Returns the error of acl.down_policy "deny", which lives as long as @r. */
const char *read_client_explain_denial(struct request *r);

#endif
