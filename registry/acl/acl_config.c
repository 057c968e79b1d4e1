/* A lock around a few strings: they are read when their version has moved, not for each request. */
#include "registry/acl/acl_config.h"

#include <string.h>

#include <openssl/crypto.h>

#include "base/log/log.h"
#include "registry/acl/acl_alias.h"
#include "registry/acl/acl_book.h"

void acl_config_init(struct acl_config *c)
{
    (void)pthread_mutex_init(&c->lock, NULL); /* fails only for bad attributes */
    atomic_init(&c->version, 1);
    c->used = acl_used_new();
}

void acl_config_fini(struct acl_config *c)
{
    acl_used_free(c->used);
    acl_alias_prune_secrets(c, NULL, NULL);
    hash_table_fini(&c->alias_secrets);
    OPENSSL_cleanse(c->tokens, sizeof c->tokens);
    (void)pthread_mutex_destroy(&c->lock);
}

struct slice acl_own_get(struct acl_config *c,
                         enum acl_own_token which,
                         char room[ACL_SECRET_MAX + 1])
{
    pthread_mutex_lock(&c->lock);
    memcpy(room, c->tokens[which], ACL_SECRET_MAX + 1);
    pthread_mutex_unlock(&c->lock);
    return slice_str(room);
}

static int acl_own_check_length(struct slice token, struct errmsg *e)
{
    return token.len <= ACL_SECRET_MAX
               ? 0
               : err_set(e, E_TOOBIG, "the token is longer than %d bytes", ACL_SECRET_MAX);
}

/* Stores a token. The caller holds the lock. */
static void acl_own_store(struct acl_config *c,
                          enum acl_own_token which,
                          struct slice token,
                          bool from_api)
{
    memset(c->tokens[which], 0, sizeof c->tokens[which]);
    if (token.len > 0) {
        memcpy(c->tokens[which], token.p, token.len);
    }
    c->given[which] = from_api && token.len > 0;
    (void)atomic_fetch_add(&c->version, 1); /* only the change matters */
}

/* Returns a number of 48 bits, which every JSON program preserves. It is not 0. */
static uint64_t acl_own_fingerprint(struct slice token)
{
    unsigned char hash[REG_ACL_HASH];
    acl_secret_hash(slice_of(NULL, 0), token, hash);
    struct rd in = rd_of(slice_of((const char *)hash, sizeof hash));
    return rd_u64(&in) >> 16 | 1;
}

static enum acl_own_conflict acl_own_reload_token(struct acl_config *c,
                                                  enum acl_own_token which,
                                                  struct slice configured,
                                                  const struct acl_own_tokens *saved)
{
    const struct slice persisted = slice_str(saved->secrets[which]);
    const bool is_reconfigured = configured.len > 0 && saved->configured[which] != 0 &&
                                 saved->configured[which] != c->configured[which];
    if (persisted.len > 0 && is_reconfigured) {
        acl_own_store(c, which, configured, false);
        return slice_eq(configured, persisted) ? ACL_OWN_NO_CONFLICT : ACL_OWN_REPLACED_API;
    }
    if (persisted.len > 0) {
        acl_own_store(c, which, persisted, true);
        return configured.len > 0 && !slice_eq(configured, persisted) ? ACL_OWN_IGNORED_CONFIGURED
                                                                      : ACL_OWN_NO_CONFLICT;
    }
    if (configured.len == 0 && c->given[which]) {
        return ACL_OWN_NO_CONFLICT;
    }
    const bool replaces = c->given[which] && !slice_is(configured, c->tokens[which]);
    acl_own_store(c, which, configured, false);
    return replaces ? ACL_OWN_REPLACED_API : ACL_OWN_NO_CONFLICT;
}

int acl_own_reload(struct acl_config *c,
                   const char *const configured[ACL_OWN_TOKENS],
                   bool persists,
                   enum acl_own_conflict conflicts[ACL_OWN_TOKENS],
                   struct errmsg *e)
{
    int rc = 0;
    for (int i = 0; i < ACL_OWN_TOKENS; i++) {
        conflicts[i] = ACL_OWN_NO_CONFLICT;
        rc = rc != 0 ? rc : acl_own_check_length(slice_str(configured[i]), e);
    }
    if (rc != 0) {
        return rc;
    }
    struct acl_own_tokens persisted = {0};
    pthread_mutex_lock(&c->lock); /* it covers load(), so that no concurrent change is lost */
    c->persists = persists;
    rc = persists ? c->load(c->arg, &persisted, e) : 0;
    if (rc != 0) {
        OPENSSL_cleanse(&persisted, sizeof persisted);
    }
    bool is_outdated = false;
    for (int i = 0; i < ACL_OWN_TOKENS; i++) {
        c->configured[i] = acl_own_fingerprint(slice_str(configured[i]));
        is_outdated = is_outdated || (persisted.secrets[i][0] != '\0' &&
                                      persisted.configured[i] != c->configured[i]);
        if (rc == 0 || !c->given[i]) {
            conflicts[i] = acl_own_reload_token(c, (enum acl_own_token)i, slice_str(configured[i]),
                                                &persisted);
        }
    }
    /* The next load reaches the same result from the old file, so an agent can start with it. */
    struct errmsg cause;
    if (is_outdated && c->keep(c->arg, c, &cause) != 0) {
        log_warn("acl", "Cannot update the persisted tokens: error=\"%s\"", cause.text);
    }
    pthread_mutex_unlock(&c->lock);
    OPENSSL_cleanse(&persisted, sizeof persisted);
    return rc;
}

bool acl_own_persists(struct acl_config *c)
{
    pthread_mutex_lock(&c->lock);
    const bool persists = c->persists;
    pthread_mutex_unlock(&c->lock);
    return persists;
}

int acl_own_set(struct acl_config *c,
                enum acl_own_token which,
                struct slice token,
                struct errmsg *e)
{
    int rc = acl_own_check_length(token, e);
    if (rc != 0) {
        return rc;
    }
    pthread_mutex_lock(&c->lock);
    acl_own_store(c, which, token, true);
    rc = c->persists ? c->keep(c->arg, c, e) : 0;
    pthread_mutex_unlock(&c->lock);
    return rc;
}
