/* Forwards requests from a client agent to a server, and passes the responses back. A server
 * forwards requests in the same way: to other datacenters (datacenter_pool.h), and to Consul during
 * a live migration (consul_gate.h).
 *
 * Large bodies are streamed in both directions, at the speed of the slower side. A read is repeated
 * on another tunnel if its caller has received nothing yet. A write is repeated only if the server
 * has refused it unprocessed. Closing a request cancels its forwarding. */
#ifndef API_HTTP_FORWARD_FORWARD_H_
#define API_HTTP_FORWARD_FORWARD_H_

#include "api/http/forward/forward_response.h"
#include "api/http/forward/tunnel_pool.h"
#include "api/http/request/request.h"
#include "base/text/json_reader.h"

/* Creates the forwarding state of a loop. @source is NULL on a client agent, and is borrowed
 * otherwise. Returns NULL without memory. */
struct forwarder *forwarder_new(struct api_loop *a, struct tunnel_source *source);
/* On a client agent, begins to follow the state of its connection. */
void forwarder_start(struct forwarder *forwarder);
/* On a server, replaces the connections if they are not of @generation. 0 means unreachable. */
void forwarder_reset(struct forwarder *forwarder, uint64_t generation);
/* Applies the timeouts. Call it once a second. */
void forwarder_tick(struct forwarder *forwarder);
/* Fails the requests that wait, and gives the others a moment to finish. */
void forwarder_stop(struct forwarder *forwarder);
/* Returns true if it has no request and no tunnel, and can be freed. */
bool forwarder_is_idle(const struct forwarder *forwarder);
/* Frees the state of a loop that has stopped. NULL is allowed. */
void forwarder_free(struct forwarder *forwarder);

/* Forwards @r. If r->spooling is set, more of its body follows. Returns false if @r has its
 * response already. Otherwise the response follows later. Only an upload that was accepted may be
 * used afterwards, because any other @r may have been freed. */
bool forward_start(struct request *r);
/* Sends the part of the body in r->body. It is the last part unless r->spooling is set. */
void forward_upload(struct request *r);
/* Abandons the forwarded read that is parked on @x, if there is one. */
void forward_cancel_parked(struct exchange *x);

/* How to forward a request whose response is examined. */
struct forward_external {
    struct slice path;   /* for Consul: in place of the request's */
    struct slice body;   /* likewise */
    struct slice param;  /* "name=value" to add to the query */
    struct slice probe;  /* on a client agent: a target to GET in place of the request */
    uint64_t wait_ms;    /* above 0: in place of a blocking query's wait time; 1 does not block */
    bool is_for_primary; /* for another datacenter: see ORIGIN_HEADER_PRIMARY */
    bool collects;       /* the response is neither compressed nor streamed */
    unsigned timeout_ms; /* 0: none */
    /* Receives a complete response that was not streamed. It must call forward_finish() or
     * forward_cancel(), now or later. */
    void (*on_response)(struct forward_external *external, struct forward_response *response);
    /* Optional: runs in place of an error response, except during a shutdown. The forwarding has
     * been canceled. */
    void (*on_failure)(struct forward_external *external);
    /* Optional: forward_finish_when() calls it in place of forward_finish(). It has the duties of
     * `on_response`. */
    void (*on_waited)(struct forward_external *external);
};
/* Works like forward_start(). @external may be NULL, and must live as long as @r. */
bool forward_start_with(struct forwarder *forwarder,
                        struct request *r,
                        struct forward_external *external);
/* Responds with an error, or calls `on_failure` of @external, which may be NULL. */
void forward_reject(struct request *r,
                    struct forward_external *external,
                    int status,
                    const char *text);
/* Calls forward_finish() as soon as @is_ready returns true, but after @limit_ms at the latest. */
void forward_finish_when(struct request *r,
                         bool (*is_ready)(struct forward_external *external),
                         unsigned limit_ms);
/* Sends the collected response to the caller. It may free @r. */
void forward_finish(struct request *r);
/* Abandons the forwarding of @r, which has no response yet, and can then be served in any way. */
void forward_cancel(struct request *r);

/* Finds a member of the JSON object @body, in any case of letters as Consul does. */
bool forward_body_member(struct slice body, const char *name, struct rj_value *out);

#endif
