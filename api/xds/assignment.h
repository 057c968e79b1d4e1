/* The instances of a target as gRPC endpoints, by the instance selection (registry/selection/).
 *
 * The instances are read once, and then encoded for each zone of the callers. Both steps must run
 * in the same read transaction, whose ACL filter applies. */
#ifndef API_XDS_ASSIGNMENT_H_
#define API_XDS_ASSIGNMENT_H_

#include "api/xds/localities.h"
#include "api/xds/target.h"
#include "base/net/ip.h"
#include "base/vector.h"
#include "registry/selection/selection.h"

struct xds_instance {
    struct selection_member member;
    struct ip ip; /* of length 0 if gRPC cannot use the address or the port */
    uint16_t port;
};

/* The passing instances that have the tag and the port of a target. */
struct xds_instances {
    struct xds_target target;
    VECTOR(struct xds_instance) list;
    struct route_split split;  /* without groups unless it applies */
    struct call_policy policy; /* also of the unhealthy instances */
    unsigned n_registered;
    bool is_zone_aware;
    bool is_hidden;   /* the service has instances of some health, and the ACL filter hides all */
    bool is_filtered; /* @list is empty, and the ACL filter hides some instance */
    unsigned n_unusable;
    struct slice unusable_id; /* of one of those */
};

/* Returns false if memory is exhausted. Call xds_instances_fini() in either case. */
bool xds_instances_read(struct xds_instances *out, struct reg_reader *rd, struct xds_target target);
void xds_instances_fini(struct xds_instances *instances);

/* Appends a sentence about a tag of the split that has a percentage and only unusable instances,
 * if there is one. The sentence continues the text in @cause, and has no final period. */
void xds_instances_explain_split(const struct xds_instances *instances, struct buf *cause);

/* Appends the assignment of the target's cluster for a caller in @zone, which is empty unless the
 * service is zone-aware. Sets @route, and returns the number of endpoints. */
unsigned xds_instances_encode(const struct xds_instances *instances,
                              struct slice zone,
                              struct xds_localities *out,
                              struct xds_route *route);

#endif
