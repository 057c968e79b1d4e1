/* Moves cluster-owned instances (owned.h) between servers, and the entries of a renamed server to
 * its new node. Only registry/ may use this header, on the writer thread. */
#ifndef REGISTRY_CATALOG_OWNED_MOVE_H_
#define REGISTRY_CATALOG_OWNED_MOVE_H_

#include "registry/catalog/owned.h"
#include "registry/core/state.h"

/* ---- owned_move.c ---- */

void apply_rehome(struct reg *r, const struct reg_rehome *c, struct reg_result *out);

/* Removes the instance @s from any other server. Call it before registering @s on @node. */
void owned_take(struct reg *r, struct slice node, const struct reg_service *s);
/* Returns true if @c registers an instance that stays on another server. The name of that server is
 * then in @owner, which must be empty. */
bool owned_stays(struct reg *r, const struct reg_register *c, struct buf *owner);
/* Returns true if a catalog write of @s on the server @node refers to an instance that has moved.
 * The name of its owning server is then in @to, which must be empty. */
bool owned_has_moved(struct reg *r, struct slice node, const struct reg_service *s, struct buf *to);
/* Implements REG_REG_OWN_IDS. Returns false if an instance at another address has an ID of @c. */
bool owned_ids_free(struct reg *r, const struct reg_register *c, struct reg_result *out);

/* Moves an instance with its checks and their sessions. The node @to must not have the ID. */
void owned_move_instance(struct reg *r, struct slice from, struct slice to, struct slice id);
/* Moves a check without its sessions. If the node @to already has the ID, the check is deleted. */
void owned_move_check(struct reg *r, struct slice from, struct slice to, struct slice id);

/* ---- server_rename.c ---- */

/* If a server with many instances registers as @node under a new name, moves a batch of them and
 * returns true. Returns false if few or none are left. */
bool server_rename_step(struct reg *r, const struct reg_node *node);
/* Moves the remaining entries of a renamed server from the node @from to @to. */
void server_rename_finish(struct reg *r, struct slice from, struct slice to);

#endif
