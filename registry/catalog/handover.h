/* The move of an instance between a server and a client agent.
 *
 * An application may register through a server and later on its host's agent, or the reverse. The
 * last registration wins, so the instance is listed once, with its CreateIndex and the status of
 * its checks. Two registrations are the same instance if their IDs without an address suffix, their
 * ports and their effective addresses are equal. An instance without an address has that of its
 * node. The address must be that of the agent's node, and an instance that several agents have at
 * that address stays with them.
 *
 * Only a cluster-owned instance moves from or to a server, and no instance moves between two client
 * agents. A move to a server needs an IP address, because host names have no index. With ACLs the
 * service names must be equal too, since the token was authorized only for the new name. */
#ifndef REGISTRY_CATALOG_HANDOVER_H_
#define REGISTRY_CATALOG_HANDOVER_H_

#include "registry/command.h"

struct reg;
struct reg_reader;

/* Finds the record that @s has on the other side of a move. Call it in a read transaction. */
bool reg_handover_find(struct reg_reader *rd, const struct reg_service *s, struct reg_service *out);

/* ---- for the state machine only ---- */

/* Returns true if @node belongs to a client agent. */
bool handover_is_client_node(struct reg *r, struct slice node);

/* Moves the instance that @c registers to the node of @c, from wherever it is registered. Call it
 * for a registration with REG_REG_MOVE, before its records are written. */
void handover_take(struct reg *r, const struct reg_register *c);

#endif
