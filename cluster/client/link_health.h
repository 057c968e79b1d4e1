/* Judges a control connection from the times of its events. The function is pure.
 *
 * A connection detects a dead link. These rules detect a server whose kernel still responds: one
 * that is frozen, or cut off from the leader. The agent first looks for another server while it
 * keeps the connection, so a wrong suspicion costs only a handshake. */
#ifndef CLUSTER_CLIENT_LINK_HEALTH_H_
#define CLUSTER_CLIENT_LINK_HEALTH_H_

#include <stdbool.h>
#include <stdint.h>

enum { LINK_LEADERLESS_MS = 1000 }; /* without a leader, until the agent is disconnected */

struct link_times {
    uint64_t heard_ms;      /* the last frame from the server, or progress of a large one */
    uint64_t asked_ms;      /* since when the agent has been waiting for a response; 0: it is not */
    uint64_t leaderless_ms; /* since when the server has had no leader; 0: it has one */
    uint32_t heartbeat_ms;
    uint32_t agents; /* in the datacenter */
};

struct link_health {
    bool slow;        /* the server is late, so the agent looks for another one */
    bool dead;        /* it is so late that the agent closes the connection */
    bool leaderless;  /* it has had no leader for LINK_LEADERLESS_MS */
    uint64_t next_ms; /* when the result changes if nothing happens; UINT64_MAX: never */
};

struct link_health link_health_of(const struct link_times *times, uint64_t now_ms);

#endif
