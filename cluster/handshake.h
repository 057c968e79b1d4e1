/* The messages that authenticate a connection between a client agent and a server.
 *
 *     agent                                              server
 *     preamble ─────────────────────────────────────────►
 *              ◄───────────────────────────────────────── reply: go on, or retry later
 *              ◄───── TLS, if the agent uses it ─────────►
 *              ◄───────────────────────────────────────── CHALLENGE, if both have a key
 *     PROOF ────────────────────────────────────────────►
 *              ◄───── TLS from the proofs, if none yet ──►
 *     HELLO, with a certificate request or empty ───────►
 *              ◄───────────────────────────────────────── WELCOME with a grant, or REFUSED
 *
 * The preamble and the reply are not authenticated. Each side enforces its own requirements, so
 * altering them can only make the handshake fail. All functions are pure. A decoder returns 0 or
 * E_PROTO, and its slices point into the input. */
#ifndef CLUSTER_HANDSHAKE_H_
#define CLUSTER_HANDSHAKE_H_

#include "cluster/certificates/messages.h"
#include "transport/keyring.h"

enum {
    HANDSHAKE_VERSION = 1,
    /* The preamble is longer than a frame header, so that an old server rejects it at once. */
    HANDSHAKE_PREAMBLE_SIZE = 8 + KEYRING_NONCE,
    HANDSHAKE_REPLY_SIZE = 8,
    HANDSHAKE_FRAME_MAX = 16 * 1024
};

/* The frames of the connection layer on an open connection. Unknown types are ignored. */
enum handshake_frame {
    HANDSHAKE_KEYS = 16,   /* from the server: its keyring (keyring_export()) */
    HANDSHAKE_RENEW,       /* from the agent: a certificate request */
    HANDSHAKE_CERTIFICATE, /* from the server: a grant */
    HANDSHAKE_RECEIVING    /* from either side, empty: a large frame is still arriving */
};

enum handshake_flag {
    HANDSHAKE_TLS = 1,          /* the agent uses TLS; the server has a certificate */
    HANDSHAKE_TLS_REQUIRED = 2, /* only from a server */
    HANDSHAKE_KEY = 4,
    HANDSHAKE_KEY_REQUIRED = 8
};

/* "RLCA", u8 version, u8 purpose, u16 flags, nonce. */
struct handshake_preamble {
    uint8_t version;
    uint8_t purpose; /* enum cluster_purpose */
    uint16_t flags;
    uint8_t nonce[KEYRING_NONCE];
};
void handshake_preamble_encode(struct buf *out, const struct handshake_preamble *preamble);
int handshake_preamble_decode(struct slice in, struct handshake_preamble *out);

enum handshake_reply_kind {
    HANDSHAKE_GO = 'G',         /* the value has the server's flags */
    HANDSHAKE_WAIT = 'W',       /* the value is a delay in milliseconds */
    HANDSHAKE_UNSUPPORTED = 'V' /* the value is the server's HANDSHAKE_VERSION */
};

/* "RLC", u8 kind, u32 value. */
struct handshake_reply {
    uint8_t kind;
    uint32_t value;
};
void handshake_reply_encode(struct buf *out, const struct handshake_reply *reply);
/* Returns E_UNSUPPORTED for the start of a frame, which only an old server sends. */
int handshake_reply_decode(struct slice in, struct handshake_reply *out);

/* Returns why an agent and a server with these flags cannot connect, or NULL. With @is_wan, the
 * agent is a server too. */
const char *handshake_mismatch(unsigned agent_flags, unsigned server_flags, bool is_wan);

#endif
