/* The origin of a request that a client agent has forwarded to this server.
 *
 * The agent's node comes from the authenticated tunnel. The other facts come in headers, which are
 * ignored on every connection that is not a tunnel. A response that depends on the agent's node or
 * on the caller's zone is cached and shared only among requests with the same node or zone. */
#ifndef API_HTTP_TUNNEL_ORIGIN_H_
#define API_HTTP_TUNNEL_ORIGIN_H_

#include "api/http/request/request.h"

/* An agent removes all headers with this prefix from the requests of its callers. */
#define ORIGIN_HEADER_PREFIX "X-Rollcall-Agent-"
/* The caller's IP address. It is absent if the caller is on the agent's host. */
#define ORIGIN_HEADER_CALLER ORIGIN_HEADER_PREFIX "Caller"
/* The client of that caller, if the caller is one of the agent's trusted_proxies. Without it, the
 * server applies its own list to the request. */
#define ORIGIN_HEADER_VERIFIED ORIGIN_HEADER_PREFIX "Verified-Client"
/* The caller's zone, percent-encoded. */
#define ORIGIN_HEADER_ZONE ORIGIN_HEADER_PREFIX "Zone"
/* It is present if the request's token is the agent's default token. */
#define ORIGIN_HEADER_DEFAULT_TOKEN ORIGIN_HEADER_PREFIX "Default-Token"
/* The path at which the agent serves the web UI. */
#define ORIGIN_HEADER_UI_PATH ORIGIN_HEADER_PREFIX "Ui-Path"
/* It is present if a secondary datacenter sends an ACL write to its primary datacenter. */
#define ORIGIN_HEADER_PRIMARY ORIGIN_HEADER_PREFIX "Primary"

/* Sets the node, caller and zone of @r, whose headers came on a tunnel of the agent @node. It is
 * "" for a tunnel from another datacenter. */
void tunnel_origin_read(struct request *r, const char *node);
/* Returns the path of the web UI for @r, which ends with a slash, or NULL if there is no UI. */
const char *tunnel_origin_ui_path(struct request *r);

/* Appends the zone and the node to the cache key @key, as far as the response may depend on them.
 */
void tunnel_origin_add_suffix(struct request *r, struct buf *key);
/* Returns @key without its suffix. */
struct slice tunnel_origin_strip(struct slice key);
/* Gives @r the zone and the node in the suffix of @key. */
void tunnel_origin_restore(struct request *r, struct slice key);

#endif
