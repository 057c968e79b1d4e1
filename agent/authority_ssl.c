/* Ed25519 signs the same bytes alike each time, so the same key gives the same certificate on every
 * server. It has no time of its own for the same reason: it begins in the past, and has no end. */
#include "agent/authority.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#define PURPOSE "rollcall mesh authority 1"
#define NOT_BEFORE "2020-01-01T00:00:00Z"
#define NOT_AFTER "9999-12-31T23:59:59Z"
#define PURPOSE_ID "rollcall mesh cluster 1"

/* ---- texts ---- */

/* "0a:1b:..." */
static void put_hex(char *to, size_t size, const unsigned char *bytes, size_t n)
{
    to[0] = '\0';
    for (size_t i = 0; i < n && 3 * i + 3 <= size; i++) {
        (void)snprintf(to + 3 * i, size - 3 * i, i + 1 < n ? "%02x:" : "%02x", bytes[i]);
    }
}

/* A version 4 UUID of the first bytes. */
static void put_uuid(char out[UUID_LEN + 1], const uint8_t b[SEAL_KEY])
{
    (void)snprintf(out, UUID_LEN + 1,
                   "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", b[0],
                   b[1], b[2], b[3], b[4], b[5], (b[6] & 0x0f) | 0x40, b[7], (b[8] & 0x3f) | 0x80,
                   b[9], b[10], b[11], b[12], b[13], b[14], b[15]);
}

/* ---- one certificate ---- */

static bool add(X509 *x, X509V3_CTX *ctx, int nid, const char *value)
{
    X509_EXTENSION *ext = X509V3_EXT_conf_nid(NULL, ctx, nid, value);
    const bool ok = ext != NULL && X509_add_ext(x, ext, -1) == 1; /* copies it */
    X509_EXTENSION_free(ext);
    return ok;
}

static bool fill(X509 *x, EVP_PKEY *key, const char *domain)
{
    char uri[API_TRUST_DOMAIN + 16];
    unsigned char public[SEAL_KEY];
    size_t n = sizeof public;
    uint64_t serial = 0;
    X509V3_CTX ctx;
    X509_NAME *name = X509_get_subject_name(x);
    bool ok = EVP_PKEY_get_raw_public_key(key, public, &n) == 1;
    for (size_t i = 0; ok && i < sizeof serial; i++) {
        serial = serial << 8 | public[i];
    }
    (void)snprintf(uri, sizeof uri, "URI:spiffe://%s", domain); /* it fits */
    X509V3_set_ctx_nodb(&ctx);
    X509V3_set_ctx(&ctx, x, x, NULL, NULL, 0);
    return ok && X509_set_version(x, X509_VERSION_3) == 1 &&
           ASN1_INTEGER_set_uint64(X509_get_serialNumber(x), serial >> 1 | 1) == 1 &&
           ASN1_TIME_set_string_X509(X509_getm_notBefore(x), "20200101000000Z") == 1 &&
           ASN1_TIME_set_string_X509(X509_getm_notAfter(x), "99991231235959Z") == 1 &&
           X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_UTF8,
                                      (const unsigned char *)API_AUTHORITY_NAME, -1, -1, 0) == 1 &&
           X509_set_issuer_name(x, name) == 1 && X509_set_pubkey(x, key) == 1 &&
           add(x, &ctx, NID_subject_key_identifier, "hash") &&
           add(x, &ctx, NID_authority_key_identifier, "keyid:always") &&
           add(x, &ctx, NID_basic_constraints, "critical,CA:TRUE") &&
           add(x, &ctx, NID_key_usage, "critical,keyCertSign,cRLSign") &&
           add(x, &ctx, NID_subject_alt_name, uri) && X509_sign(x, key, NULL) > 0;
}

static bool show(X509 *x, struct api_root *out)
{
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    char *p;
    BIO *pem = BIO_new(BIO_s_mem());
    const ASN1_OCTET_STRING *id = X509_get0_subject_key_id(x);
    bool ok = pem != NULL && id != NULL && PEM_write_bio_X509(pem, x) == 1 &&
              X509_digest(x, EVP_sha1(), digest, &n) == 1 &&
              ASN1_INTEGER_get_uint64(&out->serial, X509_get0_serialNumber(x)) == 1;
    const long len = ok ? BIO_get_mem_data(pem, &p) : 0;
    ok = ok && len > 0 && (size_t)len < sizeof out->pem;
    if (ok) {
        out->not_before = NOT_BEFORE;
        out->not_after = NOT_AFTER;
        memcpy(out->pem, p, (size_t)len);
        out->pem[len] = '\0';
        put_hex(out->id, sizeof out->id, digest, n);
        put_hex(out->key_id, sizeof out->key_id, ASN1_STRING_get0_data(id),
                (size_t)ASN1_STRING_length(id));
    }
    BIO_free(pem);
    return ok;
}

static void authority_free_root(struct certificate_issuer *root)
{
    X509_free(root->certificate);
    EVP_PKEY_free(root->key);
}

static bool make_root(const uint8_t seed[SEAL_KEY],
                      const char *domain,
                      struct certificate_issuer *out)
{
    out->key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, SEAL_KEY);
    out->certificate = X509_new();
    const bool ok =
        out->key != NULL && out->certificate != NULL && fill(out->certificate, out->key, domain);
    if (!ok) {
        authority_free_root(out);
    }
    return ok;
}

static unsigned authority_make_roots(const struct server_keys *keys,
                                     char domain[API_TRUST_DOMAIN],
                                     struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX])
{
    uint8_t seeds[SERVER_KEYS_MAX][SEAL_KEY];
    char id[UUID_LEN + 1];
    unsigned n = server_keys_derive(keys, PURPOSE_ID, seeds);
    if (n == 0) {
        return 0;
    }
    put_uuid(id, seeds[n - 1]); /* the oldest: it stays when the key in use changes */
    (void)snprintf(domain, API_TRUST_DOMAIN, "%s.consul", id); /* it fits */
    n = server_keys_derive_signing(keys, PURPOSE, seeds);
    unsigned made = 0;
    for (unsigned i = 0; i < n && i < CERTIFICATE_ISSUERS_MAX && made == i; i++) {
        made += make_root(seeds[i], domain, &out[i]) ? 1 : 0;
    }
    OPENSSL_cleanse(seeds, sizeof seeds);
    return made;
}

unsigned authority_issuers(const struct server_keys *keys,
                           struct certificate_issuer out[CERTIFICATE_ISSUERS_MAX])
{
    char domain[API_TRUST_DOMAIN];
    return authority_make_roots(keys, domain, out);
}

/* ---- struct api_authority ---- */

static unsigned list_roots(void *arg, char domain[API_TRUST_DOMAIN], struct api_root *out)
{
    const struct authority *a = arg;
    struct certificate_issuer roots[CERTIFICATE_ISSUERS_MAX];
    const unsigned n = authority_make_roots(a->keys, domain, roots);
    unsigned shown = 0;
    for (unsigned i = 0; i < n; i++) {
        if (shown == i && i < API_ROOTS_MAX && show(roots[i].certificate, &out[i])) {
            shown++;
        }
        authority_free_root(&roots[i]);
    }
    return shown;
}

struct api_authority authority_for_api(struct authority *a)
{
    return (struct api_authority){.arg = a, .roots = list_roots};
}
