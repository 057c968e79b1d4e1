/* DNS messages on a stream. Each follows its length of two bytes (RFC 1035, section 4.2.2). */
#ifndef DNS_FORWARD_DNS_FRAME_H_
#define DNS_FORWARD_DNS_FRAME_H_

#include "transport/stream_uv.h"

/* Consumes the next message of @stream. Returns 0, E_AGAIN if it is incomplete, or E_TOOBIG if its
 * length is above @size_max. */
int dns_frame_take(struct stream *stream, size_t size_max, struct slice *message);
/* Adds @head and @rest to the output of @stream, as one message. */
void dns_frame_add(struct stream *stream, struct slice head, struct slice rest);

#endif
