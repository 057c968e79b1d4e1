/* Serves, holds or forwards a server's requests according to the phase of a live migration.
 *
 * A write that Consul's write fence has rejected was not applied, so it is held and decided again.
 * So is a write that a server without a leader has rejected, if another server has been selected.
 * No other write is sent twice, except the renewal of a session. Each serving loop of a server has
 * one gate. */
#ifndef API_HTTP_FORWARD_CONSUL_GATE_H_
#define API_HTTP_FORWARD_CONSUL_GATE_H_

#include "api/http/request/request.h"

enum {
    CONSUL_HOLD_MS = 10000,         /* a write that is held for longer fails with 503 */
    CONSUL_RENEWAL_HOLD_MS = 60000, /* likewise for the renewal of a session */
    CONSUL_HELD_MAX = 8192,         /* requests on one loop; further ones fail with 503 */
    CONSUL_AWAITING_MAX = 1024      /* likewise for the mirror; further ones do not wait for it */
};

/* Creates the gate and a->forwarder. Returns NULL without memory. */
struct consul_gate *consul_gate_new(struct api_loop *a);
/* Opens the gate's timer. */
void consul_gate_start(struct consul_gate *gate);
/* Moves the forwarded requests if another Consul server has been selected. Call it once a second.
 * NULL is allowed. */
void consul_gate_tick(struct consul_gate *gate);
/* Fails the held requests, and closes the timer. */
void consul_gate_stop(struct consul_gate *gate);
/* Frees the gate of a loop that has stopped or never started. NULL is allowed. */
void consul_gate_free(struct consul_gate *gate);

/* Calls @next when the mirror has passed the barrier of mirror_barrier.h, or has the token or the
 * prepared query that @r lacks. Returns false if @r does not wait, and then does not call @next. */
bool consul_gate_await_mirror(struct request *r, void (*next)(struct request *r));
/* Works likewise for a client agent's probe or an unknown prepared query. No other request waits.
 */
bool consul_gate_prepare(struct request *r, void (*next)(struct request *r));

/* Calls @serve, now or later, if this cluster serves @r. Otherwise it responds. */
void consul_gate_admit(struct request *r, void (*serve)(struct request *r));

#endif
