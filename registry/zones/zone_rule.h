/* The rule that decides whether a query prefers the caller's zone. Every interface uses it.
 *
 * The caller's zone is preferred while it has at least half of an even share of the healthy weight:
 *
 *     local weight >= total weight / number of zones / 2
 *
 * Only zones with healthy weight count as zones, so a failed zone has the same effect whether its
 * instances are critical or deregistered. Instances without a zone add to the total weight, but are
 * not a zone, because no caller prefers them. */
#ifndef REGISTRY_ZONES_ZONE_RULE_H_
#define REGISTRY_ZONES_ZONE_RULE_H_

#include "base/vector.h"
#include "registry/query/query.h"

/* An instance that the query returns when no zone is preferred. */
struct zone_member {
    struct slice zone; /* empty: the instance has no zone */
    uint64_t weight;
};

struct zone_share {
    uint64_t local_weight;
    uint64_t total_weight;
    size_t zones;
    bool preferred; /* implies that the caller's zone has a member with a weight above 0 */
    /* `preferred` stays the same while at most @changes_max members change, come or go, if none
     * gets more than @weight_max, and none of them is in the caller's zone unless that is
     * preferred. */
    uint64_t weight_max;
    size_t changes_max;
};

/* Applies the rule for a caller in @zone, which can be empty. Reorders @members. Pure. */
struct zone_share zone_rule(struct zone_member *members, size_t count, struct slice zone);

/* Collects the members of one query inside a read transaction. Initialize it with zeros. */
struct zone_tally {
    VECTOR(struct zone_member) members;
    bool failed;
};

/* Adds a healthy instance. @weight is its passing or warning weight, and @warmup_step is the result
 * of reg_warmup_step(). @zone is borrowed until zone_tally_finish(). */
void zone_tally_add(struct zone_tally *tally,
                    struct slice zone,
                    int32_t weight,
                    unsigned warmup_step);
/* Applies the rule and frees the members. If memory was exhausted, no zone is preferred. */
struct zone_share zone_tally_finish(struct zone_tally *tally, struct slice zone);

#endif
