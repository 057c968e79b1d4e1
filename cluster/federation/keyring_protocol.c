/* A server proves itself with its primary key, and accepts a proof with any of its keys. A link
 * therefore works while each side has the primary key of the other. */
#include "cluster/federation/keyring_protocol.h"

#include "base/codec.h"

FIELDS(reg_keyring,
       CLEAR(),
       ENUM8(op),
       CHECK(m->op <= REG_KEYRING_REMOVE),
       BOOL(only_verifies),
       BYTES(key),
       BYTES(token));
ENCODER(keyring_request_encode, reg_keyring);
DECODER(keyring_request_decode, reg_keyring, E_PROTO, ALLOW_TRAILING);

void keyring_result_encode(struct buf *out, const struct reg_keyring *result)
{
    buf_put_u32(out, result->n_servers);
    buf_put_u32(out, result->n_keys);
    for (unsigned i = 0; i < result->n_keys; i++) {
        buf_put_bytes(out, slice_str(result->keys[i].text));
        buf_put_u32(out, result->keys[i].servers);
        buf_put_u32(out, result->keys[i].primaries);
    }
}

int keyring_result_decode(struct slice body, struct reg_keyring *out)
{
    struct rd in = rd_of(body);
    out->n_servers = rd_u32(&in);
    const uint32_t n_keys = rd_u32(&in);
    for (out->n_keys = 0; out->n_keys < n_keys; out->n_keys++) {
        const struct slice text = rd_bytes(&in);
        if (out->n_keys == REG_KEYS_MAX || text.len == 0 || text.len >= REG_KEY_TEXT) {
            return E_PROTO;
        }
        struct reg_key *key = &out->keys[out->n_keys];
        *key = (struct reg_key){.servers = rd_u32(&in)};
        key->primaries = rd_u32(&in);
        memcpy(key->text, text.p, text.len);
    }
    return rd_ok(&in) ? 0 : E_PROTO;
}

enum keyring_step keyring_judge_step(const struct reg_keyring *request,
                                     const struct reg_keyring *list)
{
    struct reg_key key = {.servers = 0};
    for (unsigned i = 0; i < list->n_keys; i++) {
        if (slice_is(request->key, list->keys[i].text)) {
            key = list->keys[i];
        }
    }
    const bool is_installed = key.servers == list->n_servers;
    if (request->op == REG_KEYRING_INSTALL) {
        return is_installed ? KEYRING_STEP_DONE : KEYRING_STEP_SAFE;
    }
    if (request->op == REG_KEYRING_USE) {
        if (!is_installed) {
            return KEYRING_STEP_UNSAFE;
        }
        return key.primaries == list->n_servers ? KEYRING_STEP_DONE : KEYRING_STEP_SAFE;
    }
    if (key.primaries > 0) {
        return KEYRING_STEP_UNSAFE;
    }
    return key.servers == 0 ? KEYRING_STEP_DONE : KEYRING_STEP_SAFE;
}
