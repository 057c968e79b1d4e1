/* Checks an identity's own certificate as a peer with the same settings would. Any thread. */
#ifndef BASE_TLS_SELF_CHECK_H_
#define BASE_TLS_SELF_CHECK_H_

#include <stdbool.h>

struct errmsg;
struct ssl_ctx_st;
struct tls_identity;
struct tls_settings;

/* tls_identity_ssl.c implements these five. */

/* Returns the error that tls_identity_set() would return. Changes nothing. */
int tls_identity_check(struct tls_identity *i, const struct tls_settings *s, struct errmsg *e);
/* Returns the reason why `alike` peers reject the certificate in use, as a static string. Returns
 * NULL if they accept it, or if there is no certificate. */
const char *tls_identity_rejection(struct tls_identity *i);
/* Returns true if the certificate in use is from a CA that ca_file or ca_path had at an earlier
 * load, and no longer has. */
bool tls_identity_has_lost_ca(struct tls_identity *i);
/* Returns true if @other has the same cert_file as @i, and @i has refused its changed files or has
 * not checked them yet. */
bool tls_identity_holds_back(struct tls_identity *i, struct tls_identity *other);
/* Returns true if @i and @next have the same paths and the same rules of verification. No other
 * thread may use @next. */
bool tls_identity_has_same_settings(struct tls_identity *i, const struct tls_identity *next);
/* Returns the reason why a handshake would fail between @next and a peer like @i or like @next, as
 * a static string. Returns NULL if none would, or if peers already reject @i. No other thread may
 * use @next. Without @has_peers, the steps that enable TLS may be skipped. */
const char *tls_identity_conflict(struct tls_identity *i,
                                  const struct tls_identity *next,
                                  bool has_peers);

/* Verifies the certificate of @own with the CAs and CRLs of @trust, and the rules of @settings.
 * Returns OpenSSL's X509_V_ERR_*, or X509_V_OK if such a peer would accept the certificate. It
 * also returns X509_V_OK if @own is NULL or has no certificate. Only for base/tls/. */
int tls_self_check(struct ssl_ctx_st *own,
                   struct ssl_ctx_st *trust,
                   const struct tls_settings *settings);
/* Returns true if the certificate of @own has a chain to a CA of @trust, whatever its dates, usages
 * and revocation. @own may be NULL. Only for base/tls/. */
bool tls_self_check_has_ca(struct ssl_ctx_st *own, struct ssl_ctx_st *trust);

#endif
