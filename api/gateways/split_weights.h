/* Turns a traffic split (registry/routes/route_split.h) into the weights of an upstream. For api/
 * only. Every format uses this one calculation. */
#ifndef API_GATEWAYS_SPLIT_WEIGHTS_H_
#define API_GATEWAYS_SPLIT_WEIGHTS_H_

#include "api/gateways/route_backend.h"
#include "registry/routes/route_split.h"

/* The instances of one service in an upstream. An imported route can have several services. */
struct split_part {
    unsigned n_backends;
    struct route_split split; /* without groups if the service has no split */
};

/* The weights that a gateway supports. */
enum weight_limit {
    WEIGHTS_LARGE,
    /* Kong receives one target at a time, so old and new weights must have the same scale. */
    WEIGHTS_FIXED_SUM,
    WEIGHTS_256_EACH,   /* HAProxy */
    WEIGHTS_REPETITIONS /* Caddy: a sum of 256, or of 16 for each instance */
};

struct split_result {
    unsigned n_backends;
    unsigned n_backups;
    bool is_approximate; /* rounding has moved a share by more than one percentage point */
};

/* Rewrites @list, which holds the instances of all @parts in order, with their current weights.
 * The instances that receive requests come first, and their backups in other zones follow. The
 * others are removed. The zone rule applies within each group, for a gateway in @zone, which can be
 * empty. Returns false if memory is exhausted. Pure. */
bool split_weights_apply(struct route_backend *list,
                         const struct split_part *parts,
                         unsigned n_parts,
                         struct slice zone,
                         enum weight_limit limit,
                         struct split_result *out);

#endif
