/* Looks up the addresses of one join entry for an event loop, as often as the caller asks.
 *
 * The loop never waits: each lookup runs on a thread of its own. This module limits the rate and
 * the duration of lookups, and logs a failure when it first occurs. All functions run on the loop's
 * thread. */
#ifndef TRANSPORT_DISCOVERY_DISCOVERY_H_
#define TRANSPORT_DISCOVERY_DISCOVERY_H_

#include <uv.h>

#include "transport/discovery/lookup.h"

struct discovery;
typedef void discovery_fn(void *arg, const struct discovery_result *result);

/* Copies @text, which must come from the configuration. @family is that of struct discovery_lookup.
 * Returns NULL without resources, or if discovery_entry_parse() rejects @text. */
struct discovery *discovery_new(uv_loop_t *loop,
                                const char *text,
                                int family,
                                discovery_fn *done,
                                void *arg);
/* Starts a lookup, unless one is running or the last one was too recent. `done` is called once for
 * each lookup, never during this call. */
void discovery_start(struct discovery *discovery);
/* Returns true from the start of a lookup until `done` is called. NULL is allowed. */
bool discovery_is_pending(const struct discovery *discovery);
/* Returns the name of the entry for messages. It contains no secret. */
const char *discovery_label(const struct discovery *discovery);
/* Kills a running command, and prevents the call of `done`. The memory is freed while the loop
 * runs, which this delays by at most a second. NULL is allowed. */
void discovery_close(struct discovery *discovery);

#endif
