/* Forwards requests from a client agent to a server, and passes the responses back. During a live
 * migration, a server forwards requests to Consul in the same way (consul_gate.h).
 *
 * Large bodies are streamed in both directions, at the speed of the slower side. A read is repeated
 * on another tunnel if its caller has received nothing yet. A write is never sent twice. Freeing a
 * request cancels its forwarding. */
#ifndef API_HTTP_FORWARD_FORWARD_H_
#define API_HTTP_FORWARD_FORWARD_H_

#include "api/http/forward/forward_response.h"
#include "api/http/forward/tunnel_pool.h"
#include "api/http/request.h"

/* Further requests are rejected with 429. The limits apply to one loop. */
enum {
    FORWARD_BLOCKING_MAX = 256, /* blocking queries and feeds, each of which occupies a tunnel */
    FORWARD_EXTERNAL_BLOCKING_MAX = 8192, /* the same on a server */
    FORWARD_QUEUE_MAX = 4096              /* requests that wait for a tunnel */
};

/* Creates the forwarding state of a loop. @source is NULL on a client agent, and is borrowed
 * otherwise. Returns NULL without memory. */
struct forwarder *forwarder_new(struct api_loop *a, struct tunnel_source *source);
/* On a client agent, begins to follow the state of its connection. */
void forwarder_start(struct forwarder *forwarder);
/* On a server, replaces the connections with those of @generation, which is not 0. */
void forwarder_reset(struct forwarder *forwarder, uint64_t generation);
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

/* How a server forwards a request to Consul. */
struct forward_external {
    struct slice path; /* in place of the request's */
    struct slice body; /* likewise */
    bool collects;     /* the response is neither compressed nor streamed */
    /* Receives a complete response that was not streamed. It must call forward_finish() or
     * forward_cancel(), now or later. */
    void (*on_response)(struct forward_external *external, struct forward_response *response);
};
/* Works like forward_start(). @external must live as long as @r. */
void forward_start_external(struct request *r, struct forward_external *external);
/* Sends the collected response to the caller. It may free @r. */
void forward_finish(struct request *r);
/* Abandons the forwarding of @r, which has no response yet, and can then be served in any way. */
void forward_cancel(struct request *r);

#endif
