/* What TLS sessions are made with: certificate, key, authorities, rules.
 *
 * Owns them as they count now. They are replaced as a whole, by new settings or because a file has
 * changed, and a session keeps those that it began with: nobody loses a connection by it. A
 * replacement that fails changes nothing. Any thread may begin sessions and replace them. */
#ifndef BASE_TLS_IDENTITY_H_
#define BASE_TLS_IDENTITY_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/tls/tls.h"

struct x509_store_ctx_st;

/* Files are PEM. Texts may be NULL or "": none. Those of authorities may hold lists of revoked
 * certificates (CRLs), too: what an authority's newest list names is refused, also when the list is
 * past its date; an authority without one has revoked nothing. */
struct tls_settings {
    const char *ca_file;
    const char *ca_path; /* a directory of such files */
    const char *cert_file;
    const char *key_file;
    const char *ciphers; /* of TLS 1.2, by the names of their RFCs, with commas; none: good ones */
    const char *curves;  /* for the exchange of keys, "X25519,P-256"; none: OpenSSL's choice */
    const char *peer_name; /* the other side must have a server's certificate for this name */
    /* What is spoken inside, for clients that ask: a literal, the best first ("h2,http/1.1"). */
    const char *alpn;
    bool tls13;           /* nothing below TLS 1.3; else TLS 1.2 */
    bool verify_incoming; /* whoever calls must show a certificate of the authorities */
    bool verify_outgoing; /* ... and whoever is called; without any authority the system's count */
    bool any_cipher; /* with `ciphers` empty: all that OpenSSL takes for good, for old servers */
    bool unverified; /* encrypt also without any of that: whoever answers is believed */
    bool alike; /* the other side has the same settings, so it must take our certificate, too */
    /* Ask callers for a client certificate with any name, and leave the decision to
     * tls_peer_verify(). */
    bool request_incoming;
    /* With request_incoming: callers need a server's certificate instead of a client's. */
    bool peer_is_server;
    bool automatic; /* this process writes cert_file and key_file, which may not exist yet */
    /* Replaces OpenSSL's verification of the peer's chain, unless it is NULL (check_verify.h). */
    int (*verify)(struct x509_store_ctx_st *context, void *unused);
};

struct ssl_st;

/* Errors name the file: E_NOTFOUND, E_DENIED, E_INVAL (also a key that is not the certificate's),
 * E_NOMEM. @s is copied. */
int tls_identity_new(struct tls_identity **out, const struct tls_settings *s, struct errmsg *e);
void tls_identity_free(struct tls_identity *i); /* NULL is fine; sessions live on */
int tls_identity_set(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e);
/* Reads the files again if one has changed. After a failure it also retries unchanged files, at
 * most once a second. *@changed is true if the files were replaced, or a new problem was found.
 * It returns the errors above, but only once while the problem stays the same. Here and in
 * tls_identity_set(), E_UNSUPPORTED means valid files that would break working connections. */
int tls_identity_refresh(struct tls_identity *i, bool *changed, struct errmsg *e);

/* By what rules do connections begin? */
struct tls_rules {
    bool accepts; /* there is a certificate to show to who calls */
    bool demands; /* who calls must have one, too: verify_incoming */
    bool dials;   /* connections that we begin are encrypted: verify_outgoing */
};
struct tls_rules tls_identity_rules(struct tls_identity *i);

/* Returns a number that changes whenever the files are loaded again. It takes no lock. */
uint64_t tls_identity_version(struct tls_identity *i);

/* Seconds until our certificate ends, by the clock of the machine; below 0: it has. INT64_MAX:
 * there is none. */
int64_t tls_identity_ends_s(struct tls_identity *i);

/* For base/tls/tls_ssl.c: a session of OpenSSL's, the caller's; NULL without memory, or where the
 * settings have neither certificate nor authorities. */
struct ssl_st *tls_identity_begin(struct tls_identity *i, enum tls_side side);
/* Returns true if the session @ssl relies on the CAs of the system, and none were found. */
bool tls_identity_lacks_system_cas(const struct ssl_st *ssl);

#endif
