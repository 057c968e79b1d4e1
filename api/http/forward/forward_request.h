/* Encodes a caller's request as the HTTP/1.1 request that is forwarded. */
#ifndef API_HTTP_FORWARD_FORWARD_REQUEST_H_
#define API_HTTP_FORWARD_FORWARD_REQUEST_H_

#include "api/http/forward/forward.h"

/* Appends the request line and the headers of @r to @out. A @wait_ms above 0 replaces the wait
 * time of the blocking query. @external may be NULL. Returns true if the body must be sent in
 * chunks. */
bool forward_request_head(struct request *r,
                          const struct forward_external *external,
                          uint64_t wait_ms,
                          struct buf *out);
/* Appends the complete request for Consul, or the probe of @external. @wait_ms is as for
 * forward_request_head(). */
void forward_request_external(struct request *r,
                              const struct forward_external *external,
                              uint64_t wait_ms,
                              struct buf *out);

#endif
