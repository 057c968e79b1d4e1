/* The identity that a client agent presents in HELLO: its node record and its tokens. This module
 * also keeps that record in the cache. All functions run on the connection thread. */
#ifndef CLUSTER_CLIENT_HELLO_H_
#define CLUSTER_CLIENT_HELLO_H_

#include "cluster/client/client.h"

struct client_hello {
    /* Private. */
    const struct cluster_client_options *options;
    uint64_t incarnation;
    struct buf node; /* the encoded record that the cache has */
    unsigned tokens_version;
};

/* Turns the store into the cache of the local node. @options is borrowed. Call client_hello_fini()
 * also after an error. */
int client_hello_init(struct client_hello *hello,
                      const struct cluster_client_options *options,
                      struct errmsg *e);
void client_hello_fini(struct client_hello *hello);

/* Updates the node's record, and appends the payload of HELLO, which holds tokens, to @out. */
void client_hello_encode(struct client_hello *hello,
                         const uint8_t cluster[AGENT_CLUSTER_ID],
                         uint8_t flags,
                         struct buf *out);
/* Returns the address of the last HELLO. It is valid until client_hello_encode(). */
struct slice client_hello_address(const struct client_hello *hello);
/* Returns true if a token has changed since the previous call. */
bool client_hello_tokens_changed(struct client_hello *hello);

#endif
