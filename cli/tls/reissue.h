/* Issues a copy of a certificate with a new validity period. It reads no file, and does not decide
 * whether the certificate deserves one. */
#ifndef CLI_TLS_REISSUE_H_
#define CLI_TLS_REISSUE_H_

#include <openssl/x509.h>
#include <stdbool.h>

#include "base/err.h"

struct reissue_spec {
    X509 *old;
    const char *more_names; /* "DNS:a.example,IP:10.0.0.1", or "" */
    int days;               /* shortened to the end of the CA */
    X509 *ca;
    EVP_PKEY *ca_key;
    STACK_OF(X509) * ca_chain; /* contains @ca, and optionally its issuers */
};

/* Returns true if the old certificate lacks one of the additional names. */
bool reissue_adds_names(const struct reissue_spec *spec);

/* Returns a certificate with the key, subject, names and usages of the old one, which the caller
 * frees. It omits malformed DNS names. Returns NULL with @e after an error, or if a client would
 * reject the certificate. */
X509 *reissue_certificate(const struct reissue_spec *spec, struct errmsg *e);

#endif
