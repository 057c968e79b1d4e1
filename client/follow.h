/* Blocking queries, one after the other: each waits on the server until something has changed.
 *
 * Keeps the index to wait for by Consul's rules. Pure. */
#ifndef CLIENT_FOLLOW_H_
#define CLIENT_FOLLOW_H_

#include <stdint.h>

#include "client/request.h"

enum { FOLLOW_WAIT_MS = 30000 };

struct follow {
    uint64_t index; /* 0: ask without waiting */
    uint64_t request_time_ms;
    uint64_t response_time_ms;
};

/* Returns the wait for a query that starts now. A change of the token's permissions does not
 * advance the index, and wakes only a waiting query. The wait is therefore short after a pause. */
uint32_t follow_wait_ms(const struct follow *f, uint64_t now_ms);

/* Let @r wait for a change, for @wait_ms at most; servers may be late by a sixteenth. */
void follow_ask(struct follow *f, struct request *r, uint32_t wait_ms, uint64_t now_ms);

/* An answer with index @got has come. Returns when to ask again: at once, but for changes that
 * follow each other quickly, which come together, and for a server that does not wait. */
uint64_t follow_answered(struct follow *f, uint64_t got, uint64_t now_ms);

#endif
