/* Maintenance that ends by itself.
 *
 * Maintenance is a critical check that nobody probes (docs/internals/consul.md 3.5). One that has an end says
 * so in its definition, {"Until": "2026-01-31T14:00:00Z"}, which all servers have: so whoever leads
 * by then takes it away. Times are those of the leader's clock. */
#ifndef REGISTRY_MAINTENANCE_H_
#define REGISTRY_MAINTENANCE_H_

#include "registry/query/query.h"

/* Is @c the maintenance of a node, or of an instance? */
bool reg_is_maintenance(const struct reg_check *c);
/* Returns true if the agent endpoints and local aliases include @check. They include the agent's
 * own checks, and the console's maintenance of a client agent's instance, which the catalog owns.
 * Call it inside a read transaction. */
bool reg_check_is_local(struct reg_reader *rd, const struct reg_check *check);
/* When it ends, in Unix ns; 0: when somebody ends it. */
int64_t reg_maintenance_until(const struct reg_check *c);
/* Append the definition that says so; @until_ns is not 0. */
void reg_maintenance_define(struct buf *b, int64_t until_ns);

/* For the leader: what it knows of ends, zeroed at first. */
struct reg_maintenance {
    uint64_t index;  /* of the checks that it looked at last */
    int64_t next_ns; /* the next end; 0: there is none */
};
/* Outside of a bracket: append to @cmd a command that takes away some that are over at @now_ns.
 * False: none is. Call it again, until then. It costs nothing while no check has changed. */
bool reg_maintenance_over(struct reg_reader *rd,
                          struct reg_maintenance *m,
                          int64_t now_ns,
                          struct buf *cmd);

#endif
