/* Who asks? From the secret of a request to what it may do, for one reading thread.
 *
 * Remembers whom it has seen, by the salted hash of the secret, until the token, a policy or a role
 * changes: then it looks again, when next asked. Tokens that may do the same share one set of
 * compiled rules, and one number for it, so that what was rendered for one can go to the other.
 *
 * Secrets are compared only by their hashes, which nobody outside can predict, and are not kept.
 * One thread, outside of reg_read_begin() and reg_read_end(). */
#ifndef REGISTRY_ACL_BOOK_H_
#define REGISTRY_ACL_BOOK_H_

#include "base/intrusive/hash_table.h"
#include "base/rand.h"
#include "registry/acl/acl_mode.h"

enum { ACL_BOOK_MAX = 8192 }; /* tokens remembered; further ones are looked up each time */

struct acl_book;
struct acl_view;

struct acl_who {
    const struct acl *acl; /* what it may do */
    uint64_t view;         /* equal for whoever may do the same; never used again for others */
    uint64_t acl_hash;     /* the result of acl_hash(), whose cost grows with the rules */
    int64_t expires_ns;    /* unix time; 0: never */
    int64_t changed_ns;    /* unix time at which this cache noticed new permissions; 0: never */
    bool anonymous;        /* no token, or the anonymous one */
    char accessor[UUID_LEN + 1];
    unsigned char hash[REG_ACL_HASH]; /* of the secret, with the salt */
    char *service;                    /* its only service identity (acl_identity.h), or NULL */
    /* Private. */
    struct acl_book *book;
    struct acl_view *shared;
    struct hash_node node;
    unsigned refs;
    unsigned generation;
    int64_t used_s; /* when it was last noted in acl_config.used */
    bool touched;
    bool kept;
    struct reg_sub sub;
};

/* Both outlive the book. NULL without memory. */
struct acl_book *acl_book_new(struct reg_reader *rd, struct acl_config *c);
void acl_book_free(struct acl_book *b); /* nobody may be referred to; NULL is fine */

/* Who has @secret; if it is empty, whose token this server uses for those who have none, else the
 * anonymous one. *@out is a reference. E_NOTFOUND: nobody, or it has expired. E_CORRUPT: what it
 * may do cannot be told. E_NOMEM. */
int acl_book_find(struct acl_book *b, struct slice secret, int64_t now_ns, struct acl_who **out);
/* Finds the stored token whose secret has the salted @hash, like acl_book_find(). */
int acl_book_find_hash(struct acl_book *b,
                       const unsigned char hash[REG_ACL_HASH],
                       int64_t now_ns,
                       struct acl_who **out);
struct acl_who *acl_who_ref(struct acl_who *w);
void acl_who_unref(struct acl_who *w); /* NULL is fine */

/* What counts here now. Where it is off nobody need be looked for. */
struct acl_mode acl_book_mode(struct acl_book *b);
/* True once after each change that may concern somebody who is referred to. */
bool acl_book_moved(struct acl_book *b);
/* May @w still do the same? */
bool acl_book_holds(struct acl_book *b, struct acl_who *w, int64_t now_ns);
/* @w as it is now: as acl_book_find(). */
int acl_book_again(struct acl_book *b, struct acl_who *w, int64_t now_ns, struct acl_who **out);

/* Writes the hash of the token that has @secret, or else the hash that a new token would get.
 * Returns false if there is no salt yet, because the cluster has never had a leader. */
bool acl_book_hash(struct acl_book *b, struct slice secret, unsigned char hash[REG_ACL_HASH]);
/* The same with a salt that is at hand. */
void acl_secret_hash(struct slice salt, struct slice secret, unsigned char hash[REG_ACL_HASH]);

#endif
