/* OpenSSL verifies the chain, and a callback decides two kinds of error again by the rules of Go's
 * crypto/x509: the host name and the key usage.
 *
 * Go also finds an issuer by its name and signature alone. OpenSSL finds none if the leaf has its
 * CA's subject, or if its authority key identifier refers to an earlier certificate of the CA. A
 * second attempt therefore builds the chain for a copy of the leaf without these two properties,
 * and verifies the signature of the original. */
#include "base/tls/check_verify.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdbool.h>
#include <string.h>

#include "base/slice.h"

enum { AUTH_LEVEL_MAX = 1 }; /* allows RSA keys of 1,024 bits, but no SHA-1 signature */

/* Returns true if @leaf has a wildcard for the first label of @host. OpenSSL's own rule excludes
 * underscores and patterns such as "*.consul". */
static bool check_wildcard_matches(X509 *leaf, const char *host)
{
    const char *domain = host != NULL ? strchr(host, '.') : NULL;
    if (domain == NULL || domain == host) {
        return false;
    }
    GENERAL_NAMES *names = X509_get_ext_d2i(leaf, NID_subject_alt_name, NULL, NULL);
    bool matches = false;
    for (int i = 0; !matches && i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type == GEN_DNS) {
            const char *text = (const char *)ASN1_STRING_get0_data(name->d.dNSName);
            const struct slice pattern =
                slice_of(text, (size_t)ASN1_STRING_length(name->d.dNSName));
            matches = slice_starts(pattern, SLICE_LIT("*")) &&
                      slice_ieq(slice_from(pattern, 1), slice_str(domain));
        }
    }
    GENERAL_NAMES_free(names);
    return matches;
}

/* Returns true if the current error of @context is no reason to reject the chain. */
static bool check_error_is_allowed(X509_STORE_CTX *context)
{
    X509 *current = X509_STORE_CTX_get_current_cert(context);
    switch (X509_STORE_CTX_get_error(context)) {
        case X509_V_ERR_HOSTNAME_MISMATCH:
            return check_wildcard_matches(
                current, X509_VERIFY_PARAM_get0_host(X509_STORE_CTX_get0_param(context), 0));
        case X509_V_ERR_INVALID_PURPOSE: /* an issuer that is not a CA has another error */
            return (X509_get_extended_key_usage(current) & (XKU_SSL_SERVER | XKU_ANYEKU)) != 0;
        default:
            return false;
    }
}

static int check_on_result(int ok, X509_STORE_CTX *context)
{
    if (ok == 0 && check_error_is_allowed(context)) {
        X509_STORE_CTX_set_error(context, X509_V_OK);
        return 1;
    }
    /* The store's callback has the rules for CRLs. */
    X509_STORE_CTX_verify_cb next = X509_STORE_get_verify_cb(X509_STORE_CTX_get0_store(context));
    return next != NULL ? next(ok, context) : ok;
}

/* ---- the second attempt ---- */

/* Ignores the signature of the copy. check_verify_copy() verifies that of the original. */
static int check_on_result_of_copy(int ok, X509_STORE_CTX *context)
{
    const bool is_expected = X509_STORE_CTX_get_error_depth(context) == 0 &&
                             X509_STORE_CTX_get_error(context) == X509_V_ERR_CERT_SIGNATURE_FAILURE;
    return is_expected ? 1 : check_on_result(ok, context);
}

/* Returns a copy of @leaf with a longer subject and no authority key identifier, or NULL without
 * memory. The caller frees it. */
static X509 *check_copy_leaf(X509 *leaf)
{
    X509 *copy = X509_dup(leaf);
    X509_NAME *subject = X509_NAME_dup(X509_get_subject_name(leaf));
    const bool ok = copy != NULL && subject != NULL &&
                    X509_NAME_add_entry_by_NID(subject, NID_description, MBSTRING_ASC,
                                               (const unsigned char *)"leaf", -1, -1, 0) == 1 &&
                    X509_set_subject_name(copy, subject) == 1;
    X509_NAME_free(subject);
    if (!ok) {
        X509_free(copy);
        return NULL;
    }
    const int identifier = X509_get_ext_by_NID(copy, NID_authority_key_identifier, -1);
    if (identifier >= 0) {
        X509_EXTENSION_free(X509_delete_ext(copy, identifier));
    }
    return copy;
}

/* Returns true if the chain in @context is valid, and the issuer in it has signed @leaf. */
static bool check_verify_copy(X509_STORE_CTX *context, X509 *leaf)
{
    X509_STORE_CTX_set_verify_cb(context, check_on_result_of_copy);
    if (X509_verify_cert(context) != 1) {
        return false;
    }
    const X509 *issuer = sk_X509_value(X509_STORE_CTX_get0_chain(context), 1);
    return issuer != NULL && X509_verify(leaf, X509_get0_pubkey(issuer)) == 1;
}

static bool check_verify_by_issuer_name(X509_STORE_CTX *first)
{
    X509 *leaf = X509_STORE_CTX_get0_cert(first);
    X509 *copy = check_copy_leaf(leaf);
    STACK_OF(X509) *intermediates = sk_X509_dup(X509_STORE_CTX_get0_untrusted(first));
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    bool ok = copy != NULL && intermediates != NULL && context != NULL;
    if (ok) {
        (void)sk_X509_delete_ptr(intermediates, leaf); /* it would become its copy's issuer */
        X509_STORE *store = X509_STORE_CTX_get0_store(first);
        ok = X509_STORE_CTX_init(context, store, copy, intermediates) == 1 &&
             X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(context),
                                    X509_STORE_CTX_get0_param(first)) == 1 &&
             check_verify_copy(context, leaf);
    }
    X509_STORE_CTX_free(context);
    sk_X509_free(intermediates);
    X509_free(copy);
    return ok;
}

int check_verify_chain(X509_STORE_CTX *context, void *unused)
{
    (void)unused;
    X509_VERIFY_PARAM *param = X509_STORE_CTX_get0_param(context);
    if (X509_VERIFY_PARAM_get_auth_level(param) > AUTH_LEVEL_MAX) {
        X509_VERIFY_PARAM_set_auth_level(param, AUTH_LEVEL_MAX);
    }
    X509_STORE_CTX_set_verify_cb(context, check_on_result);
    bool ok = X509_verify_cert(context) == 1;
    const int error = X509_STORE_CTX_get_error(context);
    if (!ok && (error == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT ||
                error == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY)) {
        ok = check_verify_by_issuer_name(context);
        X509_STORE_CTX_set_error(context, ok ? X509_V_OK : error);
    }
    ERR_clear_error(); /* a queued signature error would hide the result */
    return ok;
}
