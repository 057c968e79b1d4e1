/* By what servers know each other. Both are borrowed, and any thread may use them. */
#ifndef TRANSPORT_TRUST_H_
#define TRANSPORT_TRUST_H_

#include "base/tls/tls_identity.h"
#include "transport/keyring.h"

struct trust {
    struct tls_identity *tls; /* NULL: everything in the clear */
    struct keyring *keys;     /* NULL: no join secret */
};

#endif
