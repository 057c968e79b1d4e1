/* A lock around a few strings: they are read when their version has moved, not for each request. */
#include "registry/acl/acl_config.h"

#include <string.h>

#include <openssl/crypto.h>

void acl_config_init(struct acl_config *c)
{
    (void)pthread_mutex_init(&c->lock, NULL); /* fails only for bad attributes */
    atomic_init(&c->version, 1);
    c->used = acl_used_new();
}

void acl_config_fini(struct acl_config *c)
{
    acl_used_free(c->used);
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

/* @given: not by the configuration. */
static int set(struct acl_config *c,
               enum acl_own_token which,
               struct slice token,
               bool given,
               struct errmsg *e)
{
    int rc = 0;
    if (token.len > ACL_SECRET_MAX) {
        return err_set(e, E_TOOBIG, "the token is longer than %d bytes", ACL_SECRET_MAX);
    }
    pthread_mutex_lock(&c->lock);
    if (given || !c->given[which]) {
        char *to = c->tokens[which];
        memset(to, 0, ACL_SECRET_MAX + 1);
        if (token.len > 0) {
            memcpy(to, token.p, token.len);
        }
        c->given[which] = given && token.len > 0;
        (void)atomic_fetch_add(&c->version, 1); /* what it was does not matter */
    }
    if (given && c->keep != NULL) {
        rc = c->keep(c->arg, c, e);
    }
    pthread_mutex_unlock(&c->lock);
    return rc;
}

int acl_own_configure(struct acl_config *c,
                      enum acl_own_token which,
                      struct slice token,
                      struct errmsg *e)
{
    return set(c, which, token, false, e);
}

int acl_own_set(struct acl_config *c,
                enum acl_own_token which,
                struct slice token,
                struct errmsg *e)
{
    return set(c, which, token, true, e);
}
