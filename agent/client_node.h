/* The node record of a client agent, which follows its configuration and its current address. Any
 * thread may call these functions. */
#ifndef AGENT_CLIENT_NODE_H_
#define AGENT_CLIENT_NODE_H_

#include "agent/address/address_monitor.h"
#include "agent/settings/config.h"
#include "base/buf.h"

struct client_node;

/* @node_id and @address are borrowed, and so is the memory of @config. Returns NULL without memory.
 */
struct client_node *client_node_new(const struct config *config,
                                    const char *node_id,
                                    struct address_monitor *address);
void client_node_free(struct client_node *node);

/* Uses @config from now on. The memory of the previous one is no longer read. */
void client_node_set_config(struct client_node *node, const struct config *config);
/* Appends the record as reg_node_encode() does. */
void client_node_encode(struct client_node *node, struct buf *out);

#endif
