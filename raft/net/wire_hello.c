/* HELLO, WELCOME and STATUS: fields in the order of their structs, the truth values as bits of one
 * byte. A later version appends; what it may set in those bits is ignored here. */
#include <assert.h>
#include <string.h>

#include "base/codec.h"
#include "raft/net/wire.h"
#include "registry/feature.h"

enum {
    HELLO_NON_VOTER = 1,
    HELLO_SOLE = 4,
    HELLO_RESERVED = 0xfa, /* set, or the previous release does not read the feature version */
    STATUS_UNAVAILABLE = 32,
    STATUS_PRISTINE = 1,
    STATUS_LEAVING = 2,
    STATUS_STOPPING = 4,
    STATUS_DEPARTS = 8,
    STATUS_TLS_EXPIRED = 64,
    STATUS_DISK_LOW = 128,
    STATUS_IDLE = 16
};

/* The fields before the flags. */
FIELDS(wire_hello,
       CLEAR(),
       U8(purpose),
       U64(raft_id),
       ARRAY(cluster),
       TEXT(node_id),
       TEXT(name),
       TEXT(datacenter),
       TEXT(host),
       U16(port),
       U16(serf_port),
       U16(http_port),
       TEXT(version),
       U32(expect));

void wire_hello_encode(struct buf *out, const struct wire_hello *h)
{
    assert(h->purpose <= WIRE_STREAM);
    wire_hello_pack(out, h);
    buf_put_u8(out, (uint8_t)((h->non_voter ? HELLO_NON_VOTER : 0) | (h->sole ? HELLO_SOLE : 0) |
                              HELLO_RESERVED));
    buf_put_u64(out, h->stream_index);
    buf_add(out, h->nonce, sizeof h->nonce);
    codec_text_pack(out, h->shared, sizeof h->shared);
    buf_put_u64(out, h->copy_id);
    buf_put_u64(out, h->copy_at);
    buf_put_u8(out, h->rules);
    codec_text_pack(out, h->release, sizeof h->release);
}

int wire_hello_decode(struct slice in, struct wire_hello *h)
{
    struct rd rd = rd_of(in);
    wire_hello_unpack(&rd, h);
    uint8_t flags = rd_u8(&rd);
    h->non_voter = (flags & HELLO_NON_VOTER) != 0;
    h->sole = (flags & HELLO_SOLE) != 0;
    h->stream_index = rd_u64(&rd);
    const bool has_identity = rd_ok(&rd) && h->purpose <= WIRE_STREAM;
    codec_array_unpack(&rd, h->nonce, sizeof h->nonce);
    struct slice shared = rd_bytes(&rd);
    if (shared.len > 0 && shared.len < sizeof h->shared) { /* more is of a later version */
        memcpy(h->shared, shared.p, shared.len);
    }
    h->copy_id = rd_u64(&rd);
    h->copy_at = rd_u64(&rd);
    h->rules = rd_u8(&rd);
    codec_text_unpack(&rd, h->release, sizeof h->release);
    /* A shorter message is of a release below the floor, which gets a refusal with that reason. */
    return has_identity && (rd_ok(&rd) || h->rules < FEATURE_FLOOR) ? 0 : E_PROTO;
}

static void wire_flags_pack(struct buf *out, const struct wire_status *s)
{
    buf_put_u8(out,
               (uint8_t)((s->unavailable ? STATUS_UNAVAILABLE : 0) |
                         (s->tls_expired ? STATUS_TLS_EXPIRED : 0) |
                         (s->pristine ? STATUS_PRISTINE : 0) | (s->leaving ? STATUS_LEAVING : 0) |
                         (s->stopping ? STATUS_STOPPING : 0) | (s->departs ? STATUS_DEPARTS : 0) |
                         (s->disk_low ? STATUS_DISK_LOW : 0) | (s->idle ? STATUS_IDLE : 0)));
}

static void wire_flags_unpack(struct rd *in, struct wire_status *s)
{
    const uint8_t flags = rd_u8(in);
    s->pristine = (flags & STATUS_PRISTINE) != 0;
    s->leaving = (flags & STATUS_LEAVING) != 0;
    s->stopping = (flags & STATUS_STOPPING) != 0;
    s->tls_expired = (flags & STATUS_TLS_EXPIRED) != 0;
    s->disk_low = (flags & STATUS_DISK_LOW) != 0;
    s->departs = (flags & STATUS_DEPARTS) != 0;
    s->idle = (flags & STATUS_IDLE) != 0;
    s->unavailable = (flags & STATUS_UNAVAILABLE) != 0;
}

FIELDS(wire_known, U64(raft_id), TEXT(address));

FIELDS(wire_status,
       CLEAR(),
       U64(term),
       U64(last_index),
       U64(commit_index),
       U64(applied_index),
       U64(leader),
       PART(wire_flags),
       U64(forming),
       U32(n_known),
       EACH(wire_known, known, n_known),
       U64(erasure.erased_index),
       U8(erasure.state),
       OPTIONAL(m->finalize_wait_s != 0 || m->without_address_ms != 0,
                U32(finalize_wait_s),
                OPTIONAL(m->without_address_ms != 0, U32(without_address_ms))));

void wire_status_encode(struct buf *out, const struct wire_status *s)
{
    assert(s->n_known <= WIRE_KNOWN_MAX);
    wire_status_pack(out, s);
}

int wire_status_decode(struct slice in, struct wire_status *s)
{
    struct rd rd = rd_of(in);
    wire_status_unpack(&rd, s);
    return rd_ok(&rd) ? 0 : E_PROTO;
}
