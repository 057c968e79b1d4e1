/* JSON Web Tokens: only a signature by a known key, with an allowed algorithm, over exactly this
 * text counts. The keys are made here, the tokens signed as an issuer does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>
#include <openssl/bio.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

#include "api/acl/jwt.h"
#include "base/buf.h"

static void add_base64(struct buf *b, const void *p, size_t n)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    const unsigned char *in = p;
    unsigned bits = 0;
    unsigned have = 0;
    for (size_t i = 0; i < n; i++) {
        bits = bits << 8 | in[i];
        for (have += 8; have >= 6; have -= 6) {
            buf_add_char(b, digits[bits >> (have - 6) & 63]);
        }
    }
    if (have > 0) {
        buf_add_char(b, digits[bits << (6 - have) & 63]);
    }
}

/* A signature as in a token: ECDSA's two numbers side by side. */
static void add_signature(struct buf *b, EVP_PKEY *key, const char *digest, struct slice text)
{
    unsigned char sig[1024];
    size_t n = sizeof sig;
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    assert_int_equal(EVP_DigestSignInit_ex(ctx, NULL, digest, NULL, NULL, key, NULL), 1);
    assert_int_equal(EVP_DigestSign(ctx, sig, &n, (const unsigned char *)text.p, text.len), 1);
    EVP_MD_CTX_free(ctx);
    if (EVP_PKEY_get_base_id(key) == EVP_PKEY_EC) {
        const unsigned char *p = sig;
        ECDSA_SIG *s = d2i_ECDSA_SIG(NULL, &p, (long)n);
        unsigned char raw[64];
        assert_int_equal(BN_bn2binpad(ECDSA_SIG_get0_r(s), raw, 32), 32);
        assert_int_equal(BN_bn2binpad(ECDSA_SIG_get0_s(s), raw + 32, 32), 32);
        ECDSA_SIG_free(s);
        add_base64(b, raw, sizeof raw);
    } else {
        add_base64(b, sig, n);
    }
}

static void make_token(struct buf *b,
                       const char *alg,
                       EVP_PKEY *key,
                       const char *digest,
                       const char *claims)
{
    char header[64];
    int n = snprintf(header, sizeof header, "{\"alg\":\"%s\"}", alg);
    buf_reset(b);
    add_base64(b, header, (size_t)n);
    buf_add_char(b, '.');
    add_base64(b, claims, strlen(claims));
    struct buf text = BUF_INIT;
    buf_add_slice(&text, buf_slice(b));
    buf_add_char(b, '.');
    if (key != NULL) {
        add_signature(b, key, digest, buf_slice(&text));
    }
    buf_fini(&text);
}

static struct jwt_keys *known(EVP_PKEY *key)
{
    struct errmsg e;
    char *pem;
    BIO *out = BIO_new(BIO_s_mem());
    struct jwt_keys *k = jwt_keys_new();
    assert_int_equal(PEM_write_bio_PUBKEY(out, key), 1);
    long n = BIO_get_mem_data(out, &pem);
    assert_int_equal(jwt_keys_add_pem(k, slice_of(pem, (size_t)n), &e), 0);
    BIO_free(out);
    return k;
}

static int verify(const struct jwt_keys *k, const struct buf *token, const char *allowed)
{
    struct errmsg e;
    json_t *claims;
    json_t *algs = json_loads(allowed, 0, NULL);
    int rc = jwt_verify(k, buf_slice(token), algs, &claims, &e);
    if (rc == 0) {
        assert_string_equal(json_string_value(json_object_get(claims, "sub")), "x");
    }
    json_decref(claims);
    json_decref(algs);
    return rc;
}

static void each_kind_of_key_signs(void **state)
{
    (void)state;
    static const struct {
        const char *alg, *digest, *type, *arg;
    } rows[] = {{"RS256", "SHA256", "RSA", NULL},
                {"ES256", "SHA256", "EC", "P-256"},
                {"EdDSA", NULL, "ED25519", NULL}};
    struct buf token = BUF_INIT;
    for (size_t i = 0; i < 3; i++) {
        EVP_PKEY *key = i == 0   ? EVP_PKEY_Q_keygen(NULL, NULL, "RSA", (size_t)2048)
                        : i == 1 ? EVP_PKEY_Q_keygen(NULL, NULL, "EC", rows[i].arg)
                                 : EVP_PKEY_Q_keygen(NULL, NULL, rows[i].type);
        EVP_PKEY *other = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
        struct jwt_keys *k = known(key);
        struct jwt_keys *wrong = known(other);
        make_token(&token, rows[i].alg, key, rows[i].digest, "{\"sub\":\"x\"}");
        assert_int_equal(verify(k, &token, "[\"RS256\",\"ES256\",\"EdDSA\"]"), 0);
        assert_int_equal(verify(wrong, &token, "[\"RS256\",\"ES256\",\"EdDSA\"]"), E_DENIED);
        assert_int_equal(verify(k, &token, "[\"PS512\"]"), E_DENIED); /* not with this algorithm */
        token.p[strlen("eyJhbGciOiJS")] ^= 1;                         /* another text, or none */
        assert_int_not_equal(verify(k, &token, "[\"RS256\",\"ES256\",\"EdDSA\"]"), 0);
        jwt_keys_free(k);
        jwt_keys_free(wrong);
        EVP_PKEY_free(key);
        EVP_PKEY_free(other);
    }
    buf_fini(&token);
}

static void what_is_not_signed_is_refused(void **state)
{
    (void)state;
    static const char *const broken[] = {"", ".", "..", "a.b", "a.b.c", "e30.e30.", "!.!.!"};
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    struct jwt_keys *k = known(key);
    struct buf token = BUF_INIT;
    make_token(&token, "none", NULL, NULL, "{\"sub\":\"x\"}");
    assert_int_equal(verify(k, &token, "[\"none\",\"ES256\"]"), E_DENIED);
    make_token(&token, "ES256", NULL, NULL, "{\"sub\":\"x\"}");
    assert_int_equal(verify(k, &token, "[\"ES256\"]"), E_DENIED);
    /* An extension that must be understood, and that nobody here does. */
    make_token(&token, "ES256\",\"crit\":[\"b64\"],\"b64\":\"", key, "SHA256", "{\"sub\":\"x\"}");
    assert_int_equal(verify(k, &token, "[\"ES256\"]"), E_INVAL);
    for (size_t i = 0; i < sizeof broken / sizeof broken[0]; i++) {
        buf_reset(&token);
        buf_add_str(&token, broken[i]);
        assert_int_not_equal(verify(k, &token, "[\"ES256\"]"), 0);
    }
    buf_fini(&token);
    jwt_keys_free(k);
    EVP_PKEY_free(key);
}

static void keys_come_from_a_set_too(void **state)
{
    (void)state;
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    unsigned char point[65];
    size_t n;
    struct errmsg e;
    struct buf set = BUF_INIT;
    struct buf token = BUF_INIT;
    struct jwt_keys *k = jwt_keys_new();
    assert_int_equal(
        EVP_PKEY_get_octet_string_param(key, OSSL_PKEY_PARAM_PUB_KEY, point, sizeof point, &n), 1);
    buf_add_str(
        &set,
        "{\"keys\":[{\"kty\":\"oct\",\"k\":\"AA\"},{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"");
    add_base64(&set, point + 1, 32);
    buf_add_str(&set, "\",\"y\":\"");
    add_base64(&set, point + 33, 32);
    buf_add_str(&set, "\"}]}");
    assert_int_equal(jwt_keys_add_set(k, buf_slice(&set), &e), 0);
    make_token(&token, "ES256", key, "SHA256", "{\"sub\":\"x\"}");
    assert_int_equal(verify(k, &token, "[\"ES256\"]"), 0);
    assert_int_equal(jwt_keys_add_set(k, SLICE_LIT("[]"), &e), E_INVAL);
    assert_int_equal(jwt_keys_add_pem(k, SLICE_LIT("no key"), &e), E_INVAL);
    buf_fini(&set);
    buf_fini(&token);
    jwt_keys_free(k);
    EVP_PKEY_free(key);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_of_key_signs),
        cmocka_unit_test(what_is_not_signed_is_refused),
        cmocka_unit_test(keys_come_from_a_set_too),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
