/* The recent response times of a target, and the times of a confirmation that follow from them.
 *
 * Other servers start to probe a target when this server's probe is overdue, so that their results
 * arrive by its timeout. A probe is overdue only after the target's usual time, so a target that is
 * always slow gets no additional requests. Pure. */
#ifndef HEALTHCHECK_PROBES_RESPONSE_TIMES_H_
#define HEALTHCHECK_PROBES_RESPONSE_TIMES_H_

#include <stdbool.h>
#include <stdint.h>

enum { HC_RESPONSE_SAMPLES = 8 };

/* The times of successful probes, from their start. A zeroed one has no sample. */
struct hc_response_times {
    uint32_t connect_ms[HC_RESPONSE_SAMPLES];
    uint32_t total_ms[HC_RESPONSE_SAMPLES];
    uint8_t n_samples;
    uint8_t next;
};

/* Adds a sample, which replaces the oldest one if there is no room. */
void hc_response_times_add(struct hc_response_times *times, uint64_t connect_ns, uint64_t total_ns);

/* Returns the shortest time until a connection has opened, or 0 if there is no sample. */
uint64_t hc_response_times_connect_ns(const struct hc_response_times *times);

/* Returns the age from which a probe with @timeout_ns is overdue. It can exceed the timeout. */
uint64_t hc_response_times_overdue_ns(const struct hc_response_times *times,
                                      uint64_t timeout_ns,
                                      bool is_connected);

/* Returns the shortest timeout with which another server's probe can confirm a failure. It is at
 * most @timeout_ns. */
uint64_t hc_response_times_confirmation_ns(const struct hc_response_times *times,
                                           uint64_t timeout_ns);

#endif
