/* The failover of query/:id/execute. If the local result is empty, the other datacenters of the
 * query run its definition, one at a time, until one of them has instances. */
#ifndef API_HTTP_FORWARD_QUERY_FAILOVER_H_
#define API_HTTP_FORWARD_QUERY_FAILOVER_H_

#include "api/http/request/request.h"

/* Returns true if @r executes a prepared query. */
bool query_failover_applies(const struct request *r);
/* Makes the response of such a request pass through the failover. */
void query_failover_arm(struct request *r);

#endif
