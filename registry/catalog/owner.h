/* Who looks after an entry, and what others may do to it: the rule of README.md, in one place.
 * Header for registry/ only.
 *
 * The catalog (catalog/register, catalog/deregister, txn) writes and deletes for nobody: its
 * records are of REG_ORIGIN_CATALOG. Any other origin names an owner, whose definition outlives
 * what the catalog says. The log tells the two apart: what an owner ends is a REG_CMD_DEREGISTER,
 * what the catalog deletes is an operation of a REG_CMD_TXN. */
#ifndef REGISTRY_OWNER_H_
#define REGISTRY_OWNER_H_

#include "registry/core/state.h"

/* @s is to be stored over @was, which is not in the map: leave to the owner of @was what is its
 * own. */
void owner_keep_service(struct reg *r, const struct reg_service *was, struct reg_service *s);
/* Likewise. True: the prober must hear of it, as another status than its own is written. */
bool owner_keep_check(const struct reg_check *was, struct reg_check *c);
/* The instance goes: forget what was kept of it. */
void owner_forget_service(struct reg *r, const struct reg_service *s);

/* Does the check stay when its service is registered again with other checks in the place of the
 * old ones? Maintenance does, and what came from elsewhere. */
bool owner_keeps_replaced(const struct reg_check *c);

/* The catalog deletes: what nobody looks after. The node of a server stays with all that has an
 * owner. The result is ok if there was such an entry. With @parts a command deletes only some
 * entries of a server's node, and changes something while there are more. With @is_final, a client
 * agent deletes the entry even if it is unreachable now. */
void owner_delete(struct reg *r,
                  const struct reg_deregister *c,
                  bool parts,
                  bool is_final,
                  struct reg_result *out);

#endif
