/* The state that a client agent's node gets back when the agent rejoins. For registry/ only.
 *
 * The node of a stopped agent is removed, and the agent later registers its instances again. The
 * CreateIndex of each instance is saved for that under the node's ID, because it decides whose
 * routes and gateway settings apply. Before FEATURE_SAVED_CHECKS, maintenance is saved here too. */
#ifndef REGISTRY_CATALOG_REJOIN_H_
#define REGISTRY_CATALOG_REJOIN_H_

#include "registry/core/state.h"

/* Saves the state of @node if it is a client agent. Call it before the node is removed. */
void rejoin_save(struct reg *r, const struct reg_node *node);
/* Saves the maintenance of an instance before the catalog API deletes it. It returns with
 * REG_REG_KEPT_BY_AGENT, and not with a new registration. */
void rejoin_save_instance(struct reg *r, struct slice node, struct slice service_id);
/* Saves an operator's maintenance of an instance that was deregistered at its agent while that was
 * disconnected. The next registration at the agent restores it. */
void rejoin_save_maintenance(struct reg *r, struct slice node, struct slice service_id);
/* Returns true if @service was removed with its node, and its saved state awaits the agent. */
bool rejoin_awaits(struct reg *r, const struct reg_service *service);
/* Returns the CreateIndex for the new instance @service, and deletes the saved one. That applies
 * only if the instance still has the same routes and metadata. */
uint64_t rejoin_take_index(struct reg *r, const struct reg_service *service);
/* Restores the maintenance of the node or instance that the applied registration @c has written. */
void rejoin_restore_maintenance(struct reg *r, const struct reg_register *c);
/* Deletes some expired state. Call it once for each log entry. */
void rejoin_expire(struct reg *r);

#endif
