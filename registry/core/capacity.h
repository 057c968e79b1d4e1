/* How much the state takes, and how much there is left for it. */
#ifndef REGISTRY_CAPACITY_H_
#define REGISTRY_CAPACITY_H_

#include "registry/core/reader.h"

struct reg_capacity {
    uint64_t state; /* bytes */
    uint64_t disk;  /* bytes free where it lies; UINT64_MAX: unknown */
    uint64_t live;  /* checks and sessions: whoever has them keeps memory for each, too */
};

/* Bytes free on the disk of @r; UINT64_MAX: unknown. Any thread. */
uint64_t capacity_disk(const struct reg *r);
/* Returns the free disk space, in bytes, that a state of @state bytes needs. With less, the disk is
 * nearly full. */
uint64_t capacity_disk_needed(uint64_t state);
/* Some microseconds. Not inside a read bracket. */
void reg_capacity(struct reg_reader *rd, struct reg_capacity *out);
/* Returns the size of the state from the latest reg_capacity() of any thread. */
uint64_t capacity_last_measured(const struct reg_reader *rd);

#endif
