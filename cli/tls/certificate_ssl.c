/* Each step of OpenSSL's returns NULL or 0 on failure and takes NULL badly, so they stand in a
 * chain that ends at the first one that fails. */
#include "cli/tls/certificate.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#include "base/rand.h"
#include "base/tls/certificate_name.h"
#include "base/tls/pem_hint.h"
#include "cli/tls/pem.h"

enum { SERIAL_BYTES = 16, CLOCKS_DIFFER_S = 60 };

struct signer {
    X509 *cert; /* NULL: the certificate signs itself */
    EVP_PKEY *key;
};

static int ssl_error(struct errmsg *e, const char *doing)
{
    const char *why = ERR_reason_error_string(ERR_peek_error());
    return err_set(e, E_INVAL, "%s: %s", doing, why != NULL ? why : "refused");
}

static int pem_error(struct errmsg *e, const char *path, enum pem_content expected)
{
    const char *why = ERR_reason_error_string(ERR_peek_error());
    return err_set(e, E_INVAL, "%s: %s%s", path, why != NULL ? why : "not a PEM file",
                   pem_hint(path, expected));
}

static FILE *open_pem(const char *path, struct errmsg *e)
{
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        (void)err_set(e, E_NOTFOUND, "Error reading %s: %s", path, strerror(errno));
    }
    return f;
}

static int signer_load(struct signer *s, const struct certificate_spec *spec, struct errmsg *e)
{
    FILE *f = open_pem(spec->signer_cert, e);
    if (f == NULL) {
        return E_NOTFOUND;
    }
    s->cert = PEM_read_X509(f, NULL, NULL, NULL);
    (void)fclose(f); /* only read from */
    if (s->cert == NULL) {
        return pem_error(e, spec->signer_cert, PEM_CONTENT_CERTIFICATE);
    }
    f = open_pem(spec->signer_key, e);
    if (f == NULL) {
        return E_NOTFOUND;
    }
    s->key = PEM_read_PrivateKey(f, NULL, NULL, NULL);
    (void)fclose(f); /* only read from */
    if (s->key == NULL) {
        return pem_error(e, spec->signer_key, PEM_CONTENT_KEY);
    }
    return X509_check_private_key(s->cert, s->key) == 1
               ? 0
               : err_set(e, E_INVAL, "%s is not the private key of %s", spec->signer_key,
                         spec->signer_cert);
}

static int signer_parse(struct signer *s, const struct certificate_spec *spec, struct errmsg *e)
{
    s->cert = pem_parse_certificate(spec->signer_cert_pem);
    s->key = pem_parse_key(spec->signer_key_pem);
    return s->cert != NULL && s->key != NULL && X509_check_private_key(s->cert, s->key) == 1
               ? 0
               : err_set(e, E_INVAL, "the CA's certificate and key are invalid or do not match");
}

static bool add(X509 *x, X509V3_CTX *ctx, int nid, const char *value)
{
    X509_EXTENSION *ext = X509V3_EXT_conf_nid(NULL, ctx, nid, value);
    bool ok = ext != NULL && X509_add_ext(x, ext, -1) == 1; /* copies it */
    X509_EXTENSION_free(ext);
    return ok;
}

static bool add_extensions(X509 *x, const struct certificate_spec *s, X509 *issuer)
{
    X509V3_CTX ctx;
    X509V3_set_ctx_nodb(&ctx);
    X509V3_set_ctx(&ctx, issuer, x, NULL, NULL, 0);
    bool ok = add(x, &ctx, NID_subject_key_identifier, "hash") &&
              add(x, &ctx, NID_authority_key_identifier, "keyid:always");
    if (s->use == CERTIFICATE_AUTHORITY) {
        return ok && add(x, &ctx, NID_basic_constraints, "critical,CA:TRUE") &&
               add(x, &ctx, NID_key_usage, "critical,digitalSignature,keyCertSign,cRLSign") &&
               (s->names == NULL || add(x, &ctx, NID_name_constraints, s->names));
    }
    const bool can_encrypt = EVP_PKEY_is_a(X509_get0_pubkey(x), "RSA"); /* RFC 8813 */
    return ok && add(x, &ctx, NID_basic_constraints, "critical,CA:FALSE") &&
           add(x, &ctx, NID_key_usage,
               can_encrypt ? "critical,digitalSignature,keyEncipherment"
                           : "critical,digitalSignature") &&
           (s->use != CERTIFICATE_PEER ||
            add(x, &ctx, NID_ext_key_usage, "serverAuth,clientAuth")) &&
           add(x, &ctx, NID_subject_alt_name, s->names);
}

static bool add_serial(X509 *x)
{
    unsigned char bytes[SERIAL_BYTES];
    rand_bytes(bytes, sizeof bytes);
    bytes[0] = (bytes[0] & 0x7f) | 0x40; /* positive, and of full length */
    BIGNUM *n = BN_bin2bn(bytes, sizeof bytes, NULL);
    bool ok = n != NULL && BN_to_ASN1_INTEGER(n, X509_get_serialNumber(x)) != NULL;
    BN_free(n);
    return ok;
}

static bool limit_to_signer(X509 *x, const X509 *signer)
{
    const ASN1_TIME *end = X509_get0_notAfter(signer);
    return ASN1_TIME_compare(X509_get0_notAfter(x), end) <= 0 || X509_set1_notAfter(x, end) == 1;
}

bool certificate_init(X509 *x, int days, const X509 *limit)
{
    return X509_set_version(x, X509_VERSION_3) == 1 && add_serial(x) &&
           X509_gmtime_adj(X509_getm_notBefore(x), -CLOCKS_DIFFER_S) != NULL &&
           X509_time_adj_ex(X509_getm_notAfter(x), days, 0, NULL) != NULL &&
           (limit == NULL || limit_to_signer(x, limit));
}

bool certificate_sign(X509 *x, EVP_PKEY *key)
{
    const bool has_own_digest = EVP_PKEY_is_a(key, "ED25519") || EVP_PKEY_is_a(key, "ED448");
    return X509_sign(x, key, has_own_digest ? NULL : EVP_sha256()) > 0;
}

bool certificate_name_is_valid(const GENERAL_NAME *name)
{
    return name->type != GEN_DNS || certificate_dns_name_is_valid(slice_of(
                                        (const char *)ASN1_STRING_get0_data(name->d.dNSName),
                                        (size_t)ASN1_STRING_length(name->d.dNSName)));
}

/* OpenSSL does not say which name violates a constraint, so this checks one name alone. */
static bool name_is_permitted(GENERAL_NAME *name, NAME_CONSTRAINTS *constraints)
{
    GENERAL_NAMES *alone = sk_GENERAL_NAME_new_null();
    X509 *trial = X509_new();
    bool ok = trial != NULL && sk_GENERAL_NAME_push(alone, name) > 0 &&
              X509_add1_ext_i2d(trial, NID_subject_alt_name, alone, 0, X509V3_ADD_DEFAULT) == 1;
    if (ok) {
        (void)X509_get_extension_flags(trial); /* it decodes the name for the next call */
        ok = NAME_CONSTRAINTS_check(trial, constraints) == X509_V_OK;
    }
    X509_free(trial);
    sk_GENERAL_NAME_free(alone);
    return ok;
}

static void name_format(GENERAL_NAME *name, char *text, int size)
{
    BIO *out = BIO_new(BIO_s_mem());
    const int length =
        out != NULL && GENERAL_NAME_print(out, name) == 1 ? BIO_read(out, text, size - 1) : 0;
    text[length > 0 ? length : 0] = '\0';
    BIO_free(out);
}

int certificate_check_names(const X509 *x, const X509 *ca, struct errmsg *e)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(x, NID_subject_alt_name, NULL, NULL);
    NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(ca, NID_name_constraints, NULL, NULL);
    int rc = 0;
    for (int i = 0; rc == 0 && i < sk_GENERAL_NAME_num(names); i++) {
        GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        char text[256];
        name_format(name, text, sizeof text);
        if (!certificate_name_is_valid(name)) {
            rc = err_set(e, E_INVAL, "%s is not a valid DNS name", text);
        } else if (constraints != NULL && !name_is_permitted(name, constraints)) {
            rc = err_set(e, E_INVAL,
                         "the CA's name constraint does not permit %s, so clients would reject the "
                         "certificate. Use a permitted name, or rotate to a CA that was created "
                         "with -additional-name-constraint",
                         text);
        }
    }
    NAME_CONSTRAINTS_free(constraints);
    GENERAL_NAMES_free(names);
    return rc;
}

static int signer_check(X509 *cert, struct errmsg *e)
{
    if (X509_check_ca(cert) == 0) {
        return err_set(e, E_INVAL, "the signing certificate is not that of a CA");
    }
    return X509_cmp_current_time(X509_get0_notAfter(cert)) > 0
               ? 0
               : err_set(e, E_INVAL, "the CA has expired, or this host's clock is wrong");
}

static bool fill(X509 *x, const struct certificate_spec *s, const struct signer *by, EVP_PKEY *key)
{
    X509_NAME *name = X509_get_subject_name(x);
    X509 *issuer = by->cert == NULL ? x : by->cert;
    return certificate_init(x, (int)s->days, s->expires_by_signer ? by->cert : NULL) &&
           X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_UTF8, (const unsigned char *)s->name, -1,
                                      -1, 0) == 1 &&
           X509_set_issuer_name(x, X509_get_subject_name(issuer)) == 1 &&
           X509_set_pubkey(x, key) == 1 && add_extensions(x, s, issuer) &&
           certificate_sign(x, by->cert == NULL ? key : by->key);
}

static void take_text(BIO *from, struct buf *to)
{
    char *p;
    long n = BIO_get_mem_data(from, &p);
    buf_add(to, p, n > 0 ? (size_t)n : 0);
}

static bool write_pem(X509 *x, EVP_PKEY *key, struct buf *cert_out, struct buf *key_out)
{
    BIO *a = BIO_new(BIO_s_mem());
    BIO *b = BIO_new(BIO_s_secmem());
    bool ok = a != NULL && b != NULL && PEM_write_bio_X509(a, x) == 1 &&
              PEM_write_bio_PrivateKey_traditional(b, key, NULL, NULL, 0, NULL, NULL) == 1;
    if (ok) {
        take_text(a, cert_out);
        take_text(b, key_out);
    }
    BIO_free(a);
    BIO_free(b);
    return ok && buf_ok(cert_out) && buf_ok(key_out);
}

int certificate_make(const struct certificate_spec *s,
                     struct buf *cert,
                     struct buf *key,
                     struct errmsg *e)
{
    struct signer by = {NULL, NULL};
    int rc = s->signer_cert_pem.len > 0 ? signer_parse(&by, s, e)
             : s->signer_cert != NULL   ? signer_load(&by, s, e)
                                        : 0;
    if (rc == 0 && by.cert != NULL) {
        rc = signer_check(by.cert, e);
    }
    if (rc == 0) {
        ERR_clear_error();
        EVP_PKEY *own = s->key_pem.len > 0 ? pem_parse_key(s->key_pem) : EVP_EC_gen("P-256");
        X509 *x = own == NULL ? NULL : X509_new();
        bool ok = x != NULL && fill(x, s, &by, own) && write_pem(x, own, cert, key);
        rc = ok ? 0 : ssl_error(e, "cannot create the certificate");
        if (ok && by.cert != NULL) {
            rc = certificate_check_names(x, by.cert, e);
        }
        if (ok && s->outlasts_signer != NULL && by.cert != NULL) {
            *s->outlasts_signer =
                ASN1_TIME_compare(X509_get0_notAfter(x), X509_get0_notAfter(by.cert)) > 0;
        }
        X509_free(x);
        EVP_PKEY_free(own);
    }
    X509_free(by.cert);
    EVP_PKEY_free(by.key);
    return rc;
}
