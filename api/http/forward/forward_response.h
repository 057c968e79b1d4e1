/* Parses the response that a server sends on a tunnel. The functions are pure.
 *
 * The result keeps only the headers that an agent passes on to its caller. */
#ifndef API_HTTP_FORWARD_FORWARD_RESPONSE_H_
#define API_HTTP_FORWARD_FORWARD_RESPONSE_H_

#include "base/net/http_response.h"

enum { FORWARD_HEADERS_MAX = 128 * 1024, FORWARD_BODY_MAX = 16 * 1024 * 1024 };

struct forward_response {
    struct http_response http; /* `keep_alive` is false for an endless response */
    struct buf headers;        /* complete lines */
    bool routed;               /* an endpoint has responded, so the agent adds its ACL policy */
};

void forward_response_init(struct forward_response *response);
void forward_response_fini(struct forward_response *response);
/* Parses the next @bytes of HTTP/1.1. Returns 0, or E_PROTO if the response is malformed, is
 * followed by more bytes, or exceeds FORWARD_BODY_MAX bytes in `body`. */
int forward_response_feed(struct forward_response *response, struct slice bytes);
/* Adds a header of HTTP/2, and restores the capital letters that some clients depend on. Returns 0
 * or E_PROTO. */
int forward_response_add_h2_header(struct forward_response *response,
                                   struct slice name,
                                   struct slice value);
/* Returns the value of the header @name, or an empty slice. It points into @response. */
struct slice forward_response_header(const struct forward_response *response, const char *name);

/* Returns true for a header that applies to one connection or frames a body (RFC 9110, 7.6.1). */
bool forward_is_hop_header(struct slice name);

#endif
