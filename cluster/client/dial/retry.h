/* When a client agent dials, and which server it dials.
 *
 * The agent dials the server with the highest rank among the servers that are due. It does not wait
 * for a silent server: it dials the next one after retry_stagger_ms(), and uses the connection that
 * opens first. All functions are pure, and the caller supplies the time. */
#ifndef CLUSTER_CLIENT_DIAL_RETRY_H_
#define CLUSTER_CLIENT_DIAL_RETRY_H_

#include <stddef.h>
#include <stdint.h>

#include "base/rand.h"
#include "base/slice.h"

enum {
    RETRY_FIRST_MS = 100,       /* the longest delay after a first failure */
    RETRY_REDIAL_MS = 2000,     /* a server that has not responded is dialed again */
    RETRY_REJECTED_MS = 10000,  /* the longest delay after a rejection */
    RETRY_DELAY_MAX_MS = 60000, /* the longest delay that a server can ask for */
    RETRY_JITTER_MS = 1000,     /* added at most to that delay */
    RETRY_RETURN_MS = 540000    /* the longest time between attempts to reach a better server */
};

/* The state of one server. A zeroed state is due at once. */
struct retry {
    uint64_t rank;     /* retry_rank() */
    uint64_t due_ms;   /* the earliest time of the next attempt */
    unsigned failures; /* since the last successful connection */
};

/* Returns the preference of the agent with @node_id for the server named @server. */
uint64_t retry_rank(struct slice server, struct slice node_id);

/* Returns the index of the server to dial at @now_ms. If no server is due, it returns @count and
 * stores the time at which one is due in @next_ms, which is UINT64_MAX without servers. */
size_t retry_choose(const struct retry *servers, size_t count, uint64_t now_ms, uint64_t *next_ms);

/* Returns how long an unfinished attempt delays the attempt at the next server. It grows with the
 * number of @agents in the datacenter, whose handshakes queue at the servers. */
uint64_t retry_stagger_ms(uint32_t agents);

/* Returns how long a connected agent waits before it dials a server with a higher rank. */
uint64_t retry_return_ms(struct rng *rng);

/* Records the start of an attempt. */
void retry_started(struct retry *server, uint64_t now_ms);
/* Records that the server welcomed the agent. */
void retry_succeeded(struct retry *server);
/* Records a failure that may end at any time, such as a refused, reset or silent connection. The
 * delay doubles up to 1 s, or up to a few seconds in a datacenter with very many @agents. */
void retry_failed(struct retry *server, uint64_t now_ms, uint32_t agents, struct rng *rng);
/* Records a failure that needs an operator, such as a wrong key. */
void retry_rejected(struct retry *server, uint64_t now_ms, struct rng *rng);
/* Records that the server's admission control asked for a delay of @delay_ms. */
void retry_delayed(struct retry *server, uint64_t now_ms, uint64_t delay_ms, struct rng *rng);

#endif
