/* The outputs of TTL checks, and the postponement of their expiry. Pure. */
#ifndef HEALTHCHECK_LIFECYCLE_TTL_H_
#define HEALTHCHECK_LIFECYCLE_TTL_H_

#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"
#include "registry/port.h"

/* Appends the output of a heartbeat to @out. A @note above @output_max bytes is truncated. */
void hc_ttl_heartbeat_output(struct buf *out, struct slice note, size_t output_max);

/* Appends the output of an expired check to @out. It repeats @last_note, unless that is empty. */
void hc_ttl_expiry_output(struct buf *out, struct slice last_note);

/* Returns how long an expiry has to be postponed at @now_ns because the server did not accept
 * heartbeats, or 0. After refused heartbeats the check gets a full TTL. After heartbeats that only
 * waited for an election, it gets the time to deliver them. */
uint64_t hc_ttl_postponement(uint64_t ttl_ns, struct reg_contact contact, uint64_t now_ns);

#endif
