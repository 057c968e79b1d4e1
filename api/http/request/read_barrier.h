/* Delays requests until the local store has reached the leader's commit index.
 *
 * Each loop has one shared barrier for each consistency mode. */
#ifndef API_HTTP_REQUEST_READ_BARRIER_H_
#define API_HTTP_REQUEST_READ_BARRIER_H_

#include "api/http/request/wait.h"
#include "registry/shared_barrier.h"

/* The state of one consistency mode. Its members are private. */
struct read_barrier {
    struct shared_barrier shared;
    struct api_loop *loop;
};

void read_barrier_init(struct api_loop *a);

/* Returns true if the store is current enough for this mode. Read the store after this call. */
bool read_barrier_open(struct api_loop *a, bool consistent);
/* Returns false if the server has no state yet, and therefore cannot serve stale reads. */
bool read_barrier_filled(struct api_loop *a);
/* Returns true if a leader is known, or if this server has only just started or lost its leader. */
bool read_barrier_expects_leader(struct api_loop *a);
/* Responds with 503 and returns false if @r has X-Require-Leader and no leader is in contact. */
bool read_barrier_enforce_leader(struct request *r);

/* Queues @r with @type (request_enqueue()). It resumes with 0 when the store is current, or with an
 * error if no leader can be reached. Returns 0, or an error if @r cannot wait: E_FULL if too many
 * requests wait, and otherwise E_NOTLEADER or E_CANCELED. */
int read_barrier_try(struct request *r, bool consistent, const struct wait_type *type);
/* Works like read_barrier_try(), but resumes @r immediately with such an error. */
void read_barrier_wait(struct request *r, bool consistent, const struct wait_type *type);
/* Ends the wait of @r after the hold timeout. Call it every second, because a request that arrives
 * while a barrier is in flight would otherwise wait for two timeouts. */
void read_barrier_tick(struct request *r);
/* Responds with the error @status of the barrier. It is the usual `fail` of a wait type. */
void read_barrier_refuse(struct request *r, int status);

#endif
