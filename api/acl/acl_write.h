/* For api/acl/ only: changing an object of the ACLs and showing what came out. */
#ifndef API_ACL_ACL_WRITE_H_
#define API_ACL_ACL_WRITE_H_

#include "api/acl/acl_body.h"

/* Propose @op, then answer with the object as it is stored; of a token with @secret as its
 * SecretID, which lives as long as @r; empty: without. @named: with the secret as "ID" too, as
 * after a bootstrap.
 */
void acl_write(struct api_req *r, const struct reg_acl_op *op, struct slice secret, bool named);
/* Propose the deletion and answer `true`; @missing, if not NULL, is the text of a 404 for one that
 * is not there. */
void acl_delete(struct api_req *r, enum reg_acl_kind kind, struct slice id, const char *missing);
/* The text of a 500 for an @id that none of the kind of the request's path can have, else NULL. */
const char *acl_id_fault(const struct api_req *r, struct slice id);
/* A new uuid in the request's memory. */
struct slice acl_new_id(struct api_req *r);

/* A token that @a describes but for its ids, times and secret: make it and answer with it. @secret
 * is empty for a random one. */
void acl_make_token(struct api_req *r,
                    enum reg_acl_verb verb,
                    uint64_t reset,
                    struct reg_acl *a,
                    struct slice secret);

/* Returns true if the global ACL objects come from a primary datacenter. */
bool acl_is_replica(struct api_req *r);

#endif
