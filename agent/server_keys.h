/* Keys that all servers of a cluster have, and that are in no state, log or snapshot: what they
 * seal and sign with.
 *
 * They follow from encrypt_servers, or else from the join secret; where there is neither, from a key that the servers make and share
 * themselves (raft/membership/own_keys.c), which each keeps in serf/own.keyring of its data directory. What an
 * older key sealed opens as long as that is in one of the rings. Any thread, but for new and
 * free. */
#ifndef AGENT_SERVER_KEYS_H_
#define AGENT_SERVER_KEYS_H_

#include "transport/keyring.h"

enum { SERVER_KEYS_MAX = 3 * KEYRING_MAX };

struct server_keys {
    struct keyring *exclusive; /* encrypt_servers, which no client agent has; may be NULL */
    struct keyring *given; /* the join secret; borrowed */
    struct keyring *own;
};

/* @dir: the data directory; NULL: it is a temporary one. What keyring_new() says. */
int server_keys_open(struct server_keys *k,
                     struct keyring *given,
                     const char *dir,
                     struct errmsg *e);
/* Adds the keys of encrypt_servers, before other threads use @k. */
int server_keys_add_exclusive(struct server_keys *k, const char *list, struct errmsg *e);
void server_keys_close(struct server_keys *k); /* zeroed is fine */

/* The keys for @purpose, the one to use first; @out has room for SERVER_KEYS_MAX. Returns how many;
 * the caller cleanses them. */
unsigned server_keys_derive(const struct server_keys *k,
                            const char *purpose,
                            uint8_t (*out)[SEAL_KEY]);
/* Works like server_keys_derive(), for keys that others trust. With encrypt_servers it returns no
 * other keys, because a client agent could derive them. */
unsigned server_keys_derive_signing(const struct server_keys *k,
                                    const char *purpose,
                                    uint8_t (*out)[SEAL_KEY]);
/* Another number when they have changed. */
unsigned server_keys_version(const struct server_keys *k);

#endif
