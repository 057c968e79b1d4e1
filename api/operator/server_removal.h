/* The consequences of removing a server from the cluster: for the quorum, and for backups. */
#ifndef API_OPERATOR_SERVER_REMOVAL_H_
#define API_OPERATOR_SERVER_REMOVAL_H_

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

/* Adds a sentence to the open array @j for each known directory of backups on the host of @node.
 * @server is NULL for a client agent. Call it inside a read transaction. */
void server_removal_list_backups(struct api_req *r,
                                 struct json *j,
                                 struct slice node,
                                 const struct reg_server *server);

#endif
