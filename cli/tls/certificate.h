/* Making certificates: an authority, and what it signs. Elliptic keys (P-256), texts in PEM. Pure
 * but for the clock and random numbers. */
#ifndef CLI_CERTIFICATE_H_
#define CLI_CERTIFICATE_H_

#include <openssl/x509v3.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

enum certificate_use {
    CERTIFICATE_AUTHORITY, /* signs others, and itself */
    CERTIFICATE_PEER,      /* calls and is called: servers and agents */
    CERTIFICATE_PERSON     /* of no stated use: the command line */
};

struct certificate_spec {
    enum certificate_use use;
    const char *name;  /* common name */
    const char *names; /* "DNS:a.example,IP:10.0.0.1"; of an authority: NULL, or what it may sign
                        * for ("permitted;DNS:a.example,...") */
    uint64_t days;
    const char *signer_cert; /* paths; NULL: an authority signs itself */
    const char *signer_key;
    struct slice signer_cert_pem; /* with signer_key_pem, it replaces the two paths */
    struct slice signer_key_pem;
    struct slice key_pem;   /* the certificate's existing key; empty: create a key */
    bool expires_by_signer; /* shorten the validity period to the end of the signer's */
    bool *outlasts_signer;  /* if not NULL, receives whether the signer expires first */
};

/* Appends the certificate and its key. Returns E_NOTFOUND or E_INVAL with @e if the signer, the key
 * or a name is invalid or clients would reject the result, or E_NOMEM. */
int certificate_make(const struct certificate_spec *s,
                     struct buf *cert,
                     struct buf *key,
                     struct errmsg *e);

/* Sets the version, a random serial number, and a validity period of @days from now. The period
 * ends no later than that of @limit, which may be NULL. */
bool certificate_init(X509 *x, int days, const X509 *limit);
/* Signs @x with the digest that suits @key. */
bool certificate_sign(X509 *x, EVP_PKEY *key);
/* Returns false if @name is a DNS name that breaks the rule of base/tls/certificate_name.h. */
bool certificate_name_is_valid(const GENERAL_NAME *name);
/* Returns 0, or E_INVAL with @e if a subject alternative name of @x is malformed, or violates a
 * name constraint of @ca. */
int certificate_check_names(const X509 *x, const X509 *ca, struct errmsg *e);

#endif
