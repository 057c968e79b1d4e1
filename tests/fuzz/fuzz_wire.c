/* Whatever another server sends: decoding stays inside the input, and what decodes encodes to the
 * same bytes, or, where a later version may append, to bytes that decode to the same. The first
 * byte of the input picks what the rest is. A wrong CRC would end every try at the frame, so it is
 * made right first. */
#include <assert.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "raft/admission/report.h"
#include "raft/net/wire.h"
#include "registry/feature.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { TYPE_AT = 5, LENGTH_AT = 8, CRC_AT = 12 };

static bool same(const struct buf *a, struct slice b)
{
    assert(buf_ok(a));
    return slice_eq(buf_slice(a), b);
}

static void try_hello(struct slice in)
{
    struct wire_hello h;
    if (wire_hello_decode(in, &h) != 0) {
        return;
    }
    struct buf once = BUF_INIT;
    struct buf twice = BUF_INIT;
    wire_hello_encode(&once, &h);
    assert(once.len <= FRAME_FIRST_MAX);
    assert(once.len <= in.len || h.rules < FEATURE_FLOOR); /* such a hello may end early */
    int rc = wire_hello_decode(buf_slice(&once), &h);
    assert(rc == 0);
    wire_hello_encode(&twice, &h);
    assert(same(&once, buf_slice(&twice)));
    buf_fini(&once);
    buf_fini(&twice);
}

static void try_status(struct slice in)
{
    struct wire_status s;
    if (wire_status_decode(in, &s) != 0) {
        return;
    }
    struct buf once = BUF_INIT;
    struct buf twice = BUF_INIT;
    wire_status_encode(&once, &s);
    assert(once.len <= in.len);
    int rc = wire_status_decode(buf_slice(&once), &s);
    assert(rc == 0);
    wire_status_encode(&twice, &s);
    assert(same(&once, buf_slice(&twice)));
    buf_fini(&once);
    buf_fini(&twice);
}

static void try_report(struct slice in)
{
    static struct peer_report report;
    if (peer_report_decode(in, &report) != 0) {
        return;
    }
    struct buf again = BUF_INIT;
    peer_report_encode(&again, &report);
    assert(again.len <= in.len && !reports_conflict(&report, &report));
    buf_fini(&again);
}

static void try_message(struct slice in)
{
    struct raft_message m;
    if (wire_message_decode(in, &m) != 0) {
        return;
    }
    struct buf again = BUF_INIT;
    wire_message_encode(&again, &m);
    /* The later library knows of a vote that it was a pre-vote or not; 0.15 also "unknown". */
    assert((RAFT_LATER && m.type == RAFT_IO_REQUEST_VOTE_RESULT) || same(&again, in));
    wire_message_free(&m);
    buf_fini(&again);
}

static void try_configuration(struct slice in)
{
    struct raft_configuration c;
    struct rd rd = rd_of(in);
    if (wire_configuration_decode(&rd, &c) != 0) {
        return;
    }
    struct buf again = BUF_INIT;
    wire_configuration_encode(&again, &c);
    assert(same(&again, slice_of(in.p, in.len - rd_left(&rd))));
    raft_configuration_close(&c);
    buf_fini(&again);
}

/* The library would read what we read in its bytes. */
static void try_library(struct slice in)
{
    struct raft_configuration c;
    if (wire_library_configuration(in, &c) != 0) {
        return;
    }
    if (c.n > 0) {
        struct raft_buffer buf;
        struct raft_configuration found;
        int rc = raft_configuration_encode(&c, &buf);
        assert(rc == 0);
        size_t content = in.len < buf.len ? in.len : buf.len; /* our input may lack the padding */
        assert(buf.len - content < 8);
        rc = wire_library_configuration(slice_of(buf.base, buf.len), &found);
        assert(rc == 0);
        struct buf ours = BUF_INIT;
        struct buf again = BUF_INIT;
        wire_configuration_encode(&ours, &c);
        wire_configuration_encode(&again, &found);
        assert(same(&ours, buf_slice(&again)));
        buf_fini(&ours);
        buf_fini(&again);
        raft_free(buf.base);
        raft_configuration_close(&found);
    }
    raft_configuration_close(&c);
}

/* Give the frame at @p the CRC that it should have, if it is complete. */
static void mend(char *p, size_t n)
{
    struct rd rd = rd_of(slice_of(p, n));
    (void)rd_raw(&rd, LENGTH_AT);
    uint32_t length = rd_u32(&rd);
    (void)rd_u32(&rd);
    struct slice payload = rd_raw(&rd, length);
    if (!rd_ok(&rd)) {
        return;
    }
    struct buf b = BUF_INIT;
    size_t at = frame_begin(&b, (enum frame_type)(uint8_t)p[TYPE_AT]);
    buf_add_slice(&b, payload);
    frame_end(&b, at);
    if (buf_ok(&b)) {
        memcpy(p + CRC_AT, b.p + CRC_AT, 4);
    }
    buf_fini(&b);
}

/* What stands between HELLO and WELCOME, and what is sealed, before a server that has a secret:
 * nothing that was not made with it is good. */
static void try_secret(uint8_t type, struct slice in)
{
    static struct keyring *keys;
    const struct keyring_options o = {.key = "YWFhYWFhYWFhYWFhYWFhYQ==", .verify_incoming = true};
    struct keyring_talk talk = {.caller = {1}, .called = {1}};
    struct buf out = BUF_INIT;
    int rc = keys != NULL ? 0 : keyring_new(&keys, &o, NULL);
    assert(rc == 0);
    if (type == FRAME_CHALLENGE) {
        rc = keyring_answer(keys, &talk, in, &out);
        assert(rc == E_PROTO || rc == E_DENIED);
    } else if (type == FRAME_PROOF) {
        assert(!keyring_accepts(keys, &talk, in));
    } else {
        assert(!keyring_unseal(keys, in, &out));
    }
    assert(out.len == 0);
    buf_fini(&out);
}

static void try_frames(char *p, size_t n)
{
    while (n > 0) {
        uint8_t type;
        struct slice payload;
        size_t used;
        mend(p, n);
        int rc = frame_decode(slice_of(p, n), FRAME_MAX, &type, &payload, &used);
        assert(rc != E_AGAIN || used > n);
        if (rc != 0) {
            return;
        }
        assert(used == FRAME_HEADER + payload.len && used <= n);
        if (type == FRAME_HELLO || type == FRAME_WELCOME) {
            try_hello(payload);
        } else if (type == FRAME_STATUS) {
            try_status(payload);
        } else if (type == FRAME_REPORT) {
            try_report(payload);
        } else if (type == FRAME_RAFT) {
            try_message(payload);
        } else if (type == FRAME_CHALLENGE || type == FRAME_PROOF || type == FRAME_CALL) {
            try_secret(type, payload);
        }
        p += used;
        n -= used;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    size_t n = size - 1;
    char *copy = malloc(n == 0 ? 1 : n); /* exact, so that reading past it is seen */
    if (copy == NULL) {
        return 0;
    }
    memcpy(copy, data + 1, n);
    switch (data[0] % 4) {
        case 0:
            try_frames(copy, n);
            break;
        case 1:
            try_message(slice_of(copy, n));
            break;
        case 2:
            try_configuration(slice_of(copy, n));
            break;
        default:
            try_library(slice_of(copy, n));
    }
    free(copy);
    return 0;
}
