/* Connects routes_protect() to a merge: it supplies the route sets of the instances and of the
 * datacenter fallback, reports the guards, and notes the sets that may be admitted. Only
 * route_release.c uses this header. */
#ifndef REGISTRY_ROUTES_ROUTE_MERGE_GUARDS_H_
#define REGISTRY_ROUTES_ROUTE_MERGE_GUARDS_H_

#include "registry/routes/route_groups.h"
#include "registry/routes/route_protect.h"

struct merge;

struct merge_guards {
    struct route_groups *groups; /* with the tag of each subset; the caller sets it */
    struct route_sets sets;      /* those of the fallback come first */
    int64_t steps_left;          /* for the whole merge */
    /* The other fields are private. */
    struct merge *merge;
    struct route_list remote_routes;
    VECTOR(uint32_t) positions; /* of each local set in the merge */
    size_t n_remote;
    const struct route_list *table;
    unsigned n_remarks;
};

/* Reads the sets of the fallback. */
void merge_guards_init(struct merge_guards *guards, struct merge *merge);
/* Adds the @n @routes of the merge's set at @position, unless that is a key. They are borrowed. */
void merge_guards_add_set(struct merge_guards *guards,
                          uint32_t position,
                          const struct reg_route *routes,
                          size_t n);
/* Adds the guards to @table, as routes_protect() does. */
bool merge_guards_add(struct merge_guards *guards, struct route_list *table, bool is_preview);
void merge_guards_finish(struct merge_guards *guards);

#endif
