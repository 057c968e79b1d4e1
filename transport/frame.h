/* Frames: how bytes are cut into messages on a connection between two servers. Pure; any thread.
 *
 *     u32 magic | u8 version | u8 type | u16 0 | u32 length | u32 crc | length bytes
 *
 * All numbers are little endian. The CRC-32C covers the header, with the crc taken as 0, and the
 * payload. A frame that does not hold is E_PROTO, after which the connection is closed: there is no
 * way to find the next one. */
#ifndef TRANSPORT_FRAME_H_
#define TRANSPORT_FRAME_H_

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

enum {
    FRAME_VERSION = 1,
    FRAME_HEADER = 16,
    FRAME_MAX = 16 * 1024 * 1024, /* payload bytes */
    FRAME_FIRST_MAX = 4096        /* payload bytes of the frame that opens a connection */
};

/* The first bytes of a client agent's connection. No frame and no TLS record begins with them. */
#define FRAME_AGENT_MAGIC "RLCA"
/* The first bytes of each frame, and so of a server's connection without TLS. */
#define FRAME_SERVER_MAGIC "RLCF"

enum frame_type {
    FRAME_HELLO = 1, /* who calls and what for; the first frame of each connection */
    FRAME_WELCOME,   /* who answers */
    FRAME_REFUSED,   /* u8 why (enum wire_refusal), text; the connection ends */
    FRAME_STATUS,    /* wire_status; now and then on every connection, both ways */
    FRAME_RAFT,      /* one Raft message */
    FRAME_CALL,      /* u64 id | u8 kind | body; an ANSWER comes back on the same connection */
    FRAME_ANSWER,    /* u64 id | i32 status | body */
    FRAME_DATA,      /* a piece of a state stream */
    FRAME_END,       /* the stream is complete */
    FRAME_CHALLENGE, /* keyring_challenge(): behind HELLO, where there is a join secret */
    FRAME_PROOF,     /* keyring_answer(); in the clear the last frame: then TLS begins */
    FRAME_COPY,      /* u64 id, u64 at: of what the DATA of a state stream is, and from where */
    FRAME_REPORT     /* raft/admission/report.h */
};

/* Begin a frame at the end of @out; returns its place, for frame_end(). */
size_t frame_begin(struct buf *out, enum frame_type type);
/* What was appended since is the payload: fill in length and CRC. Fails @out above FRAME_MAX. */
void frame_end(struct buf *out, size_t at);

/* Read the frame at the start of @in. 0: @type, @payload (points into @in) and @used, its bytes in
 * all. E_AGAIN: @in is too short; @used is how many bytes are needed at least. E_PROTO: bad magic,
 * CRC, or a length above @max; E_UNSUPPORTED: another version. */
int frame_decode(struct slice in, size_t max, uint8_t *type, struct slice *payload, size_t *used);

#endif
