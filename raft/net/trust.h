/* By what servers know each other. Both are borrowed, and any thread may use them. */
#ifndef RAFT_NET_TRUST_H_
#define RAFT_NET_TRUST_H_

#include "base/tls/tls_identity.h"
#include "raft/net/keyring.h"

struct trust {
    struct tls_identity *tls; /* NULL: everything in the clear */
    struct keyring *keys;     /* NULL: no join secret */
};

#endif
