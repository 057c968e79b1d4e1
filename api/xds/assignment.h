/* The instances of a target as gRPC endpoints, by the instance selection (registry/selection/).
 *
 * The instances are read once, and then encoded for each zone of the callers. Both steps must run
 * in the same read transaction, whose ACL filter applies. */
#ifndef API_XDS_ASSIGNMENT_H_
#define API_XDS_ASSIGNMENT_H_

#include "api/xds/departures.h"
#include "api/xds/target.h"
#include "base/net/ip.h"
#include "base/vector.h"
#include "registry/selection/selection.h"

/* Clients accept a message of 4 MiB. An endpoint or a vacancy needs up to 112 bytes. */
enum { XDS_ENDPOINTS_MAX = 32768 };

struct xds_instance {
    struct selection_member member;
    struct ip ip; /* of length 0 if gRPC cannot use the address or the port */
    uint16_t port;
};

/* The passing instances that have the tag and the port of a target. */
struct xds_instances {
    struct xds_target target;
    VECTOR(struct xds_instance) list;
    struct xds_addresses former; /* of unhealthy instances, and those from the history */
    struct route_split split;    /* without groups unless it applies */
    bool is_zone_aware;
    bool is_hidden;   /* the service has instances of some health, and the ACL filter hides all */
    bool is_filtered; /* @list is empty, and the ACL filter hides some instance */
    unsigned n_unusable;
    struct slice unusable_id; /* of one of those */
};

/* Returns false if memory is exhausted. Call xds_instances_fini() in either case. */
bool xds_instances_read(struct xds_instances *out, struct reg_reader *rd, struct xds_target target);
/* Adds the addresses that instances had before their recent changes and deregistrations, if the
 * store has a history. Returns false if memory is exhausted. */
bool xds_instances_read_history(struct xds_instances *out, struct reg_reader *rd);
void xds_instances_fini(struct xds_instances *instances);

/* Updates @departures with this reading. Returns false if memory is exhausted. */
bool xds_instances_note_departures(const struct xds_instances *instances,
                                   struct xds_departures *departures,
                                   uint64_t now_s);

/* Appends a sentence about a tag of the split that has a percentage and only unusable instances,
 * if there is one. The sentence continues the text in @cause, and has no final period. */
void xds_instances_explain_split(const struct xds_instances *instances, struct buf *cause);

/* Appends the body of the assignment for a caller in @zone, which is empty unless the service is
 * zone-aware. Returns the number of endpoints. Above XDS_ENDPOINTS_MAX, it writes a sample.
 * @vacancies receives the further localities for @departures, which must know this reading. */
unsigned xds_instances_encode(const struct xds_instances *instances,
                              const struct xds_departures *departures,
                              struct slice zone,
                              struct buf *out,
                              struct buf *vacancies);

#endif
