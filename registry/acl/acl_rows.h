/* The rows of the ACLs. Header for registry/ only; what the keys are made of: acl_object.c. */
#ifndef REGISTRY_ACL_ROWS_H_
#define REGISTRY_ACL_ROWS_H_

#include "registry/acl/acl_object.h"
#include "registry/core/state.h"

/* T_ACL: @kind and id. T_ACL_KEYS: @kind and name. */
void acl_id_key(struct key *k, enum reg_acl_kind kind, struct slice id);
/* What the keys of all of a kind begin with. */
void acl_kind_key(struct key *k, enum reg_acl_kind kind);
/* T_ACL_KEYS: a token by the hash of its secret, and by when it expires. */
struct slice acl_secret_key(char room[1 + REG_ACL_HASH], const void *hash);
void acl_expiry_key(struct key *k, int64_t expires_ns, struct slice id);

bool acl_get(struct tx *tx, enum reg_acl_kind kind, struct slice id, struct reg_acl *out);
bool acl_get_name(struct tx *tx, enum reg_acl_kind kind, struct slice name, struct reg_acl *out);
/* Store @a, which is not in the map, with the rows that lead to it (apply_acl.c). */
void acl_put(struct reg *r, const struct reg_acl *a);
/* Stores the policy, role or token @a, which is not in the map, in place of the objects that have
 * its ID, name or secret. */
void acl_replace(struct reg *r, const struct reg_acl *a);

/* Remove the rows of the object, found or not (orphans.h); announce nothing. */
void acl_take(struct reg *r, enum reg_acl_kind kind, struct slice id);

void apply_acl(struct reg *r, const struct reg_acl_op *c, struct reg_result *out);
/* Deletes a limited number of the tokens that have expired at the time of the entry. */
void acl_reap(struct reg *r);

#endif
