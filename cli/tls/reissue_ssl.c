#include "cli/tls/reissue.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "cli/tls/certificate.h"

static bool reissue_has_name(const GENERAL_NAMES *names, GENERAL_NAME *wanted)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        if (GENERAL_NAME_cmp(sk_GENERAL_NAME_value(names, i), wanted) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the valid old names and the additional names, or NULL after an error. */
static GENERAL_NAMES *reissue_names(const struct reissue_spec *spec, int *added)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(spec->old, NID_subject_alt_name, NULL, NULL);
    names = names != NULL ? names : GENERAL_NAMES_new();
    for (int i = sk_GENERAL_NAME_num(names) - 1; i >= 0; i--) {
        if (!certificate_name_is_valid(sk_GENERAL_NAME_value(names, i))) {
            GENERAL_NAME_free(sk_GENERAL_NAME_delete(names, i));
        }
    }
    *added = 0;
    if (names == NULL || spec->more_names[0] == '\0') {
        return names;
    }
    X509_EXTENSION *parsed =
        X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name, spec->more_names);
    GENERAL_NAMES *more = parsed != NULL ? X509V3_EXT_d2i(parsed) : NULL;
    bool ok = more != NULL;
    while (ok && sk_GENERAL_NAME_num(more) > 0) {
        GENERAL_NAME *name = sk_GENERAL_NAME_shift(more);
        const bool is_new = !reissue_has_name(names, name);
        ok = !is_new || sk_GENERAL_NAME_push(names, name) > 0;
        if (!is_new || !ok) {
            GENERAL_NAME_free(name);
        }
        *added += is_new;
    }
    X509_EXTENSION_free(parsed);
    GENERAL_NAMES_free(more);
    if (!ok) {
        GENERAL_NAMES_free(names);
    }
    return ok ? names : NULL;
}

bool reissue_adds_names(const struct reissue_spec *spec)
{
    int added;
    GENERAL_NAMES *names = reissue_names(spec, &added);
    const bool failed = names == NULL; /* reissue_certificate() then reports the error */
    GENERAL_NAMES_free(names);
    return failed || added > 0;
}

/* Returns false for an extension that describes the old signature or another issuer. */
static bool reissue_keeps_extension(int nid, bool same_ca)
{
    const bool names_issuer =
        nid == NID_crl_distribution_points || nid == NID_info_access || nid == NID_issuer_alt_name;
    return nid != NID_authority_key_identifier && nid != NID_ct_precert_scts &&
           (same_ca || !names_issuer);
}

static bool reissue_extensions(X509 *x, const struct reissue_spec *spec, GENERAL_NAMES *names)
{
    const bool same_ca = X509_verify(spec->old, spec->ca_key) == 1;
    int critical_names = 0;
    ERR_clear_error();
    for (int i = 0; i < X509_get_ext_count(spec->old); i++) {
        X509_EXTENSION *extension = X509_get_ext(spec->old, i);
        const int nid = OBJ_obj2nid(X509_EXTENSION_get_object(extension));
        if (nid == NID_subject_alt_name) {
            critical_names = X509_EXTENSION_get_critical(extension);
        } else if (reissue_keeps_extension(nid, same_ca) && X509_add_ext(x, extension, -1) != 1) {
            return false;
        }
    }
    const ASN1_OCTET_STRING *ca_id = X509_get0_subject_key_id(spec->ca);
    AUTHORITY_KEYID id = {.keyid = ca_id != NULL ? ASN1_OCTET_STRING_dup(ca_id) : NULL};
    const bool ok =
        ca_id == NULL || (id.keyid != NULL && X509_add1_ext_i2d(x, NID_authority_key_identifier,
                                                                &id, 0, X509V3_ADD_DEFAULT) == 1);
    ASN1_OCTET_STRING_free(id.keyid);
    return ok && (sk_GENERAL_NAME_num(names) == 0 ||
                  X509_add1_ext_i2d(x, NID_subject_alt_name, names, critical_names,
                                    X509V3_ADD_DEFAULT) == 1);
}

/* Removes keyEncipherment if the key cannot encrypt (RFC 8813), and another usage remains. */
static bool reissue_correct_usage(X509 *x)
{
    enum { DIGITAL_SIGNATURE = 0, KEY_ENCIPHERMENT = 2 }; /* bits of the extension */
    int is_critical;
    ASN1_BIT_STRING *usage = X509_get_ext_d2i(x, NID_key_usage, &is_critical, NULL);
    const bool ok =
        ASN1_BIT_STRING_get_bit(usage, DIGITAL_SIGNATURE) == 0 ||
        EVP_PKEY_is_a(X509_get0_pubkey(x), "RSA") ||
        (ASN1_BIT_STRING_set_bit(usage, KEY_ENCIPHERMENT, 0) == 1 &&
         X509_add1_ext_i2d(x, NID_key_usage, usage, is_critical, X509V3_ADD_REPLACE) == 1);
    ASN1_BIT_STRING_free(usage);
    return ok;
}

static X509 *reissue_sign(const struct reissue_spec *spec, GENERAL_NAMES *names)
{
    X509 *x = X509_new();
    if (x != NULL && certificate_init(x, spec->days, spec->ca) &&
        X509_set_subject_name(x, X509_get_subject_name(spec->old)) == 1 &&
        X509_set_issuer_name(x, X509_get_subject_name(spec->ca)) == 1 &&
        X509_set_pubkey(x, X509_get0_pubkey(spec->old)) == 1 &&
        reissue_extensions(x, spec, names) && reissue_correct_usage(x) &&
        certificate_sign(x, spec->ca_key)) {
        return x;
    }
    X509_free(x);
    return NULL;
}

/* Verifies @x as a client that trusts the CA would. Returns an X509_V_ code. */
static int reissue_verify(const struct reissue_spec *spec, X509 *x)
{
    bool has_root = false;
    for (int i = 0; i < sk_X509_num(spec->ca_chain); i++) {
        has_root = has_root || X509_self_signed(sk_X509_value(spec->ca_chain, i), 0) == 1;
    }
    int result = X509_V_ERR_OUT_OF_MEM;
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    if (x != NULL && context != NULL && X509_STORE_CTX_init(context, NULL, x, NULL) == 1) {
        X509_STORE_CTX_set0_trusted_stack(context, spec->ca_chain);
        X509_STORE_CTX_set_flags(context, has_root ? 0 : X509_V_FLAG_PARTIAL_CHAIN);
        result = X509_verify_cert(context) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(context);
    }
    X509_STORE_CTX_free(context);
    return result;
}

X509 *reissue_certificate(const struct reissue_spec *spec, struct errmsg *e)
{
    int added;
    GENERAL_NAMES *names = reissue_names(spec, &added);
    X509 *x = names != NULL ? reissue_sign(spec, names) : NULL;
    GENERAL_NAMES_free(names);
    if (x == NULL) {
        const char *why = ERR_reason_error_string(ERR_peek_error());
        (void)err_set(e, E_INVAL, "signing failed: %s", why != NULL ? why : "unknown cause");
        return NULL;
    }
    const int code = reissue_verify(spec, x);
    if (code != X509_V_OK) {
        (void)err_set(e, E_INVAL,
                      "clients would reject the new certificate: %s. Check the CA's file",
                      X509_verify_cert_error_string(code));
    }
    if (code == X509_V_ERR_PERMITTED_VIOLATION || code == X509_V_ERR_EXCLUDED_VIOLATION) {
        (void)certificate_check_names(x, spec->ca, e); /* it names the cause if it finds one */
    }
    if (code != X509_V_OK) {
        X509_free(x);
        return NULL;
    }
    return x;
}
