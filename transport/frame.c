/* The header is written with length and CRC as 0 and filled in when the payload is known, so that
 * an encoder appends straight to the connection's buffer and nothing is copied. */
#include "transport/frame.h"

#include <assert.h>

#include "base/err.h"
#include "base/hash.h"

enum { FRAME_MAGIC = 0x46434c52 /* "RLCF" */, LENGTH_AT = 8, CRC_AT = 12 };

static void set_u32(char *p, uint32_t v)
{
    for (int i = 0; i < 4; i++) {
        p[i] = (char)((v >> (8 * i)) & 0xff);
    }
}

/* Over a header with a CRC of 0 and the payload, wherever they stand: a reader's bytes are not ours
 * to change. */
static uint32_t frame_crc(const char *header, struct slice payload)
{
    static const char zeros[FRAME_HEADER - CRC_AT] = {0};
    uint32_t crc = crc32c(0, header, CRC_AT);
    crc = crc32c(crc, zeros, sizeof zeros);
    return payload.len == 0 ? crc : crc32c(crc, payload.p, payload.len);
}

size_t frame_begin(struct buf *out, enum frame_type type)
{
    size_t at = out->len;
    buf_put_u32(out, FRAME_MAGIC);
    buf_put_u8(out, FRAME_VERSION);
    buf_put_u8(out, (uint8_t)type);
    buf_put_u16(out, 0);
    buf_put_u32(out, 0);
    buf_put_u32(out, 0);
    return at;
}

void frame_end(struct buf *out, size_t at)
{
    if (!buf_ok(out)) {
        return;
    }
    assert(out->len >= at + FRAME_HEADER);
    size_t length = out->len - at - FRAME_HEADER;
    if (length > FRAME_MAX) {
        out->failed = true;
        return;
    }
    char *header = out->p + at;
    set_u32(header + LENGTH_AT, (uint32_t)length);
    set_u32(header + CRC_AT, frame_crc(header, slice_of(header + FRAME_HEADER, length)));
}

int frame_decode(struct slice in, size_t max, uint8_t *type, struct slice *payload, size_t *used)
{
    *used = FRAME_HEADER;
    if (in.len < FRAME_HEADER) {
        return E_AGAIN;
    }
    struct rd rd = rd_of(in);
    uint32_t magic = rd_u32(&rd);
    uint8_t version = rd_u8(&rd);
    uint8_t found = rd_u8(&rd);
    uint16_t zero = rd_u16(&rd);
    uint32_t length = rd_u32(&rd);
    uint32_t crc = rd_u32(&rd);
    if (magic != FRAME_MAGIC) {
        return E_PROTO;
    }
    if (version != FRAME_VERSION) {
        return E_UNSUPPORTED;
    }
    if (zero != 0 || length > max) {
        return E_PROTO;
    }
    *used = FRAME_HEADER + (size_t)length;
    if (in.len < *used) {
        return E_AGAIN;
    }
    struct slice body = rd_raw(&rd, length);
    if (frame_crc(in.p, body) != crc) {
        return E_PROTO;
    }
    *type = found;
    *payload = body;
    return 0;
}
