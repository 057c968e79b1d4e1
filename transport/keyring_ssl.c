/* The first key is the primary. Changes are made to a copy, written to the file, and then count.
 * A client agent cannot refuse the servers' keys, so keyring_assign() applies them even unsaved. */
#include "transport/keyring.h"

#include <assert.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/encoding.h"
#include "base/log/log.h"
#include "base/rand.h"
#include "base/tls/seal.h"
#include "transport/frame.h"
#include "transport/keyring_file.h"

struct keyring {
    pthread_mutex_t lock;
    struct keyring_keys keys;
    char *path;      /* NULL: no file */
    bool is_unsaved; /* keyring_assign() has failed to write the file */
    bool verify_incoming;
    bool verify_outgoing;
    atomic_uint version;
    atomic_uint corrections;
    void (*changed)(void *arg);
    void *changed_arg;
};

/* ---- keys ---- */

/* @text as bytes. False: it is no key. */
static bool key_parse(struct slice text, struct keyring_key *key)
{
    unsigned char bytes[3 * KEYRING_TEXT / 4 + 3];
    if (text.len == 0 || text.len >= KEYRING_TEXT || text.len % 4 != 0) {
        return false;
    }
    size_t len;
    const bool good =
        base64_decode(text, (char *)bytes, &len) && (len == 16 || len == 24 || len == 32);
    if (good) {
        memset(key, 0, sizeof *key);
        memcpy(key->bytes, bytes, len);
        key->len = (uint8_t)len;
    }
    OPENSSL_cleanse(bytes, sizeof bytes);
    return good;
}

void keyring_key_text(const struct keyring_key *key, char text[KEYRING_TEXT])
{
    base64_encode(text, slice_of((const char *)key->bytes, key->len)); /* it fits by its size */
    text[base64_length(key->len)] = '\0';
}

static int keys_find(const struct keyring_keys *all, const struct keyring_key *key)
{
    for (unsigned i = 0; i < all->n; i++) {
        if (all->key[i].len == key->len &&
            CRYPTO_memcmp(all->key[i].bytes, key->bytes, key->len) == 0) {
            return (int)i;
        }
    }
    return -1;
}

int keyring_keys_add(struct keyring_keys *all, struct slice text, struct errmsg *e)
{
    struct keyring_key key;
    if (!key_parse(text, &key)) {
        return err_set(e, E_INVAL, "key size must be 16, 24 or 32 bytes, in base64");
    }
    if (keys_find(all, &key) >= 0) {
        return 0;
    }
    if (all->n == KEYRING_MAX) {
        return err_set(e, E_FULL, "the keyring is full (%d keys); remove an old key first",
                       KEYRING_MAX);
    }
    all->key[all->n++] = key;
    return 0;
}

/* ---- the ring ---- */

/* Who has changed `encrypt` and is still refused would not think of the file. */
static void tell_which_counts(const struct keyring *k, struct slice configured)
{
    struct keyring_key key;
    if (key_parse(configured, &key) && keys_find(&k->keys, &key) < 0) {
        log_warn("raft",
                 "Ignoring the encrypt setting because its key is not in the keyring file, which "
                 "takes precedence. Update the setting after a key rotation. If the file is "
                 "outdated instead, and other servers refuse this agent, delete the file: path=%s",
                 k->path);
    }
    OPENSSL_cleanse(&key, sizeof key);
}

int keyring_new(struct keyring **out, const struct keyring_options *o, struct errmsg *e)
{
    struct keyring *k = OPENSSL_secure_zalloc(sizeof *k);
    if (k == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    (void)pthread_mutex_init(&k->lock, NULL); /* fails only for attributes */
    k->verify_incoming = o->verify_incoming;
    k->verify_outgoing = o->verify_outgoing;
    k->path = o->path == NULL ? NULL : strdup(o->path);
    int rc = o->path == NULL ? E_NOTFOUND : keyring_file_read(o->path, &k->keys, e);
    bool given = o->key != NULL && o->key[0] != '\0';
    if (rc == E_NOTFOUND && given) {
        rc = keyring_keys_add(&k->keys, slice_str(o->key), e);
        if (rc != 0) {
            err_prefix(e, "encrypt");
        }
        rc = rc == 0 && k->path != NULL ? keyring_file_write(k->path, &k->keys, e) : rc;
    } else if (rc == E_NOTFOUND) {
        rc = 0;
    } else if (rc == 0 && given) {
        tell_which_counts(k, slice_str(o->key));
    }
    if (rc != 0) {
        keyring_free(k);
        return rc;
    }
    *out = k;
    return 0;
}

int keyring_from_list(struct keyring **out, const char *list, struct errmsg *e)
{
    struct keyring *k = NULL;
    int rc = keyring_new(&k, &(struct keyring_options){.key = NULL}, e);
    for (const char *at = list; rc == 0 && k != NULL; at++) {
        const size_t len = strcspn(at, ",");
        rc = keyring_keys_add(&k->keys, slice_of(at, len), e);
        at += len;
        if (rc == 0 && *at == '\0') {
            *out = k;
            return 0;
        }
    }
    keyring_free(k);
    return rc;
}

void keyring_free(struct keyring *k)
{
    if (k != NULL) {
        free(k->path);
        (void)pthread_mutex_destroy(&k->lock); /* nobody holds it */
        OPENSSL_secure_clear_free(k, sizeof *k);
    }
}

/* The keys as they are now, for the caller to cleanse. */
static struct keyring_keys take(struct keyring *k)
{
    struct keyring_keys keys = {.n = 0};
    if (k != NULL) {
        pthread_mutex_lock(&k->lock);
        keys = k->keys;
        pthread_mutex_unlock(&k->lock);
    }
    return keys;
}

static int change(struct keyring_keys *all,
                  enum reg_keyring_op op,
                  struct slice text,
                  struct errmsg *e)
{
    struct keyring_key key;
    if (op == REG_KEYRING_INSTALL) {
        return keyring_keys_add(all, text, e);
    }
    int at = key_parse(text, &key) ? keys_find(all, &key) : -1;
    if (at < 0) {
        return op == REG_KEYRING_REMOVE
                   ? 0 /* as in Consul */
                   : err_set(e, E_NOTFOUND, "requested key is not in the keyring");
    }
    if (op == REG_KEYRING_REMOVE && at == 0) {
        return err_set(e, E_INVAL, "removing the primary key is not allowed");
    }
    for (; op == REG_KEYRING_USE && at > 0; at--) {
        all->key[at] = all->key[at - 1];
    }
    if (op == REG_KEYRING_USE) {
        all->key[0] = key;
    } else {
        all->n--;
        memmove(&all->key[at], &all->key[at + 1], (all->n - (unsigned)at) * sizeof all->key[0]);
    }
    return 0;
}

static void keyring_publish(struct keyring *k, const struct keyring_keys *keys, bool is_correction)
{
    pthread_mutex_lock(&k->lock);
    k->keys = *keys;
    atomic_fetch_add(&k->corrections, is_correction);
    atomic_fetch_add(&k->version, 1); /* behind the keys: who sees it finds them */
    if (k->changed != NULL) {
        k->changed(k->changed_arg);
    }
    pthread_mutex_unlock(&k->lock);
}

/* @keys are the ring's from now on, in its file, too. */
static int replace(struct keyring *k, const struct keyring_keys *keys, struct errmsg *e)
{
    int rc = k->path != NULL ? keyring_file_write(k->path, keys, e) : 0;
    if (rc == 0) {
        keyring_publish(k, keys, false);
    }
    return rc;
}

int keyring_change(struct keyring *k, enum reg_keyring_op op, struct slice key, struct errmsg *e)
{
    struct keyring_keys keys = take(k);
    int rc = keys.n == 0
                 ? err_set(e, E_NOTFOUND,
                           op == REG_KEYRING_LIST ? "Keyring is empty" : "No keyring to modify")
                 : 0;
    if (rc == 0 && op != REG_KEYRING_LIST) {
        rc = change(&keys, op, key, e);
        rc = rc == 0 ? replace(k, &keys, e) : rc;
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    return rc;
}

unsigned keyring_list(struct keyring *k, char texts[KEYRING_MAX][KEYRING_TEXT])
{
    struct keyring_keys keys = take(k);
    const unsigned n = keys.n;
    for (unsigned i = 0; i < n; i++) {
        keyring_key_text(&keys.key[i], texts[i]);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    return n;
}

void keyring_watch(struct keyring *k, void (*changed)(void *arg), void *arg)
{
    pthread_mutex_lock(&k->lock);
    k->changed = changed;
    k->changed_arg = arg;
    pthread_mutex_unlock(&k->lock);
}

bool keyring_has_primary_of(struct keyring *k, struct keyring *other)
{
    struct keyring_keys ours = take(k);
    struct keyring_keys theirs = take(other);
    const bool has_key = theirs.n > 0 && keys_find(&ours, &theirs.key[0]) >= 0;
    OPENSSL_cleanse(&ours, sizeof ours);
    OPENSSL_cleanse(&theirs, sizeof theirs);
    return has_key;
}

bool keyring_is_empty(struct keyring *k)
{
    if (k == NULL) {
        return true;
    }
    pthread_mutex_lock(&k->lock);
    const bool empty = k->keys.n == 0;
    pthread_mutex_unlock(&k->lock);
    return empty;
}

/* ---- rings that servers fill themselves ---- */

int keyring_begin(struct keyring *k, struct errmsg *e)
{
    struct keyring_keys keys = take(k);
    int rc = 0;
    if (keys.n == 0) {
        keys.n = 1;
        keys.key[0].len = KEYRING_KEY_MAX;
        rand_bytes(keys.key[0].bytes, KEYRING_KEY_MAX);
        rc = replace(k, &keys, e);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    return rc;
}

void keyring_export(struct keyring *k, struct buf *out)
{
    struct keyring_keys keys = take(k);
    for (unsigned i = 0; i < keys.n; i++) {
        buf_put_bytes(out, slice_of((const char *)keys.key[i].bytes, keys.key[i].len));
    }
    OPENSSL_cleanse(&keys, sizeof keys);
}

/* Behind those that are there, unless it is one of them or there is no room. */
static void add_key(struct keyring_keys *all, const struct keyring_key *key)
{
    if (all->n < KEYRING_MAX && keys_find(all, key) < 0) {
        all->key[all->n++] = *key;
    }
}

int keyring_merge(struct keyring *k, struct slice list, bool leads, struct errmsg *e)
{
    struct keyring_keys ours = take(k);
    struct keyring_keys theirs = {.n = 0};
    struct rd rd = rd_of(list);
    int rc = 0;
    while (rc == 0 && rd_left(&rd) > 0) {
        struct slice bytes = rd_bytes(&rd);
        struct keyring_key key = {.len = (uint8_t)bytes.len};
        if (!rd_ok(&rd) || bytes.len != KEYRING_KEY_MAX) {
            rc = err_set(e, E_PROTO, "another server sent a malformed list of keys");
        } else {
            memcpy(key.bytes, bytes.p, bytes.len);
            add_key(&theirs, &key);
        }
        OPENSSL_cleanse(&key, sizeof key);
    }
    struct keyring_keys all = leads ? theirs : ours;
    const struct keyring_keys *rest = leads ? &ours : &theirs;
    for (unsigned i = 0; i < rest->n; i++) {
        add_key(&all, &rest->key[i]);
    }
    if (rc == 0 && (all.n != ours.n || memcmp(all.key, ours.key, all.n * sizeof all.key[0]) != 0)) {
        rc = replace(k, &all, e);
    }
    OPENSSL_cleanse(&ours, sizeof ours);
    OPENSSL_cleanse(&theirs, sizeof theirs);
    OPENSSL_cleanse(&all, sizeof all);
    return rc;
}

static bool keyring_decode_list(struct slice list, struct keyring_keys *out)
{
    struct rd rd = rd_of(list);
    while (rd_left(&rd) > 0) {
        const struct slice bytes = rd_bytes(&rd);
        if (out->n == KEYRING_MAX || (bytes.len != 16 && bytes.len != 24 && bytes.len != 32)) {
            return false;
        }
        memcpy(out->key[out->n].bytes, bytes.p, bytes.len);
        out->key[out->n++].len = (uint8_t)bytes.len;
    }
    return out->n > 0;
}

int keyring_assign(struct keyring *k, struct slice list, struct errmsg *e)
{
    struct keyring_keys ours = take(k);
    struct keyring_keys theirs = {.n = 0};
    int rc = 0;
    if (!keyring_decode_list(list, &theirs)) {
        rc = err_set(e, E_PROTO, "the server sent a malformed list of keys");
    } else if (theirs.n != ours.n ||
               memcmp(theirs.key, ours.key, ours.n * sizeof ours.key[0]) != 0) {
        rc = k->path != NULL ? keyring_file_update(k->path, &theirs, e) : 0;
        k->is_unsaved = rc != 0;
        bool drops_key = ours.n == 0;
        for (unsigned i = 0; i < ours.n; i++) {
            drops_key = drops_key || keys_find(&theirs, &ours.key[i]) < 0;
        }
        keyring_publish(k, &theirs, drops_key);
    }
    OPENSSL_cleanse(&ours, sizeof ours);
    OPENSSL_cleanse(&theirs, sizeof theirs);
    return rc;
}

bool keyring_retry_save(struct keyring *k)
{
    if (k == NULL || !k->is_unsaved) {
        return true;
    }
    struct errmsg e; /* the first failure has been logged */
    struct keyring_keys keys = take(k);
    k->is_unsaved = keyring_file_update(k->path, &keys, &e) != 0;
    OPENSSL_cleanse(&keys, sizeof keys);
    if (!k->is_unsaved) {
        log_info("agent.client", "Saved the keyring after an earlier failure: path=%s", k->path);
    }
    return !k->is_unsaved;
}

/* ---- proofs ---- */

/* What each text begins with: the proofs of either side, and what both then know. */
enum word { CALLED = 'A', CALLER = 'D', SECRET = 'S' };

static void say(const struct keyring_key *key,
                enum word word,
                const struct keyring_talk *t,
                uint8_t out[KEYRING_PROOF])
{
    uint8_t text[16 + 2 * KEYRING_NONCE + TLS_BINDING] = "rollcall join 2";
    uint8_t *at = text + 16;
    unsigned n = 0;
    if (t->agent) {
        memcpy(text, "rollcall agent1", 16);
    }
    text[15] = (uint8_t)word;
    memcpy(at, t->caller, KEYRING_NONCE);
    memcpy(at + KEYRING_NONCE, t->called, KEYRING_NONCE);
    memcpy(at + 2 * KEYRING_NONCE, t->binding, TLS_BINDING);
    const unsigned char *done =
        HMAC(EVP_sha256(), key->bytes, key->len, text, sizeof text, out, &n);
    assert(done != NULL && n == KEYRING_PROOF); /* it fails only for a hash that is missing */
    (void)done;
}

/* Is the caller's @proof by any of our keys? That key yields t->secret. */
static bool is_proof(struct keyring *k, struct keyring_talk *t, struct slice proof)
{
    struct keyring_keys keys = take(k);
    uint8_t good[KEYRING_PROOF];
    bool found = false;
    for (unsigned i = 0; proof.len == KEYRING_PROOF && !found && i < keys.n; i++) {
        say(&keys.key[i], CALLER, t, good);
        found = CRYPTO_memcmp(good, proof.p, sizeof good) == 0;
        if (found) {
            say(&keys.key[i], SECRET, t, t->secret);
        }
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    return found;
}

bool keyring_asks(struct keyring *k, bool incoming)
{
    bool asks = false;
    if (k != NULL) {
        pthread_mutex_lock(&k->lock);
        asks = k->keys.n > 0 && (incoming ? k->verify_incoming : k->verify_outgoing);
        pthread_mutex_unlock(&k->lock);
    }
    return asks;
}

void keyring_nonce(struct keyring *k, uint8_t nonce[KEYRING_NONCE])
{
    struct keyring_keys keys = take(k);
    memset(nonce, 0, KEYRING_NONCE);
    if (keys.n > 0) {
        rand_bytes(nonce, KEYRING_NONCE);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
}

bool keyring_nonce_is_none(const uint8_t nonce[KEYRING_NONCE])
{
    static const uint8_t none[KEYRING_NONCE];
    return memcmp(nonce, none, sizeof none) == 0;
}

void keyring_challenge(struct keyring *k, struct keyring_talk *t, struct buf *out)
{
    struct keyring_keys keys = take(k);
    uint8_t proof[KEYRING_PROOF];
    rand_bytes(t->called, KEYRING_NONCE);
    say(&keys.key[0], CALLED, t, proof); /* zeros of an empty ring prove nothing */
    buf_add(out, t->called, KEYRING_NONCE);
    buf_add(out, proof, sizeof proof);
    for (unsigned i = 1; t->agent && i < keys.n; i++) {
        say(&keys.key[i], CALLED, t, proof);
        buf_add(out, proof, sizeof proof);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
}

/* Returns the index of the first of @keys that made one of the server's @proofs, or -1. */
static int keyring_find_common(const struct keyring_keys *keys,
                               const struct keyring_talk *t,
                               struct slice proofs)
{
    uint8_t expected[KEYRING_PROOF];
    for (unsigned i = 0; i < keys->n; i++) {
        say(&keys->key[i], CALLED, t, expected);
        for (size_t at = 0; at + KEYRING_PROOF <= proofs.len; at += KEYRING_PROOF) {
            if (CRYPTO_memcmp(expected, proofs.p + at, KEYRING_PROOF) == 0) {
                return (int)i;
            }
        }
    }
    return -1;
}

int keyring_answer(struct keyring *k,
                   struct keyring_talk *t,
                   struct slice challenge,
                   struct buf *out)
{
    struct rd rd = rd_of(challenge);
    struct slice nonce = rd_raw(&rd, KEYRING_NONCE);
    struct slice proofs = rd_raw(&rd, t->agent ? rd_left(&rd) : KEYRING_PROOF);
    if (!rd_done(&rd) || keyring_nonce_is_none(t->caller)) {
        return E_PROTO;
    }
    memcpy(t->called, nonce.p, KEYRING_NONCE);
    struct keyring_keys keys = take(k);
    const int common = keyring_find_common(&keys, t, proofs);
    if (common >= 0) {
        const struct keyring_key *key = &keys.key[t->agent ? common : 0];
        uint8_t own[KEYRING_PROOF];
        say(key, CALLER, t, own);
        say(key, SECRET, t, t->secret); /* by the key that the other side finds, too */
        buf_add(out, own, sizeof own);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    return common >= 0 ? 0 : E_DENIED;
}

bool keyring_accepts(struct keyring *k, struct keyring_talk *t, struct slice answer)
{
    return is_proof(k, t, answer);
}

/* ---- sealing ---- */

/* What servers send each other; the purposes of keyring_derive() are others. */
static void talk_key(const struct keyring_key *key, uint8_t out[SEAL_KEY])
{
    static const unsigned char text[] = "rollcall seal 1";
    unsigned n = 0;
    const unsigned char *done =
        HMAC(EVP_sha256(), key->bytes, key->len, text, sizeof text - 1, out, &n);
    assert(done != NULL && n == SEAL_KEY); /* as in say() */
    (void)done;
}

void keyring_seal(struct keyring *k, struct slice plain, struct buf *out)
{
    struct keyring_keys keys = take(k);
    uint8_t key[SEAL_KEY];
    talk_key(&keys.key[0], key);
    if (keys.n > 0 && plain.len <= FRAME_FIRST_MAX) {
        seal_add(key, slice_of(NULL, 0), plain, out);
    } else {
        out->failed = true;
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    OPENSSL_cleanse(key, sizeof key);
}

bool keyring_unseal(struct keyring *k, struct slice sealed, struct buf *out)
{
    struct keyring_keys keys = take(k);
    uint8_t key[SEAL_KEY];
    bool found = false;
    for (unsigned i = 0; sealed.len <= 2 * FRAME_FIRST_MAX && !found && i < keys.n; i++) {
        talk_key(&keys.key[i], key);
        found = seal_open(key, slice_of(NULL, 0), sealed, out);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    OPENSSL_cleanse(key, sizeof key);
    return found;
}

/* ---- keys for others ---- */

unsigned keyring_version(const struct keyring *k)
{
    return k == NULL ? 0 : atomic_load(&k->version);
}

unsigned keyring_corrections(const struct keyring *k)
{
    return k == NULL ? 0 : atomic_load(&k->corrections);
}

/* The sum does not depend on the order of the other keys. */
uint64_t keyring_digest(struct keyring *k)
{
    uint8_t derived[KEYRING_MAX][SEAL_KEY];
    const unsigned n = keyring_derive(k, "keyring digest", derived);
    uint64_t digest = 0;
    for (unsigned i = 0; i < n; i++) {
        struct rd in = rd_of(slice_of((const char *)derived[i], SEAL_KEY));
        digest += rd_u64(&in) * (i == 0 ? 3 : 1);
    }
    OPENSSL_cleanse(derived, sizeof derived);
    return n == 0 ? 0 : digest | 1;
}

unsigned keyring_derive(struct keyring *k, const char *purpose, uint8_t (*out)[SEAL_KEY])
{
    struct keyring_keys keys = take(k);
    const unsigned n = keys.n;
    for (unsigned i = 0; i < n; i++) {
        seal_key(slice_of((const char *)keys.key[i].bytes, keys.key[i].len), purpose, out[i]);
    }
    OPENSSL_cleanse(&keys, sizeof keys);
    return n;
}
