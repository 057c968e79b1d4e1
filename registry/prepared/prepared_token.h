/* Whose rights a prepared query runs with.
 *
 * A query stores the salted hash of its token's secret, because another token can reuse an
 * accessor. The sealed secret follows, because a global token gets another hash when the salt of
 * the primary datacenter changes. Queries that an earlier release stored, and those in a failover
 * request, have the accessor. As in Consul the token may be created later: an unknown secret is
 * stored sealed (struct acl_sealer). */
#ifndef REGISTRY_PREPARED_TOKEN_H_
#define REGISTRY_PREPARED_TOKEN_H_

#include "registry/acl/acl_config.h"
#include "registry/prepared/prepared.h"

/* Append what is stored of @secret for the query @id. False: there is no key, or it is too long for
 * a secret; nothing is appended. @c may be NULL: there is no key. */
bool prepared_token_seal(const struct acl_config *c,
                         struct slice id,
                         struct slice secret,
                         struct buf *out);

/* Appends the stored form of the existing token whose secret has the salted @hash.
 * prepared_token_seal() may follow. */
void prepared_token_from_hash(struct slice hash, struct buf *out);

/* Append the secret that is sealed in @q. False: there is none, or it cannot be told. */
bool prepared_token_open(const struct acl_config *c, const struct reg_prepared *q, struct buf *out);

/* The accessor of the token that @q runs with, which may be gone; nothing: nobody has it yet.
 * Within the reader's bracket. */
struct slice prepared_token_accessor(struct reg_reader *rd,
                                     const struct acl_config *c,
                                     const struct reg_prepared *q);

#endif
