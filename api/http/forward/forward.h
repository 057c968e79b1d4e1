/* Forwards requests from a client agent to a server, and passes the responses back.
 *
 * Large bodies are streamed in both directions, at the speed of the slower side. A read is repeated
 * on another tunnel if its caller has received nothing yet. A write is never sent twice. Freeing a
 * request cancels its forwarding. */
#ifndef API_HTTP_FORWARD_FORWARD_H_
#define API_HTTP_FORWARD_FORWARD_H_

#include "api/http/request.h"

/* Further requests are rejected with 429. Both limits apply to one loop. */
enum {
    FORWARD_BLOCKING_MAX = 256, /* blocking queries and feeds, each of which occupies a tunnel */
    FORWARD_QUEUE_MAX = 4096    /* requests that wait for a tunnel */
};

/* Creates the forwarding state of a client agent's loop. Returns NULL without memory. */
struct forwarder *forwarder_new(struct api_loop *a);
/* Begins to follow the state of the agent's connection. */
void forwarder_start(struct forwarder *forwarder);
/* Applies the timeouts. Call it once a second. */
void forwarder_tick(struct forwarder *forwarder);
/* Fails the requests that wait, and gives the others a moment to finish. */
void forwarder_stop(struct forwarder *forwarder);
/* Frees the state of a loop that has stopped. NULL is allowed. */
void forwarder_free(struct forwarder *forwarder);

/* Forwards @r. If r->spooling is set, more of its body follows. Returns false if @r was rejected,
 * and may have been freed. Otherwise the response follows later. */
bool forward_start(struct request *r);
/* Sends the part of the body in r->body. It is the last part unless r->spooling is set. */
void forward_upload(struct request *r);

#endif
