/* Decides whether a secondary datacenter adopts the ACLs and the salt of its primary.
 *
 * Local tokens survive an adoption (registry/acl/acl_salts.h). Global tokens that the primary lacks
 * are deleted, so the adoption is refused if the primary is probably not their owner. */
#ifndef CLUSTER_FEDERATION_ACL_ADOPTION_H_
#define CLUSTER_FEDERATION_ACL_ADOPTION_H_

#include "cluster/federation/acl_diff.h"
#include "cluster/federation/federation.h"

/* Adds the command that stores the primary's salt to @plan, if it is due. Returns 0, or E_EXISTS
 * if @plan must not be applied. Call it inside a read transaction. */
int acl_adoption_plan(struct reg_reader *reader,
                      const struct federation_settings *settings,
                      struct acl_diff_plan *plan,
                      struct errmsg *e);

#endif
