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
    STATUS_UNAVAILABLE = 32,
    STATUS_PRISTINE = 1,
    STATUS_LEAVING = 2,
    STATUS_STOPPING = 4,
    STATUS_DEPARTS = 8,
    STATUS_TLS_EXPIRED = 64,
    STATUS_DISK_LOW = 128,
    STATUS_IDLE = 16
};

/* The feature version is a number at the end of the message. Releases up to feature version 6 do
 * not read that number. They read one bit of the flags for each version, so both are sent. */
static const uint8_t version_bits[] = {2, 8, 16, 32, 64, 128};
enum { VERSION_IN_FLAGS_MAX = sizeof version_bits };

static uint8_t version_to_flags(uint8_t version)
{
    uint8_t flags = 0;
    for (unsigned i = 0; i < version && i < VERSION_IN_FLAGS_MAX; i++) {
        flags |= version_bits[i];
    }
    return flags;
}

static uint8_t version_from_flags(uint8_t flags)
{
    uint8_t version = 0;
    while (version < VERSION_IN_FLAGS_MAX && (flags & version_bits[version]) != 0) {
        version++;
    }
    return version;
}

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
                              version_to_flags(h->rules)));
    buf_put_u64(out, h->stream_index);
    bool shares = h->shared[0] != '\0';
    /* An optional field needs all fields before it. Only a stream uses those of the copy. */
    const bool has_rules = h->rules > VERSION_IN_FLAGS_MAX;
    const bool has_copy = h->resumes || has_rules;
    if (shares || has_copy || !keyring_nonce_is_none(h->nonce)) {
        buf_add(out, h->nonce, sizeof h->nonce);
    }
    if (shares || has_copy) {
        codec_text_pack(out, h->shared, sizeof h->shared);
    }
    if (has_copy) {
        buf_put_u64(out, h->copy_id);
        buf_put_u64(out, h->copy_at);
    }
    if (has_rules) {
        buf_put_u8(out, h->rules);
    }
    if (has_rules && h->release[0] != '\0') {
        codec_text_pack(out, h->release, sizeof h->release);
    }
}

int wire_hello_decode(struct slice in, struct wire_hello *h)
{
    struct rd rd = rd_of(in);
    wire_hello_unpack(&rd, h);
    uint8_t flags = rd_u8(&rd);
    h->non_voter = (flags & HELLO_NON_VOTER) != 0;
    h->rules = version_from_flags(flags);
    h->sole = (flags & HELLO_SOLE) != 0;
    h->stream_index = rd_u64(&rd);
    if (rd_ok(&rd) && rd_left(&rd) > 0) { /* older versions end before */
        codec_array_unpack(&rd, h->nonce, sizeof h->nonce);
    }
    if (rd_ok(&rd) && rd_left(&rd) > 0) { /* so do some that have a secret */
        struct slice shared = rd_bytes(&rd);
        if (shared.len > 0 && shared.len < sizeof h->shared) { /* more is of a later version */
            memcpy(h->shared, shared.p, shared.len);
        }
    }
    if (rd_ok(&rd) && rd_left(&rd) > 0) {
        h->resumes = h->purpose == WIRE_STREAM;
        h->copy_id = rd_u64(&rd);
        h->copy_at = rd_u64(&rd);
    }
    if (rd_ok(&rd) && rd_left(&rd) > 0 && h->rules == VERSION_IN_FLAGS_MAX) {
        const uint8_t rules = rd_u8(&rd);
        h->rules = rules > h->rules ? rules : h->rules;
    }
    if (rd_ok(&rd) && rd_left(&rd) > 0 && h->rules >= FEATURE_FILE_VERSIONS) {
        codec_text_unpack(&rd, h->release, sizeof h->release);
    }
    return rd_ok(&rd) && h->purpose <= WIRE_STREAM ? 0 : E_PROTO;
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

/* The fields that every release sends. */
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
       EACH(wire_known, known, n_known));

void wire_status_encode(struct buf *out, const struct wire_status *s)
{
    assert(s->n_known <= WIRE_KNOWN_MAX);
    wire_status_pack(out, s);
    const bool has_wait = s->finalize_wait_s != 0 || s->without_address_ms != 0;
    if (s->erasure.state != REG_ERASURE_UNSUPPORTED || has_wait) {
        buf_put_u64(out, s->erasure.erased_index);
        buf_put_u8(out, s->erasure.state);
    }
    if (has_wait) {
        buf_put_u32(out, s->finalize_wait_s);
    }
    if (s->without_address_ms != 0) {
        buf_put_u32(out, s->without_address_ms);
    }
}

int wire_status_decode(struct slice in, struct wire_status *s)
{
    struct rd rd = rd_of(in);
    memset(s, 0, sizeof *s);
    s->term = rd_u64(&rd);
    s->last_index = rd_u64(&rd);
    s->commit_index = rd_u64(&rd);
    s->applied_index = rd_u64(&rd);
    s->leader = rd_u64(&rd);
    uint8_t flags = rd_u8(&rd);
    s->pristine = (flags & STATUS_PRISTINE) != 0;
    s->leaving = (flags & STATUS_LEAVING) != 0;
    s->stopping = (flags & STATUS_STOPPING) != 0;
    s->tls_expired = (flags & STATUS_TLS_EXPIRED) != 0;
    s->disk_low = (flags & STATUS_DISK_LOW) != 0;
    s->departs = (flags & STATUS_DEPARTS) != 0;
    s->idle = (flags & STATUS_IDLE) != 0;
    s->unavailable = (flags & STATUS_UNAVAILABLE) != 0;
    s->forming = rd_u64(&rd);
    uint32_t n = rd_u32(&rd);
    if (n > WIRE_KNOWN_MAX) {
        return E_PROTO;
    }
    for (s->n_known = 0; s->n_known < n; s->n_known++) {
        struct wire_known *k = &s->known[s->n_known];
        k->raft_id = rd_u64(&rd);
        codec_text_unpack(&rd, k->address, sizeof k->address);
    }
    if (rd_left(&rd) >= sizeof(uint64_t) + sizeof(uint8_t)) {
        s->erasure.erased_index = rd_u64(&rd);
        s->erasure.state = rd_u8(&rd);
        if (rd_left(&rd) >= sizeof(uint32_t)) {
            s->finalize_wait_s = rd_u32(&rd);
        }
        if (rd_left(&rd) >= sizeof(uint32_t)) {
            s->without_address_ms = rd_u32(&rd);
        }
    }
    return rd_ok(&rd) ? 0 : E_PROTO;
}
