/* The result of the zone rule for one query, kept with a result that is updated instead of rebuilt.
 *
 * It has no list of instances. The rule reports how many instances can change without changing its
 * result, and the decision counts the changes. Near the threshold, every change needs a new one. */
#ifndef REGISTRY_ZONES_ZONE_DECISION_H_
#define REGISTRY_ZONES_ZONE_DECISION_H_

#include "registry/zones/zone_rule.h"

/* A decision of zeros is that of a service that is not zone-aware. */
struct zone_decision {
    bool is_aware;
    uint64_t zone_hash; /* of the caller's zone */
    struct zone_share share;
};

/* Returns the decision of a zone-aware service, where the rule gave @share for a caller in @zone.
 */
struct zone_decision zone_decide(struct zone_share share, struct slice zone);

/* Returns true if @decision, which is zone-aware, is still right for a caller in @zone. @keys is
 * the list of reg_changed_instances() since the previous call. Call it inside a read transaction.
 */
bool zone_decision_holds(struct zone_decision *decision,
                         struct reg_reader *rd,
                         struct slice zone,
                         struct slice keys);

#endif
