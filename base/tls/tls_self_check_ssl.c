/* OpenSSL verifies the certificate with the context's own CAs and parameters, which include the
 * required name. */
#include "base/tls/tls_self_check.h"

#include <openssl/ssl.h>

#include "base/tls/tls_identity.h"

const char *tls_self_check_context(SSL_CTX *ctx)
{
    X509 *own = ctx == NULL ? NULL : SSL_CTX_get0_certificate(ctx);
    X509_STORE_CTX *verifier = own == NULL ? NULL : X509_STORE_CTX_new();
    STACK_OF(X509) *chain = NULL;
    if (verifier == NULL) {
        return own == NULL ? NULL : err_text(E_NOMEM);
    }
    (void)SSL_CTX_get0_chain_certs(ctx, &chain); /* always succeeds */
    const bool is_valid =
        X509_STORE_CTX_init(verifier, SSL_CTX_get_cert_store(ctx), own, chain) == 1 &&
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(verifier), SSL_CTX_get0_param(ctx)) == 1 &&
        X509_verify_cert(verifier) == 1;
    const int error = X509_STORE_CTX_get_error(verifier);
    X509_STORE_CTX_free(verifier);
    return is_valid ? NULL : X509_verify_cert_error_string(error);
}

const char *tls_self_check(struct tls_identity *identity)
{
    SSL *ssl = tls_identity_begin(identity, TLS_SERVER);
    const char *reason = ssl == NULL ? NULL : tls_self_check_context(SSL_get_SSL_CTX(ssl));
    SSL_free(ssl);
    return reason;
}
