/* Merging what is published for one service into its rows. For apply_route.c and route_anew.c,
 * which know when. */
#ifndef REGISTRY_ROUTE_MERGE_H_
#define REGISTRY_ROUTE_MERGE_H_

#include "registry/core/state.h"

/* Where rows go: within apply, or into a file that is opened (then nobody is told). */
struct route_target {
    struct tx *tx;
    struct reg *r; /* NULL: nobody is told */
    uint64_t index;
    uint32_t seq;     /* of tombstones */
    unsigned cost_us; /* of what was merged, as it takes on a slow machine; the same everywhere */
    bool indexed;     /* route_publishers.h may be used, because @tx is the writer's */
    const struct previous_routes *previous; /* set while a restore merges all services at once */
    bool drops_claims;                      /* REG_CMD_UNCLAIM */
};

/* Merge what instances and keys say of the service @name, which is in lower case. */
void route_merge(struct route_target *to, struct slice name);
/* A key below "routes/" that no service can have is an error of its own: write that, or that it is
 * no more (apply_route.c). */
void route_judge_key(struct tx *tx, struct slice key);
/* Deletions up to the index of @to are not remembered. */
void route_forget(struct route_target *to);

#endif
