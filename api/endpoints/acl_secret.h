/* Secrets of tokens that can be read again (struct acl_sealer): keeping them, and who is shown
 * them. Requests of a server that has ACLs. */
#ifndef API_ENDPOINTS_ACL_SECRET_H_
#define API_ENDPOINTS_ACL_SECRET_H_

#include "api/http/endpoint.h"
#include "registry/acl/acl_object.h"

/* What who may only read ACLs gets for a secret, as in Consul; sent back it means "as it is". */
#define ACL_HIDDEN SLICE_LIT("<hidden>")

/* Keep @secret with the token @a, where there is a key for that; else @a stays as it is. */
void acl_secret_seal(struct api_req *r, struct reg_acl *a, struct slice secret);
/* Append the secret of @a. False: nobody can tell it any more. */
bool acl_secret_open(const struct api_req *r, const struct reg_acl *a, struct buf *out);
/* What the caller is shown as the SecretID of the token @a: the secret, written to @room, if he may
 * write ACLs; nothing if it cannot be told; ACL_HIDDEN if he may not. */
struct slice acl_secret_shown(const struct api_req *r, const struct reg_acl *a, struct buf *room);

#endif
