/* Checks that outlive their instance or node.
 *
 * A maintenance period is in one place at a time. While its target is registered, it is a check
 * (maintenance.h). Otherwise it is a row of this module, which becomes a check again when the
 * target registers. Every removal of an instance or node saves its checks here, except for a move.
 *
 * A row belongs to a scope and a service ID, which is empty for a node. The scope is the node's
 * name, or the address of a cluster-owned instance. The row of an address without a service ID is
 * the maintenance of that host, and is copied to each instance that registers there.
 *
 * A drain is never saved. The agent API's period is not saved if the owner deregisters its target,
 * because programs drain themselves that way. When a client agent's node is removed, the checks
 * that the catalog API has added to it are saved too. A row expires after 30 days, which start
 * again for a host with each registration there. */
#ifndef REGISTRY_CATALOG_SAVED_CHECKS_H_
#define REGISTRY_CATALOG_SAVED_CHECKS_H_

#include "registry/core/reader.h"
#include "registry/model.h"

struct reg_scope {
    bool is_host;
    struct slice name; /* of a node, or the address of a host */
};

struct reg_scope reg_scope_of(const struct reg_service *instance);

/* A saved check has its scope's name as its node, and a service ID without an address suffix. It
 * points into the store. The function returns false to end the iteration. */
typedef bool reg_saved_check_fn(void *arg, bool is_host, const struct reg_check *check);

/* Visits the checks of @scope, or of all scopes of its kind if its name is empty. That includes
 * periods whose end has passed. It applies no ACL filter, and needs a read transaction. */
void reg_saved_checks_each(struct reg_reader *rd,
                           struct reg_scope scope,
                           reg_saved_check_fn *visit,
                           void *arg);
/* Returns true if a registration of @instance would get saved checks of its own or, with @of_host,
 * the maintenance of its host. */
bool reg_saved_checks_exist(struct reg_reader *rd,
                            const struct reg_service *instance,
                            bool of_host);

/* ---- For the state machine only. No argument may point into the store. ---- */

struct reg;

/* These save the checks of a target. Call them before it is removed. */
void saved_checks_add_instance(struct reg *r, const struct reg_service *instance, bool by_owner);
void saved_checks_add_node(struct reg *r, const struct reg_node *node);
/* Saves the maintenance of a host. An existing one stays if it ends later. */
void saved_checks_add_host(struct reg *r, const struct reg_check *check);

/* These write the saved checks of a registered target to the catalog. */
void saved_checks_restore_instance(struct reg *r, struct slice node, struct slice id);
void saved_checks_restore_node(struct reg *r, struct slice name);

/* Deletes the saved checks in @scope that have the service ID, service name, check ID and
 * definition of @ended. An empty check ID selects all checks of that instance. */
void saved_checks_end(struct reg *r, struct reg_scope scope, const struct reg_check *ended);
/* Deletes the maintenance of a host, and its saved copies. */
void saved_checks_end_host(struct reg *r, struct slice address);
/* Deletes some expired rows. Call it once for each log entry. */
void saved_checks_expire(struct reg *r);

#endif
