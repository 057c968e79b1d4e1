/* HELLO, WELCOME and STATUS: fields in the order of their structs, the truth values as bits of one
 * byte. A later version appends; what it may set in those bits is ignored here. */
#include <assert.h>
#include <string.h>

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

static void put_text(struct buf *out, const char *text, size_t size)
{
    size_t n = strnlen(text, size);
    assert(n < size);
    buf_put_bytes(out, slice_of(text, n));
}

/* Twin of put_text(): a text that does not fit, or hides a NUL, fails @in. */
static void get_text(struct rd *in, char *text, size_t size)
{
    struct slice s = rd_bytes(in);
    if (s.len >= size || (s.len > 0 && memchr(s.p, 0, s.len) != NULL)) {
        in->failed = true;
        return;
    }
    if (s.len > 0) {
        memcpy(text, s.p, s.len);
    }
    text[s.len] = 0;
}

void wire_hello_encode(struct buf *out, const struct wire_hello *h)
{
    assert(h->purpose <= WIRE_STREAM);
    buf_put_u8(out, h->purpose);
    buf_put_u64(out, h->raft_id);
    buf_add(out, h->cluster, sizeof h->cluster);
    put_text(out, h->node_id, sizeof h->node_id);
    put_text(out, h->name, sizeof h->name);
    put_text(out, h->datacenter, sizeof h->datacenter);
    put_text(out, h->host, sizeof h->host);
    buf_put_u16(out, h->port);
    buf_put_u16(out, h->serf_port);
    buf_put_u16(out, h->http_port);
    put_text(out, h->version, sizeof h->version);
    buf_put_u32(out, h->expect);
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
        put_text(out, h->shared, sizeof h->shared);
    }
    if (has_copy) {
        buf_put_u64(out, h->copy_id);
        buf_put_u64(out, h->copy_at);
    }
    if (has_rules) {
        buf_put_u8(out, h->rules);
    }
    if (has_rules && h->release[0] != '\0') {
        put_text(out, h->release, sizeof h->release);
    }
}

int wire_hello_decode(struct slice in, struct wire_hello *h)
{
    struct rd rd = rd_of(in);
    memset(h, 0, sizeof *h);
    h->purpose = rd_u8(&rd);
    h->raft_id = rd_u64(&rd);
    struct slice cluster = rd_raw(&rd, sizeof h->cluster);
    if (cluster.len > 0) {
        memcpy(h->cluster, cluster.p, cluster.len);
    }
    get_text(&rd, h->node_id, sizeof h->node_id);
    get_text(&rd, h->name, sizeof h->name);
    get_text(&rd, h->datacenter, sizeof h->datacenter);
    get_text(&rd, h->host, sizeof h->host);
    h->port = rd_u16(&rd);
    h->serf_port = rd_u16(&rd);
    h->http_port = rd_u16(&rd);
    get_text(&rd, h->version, sizeof h->version);
    h->expect = rd_u32(&rd);
    uint8_t flags = rd_u8(&rd);
    h->non_voter = (flags & HELLO_NON_VOTER) != 0;
    h->rules = version_from_flags(flags);
    h->sole = (flags & HELLO_SOLE) != 0;
    h->stream_index = rd_u64(&rd);
    if (rd_ok(&rd) && rd_left(&rd) > 0) { /* older versions end before */
        struct slice nonce = rd_raw(&rd, sizeof h->nonce);
        if (nonce.len > 0) {
            memcpy(h->nonce, nonce.p, nonce.len);
        }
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
        get_text(&rd, h->release, sizeof h->release);
    }
    return rd_ok(&rd) && h->purpose <= WIRE_STREAM ? 0 : E_PROTO;
}

void wire_status_encode(struct buf *out, const struct wire_status *s)
{
    assert(s->n_known <= WIRE_KNOWN_MAX);
    buf_put_u64(out, s->term);
    buf_put_u64(out, s->last_index);
    buf_put_u64(out, s->commit_index);
    buf_put_u64(out, s->applied_index);
    buf_put_u64(out, s->leader);
    buf_put_u8(out,
               (uint8_t)((s->unavailable ? STATUS_UNAVAILABLE : 0) |
                         (s->tls_expired ? STATUS_TLS_EXPIRED : 0) |
                         (s->pristine ? STATUS_PRISTINE : 0) | (s->leaving ? STATUS_LEAVING : 0) |
                         (s->stopping ? STATUS_STOPPING : 0) | (s->departs ? STATUS_DEPARTS : 0) |
                         (s->disk_low ? STATUS_DISK_LOW : 0) | (s->idle ? STATUS_IDLE : 0)));
    buf_put_u64(out, s->forming);
    buf_put_u32(out, s->n_known);
    for (unsigned i = 0; i < s->n_known; i++) {
        buf_put_u64(out, s->known[i].raft_id);
        put_text(out, s->known[i].address, sizeof s->known[i].address);
    }
    if (s->erasure.state != REG_ERASURE_UNSUPPORTED || s->finalize_wait_s != 0) {
        buf_put_u64(out, s->erasure.erased_index);
        buf_put_u8(out, s->erasure.state);
    }
    if (s->finalize_wait_s != 0) {
        buf_put_u32(out, s->finalize_wait_s);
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
        get_text(&rd, k->address, sizeof k->address);
    }
    if (rd_left(&rd) >= sizeof(uint64_t) + sizeof(uint8_t)) {
        s->erasure.erased_index = rd_u64(&rd);
        s->erasure.state = rd_u8(&rd);
    }
    if (rd_left(&rd) >= sizeof(uint32_t)) {
        s->finalize_wait_s = rd_u32(&rd);
    }
    return rd_ok(&rd) ? 0 : E_PROTO;
}
