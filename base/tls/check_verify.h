/* Verifies the certificates of health check targets.
 *
 * Consul's checks accept some certificates that OpenSSL rejects, and a migration must not make
 * their services critical. The chain of signatures, validity periods, name constraints and CRLs
 * still apply. Do not use this module for other connections. */
#ifndef BASE_TLS_CHECK_VERIFY_H_
#define BASE_TLS_CHECK_VERIFY_H_

struct x509_store_ctx_st;

/* The value of `verify` in struct tls_settings. Returns 1 if the chain in @context is accepted, and
 * otherwise 0 with the reason in @context. Any thread may call it. */
int check_verify_chain(struct x509_store_ctx_st *context, void *unused);

#endif
