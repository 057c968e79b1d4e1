#include "dns/forward/dns_frame.h"

enum { LENGTH_SIZE = 2 };

int dns_frame_take(struct stream *stream, size_t size_max, struct slice *message)
{
    const struct slice input = stream_input(stream);
    if (input.len < LENGTH_SIZE) {
        return E_AGAIN;
    }
    const size_t size = (size_t)(uint8_t)input.p[0] << 8 | (uint8_t)input.p[1];
    if (size > size_max) {
        return E_TOOBIG;
    }
    if (input.len < LENGTH_SIZE + size) {
        return E_AGAIN;
    }
    *message = slice_of(input.p + LENGTH_SIZE, size);
    stream_consume(stream, LENGTH_SIZE + size);
    return 0;
}

void dns_frame_add(struct stream *stream, struct slice head, struct slice rest)
{
    const size_t size = head.len + rest.len;
    const uint8_t length[LENGTH_SIZE] = {(uint8_t)(size >> 8), (uint8_t)size};
    buf_add(&stream->out, length, sizeof length);
    buf_add_slice(&stream->out, head);
    buf_add_slice(&stream->out, rest);
}
