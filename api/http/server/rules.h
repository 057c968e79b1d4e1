/* The rules that a request must satisfy before it is authorized. Each rules_admit_*() function
 * responds and returns false if a rule rejects the request, which may then have been freed. */
#ifndef API_HTTP_SERVER_RULES_H_
#define API_HTTP_SERVER_RULES_H_

#include "api/http/request/request.h"

/* Applies the rate limit, and rejects or redirects a path that is not canonical. */
bool rules_admit_path(struct request *r);
/* Applies all rules for a request that has an endpoint. */
bool rules_admit_local(struct request *r);
/* Applies the rules that concern this host. The server that receives @r applies all others. */
bool rules_admit_forwarded(struct request *r);

/* Returns true if the endpoint of @r has its method. */
bool rules_allow_method(const struct request *r);
/* Returns the 404 response for a path without an endpoint. */
struct answer *rules_unknown_path(struct request *r);
/* Rejects a request from a browser whose @host indicates DNS rebinding. */
void rules_reject_host(struct request *r, struct slice host);

#endif
