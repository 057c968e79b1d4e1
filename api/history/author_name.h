/* Names the author of a change for display, within the caller's permissions. */
#ifndef API_HISTORY_AUTHOR_NAME_H_
#define API_HISTORY_AUTHOR_NAME_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/author.h"

/* Returns true if the caller has acl:read. */
bool author_tokens_are_visible(const struct api_req *r);
/* Returns the first of these that applies: the token's description (needs acl:read), its only
 * service identity (needs service:read), the only service at the client's address if the token has
 * no identity, the address, "unknown via PROXY". For the token of a login, the identity precedes
 * the description. The name is empty for the cluster's own changes. Call it while the reader is at
 * the change, to get the names of that time. It lives as long as @r. */
struct slice author_name(struct api_req *r, const struct reg_author *by);
/* Returns true if @term is empty or a whole word of @name, ignoring case: "alice" matches
 * "Alice's laptop", but 10.0.0.1 does not match 10.0.0.12. */
bool author_matches(struct slice name, struct slice term);
/* Returns the server that received the request if the client's address is a loopback address,
 * which is ambiguous without it. Otherwise returns an empty slice. */
struct slice author_server(const struct reg_author *by);
/* Returns author_server() if the caller can read that node, and otherwise an empty slice. */
struct slice author_visible_server(const struct api_req *r, const struct reg_author *by);
/* Writes the members By, Address, ClientUnknown, ServiceIdentity, Accessor (needs acl:read),
 * Server, Note and Undo, and omits the empty ones. */
void author_write(struct api_req *r, const struct reg_author *by, struct json *j);

#endif
