/* The credentials by which servers recognize each other, and the choice of the key for a
 * connection.
 *
 * Servers prove the key of `encrypt`, which client agents also have, unless they have a server key
 * (`encrypt_servers`). A server that is given a server key while it is a member of a cluster also
 * accepts the earlier credentials, until all members have the key. Any thread may use a trust. */
#ifndef TRANSPORT_TRUST_H_
#define TRANSPORT_TRUST_H_

#include <stdatomic.h>

#include "base/tls/tls_identity.h"
#include "transport/keyring.h"
#include "transport/peer_filter.h"

struct server_key {
    struct keyring *ring;
    atomic_bool required; /* false during the rolling restart that introduces the key */
    const char *marker;   /* the file whose existence records @required; may be NULL */
};

/* All pointers are borrowed. */
struct trust {
    struct tls_identity *tls;      /* NULL: everything in the clear */
    struct keyring *keys;          /* NULL: no join secret */
    struct server_key *server_key; /* NULL: there is none */
    const struct peer_filter *filter;
};

/* Requires the key from now on, and creates the marker. It is required even after an error. */
int server_key_require(struct server_key *key, struct errmsg *e);

/* These functions work like their namesakes in keyring.h. They set @talk->server_key. */
bool trust_asks(const struct trust *trust, bool incoming);
void trust_nonce(const struct trust *trust, uint8_t nonce[KEYRING_NONCE]);
int trust_answer(const struct trust *trust,
                 struct keyring_talk *talk,
                 struct slice challenge,
                 struct buf *out);

/* Returns the ring with which to challenge the caller of @talk. It may be empty or NULL. */
struct keyring *trust_choose_ring(const struct trust *trust, struct keyring_talk *talk);
/* Returns true if the caller's nonce shows that it has no key for the chosen ring. */
bool trust_caller_lacks_key(const struct keyring_talk *talk);
/* Checks the caller's answer with the ring that trust_choose_ring() returned. */
bool trust_accepts(const struct trust *trust, struct keyring_talk *talk, struct slice answer);
/* Returns false if the connection of @talk lacks a server key that is required now. */
bool trust_is_sufficient(const struct trust *trust, const struct keyring_talk *talk);

/* Returns the message for a peer with another key, or with no key if @missing is true. @talk has
 * the caller's nonce. */
const char *trust_mismatch(const struct trust *trust,
                           const struct keyring_talk *talk,
                           bool missing);

#endif
