/* Translates session requests that a server forwards to Consul, and their responses.
 *
 * Consul knows a Rollcall member under another node name, and with another check in place of
 * serfHealth (registry/operator/migration.h). Clients see only the original names. */
#ifndef API_HTTP_FORWARD_CONSUL_SESSION_H_
#define API_HTTP_FORWARD_CONSUL_SESSION_H_

#include "api/http/request/request.h"

/* Replaces *@path or *@body, which are those of @r, if they name a member. The new values live as
 * long as @r. Returns true if the request creates a session on an exported node. */
bool consul_session_translate_request(struct request *r, struct slice *path, struct slice *body);

/* Returns true if a successful response to @r lists sessions. */
bool consul_session_is_listed(const struct request *r);
/* Replaces the names in the list of sessions @body. Any other body stays unchanged. */
void consul_session_translate_response(const struct request *r, struct buf *body);

#endif
