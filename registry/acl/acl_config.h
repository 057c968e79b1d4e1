/* How ACLs are set on this server, and the tokens that it uses itself.
 *
 * The settings are immutable; the tokens change by PUT agent/token/ and reloading. Any thread. A
 * token is a secret: it is in memory only, unless the owner keeps it in a file of its own. */
#ifndef REGISTRY_ACL_CONFIG_H_
#define REGISTRY_ACL_CONFIG_H_

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/intrusive/hash_table.h"
#include "base/slice.h"
#include "registry/acl.h"
#include "registry/acl/acl_used.h"

enum acl_own_token {
    ACL_OWN_DEFAULT,      /* of requests that bring none */
    ACL_OWN_AGENT,        /* Consul's own writes; not needed here */
    ACL_OWN_RECOVERY,     /* opens the agent's routes even when no other token can be looked up */
    ACL_OWN_REPLICATION,  /* authorizes ACL replication in the primary datacenter */
    ACL_OWN_REGISTRATION, /* of definitions in files without a token */
    ACL_OWN_DNS,          /* of DNS; empty: the default one */
    ACL_OWN_TOKENS
};

/* Who keeps secrets of tokens so that they can be read again: sealed for their accessor, with a key
 * that is not in the state. Any thread. */
struct acl_sealer {
    void *arg; /* NULL: nobody; then only hashes are stored */
    /* Append the seal. False: there is no key; nothing is appended. */
    bool (*seal)(void *arg, struct slice accessor, struct slice secret, struct buf *out);
    /* Append the secret. False: it was sealed with another key, or for another token. */
    bool (*open)(void *arg, struct slice accessor, struct slice sealed, struct buf *out);
};

/* One token of each kind; an empty string means none. */
struct acl_own_tokens {
    char secrets[ACL_OWN_TOKENS][ACL_SECRET_MAX + 1];
    uint64_t configured[ACL_OWN_TOKENS]; /* acl_config.configured when they were saved, or 0 */
};

/* Which token a reload has dropped, if the configuration and the API disagree. */
enum acl_own_conflict { ACL_OWN_NO_CONFLICT, ACL_OWN_REPLACED_API, ACL_OWN_IGNORED_CONFIGURED };

struct acl_config {
    bool default_allow;     /* acl.default_policy */
    bool cluster_policy;    /* it is not configured: registry/acl/acl_mode.h */
    bool cluster_enables;   /* nor is acl.enabled */
    bool key_list;          /* acl.enable_key_list_policy: listing keys needs "list" */
    const char *datacenter; /* policies may be for some only */
    const char *node;       /* what the recovery token is for */
    /* In a secondary datacenter, acl.tokens.initial_management; otherwise NULL. It authorizes a
     * restore or a migration while the primary supplies no tokens (request/authorize.c). */
    const char *setup_secret;
    /* These write and read the persisted tokens. They are called with the lock held, and only while
     * persistence is enabled. @out is empty before the call. */
    int (*keep)(void *arg, const struct acl_config *c, struct errmsg *e);
    int (*load)(void *arg, struct acl_own_tokens *out, struct errmsg *e);
    /* The bootstrap that the operator gives up by a file (Consul's acl-bootstrap-reset), 0 without
     * one; @used: remove it. NULL: there is no such file. */
    uint64_t (*reset)(void *arg, bool used);
    void *arg;
    struct acl_sealer sealer;
    struct acl_used *used; /* acl_used.h: when tokens were; may be NULL */
    /* Private: acl_own_*(). */
    pthread_mutex_t lock;
    atomic_uint version;    /* of the tokens; from 1 */
    atomic_uint dns_missed; /* dns/rights.c: the version for which it was said that DNS has none */
    bool persists;
    bool given[ACL_OWN_TOKENS]; /* by acl_own_set() */
    char tokens[ACL_OWN_TOKENS][ACL_SECRET_MAX + 1];
    uint64_t configured[ACL_OWN_TOKENS]; /* fingerprints of the configured tokens; never 0 */
    struct hash_table alias_secrets;     /* acl_alias.h */
};

/* @c is zeroed but for the settings. */
void acl_config_init(struct acl_config *c);
void acl_config_fini(struct acl_config *c);
/* Copy the token to @room; returns it there. */
struct slice acl_own_get(struct acl_config *c,
                         enum acl_own_token which,
                         char room[ACL_SECRET_MAX + 1]);
/* Sets each token to the first of these that exists: the persisted one if @persists, the
 * @configured one (which may be NULL), and the one from acl_own_set(). Otherwise it is cleared. A
 * configured token that has changed since the persisted one was saved replaces it.
 *
 * Returns 0; E_TOOBIG if a configured token is too long, and nothing changes; or the error of
 * load(), and the tokens from acl_own_set() are then treated as persisted. */
int acl_own_reload(struct acl_config *c,
                   const char *const configured[ACL_OWN_TOKENS],
                   bool persists,
                   enum acl_own_conflict conflicts[ACL_OWN_TOKENS],
                   struct errmsg *e);
/* Returns true if acl_own_set() persists tokens. */
bool acl_own_persists(struct acl_config *c);
/* Set it, and have it kept. E_TOOBIG: it is longer than ACL_SECRET_MAX; or what keep() says: it
 * counts until the end of the process all the same. */
int acl_own_set(struct acl_config *c,
                enum acl_own_token which,
                struct slice token,
                struct errmsg *e);

#endif
