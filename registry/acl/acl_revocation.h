/* The record of revoked tokens, from FEATURE_REVOKED_TOKENS on.
 *
 * Deleting a token, a logout and deleting an auth method revoke tokens. An expiry and a restore
 * only remove them. A revocation refers to the token's secret, and lasts until a token with that
 * secret is created. A token that a restore returns on request keeps its row, which applies again
 * once the token is gone. The record is replicated, survives restores and is not in snapshots.
 *
 * The record has the latest ACL_REVOCATIONS_MAX tokens from logins, and as many other tokens. A
 * client that can log in therefore cannot displace an operator's revocation. */
#ifndef REGISTRY_ACL_ACL_REVOCATION_H_
#define REGISTRY_ACL_ACL_REVOCATION_H_

#include "registry/acl/acl_object.h"

enum { ACL_REVOCATIONS_MAX = 65536 };

/* Returns true if @token links to the policy global-management. */
bool acl_is_management(const struct reg_acl *token);

/* Call these functions inside a read transaction. */

/* Returns true if a token with the secret hash of @token was revoked, and none exists now. */
bool acl_token_is_revoked(struct reg_reader *reader, const struct reg_acl *token);
/* Returns true if @secret was revoked, even if a restore has replaced the salt since. It reads the
 * whole record, except the tokens from logins. */
bool acl_secret_is_revoked(struct reg_reader *reader, struct slice secret);

/* Only the state machine calls these functions. */

/* Records the revocation of the token @accessor, if it is stored. The caller then deletes it. */
void acl_revocation_add(struct reg *r, struct slice accessor);
/* Ends the revocation of the secret with @hash, if there is one. @hash is not in the store. */
void acl_revocation_end(struct reg *r, struct slice hash);
/* Appends the accessor ID of each revoked token that a restore has stored, by buf_put_bytes(). */
void acl_revocation_list_stored(struct reg *r, struct buf *accessors);

#endif
