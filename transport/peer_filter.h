/* The interface through which a server decides which hosts may use its server port.
 *
 * The handshakes verify keys and certificates. The filter adds the rules that depend on the peer's
 * address, and on the rest of the configuration (agent/peer_admission.h). */
#ifndef TRANSPORT_PEER_FILTER_H_
#define TRANSPORT_PEER_FILTER_H_

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

struct peer_filter {
    int (*check)(const struct peer_filter *self, int fd, bool is_known, struct errmsg *e);
};

/* Checks the peer of the connected socket @fd. @is_known is true if the peer has proven a key, or
 * has named the ID of this cluster. Returns 0, or E_DENIED with a text for both ends in @e. A NULL
 * @filter admits every peer. Any thread may call it. */
static inline int peer_filter_check(const struct peer_filter *filter,
                                    int fd,
                                    bool is_known,
                                    struct errmsg *e)
{
    return filter == NULL ? 0 : filter->check(filter, fd, is_known, e);
}

#endif
