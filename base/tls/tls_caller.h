/* Describes the client certificate of a handshake, if a configured CA has issued it. */
#ifndef BASE_TLS_CALLER_H_
#define BASE_TLS_CALLER_H_

#include <stdbool.h>
#include <stdint.h>

struct tls;
struct x509_st;
struct x509_store_ctx_st;

enum { TLS_CALLER_NAME_SIZE = 96 };

struct tls_caller {
    char name[TLS_CALLER_NAME_SIZE]; /* printable ASCII, possibly truncated */
    int64_t lifetime_s;              /* from notBefore to notAfter */
    int64_t left_s;                  /* negative: expired */
    const char *rejection;           /* a static string; NULL: the certificate was accepted */
};

/* Fills @out after the server side of @session has completed or failed its handshake. Returns false
 * if the caller has presented no certificate, or one that no configured CA has signed. */
bool tls_caller_describe(const struct tls *session, struct tls_caller *out);

/* ---- for base/tls/ only; tls_ssl.c implements these two ---- */

/* On the server side, returns the peer's certificate if a configured CA has signed it, also after
 * a failed handshake, or else NULL. It lives as long as @t. Sets *@rejection to the reason why it
 * is invalid, as a static string, or to NULL. */
struct x509_st *tls_peer_issued(const struct tls *t, const char **rejection);
/* Keeps the certificate that @verifier has just rejected in a handshake. */
void tls_keep_rejected(struct x509_store_ctx_st *verifier);

#endif
