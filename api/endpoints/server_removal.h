/* Protects the quorum when a server is removed from the cluster. */
#ifndef API_ENDPOINTS_SERVER_REMOVAL_H_
#define API_ENDPOINTS_SERVER_REMOVAL_H_

#include "api/http/endpoint.h"

/* Returns the server with this address, node ID, Raft ID or name, or NULL. A configured server
 * takes precedence. */
const struct reg_server *server_removal_find(const struct reg_cluster_view *view,
                                             struct slice target);

/* Returns NULL unless the cluster has a quorum, and would have none without @server. Otherwise
 * returns the reason, which the request owns. @server may be NULL. */
const char *server_removal_refusal(struct api_req *r,
                                   const struct reg_cluster_view *view,
                                   const struct reg_server *server);
/* Returns true if the server @target may be removed, which ?force always allows. Otherwise responds
 * with 409. */
bool server_removal_allowed(struct api_req *r, struct slice target);

#endif
