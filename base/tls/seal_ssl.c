/* HKDF gives one block here, so it is two HMACs: extract, and expand with a counter of 1. */
#include "base/tls/seal.h"

#include <assert.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <pthread.h>
#include <string.h>

#include "base/rand.h"

static void hmac(const uint8_t *key, size_t key_len, const void *p, size_t n, uint8_t out[SEAL_KEY])
{
    unsigned len = 0;
    const unsigned char *done = HMAC(EVP_sha256(), key, (int)key_len, p, n, out, &len);
    assert(done != NULL && len == SEAL_KEY); /* it fails only for a hash that is missing */
    (void)done;
}

void seal_key(struct slice secret, const char *purpose, uint8_t key[SEAL_KEY])
{
    static const uint8_t no_salt[SEAL_KEY];
    uint8_t extracted[SEAL_KEY];
    uint8_t info[SEAL_PURPOSE_MAX + 1];
    size_t n = strlen(purpose);
    assert(n <= SEAL_PURPOSE_MAX);
    memcpy(info, purpose, n);
    info[n] = 1;
    hmac(no_salt, sizeof no_salt, secret.len == 0 ? "" : secret.p, secret.len, extracted);
    hmac(extracted, sizeof extracted, info, n + 1, key);
    OPENSSL_cleanse(extracted, sizeof extracted);
}

/* OpenSSL would look for the cipher anew each time, which takes longer than opening a short seal.
 * It stays until the process ends. */
static EVP_CIPHER *cipher;
static pthread_once_t cipher_once = PTHREAD_ONCE_INIT;

static void find_cipher(void)
{
    cipher = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
}

static const EVP_CIPHER *aes_gcm(void)
{
    (void)pthread_once(&cipher_once, find_cipher); /* fails only for bad arguments */
    return cipher != NULL ? cipher : EVP_aes_256_gcm();
}

void seal_add(const uint8_t key[SEAL_KEY], struct slice about, struct slice plain, struct buf *out)
{
    const bool fits = plain.len <= SEAL_PLAIN_MAX && about.len <= SEAL_PLAIN_MAX;
    const size_t size = fits ? SEAL_NONCE + plain.len + SEAL_TAG : 0;
    unsigned char *to = fits ? (unsigned char *)buf_reserve(out, size) : NULL;
    EVP_CIPHER_CTX *ctx = to == NULL ? NULL : EVP_CIPHER_CTX_new();
    int n = 0;
    int rest = 0;
    bool ok = ctx != NULL;
    if (ok) {
        unsigned char *text = to + SEAL_NONCE;
        rand_bytes(to, SEAL_NONCE);
        ok = EVP_EncryptInit_ex(ctx, aes_gcm(), NULL, key, to) == 1 &&
             (about.len == 0 || EVP_EncryptUpdate(ctx, NULL, &n, (const unsigned char *)about.p,
                                                  (int)about.len) == 1) &&
             (plain.len == 0 || EVP_EncryptUpdate(ctx, text, &n, (const unsigned char *)plain.p,
                                                  (int)plain.len) == 1) &&
             EVP_EncryptFinal_ex(ctx, text + plain.len, &rest) == 1 &&
             EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_GCM_GET_TAG, SEAL_TAG, text + plain.len) == 1;
    }
    out->len += ok ? size : 0;
    out->failed = out->failed || !ok;
    EVP_CIPHER_CTX_free(ctx);
}

bool seal_open(const uint8_t key[SEAL_KEY],
               struct slice about,
               struct slice sealed,
               struct buf *out)
{
    if (sealed.len < SEAL_NONCE + SEAL_TAG ||
        sealed.len > (size_t)SEAL_PLAIN_MAX + SEAL_NONCE + SEAL_TAG || about.len > SEAL_PLAIN_MAX) {
        return false;
    }
    const size_t len = sealed.len - SEAL_NONCE - SEAL_TAG;
    const unsigned char *from = (const unsigned char *)sealed.p;
    unsigned char tag[SEAL_TAG];
    memcpy(tag, from + SEAL_NONCE + len, sizeof tag);
    unsigned char *to = (unsigned char *)buf_reserve(out, len + 1); /* never of nothing */
    EVP_CIPHER_CTX *ctx = to == NULL ? NULL : EVP_CIPHER_CTX_new();
    int n = 0;
    int rest = 0;
    bool ok = ctx != NULL && EVP_DecryptInit_ex(ctx, aes_gcm(), NULL, key, from) == 1 &&
              (about.len == 0 || EVP_DecryptUpdate(ctx, NULL, &n, (const unsigned char *)about.p,
                                                   (int)about.len) == 1) &&
              (len == 0 || EVP_DecryptUpdate(ctx, to, &n, from + SEAL_NONCE, (int)len) == 1) &&
              EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_GCM_SET_TAG, SEAL_TAG, tag) == 1 &&
              EVP_DecryptFinal_ex(ctx, to + len, &rest) == 1;
    out->len += ok ? len : 0;
    EVP_CIPHER_CTX_free(ctx);
    return ok;
}
