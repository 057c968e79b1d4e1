/* DNS answers as JSON, for the HTTP API: /v1/x/dns. */
#ifndef AGENT_DAEMON_RESOLVE_H_
#define AGENT_DAEMON_RESOLVE_H_

#include "api/http/endpoint.h"

/* api_server.dns; @arg is the stats of a daemon. On a serving loop, as options change while these
 * stand still. */
int resolve_as_json(void *arg, struct api_dns_query *query, struct json *j, struct errmsg *e);

#endif
