/* The in-memory state of nodes, instances and checks. Only files in this folder may include this
 * header. The fields belong to the writer thread, unless they are atomic or name a lock. */
#ifndef REGISTRY_CATALOG_PRIVATE_H_
#define REGISTRY_CATALOG_PRIVATE_H_

#include "registry/core/state.h"

struct catalog_state {
    struct buf warming; /* the instances that may start or finish their warm-up */
    atomic_bool warms;  /* an instance may be warming up; for any thread */
};

#endif
