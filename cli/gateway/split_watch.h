/* Detects changes of traffic splits, which a feed applies and reports sooner than other changes.
 *
 * A failed request counts as no change. One thread. */
#ifndef CLI_GATEWAY_SPLIT_WATCH_H_
#define CLI_GATEWAY_SPLIT_WATCH_H_

#include "cli/request.h"

struct split_watch {
    struct cli_call *call;
    const char *service; /* borrowed; NULL: all services */
    /* Private, and initially zero. */
    uint64_t index; /* of the last response */
    uint64_t fingerprint;
};

/* Returns true if a split has changed since the last call of either function. */
bool split_watch_check(struct split_watch *w);
/* Waits for @pause_ms, or until a split changes. Returns true in that case. */
bool split_watch_wait(struct split_watch *w, unsigned pause_ms);

#endif
