#include "cli/tls/pem.h"

#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

static BIO *pem_open(struct slice text)
{
    return text.len > 0 && text.len <= INT_MAX ? BIO_new_mem_buf(text.p, (int)text.len) : NULL;
}

X509 *pem_parse_certificate(struct slice text)
{
    BIO *bio = pem_open(text);
    X509 *cert = bio != NULL ? PEM_read_bio_X509(bio, NULL, NULL, NULL) : NULL;
    BIO_free(bio);
    ERR_clear_error();
    return cert;
}

EVP_PKEY *pem_parse_key(struct slice text)
{
    char empty_passphrase[] = ""; /* without it, OpenSSL prompts on the terminal */
    BIO *bio = pem_open(text);
    EVP_PKEY *key = bio != NULL ? PEM_read_bio_PrivateKey(bio, NULL, NULL, empty_passphrase) : NULL;
    BIO_free(bio);
    ERR_clear_error();
    return key;
}

bool pem_fingerprint(struct slice cert, char out[PEM_FINGERPRINT_SIZE])
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    X509 *parsed = pem_parse_certificate(cert);
    const bool ok = parsed != NULL && X509_digest(parsed, EVP_sha256(), digest, &size) == 1 &&
                    OPENSSL_buf2hexstr_ex(out, PEM_FINGERPRINT_SIZE, NULL, digest, size, ':') == 1;
    X509_free(parsed);
    return ok;
}

bool pem_key_matches(struct slice cert, struct slice key)
{
    X509 *parsed = pem_parse_certificate(cert);
    EVP_PKEY *private_key = pem_parse_key(key);
    const bool matches =
        parsed != NULL && private_key != NULL && X509_check_private_key(parsed, private_key) == 1;
    X509_free(parsed);
    EVP_PKEY_free(private_key);
    ERR_clear_error();
    return matches;
}

bool pem_is_signed_by(struct slice cert, struct slice ca)
{
    X509 *parsed = pem_parse_certificate(cert);
    X509 *issuer = pem_parse_certificate(ca);
    const bool is_signed =
        parsed != NULL && issuer != NULL && X509_verify(parsed, X509_get0_pubkey(issuer)) == 1;
    X509_free(parsed);
    X509_free(issuer);
    ERR_clear_error();
    return is_signed;
}

json_t *pem_dns_names(struct slice cert)
{
    X509 *parsed = pem_parse_certificate(cert);
    if (parsed == NULL) {
        return NULL;
    }
    json_t *result = json_array();
    GENERAL_NAMES *names = X509_get_ext_d2i(parsed, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type == GEN_DNS) {
            const char *text = (const char *)ASN1_STRING_get0_data(name->d.dNSName);
            const size_t length = (size_t)ASN1_STRING_length(name->d.dNSName);
            (void)json_array_append_new(result, json_stringn(text, length)); /* omits non-text */
        }
    }
    GENERAL_NAMES_free(names);
    X509_free(parsed);
    return result;
}

static bool pem_is_at_end(void)
{
    const bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    return at_end;
}

bool pem_parse_all(struct slice text, STACK_OF(X509) * certs, STACK_OF(X509_CRL) * crls)
{
    if (text.len == 0) {
        return true;
    }
    BIO *bio = pem_open(text);
    if (bio == NULL) {
        return false;
    }
    X509 *cert;
    do {
        cert = PEM_read_bio_X509_AUX(bio, NULL, NULL, NULL);
    } while (cert != NULL && sk_X509_push(certs, cert) > 0);
    bool ok = pem_is_at_end() && cert == NULL && BIO_reset(bio) == 1;
    X509_CRL *crl;
    do {
        crl = PEM_read_bio_X509_CRL(bio, NULL, NULL, NULL);
    } while (crl != NULL && sk_X509_CRL_push(crls, crl) > 0);
    ok = pem_is_at_end() && crl == NULL && ok;
    X509_free(cert);
    X509_CRL_free(crl);
    BIO_free(bio);
    return ok;
}

/* Returns the first line of @text that starts with @prefix, including its line feed. */
static struct slice pem_find_line(struct slice text, struct slice prefix)
{
    while (text.len > 0) {
        const char *feed = memchr(text.p, '\n', text.len);
        const struct slice line =
            slice_of(text.p, feed != NULL ? (size_t)(feed - text.p) + 1 : text.len);
        if (slice_starts(line, prefix)) {
            return line;
        }
        text = slice_from(text, line.len);
    }
    return text;
}

struct slice pem_first_certificate(struct slice text)
{
    const struct slice first = pem_find_line(text, SLICE_LIT("-----BEGIN CERTIFICATE-----"));
    if (first.len == 0) {
        return first;
    }
    const struct slice last = pem_find_line(slice_from(text, (size_t)(first.p - text.p)),
                                            SLICE_LIT("-----END CERTIFICATE-----"));
    return last.len == 0 ? last : slice_of(first.p, (size_t)(last.p - first.p) + last.len);
}

bool pem_add_certificate(struct buf *out, const X509 *cert)
{
    BIO *bio = BIO_new(BIO_s_mem());
    const bool ok = bio != NULL && PEM_write_bio_X509(bio, cert) == 1;
    if (ok) {
        char *text;
        const long length = BIO_get_mem_data(bio, &text);
        buf_add(out, text, (size_t)length);
    }
    BIO_free(bio);
    return ok;
}
