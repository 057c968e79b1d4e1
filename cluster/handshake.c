/* Decoders of frames ignore trailing bytes, so that a later version can append fields. */
#include "cluster/handshake.h"

#include <string.h>

#include "transport/frame.h"

#define REPLY_MAGIC "RLC"

void handshake_preamble_encode(struct buf *out, const struct handshake_preamble *preamble)
{
    buf_add_str(out, FRAME_AGENT_MAGIC);
    buf_put_u8(out, preamble->version);
    buf_put_u8(out, preamble->purpose);
    buf_put_u16(out, preamble->flags);
    buf_add(out, preamble->nonce, sizeof preamble->nonce);
}

int handshake_preamble_decode(struct slice in, struct handshake_preamble *out)
{
    struct rd rd = rd_of(in);
    const struct slice magic = rd_raw(&rd, strlen(FRAME_AGENT_MAGIC));
    out->version = rd_u8(&rd);
    out->purpose = rd_u8(&rd);
    out->flags = rd_u16(&rd);
    const struct slice nonce = rd_raw(&rd, sizeof out->nonce);
    if (!rd_done(&rd) || !slice_is(magic, FRAME_AGENT_MAGIC)) {
        return E_PROTO;
    }
    memcpy(out->nonce, nonce.p, sizeof out->nonce);
    return 0;
}

void handshake_reply_encode(struct buf *out, const struct handshake_reply *reply)
{
    buf_add_str(out, REPLY_MAGIC);
    buf_put_u8(out, reply->kind);
    buf_put_u32(out, reply->value);
}

int handshake_reply_decode(struct slice in, struct handshake_reply *out)
{
    struct rd rd = rd_of(in);
    const struct slice magic = rd_raw(&rd, strlen(REPLY_MAGIC));
    out->kind = rd_u8(&rd);
    out->value = rd_u32(&rd);
    if (!rd_done(&rd) || !slice_is(magic, REPLY_MAGIC)) {
        return E_PROTO;
    }
    switch (out->kind) {
        case HANDSHAKE_GO:
        case HANDSHAKE_WAIT:
        case HANDSHAKE_UNSUPPORTED:
            return 0;
        case 'F':
            return E_UNSUPPORTED;
        default:
            return E_PROTO;
    }
}

const char *handshake_mismatch(unsigned agent_flags, unsigned server_flags, bool is_wan)
{
    static const char wan_tls[] =
        "only one of the two servers uses TLS; use the same tls.internal_rpc settings in all "
        "datacenters";
    static const char wan_key[] =
        "only one of the two servers has a cluster encryption key; set the same encrypt in all "
        "datacenters";
    if ((agent_flags & HANDSHAKE_TLS) != 0 && (server_flags & HANDSHAKE_TLS) == 0) {
        return is_wan ? wan_tls
                      : "the client agent uses TLS, but the server has no certificate; set "
                        "tls.internal_rpc.cert_file and key_file on the servers";
    }
    if ((agent_flags & HANDSHAKE_TLS) == 0 && (server_flags & HANDSHAKE_TLS_REQUIRED) != 0) {
        return is_wan
                   ? wan_tls
                   : "the server accepts only TLS connections (verify_incoming); on the client "
                     "agent, "
                     "set tls.internal_rpc.verify_outgoing and a certificate, or auto_encrypt.tls";
    }
    if ((agent_flags & HANDSHAKE_KEY) == 0 && (server_flags & HANDSHAKE_KEY_REQUIRED) != 0) {
        return is_wan ? wan_key
                      : "the client agent has no cluster encryption key; set encrypt to the "
                        "servers' key";
    }
    if ((server_flags & HANDSHAKE_KEY) == 0 && (agent_flags & HANDSHAKE_KEY_REQUIRED) != 0) {
        return is_wan
                   ? wan_key
                   : "the server has no cluster encryption key, but the client agent has one; set "
                     "encrypt to the same key on all nodes";
    }
    return NULL;
}
