/* A caller announces its server key by a fixed suffix of its nonce. All proofs cover the nonce, so
 * the announcement cannot be removed on the way. */
#include "transport/trust.h"

#include <string.h>

#include "base/durable.h"

static const uint8_t server_key_suffix[8] = {'R', 'L', 'C', 'S', 'K', 'E', 'Y', '1'};
enum { SUFFIX_AT = KEYRING_NONCE - sizeof server_key_suffix };

static bool trust_is_announced(const struct keyring_talk *talk)
{
    return memcmp(talk->caller + SUFFIX_AT, server_key_suffix, sizeof server_key_suffix) == 0;
}

static bool trust_requires_server_key(const struct trust *trust)
{
    return trust->server_key != NULL && atomic_load(&trust->server_key->required);
}

int server_key_require(struct server_key *key, struct errmsg *e)
{
    struct durable_file file = {.path = key->marker};
    atomic_store(&key->required, true);
    if (key->marker == NULL) {
        return 0;
    }
    return durable_replace(&file, SLICE_LIT("All servers must have encrypt_servers.\n"), e);
}

bool trust_asks(const struct trust *trust, bool incoming)
{
    return trust_requires_server_key(trust) || keyring_asks(trust->keys, incoming);
}

void trust_nonce(const struct trust *trust, uint8_t nonce[KEYRING_NONCE])
{
    if (trust->server_key == NULL) {
        keyring_nonce(trust->keys, nonce);
        return;
    }
    keyring_nonce(trust->server_key->ring, nonce);
    memcpy(nonce + SUFFIX_AT, server_key_suffix, sizeof server_key_suffix);
}

int trust_answer(const struct trust *trust,
                 struct keyring_talk *talk,
                 struct slice challenge,
                 struct buf *out)
{
    if (trust->server_key != NULL) {
        const int rc = keyring_answer(trust->server_key->ring, talk, challenge, out);
        talk->server_key = rc == 0;
        if (rc != E_DENIED || trust_requires_server_key(trust)) {
            return rc;
        }
    }
    return keyring_answer(trust->keys, talk, challenge, out);
}

static struct keyring *trust_chosen_ring(const struct trust *trust, const struct keyring_talk *talk)
{
    return talk->server_key ? trust->server_key->ring : trust->keys;
}

struct keyring *trust_choose_ring(const struct trust *trust, struct keyring_talk *talk)
{
    talk->server_key =
        trust->server_key != NULL && (trust_requires_server_key(trust) || trust_is_announced(talk));
    return trust_chosen_ring(trust, talk);
}

bool trust_caller_lacks_key(const struct keyring_talk *talk)
{
    return talk->server_key ? !trust_is_announced(talk) : keyring_nonce_is_none(talk->caller);
}

bool trust_accepts(const struct trust *trust, struct keyring_talk *talk, struct slice answer)
{
    return keyring_accepts(trust_chosen_ring(trust, talk), talk, answer);
}

bool trust_is_sufficient(const struct trust *trust, const struct keyring_talk *talk)
{
    return talk->server_key || !trust_requires_server_key(trust);
}

const char *trust_mismatch(const struct trust *trust, const struct keyring_talk *talk, bool missing)
{
    if (trust_requires_server_key(trust) || trust_is_announced(talk)) {
        return "server keys differ or are missing; set encrypt_servers (and encrypt) to the same "
               "key on all servers";
    }
    return missing ? "the connecting server has no cluster encryption key; set encrypt to the same "
                     "key on all servers"
                   : "cluster encryption keys differ; set encrypt to the current key on the "
                     "outdated server, and delete its serf/local.keyring";
}
