/* A token is three parts with dots between them, each in base64 for URLs: header, claims, signature
 * over the two as they are written. ECDSA signatures are two numbers side by side there, and a DER
 * sequence for the library. */
#include "api/acl/jwt.h"

#include <stdlib.h>
#include <string.h>

#include <openssl/bio.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

#include "base/buf.h"
#include "base/encoding.h"

enum { KID_MAX = 127 };

struct jwt_keys {
    unsigned n;
    struct {
        EVP_PKEY *pkey;
        char kid[KID_MAX + 1]; /* "": it has none */
    } keys[JWT_KEYS_MAX];
};

struct jwt_keys *jwt_keys_new(void)
{
    return calloc(1, sizeof(struct jwt_keys));
}

void jwt_keys_free(struct jwt_keys *k)
{
    for (unsigned i = 0; k != NULL && i < k->n; i++) {
        EVP_PKEY_free(k->keys[i].pkey);
    }
    free(k);
}

/* @pkey is taken over. */
static int add(struct jwt_keys *k, EVP_PKEY *pkey, const char *kid, struct errmsg *e)
{
    if (k->n == JWT_KEYS_MAX) {
        EVP_PKEY_free(pkey);
        return err_set(e, E_FULL, "there are more than %d keys", JWT_KEYS_MAX);
    }
    k->keys[k->n].pkey = pkey;
    if (kid != NULL && strlen(kid) <= KID_MAX) {
        memcpy(k->keys[k->n].kid, kid, strlen(kid) + 1);
    }
    k->n++;
    return 0;
}

/* ---- keys ---- */

int jwt_keys_add_pem(struct jwt_keys *k, struct slice pem, struct errmsg *e)
{
    BIO *in = pem.len > 1024 * 1024 ? NULL : BIO_new_mem_buf(pem.p, (int)pem.len);
    EVP_PKEY *pkey = in == NULL ? NULL : PEM_read_bio_PUBKEY(in, NULL, NULL, NULL);
    if (pkey == NULL && in != NULL) {
        BIO_free(in);
        in = BIO_new_mem_buf(pem.p, (int)pem.len);
        X509 *x = in == NULL ? NULL : PEM_read_bio_X509(in, NULL, NULL, NULL);
        pkey = x == NULL ? NULL : X509_get_pubkey(x);
        X509_free(x);
    }
    BIO_free(in);
    return pkey != NULL ? add(k, pkey, NULL, e)
                        : err_set(e, E_INVAL, "a key is not a PEM public key or certificate");
}

static bool member(const json_t *jwk, const char *name, struct buf *out)
{
    const char *text = json_string_value(json_object_get(jwk, name));
    return text != NULL && base64url_decode(slice_str(text), out) && out->len > 0;
}

static EVP_PKEY *from_params(const char *type, OSSL_PARAM_BLD *b)
{
    OSSL_PARAM *params = OSSL_PARAM_BLD_to_param(b);
    EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
    EVP_PKEY *pkey = NULL;
    if (params != NULL && ctx != NULL && EVP_PKEY_fromdata_init(ctx) == 1 &&
        EVP_PKEY_fromdata(ctx, &pkey, EVP_PKEY_PUBLIC_KEY, params) != 1) {
        pkey = NULL;
    }
    EVP_PKEY_CTX_free(ctx);
    OSSL_PARAM_free(params);
    return pkey;
}

static EVP_PKEY *rsa_key(const json_t *jwk)
{
    struct buf n = BUF_INIT;
    struct buf exp = BUF_INIT;
    EVP_PKEY *pkey = NULL;
    OSSL_PARAM_BLD *b = OSSL_PARAM_BLD_new();
    if (b != NULL && member(jwk, "n", &n) && member(jwk, "e", &exp) && n.len <= 2048) {
        BIGNUM *bn = BN_bin2bn((const unsigned char *)n.p, (int)n.len, NULL);
        BIGNUM *be = BN_bin2bn((const unsigned char *)exp.p, (int)exp.len, NULL);
        if (bn != NULL && be != NULL && OSSL_PARAM_BLD_push_BN(b, OSSL_PKEY_PARAM_RSA_N, bn) == 1 &&
            OSSL_PARAM_BLD_push_BN(b, OSSL_PKEY_PARAM_RSA_E, be) == 1) {
            pkey = from_params("RSA", b);
        }
        BN_free(bn);
        BN_free(be);
    }
    OSSL_PARAM_BLD_free(b);
    buf_fini(&n);
    buf_fini(&exp);
    return pkey;
}

static EVP_PKEY *ec_key(const json_t *jwk)
{
    static const struct {
        const char *curve, *name;
        size_t size;
    } curves[] = {{"P-256", "P-256", 32}, {"P-384", "P-384", 48}, {"P-521", "P-521", 66}};
    const char *curve = json_string_value(json_object_get(jwk, "crv"));
    struct buf point = BUF_INIT;
    EVP_PKEY *pkey = NULL;
    OSSL_PARAM_BLD *b = OSSL_PARAM_BLD_new();
    buf_put_u8(&point, 4); /* not compressed */
    bool good = b != NULL && curve != NULL && member(jwk, "x", &point) && member(jwk, "y", &point);
    for (size_t i = 0; good && i < 3; i++) {
        if (strcmp(curve, curves[i].curve) == 0 && point.len == 1 + 2 * curves[i].size &&
            OSSL_PARAM_BLD_push_utf8_string(b, OSSL_PKEY_PARAM_GROUP_NAME, curves[i].name, 0) ==
                1 &&
            OSSL_PARAM_BLD_push_octet_string(b, OSSL_PKEY_PARAM_PUB_KEY, point.p, point.len) == 1) {
            pkey = from_params("EC", b);
        }
    }
    OSSL_PARAM_BLD_free(b);
    buf_fini(&point);
    return pkey;
}

static EVP_PKEY *ed_key(const json_t *jwk)
{
    const char *curve = json_string_value(json_object_get(jwk, "crv"));
    struct buf x = BUF_INIT;
    EVP_PKEY *pkey = NULL;
    if (curve != NULL && strcmp(curve, "Ed25519") == 0 && member(jwk, "x", &x)) {
        pkey =
            EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, (const unsigned char *)x.p, x.len);
    }
    buf_fini(&x);
    return pkey;
}

int jwt_keys_add_set(struct jwt_keys *k, struct slice json, struct errmsg *e)
{
    json_error_t fault;
    json_t *root = json_loadb(json.p, json.len, 0, &fault);
    const json_t *keys = json_object_get(root, "keys");
    int rc = json_is_array(keys)
                 ? 0
                 : err_set(e, E_INVAL, "the document is not a JSON object with a \"keys\" array");
    for (size_t i = 0; rc == 0 && i < json_array_size(keys); i++) {
        const json_t *jwk = json_array_get(keys, i);
        const char *type = json_string_value(json_object_get(jwk, "kty"));
        const char *use = json_string_value(json_object_get(jwk, "use"));
        EVP_PKEY *pkey = NULL;
        if (type != NULL && (use == NULL || strcmp(use, "sig") == 0)) {
            pkey = strcmp(type, "RSA") == 0   ? rsa_key(jwk)
                   : strcmp(type, "EC") == 0  ? ec_key(jwk)
                   : strcmp(type, "OKP") == 0 ? ed_key(jwk)
                                              : NULL;
        }
        rc = pkey != NULL ? add(k, pkey, json_string_value(json_object_get(jwk, "kid")), e) : 0;
    }
    json_decref(root);
    return rc;
}

/* ---- signatures ---- */

enum scheme { PKCS1, PSS, ECDSA, EDDSA };

static const struct algorithm {
    const char *name;
    enum scheme scheme;
    const char *digest;
    int key;      /* EVP_PKEY_... */
    int key_bits; /* of a curve; 0: any */
} algorithms[] = {
    {"RS256", PKCS1, "SHA256", EVP_PKEY_RSA, 0},  {"RS384", PKCS1, "SHA384", EVP_PKEY_RSA, 0},
    {"RS512", PKCS1, "SHA512", EVP_PKEY_RSA, 0},  {"PS256", PSS, "SHA256", EVP_PKEY_RSA, 0},
    {"PS384", PSS, "SHA384", EVP_PKEY_RSA, 0},    {"PS512", PSS, "SHA512", EVP_PKEY_RSA, 0},
    {"ES256", ECDSA, "SHA256", EVP_PKEY_EC, 256}, {"ES384", ECDSA, "SHA384", EVP_PKEY_EC, 384},
    {"ES512", ECDSA, "SHA512", EVP_PKEY_EC, 521}, {"EdDSA", EDDSA, NULL, EVP_PKEY_ED25519, 0},
};

static bool is_allowed(const json_t *allowed, const char *name)
{
    if (json_array_size(allowed) == 0) {
        return strcmp(name, "RS256") == 0;
    }
    for (size_t i = 0; i < json_array_size(allowed); i++) {
        const char *a = json_string_value(json_array_get(allowed, i));
        if (a != NULL && strcmp(a, name) == 0) {
            return true;
        }
    }
    return false;
}

static const struct algorithm *algorithm_of(const json_t *header, const json_t *allowed)
{
    const char *name = json_string_value(json_object_get(header, "alg"));
    for (size_t i = 0; name != NULL && i < sizeof algorithms / sizeof algorithms[0]; i++) {
        if (strcmp(algorithms[i].name, name) == 0 && is_allowed(allowed, name)) {
            return &algorithms[i];
        }
    }
    return NULL;
}

/* Two numbers side by side to a DER sequence, which the caller frees with OPENSSL_free(). */
static int der_of(struct slice raw, unsigned char **der)
{
    int half = (int)raw.len / 2;
    const unsigned char *p = (const unsigned char *)raw.p;
    ECDSA_SIG *sig = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(p, half, NULL);
    BIGNUM *s = BN_bin2bn(p + half, half, NULL);
    int n = 0;
    *der = NULL;
    if (sig != NULL && r != NULL && s != NULL && ECDSA_SIG_set0(sig, r, s) == 1) {
        r = s = NULL; /* they are the signature's now */
        n = i2d_ECDSA_SIG(sig, der);
    }
    BN_free(r);
    BN_free(s);
    ECDSA_SIG_free(sig);
    return n;
}

static bool signed_by(const struct algorithm *a,
                      EVP_PKEY *pkey,
                      struct slice text,
                      struct slice sig)
{
    if (EVP_PKEY_get_base_id(pkey) != a->key ||
        (a->key_bits != 0 && (EVP_PKEY_get_bits(pkey) != a->key_bits ||
                              sig.len != (size_t)(a->key_bits + 7) / 8 * 2))) {
        return false;
    }
    unsigned char *der = NULL;
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    EVP_PKEY_CTX *pctx;
    bool good =
        ctx != NULL &&
        EVP_DigestVerifyInit_ex(ctx, &pctx, a->digest, NULL, NULL, pkey, NULL) == 1 &&
        (a->scheme != PSS || (EVP_PKEY_CTX_set_rsa_padding(pctx, RSA_PKCS1_PSS_PADDING) == 1 &&
                              EVP_PKEY_CTX_set_rsa_pss_saltlen(pctx, RSA_PSS_SALTLEN_DIGEST) == 1));
    if (good && a->scheme == ECDSA) {
        int n = der_of(sig, &der);
        sig = slice_of((const char *)der, n < 0 ? 0 : (size_t)n);
    }
    good = good && sig.len > 0 &&
           EVP_DigestVerify(ctx, (const unsigned char *)sig.p, sig.len,
                            (const unsigned char *)text.p, text.len) == 1;
    EVP_MD_CTX_free(ctx);
    OPENSSL_free(der);
    return good;
}

static bool signed_by_any(const struct jwt_keys *k,
                          const struct algorithm *a,
                          const char *kid,
                          struct slice text,
                          struct slice sig)
{
    for (unsigned i = 0; i < k->n; i++) {
        bool other = kid != NULL && kid[0] != '\0' && k->keys[i].kid[0] != '\0' &&
                     strcmp(kid, k->keys[i].kid) != 0;
        if (!other && signed_by(a, k->keys[i].pkey, text, sig)) {
            return true;
        }
    }
    return false;
}

/* ---- tokens ---- */

static json_t *part(struct slice text)
{
    struct buf b = BUF_INIT;
    json_error_t fault;
    json_t *v =
        base64url_decode(text, &b) ? json_loadb(b.p, b.len, JSON_REJECT_DUPLICATES, &fault) : NULL;
    buf_fini(&b);
    if (!json_is_object(v)) {
        json_decref(v);
        return NULL;
    }
    return v;
}

struct jwt_parts {
    json_t *header;
    json_t *body;
    struct slice text; /* the bytes that are signed */
    struct buf signature;
};

/* Decodes @token. Returns false if it is malformed. Call jwt_parts_fini() in either case. */
static bool jwt_parts_decode(struct slice token, struct jwt_parts *out)
{
    const char *first = token.len == 0 ? NULL : memchr(token.p, '.', token.len);
    const char *last = token.len == 0 ? NULL : memrchr(token.p, '.', token.len);
    *out = (struct jwt_parts){.signature = BUF_INIT};
    if (token.len > JWT_MAX || first == NULL || first == last) {
        return false;
    }
    out->text = slice_of(token.p, (size_t)(last - token.p));
    out->header = part(slice_of(token.p, (size_t)(first - token.p)));
    out->body = part(slice_of(first + 1, (size_t)(last - first) - 1));
    return out->header != NULL && out->body != NULL &&
           base64url_decode(slice_from(token, out->text.len + 1), &out->signature);
}

static void jwt_parts_fini(struct jwt_parts *parts)
{
    json_decref(parts->header);
    json_decref(parts->body);
    buf_fini(&parts->signature);
}

json_t *jwt_unverified_claims(struct slice token)
{
    struct jwt_parts parts;
    json_t *claims = jwt_parts_decode(token, &parts) ? json_incref(parts.body) : NULL;
    jwt_parts_fini(&parts);
    return claims;
}

struct slice jwt_trim(struct slice token)
{
    while (token.len > 0 && (unsigned char)token.p[0] <= ' ') {
        token = slice_from(token, 1);
    }
    while (token.len > 0 && (unsigned char)token.p[token.len - 1] <= ' ') {
        token.len--;
    }
    return token;
}

int jwt_verify(const struct jwt_keys *keys,
               struct slice token,
               const json_t *allowed,
               json_t **claims,
               struct errmsg *e)
{
    struct jwt_parts parts;
    const bool good = jwt_parts_decode(token, &parts);
    const json_t *header = parts.header;
    const struct algorithm *a = good ? algorithm_of(header, allowed) : NULL;
    int rc = 0;
    if (!good) {
        rc = err_set(e, E_INVAL, "the bearer token is not a valid JSON Web Token");
    } else if (a == NULL) {
        rc = err_set(e, E_DENIED, "its signature algorithm is not in JWTSupportedAlgs");
    } else if (json_object_get(header, "crit") != NULL) { /* RFC 7515 4.1.11 */
        rc = err_set(e, E_INVAL, "it has a \"crit\" header, which is not supported");
    } else if (!signed_by_any(keys, a, json_string_value(json_object_get(header, "kid")),
                              parts.text, buf_slice(&parts.signature))) {
        rc = err_set(e, E_DENIED, "its signature does not match any known signing key");
    }
    *claims = rc == 0 ? json_incref(parts.body) : NULL;
    jwt_parts_fini(&parts);
    return rc;
}
