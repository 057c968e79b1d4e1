/* The watches of configuration files at work: each asks this agent's own HTTP API, waits for a
 * change, and gives its handler, a program or a URL, what there is then.
 *
 * Owns a thread for each watch, so a handler is run once at a time, and a slow one delays only its
 * own watch. The handler is run at the start too, as in Consul, and later only when the result is
 * another one; a reload that leaves a definition as it is leaves its watch alone. Definitions are
 * copied. */
#ifndef AGENT_WATCHES_H_
#define AGENT_WATCHES_H_

#include "agent/config/watch_config.h"
#include "base/err.h"
#include "base/tls/tls_identity.h"

struct watches;

/* Nothing runs yet. @address is that of the HTTP API ("http://127.0.0.1:8500"); with https @tls,
 * which is borrowed, says how to speak to it. E_NOMEM. */
int watches_new(struct watches **out,
                const char *address,
                struct tls_identity *tls,
                struct errmsg *e);

/* From now on @d is what is watched; watches that ran before and are not among them end, with their
 * handlers, within WATCH_WAIT_S. E_NOMEM: those that could not begin are missing. */
enum { WATCH_WAIT_S = 15 };
int watches_set(struct watches *w, const struct watch_definitions *d, struct errmsg *e);

/* Tell all to end; returns at once. NULL is fine, as below. */
void watches_end(struct watches *w);
/* Wait for their ends, and free. The API has stopped by then, or it takes up to WATCH_WAIT_S. */
void watches_free(struct watches *w);

#endif
