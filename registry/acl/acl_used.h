/* When tokens were last used at this server, since it started.
 *
 * It has so many places; of two tokens that share one the last counts, and of the other nothing is
 * known. Any thread, without a lock.
 *
 * It also keeps the names of recently used tokens, under a lock, because the store forgets a token
 * that has expired or was deleted. */
#ifndef REGISTRY_ACL_USED_H_
#define REGISTRY_ACL_USED_H_

#include <stdint.h>

#include "base/rand.h"
#include "base/slice.h"
#include "registry/acl/acl_object.h"

enum { ACL_USED_PLACES = 32768, ACL_KNOWN_MAX = 4096 };

/* A token that a client has used. */
struct acl_known {
    unsigned char hash[REG_ACL_HASH]; /* of the secret, with the salt */
    int64_t created_ns, expires_ns;   /* Unix time; expires_ns is 0 if it never expires */
    bool is_from_login;
    char accessor[UUID_LEN + 1];
    char description[98]; /* truncated */
};

struct acl_used;
struct acl_used *acl_used_new(void); /* NULL: no memory; then nothing is known */
void acl_used_free(struct acl_used *u);

/* @u may be NULL. */
void acl_used_note(struct acl_used *u, struct slice accessor, int64_t now_s);
/* Unix time in seconds; 0: not that is known. */
int64_t acl_used_last(const struct acl_used *u, struct slice accessor);

/* Records the stored @token. If there is no room, it replaces a token with an old last use. */
void acl_known_add(struct acl_used *u, const struct reg_acl *token);
/* Copies the token whose secret has @hash to @out. Returns false if it is not known. */
bool acl_known_find(struct acl_used *u,
                    const unsigned char hash[REG_ACL_HASH],
                    struct acl_known *out);
/* Copies the next token that has an expiry to @out. *@position starts at 0. */
bool acl_known_next_expiring(struct acl_used *u, unsigned *position, struct acl_known *out);

#endif
