/* Counts the instances of a service by the routes that they publish, and by their group: their
 * place in the split, or a tag. Only the merge uses this header, on the writer thread. The results
 * and the cost are the same on every server. */
#ifndef REGISTRY_ROUTES_ROUTE_GROUPS_H_
#define REGISTRY_ROUTES_ROUTE_GROUPS_H_

#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/routes/route_merge.h"
#include "registry/routes/route_split.h"

/* Each instance is in one of these groups, and in the group of each of its tags. */
enum {
    GROUP_SHARE,   /* its tag is above 0%, or the service has no split */
    GROUP_RESERVE, /* it has no tag of the split, and serves when all of GROUP_SHARE fail */
    GROUP_IDLE     /* its tag has 0% */
};

/* Stands for every route_published() hash. */
#define ANY_ROUTES UINT64_MAX

struct group_members {
    uint32_t count;
    bool passes;     /* all own checks of one instance pass */
    bool is_live;    /* no own check of one instance is critical */
    uint64_t newest; /* the highest CreateIndex */
};

/* Set the first three fields, and zero the others. */
struct route_groups {
    struct route_target *to;
    struct slice service;
    const struct route_split *split;
    bool is_counted;
    struct hash_map tags;      /* the groups of route_groups_add_tag() */
    struct hash_map positions; /* in @members */
    VECTOR(struct group_members) members;
};

uint64_t route_group_of_tag(struct slice tag);
/* Requests the counts for the group of @tag. Call it before route_groups_get(). */
void route_groups_add_tag(struct route_groups *groups, struct slice tag);
/* Returns the instances in @group whose route_published() hash is @routes. The first call reads all
 * instances of the service. */
struct group_members route_groups_get(struct route_groups *groups, uint64_t routes, uint64_t group);
void route_groups_fini(struct route_groups *groups);

#endif
