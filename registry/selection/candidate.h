/* The first step of the instance selection (selection.h): ACLs and health.
 *
 * The reader's permissions hide instances and nodes. The health of an instance comes from its own
 * checks and from those of its node. Call these functions inside a read transaction. */
#ifndef REGISTRY_SELECTION_CANDIDATE_H_
#define REGISTRY_SELECTION_CANDIDATE_H_

#include "base/net/host.h"
#include "registry/selection/selection.h"

#define FAIL_OPEN_KEY "fail-open" /* in the metadata of an instance */

/* The groups of the last resort (last_resort.h), in their order. */
enum health_group {
    HEALTH_PASSING,
    HEALTH_WARNING,
    HEALTH_RESPONDING, /* it has passed, and has since failed only with 5xx or NOT_SERVING */
    HEALTH_SILENT,     /* the same, but also by a timeout, an expired TTL or a lost agent */
    HEALTH_UNUSABLE,
    HEALTH_GROUPS
};

/* The unhealthy instances that a caller receives: those of @group to which @split gives a share. */
struct last_resort {
    enum health_group group; /* HEALTH_PASSING: none */
    struct route_split split;
};

/* Reads a node and its checks once for a run of instances on that node. Initialize it with zeros
 * and the reader. */
struct candidate_reader {
    struct reg_reader *rd;
    struct last_resort last_resort; /* of the service; the caller can set it */
    /* Private. */
    bool has_node;
    bool is_owned; /* the cluster owns the instance, so only the node's liveness applies */
    struct reg_node node;
    enum reg_status node_status;
    enum health_group node_group;
};

struct candidate {
    const struct reg_node *node; /* valid until the next read; NULL if it is hidden */
    enum reg_status status;      /* the worst of its checks */
    enum health_group group;
    struct selection_member member;
};

/* Reads the health of @instance. Returns false if its node is hidden, or if its health excludes it:
 * a critical check does, and with @only_passing any check that does not pass, unless the instance
 * is in the reader's last resort. @out describes an unhealthy instance too. The zone of the member
 * stays empty; see candidate_read_zone(). */
bool candidate_read(struct candidate_reader *reader,
                    const struct reg_service *instance,
                    bool only_passing,
                    struct candidate *out);
/* Sets the zone of @candidate, which only a zone-aware service needs. */
void candidate_read_zone(struct candidate *candidate, const struct reg_service *instance);

/* Returns the host in the address of @instance, or else that of its node. */
static inline struct slice candidate_address(const struct candidate *candidate,
                                             const struct reg_service *instance)
{
    return host_of(instance->address.len > 0 ? instance->address : candidate->node->address);
}

/* An iteration over the instances of a service that candidate_read() accepts. */
struct candidates {
    struct reg_service instance; /* the current one */
    struct candidate candidate;
    /* Private. */
    struct candidate_reader reader;
    struct reg_iter instances;
    bool only_passing;
};

void candidates_begin(struct candidates *all,
                      struct reg_reader *rd,
                      struct slice service,
                      bool only_passing);
bool candidates_next(struct candidates *all);
/* Call it also after the last instance. */
void candidates_end(struct candidates *all);

#endif
