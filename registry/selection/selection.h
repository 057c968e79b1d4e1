/* Instance selection: which instances of a service a caller receives, and with which shares.
 *
 * Gateways, DNS, health queries, xDS and `explain` all use this module. The steps have one order:
 *
 *  1. ACLs and health remove instances (candidate.h), apart from a last resort (last_resort.h).
 *  2. The request removes those without its tags, its port or its address family.
 *  3. The traffic split divides the remaining candidates into groups, and gives each a share.
 *  4. The zone rule applies within each group.
 *  5. The instances of a group divide its share by their weights and warm-up steps.
 *
 * A caller adds each candidate that passes step 2 to a selector, and finishes it. The result keeps
 * no list of instances: selection_place() then classifies each candidate. Pure. */
#ifndef REGISTRY_SELECTION_SELECTION_H_
#define REGISTRY_SELECTION_SELECTION_H_

#include "registry/routes/route_split.h"
#include "registry/zones/zone_rule.h"

enum { SELECTION_GROUPS = SPLIT_GROUPS_MAX + 1 };

/* The properties of an instance that steps 3 to 5 use. */
struct selection_member {
    struct reg_list tags;
    struct slice zone;    /* empty: the instance has no zone */
    int32_t weight;       /* the registered weight for its health status */
    unsigned warmup_step; /* of WARMUP_STEPS */
};

/* The members of a group that have the same role. */
struct selection_tier {
    unsigned count;
    uint64_t weight; /* the sum of their weights times their warm-up steps */
};

struct selection {
    const struct route_split *split; /* without groups if no split applies */
    struct slice zone;               /* of the caller; empty if the zone rule does not apply */
    bool has_share;                  /* some member has a share, even if it is unusable */
    /* The tags of the split, and then the members without one of them. */
    struct selection_group {
        double share; /* of all requests, from 0 to 1 */
        struct zone_share zone;
        struct selection_tier serving, backup;
    } groups[SELECTION_GROUPS];
};

struct selector {
    struct selection result;
    struct zone_tally tallies[SELECTION_GROUPS];
    unsigned n_unusable[SELECTION_GROUPS];
};

/* @split can be NULL. The selection borrows @split and @zone. Pass an empty @zone for a service
 * that is not zone-aware. */
void selector_init(struct selector *selector, const struct route_split *split, struct slice zone);
/* Borrows the zone of @member until selector_finish(). */
void selector_add(struct selector *selector, const struct selection_member *member);
/* Adds a member whose address the caller cannot use. It gets no requests, but still keeps the
 * instances outside the split from getting a share. */
void selector_add_unusable(struct selector *selector, const struct selection_member *member);
/* Decides, and frees the selector's memory. If memory was exhausted, no zone is preferred. */
void selector_finish(struct selector *selector, struct selection *out);

/* Returns the selection without a split in which the zone rule gave @share for a caller in @zone.
 * It gives roles without a pass over the instances, but no portions. */
struct selection selection_without_split(struct slice zone, struct zone_share share);

enum selection_role {
    SELECTION_SERVING,
    SELECTION_BACKUP,  /* its group has a share, but the caller's zone is preferred */
    SELECTION_NO_SHARE /* its group has no share */
};

struct selection_place {
    enum selection_role role;
    unsigned group;
    /* The member's fraction of all requests. That of a backup applies if the caller's zone fails.
     */
    double portion;
};

/* Classifies @member. The portion is meaningful only for a member that the selector received. A
 * weight of 0 has no portion, unless all weights in the tier are 0. */
struct selection_place selection_place(const struct selection *selection,
                                       const struct selection_member *member);
/* Returns the part of @tier's requests for a member whose weight times warm-up step is @weight. */
double selection_tier_fraction(const struct selection_tier *tier, uint64_t weight);
/* Returns true if no member receives requests. */
bool selection_is_empty(const struct selection *selection);

#endif
