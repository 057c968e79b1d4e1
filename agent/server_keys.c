/* Three rings, in the order of their precedence: exclusive, given, own. */
#include "agent/server_keys.h"

#include <limits.h>
#include <stdio.h>

int server_keys_open(struct server_keys *k,
                     struct keyring *given,
                     const char *dir,
                     struct errmsg *e)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%.*s/serf/own.keyring", PATH_MAX - 64,
                   dir == NULL ? "" : dir); /* it fits */
    const struct keyring_options o = {.path = dir == NULL ? NULL : path};
    *k = (struct server_keys){.given = given};
    return keyring_new(&k->own, &o, e);
}

int server_keys_add_exclusive(struct server_keys *k, const char *list, struct errmsg *e)
{
    return keyring_from_list(&k->exclusive, list, e);
}

void server_keys_close(struct server_keys *k)
{
    keyring_free(k->exclusive);
    k->exclusive = NULL;
    keyring_free(k->own);
    k->own = NULL;
}

unsigned server_keys_derive(const struct server_keys *k,
                            const char *purpose,
                            uint8_t (*out)[SEAL_KEY])
{
    unsigned n = keyring_derive(k->exclusive, purpose, out);
    n += keyring_derive(k->given, purpose, out + n);
    return n + keyring_derive(k->own, purpose, out + n);
}

unsigned server_keys_derive_signing(const struct server_keys *k,
                                    const char *purpose,
                                    uint8_t (*out)[SEAL_KEY])
{
    return k->exclusive != NULL ? keyring_derive(k->exclusive, purpose, out)
                                : server_keys_derive(k, purpose, out);
}

unsigned server_keys_version(const struct server_keys *k)
{
    /* Each term only grows. */
    return (k->exclusive != NULL ? 1U : 0U) + keyring_version(k->given) + keyring_version(k->own);
}
