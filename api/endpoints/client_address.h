/* Requests that a server receives from another host, and that would mean the server's own node.
 *
 * A registration without an address gets the client's address, and its local checks probe that
 * address. Other such requests are refused. use_client_address = false disables both, and
 * docs/concepts/ownership.md has the rules.
 *
 * The definition is rewritten before it is proposed, so the stored instance is an ordinary
 * cluster-owned one. Lookups show its address as that of its node. Serving threads only. */
#ifndef API_ENDPOINTS_CLIENT_ADDRESS_H_
#define API_ENDPOINTS_CLIENT_ADDRESS_H_

#include "api/endpoints/common.h"

/* Returns true if @r has reached a server from another host, or through a proxy that hides its
 * client. It is false on a client agent, and if the settings make every request local. */
bool client_address_is_remote(struct api_req *r);

/* Responds with 400 and returns true if @r is remote. The message says that @subject would apply to
 * the server, and suggests @remedy. Both start with a capital letter. */
bool client_address_refuse_node(struct api_req *r, const char *subject, const char *remedy);

/* Sets the missing address of the parsed service @s, and reports that in @a. Returns false after
 * responding with 400 if the client's address is hidden or unusable. */
bool client_address_fill(struct api_req *r, struct reg_service *s, struct advice *a);

/* Rewrites the local targets among the @count checks that are registered with @s, if @s is at the
 * client's address. Reports the changes in @a. The new targets are in the request's memory. */
void client_address_rewrite_checks(struct api_req *r,
                                   const struct reg_service *s,
                                   struct reg_check *checks,
                                   unsigned count,
                                   struct advice *a);

/* Does the same for a @check that is added to the stored instance @s. Call it in a read
 * transaction. */
void client_address_rewrite_added_check(struct api_req *r,
                                        const struct reg_service *s,
                                        struct reg_check *check,
                                        struct advice *a);

/* Returns true if a lookup must show the address of @s as that of its node. */
bool client_address_replaces_node(const struct api_req *r, const struct reg_service *s);

/* Gives @node the addresses that a local agent on the host of @s would have, if
 * client_address_replaces_node() is true. The tagged addresses then point into @storage, until its
 * next use. If memory is exhausted, the node has none. */
void client_address_show_on_node(const struct api_req *r,
                                 const struct reg_service *s,
                                 struct reg_node *node,
                                 struct buf *storage);

#endif
