/* Admission of writes when the state is at a limit.
 *
 * The state is *full* when it exceeds limits.state_max_size, or when the quorum depends on a server
 * whose disk is nearly full. A full state rejects writes with net growth
 * (registry/machine/growth.h). Sessions and locks may still add to it, up to a reserve.
 *
 * Each writing thread measures the state once a second and after each MiB of commands, so the state
 * can overshoot its limit. The reserve is therefore measured from the size at which growth stopped,
 * not from the limit. A thread also measures before it rejects a write, so that all threads accept
 * writes as soon as a deletion has made room. */
#ifndef REGISTRY_MACHINE_ADMISSION_H_
#define REGISTRY_MACHINE_ADMISSION_H_

#include "base/slice.h"
#include "registry/machine/growth.h"

struct reg_cluster;

/* One measurement. */
struct capacity_sample {
    uint64_t state;     /* bytes */
    uint64_t state_max; /* 0: no limit */
    bool disks_full;    /* struct reg_cluster_view */
    bool live_full;     /* limits.state_max_live is exceeded */
};

/* A zeroed struct admits everything. */
struct capacity {
    struct reg_cluster *cluster; /* arguments of the last capacity_measure() */
    uint64_t live_max;
    struct capacity_sample last;
    unsigned n_full;   /* consecutive samples of a full state, counted until the baseline is set */
    uint64_t baseline; /* size of the state at which the reserve begins */
    uint64_t admitted; /* bytes admitted to the reserve since the last sample */
    uint64_t written;  /* bytes of commands since the state was last measured */
};

/* Measures the state and calls capacity_update(). A limit of 0 is no limit, and @cluster may be
 * NULL. */
void capacity_measure(struct capacity *capacity,
                      struct reg_reader *reader,
                      struct reg_cluster *cluster,
                      uint64_t state_max,
                      uint64_t live_max);
void capacity_update(struct capacity *capacity, const struct capacity_sample *sample);

/* Returns NULL if a write with @growth is admitted, and charges the reserve for it. Otherwise
 * returns the error message. */
const char *capacity_admit(struct capacity *capacity, const struct growth *growth);
/* The same for an encoded command. It may read the store, so call it outside a read bracket. */
const char *capacity_admit_command(struct capacity *capacity,
                                   struct reg_reader *reader,
                                   struct slice command);

#endif
