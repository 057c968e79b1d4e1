/* What a watch has seen, and what its handler is given next: for the agent's own watches and the
 * command `watch`. Owns nothing. */
#ifndef AGENT_WATCH_VIEW_H_
#define AGENT_WATCH_VIEW_H_

#include "base/net/http_client.h"

enum { WATCH_EVENTS_MAX = 512 }; /* twice the length of a list of events */

struct watch_view { /* all zero: nothing yet */
    uint64_t index;
    char hash[HTTP_HASH_SIZE]; /* in place of the index, where answers have one */
    uint64_t seen;             /* hash of the last result */
    bool any;                  /* there was one */
    bool has_delivered;        /* a handler has run since the last response below 500 */
    /* The owner sets this for a handler of events, which receives each event once. Events that were
     * fired before the first result are not delivered. */
    bool delivers_events;
    uint64_t events[WATCH_EVENTS_MAX]; /* a ring with the hashed IDs of the latest listed events */
    size_t next_event;
};

/* Ask for @path, and wait up to @wait_s for a change of what was seen. E_DENIED when the token may
 * read none of it, E_BUSY for what may pass, and errors as http_call_ok(). A 404 with an index is
 * an answer.
 *
 * A change of the token's permissions does not advance the index, and may have come while a handler
 * ran. The first query after a delivered result therefore waits only briefly. */
int watch_view_ask(struct watch_view *v,
                   const struct http_client *c,
                   const char *path,
                   int wait_s,
                   struct http_answer *a,
                   struct errmsg *e);

/* Look at an answer to a watch of @type. True: it is another result; the body is then what Consul
 * gives a handler, with a line end behind it. */
bool watch_view_take(struct watch_view *v, const char *type, struct http_answer *a);

#endif
