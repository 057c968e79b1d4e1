/* Sealing: bytes that only who has the key can read, and that nobody can alter or move.
 *
 * AES-256-GCM with a random nonce, so one key is good for some four thousand million seals. @about
 * is not in the seal: what was sealed about one thing does not open about another. Keys are derived
 * from a secret by HKDF-SHA256 (RFC 5869, without salt), one for each purpose. No state; any
 * thread. */
#ifndef BASE_SEAL_H_
#define BASE_SEAL_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

enum {
    SEAL_KEY = 32,
    SEAL_NONCE = 12,
    SEAL_TAG = 16,
    SEAL_PLAIN_MAX = 64 * 1024 * 1024, /* bytes in one seal */
    SEAL_PURPOSE_MAX = 64              /* bytes */
};

/* The key for @purpose, at most SEAL_PURPOSE_MAX bytes, that follows from @secret. */
void seal_key(struct slice secret, const char *purpose, uint8_t key[SEAL_KEY]);

/* Append nonce, ciphertext and tag: SEAL_NONCE + SEAL_TAG bytes more than @plain. Fails @out when
 * @plain is too long, or without memory. */
void seal_add(const uint8_t key[SEAL_KEY], struct slice about, struct slice plain, struct buf *out);
/* Append what was sealed. False, and nothing is appended: not by this key, or about something
 * else, or altered; or there is no memory. */
bool seal_open(const uint8_t key[SEAL_KEY],
               struct slice about,
               struct slice sealed,
               struct buf *out);

#endif
