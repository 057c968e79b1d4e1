/* Raft messages: u8 type, then the fields of its struct in order, truth values as bits of one byte.
 * An entry is u64 term | u8 type | u32 length, bytes.
 *
 * Entries are read twice: once to see that all of them are sound and how large their batch is, then
 * into it. So nothing that is malformed gets memory from what it claims. Payloads begin at
 * multiples of 8 in the batch, as the state machine and the library's readers may expect of an
 * allocation. */
#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/codec.h"
#include "raft/net/wire.h"

enum { ENTRY_ALIGN = 8, VOTE_DISRUPT = 1, VOTE_PRE = 2, VOTE_FLAGS = VOTE_DISRUPT | VOTE_PRE };

/* raft_tribool of 0.15, which the later line replaced by a bool. */
enum { PRE_VOTE_UNKNOWN, PRE_VOTE_YES, PRE_VOTE_NO };

/* ---- entries ---- */

static size_t aligned(size_t n)
{
    return (n + ENTRY_ALIGN - 1) / ENTRY_ALIGN * ENTRY_ALIGN;
}

static bool entry_type_known(unsigned type)
{
    return type == RAFT_COMMAND || type == RAFT_BARRIER || type == RAFT_CHANGE;
}

/* The library's bytes of a configuration in our encoding. A configuration without servers is sound
 * in itself but never an entry's: the library does not encode it. */
static void put_change(struct buf *out, const struct raft_buffer *from)
{
    struct raft_configuration c;
    if (wire_library_configuration(slice_of(from->base, from->len), &c) != 0) {
        out->failed = true;
        return;
    }
    struct buf body = BUF_INIT;
    wire_configuration_encode(&body, &c);
    if (c.n == 0 || !buf_ok(&body)) {
        out->failed = true;
    }
    buf_put_bytes(out, buf_slice(&body));
    buf_fini(&body);
    raft_configuration_close(&c);
}

/* Twin of put_change(): the library's bytes, for raft_free(). 0, E_PROTO, E_NOMEM. */
static int get_change(struct slice body, struct raft_buffer *to)
{
    struct rd rd = rd_of(body);
    struct raft_configuration c;
    int rc = wire_configuration_decode(&rd, &c);
    if (rc != 0) {
        return rc;
    }
    rc = E_PROTO;
    if (rd_done(&rd) && c.n > 0) {
        rc = raft_configuration_encode(&c, to) == 0 ? 0 : E_NOMEM;
    }
    raft_configuration_close(&c);
    return rc;
}

static void put_entry(struct buf *out, const struct raft_entry *e)
{
    if (!entry_type_known(e->type)) {
        out->failed = true;
        return;
    }
    buf_put_u64(out, e->term);
    buf_put_u8(out, (uint8_t)e->type);
    if (e->type == RAFT_CHANGE) {
        put_change(out, &e->buf);
    } else {
        buf_put_bytes(out, slice_of(e->buf.base, e->buf.len));
    }
}

/* Read an entry to @to, which may be NULL: then only @len, how long its payload will be, is found
 * out. 0, E_PROTO, E_NOMEM. */
static int get_entry(struct rd *in, struct raft_entry *e, char *to, size_t *len)
{
    e->term = rd_u64(in);
    e->type = rd_u8(in);
    struct slice body = rd_bytes(in);
    if (!rd_ok(in) || !entry_type_known(e->type)) {
        return E_PROTO;
    }
    struct raft_buffer change = {NULL, 0};
    if (e->type == RAFT_CHANGE) {
        int rc = get_change(body, &change);
        if (rc != 0) {
            return rc;
        }
        body = slice_of(change.base, change.len);
    }
    if (to != NULL && body.len > 0) {
        memcpy(to, body.p, body.len);
    }
    *len = body.len;
    raft_free(change.base);
    return 0;
}

/* The bytes that the payloads of the next @n entries take together. */
static int measure(struct rd in, uint32_t n, size_t *size)
{
    *size = 0;
    for (uint32_t i = 0; i < n; i++) {
        struct raft_entry e;
        size_t len;
        int rc = get_entry(&in, &e, NULL, &len);
        if (rc != 0) {
            return rc;
        }
        *size += aligned(len);
    }
    return 0;
}

/* Read @n entries, which were measured, into one batch of @size bytes. */
static int get_entries(struct rd *in, uint32_t n, size_t size, struct raft_append_entries *ae)
{
    struct raft_entry *entries = raft_calloc(n, sizeof *entries);
    /* One more, so that an empty payload at the end is inside, and a batch of empty ones is not
     * NULL: to the library that would mean "no batch", and each payload freed on its own. */
    char *batch = raft_malloc(size + ENTRY_ALIGN);
    int rc = entries == NULL || batch == NULL ? E_NOMEM : 0;
    size_t at = 0;
    for (uint32_t i = 0; i < n && rc == 0; i++) {
        size_t len = 0;
        rc = get_entry(in, &entries[i], batch + at, &len);
        entries[i].buf = (struct raft_buffer){batch + at, len};
        entries[i].batch = batch;
        at += aligned(len);
        assert(at <= size);
    }
    if (rc != 0) {
        raft_free(batch);
        raft_free(entries);
        return rc;
    }
    ae->entries = entries;
    ae->n_entries = n;
    return 0;
}

/* ---- messages ---- */

/* The library's terms, indexes and IDs are not uint64_t. */
CODEC_INTEGER(wire_number, unsigned long long, 64);
#define NUMBER(member) FIELD(wire_number, member)

static void put_append_entries(struct buf *out, const struct raft_append_entries *ae)
{
    if (ae->n_entries > WIRE_ENTRIES_MAX) {
        out->failed = true;
        return;
    }
    buf_put_u64(out, ae->term);
    buf_put_u64(out, ae->prev_log_index);
    buf_put_u64(out, ae->prev_log_term);
    buf_put_u64(out, ae->leader_commit);
    buf_put_u32(out, ae->n_entries);
    for (unsigned i = 0; i < ae->n_entries && buf_ok(out); i++) {
        put_entry(out, &ae->entries[i]);
    }
}

static int get_append_entries(struct rd *in, struct raft_append_entries *ae)
{
    ae->term = rd_u64(in);
    ae->prev_log_index = rd_u64(in);
    ae->prev_log_term = rd_u64(in);
    ae->leader_commit = rd_u64(in);
    uint32_t n = rd_u32(in);
    if (!rd_ok(in) || n > WIRE_ENTRIES_MAX) {
        return E_PROTO;
    }
    size_t size;
    int rc = measure(*in, n, &size);
    return rc != 0 || n == 0 ? rc : get_entries(in, n, size, ae);
}

FIELDS(raft_append_entries_result, NUMBER(term), NUMBER(rejected), NUMBER(last_log_index));

static void put_request_vote(struct buf *out, const struct raft_request_vote *v)
{
    buf_put_u64(out, v->term);
    buf_put_u64(out, v->candidate_id);
    buf_put_u64(out, v->last_log_index);
    buf_put_u64(out, v->last_log_term);
    buf_put_u8(out,
               (uint8_t)((v->disrupt_leader ? VOTE_DISRUPT : 0) | (v->pre_vote ? VOTE_PRE : 0)));
}

static int get_request_vote(struct rd *in, struct raft_request_vote *v)
{
    v->term = rd_u64(in);
    v->candidate_id = rd_u64(in);
    v->last_log_index = rd_u64(in);
    v->last_log_term = rd_u64(in);
    uint8_t flags = rd_u8(in);
    v->disrupt_leader = (flags & VOTE_DISRUPT) != 0;
    v->pre_vote = (flags & VOTE_PRE) != 0;
    return flags <= VOTE_FLAGS ? 0 : E_PROTO;
}

static void put_request_vote_result(struct buf *out, const struct raft_request_vote_result *r)
{
    buf_put_u64(out, r->term);
    buf_put_u8(out, r->vote_granted ? 1 : 0);
#ifdef RAFT_VERSION_NUMBER
    buf_put_u8(out, r->pre_vote ? PRE_VOTE_YES : PRE_VOTE_NO);
#else
    buf_put_u8(out, r->pre_vote == raft_tribool_unknown ? PRE_VOTE_UNKNOWN
                    : r->pre_vote == raft_tribool_true  ? PRE_VOTE_YES
                                                        : PRE_VOTE_NO);
#endif
}

static int get_request_vote_result(struct rd *in, struct raft_request_vote_result *r)
{
    r->term = rd_u64(in);
    uint8_t granted = rd_u8(in);
    uint8_t pre_vote = rd_u8(in);
    r->vote_granted = granted == 1;
#ifdef RAFT_VERSION_NUMBER
    r->pre_vote = pre_vote == PRE_VOTE_YES;
#else
    r->pre_vote = pre_vote == PRE_VOTE_UNKNOWN ? raft_tribool_unknown
                                               : TO_RAFT_TRIBOOL(pre_vote == PRE_VOTE_YES);
#endif
    return granted <= 1 && pre_vote <= PRE_VOTE_NO ? 0 : E_PROTO;
}

static void put_install_snapshot(struct buf *out, const struct raft_install_snapshot *s)
{
    if (s->conf.n == 0) { /* no server can be without itself in the configuration */
        out->failed = true;
    }
    buf_put_u64(out, s->term);
    buf_put_u64(out, s->last_index);
    buf_put_u64(out, s->last_term);
    buf_put_u64(out, s->conf_index);
    wire_configuration_encode(out, &s->conf);
    buf_put_bytes(out, slice_of(s->data.base, s->data.len));
}

static int get_install_snapshot(struct rd *in, struct raft_install_snapshot *s)
{
    s->term = rd_u64(in);
    s->last_index = rd_u64(in);
    s->last_term = rd_u64(in);
    s->conf_index = rd_u64(in);
    int rc = wire_configuration_decode(in, &s->conf);
    if (rc != 0) {
        return rc;
    }
    struct slice data = rd_bytes(in);
    rc = rd_done(in) && s->conf.n > 0 ? 0 : E_PROTO;
    if (rc == 0) {
        s->data.base = raft_malloc(data.len + 1); /* never NULL for "nothing" */
        s->data.len = data.len;
        rc = s->data.base == NULL ? E_NOMEM : 0;
    }
    if (rc != 0) {
        raft_configuration_close(&s->conf);
        raft_configuration_init(&s->conf);
        return rc;
    }
    if (data.len > 0) {
        memcpy(s->data.base, data.p, data.len);
    }
    return 0;
}

FIELDS(raft_timeout_now, NUMBER(term), NUMBER(last_log_index), NUMBER(last_log_term));

/* What the later line's structs hold beyond ours. It looks at the layout of votes only; zeros mean
 * no optional features. */
static void set_later_fields(struct raft_message *m)
{
#ifdef RAFT_VERSION_NUMBER
    if (m->type == RAFT_IO_REQUEST_VOTE) {
        m->request_vote.version = RAFT_VOTE_LAYOUT;
    } else if (m->type == RAFT_IO_REQUEST_VOTE_RESULT) {
        m->request_vote_result.version = RAFT_VOTE_LAYOUT;
    }
#else
    (void)m;
#endif
}

void wire_message_encode(struct buf *out, const struct raft_message *m)
{
    buf_put_u8(out, (uint8_t)m->type);
    switch (m->type) {
        case RAFT_IO_APPEND_ENTRIES:
            put_append_entries(out, &m->append_entries);
            break;
        case RAFT_IO_APPEND_ENTRIES_RESULT:
            raft_append_entries_result_pack(out, &m->append_entries_result);
            break;
        case RAFT_IO_REQUEST_VOTE:
            put_request_vote(out, &m->request_vote);
            break;
        case RAFT_IO_REQUEST_VOTE_RESULT:
            put_request_vote_result(out, &m->request_vote_result);
            break;
        case RAFT_IO_INSTALL_SNAPSHOT:
            put_install_snapshot(out, &m->install_snapshot);
            break;
        case RAFT_IO_TIMEOUT_NOW:
            raft_timeout_now_pack(out, &m->timeout_now);
            break;
        default: /* a type of a later library, which the others would not know */
            out->failed = true;
    }
}

static int get_message(struct rd *in, struct raft_message *m)
{
    m->type = rd_u8(in);
    switch (m->type) {
        case RAFT_IO_APPEND_ENTRIES:
            return get_append_entries(in, &m->append_entries);
        case RAFT_IO_APPEND_ENTRIES_RESULT:
            raft_append_entries_result_unpack(in, &m->append_entries_result);
            return 0;
        case RAFT_IO_REQUEST_VOTE:
            return get_request_vote(in, &m->request_vote);
        case RAFT_IO_REQUEST_VOTE_RESULT:
            return get_request_vote_result(in, &m->request_vote_result);
        case RAFT_IO_INSTALL_SNAPSHOT:
            return get_install_snapshot(in, &m->install_snapshot);
        case RAFT_IO_TIMEOUT_NOW:
            raft_timeout_now_unpack(in, &m->timeout_now);
            return 0;
        default:
            return E_PROTO;
    }
}

int wire_message_decode(struct slice in, struct raft_message *m)
{
    const size_t body = offsetof(struct raft_message, append_entries); /* of all types */
    memset((char *)m + body, 0, sizeof *m - body);
    struct rd rd = rd_of(in);
    int rc = get_message(&rd, m);
    if (rc != 0) {
        return rc;
    }
    if (!rd_done(&rd)) {
        wire_message_free(m);
        return E_PROTO;
    }
    set_later_fields(m);
    return 0;
}

void wire_message_free(struct raft_message *m)
{
    if (m->type == RAFT_IO_APPEND_ENTRIES && m->append_entries.n_entries > 0) {
        raft_free(m->append_entries.entries[0].batch);
        raft_free(m->append_entries.entries);
        m->append_entries.entries = NULL;
        m->append_entries.n_entries = 0;
    } else if (m->type == RAFT_IO_INSTALL_SNAPSHOT) {
        raft_configuration_close(&m->install_snapshot.conf);
        raft_configuration_init(&m->install_snapshot.conf);
        raft_free(m->install_snapshot.data.base);
        m->install_snapshot.data = (struct raft_buffer){NULL, 0};
    }
}
