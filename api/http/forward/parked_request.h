/* The head of a forwarded read, which replaces its request while it waits for the server.
 *
 * A request occupies 6 KiB, and its head about 200 bytes. */
#ifndef API_HTTP_FORWARD_PARKED_REQUEST_H_
#define API_HTTP_FORWARD_PARKED_REQUEST_H_

#include "api/http/request/request.h"

struct parked_request {
    struct exchange *exchange; /* NULL: no request is parked */
    struct buf head;
    uint8_t major, minor; /* the version of HTTP */
};

/* Stores the head of @r, and takes over its exchange. The caller must then close @r. Returns false,
 * and changes nothing, if @r has more state than a short head. */
bool parked_request_store(struct parked_request *parked, struct request *r);
/* Returns a new request that equals the stored one, and gives the exchange back to it. */
struct request *parked_request_restore(struct parked_request *parked);
void parked_request_drop(struct parked_request *parked);

#endif
