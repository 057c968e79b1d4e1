/* JSON Web Tokens (RFC 7519): is this one signed by a key we know?
 *
 * Takes RS, PS and ES with SHA-256, -384 and -512, and EdDSA; keys in PEM or as a JWK set (RFC
 * 7517). What is not signed, or with a secret that both sides know, is refused. What the claims say
 * is for the caller to judge. Pure but for the cryptographic library. */
#ifndef API_ACL_JWT_H_
#define API_ACL_JWT_H_

#include <jansson.h>
#include <stdbool.h>

#include "base/err.h"
#include "base/slice.h"

enum { JWT_MAX = 16 * 1024, JWT_KEYS_MAX = 64 };

struct jwt_keys;

struct jwt_keys *jwt_keys_new(void); /* NULL without memory */
void jwt_keys_free(struct jwt_keys *k);
/* Add a public key or certificate, or all keys of a set. E_INVAL: @e says what is wrong; E_FULL.
 * Keys of a set for other uses, or of kinds not known, are passed over. */
int jwt_keys_add_pem(struct jwt_keys *k, struct slice pem, struct errmsg *e);
int jwt_keys_add_set(struct jwt_keys *k, struct slice json, struct errmsg *e);

/* The claims of @token, if one of @keys signed it with an algorithm that @allowed (a JSON list of
 * names; NULL: RS256) has. The caller releases *@claims. E_INVAL: it is no such token; E_DENIED:
 * the signature is not theirs. */
int jwt_verify(const struct jwt_keys *keys,
               struct slice token,
               const json_t *allowed,
               json_t **claims,
               struct errmsg *e);

/* Returns the claims of @token without verifying it, or NULL if it is not a JWT. The caller
 * releases them. */
json_t *jwt_unverified_claims(struct slice token);

/* Returns @token without surrounding white space, such as the line break at the end of a file. */
struct slice jwt_trim(struct slice token);

#endif
