/* Checks an identity's own certificate as a peer with the same settings would. Any thread. */
#ifndef BASE_TLS_SELF_CHECK_H_
#define BASE_TLS_SELF_CHECK_H_

struct ssl_ctx_st;
struct tls_identity;

/* Returns the reason why such a peer would reject the certificate, as a static string. Returns NULL
 * if it would accept it, or if there is no certificate. */
const char *tls_self_check(struct tls_identity *identity);
/* Does the same for a context of OpenSSL, which may be NULL. Only for base/tls/. */
const char *tls_self_check_context(struct ssl_ctx_st *ctx);

#endif
