/* The join secret: keys that every server of a cluster knows (`encrypt`), and nobody else.
 *
 * Owns the keys, in memory that core files leave out, and their file. One of them is the primary:
 * with it we prove that we belong here, and seal what only servers may read; what others prove or
 * sealed may be by any of the keys. So keys can be replaced while servers run. Any thread.
 *
 * A proof is HMAC-SHA256 over the side that speaks and a random number of either side, so it is
 * good for one connection and one direction. Somebody between two servers could still hand their
 * proofs on and then speak for one of them. So proofs hold for one TLS session only; and without
 * certificates they yield a secret with which all that follows is encrypted. */
#ifndef TRANSPORT_KEYRING_H_
#define TRANSPORT_KEYRING_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/tls/seal.h"
#include "base/tls/tls.h"
#include "registry/cluster.h"

enum {
    KEYRING_MAX = 16,     /* keys */
    KEYRING_KEY_MAX = 32, /* bytes; 16 and 24 are good, too */
    KEYRING_TEXT = 45,    /* the longest key in base64, with its NUL */
    KEYRING_NONCE = 32,
    KEYRING_PROOF = 32
};

struct keyring;

struct keyring_options {
    const char *key;      /* base64; NULL or "": none */
    const char *path;     /* the file, which wins over `key`; NULL: there is none */
    bool verify_incoming; /* who calls must know a key */
    bool verify_outgoing; /* ... and who is called */
};

/* Without a key and a file the ring is empty, and asks nothing of anybody. E_INVAL: no key, or a
 * file that holds something else; E_IO and the like; @e names what. */
int keyring_new(struct keyring **out, const struct keyring_options *o, struct errmsg *e);
void keyring_free(struct keyring *k); /* NULL is fine */

/* ---- what operators do; texts of errors are Consul's ---- */

/* E_NOTFOUND: there are no keys at all, or not this one; E_INVAL; E_FULL; what writing failed of.
 */
int keyring_change(struct keyring *k, enum reg_keyring_op op, struct slice key, struct errmsg *e);
/* The keys, the primary first. Returns how many. */
unsigned keyring_list(struct keyring *k, char texts[KEYRING_MAX][KEYRING_TEXT]);

/* Replaces all keys with @list, the output of keyring_export(). The file is written only if they
 * differ. Returns 0, E_PROTO, or the error of writing. The keys apply despite that error. */
int keyring_assign(struct keyring *k, struct slice list, struct errmsg *e);
/* Repeats a failed write of keyring_assign(), on the same thread. Returns true if the file is
 * current. @k may be NULL. */
bool keyring_retry_save(struct keyring *k);
/* Returns a number that changes whenever keyring_assign() drops a key, or fills an empty ring.
 * Peers that were accepted before may lack a valid key. @k may be NULL. */
unsigned keyring_corrections(const struct keyring *k);
/* Returns a hash of the keys and of the choice of the primary key, which does not reveal them.
 * Returns 0 for an empty ring. @k may be NULL. */
uint64_t keyring_digest(struct keyring *k);
/* Calls @changed after each change, on the thread that made it. It must not use @k. A ring has one
 * such function, and NULL removes it. */
void keyring_watch(struct keyring *k, void (*changed)(void *arg), void *arg);
/* @k may be NULL. */
bool keyring_is_empty(struct keyring *k);
/* Returns true if @k contains the primary key of @other, and thus accepts its proofs. */
bool keyring_has_primary_of(struct keyring *k, struct keyring *other);

/* Creates a ring without a file from @list, keys in base64 with commas between them. The first is
 * the primary. Returns 0, E_INVAL, E_FULL or E_NOMEM. */
int keyring_from_list(struct keyring **out, const char *list, struct errmsg *e);

/* ---- a ring that servers fill (raft/membership/own_keys.c); changed by one thread ---- */

/* Give an empty ring a random key. 0, also when it has one; what writing the file failed of. */
int keyring_begin(struct keyring *k, struct errmsg *e);
/* Append all keys, for another server's keyring_merge(). */
void keyring_export(struct keyring *k, struct buf *out);
/* Take in what @list has, before the own keys if it @leads, else behind them; what is beyond
 * KEYRING_MAX is left out. 0; E_PROTO: it holds no keys; what writing the file failed of. */
int keyring_merge(struct keyring *k, struct slice list, bool leads, struct errmsg *e);

/* ---- what else all servers can seal and sign with; @k may be NULL: then it is empty ---- */

/* The keys for @purpose that follow from those of the ring (seal_key()), that of the primary first.
 * @out: KEYRING_MAX of them. Returns how many; the caller cleanses them. */
unsigned keyring_derive(struct keyring *k, const char *purpose, uint8_t (*out)[SEAL_KEY]);
/* Another number after each change of the ring. */
unsigned keyring_version(const struct keyring *k);

/* ---- what servers say to each other; @k may be NULL: then it is empty ---- */

/* One connection, as both its ends know it. */
struct keyring_talk {
    uint8_t caller[KEYRING_NONCE]; /* the random numbers */
    uint8_t called[KEYRING_NONCE];
    uint8_t binding[TLS_BINDING]; /* tls_binding(); zeros: it is in the clear */
    uint8_t secret[TLS_SECRET];   /* when the proofs are good: known to these two alone */
    /* The connection is a client agent's. Its proofs are not valid between servers, and any key
     * that both sides have is sufficient, so that an agent may miss a change of the primary. */
    bool agent;
    bool server_key; /* trust.h: the proofs use the key of encrypt_servers */
};

/* Does the ring ask for proof of who calls, or of who is called? False when it is empty. */
bool keyring_asks(struct keyring *k, bool incoming);
/* A random number for a connection; zeros from an empty ring. */
void keyring_nonce(struct keyring *k, uint8_t nonce[KEYRING_NONCE]);
bool keyring_nonce_is_none(const uint8_t nonce[KEYRING_NONCE]);

/* The side that was called answers the caller's number with its own, and proves itself: append that
 * to @out. */
void keyring_challenge(struct keyring *k, struct keyring_talk *t, struct buf *out);
/* The caller checks it, and appends its own proof. E_PROTO; E_DENIED: it does not know our keys. */
int keyring_answer(struct keyring *k,
                   struct keyring_talk *t,
                   struct slice challenge,
                   struct buf *out);
/* The called side checks the answer. */
bool keyring_accepts(struct keyring *k, struct keyring_talk *t, struct slice answer);

/* Append @plain so that only who knows a key can read it; fails @out with an empty ring. */
void keyring_seal(struct keyring *k, struct slice plain, struct buf *out);
/* Append what was sealed. False: not by a key of ours. */
bool keyring_unseal(struct keyring *k, struct slice sealed, struct buf *out);

#endif
