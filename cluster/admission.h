/* Admission control for the handshakes of client agents.
 *
 * A server queues at most one second of handshake work. It tells further agents when to retry, and
 * spaces these times by the cost of a handshake, so that the agents return at the rate at which it
 * can serve them. The module is pure: the caller owns the queue and supplies the time. */
#ifndef CLUSTER_ADMISSION_H_
#define CLUSTER_ADMISSION_H_

#include <stdbool.h>
#include <stdint.h>

enum {
    ADMISSION_QUEUE_MS = 1000,
    ADMISSION_TUNNEL_RESERVE_MS = 100, /* of the queue, for agents that are already connected */
    ADMISSION_DELAY_MAX_MS = 60000,
    /* A delayed agent gets a time from each server and uses only one, so times are overbooked. */
    ADMISSION_SERVERS_ASKED = 5,
    /* The handshakes that start in one loop iteration. Heartbeats are served between them. */
    ADMISSION_BATCH = 16
};

/* The measured CPU time of one handshake on the server. */
enum {
    ADMISSION_CERTIFICATE_US = 1260,
    ADMISSION_KEY_US = 250,
    ADMISSION_PLAIN_US = 100,
};

/* Initialize it with only @cost_us set. */
struct admission {
    unsigned cost_us;
    unsigned queued;      /* handshakes that were admitted and have not started */
    uint64_t reserved_us; /* the latest retry time that an agent was given */
    uint64_t overflows;   /* agents for which no time within the maximum delay was left */
};

/* Returns 0 if the caller must queue the handshake, or else the milliseconds after which the agent
 * should retry. */
unsigned admission_request(struct admission *admission, bool tunnel, uint64_t now_ms);
/* Returns a retry delay, also for a queued handshake that has waited too long. */
unsigned admission_delay_ms(struct admission *admission, uint64_t now_ms);
/* Records that a handshake left the queue. */
void admission_dequeue(struct admission *admission);

#endif
