/* TLS over memory: one session, bytes in, bytes out, no socket.
 *
 * Owns the session. What the other side sent is taken from the caller's buffer where it stands, and
 * what is to be sent is written straight into the caller's buffer; between calls a session keeps
 * one incomplete record at most (17 KiB). One thread at a time; a session may move to another.
 *
 * Send what stands in @out after each call, failed ones too: it may be the alert that tells the
 * other side why. */
#ifndef BASE_TLS_H_
#define BASE_TLS_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/slice.h"

struct tls;
struct tls_identity;
struct x509_st;

enum tls_side { TLS_SERVER, TLS_CLIENT };

/* The plain text of @n encrypted bytes is never longer than this, an incomplete record of earlier
 * ones included. */
enum { TLS_KEPT_MAX = 17 * 1024 };

/* What the first byte on a connection is when TLS is spoken (RFC 8446 5.1: handshake). */
enum { TLS_FIRST_BYTE = 22 };

enum { TLS_SECRET = 32, TLS_BINDING = 32 }; /* bytes */

/* A session with @i's certificate, authorities and rules as they are now. @name, for clients: whose
 * certificate it must be, a host name or an IP address; NULL or "": as @i says. E_NOMEM; E_INVAL:
 * @name is none. */
int tls_new(struct tls **out, struct tls_identity *i, enum tls_side side, const char *name);
/* One without certificates, with whoever knows @secret: TLS 1.3 with a pre-shared key (RFC 8446
 * 2.2), so what was said stays secret when @secret does not. E_NOMEM. */
int tls_new_shared(struct tls **out, enum tls_side side, const uint8_t secret[TLS_SECRET]);
void tls_conn_free(struct tls *t); /* NULL is fine */

/* For a client, before the first tls_read(): believe whoever answers; offer to speak one of
 * @protocols, names of RFC 7301 with commas between, the best first ("http/1.1,h2"; E_NOMEM). */
void tls_believe(struct tls *t);
int tls_offer(struct tls *t, const char *protocols);
/* Did the other side choose it? */
bool tls_speaks(const struct tls *t, const char *protocol);

/* Take bytes off @in, shake hands as far as they allow, and decrypt up to @size bytes to @to. A
 * client begins with an empty @in. With @size 0 it ends when hands are shaken, with 1.
 * > 0: so many bytes are there. E_AGAIN: @in is used up, more must come. E_EOF: the other side has
 * ended the session. E_DENIED: its certificate; E_UNSUPPORTED: it speaks HTTP in the clear;
 * E_PROTO: whatever else, also that it refuses us; @e says why in Go's words. */
int tls_read(struct tls *t,
             struct slice *in,
             char *to,
             size_t size,
             struct buf *out,
             struct errmsg *e);
/* Hands were shaken: tls_write() may be called. */
bool tls_ready(const struct tls *t);
/* Then: a number that only the two ends of this session know (RFC 5705). */
void tls_binding(const struct tls *t, uint8_t out[TLS_BINDING]);
/* Returns the peer's certificate, which lives as long as @t, or NULL. It may be unverified. */
struct x509_st *tls_peer_certificate(const struct tls *t);
/* Returns 0 if the configured CAs accept the peer's certificate, or else E_DENIED. */
int tls_peer_verify(const struct tls *t, struct errmsg *e);
/* Returns true if the peer's certificate, which may be unverified, is for the host @name. */
bool tls_peer_has_name(const struct tls *t, const char *name);
/* Nothing that came is still unread. */
bool tls_is_idle(const struct tls *t);
/* Append all of @plain, encrypted, to @out. E_PROTO: the session is broken; E_NOMEM. */
int tls_write(struct tls *t, struct slice plain, struct buf *out);
/* Say that nothing more comes from us. */
void tls_end(struct tls *t, struct buf *out);

#endif
