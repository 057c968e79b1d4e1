/* The progress of erasing purged data from one server's files, as servers report it. */
#ifndef REGISTRY_ERASURE_STATUS_H_
#define REGISTRY_ERASURE_STATUS_H_

#include <stdint.h>

/* The values are sent to other servers, so they never change. */
enum reg_erasure_state {
    REG_ERASURE_RUNNING = 1,
    REG_ERASURE_NO_SPACE = 2, /* the disk is too full; the server retries */
    REG_ERASURE_FAILED = 3,   /* the server logs the error and retries */
    REG_ERASURE_UNREACHABLE = 4,
    REG_ERASURE_COMPLETE = 5
};

struct reg_erasure_status {
    uint64_t erased_index; /* no file contains data of purges up to this registry index */
    uint8_t state;         /* enum reg_erasure_state, for later purges */
};

#endif
