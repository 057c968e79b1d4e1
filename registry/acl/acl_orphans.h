/* The tokens and binding rules of deleted auth methods (gc/orphans.h). Only registry/ may use this
 * header. */
#ifndef REGISTRY_ACL_ACL_ORPHANS_H_
#define REGISTRY_ACL_ACL_ORPHANS_H_

#include "registry/acl/acl_rows.h"

/* Returns true if the stored object @a belongs to a deleted auth method. */
bool acl_is_orphan(struct tx *tx, const struct reg_acl *a);
/* Starts a scan for orphans of @kind, which is REG_ACL_TOKEN or REG_ACL_BINDING. It deletes the
 * global tokens of the auth method @method, or none if @method is empty. */
void acl_orphans_start(struct reg *r, enum reg_acl_kind kind, struct slice method);
/* Continues a scan. Returns the cost, or 0 if none is pending. */
unsigned acl_orphans_collect(struct reg *r);

#endif
